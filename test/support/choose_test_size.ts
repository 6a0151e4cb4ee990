/**
 * Chooses how large a test is. Returns `large` if the tests were started with `npm run faults -- large`, otherwise
 * `small`.
 */
export const sized = <T>(small: T, large: T): T => (process.env['TEST_SIZE'] === 'large' ? large : small);
