"""The agent that uses NATS, like ../nats.go. Its argument is the server's URL. nats-py offers only asyncio."""

import asyncio
import json
import sys

from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription
from orders import PATIENCE, Order, arrivals, encode, obey_async


async def connect(url: str) -> Client:
    connection = Client()
    await connection.connect(url, connect_timeout=PATIENCE)
    return connection


async def echo(message: Msg) -> None:
    await message.respond(encode(json.loads(message.data)))


async def count(message: Msg) -> None:
    arrivals.add(json.loads(message.data))


class Agent:
    def __init__(self, url: str, connection: Client, replies: Subscription) -> None:
        self.url = url
        self.connection = connection
        self.replies = replies
        self.workers: set[Client] = set()

    async def serve(self, order: Order, _: int) -> None:
        worker = await connect(self.url)
        self.workers.add(worker)
        await worker.subscribe(order.name, cb=echo)
        await worker.flush(PATIENCE)

    async def call(self, order: Order, _: int) -> None:
        reply = await self.connection.request(order.name, encode(order.value), PATIENCE)
        json.loads(reply.data)

    async def multicall(self, order: Order, _: int) -> None:
        await self.connection.publish(order.name, encode(order.value), self.replies.subject)
        for _ in range(order.items):
            reply = await self.replies.next_msg(PATIENCE)
            json.loads(reply.data)

    async def subscribe(self, order: Order, index: int) -> None:
        await self.connection.subscribe(order.numbered(index), cb=count)
        await self.flush(order, index)

    async def publish(self, order: Order, index: int) -> None:
        await self.burst(order, index)
        await self.flush(order, index)

    async def burst(self, order: Order, _: int) -> None:
        await self.connection.publish(order.numbered(0), encode(order.value))

    async def flush(self, _order: Order, _: int) -> None:
        await self.connection.flush(PATIENCE)

    register = subscribe
    abcast = publish


async def main(url: str) -> None:
    connection = await connect(url)
    replies = await connection.subscribe(connection.new_inbox())
    await obey_async(Agent(url, connection, replies))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
