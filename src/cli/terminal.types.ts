/** The CLI's environment variables and output streams. Tests pass a fake. */
export interface Terminal {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Writes to stdout. */
  print(text: string): void;
  /** Writes to stderr. */
  printError(text: string): void;
}
