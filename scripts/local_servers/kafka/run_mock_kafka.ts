// Runs librdkafka's in-memory mock broker in a kcat process. The mock chooses its own port and creates topics on
// demand. Tests can use it to check that records arrive. To test broker errors, use a real broker.
import { LOOPBACK } from '../find_free_port.js';
import { launch } from '../launch_process.js';

const START_TIMEOUT_MS = 10_000;

export async function runMockBroker(command: string, logFile: string, exitWithParent: boolean) {
  const { pid, ready } = await launch({
    command,
    // Consume an unused topic to keep kcat, and therefore the broker, running.
    args: ['-b', 'x', '-X', 'test.mock.num.brokers=1', '-C', '-t', 'hold', '-q'],
    logFile,
    ready: /replaced with 127\.0\.0\.1:(\d+)/,
    deadlineMs: START_TIMEOUT_MS,
    exitWithParent,
  });
  return { brokers: `${LOOPBACK}:${ready[1]}`, pid };
}
