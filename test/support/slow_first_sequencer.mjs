// Without timings from an earlier run, Jest starts with the largest files. These suites are small but slow: started last,
// they would leave the other worker idle.
import Sequencer from '@jest/test-sequencer';

const SLOW = /\/(hosts\/\w+|demo\/demo|console\/views|open_transactions)\.spec\.ts$/;

export default class LongestFirst extends Sequencer {
  sort(tests) {
    const sorted = super.sort(tests);
    return [...sorted.filter(({ path }) => SLOW.test(path)), ...sorted.filter(({ path }) => !SLOW.test(path))];
  }
}
