/** Finds lossy jobs in what a client sends to Redis. Pure. */

/** In a call of Bull's script the job's id, name and data follow the keys. Redis answers with the id alone. */
const ADD = /\$24\r\n([0-9a-f]{24})\r\n\$11\r\n__default__\r\n/;

/** The id of the first job that a client handed over in `sent`. */
export const addedJob = (sent: Buffer): string | undefined => ADD.exec(sent.toString('latin1'))?.[1];
