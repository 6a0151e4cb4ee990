/** Unit tests for the admin HTTP layer: actor names, error bodies and pagination cursors. */
import { describe, expect, it } from '@jest/globals';
import { BadRequestException, ForbiddenException, HttpException, NotFoundException } from '@nestjs/common';
import fc from 'fast-check';
import mongoose from 'mongoose';
import {
  CommitUnknownError,
  InvalidInputError,
  NoAnswerError,
  RowLockedError,
  SidelaneError,
} from '../../../src/common/errors.js';
import { actorName } from '../../../src/admin/http/request_actor.js';
import { adminError } from '../../../src/admin/http/admin_error.js';
import { adminErrorBody } from '../../../src/admin/http/error.filter.js';
import { MAX_CURSOR_CHARS } from '../../../src/admin/http/pagination_params.dto.js';
import * as cursors from '../../../src/admin/services/pagination_cursors.js';

const {
  encodeKeyCursor: keyCursor,
  encodeScanCursor: placeCursor,
  decodeKeyCursor: readKeyCursor,
  decodeScanCursor: readPlaceCursor,
  decodeJobCursor: readRowCursor,
  encodeJobCursor: rowCursor,
} = cursors;

describe('the actor name', () => {
  const id = new mongoose.Types.ObjectId();
  it.each<[user: unknown, actor: Record<string, unknown> | undefined, name: string]>([
    [{ id: 'u1', sub: 's' }, { id: 'c' }, 'u1'],
    [{ sub: 's', username: 'n' }, undefined, 's'],
    [{ username: 'n', name: 'N' }, undefined, 'n'],
    [{ name: 'N' }, undefined, 'N'],
    [{ id: 7 }, undefined, '7'],
    [{ id: 0 }, undefined, '0'],
    [{ id }, undefined, id.toHexString()],
    [{ id: '', name: 'N' }, undefined, 'N'],
    [{ id: { $ne: 1 } }, { id: 'c' }, 'c'],
    [undefined, { id: 'c', name: 'C' }, 'c'],
    [null, { name: 'C' }, 'C'],
    ['ada', undefined, 'unknown'],
    [undefined, undefined, 'unknown'],
    [{ id: 'x'.repeat(999) }, undefined, 'x'.repeat(200)],
  ])('for user %j and context actor %j is %s', (user, actor, name) => {
    expect(actorName(user, actor && { actor })).toBe(name);
  });
});

describe('the error response', () => {
  it.each<[error: unknown, statusCode: number, code: string, message: unknown[]]>([
    [adminError(409, 'in_flight', 'wait'), 409, 'in_flight', ['wait']],
    [
      new InvalidInputError('invalid_cron', 'cron: expected 5 fields', 'cron'),
      400,
      'invalid_cron',
      ['cron: expected 5 fields'],
    ],
    [new BadRequestException(['a', 'b']), 400, 'invalid_input', ['a', 'b']],
    [new ForbiddenException('no'), 403, 'forbidden', ['no']],
    [new NotFoundException('none'), 404, 'not_found', ['none']],
    [new HttpException('slow down', 429), 429, 'too_many_requests', ['slow down']],
    [new HttpException({ reason: 'x' }, 418), 418, 'refused', ['Http Exception']],
    [new HttpException('mongodb://secret', 503), 503, 'internal_error', ['the request failed']],
    [new SidelaneError('two_engines', 'secret'), 500, 'internal_error', ['the request failed']],
    [new CommitUnknownError('secret'), 503, 'commit_unknown', [expect.stringContaining('check before')]],
    [new RowLockedError('x'), 409, 'row_locked', ['x: locked by another transaction, try again later']],
    [new NoAnswerError('secret', 1), 503, 'unavailable', [expect.stringContaining('is unavailable')]],
    [new Error('secret'), 500, 'internal_error', ['the request failed']],
    ['secret', 500, 'internal_error', ['the request failed']],
    [undefined, 500, 'internal_error', ['the request failed']],
  ])('%s', (error, statusCode, code, message) => {
    expect(adminErrorBody(error)).toEqual({ statusCode, code, message });
  });

  it('limits the number and length of messages', () => {
    const { message } = adminErrorBody(
      adminError(
        400,
        'x',
        Array.from({ length: 99 }, () => 'y'.repeat(999)),
      ),
    );
    expect([message.length, message[0]!.length]).toEqual([20, 300]);
  });
});

describe('a cursor', () => {
  it('round-trips a job position', () => {
    const _id = new mongoose.Types.ObjectId();
    const dead = { _id, closed_at: new Date(1_893_456_000_123) };
    const waiting = { target: 'orders:ship', version: 7, _id };
    expect(readPlaceCursor(placeCursor({ _id }))).toEqual({ _id });
    expect(readPlaceCursor(placeCursor(dead), 'closed_at')).toEqual(dead);
    expect(readRowCursor(rowCursor(waiting))).toEqual(waiting);
    expect(readPlaceCursor(undefined)).toBeUndefined();
  });

  it('is rejected by a list with a different sort order', () => {
    const _id = new mongoose.Types.ObjectId();
    expect(() => readPlaceCursor(placeCursor({ _id }), 'closed_at')).toThrow('cursor');
    expect(() => readPlaceCursor(placeCursor({ _id, closed_at: new Date(0) }))).toThrow('cursor');
  });

  it('round-trips any key', () => {
    const text = fc
      .string({ minLength: 1, maxLength: 500, unit: 'grapheme' })
      .filter((s) => s.length <= 500 && !s.includes('\0'));
    fc.assert(
      fc.property(text, fc.nat(4096), text, (target, partition, order_key) => {
        const position = { target, partition, order_key };
        expect(readKeyCursor(keyCursor(position))).toEqual(position);
      }),
    );
  });

  it('stays within the length limit for the longest target and key', () => {
    for (const unit of ['\u0001', '\uffff', '"', '\ud83d\ude00']) {
      const text = unit.repeat(500 / unit.length);
      const cursor = keyCursor({ target: text, partition: Number.MAX_SAFE_INTEGER, order_key: text });
      expect(cursor.length).toBeLessThanOrEqual(MAX_CURSOR_CHARS);
    }
  });

  it('is rejected with invalid_cursor if it is malformed', () => {
    fc.assert(
      fc.property(fc.string({ maxLength: 60 }), (text) => {
        for (const read of [readPlaceCursor, readKeyCursor, readRowCursor]) {
          let code: string | undefined;
          try {
            read(text);
          } catch (error) {
            code = (error as { code?: string }).code;
          }
          expect([undefined, 'invalid_cursor']).toContain(code);
        }
      }),
    );
  });
});
