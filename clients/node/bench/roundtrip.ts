/**
 * Compares the round trip through the local sidecar with @grpc/grpc-js, which sends the same call to the same sidecar.
 *
 * Run it with the program `starling` in the PATH: npm run bench. The app has a handler and a subscription.
 */

import { promisify } from 'node:util';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { Client, credentials } from '@grpc/grpc-js';
import { type CallRequest, CallRequestSchema, CallResponseSchema } from '../src/gen/starling/v1/calls_pb.js';
import { App } from '../src/index.js';
import { Sidecars } from '../src/testing/index.js';

const [CALLS, ROUNDS] = [300, 7];
const LIMIT = 0.7; // of the time of grpc-js

/** Returns the median of the calls, in microseconds. */
async function measure(call: () => Promise<unknown>): Promise<number> {
  const times: number[] = [];
  for (let i = 0; i < CALLS; i++) {
    const began = performance.now();
    await call();
    times.push(performance.now() - began);
  }
  return median(times) * 1000;
}

function median(numbers: number[]): number {
  return numbers.sort((a, b) => a - b)[Math.floor(numbers.length / 2)] as number;
}

await using cluster = await Sidecars.start({ nodes: 1 });
const socket = cluster.sockets['node-1'] as string;
await using app = new App('bench', { socket });
await app.handle('bench.handler', request => request.value);
await app.subscribe('bench.topic', () => {}, { onGap: () => {} });
await app.start();

const grpc = new Client(`unix://${socket}`, credentials.createInsecure());
const payload = { body: { case: 'text', value: 'hello' } } as const;
const request = create(CallRequestSchema, {
  target: { case: 'node', value: 'node-1' },
  method: 'starling.ping',
  payload,
});
const unary = promisify((done: (error: Error | null) => void) =>
  grpc.makeUnaryRequest(
    '/starling.v1.RpcService/Call',
    (r: CallRequest) => Buffer.from(toBinary(CallRequestSchema, r)),
    data => fromBinary(CallResponseSchema, data),
    request,
    { deadline: Date.now() + 5000 },
    done,
  ),
);

const rounds: [own: number, grpc: number][] = [];
for (let i = 0; i < ROUNDS; i++) {
  rounds.push([await measure(() => app.call('starling.ping', 'hello', { node: 'node-1' })), await measure(unary)]);
}
grpc.close();

const ratio = median(rounds.map(([own, other]) => own / other));
const [own, other] = [median(rounds.map(r => r[0])), median(rounds.map(r => r[1]))];
console.log(`@starlingmesh/client ${own.toFixed()} µs   grpc-js ${other.toFixed()} µs   ratio ${ratio.toFixed(2)}`);
if (ratio > LIMIT) {
  console.error(`the round trip takes more than ${LIMIT} of the time of grpc-js`);
  process.exitCode = 1;
}
