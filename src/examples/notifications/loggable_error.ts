/** Returns an error's name, code and top stack frames. Omits the message, which may quote a recipient or a payload. */
export function toLoggableError(error: unknown): { name?: string; code?: unknown; at: string[] } {
  const { name, code, stack = '' } = Object(error) as { name?: string; code?: unknown; stack?: string };
  const at = stack.split('\n').filter((line) => /^\s+at /.test(line));
  return { ...(name && { name }), ...(code !== undefined && { code }), at: at.slice(0, 5).map((line) => line.trim()) };
}
