/** The CLI's environment variables and output streams. Tests pass a fake. */
export interface Terminal {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Writes to stdout. */
  say(text: string): void;
  /** Writes to stderr. */
  complain(text: string): void;
}
