/** Builds the list responses of the admin API and their OpenAPI schemas. */
import type { Type } from '@nestjs/common';
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import type * as Api from '../contract/index.js';

/** Returns a short list as a single page. */
export const singlePage = <T>(data: T[]): Api.List<T> => ({ data, total: data.length, total_at_least: false });

/** Returns one page of a list without counting the whole list. `total` is only the number of items on this page. */
export const pageOf = <T>(data: T[], next_cursor: string | undefined): Api.List<T> => ({
  data,
  total: data.length,
  total_at_least: next_cursor !== undefined,
  ...(next_cursor !== undefined && { next_cursor }),
});

/** Creates the OpenAPI schema for a list of `item`. */
export function ListOf<T>(item: Type<T>): Type<Api.List<T>> {
  class List implements Api.List<T> {
    @ApiProperty({ type: [item] })
    data: T[];

    @ApiPropertyOptional({
      type: String,
      description: 'Absent on the last page. A short or empty page can still have a next page',
      example: 'ZfHA_-5l8cD_7mXx',
    })
    next_cursor?: string;

    @ApiProperty({ type: 'integer', description: 'Number of items counted', example: 1 })
    total: number;

    @ApiProperty({ type: Boolean, description: 'True if `total` is a lower bound', example: false })
    total_at_least: boolean;
  }
  Object.defineProperty(List, 'name', { value: `${item.name.replace(/(Dto|Body)$/, '')}List` });
  return List;
}
