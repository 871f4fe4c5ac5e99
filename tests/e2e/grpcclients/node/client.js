const assert = require("assert");
const { promisify } = require("util");
const grpc = require("@grpc/grpc-js");
const loader = require("@grpc/proto-loader");

const [, , protos, socket] = process.argv;
const options = { keepCase: true, includeDirs: [protos], defaults: true, oneofs: true };
const address = "unix:" + socket;
const credentials = grpc.credentials.createInsecure();

async function main() {
  const { RpcService } = grpc.loadPackageDefinition(loader.loadSync("starling/v1/rpc.proto", options)).starling.v1;
  const rpc = new RpcService(address, credentials);
  const request = { node: "node-2", method: "starling.ping", payload: { text: "hi" }, timeout: "10s" };
  const { verdict } = await promisify(rpc.call.bind(rpc))(request);
  assert.deepEqual([verdict.verdict, verdict.payload.data.toString()], ["replied", "hi"]);

  const events = [];
  for await (const e of rpc.multicallStream({ method: "starling.ping", timeout: "10s" })) events.push(e.event);
  assert.deepEqual(events, ["verdict", "verdict", "end"]);
  rpc.close();
  console.log("ok");
}

main().catch((err) => {
  console.error(err);
  process.exit(1);
});
