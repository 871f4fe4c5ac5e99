"""The application of the workloads in Python of `make bench`. Its arguments are `starling SOCKET` or `nats URL`.

It obeys the orders subscribe, publish, traced and await, which bench/load/load.go describes. Both systems use asyncio,
because nats-py has nothing else.
"""

import asyncio
import itertools
import json
import sys
import time
from typing import Protocol

from nats.aio.client import Client
from nats.aio.msg import Msg

from starlingmesh import Event, aio

STEP = 100
"""How many messages are sent between two looks at the clock."""

QUIET = 5_000_000_000
"""After this many nanoseconds without a message, the missing ones are lost."""

TRACES = itertools.count(10**15)


def header() -> dict[str, str]:
    return {"traceparent": f"00-0af7651916cd43dd{next(TRACES)}-b7ad6b7169203331-00"}


class Counter:
    """Counts messages by their first byte, which is the run."""

    def __init__(self) -> None:
        self.runs = [0] * 256
        self.last = 0

    def add(self, data: bytes) -> None:
        self.runs[data[0]] += 1
        self.last = time.time_ns()

    async def wait(self, run: int, count: int) -> dict[str, int]:
        began = time.time_ns()
        while self.runs[run] < count and time.time_ns() - max(began, self.last) < QUIET:
            await asyncio.sleep(0.02)
        result = {"count": self.runs[run], "last": self.last}
        self.runs[run] = 0
        return result


class System(Protocol):
    async def start(self) -> None: ...
    async def subscribe(self, topic: str, counter: Counter) -> None: ...
    async def publish(self, topics: list[str], data: bytes, traced: bool) -> None: ...
    async def flush(self) -> None: ...


class Starling:
    def __init__(self, socket: str) -> None:
        self.app = aio.App("bench", socket=socket)

    async def start(self) -> None:
        await self.app.start()

    async def subscribe(self, topic: str, counter: Counter) -> None:
        @self.app.subscribe(topic, on_gap=lambda: None)
        async def received(event: Event) -> None:
            counter.add(event.value)

    async def publish(self, topics: list[str], data: bytes, traced: bool) -> None:
        for topic in topics:
            if traced:
                await self.app.publish(topic, data, no_wait=True, metadata=header())
            else:
                await self.app.publish(topic, data, no_wait=True)

    async def flush(self) -> None:
        await self.app.flush()


class Nats:
    def __init__(self, url: str) -> None:
        self.url = url
        self.connection = Client()

    async def start(self) -> None:
        await self.connection.connect(self.url, connect_timeout=30)

    async def subscribe(self, topic: str, counter: Counter) -> None:
        async def received(message: Msg) -> None:
            counter.add(message.data)

        # With the default limits, the client library drops messages of a burst.
        await self.connection.subscribe(topic, cb=received, pending_msgs_limit=0, pending_bytes_limit=0)

    async def publish(self, topics: list[str], data: bytes, traced: bool) -> None:
        for topic in topics:
            if traced:
                await self.connection.publish(topic, data, headers=header())
            else:
                await self.connection.publish(topic, data)

    async def flush(self) -> None:
        await self.connection.flush(30)


async def burst(system: System, topics: list[str], data: bytes, seconds: float, traced: bool) -> dict[str, int]:
    step = topics * max(1, STEP // len(topics))
    end = time.monotonic() + seconds
    count = 0
    while not count or time.monotonic() < end:
        await system.publish(step, data, traced)
        count += len(step)
    await system.flush()
    return {"count": count}


async def obey(system: System, counter: Counter, words: list[str]) -> dict[str, int]:
    match words:
        case ["subscribe", topics]:
            for topic in topics.split(","):
                await system.subscribe(topic, counter)
            await system.flush()
            return {}
        case ["publish" | "traced" as order, topics, run, size, milliseconds]:
            data = bytes([int(run)]) * int(size)
            return await burst(system, topics.split(","), data, int(milliseconds) / 1000, order == "traced")
        case ["await", run, count]:
            return await counter.wait(int(run), int(count))
    raise ValueError(f"unknown order: {words}")


async def serve(name: str, address: str) -> None:
    system: System = Nats(address) if name == "nats" else Starling(address)
    await system.start()
    counter = Counter()
    while line := await asyncio.to_thread(sys.stdin.readline):
        print(json.dumps(await obey(system, counter, line.split())), flush=True)


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
