/** Chooses a test size: returns `large` under `npm run faults -- large`, otherwise `small`. */
export const sized = <T>(small: T, large: T): T => (process.env['TEST_SIZE'] === 'large' ? large : small);
