/** Number and plural formatting. A count that is only a lower bound is shown as `10,000+`. */
import type { Count } from '../../../admin/contract/index.js';

const FORMAT = new Intl.NumberFormat('en-GB');
const WORDS = ['no', 'one', 'two', 'three', 'four', 'five', 'six', 'seven', 'eight', 'nine', 'ten'];

export type Amount = number | Count;

export const exactly = (count: number): Count => ({ count, at_least: false });
export const numberOf = (amount: Amount): number => (typeof amount === 'number' ? amount : amount.count);

export function countText(amount: Amount): string {
  return typeof amount === 'number'
    ? FORMAT.format(amount)
    : `${FORMAT.format(amount.count)}${amount.at_least ? '+' : ''}`;
}

/** True if the amount is exactly 1. False if 1 is only a lower bound. */
export const isOne = (amount: Amount): boolean => countText(amount) === '1';

export const plural = (amount: Amount, one: string, many = `${one}s`): string =>
  `${countText(amount)} ${isOne(amount) ? one : many}`;

/** Chooses the singular or plural form of a word, such as `is` or `are`. */
export const singularOrPlural = (amount: Amount, one: string, many: string): string => (isOne(amount) ? one : many);

/** Spells out numbers up to ten, for headlines. */
export const numberWord = (count: number): string => WORDS[count] ?? countText(count);

export const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

export function sumOf(amounts: readonly Count[]): Count {
  return {
    count: amounts.reduce((sum, { count }) => sum + count, 0),
    at_least: amounts.some(({ at_least }) => at_least),
  };
}

/** Joins items as `a`, `a and b` or `a, b and c`. */
export const joinWithAnd = (items: readonly string[]): string =>
  items.length < 2 ? (items[0] ?? '') : `${items.slice(0, -1).join(', ')} and ${items.at(-1)}`;
