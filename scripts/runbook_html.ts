// Renders docs/operations.md as HTML for the console. Bundling the runbook gives on-call engineers a copy that needs no
// internet access and matches the running version.
import { Marked } from 'marked';

/** Builds the same heading anchor as GitHub, so that section links work in both places. */
export const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-');

const stripHtml = (html: string): string => html.replaceAll(/<[^>]+>|&\w+;/g, '');

export function runbookHtml(markdown: string): string {
  const marked = new Marked({
    renderer: {
      heading: (html, level) => `<h${level} id="${anchorOf(stripHtml(html))}">${html}</h${level}>\n`,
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
