/** Claims rows for the long lane. long_lane.worker.ts says what happens when a reply is lost or the pod stalls. */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { Signal } from '../../common/async/signal.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { byUrgency, freePlaces, groupOf, groupOfPlace, planClaims } from '../policy/claim_plan.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import * as store from '../store/long_lane.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { POD, type Pod } from '../pod/pod.js';
import { DueRows, type OpenTarget } from './due_rows.js';
import { RunningRow } from './long_run.js';
import { RateLimiter } from '../gates/rate_limiter.js';
import { TargetPause, type Probe } from '../gates/target_pause.js';
import { SharedCodes } from './shared_codes.js';
import { LOOK_MS, UnansweredClaims, type OpenClaim } from './unanswered_claims.js';

/** Most rows that are claimed beyond the free places. */
const MOST_BEYOND = 100;

/** How long a round waits for claims that go on beside it: those of rows that nobody holds are answered by then. */
const BESIDE_MS = 50;

@Injectable()
export class Claims {
  /**
   * The last round won rows, or lost some to another pod: there may be more, so look again at once. Rows that only wait
   * for a free place of their code do not count.
   */
  progressed = false;
  /** Sent when a late claim was answered: `adopt` may find its rows. */
  readonly answered = new Signal((error) => this.events.emit({ type: 'loop_failed', loop: 'long_lane', error }));
  private readonly unanswered = new UnansweredClaims();
  /** Claims that go on beside the lane, because a lock held them up. */
  private readonly beside = new Set<Promise<void>>();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(DueRows) private readonly due: DueRows,
    @Inject(RateLimiter) private readonly limiter: RateLimiter,
    @Inject(SharedCodes) private readonly sharedCodes: SharedCodes,
  ) {}

  begin(): void {
    this.progressed = false;
  }

  /** When `adopt` has to be called again, in ms, if it may find rows. */
  get nextLookMs(): number | undefined {
    return this.unanswered.isEmpty ? undefined : LOOK_MS;
  }

  /**
   * Finds rows that this pod has claimed but not started, because a reply was lost, a round failed, or a lock held up the
   * claim. One command, or none when there is no such claim.
   */
  adopt(): Promise<RunningRow[]> {
    return this.adoptFrom(this.unanswered.due(this.clock.monotonic()));
  }

  /** Before this pod stops, which starts no more claims: those that still go on are awaited, and all are looked for. */
  async adoptLast(): Promise<RunningRow[]> {
    await Promise.all(this.beside);
    return this.adoptFrom(this.unanswered.due(Infinity));
  }

  private async adoptFrom(due: readonly OpenClaim[]): Promise<RunningRow[]> {
    if (due.length === 0) return [];
    const now = this.clock.monotonic();
    // A claim that the primary has applied stays invisible for as long as the majority is unavailable.
    if (due.some(({ lookUntil }) => lookUntil <= now)) await this.collections.majority.wait();
    const ids = due.flatMap((claim) => claim.ids);
    const found = await store.readClaimed(this.collections, ids, ...due.map(({ token }) => token));
    // A row that one claim won, and that was started, may stand in the list of another one as well.
    const open = new Set(due.flatMap(({ ids, token }) => ids.map((_id) => store.claimId({ _id, claim_token: token }))));
    const rows = found.filter((row) => open.has(store.claimId(row)));
    const claims = new Map(due.map((claim) => [claim.token, claim]));
    const adopted = rows.flatMap((row) => this.toRunning([row], claims.get(row.claim_token!)!));
    await this.sharedCodes.refuseConflicts(adopted);
    this.unanswered.looked(due, now);
    this.unanswered.handOver(rows);
    return adopted;
  }

  /** Claims the most urgent rows of these targets. Calls `stillHot` for targets that may have more. */
  async claim(open: readonly OpenTarget[], places: number, stillHot: (target: string) => void): Promise<RunningRow[]> {
    const permitted = await this.takePermits(open);
    const probes = new Map(permitted.flatMap(({ target, probe }) => (probe ? [[target.name, probe]] : [])));
    let claimed: RunningRow[] = [];
    try {
      const limited = permitted.some(({ target }) => target.max_running !== undefined);
      const held = limited ? await store.findTakenPlaces(this.collections) : [];
      const running = countByGroup(held);
      const { rows, readAhead } = await this.due.read(permitted, places, running, stillHot);
      const chosen = planClaims(rows, {
        places,
        perTarget: new Map(permitted.map(({ target, places }) => [target.name, places])),
        maxRunning: new Map(
          permitted.flatMap(({ target }) => (target.max_running ? [[target.name, target.max_running]] : [])),
        ),
        running,
      });
      const taken = new Set(held);
      claimed = await this.claimChosen(chosen, this.beyond(permitted, rows, new Set(chosen)), taken, probes);
      readAhead();
    } finally {
      // Give back every permit that no row uses, also after an error: otherwise no pod can probe until it runs out.
      for (const [name, probe] of probes) {
        if (!claimed.some((row) => row.target.name === name)) this.pause.unused(name, probe);
      }
    }
    return claimed;
  }

  /** Leaves out paused targets, unless this pod gets the permit: then one row may run, as the probe. */
  private async takePermits(open: readonly OpenTarget[]): Promise<OpenTarget[]> {
    const permitted: OpenTarget[] = [];
    for (const each of open) {
      const gate = await this.pause.pass(each.target.name);
      const probe = gate === 'probe' ? this.pause.heldProbe(each.target.name) : undefined;
      if (gate !== 'closed') permitted.push(probe ? { ...each, places: 1, probe } : this.withBeyond(each));
    }
    return permitted;
  }

  private withBeyond(open: OpenTarget): OpenTarget {
    const { target } = open;
    const crowded = target.rate_limit && target.running_per !== 'key' && this.limiter.isCrowded(target.name);
    return crowded ? { ...open, beyond: MOST_BEYOND } : open;
  }

  /** Rows that cannot start now, but are to be claimed to learn whether their rate keys are used up. */
  private beyond(
    open: readonly OpenTarget[],
    rows: readonly store.DueRow[],
    chosen: ReadonlySet<store.DueRow>,
  ): store.DueRow[] {
    const crowded = open.filter(({ beyond }) => beyond).map(({ target }) => target.name);
    if (crowded.length === 0) return [];
    return rows.filter((row) => crowded.includes(row.target) && !chosen.has(row)).slice(0, MOST_BEYOND);
  }

  private async claimChosen(
    chosen: readonly store.DueRow[],
    beyond: readonly store.DueRow[],
    taken: Set<string>,
    probes: ReadonlyMap<string, Probe>,
  ): Promise<RunningRow[]> {
    const isLimited = (row: store.DueRow): boolean => this.targets.get(row.target)?.max_running !== undefined;
    const claimed = await this.claimBatch(
      chosen.filter((row) => !isLimited(row)),
      probes,
    );
    let busy = 0;
    for (const row of chosen.filter(isLimited)) {
      const won = await this.claimLimited(row, taken, probes);
      if (won === 'busy') busy++;
      else claimed.push(...won);
    }
    const won = claimed.length;
    claimed.push(...(await this.claimBatch(beyond, new Map(), true)));
    await this.sharedCodes.refuseConflicts(claimed);
    // Not before all claims are made: if one throws, this round starts nothing, and the next round must still find the
    // rows that the other claims won.
    this.unanswered.handOver(claimed.map(({ row }) => row));
    const conflicts = chosen.length - won;
    this.progressed = won > 0 || conflicts > busy;
    if (chosen.length > 0) this.events.emit({ type: 'claimed', rows: won, conflicts });
    return claimed;
  }

  private async claimBatch(
    rows: readonly store.DueRow[],
    probes: ReadonlyMap<string, Probe>,
    beyond = false,
  ): Promise<RunningRow[]> {
    if (rows.length === 0) return [];
    const { claim, open } = this.newClaim(rows, beyond);
    const again = async (): Promise<Types.ObjectId[]> =>
      (await store.claimEach(this.collections, rows, claim)).locked.map(({ _id }) => _id);
    crashPoint('before_claim');
    const matched = await this.unlessHeld(
      open,
      store.claimRows(this.collections, rows, claim, this.due.lockWait),
      again,
    );
    crashPoint('after_claim');
    const won = await store.readClaimed(this.collections, open.ids, open.token);
    open.answered = matched !== 'late' && won.length >= matched; // otherwise search again for the missing rows
    return this.toRunning(won.sort(byUrgency), open, probes);
  }

  /**
   * Where somebody else's transaction holds a row of the claim, the lane does not wait for it: `again` goes on beside it,
   * and what that wins is adopted by its token. `again` returns the ids of the rows that are still locked, or throws if all are.
   */
  private async unlessHeld<Won>(
    open: OpenClaim,
    won: Promise<Won>,
    again: () => Promise<readonly Types.ObjectId[]>,
  ): Promise<Won | 'late'> {
    try {
      return await won;
    } catch (error) {
      if (!isLocked(error)) throw error;
    }
    const { ids } = open;
    this.due.leaveOut(ids);
    const beside = again().then(
      (locked) => this.due.leaveOut(locked, ids),
      // After any other error the claim is looked for like one whose reply was lost.
      (error: unknown) => this.due.leaveOut(isLocked(error) ? ids : [], ids),
    );
    this.beside.add(beside);
    void beside.then(() => this.beside.delete(beside));
    if (!(await settlesWithin(this.clock, BESIDE_MS, beside))) {
      void beside.then(() => {
        open.lookAt = 0;
        this.answered.send();
      });
    }
    return 'late';
  }

  private async claimLimited(
    row: store.DueRow,
    taken: Set<string>,
    probes: ReadonlyMap<string, Probe>,
  ): Promise<RunningRow[] | 'busy'> {
    const most = this.targets.get(row.target)?.max_running ?? 1;
    for (const place of freePlaces(groupOf(row), most, taken)) {
      const { claim, open } = this.newClaim([row]);
      crashPoint('before_claim');
      const write = store.claimExclusive.bind(undefined, this.collections, row, place, claim);
      const won = await this.unlessHeld(open, write(this.due.lockWait), () => write('single').then(() => []));
      crashPoint('after_claim');
      if (won === 'late') return [];
      open.answered = true;
      if (won === 'taken') return [];
      taken.add(place);
      if (won !== 'busy') return this.toRunning([won], open, probes);
    }
    return 'busy';
  }

  private newClaim(rows: readonly store.DueRow[], beyond = false): { claim: store.Claim; open: OpenClaim } {
    const { lease_ms } = this.config.long_lane;
    const deadline = this.clock.monotonic() + lease_ms;
    const now = this.clock.now();
    const token = this.ids.token();
    const open = this.unanswered.add({ ids: rows.map((row) => row._id), token, deadline, beyond });
    const limited = [...new Set(rows.map(({ target }) => target))].filter((name) => this.targets.get(name)?.rate_limit);
    return { claim: { pod: this.pod.id, token, now, until: new Date(now.getTime() + lease_ms), limited }, open };
  }

  /**
   * Writes down that rows with a ticket start now: if their pod dies from here on, they may have had their effect. Those that
   * the write does not reach must not start.
   */
  async start(running: readonly RunningRow[]): Promise<void> {
    if (running.length === 0) return;
    const rows = running.map(({ row }) => row);
    const now = this.clock.now();
    const { matched, locked } = await store.startClaimed(this.collections, rows, now);
    if (matched === rows.length) return;
    const owned = await store.findStarted(this.collections, rows);
    for (const one of running) {
      if (locked.includes(one.row) || !owned.has(store.claimId(one.row))) one.refusal = { kind: 'not_started' };
    }
  }

  private toRunning(
    rows: readonly JobDoc[],
    { deadline, beyond }: Pick<OpenClaim, 'deadline' | 'beyond'>,
    probes: ReadonlyMap<string, Probe> = new Map(),
  ): RunningRow[] {
    const now = this.clock.now();
    return rows.map((row) => {
      return new RunningRow(row, this.targets.get(row.target)!, deadline, probes.get(row.target) ?? now, beyond);
    });
  }
}

function countByGroup(places: readonly string[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const group of places.map(groupOfPlace)) counts.set(group, (counts.get(group) ?? 0) + 1);
  return counts;
}
