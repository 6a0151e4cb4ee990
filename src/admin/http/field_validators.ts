/** Validators for the strings, integers and timestamps in admin requests. */
import { applyDecorators } from '@nestjs/common';
import { Transform } from 'class-transformer';
import { IsDate, IsInt, Max, Min, ValidateBy } from 'class-validator';

/** The engine's length limit for names, keys and job types (`code`). */
export const MAX_TEXT_CHARS = 500;

/** Checks that MongoDB can store the string unchanged. The engine applies the same rule to names and keys. */
export function isPlainText(value: unknown, max: number): value is string {
  return (
    typeof value === 'string' &&
    value.length >= 1 &&
    value.length <= max &&
    value.isWellFormed() &&
    !value.includes('\0')
  );
}

/** Accepts a string of 1 to `max` characters without NUL. Rejects arrays and query operators such as `{ $ne: 1 }`. */
export function IsPlainText(max = MAX_TEXT_CHARS): PropertyDecorator {
  return ValidateBy({
    name: 'isPlainText',
    validator: {
      validate: (value: unknown) => isPlainText(value, max),
      defaultMessage: (args) => `${args?.property}: expected a string of 1 to ${max} characters without NUL`,
    },
  });
}

/** Accepts an integer or a string of decimal digits. Rejects `1e3` and `0x10`, although `Number()` parses them. */
export function IsWholeNumber(min: number, max: number): PropertyDecorator {
  return applyDecorators(
    Transform(({ value }: { value: unknown }) =>
      typeof value === 'string' && /^-?\d{1,9}$/.test(value) ? Number(value) : value,
    ),
    IsInt(),
    Min(min),
    Max(max),
  );
}

const ISO_TIME = /^\d{4}-\d{2}-\d{2}T\d{2}:\d{2}(:\d{2}(\.\d{1,3})?)?(Z|[+-]\d{2}:\d{2})$/;

/** Accepts an ISO 8601 timestamp with a time zone, such as `2026-01-31T08:00:00Z`. */
export function IsTime(): PropertyDecorator {
  return applyDecorators(
    Transform(({ value }: { value: unknown }) =>
      typeof value === 'string' && ISO_TIME.test(value) && isValidDate(value) ? new Date(value) : value,
    ),
    IsDate(),
  );
}

/** Rejects dates such as February 31, which `new Date()` would silently roll over into March. */
function isValidDate(time: string): boolean {
  return new Date(time.slice(0, 10)).getUTCDate() === Number(time.slice(8, 10));
}

/** Converts the strings `'true'` and `'false'` to booleans. */
export function toBoolean({ value }: { value: unknown }): unknown {
  return value === 'true' ? true : value === 'false' ? false : value;
}
