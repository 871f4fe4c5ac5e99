"""The agent that uses the client library without asyncio. Its argument is the socket."""

import sys
import threading

from orders import PATIENCE, TARGET, Order, arrivals, expect, key, obey
from starlingmesh import App, Mirror


class Agent:
    def __init__(self, socket: str) -> None:
        self.socket = socket
        self.app = self.connect()
        self.copy: Mirror | None = None

    def connect(self) -> App:
        app = App("bench", socket=self.socket)
        app.start()
        return app

    def serve(self, order: Order, _: int) -> None:
        self.connect().handle(order.name)(lambda request: request.value)

    def call(self, order: Order, _: int) -> object:
        return self.app.call(order.name, order.value, node=TARGET, timeout=PATIENCE).value

    def multicall(self, order: Order, _: int) -> None:
        results = self.app.multicall(order.name, order.value, exclude_self=True, applications="all", timeout=PATIENCE)
        expect(len(results.values), order.items)

    def register(self, order: Order, index: int) -> None:
        self.app.handle(order.numbered(index))(lambda request: arrivals.add(request.value))

    def abcast(self, order: Order, _: int) -> None:
        self.app.abcast(order.numbered(0), order.value, exclude_self=True)

    def subscribe(self, order: Order, index: int) -> None:
        self.app.subscribe(order.numbered(index), on_gap=None)(lambda event: arrivals.add(event.value))

    def publish(self, order: Order, _: int) -> None:
        self.app.publish(order.numbered(0), order.value)

    def burst(self, order: Order, _: int) -> None:
        self.app.publish(order.numbered(0), order.value, no_wait=True)

    def flush(self, _order: Order, _: int) -> None:
        self.app.flush(PATIENCE)

    def members(self, order: Order, _: int) -> None:
        expect(len(self.app.members()), order.items)

    def put(self, order: Order, index: int) -> None:
        self.app.bucket(order.name).put(*order.entry(index))

    def hold(self, order: Order, index: int) -> None:
        self.app.bucket(order.name).hold(key(index), order.value)

    def get(self, order: Order, _: int) -> None:
        if self.copy is None:
            self.copy = self.app.bucket(order.name).mirror(PATIENCE)
        assert self.copy.value(key(0))

    def prefix(self, order: Order, _: int) -> None:
        values = [entry.value for entry in self.app.bucket(order.name).entries(key(0))]
        expect(len(values), 1)

    def list(self, order: Order, _: int) -> None:
        values = [entry.value for entry in self.app.bucket(order.name).entries()]
        expect(len(values), order.items)

    def mirror(self, order: Order, _: int) -> None:
        app = self.connect()
        copy = app.bucket(order.name).mirror(PATIENCE)
        assert all(copy.value(key(index)) for index in range(order.items))
        app.close()

    def watch(self, order: Order, _: int) -> None:
        copy = self.app.bucket(order.name).mirror(PATIENCE)

        def follow() -> None:
            for changed in copy.changes():
                arrivals.add(copy.value(changed))

        threading.Thread(target=follow, daemon=True).start()


if __name__ == "__main__":
    obey(Agent(sys.argv[1]))
