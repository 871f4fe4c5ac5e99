/**
 * Starling for Node: call methods on all nodes of a cluster, serve methods, publish and subscribe, and watch the members.
 *
 * App connects to the local Starling sidecar. The module "@starlingmesh/client/testing" has clusters for tests.
 */

export { App, type AppOptions, type StartOptions } from './app.js';
export type { Cache, CacheOptions } from './cache.js';
export type {
  AbcastOptions,
  CallOptions,
  CastOptions,
  FlushOptions,
  MulticallOptions,
  OwnerOptions,
  RegistrationOptions,
  RollingOptions,
  StreamOptions,
  SubscribeOptions,
  Targets,
  WaitOptions,
} from './calls.js';
export type { LeadOptions } from './lead.js';
export {
  type Bucket,
  type Conflict,
  Entry,
  type HoldOptions,
  type Mirror,
  type MirrorOptions,
  type PutOptions,
  type WriteOptions,
} from './state.js';
export {
  AppError,
  type CallOutcome,
  Event,
  type Executed,
  IncompleteError,
  type List,
  type Member,
  type MemberChange,
  type Node,
  Payload,
  Request,
  Result,
  Results,
  type Snapshot,
  StarlingError,
  type Status,
} from './types.js';
export { configureValues, type ValueOptions } from './values.js';
