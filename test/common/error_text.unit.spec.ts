import { describe, expect, it } from '@jest/globals';
import { errorText, stackOf } from '../../src/common/errors.js';
import { isCausedByUnavailableDatabase } from '../../src/common/mongo/database_unavailable.js';
import { isTransient } from '../../src/common/mongo/driver_errors.js';
import { historyErrorText, LAST_ERROR_CHARS, lastErrorText } from '../../src/jobs/policy/stored_error_text.js';
import { logText } from '../../src/jobs/policy/logged_error_text.js';
import { classifyError } from '../../src/jobs/policy/job_outcome.js';

const withMessage = (message: unknown): Error => Object.assign(new Error('before'), { message });
const throwing = (): never => {
  throw new Error('no text here');
};
const MASKED = '{"status":401,"apiKey":"***","headers":{"Authorization":"***"}}';
const revoked = Proxy.revocable(new Error('gone'), {});
revoked.revoke();

/** Unusual values that user code can throw, as [label, thrown value, expected message]. */
const THROWN_VALUES: [string, unknown, string][] = [
  ['an Error whose message is a list', withMessage(['a', 'b']), 'a,b'],
  ['an Error whose message is an object', withMessage({ code: 1 }), '{"code":1}'],
  ['an Error whose message is a number', withMessage(404), '404'],
  ['an Error whose message is a symbol', withMessage(Symbol('s')), 'Symbol(s)'],
  ['an Error whose message is null', withMessage(null), 'Error'],
  ['an Error without a message or a name', Object.assign(new Error(''), { name: null }), 'an error that has no text'],
  [
    'an Error whose message cannot be read',
    Object.defineProperty(new Error('x'), 'message', { get: throwing }),
    'an error that has no text',
  ],
  [
    'an Error whose message has a toString that throws',
    withMessage({ toString: throwing }),
    'an error that has no text',
  ],
  [
    'an Error whose name cannot be converted to a string',
    Object.assign(new Error('x'), { name: Object.create(null) }),
    'x',
  ],
  ['a proxy that is revoked', revoked.proxy, 'an error that has no text'],
  ['an object without a prototype', Object.create(null), 'an error that has no text'],
  ['nothing', undefined, 'undefined'],
  ['an empty string', '', 'an error that has no text'],
  ['a plain object', { status: 422, body: { id: 7n } }, '{"status":422,"body":{"id":"7"}}'],
  ['an object that has a message', { message: 'said no', code: 422 }, 'said no'],
  ['a circular object', circular(), '{"id":1}'],
  ['an object with secrets', { status: 401, apiKey: 'k', headers: { Authorization: 'Bearer x' } }, MASKED],
  ['an Error with a password in a URL', new Error('mongodb://me:p@ss@db/x is gone'), 'mongodb://***@db/x is gone'],
  [
    'an Error with causes',
    new TypeError('fetch failed', { cause: new Error('socket', { cause: 'redis://:pa55@c closed' }) }),
    'fetch failed; caused by: socket; caused by: redis://***@c closed',
  ],
  [
    'an Error whose cause is an AggregateError',
    new TypeError('fetch failed', { cause: new AggregateError([new Error('refused ::1'), new Error('refused')]) }),
    'fetch failed; caused by: AggregateError; caused by: refused ::1',
  ],
  ['an Error that repeats its cause', new Error('x: no', { cause: new Error('no') }), 'x: no'],
  ['an Error that is its own cause', ownCause(), 'again'],
  [
    'an Error whose cause cannot be read',
    Object.defineProperty(new Error('no cause'), 'cause', { get: throwing }),
    'no cause',
  ],
];

function circular(): object {
  const value: { id: number; self?: object } = { id: 1 };
  return Object.assign(value, { self: value });
}

function ownCause(): Error {
  const error = new Error('again');
  return Object.assign(error, { cause: error });
}

describe('formatting a thrown value', () => {
  it.each(THROWN_VALUES)('formats %s', (_, error, text) => {
    expect(errorText(error)).toBe(text);
    expect(lastErrorText(error)).toBe(text);
    expect(historyErrorText(error)).toBe(text);
    expect(logText(error)).toBe(text);
  });

  it('truncates without splitting a surrogate pair', () => {
    const text = lastErrorText(withMessage(['😀'.repeat(LAST_ERROR_CHARS)]));
    expect(text.length).toBeLessThanOrEqual(LAST_ERROR_CHARS);
    expect(text.isWellFormed()).toBe(true);
  });

  it('limits a long chain of causes, and keeps the cause of a long message', () => {
    const chain = Array.from({ length: 50 }).reduce<Error>(
      (cause, _, at) => new Error(`${at} ${'x'.repeat(5_000)}`, { cause }),
      new Error('the root'),
    );
    expect(errorText(chain).length).toBeLessThan(3_000);
    expect(lastErrorText(new Error('x'.repeat(5_000), { cause: new Error('refused') }))).toMatch(/caused by: refused$/);
  });

  it('masks a password that crosses the truncation point', () => {
    const url = `mongodb://user:${'p'.repeat(300)}@host`;
    for (const before of [150, 390, 1_950]) {
      const error = new Error(`${'x'.repeat(before)} ${url}`, { cause: new Error('refused') });
      for (const text of [errorText(error), lastErrorText(error), historyErrorText(error), logText(error)])
        expect(text).not.toContain('pp');
    }
  });

  it.each(THROWN_VALUES)('classifies %s as a failed attempt, not as a database failure', (_, error) => {
    expect(classifyError(error, 'at_most_once').kind).toBe('answered');
    expect([isCausedByUnavailableDatabase(error), isTransient(error)]).toEqual([false, false]);
  });
});

describe('stackOf', () => {
  it('returns the stack frames without the message', () => {
    const stack = stackOf(new Error('secret\nof two lines'));
    expect(stack).toMatch(/^at .*error_text\.unit\.spec/);
    expect(stack).not.toContain('secret');
  });

  it.each(THROWN_VALUES)('does not throw for %s', (_, error) => expect(() => stackOf(error)).not.toThrow());
});
