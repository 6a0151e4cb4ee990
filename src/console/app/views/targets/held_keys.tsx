/** Jobs of a key run one after the other: which keys does one job hold up? */
import type { ReactNode } from 'react';
import { useAnswer } from '../../api/answers.js';
import { query } from '../../api/client.js';
import type { BlockedKey, List } from '../../../../admin/contract/index.js';
import { useHeld } from '../../components/held.js';
import { Icon } from '../../components/icon.js';
import { More } from '../../components/pages.js';
import { Row, Table } from '../../components/table.js';
import { Change, When } from '../../components/small.js';
import { WhatToDo } from '../../components/what_to_do.js';
import { jobLink } from '../../state/links.js';
import { ask } from '../../state/question.js';
import { plural } from '../../messages/numbers.js';
import { heldWhy } from '../../messages/targets.js';

const holds = ({ followers }: BlockedKey): boolean => followers.count > 0;

export function HeldKeys({ target }: { target?: string }): ReactNode {
  const path = query('jobs/blocked', { target, limit: 20 });
  const answer = useAnswer<List<BlockedKey>>(path, { topics: ['changes'], every_ms: 15_000 });
  const { data, region, line } = useHeld(answer, {
    path,
    rows: (list) => list.data.map(({ head }) => head._id),
    total: ({ total, total_at_least }) => ({ count: total, at_least: total_at_least }),
  });
  if (!data || (!data.data.some(holds) && data.next_cursor === undefined)) return null;
  const table = (keys: readonly BlockedKey[]): ReactNode => (
    <Table name="held" heads={['Key', 'Target', 'Why', 'Until', 'Behind it', '']}>
      {keys.filter(holds).map((held) => (
        <HeldRow key={held.head._id} held={held} />
      ))}
    </Table>
  );
  return (
    <section className="held">
      <h2>Keys held by their first job</h2>
      <p>
        Jobs of a key run one after the other. These wait for the first of them. <WhatToDo about="stuck_key" />
      </p>
      {line}
      <div ref={region}>
        {table(data.data)}
        <More<BlockedKey> path={path} cursor={data.next_cursor}>
          {table}
        </More>
      </div>
    </section>
  );
}

function HeldRow({ held }: { held: BlockedKey }): ReactNode {
  const { target, key, head, until, followers } = held;
  const { icon, text, error } = heldWhy(held);
  return (
    <Row
      href={jobLink(head._id)}
      cells={[
        <a className="key" href={jobLink(head._id)}>
          {key}
        </a>,
        target,
        <>
          <Icon name={icon} />
          {text}
          {error && (
            <>
              : <span className="error">{error}</span>
            </>
          )}
        </>,
        until ? <When at={until} /> : 'somebody decides',
        plural(followers, 'job'),
        until ? (
          <Change
            needs="admin"
            look="quiet"
            onClick={() => ask({ kind: 'cancel', job: { _id: head._id, key, target } })}
          >
            Cancel the first…
          </Change>
        ) : (
          <a className="button quiet" href={jobLink(head._id)}>
            Look at it
          </a>
        ),
      ]}
    />
  );
}
