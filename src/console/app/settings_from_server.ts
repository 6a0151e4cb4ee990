/** Settings that the server embeds in a `<meta>` tag: the admin API's location and the `ConsoleModule` options. */
export interface Settings {
  /** Base URL of the admin API, relative to the page. */
  api: string;
  /** Headers to send with every request. */
  headers: Record<string, string>;
  environment: string;
  zone: string;
  /** What the console calls each target's jobs, such as `invoice`. */
  names: Record<string, string>;
  /** Runbook URLs by target, schedule or issue kind. */
  runbook: Record<string, string>;
}

const DEFAULTS: Settings = { api: '../sidelane', headers: {}, environment: '', zone: '', names: {}, runbook: {} };
const embedded = document.querySelector<HTMLMetaElement>('meta[name=sidelane]')?.content;

export const settings: Settings = { ...DEFAULTS, ...(JSON.parse(embedded || '{}') as Partial<Settings>) };
