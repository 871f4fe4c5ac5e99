"""The agent that uses Redis, like ../redis.go. Its argument is the server's address."""

import json
import sys
import threading
from typing import Any

from orders import Order, arrivals, encode, expect, key, obey
from redis import Redis


class Agent:
    def __init__(self, address: str) -> None:
        self.server: Any = Redis.from_url(f"redis://{address}")  # its annotations also allow awaitable results

    def put(self, order: Order, index: int) -> None:
        written, value = order.entry(index)
        text = encode(value)
        both = self.server.pipeline(transaction=False)
        both.hset(order.name, written, text)
        both.publish(order.name, text)
        both.execute()

    def get(self, order: Order, _: int) -> None:
        json.loads(self.server.hget(order.name, key(0)))

    def prefix(self, order: Order, _: int) -> None:
        _cursor, entries = self.server.hscan(order.name, match=key(0) + "*", count=2 * order.items)
        values = [json.loads(text) for text in entries.values()]
        expect(len(values), 1)

    def list(self, order: Order, _: int) -> None:
        values = [json.loads(text) for text in self.server.hgetall(order.name).values()]
        expect(len(values), order.items)

    def follow(self, order: Order) -> Any:
        """Subscribe to the changes on a new connection, and then load the hash."""
        changes = self.server.pubsub()
        changes.subscribe(order.name)
        next(changes.listen())  # the confirmation
        self.list(order, 0)
        return changes

    def mirror(self, order: Order, _: int) -> None:
        self.follow(order).close()

    def watch(self, order: Order, _: int) -> None:
        changes = self.follow(order)
        for index in range(order.items):
            arrivals.add(index)

        def receive() -> None:
            for message in changes.listen():
                arrivals.add(json.loads(message["data"]))

        threading.Thread(target=receive, daemon=True).start()


if __name__ == "__main__":
    obey(Agent(sys.argv[1]))
