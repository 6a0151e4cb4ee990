/** Checks that every issue kind links to a runbook section that exists. */
import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import type { Issue } from '../../../../src/admin/contract/index.js';
import { issueSubject, runbookUrl } from '../../../../src/console/app/ui_text/runbook_urls.js';
import { SECTIONS } from '../../../../src/jobs/policy/runbook_links.js';
import { ANCHOR_ALIASES, anchorOf, runbookHtml } from '../../../../scripts/runbook_html.js';

const operations = readFileSync('docs/operations.md', 'utf8');
const headings = [...operations.matchAll(/^#+ (.+)$/gm)].map(([, heading]) => anchorOf(heading!));

it.each(Object.entries(SECTIONS))('links %s to docs/operations.md#%s', (_, section) =>
  expect(headings).toContain(section),
);

describe('the runbook link', () => {
  const runbook = { dead_jobs: 'runbook.html#dead-jobs', 'http:invoices': 'https://wiki.example/invoices' };

  it("prefers the application's page for the target over the default section", () => {
    expect(runbookUrl(runbook, 'dead_jobs', 'http:invoices')).toBe('https://wiki.example/invoices');
    expect(runbookUrl(runbook, 'dead_jobs', 'kafka:orders')).toBe('runbook.html#dead-jobs');
    expect(runbookUrl(runbook, 'dead_jobs')).toBe('runbook.html#dead-jobs');
    expect(runbookUrl({}, 'moon_landed' as never)).toBeUndefined();
  });

  it("uses the issue's target or schedule for the lookup", () => {
    const issues = [
      { kind: 'unknown_target', target: 'a:b' },
      { kind: 'schedule_orphaned', code: 'x' },
      { kind: 'no_pods' },
    ];
    expect(issues.map((issue) => issueSubject(issue as Issue))).toEqual(['a:b', 'x', undefined]);
  });
});

describe('the bundled runbook page', () => {
  const html = runbookHtml(operations);

  it('has every section and no broken links', () => {
    const ids = [...html.matchAll(/<h\d id="([^"]+)"/g)].map(([, id]) => id);
    expect(ids).toEqual(headings);
    const links = [...html.matchAll(/ href="([^"]+)"/g)].map(([, link]) => link!);
    expect(links).toContain('#dead-jobs');
    expect(links.filter((link) => !/^https?:/.test(link) && !ids.includes(link.slice(1)))).toEqual([]);
  });

  it.each(Object.keys(ANCHOR_ALIASES))('keeps the anchor #%s of an earlier release', (alias) =>
    expect(html.match(new RegExp(` id="${alias}"`, 'g'))).toHaveLength(1),
  );

  it('lists every alert', () => {
    const alerts = readFileSync('docs/alerts.yml', 'utf8').match(/(?<=- alert: )\w+/g)!;
    expect(alerts.filter((alert) => !html.includes(`<code>${alert}</code>`))).toEqual([]);
  });

  it('escapes HTML in code blocks', () => {
    expect(runbookHtml('# A `b`: c\n\n```sh\nget /jobs/<id> && x\n```')).toBe(
      '<h1 id="a-b-c">A <code>b</code>: c</h1>\n<pre tabindex="0"><code>get /jobs/&#60;id&#62; &#38;&#38; x</code></pre>\n',
    );
  });
});
