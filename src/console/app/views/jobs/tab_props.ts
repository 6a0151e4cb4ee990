import type { ReactNode } from 'react';
import type { JobsFilter } from '../../state/view_urls.js';

/** Props that the Jobs page passes to its Dead, Waiting, Running and Done tabs. */
export interface TabProps {
  filter: JobsFilter;
  /** Renders the page header. The tab supplies the title, because the title depends on the data that it loads. */
  head(title: string): ReactNode;
}
