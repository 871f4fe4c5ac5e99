"""The agent that uses plain HTTP with JSON, and Poll for its handlers. Its argument is the socket."""

import json
import socket
import sys
import threading
from collections.abc import Iterator
from http.client import HTTPConnection
from itertools import islice
from typing import Any

from orders import PATIENCE, TARGET, Order, arrivals, encode, expect, key, obey

TIMEOUT = f"{PATIENCE}s"
OTHERS = {"exclude_self": True, "applications": "all"}


def post(connection: HTTPConnection, path: str, body: object) -> Any:
    connection.request("POST", path, encode(body), {"Content-Type": "application/json"})
    response = connection.getresponse()
    result = json.load(response)
    if response.status != 200:
        raise OSError(f"{path}: {result}")
    return result


def expect_replies(result: Any, want: int) -> None:
    expect(sum(verdict["verdict"] == "replied" for verdict in result["verdicts"]), want)


class Sidecar(HTTPConnection):
    """A connection to the API. It serves one thread."""

    def __init__(self, path: str) -> None:
        super().__init__("localhost")
        self.path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(self.path)

    def rpc(self, procedure: str, **body: object) -> Any:
        return post(self, f"/starling.v1.RpcService/{procedure}", body)

    def state(self, procedure: str, **body: object) -> Any:
        return post(self, f"/starling.v1.StateService/{procedure}", body)


def work(sidecar: Sidecar, lease: str) -> None:
    reply: dict[str, object] | None = None
    while True:
        polled = sidecar.rpc("Poll", lease=lease, reply=reply)
        reply = None
        request = polled.get("request")
        event = polled.get("event")
        if request and request.get("one_way"):
            arrivals.add(request)
        elif request:
            reply = {"id": request["id"], "payload": {"json": request["payload"]["json"]}}
        elif event and not event.get("gap"):
            arrivals.add(event)


def changes(sidecar: Sidecar, bucket: str) -> Iterator[Any]:
    """Yield each entry of the bucket, and then each change."""
    revision = ""
    while True:
        result = sidecar.state("AwaitEntries", bucket=bucket, revision=revision)
        revision = result["revision"]
        yield from result["changes"]


class Agent:
    def __init__(self, path: str) -> None:
        self.path = path
        self.sidecar = Sidecar(path)

    def start_worker(self, **names: object) -> None:
        sidecar = Sidecar(self.path)
        lease = sidecar.rpc("Poll", keep=TIMEOUT, wait="1ms", **names)["lease"]
        threading.Thread(target=work, args=(sidecar, lease), daemon=True).start()

    def serve(self, order: Order, _: int) -> None:
        self.start_worker(methods=[order.name])

    def register(self, order: Order, index: int) -> None:
        self.start_worker(methods=[order.numbered(index)])

    def subscribe(self, order: Order, index: int) -> None:
        self.start_worker(topics=[order.numbered(index)])

    def call(self, order: Order, _: int) -> None:
        payload = {"json": order.value}
        result = self.sidecar.rpc("Call", node=TARGET, method=order.name, payload=payload, timeout=TIMEOUT)
        assert result["verdict"]["verdict"] == "replied", result

    def multicall(self, order: Order, _: int) -> None:
        payload = {"json": order.value}
        result = self.sidecar.rpc("Multicall", targets=OTHERS, method=order.name, payload=payload, timeout=TIMEOUT)
        expect_replies(result, order.items)

    def abcast(self, order: Order, _: int) -> None:
        self.sidecar.rpc("Abcast", targets=OTHERS, method=order.numbered(0), payload={"json": order.value})

    def publish(self, order: Order, _: int) -> None:
        self.sidecar.rpc("Abcast", topic=order.numbered(0), payload={"json": order.value})

    def members(self, order: Order, _: int) -> None:
        result = post(self.sidecar, "/starling.v1.MembershipService/ListMembers", {})
        expect(len(result["members"]), order.items)

    def put(self, order: Order, index: int) -> None:
        written, value = order.entry(index)
        self.sidecar.state("PutEntry", bucket=order.name, key=written, value={"json": value})

    def get(self, order: Order, _: int) -> None:
        expect(len(self.sidecar.state("ListEntries", bucket=order.name, key=key(0))["entries"]), 1)

    def prefix(self, order: Order, _: int) -> None:
        expect(len(self.sidecar.state("ListEntries", bucket=order.name, prefix=key(0))["entries"]), 1)

    def list(self, order: Order, _: int) -> None:
        expect(len(self.sidecar.state("ListEntries", bucket=order.name)["entries"]), order.items)

    def mirror(self, order: Order, _: int) -> None:
        sidecar = Sidecar(self.path)
        loaded = islice(changes(sidecar, order.name), order.items)
        expect(len({change["key"] for change in loaded}), order.items)
        sidecar.close()

    def watch(self, order: Order, _: int) -> None:
        def follow() -> None:
            for change in changes(Sidecar(self.path), order.name):
                arrivals.add(change)

        threading.Thread(target=follow, daemon=True).start()


if __name__ == "__main__":
    obey(Agent(sys.argv[1]))
