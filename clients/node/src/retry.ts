/** Which nodes a multicall asks again, and how their results join the earlier ones. */

import { Result, Results, StarlingError } from './types.js';

/** The refusals of a sidecar that stops. A caller gets one only after it has waited for the next sidecar all it may. */
export const fromStoppingSidecar = new WeakSet<StarlingError>();

/** Returns whether nothing was sent, for a reason that passes. */
export function isRefusedForNow(error: unknown): error is StarlingError {
  if (!(error instanceof StarlingError) || fromStoppingSidecar.has(error)) return false;
  return ['NO_OWNER', 'NOT_JOINED', 'TOO_MANY_CALLS', 'CALL_REFUSED'].includes(error.code);
}

/** Returns whether a refusal ends a multicall that has results. After any other, only the cluster has changed. */
export function isFinal(refusal: StarlingError): boolean {
  return fromStoppingSidecar.has(refusal) || ['SHUTTING_DOWN', 'NOT_RUNNING'].includes(refusal.code);
}

/** Returns the failed results of the nodes on which no process has run the handler, or will run it. */
export function notExecuted(results: Results): Result[] {
  const mayRun = (r: Result) => r.executed !== 'no' || r.followUp === 'repetition';
  const mayHaveRun = new Set([...results, ...results.extra].filter(mayRun).map(r => r.node));
  // Without an ID, the instance is not a member, and the sidecar has already waited for it.
  return results.failed.filter(r => r.nodeId && !mayHaveRun.has(r.node));
}

/** Selects the nodes of some results again: by name, unless the first attempt selected them by ID. */
export function retryNodes(selected: string[], open: Result[]): string[] {
  return [...new Set(open.map(r => (!selected.length || selected.includes(r.node) ? r.node : r.nodeId)))];
}

/** Returns the results of a retry that was sent, and whose response did not arrive. */
export function unanswered(open: Result[], error: StarlingError): Results {
  const reason = `a retry got no response: ${error.message}`;
  const doubt = { verdict: 'unreachable', executed: 'maybe', stage: 'sent', reason };
  return new Results(open.map(r => Object.assign(new Result(r.node, r.verdict, r.executed), r, doubt)));
}

type Goal = { expect: number; minReplies: number };

/** Replaces the results of the nodes that were asked again, by name, and excuses those that discovery has dropped. */
export function merge(results: Results, newer: Results, goal: Goal, dropped: readonly string[] = []): Results {
  const asked = new Set(newer.map(r => r.node));
  const kept = results.filter(r => !asked.has(r.node));
  for (const r of kept) Object.assign(r, { excused: r.excused || dropped.includes(r.node) });
  const sorted = [...kept, ...newer].sort((a, b) => Number(a.node > b.node) - Number(a.node < b.node));
  const { extra, snapshot, waits, leftOut, leftOutCount } = results;
  const course = { leftOut, leftOutCount, ...goal };
  return new Results(sorted, [...extra, ...newer.extra], snapshot, undefined, waits, course);
}
