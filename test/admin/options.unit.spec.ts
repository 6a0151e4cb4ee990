import { expect, it } from '@jest/globals';
import { resolveAdminOptions } from '../../src/admin/jobs_admin.options.js';

it.each([
  [{ path: '/admin?' }, 'admin.path: expected a path such as admin/sidelane, got "/admin?"'],
  [
    { origins: ['ops.example.com'] },
    'admin.origins: expected a list of origins such as https://ops.example.com, got ["ops.example.com"]',
  ],
])('rejects %j with the option path, the expected value and the actual value', (raw, message) => {
  expect(() => resolveAdminOptions(raw)).toThrow(message);
});
