// Makes Jest start the slow suites first. Without timings from an earlier run, Jest starts with the largest files.
// These files are small, so they would run last, while the other Jest worker is idle.
import Sequencer from '@jest/test-sequencer';

const SLOW = /\/(host_apps\/\w+|demo\/demo|console\/layout_and_accessibility|long_running_transactions)\.spec\.ts$/;

export default class LongestFirst extends Sequencer {
  sort(tests) {
    const sorted = super.sort(tests);
    return [...sorted.filter(({ path }) => SLOW.test(path)), ...sorted.filter(({ path }) => !SLOW.test(path))];
  }
}
