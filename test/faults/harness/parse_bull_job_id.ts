/** Finds lossy (best-effort) jobs in the bytes that a Bull client sends to Redis. */

/**
 * Matches the job id and the job name in a call of Bull's add-job script. Redis replies with the id alone, so a reply
 * does not match.
 */
const ADD_JOB_PATTERN = /\$24\r\n([0-9a-f]{24})\r\n\$11\r\n__default__\r\n/;

/** Returns the id of the first job that these request bytes add to a Bull queue, if any. */
export const findAddedJobId = (sent: Buffer): string | undefined => ADD_JOB_PATTERN.exec(sent.toString('latin1'))?.[1];
