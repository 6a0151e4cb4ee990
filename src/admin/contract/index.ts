/**
 * The response types of the admin API, shared by the server, the console and the CLI. The console runs in a browser, so
 * this folder must not import anything outside it.
 *
 * The type parameters `Time` and `Id` default to `string`, as in JSON: clients use `Job`, and services return
 * `Job<Date, Types.ObjectId>`. The classes in `admin/dto` implement these types and describe each field for OpenAPI.
 */
export type * from './job_actions_and_audit.js';
export type * from './cluster.js';
export * from './common.js';
export * from './jobs.js';
export type * from './overview.js';
export type * from './schedules.js';
export type * from './targets.js';
