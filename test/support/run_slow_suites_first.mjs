// Makes Jest start these suites first. They are small but slow, and without timings from an earlier run, Jest starts
// with the largest files. If these suites ran last, the other Jest worker would be idle meanwhile.
import Sequencer from '@jest/test-sequencer';

const SLOW = /\/(host_apps\/\w+|demo\/demo|console\/views|open_transactions)\.spec\.ts$/;

export default class LongestFirst extends Sequencer {
  sort(tests) {
    const sorted = super.sort(tests);
    return [...sorted.filter(({ path }) => SLOW.test(path)), ...sorted.filter(({ path }) => !SLOW.test(path))];
  }
}
