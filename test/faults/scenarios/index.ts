/** All fault-injection scenarios, in the order in which they run. */
import type { Scenario } from '../harness/scenario.types.js';
import { badTopic } from './bad_topic.scenario.js';
import { chunkMoves } from './chunk_moves.scenario.js';
import { clocks } from './clocks.scenario.js';
import { crashPoints } from './crash_points.scenario.js';
import { databaseRestart } from './database_restart.scenario.js';
import { daylightSaving } from './daylight_saving.scenario.js';
import { failovers } from './failovers.scenario.js';
import { targetFlood } from './flood.scenario.js';
import { fullPool } from './full_pool.scenario.js';
import { kafkaTrouble } from './kafka.scenario.js';
import { kafkaPods } from './kafka_pods.scenario.js';
import { limits } from './limits.scenario.js';
import { lostReplies } from './lost_replies.scenario.js';
import { cutPod, databaseAway } from './network.scenario.js';
import { admins, rollingRestart } from './operations.scenario.js';
import { ownJudgement } from './own_judgement.scenario.js';
import { redisTrouble } from './redis.scenario.js';
import { blockedLoop, frozenPod } from './stalls.scenario.js';
import { deadlyHooks, poison, targetDown } from './targets.scenario.js';
import { vanishedClient } from './vanished_client.scenario.js';
import { versionCrash } from './version_crash.scenario.js';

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
