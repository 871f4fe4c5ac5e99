const assert = require("assert");
const { promisify } = require("util");
const grpc = require("@grpc/grpc-js");
const loader = require("@grpc/proto-loader");
const health = require("grpc-health-check");

const [, , protos, socket] = process.argv;
const options = { keepCase: true, includeDirs: [protos], defaults: true, oneofs: true };
const address = "unix:" + socket;
const credentials = grpc.credentials.createInsecure();

async function main() {
  const Health = grpc.loadPackageDefinition(loader.loadSync(health.protoPath)).grpc.health.v1.Health;
  const checker = new Health(address, credentials);
  const state = await promisify(checker.check.bind(checker))({ service: "starling.v1.RpcService" });
  assert.equal(state.status, 1);

  const { RpcService } = grpc.loadPackageDefinition(loader.loadSync("starling/v1/rpc.proto", options)).starling.v1;
  const rpc = new RpcService(address, credentials);
  const request = { node: "node-2", method: "starling.ping", payload: { text: "hi" }, timeout: "10s" };
  const { verdict } = await promisify(rpc.call.bind(rpc))(request);
  assert.deepEqual([verdict.verdict, verdict.payload.data.toString()], ["replied", "hi"]);

  const events = [];
  for await (const e of rpc.multicallStream({ method: "starling.ping", timeout: "10s" })) events.push(e.event);
  assert.deepEqual(events, ["verdict", "verdict", "end"]);
  checker.close();
  rpc.close();
  console.log("ok");
}

main().catch((err) => {
  console.error(err);
  process.exit(1);
});
