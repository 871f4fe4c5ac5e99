/** The limits that a Mesh shares with a sidecar in its default configuration. */

import type { Register, StartCall } from '../gen/starling/v1/session_pb.js';
import { toPayload } from '../session.js';
import { type Payload, StarlingError } from '../types.js';

export const MESSAGE_MAX = 4 << 20;
export const CALLS_MAX = 512;
const VALUE_MAX = 64 << 10;
const NAME_MAX = 254;
const NAMES_MAX = 1024;
const METADATA_MAX = 32;
const TAGS_MAX = 64;
const RECOVERIES_MAX = 16;

/** Throws the error with which a sidecar refuses a registration. */
export function checkRegistration({ methods, groups, tags, recover }: Register): void {
  for (const [field, names] of Object.entries({ methods, groups })) {
    if (names.length > NAMES_MAX) {
      throw new StarlingError(
        'TOO_MANY_HANDLERS',
        `${names.length} ${field} are registered; the maximum is ${NAMES_MAX}`,
      );
    }
    for (const name of names) checkName(field, name);
  }
  const reserved = methods.find(name => name.startsWith('starling.'));
  if (reserved) refuse(`methods: "${reserved}" is reserved for built-in methods`);
  const recoveries = Object.values(recover);
  for (const name of recoveries) {
    checkName('recover', name);
    if (name.startsWith('starling.')) refuse(`recover: "${name}" is reserved for built-in methods`);
  }
  if (recoveries.length > RECOVERIES_MAX) {
    refuse(`recover: ${recoveries.length} methods have one; the maximum is ${RECOVERIES_MAX}`);
  }
  checkPairs('tags', tags, TAGS_MAX);
}

/** Throws the error with which a sidecar refuses a call. */
export function checkCall({ case: kind, value: request }: StartCall['what']): void {
  if (!request) return;
  if ('metadata' in request) {
    if ('topic' in request && request.topic) checkName('topic', request.topic);
    else checkName('method', request.method);
    const size = toPayload(request.payload).data.length;
    if (size > MESSAGE_MAX) {
      throw new StarlingError('PAYLOAD_TOO_LARGE', `the payload has ${size} bytes; the maximum is ${MESSAGE_MAX}`);
    }
    checkPairs('metadata', request.metadata, METADATA_MAX);
    if (Object.keys(request.metadata).some(key => key.startsWith('starling.'))) {
      refuse('metadata: names that begin with starling. are reserved');
    }
  }
  if (kind === 'abcast' || kind === 'multicall' || kind === 'multicallStream') {
    checkChoice('targets.require', request.targets?.require, ['members', 'serving', 'all']);
    if (kind === 'abcast') checkChoice('confirm', request.confirm, ['none', 'node', 'handler']);
    const isTopic = 'topic' in request && request.topic;
    if (!isTopic) checkChoice('targets.applications', request.targets?.applications, ['one', 'all']);
  }
  if ('timeout' in request) {
    const most = 'metadata' in request ? 600_000 : 3_600_000;
    if (Number.parseInt(request.timeout, 10) > most) refuse(`timeout must be at most ${most} ms`);
  }
  if (kind === 'putEntry' || kind === 'holdEntry' || kind === 'addToEntry' || kind === 'deleteEntry') {
    checkKey(request.bucket, request.key);
    if (request.bucket.startsWith('starling.')) refuse(`the bucket "${request.bucket}" is reserved`);
    if (kind === 'putEntry' || kind === 'holdEntry') checkValue(toPayload(request.value));
  }
  if (kind === 'listEntries' || kind === 'watchEntries' || (kind === 'listConflicts' && request.bucket)) {
    checkKey(request.bucket, 'any');
  }
  if (kind === 'lead') checkKey('starling.leader', request.name);
}

function checkChoice(field: string, value: string | undefined, choices: string[]): void {
  if (value && !choices.includes(value)) refuse(`${field} is "${value}"; it must be one of ${choices.join(', ')}`);
}

function checkKey(bucket: string, key: string): void {
  checkName('bucket', bucket);
  if (bucket.includes('/')) refuse(`the bucket "${bucket}" must not contain a slash`);
  if (!key) refuse('the key must not be empty');
  checkName('bucket and key', `${bucket}/${key}`);
}

function checkValue({ data, contentType }: Payload): void {
  const size = Buffer.byteLength(contentType) + 1 + data.length;
  if (size > VALUE_MAX) refuse(`the value has ${size} bytes with its content type; the maximum is ${VALUE_MAX}`);
  if (!/^\s*(application\/|[^;]*\+)json\s*(;|$)/i.test(contentType)) return;
  try {
    JSON.parse(Buffer.from(data).toString());
  } catch {
    refuse('the value has a content type of JSON, but is not valid JSON');
  }
}

function checkPairs(field: string, pairs: Record<string, string>, most: number): void {
  const entries = Object.entries(pairs);
  if (entries.length > most) refuse(`${field} has ${entries.length} pairs; the maximum is ${most}`);
  for (const [key, value] of entries) {
    if (key && Buffer.byteLength(key) <= 255 && Buffer.byteLength(value) <= 1024) continue;
    refuse(`${field} "${key.slice(0, 40)}": the key must have 1 to 255 bytes and the value at most 1024`);
  }
}

export function checkGroupName(group: string): void {
  if (/^[a-z0-9_-]{1,63}$/.test(group)) return;
  const rule = 'must consist of 1 to 63 lower-case letters, digits, - and _';
  refuse(`the text after @ in a bucket names a state group, and ${rule}`);
}

export function checkName(field: string, name: string): void {
  if (name && !/^\/|\p{Cc}/u.test(name) && Buffer.byteLength(name) <= NAME_MAX) return;
  const rule = `must have 1 to ${NAME_MAX} bytes, without a leading / and without control characters`;
  refuse(`${field}: ${JSON.stringify(name.slice(0, 40))} ${rule}`);
}

function refuse(message: string): never {
  throw new StarlingError('BAD_REQUEST', message);
}
