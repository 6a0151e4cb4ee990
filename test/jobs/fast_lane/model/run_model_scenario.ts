/**
 * Runs a scenario against a small model of the fast lane: two pods, one partition, a database and a target.
 * `runModelScenario` returns the violated guarantees. Try any change to the fast lane's rules in this model first.
 */
import { Database, SECOND } from './simulated_database.js';
import { Pod, type CellRules, type Guard } from './simulated_pod.js';
import { Target, type Failure } from './simulated_target.js';

type PodNumber = 0 | 1;

export type Step =
  /**
   * Lets one pod run for a number of network messages (`trips`). A database command needs two messages: the request and
   * the response. A pod runs only during these steps, and is stalled between them.
   */
  | { readonly do: 'advance'; readonly pod: PodNumber; readonly trips: number }
  | { readonly do: 'let time pass'; readonly seconds: number }
  | { readonly do: 'enqueue'; readonly key: string; readonly version: number; readonly delay_s: number }
  | { readonly do: 'restart'; readonly pod: PodNumber }
  /** The pod's next command is applied, but its response is lost. */
  | { readonly do: 'lose a reply'; readonly pod: PodNumber }
  | { readonly do: 'database outage'; readonly seconds: number }
  | { readonly do: 'fail a run'; readonly after: number; readonly kind: Failure }
  | { readonly do: 'retry a dead job' };

/** Time allowed for the remaining jobs to finish after the last step. */
const DRAIN_MS = 600 * SECOND;

export function runModelScenario(rules: CellRules, steps: readonly Step[], without?: Guard): string[] {
  const database = new Database(rules.mode);
  const target = new Target(database, rules.mode);
  let started = 0;
  const start = (): Pod => new Pod(`p${++started}`, rules, database, target, without);
  const pods = [start(), start()];
  const advance = (pod: Pod, trips: number): void => {
    for (let trip = 0; trip < trips; trip++, database.tick++) pod.advance();
  };
  for (const step of steps) {
    database.tick++;
    switch (step.do) {
      case 'advance':
        advance(pods[step.pod]!, step.trips);
        break;
      case 'let time pass':
        database.now += step.seconds * SECOND;
        break;
      case 'enqueue':
        database.enqueue(step.key, step.version, step.delay_s);
        break;
      case 'restart':
        pods[step.pod] = start();
        break;
      case 'lose a reply':
        pods[step.pod]!.loseReply();
        break;
      case 'database outage':
        database.unavailableUntil = database.now + step.seconds * SECOND;
        break;
      case 'fail a run':
        target.failRun(step.after, step.kind);
        break;
      case 'retry a dead job': {
        const job = database.retryDead();
        if (job) target.settled(job);
      }
    }
  }
  for (const end = database.now + DRAIN_MS; database.now < end && database.waiting().length > 0;) {
    for (const pod of pods) advance(pod, 4);
    database.now += SECOND;
  }
  const lost = database.deletedIds().filter((id) => !target.succeeded.has(id));
  return [
    ...target.violations,
    ...lost.map((id) => `no loss: job ${id} was deleted without a successful run`),
    ...database.waiting().map(({ id }) => `no loss: job ${id} is still waiting`),
  ];
}
