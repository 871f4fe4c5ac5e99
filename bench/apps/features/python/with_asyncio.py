"""The agent that uses the client library with asyncio. Its argument is the socket."""

import asyncio
import sys

from orders import PATIENCE, TARGET, Order, arrivals, expect, key, obey_async
from starlingmesh import Event, Request, aio


async def echo(request: Request) -> object:
    return request.value


async def count(message: Request | Event) -> None:
    arrivals.add(message.value)


class Agent:
    def __init__(self, socket: str) -> None:
        self.socket = socket
        self.app = aio.App("bench", socket=socket)
        self.copy: aio.Mirror | None = None
        self.running: set[object] = set()  # the event loop has only weak references to tasks

    async def serve(self, order: Order, _: int) -> None:
        worker = aio.App("bench", socket=self.socket)
        worker.handle(order.name)(echo)
        self.running.add(worker)
        await worker.start()

    async def call(self, order: Order, _: int) -> object:
        result = await self.app.call(order.name, order.value, node=TARGET, timeout=PATIENCE)
        return result.value

    async def multicall(self, order: Order, _: int) -> None:
        results = await self.app.multicall(
            order.name, order.value, exclude_self=True, applications="all", timeout=PATIENCE
        )
        expect(len(results.values), order.items)

    async def register(self, order: Order, index: int) -> None:
        self.app.handle(order.numbered(index))(count)
        await self.app.registered(order.numbered(index), timeout=PATIENCE)

    async def abcast(self, order: Order, _: int) -> None:
        await self.app.abcast(order.numbered(0), order.value, exclude_self=True)

    async def subscribe(self, order: Order, index: int) -> None:
        self.app.subscribe(order.numbered(index), on_gap=None)(count)
        await self.app.registered(order.numbered(index), timeout=PATIENCE)

    async def publish(self, order: Order, _: int) -> None:
        await self.app.publish(order.numbered(0), order.value)

    async def burst(self, order: Order, _: int) -> None:
        await self.app.publish(order.numbered(0), order.value, no_wait=True)

    async def flush(self, _order: Order, _: int) -> None:
        await self.app.flush(PATIENCE)

    async def members(self, order: Order, _: int) -> None:
        expect(len(await self.app.members()), order.items)

    async def put(self, order: Order, index: int) -> None:
        await self.app.bucket(order.name).put(*order.entry(index))

    async def hold(self, order: Order, index: int) -> None:
        await self.app.bucket(order.name).hold(key(index), order.value)

    async def get(self, order: Order, _: int) -> None:
        if self.copy is None:
            self.copy = await self.app.bucket(order.name).mirror(PATIENCE)
        assert self.copy.value(key(0))

    async def prefix(self, order: Order, _: int) -> None:
        values = [entry.value for entry in await self.app.bucket(order.name).entries(key(0))]
        expect(len(values), 1)

    async def list(self, order: Order, _: int) -> None:
        values = [entry.value for entry in await self.app.bucket(order.name).entries()]
        expect(len(values), order.items)

    async def mirror(self, order: Order, _: int) -> None:
        async with aio.App("bench", socket=self.socket) as app:
            copy = await app.bucket(order.name).mirror(PATIENCE)
            assert all(copy.value(key(index)) for index in range(order.items))

    async def watch(self, order: Order, _: int) -> None:
        copy = await self.app.bucket(order.name).mirror(PATIENCE)

        async def follow() -> None:
            async for changed in copy.changes():
                arrivals.add(copy.value(changed))

        self.running.add(asyncio.create_task(follow()))


async def main(socket: str) -> None:
    agent = Agent(socket)
    await agent.app.start()
    await obey_async(agent)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
