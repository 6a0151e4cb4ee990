/** All fault-injection scenarios, in the order in which they run. */
import type { Scenario } from '../harness/scenario.types.js';
import { badTopic } from './kafka_bad_topic.scenario.js';
import { chunkMoves } from './chunk_migration.scenario.js';
import { clocks } from './clock_skew.scenario.js';
import { crashPoints } from './crash_points.scenario.js';
import { databaseRestart } from './database_restart.scenario.js';
import { daylightSaving } from './daylight_saving.scenario.js';
import { failovers } from './mongo_failovers.scenario.js';
import { targetFlood } from './target_backlog.scenario.js';
import { fullPool } from './exhausted_connection_pool.scenario.js';
import { kafkaTrouble } from './kafka_broker_faults.scenario.js';
import { kafkaPods } from './pod_faults_during_send.scenario.js';
import { limits } from './timeouts_and_limits.scenario.js';
import { lostReplies } from './lost_database_replies.scenario.js';
import { cutPod, databaseAway } from './network_outage.scenario.js';
import { admins, rollingRestart } from './deploys_and_admin_actions.scenario.js';
import { ownJudgement } from './single_pod_reconnect.scenario.js';
import { redisTrouble } from './redis_faults.scenario.js';
import { blockedLoop, frozenPod } from './stalled_pod.scenario.js';
import { deadlyHooks, poison, targetDown } from './failing_targets.scenario.js';
import { vanishedClient } from './abandoned_transaction.scenario.js';
import { versionCrash } from './crash_during_upgrade.scenario.js';

export const SCENARIOS: readonly Scenario[] = [
  ...crashPoints,
  frozenPod,
  blockedLoop,
  cutPod,
  ownJudgement,
  databaseAway,
  databaseRestart,
  fullPool,
  vanishedClient,
  lostReplies,
  targetDown,
  targetFlood,
  poison,
  deadlyHooks,
  limits,
  clocks,
  daylightSaving,
  rollingRestart,
  versionCrash,
  admins,
  kafkaTrouble,
  kafkaPods,
  badTopic,
  redisTrouble,
  ...failovers,
  chunkMoves,
];
