"""The application of the workload "python" of `make bench`. Its arguments are `starling SOCKET` or `nats HOST:PORT`.

For each line `publish TOPIC RUN SIZE MILLISECONDS`, it publishes for that time, and prints how many messages it has
sent. Both systems use asyncio, because nats-py has nothing else.
"""

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable

import nats

from starlingmesh import aio

STEP = 100
"""How many messages are sent between two looks at the clock."""


async def serve(step: Callable[[str, bytes], Awaitable[None]], flush: Callable[[], Awaitable[None]]) -> None:
    while line := await asyncio.to_thread(sys.stdin.readline):
        _, topic, run, size, milliseconds = line.split()
        data, end, count = bytes([int(run)]) * int(size), time.monotonic() + float(milliseconds) / 1000, 0
        while not count or time.monotonic() < end:
            await step(topic, data)
            count += STEP
        await flush()
        print(json.dumps({"count": count}), flush=True)


async def with_starling(socket: str) -> None:
    async def step(topic: str, data: bytes) -> None:
        for _ in range(STEP):
            await app.publish(topic, data, no_wait=True)

    async with aio.App("bench", socket=socket) as app:
        await serve(step, app.flush)


async def with_nats(address: str) -> None:
    async def step(topic: str, data: bytes) -> None:
        for _ in range(STEP):
            await connection.publish(topic, data)

    async with await nats.connect(address) as connection:
        await serve(step, connection.flush)


if __name__ == "__main__":
    system, address = sys.argv[1:]
    asyncio.run({"starling": with_starling, "nats": with_nats}[system](address))
