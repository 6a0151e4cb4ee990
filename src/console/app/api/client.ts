/** HTTP client for the admin API. Authenticates with the browser's cookies or a bearer token. */
import { settings } from '../settings_from_server.js';
import { token } from '../state/preferences.js';

const REQUEST_TIMEOUT_MS = 30_000;
const API = new URL(`${settings.api}/`, new URL(location.pathname, location.origin));

/** A failed API request. The code `lost` means that no response arrived, so the outcome is unknown. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
    /** Number of jobs that were changed before the error. */
    readonly done = 0,
  ) {
    super(message);
  }

  withChangedCount(done: number): ApiError {
    return new ApiError(this.status, this.code, this.message, done);
  }

  /** True if the server may have applied the change despite the error. */
  get outcome_unknown(): boolean {
    // 502 and 504 come from a proxy that got no valid response from the pod.
    return this.code === 'lost' || this.code === 'commit_unknown' || this.status === 502 || this.status === 504;
  }

  /** True if the API as a whole is unavailable. A 500 affects only one request. */
  get unavailable(): boolean {
    return this.status === 0 || this.status > 501;
  }
}

export interface RequestOptions {
  method?: 'GET' | 'POST' | 'PUT' | 'DELETE';
  body?: object;
  signal?: AbortSignal;
  /** Accept a response from the server's cache if it is at most this many seconds old. */
  max_age_s?: number;
}

export async function request(path: string, options: RequestOptions = {}): Promise<Response> {
  const { method = 'GET', body, signal, max_age_s } = options;
  const headers: Record<string, string> = { accept: 'application/json', ...settings.headers };
  const sentToken = token.get();
  if (sentToken !== '') headers['authorization'] = `Bearer ${sentToken}`;
  if (body) headers['content-type'] = 'application/json';
  if (max_age_s) headers['cache-control'] = `max-age=${max_age_s}`;
  const init = { method, headers, ...(body && { body: JSON.stringify(body) }), ...(signal && { signal }) };
  let response: Response;
  try {
    response = await fetch(new URL(path, API), { ...init, redirect: 'manual' });
    if (isRedirect(response) && (await redirectsToApi(headers))) response = await fetch(new URL(path, API), init);
  } catch (error) {
    if (signal?.aborted && (signal.reason as Error).name !== 'TimeoutError') throw error;
    throw new ApiError(0, 'lost', 'no response');
  }
  const toSignIn = isRedirect(response) || (response.ok && isPage(response));
  const needsSignIn = toSignIn || response.status === 401;
  if (needsSignIn && token.get() !== sentToken) return request(path, options); // the token changed during the request
  if (toSignIn) throw new ApiError(401, SIGN_IN_PAGE, "sign in on the application's sign-in page first");
  if (!response.ok) throw await errorOf(response);
  return response;
}

/** Error code used when an authentication proxy responds with its sign-in page instead of the API's response. */
export const SIGN_IN_PAGE = 'sign_in_page';

/** With `redirect: 'manual'`, the browser hides the status and destination of a redirect. */
const isRedirect = ({ type }: Response): boolean => type === 'opaqueredirect';
const isPage = ({ headers }: Response): boolean => /html/.test(headers.get('content-type') ?? '');

/**
 * Checks whether the API's redirects are harmless, by sending a read-only request that follows them. A harmless
 * redirect ends at the API, for example after adding a slash. Other redirects may lead to a sign-in page.
 */
async function redirectsToApi(headers: Record<string, string>): Promise<boolean> {
  // The Content Security Policy makes this fetch fail if it is redirected to another origin.
  const response = await fetch(new URL('me', API), { headers }).catch(() => undefined);
  return /json/.test(response?.headers.get('content-type') ?? '');
}

async function errorOf(response: Response): Promise<ApiError> {
  const body = (await response.json().catch(() => ({}))) as { code?: string; message?: string | string[] };
  const { code = `http_${response.status}`, message = response.statusText } = body;
  return new ApiError(response.status, code, [message].flat().join('; '));
}

export interface JsonResponse<T> {
  data: T;
  /** Age of the response in the server's cache; 0 if the data was read for this request. */
  age_ms: number;
}

export async function requestJson<T>(path: string, options: RequestOptions = {}): Promise<JsonResponse<T>> {
  const response = await request(path, { signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS), ...options });
  try {
    return { data: (await response.json()) as T, age_ms: Number(response.headers.get('sidelane-age-ms')) };
  } catch {
    throw new ApiError(0, 'lost', 'incomplete response');
  }
}

export const getJson = async <T>(path: string): Promise<T> => (await requestJson<T>(path)).data;
export const sendAction = async <T>(method: 'POST' | 'PUT' | 'DELETE', path: string, body: object): Promise<T> =>
  (await requestJson<T>(path, { method, body })).data;

/** Appends the parameters to `path` as a query string, omitting undefined and empty values. */
export function withQuery(path: string, params: Readonly<Record<string, string | number | undefined>>): string {
  const given = Object.entries(params).filter(([, value]) => value !== undefined && value !== '');
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return text ? `${path}?${text}` : path;
}
