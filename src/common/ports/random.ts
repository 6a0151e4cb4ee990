/** Returns a random number in [0, 1). The function is injected so that tests can make jitter deterministic. */
export type Random = () => number;

export const RANDOM = Symbol('sidelane.random');

export const systemRandom: Random = () => Math.random();
