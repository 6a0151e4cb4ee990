/**
 * Lists the blocked ordering keys. Jobs with the same key run in order, so a delayed or dead first job blocks the later
 * jobs.
 */
import type { ReactNode } from 'react';
import { useQuery } from '../../api/response_cache.js';
import { withQuery } from '../../api/client.js';
import type { BlockedKey, List } from '../../../../admin/contract/index.js';
import { useStableList } from '../../components/deferred_list_updates.js';
import { Icon } from '../../components/icon.js';
import { ShowMore } from '../../components/pagination.js';
import { Row, Table } from '../../components/table.js';
import { ActionButton, Timestamp } from '../../components/basic_components.js';
import { RunbookLink } from '../../components/runbook_link.js';
import { jobLink } from '../../state/view_urls.js';
import { openDialog } from '../../state/active_dialog.js';
import { plural } from '../../ui_text/numbers.js';
import { explainBlockedKey } from '../../ui_text/targets.js';

const blocksJobs = ({ followers }: BlockedKey): boolean => followers.count > 0;

export function BlockedKeyList({ target }: { target?: string }): ReactNode {
  const path = withQuery('jobs/blocked', { target, limit: 20 });
  const result = useQuery<List<BlockedKey>>(path, { topics: ['changes'], every_ms: 15_000 });
  const { data, region, notice } = useStableList(result, {
    path,
    rows: (list) => list.data.map(({ head }) => head._id),
    total: ({ total, total_at_least }) => ({ count: total, at_least: total_at_least }),
  });
  if (!data || (!data.data.some(blocksJobs) && data.next_cursor === undefined)) return null;
  const table = (keys: readonly BlockedKey[]): ReactNode => (
    <Table name="blocked" heads={['Key', 'Target', 'Reason', 'Until', 'Blocked', '']}>
      {keys.filter(blocksJobs).map((blocked) => (
        <BlockedKeyRow key={blocked.head._id} blocked={blocked} />
      ))}
    </Table>
  );
  return (
    <section className="blocked">
      <h2>Blocked keys</h2>
      <p>
        Jobs with the same key run in order. These keys are blocked by their first job.{' '}
        <RunbookLink about="stuck_key" />
      </p>
      {notice}
      <div ref={region}>
        {table(data.data)}
        <ShowMore<BlockedKey> path={path} cursor={data.next_cursor}>
          {table}
        </ShowMore>
      </div>
    </section>
  );
}

function BlockedKeyRow({ blocked }: { blocked: BlockedKey }): ReactNode {
  const { target, key, head, until, followers } = blocked;
  const { icon, text, error } = explainBlockedKey(blocked);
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
        until ? <Timestamp at={until} /> : 'retried or skipped',
        plural(followers, 'job'),
        until ? (
          <ActionButton
            minRole="admin"
            variant="quiet"
            onClick={() => openDialog({ kind: 'cancel', job: { _id: head._id, key, target } })}
          >
            Cancel first job…
          </ActionButton>
        ) : (
          <a className="button quiet" href={jobLink(head._id)}>
            View job
          </a>
        ),
      ]}
    />
  );
}
