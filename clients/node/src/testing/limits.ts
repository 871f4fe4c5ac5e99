/** The limits that a Mesh shares with a sidecar in its default configuration. */

import type { Register, StartCall } from '../gen/starling/v1/session_pb.js';
import { toPayload } from '../session.js';
import { StarlingError } from '../types.js';

export const MESSAGE_MAX = 4 << 20;
export const CALLS_MAX = 512;
const VALUE_MAX = 64 << 10;
const NAME_MAX = 254;
const NAMES_MAX = 1024;
const METADATA_MAX = 32;

/** Throws the error with which a sidecar refuses a registration. */
export function checkRegistration({ methods, groups }: Register): void {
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
    if (Object.keys(request.metadata).length > METADATA_MAX) refuse(`metadata can have at most ${METADATA_MAX} pairs`);
  }
  if ('timeout' in request) {
    const most = 'metadata' in request ? 600_000 : 3_600_000;
    if (Number.parseInt(request.timeout, 10) > most) refuse(`timeout must be at most ${most} ms`);
  }
  if (kind === 'putEntry' || kind === 'holdEntry' || kind === 'addToEntry' || kind === 'deleteEntry') {
    if (!request.bucket || !request.key) refuse('bucket and key must not be empty');
    if (request.bucket.includes('/')) refuse(`bucket "${request.bucket}" must not contain a slash`);
    checkName('bucket and key', `${request.bucket}/${request.key}`);
    const size = 'value' in request ? toPayload(request.value).data.length : 0;
    if (size > VALUE_MAX) refuse(`the value has ${size} bytes; the maximum is ${VALUE_MAX}`);
  }
}

export function checkName(field: string, name: string): void {
  if (name && !/^\/|\p{Cc}/u.test(name) && Buffer.byteLength(name) <= NAME_MAX) return;
  const rule = `must have 1 to ${NAME_MAX} bytes, without a leading / and without control characters`;
  refuse(`${field}: ${JSON.stringify(name.slice(0, 40))} ${rule}`);
}

function refuse(message: string): never {
  throw new StarlingError('BAD_REQUEST', message);
}
