/** Backward compatibility: adds the deprecated fields to the current admin responses. */
import type { ModuleRef } from '@nestjs/core';
import type { Types } from 'mongoose';
import type * as Api from '../../admin/contract/index.js';
import { redactHeaders } from '../../admin/policy/redact.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../jobs/store/collections.js';
import { JobTargetsRegistry } from '../../jobs/targets/job_targets.registry.js';
import type { ResponseAdapter } from './build_legacy_controller.js';
import { readHeaders } from './job_headers.store.js';
import * as dto from './legacy_responses.dto.js';

export const WORKER: ResponseAdapter<Api.PodState<Date>> = {
  type: dto.WorkerDto,
  convert: (pod) => ({ ...pod, pod_id: pod.pod, version: pod.node }),
};

export const TARGET: ResponseAdapter<Api.Target<Date>> = {
  type: dto.LegacyTargetDto,
  // The legacy API reports who last paused or resumed the target. The current field `paused_by` is not enough for that,
  // because it is set only during a pause.
  convert: (target) => ({
    ...target,
    ...(target.since && { by: target.paused_by ?? (target.actor === undefined ? 'engine' : 'admin') }),
  }),
};

export const SCHEDULE: ResponseAdapter<Api.Schedule<Date, Types.ObjectId>> = {
  type: dto.LegacyScheduleBody,
  convert: ({ last_run, ...schedule }) => ({
    ...schedule,
    ...(last_run && { last_run: { ...last_run, at: last_run.started_at } }),
  }),
};

export const JOB_DETAIL: ResponseAdapter<Api.JobDetail<Date, Types.ObjectId>> = {
  type: dto.LegacyJobDetailDto,
  convert: withCancelledBy,
};

export const JOB: ResponseAdapter<Api.Job<Date, Types.ObjectId>> = {
  type: dto.LegacyJobDto,
  convert: async (job, modules) => (await withHeaders([job], modules))[0],
};

export const JOB_PAGE: ResponseAdapter<Api.JobPage<Date, Types.ObjectId>> = {
  type: dto.LegacyJobPageDto,
  convert: async (page, modules) => ({ ...page, data: (await withHeaders(page.data, modules)).map(withCancelledBy) }),
};

function withCancelledBy({ cancel_requested: request, ...job }: Api.Job<Date, Types.ObjectId>): object {
  return { ...job, ...(request && { cancel_requested: { ...request, by: request.actor } }) };
}

/**
 * Reads each job's headers and adds them to the job. The legacy job lists include headers, but the current lists do
 * not. Sensitive headers are masked as in `GET /jobs/:id`.
 */
async function withHeaders(
  jobs: readonly Api.Job<Date, Types.ObjectId>[],
  modules: ModuleRef,
): Promise<Api.Job<Date, Types.ObjectId>[]> {
  const targets = modules.get(JobTargetsRegistry, { strict: false });
  const collections = modules.get<HostCollections>(HOST_COLLECTIONS, { strict: false });
  const ids = jobs.map(({ _id }) => _id);
  const stored = await readHeaders(collections, ids);
  return jobs.map((job) => {
    const headers = stored.get(job._id.toHexString());
    return {
      ...job,
      ...(headers && { headers: redactHeaders(headers, targets.get(job.target)?.redact_headers ?? ['*']) }),
    };
  });
}
