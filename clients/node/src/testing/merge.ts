/** The one result of a node whose handler is declared for all applications. */

import { isUtf8 } from 'node:buffer';
import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { type NodeVerdictSchema, PayloadSchema } from '../gen/starling/v1/types_pb.js';
import { toPayload } from '../session.js';
import { kindOf, type Payload } from '../types.js';
import { MESSAGE_MAX } from './limits.js';

export type Verdict = MessageInitShape<typeof NodeVerdictSchema>;

/** The result of a worker that gave up the method before it got the request, and is still connected. */
export const UNREGISTERED: Verdict = {
  verdict: 'no_handler',
  executed: 'no',
  reason: 'the application no longer serves the method',
};

export function isFailure({ verdict }: Verdict): boolean {
  return verdict !== 'replied' && verdict !== 'delivered';
}

/** Returns one result for those of all workers. It is a success only if each of them is. */
export function merge(all: Verdict[]): Verdict {
  const verdicts = all.filter(v => v !== UNREGISTERED);
  if (!verdicts.length) return UNREGISTERED;
  const failures = verdicts.filter(isFailure);
  const [worst] = ['maybe', 'no', 'yes'].flatMap(executed => failures.filter(v => v.executed === executed));
  if (!worst) return mergeReplies(verdicts);
  const hasBegun = verdicts.some(v => v.executed !== 'no');
  if (!hasBegun || worst.executed !== 'no') return worst;
  return { ...worst, verdict: worst.verdict === 'timed_out' ? 'timed_out' : 'handler_gone', executed: 'maybe' };
}

function mergeReplies(verdicts: Verdict[]): Verdict {
  const replies = verdicts.map(v => toPayload(create(PayloadSchema, v.payload)));
  if (!replies.some(hasContent)) return verdicts[0] as Verdict;
  const array = Buffer.from(`[${replies.map(toElement).join(',')}]`);
  if (array.length > MESSAGE_MAX) {
    const reason = 'the replies of the applications on the node exceed api.message_max';
    return { verdict: 'result_lost', executed: 'yes', reason };
  }
  const body = { case: 'data', value: array } as const;
  return { verdict: 'replied', executed: 'yes', payload: { body, contentType: 'application/json' } };
}

function hasContent({ data, contentType }: Payload): boolean {
  if (!isJsonType(contentType)) return data.length > 0;
  return !['', 'null', '{}'].includes(Buffer.from(data).toString().trim());
}

/** Returns a reply as JSON. Text becomes a string, and other bytes a string with base64. */
function toElement({ data, contentType }: Payload): string {
  const bytes = Buffer.from(data);
  if (isUtf8(bytes)) {
    const text = bytes.toString();
    if (isJsonType(contentType) && isValidJson(text)) return text;
    if (kindOf(contentType).startsWith('text/')) return JSON.stringify(text);
  }
  return bytes.length ? `"${bytes.toString('base64')}"` : 'null';
}

function isJsonType(contentType: string): boolean {
  const kind = kindOf(contentType);
  return kind === 'application/json' || kind.endsWith('+json');
}

function isValidJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
