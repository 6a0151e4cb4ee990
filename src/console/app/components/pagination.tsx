/**
 * Cursor pagination with a "Show more" button. Later pages depend on the cursor of the first page. So `useStableList`
 * defers updates to the first page while later pages are shown.
 */
import type { ReactNode } from 'react';
import { useQuery } from '../api/response_cache.js';
import { withQuery } from '../api/client.js';
import type { List } from '../../../admin/contract/index.js';
import { useExpandedState } from '../state/expanded_sections.js';

interface ShowMoreProps<T> {
  /** API path of the list, without the cursor parameter. */
  path: string;
  cursor?: string;
  text?: string;
  children(items: T[]): ReactNode;
}

/** A button that loads the next page. The loaded page then replaces the button. */
export function ShowMore<T>({ path, cursor, text = 'Show more', children }: ShowMoreProps<T>): ReactNode {
  const [open, setOpen] = useExpandedState(`${path} ${cursor}`, () => false);
  if (cursor === undefined) return null;
  if (open) return <Page path={path} cursor={cursor} text={text} children={children} />;
  return (
    <button type="button" className="show-more quiet" onClick={() => setOpen(true)}>
      {text}
    </button>
  );
}

function Page<T>({ path, cursor, text, children }: ShowMoreProps<T> & { cursor: string }): ReactNode {
  const pagePath = `${path}${path.includes('?') ? '&' : '?'}${withQuery('', { cursor }).slice(1)}`;
  // Later pages are not polled, so their rows do not move while the user reads them.
  const { data, error } = useQuery<List<T>>(pagePath, { every_ms: Infinity });
  return (
    <div className="next-page">
      {data ? (
        <>
          {children(data.data)}
          <ShowMore path={path} cursor={data.next_cursor} text={text} children={children} />
        </>
      ) : (
        <p className="muted">{error ? `Failed to load: ${error.message}` : 'Loading…'}</p>
      )}
    </div>
  );
}
