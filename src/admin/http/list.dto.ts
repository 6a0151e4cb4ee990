/** The one shape in which every route of the admin API answers a list. */
import type { Type } from '@nestjs/common';
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';

export interface AdminList<T> {
  data: T[];
  /** Missing at the end. A page may be short, or empty, and still have one. */
  next_cursor?: string;
  total: number;
  /** There may be more than `total`. */
  total_at_least: boolean;
}

/** For lists that are never long: all of it. */
export const whole = <T>(data: T[]): AdminList<T> => ({ data, total: data.length, total_at_least: false });

/** For lists whose rows are not counted: as many as this page has, and more if there is a next one. */
export const pageOf = <T>(data: T[], next_cursor: string | undefined): AdminList<T> => ({
  data,
  total: data.length,
  total_at_least: next_cursor !== undefined,
  ...(next_cursor !== undefined && { next_cursor }),
});

/** The OpenAPI description of a list of these. */
export function ListOf<T>(item: Type<T>): Type<AdminList<T>> {
  class List implements AdminList<T> {
    @ApiProperty({ type: [item] })
    data: T[];

    @ApiPropertyOptional({
      type: String,
      description: 'Missing at the end. A page may be short, or empty, and still have one',
      example: 'ZfHA_-5l8cD_7mXx',
    })
    next_cursor?: string;

    @ApiProperty({ type: 'integer', description: 'As far as they were counted', example: 1 })
    total: number;

    @ApiProperty({ type: Boolean, description: 'There may be more than `total`', example: false })
    total_at_least: boolean;
  }
  Object.defineProperty(List, 'name', { value: `${item.name.replace(/(Dto|Body)$/, '')}List` });
  return List;
}
