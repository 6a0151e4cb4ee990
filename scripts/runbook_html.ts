// Renders docs/operations.md as HTML for the console. Bundling the runbook gives on-call engineers a copy that needs no
// internet access and matches the running version.
import { Marked } from 'marked';

/** Builds a heading's anchor in the same way as GitHub, so that section links work on GitHub and in the console. */
export const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-');

/**
 * Maps the section anchors of earlier releases to the current anchors. Users may still have an old anchor in an alert,
 * a wiki or the console's `runbook` option. Add an entry whenever you rename a heading.
 */
export const ANCHOR_ALIASES: Readonly<Record<string, string>> = {
  'first-look': 'first-steps',
  'what-to-watch': 'alerts',
  'the-admin-api': 'call-the-admin-api',
  runbook: 'jobs-and-targets',
  operations: 'operations-runbook',
  'backlog-grows-nothing-is-paused': 'growing-backlog',
  'admin-pause-and-resume': 'target-paused-by-an-admin',
  'dead-rows': 'dead-jobs',
  'stuck-key': 'blocked-key',
  'lost-pod': 'crashed-or-stalled-pod',
  'pod-that-does-not-leave': 'pod-does-not-shut-down',
  'long-job-to-cancel': 'cancel-jobs',
  'schedule-that-does-not-run': 'schedule-fails-or-does-not-run',
  'a-transaction-that-does-not-end': 'jobs-locked-by-a-transaction',
  'database-failover-database-away': 'database-outage',
  'redis-away': 'redis-outage',
  'rolling-deploy-with-new-targets-or-schedules': 'unknown-target',
  'what-the-boot-may-say': 'startup-errors',
  'number-of-partitions': 'startup-errors',
  collections: 'collection-name-conflicts',
  indexes: 'index-problems',
};

const stripHtml = (html: string): string => html.replaceAll(/<[^>]+>|&\w+;/g, '');

function renderHeading(html: string, level: number): string {
  const anchor = anchorOf(stripHtml(html));
  const aliases = Object.keys(ANCHOR_ALIASES).filter((alias) => ANCHOR_ALIASES[alias] === anchor);
  const content = aliases.reduce((inner, alias) => `<span id="${alias}">${inner}</span>`, html);
  return `<h${level} id="${anchor}">${content}</h${level}>\n`;
}

export function runbookHtml(markdown: string): string {
  const marked = new Marked({
    renderer: {
      heading: renderHeading,
      // Other documentation pages are not bundled, so links to them become plain text.
      link: (href, _, html) => (/^(#|https?:)/.test(href) ? `<a href="${href}">${html}</a>` : html),
      code: (code) => `<pre tabindex="0"><code>${escapeHtml(code)}</code></pre>\n`,
      table: (head, body) =>
        `<div class="wide" tabindex="0"><table><thead>${head}</thead><tbody>${body}</tbody></table></div>\n`,
    },
  });
  return marked.parse(markdown, { async: false }) as string;
}

const escapeHtml = (text: string): string => text.replace(/[&<>]/g, (char) => `&#${char.charCodeAt(0)};`);
