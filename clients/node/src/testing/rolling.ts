/** The rolling calls of a Mesh. */

import type { MulticallRequest, Rolling } from '../gen/starling/v1/calls_pb.js';
import type { Member } from '../gen/starling/v1/types_pb.js';
import { StarlingError } from '../types.js';
import { after, nothing, onAbort, sleep } from '../waiting.js';
import type { Verdict } from './merge.js';
import type { Sidecar } from './sidecar.js';

/** Calls the targets in batches, until too many have failed or the signal aborts. */
export async function roll(
  node: Sidecar,
  targets: Member[],
  request: MulticallRequest,
  signal: AbortSignal,
  each: (verdict: Verdict) => void,
): Promise<Verdict[]> {
  const { batch, pause, maxFailures } = request.rolling as Rolling;
  if (!/^([1-9]\d*|([1-9]\d?|100)%)$/.test(batch) || request.minReplies) {
    throw new StarlingError('BAD_REQUEST', 'a rolling call needs a batch such as 2 or 25%, and excludes minReplies');
  }
  const number = Number.parseInt(batch, 10);
  const size = batch.endsWith('%') ? Math.max(1, Math.floor((targets.length * number) / 100)) : number;
  const verdicts: Verdict[] = [];
  const add = (verdict: Verdict) => {
    verdicts.push(verdict);
    each(verdict);
  };
  const stopped = () => {
    const failed = new Set(verdicts.filter(v => v.verdict !== 'replied' && !v.excused).map(v => v.nodeId));
    return signal.aborted || failed.size >= (maxFailures || 1);
  };
  for (let i = 0; i < targets.length; i += size) {
    const members = targets.slice(i, i + size);
    if (i && pause && !stopped()) await sleep(Number.parseInt(pause, 10), signal).catch(nothing);
    if (stopped()) {
      for (const { name, nodeId } of members) add({ name, nodeId, verdict: 'not_attempted', executed: 'no' });
      continue;
    }
    const ended = new AbortController();
    const stops = [
      after(Number.parseInt(request.timeout, 10), () => ended.abort()),
      onAbort(signal, () => ended.abort()),
    ];
    const running = members.map(m => node.runOnWorkers(m, request, ended.signal));
    for (const verdict of (await Promise.all(running)).flat()) add(verdict);
    for (const stop of stops) stop();
  }
  return verdicts;
}
