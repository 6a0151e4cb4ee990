import { expect, it } from '@jest/globals';
import { resolveAdminOptions } from '../../src/admin/jobs_admin.options.js';

it.each([
  [{ path: '/admin?' }, 'admin.path: expected a path such as admin/sidelane, got "/admin?"'],
  [
    { origins: ['ops.example.com'] },
    'admin.origins: expected a list of origins such as https://ops.example.com, got ["ops.example.com"]',
  ],
])('%j is refused by its path, with what was expected and what came', (raw, message) => {
  expect(() => resolveAdminOptions(raw)).toThrow(message);
});
