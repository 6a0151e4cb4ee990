/**
 * A list that goes on by cursor: each page is read once, below those before it. They hang on the cursor of the first page,
 * so `useHeld` keeps that one while they are open.
 */
import type { ReactNode } from 'react';
import { useAnswer } from '../api/answers.js';
import { query } from '../api/client.js';
import type { List } from '../../../admin/contract/index.js';
import { useKept } from '../state/kept.js';

interface MoreProps<T> {
  /** Without its cursor. */
  path: string;
  cursor?: string;
  text?: string;
  children(items: T[]): ReactNode;
}

/** The next page, once somebody asks for it. */
export function More<T>({ path, cursor, text = 'Show more', children }: MoreProps<T>): ReactNode {
  const [open, setOpen] = useKept(`${path} ${cursor}`, () => false);
  if (cursor === undefined) return null;
  if (open) return <Page path={path} cursor={cursor} text={text} children={children} />;
  return (
    <button type="button" className="further quiet" onClick={() => setOpen(true)}>
      {text}
    </button>
  );
}

function Page<T>({ path, cursor, text, children }: MoreProps<T> & { cursor: string }): ReactNode {
  const at = `${path}${path.includes('?') ? '&' : '?'}${query('', { cursor }).slice(1)}`;
  // Rows further down do not change under somebody who has scrolled there.
  const { data, error } = useAnswer<List<T>>(at, { every_ms: Infinity });
  return (
    <div className="next-page">
      {data ? (
        <>
          {children(data.data)}
          <More path={path} cursor={data.next_cursor} text={text} children={children} />
        </>
      ) : (
        <p className="soft">{error ? `This could not be read: ${error.message}` : 'Reading…'}</p>
      )}
    </div>
  );
}
