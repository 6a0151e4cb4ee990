/** Polls until `condition` is true, and throws after `ms`. Use it if there is no event to wait for. */
export async function waitFor(
  description: string,
  condition: () => boolean | Promise<boolean>,
  ms = 30_000,
): Promise<void> {
  const deadline = performance.now() + ms;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`timed out after ${ms} ms waiting for: ${description}`);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}
