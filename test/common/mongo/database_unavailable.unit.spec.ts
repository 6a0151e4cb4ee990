import { describe, expect, it } from '@jest/globals';
import { CommitUnknownError, NoAnswerError } from '../../../src/common/errors.js';
import {
  isCausedByUnavailableDatabase,
  isDatabaseUnavailable,
} from '../../../src/common/mongo/database_unavailable.js';

const socketError = (syscall: string | undefined, code: string): Error =>
  Object.assign(new Error(`${syscall} ${code}`), { code, ...(syscall && { syscall }) });

describe('detecting an unavailable database', () => {
  it.each([
    ['a connection reset during a write', socketError('write', 'ECONNRESET')],
    ['a write into a closed connection', socketError('write', 'EPIPE')],
    ['a connection reset during a read', socketError('read', 'ECONNRESET')],
    ['a read that times out', socketError('read', 'ETIMEDOUT')],
    ['an aborted connection', socketError('write', 'ECONNABORTED')],
    ['a command timeout', new NoAnswerError('update', 100)],
    ['a commit with an unknown outcome', new CommitUnknownError('unknown')],
    ['a pool without a free connection', Object.assign(new Error('full'), { name: 'MongoWaitQueueTimeoutError' })],
    ['a member that is no longer primary', Object.assign(new Error('not primary'), { code: 10107 })],
  ])('matches %s', (_, error) => {
    expect(isDatabaseUnavailable(error)).toBe(true);
    expect(isCausedByUnavailableDatabase(new Error('of it', { cause: error }))).toBe(true);
  });

  it.each([
    ['a failed DNS lookup', socketError('getaddrinfo', 'ENOTFOUND')],
    ['a file that cannot be written', socketError('write', 'ENOSPC')],
    ['a socket error code without a syscall', socketError(undefined, 'ECONNRESET')],
    ['a programming error', new TypeError('commitError.hasErrorLabel is not a function')],
    ['undefined', undefined],
  ])('does not match %s', (_, error) => {
    expect(isDatabaseUnavailable(error)).toBe(false);
    expect(isCausedByUnavailableDatabase(error)).toBe(false);
  });
});
