/**
 * Middleware that serves the console's static files. It runs before the application's guards and filters, which is safe
 * because all job data comes from the guarded admin API. The page uses only relative URLs, so a proxy can serve it
 * under any path.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { posix } from 'node:path';
import type { ConsoleConfig } from './console.options.js';
import { readConsoleFiles, type PageFile } from './load_static_files.js';
import { SECTIONS } from '../jobs/policy/runbook_links.js';

/** The admin API's base path, and the headers that its requests need. */
export interface AdminAddress {
  readonly basePath: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** Express rewrites `url` during routing. Express and Fastify both keep the requested URL in `originalUrl`. */
type Request = IncomingMessage & { originalUrl?: string };

/**
 * This policy blocks inline scripts, inline styles and resources from other origins. So HTML that is injected through a
 * job payload cannot run code. The policy also forbids embedding the page in a frame.
 */
const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "font-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join('; ');

const HEADERS = {
  'Content-Security-Policy': CONTENT_SECURITY_POLICY,
  'X-Content-Type-Options': 'nosniff',
  'Referrer-Policy': 'no-referrer', // console URLs contain job keys
  'Cross-Origin-Opener-Policy': 'same-origin',
  'Cross-Origin-Resource-Policy': 'same-origin',
};

/** Default runbook links: the section of the bundled runbook page for each issue kind. */
const RUNBOOK = Object.fromEntries(
  Object.entries(SECTIONS).map(([kind, section]) => [kind, `runbook.html#${section}`]),
);

const NOT_BUILT = 'The console is not built. Run: npm run build\n';
/** Placeholder in index.html that is replaced with the page's settings. */
const SETTINGS_PLACEHOLDER = 'content="{}"';

export class ConsoleServer {
  private files: ReadonlyMap<string, PageFile> = new Map();

  constructor(
    private readonly config: ConsoleConfig,
    private readonly admin: AdminAddress,
  ) {}

  handle(request: Request, response: ServerResponse, next: () => void): void {
    const [pathname = ''] = (request.originalUrl ?? request.url ?? '').split('?');
    const start = pathname.lastIndexOf(`/${this.config.path}`);
    if (start < 0 || !['GET', 'HEAD'].includes(request.method ?? '')) return next();
    const base = pathname.slice(0, start + this.config.path.length + 1);
    const name = pathname.slice(base.length);
    if (name === '') return redirect(response, `${posix.basename(base)}/`);
    if (this.files.size === 0) this.files = readConsoleFiles();
    if (name === '/') return this.sendPage(response, base);
    const file = this.files.get(name.slice(1));
    if (!file || name === '/index.html') return next();
    sendFile(request, response, file, name.startsWith('/assets/'));
  }

  private sendPage(response: ServerResponse, base: string): void {
    const page = this.files.get('index.html');
    if (!page) return send(response, 503, { 'Content-Type': 'text/plain' }, NOT_BUILT);
    const { environment, zone, names } = this.config;
    const runbook = { ...RUNBOOK, ...this.config.runbook };
    const { basePath, headers } = this.admin;
    const text = JSON.stringify({ api: posix.relative(base, basePath), headers, environment, zone, names, runbook });
    const html = page.body.toString().replace(SETTINGS_PLACEHOLDER, () => `content="${escapeHtml(text)}"`);
    // Never cache the page: after an upgrade it would refer to assets that no longer exist.
    send(response, 200, { 'Content-Type': page.type, 'Cache-Control': 'no-store' }, html);
  }
}

/** Sends a static file. Files with a content hash in their name (`hashed`) can be cached forever. */
function sendFile(request: Request, response: ServerResponse, file: PageFile, hashed: boolean): void {
  const zip = file.gzipped && /\bgzip\b/.test(String(request.headers['accept-encoding'] ?? ''));
  const headers = {
    'Content-Type': file.type,
    'Cache-Control': hashed ? 'public, max-age=31536000, immutable' : 'no-cache',
    ...(file.gzipped && { Vary: 'Accept-Encoding' }),
    ...(zip && { 'Content-Encoding': 'gzip' }),
  };
  send(response, 200, headers, zip ? file.gzipped! : file.body);
}

/** Sends a redirect. `location` is relative, so that it works behind a proxy that changes the path. */
function redirect(response: ServerResponse, location: string): void {
  send(response, 302, { Location: location, 'Cache-Control': 'no-store' }, '');
}

function send(response: ServerResponse, status: number, headers: Record<string, string>, body: string | Buffer): void {
  response.writeHead(status, { ...HEADERS, ...headers, 'Content-Length': Buffer.byteLength(body) });
  response.end(body); // Node omits the body for a HEAD request
}

const escapeHtml = (text: string): string => text.replace(/[&<>"]/g, (char) => `&#${char.charCodeAt(0)};`);
