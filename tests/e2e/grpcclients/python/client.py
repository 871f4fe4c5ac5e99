import sys

import grpc
from starling.v1 import calls_pb2, rpc_pb2_grpc

with grpc.insecure_channel("unix:" + sys.argv[1]) as channel:
    rpc = rpc_pb2_grpc.RpcServiceStub(channel)
    verdict = rpc.Call(calls_pb2.CallRequest(node="node-2", method="starling.ping", payload={"text": "hi"}, timeout="10s")).verdict
    assert (verdict.verdict, verdict.payload.data) == ("replied", b"hi"), verdict

    events = list(rpc.MulticallStream(calls_pb2.MulticallRequest(method="starling.ping", timeout="10s")))
    assert [e.WhichOneof("event") for e in events] == ["verdict", "verdict", "end"], events
print("ok")
