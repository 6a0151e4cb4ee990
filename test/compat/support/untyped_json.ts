/** Data of another release, which the current types do not describe. */
// oxlint-disable-next-line typescript/no-explicit-any
export type Json = any;
