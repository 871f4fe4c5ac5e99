"""Compare the layer for Django Channels with both layers of channels_redis, in one run.

Run it with `make bench-channels`. Each layer has three processes, and for Starling each process has a sidecar. A group
has one channel in each process. The layers take turns, and each figure is the median of the rounds.
"""

import argparse
import asyncio
import multiprocessing
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from multiprocessing.connection import Connection
from typing import Any

from django.utils.module_loading import import_string

from starlingmesh.testing import Sidecars

TEXT = "x" * 100
CAPACITY = 1_000_000  # nothing may be dropped
PATIENCE = 300
BACKENDS = {
    "Starling": "starlingmesh.channels.StarlingChannelLayer",
    "RedisPubSubChannelLayer": "channels_redis.pubsub.RedisPubSubChannelLayer",
    "RedisChannelLayer": "channels_redis.core.RedisChannelLayer",
}


class Instance:
    """One process of the application. Its methods are the orders of the benchmark."""

    def __init__(self, layer: Any) -> None:
        self.layer = layer
        self.groups = 0

    async def join(self) -> str:
        self.channel = str(await self.layer.new_channel())
        self.member = await self.layer.new_channel()
        await self.layer.group_add("room", self.channel)
        return self.channel

    async def send(self, channel: str, seconds: float, pause: float, listeners: int) -> tuple[int, Any]:
        """Send to a channel or to the group for some time. Return how many messages, and the result of listen()."""
        send, to = (self.layer.send, channel) if channel else (self.layer.group_send, "room")
        listening = None if channel else asyncio.create_task(self.listen(listeners))
        count, end = 0, time.monotonic() + seconds
        while (now := time.monotonic()) < end:
            await send(to, {"type": "text", "text": TEXT, "at": now})
            count += 1
            if pause:
                await asyncio.sleep(pause)
        await send(to, {"type": "end"})
        return count, listening and await listening

    async def listen(self, senders: int) -> tuple[int, float, float]:
        """Receive until the senders have finished. Return how many messages, their median latency, and the time."""
        latencies = []
        while senders:
            message = await self.layer.receive(self.channel)
            if message["type"] == "end":
                senders -= 1
            else:
                latencies.append(time.monotonic() - message["at"])
        end = time.monotonic()
        return len(latencies), statistics.median(latencies), end

    async def group_add(self, groups: int) -> float:
        """Return the median time to join a new group, while this process has a number of groups."""
        for number in range(self.groups, groups):
            await self.layer.group_add(f"room-{number}", self.member)
        self.groups, times = groups, []
        for number in range(200):
            began = time.monotonic()
            await self.layer.group_add(f"new-{number}", self.member)
            times.append(time.monotonic() - began)
            await self.layer.group_discard(f"new-{number}", self.member)
        return statistics.median(times)


def serve(pipe: Connection, backend: str, config: dict[str, Any]) -> None:
    instance = Instance(import_string(backend)(capacity=CAPACITY, expiry=PATIENCE, **config))
    loop = asyncio.new_event_loop()
    while True:
        name, *arguments = pipe.recv()
        pipe.send(loop.run_until_complete(getattr(instance, name)(*arguments)))


class System:
    """Three processes with the same kind of layer."""

    def __init__(self, backend: str, configs: list[dict[str, Any]], cleanup: ExitStack) -> None:
        context = multiprocessing.get_context("spawn")
        self.pipes: list[Connection] = []
        for config in configs:
            ours, theirs = context.Pipe()
            process = context.Process(target=serve, args=(theirs, backend, config))
            process.start()
            cleanup.callback(process.kill)
            theirs.close()
            self.pipes.append(ours)
        self.channels = self.order(("join",), ("join",), ("join",))

    def order(self, *orders: tuple[object, ...]) -> list[Any]:
        """Give an order to each of the first processes, and return their results."""
        for pipe, order in reversed(list(zip(self.pipes, orders, strict=False))):
            pipe.send(order)
        if not all(pipe.poll(PATIENCE) for pipe in self.pipes[: len(orders)]):
            sys.exit("a process has not received all messages in time")
        return [pipe.recv() for pipe in self.pipes[: len(orders)]]

    def load(self, seconds: float, pause: float = 0, senders: int = 1, direct: bool = False) -> tuple[float, float]:
        """Return the messages per second that have reached all receivers, and the median latency to other processes."""
        orders = [("send", self.channels[1] if direct else "", seconds, pause, senders)] * senders
        began = time.monotonic()
        results = self.order(*orders, *[("listen", senders)] * ((2 if direct else 3) - senders))
        sent = sum(count for count, _ in results[:senders])
        heard = [result for _, result in results[:senders] if result] + results[senders:]
        if any(count != sent for count, _, _ in heard):
            sys.exit(f"{sent} messages were sent, but the receivers have {[count for count, _, _ in heard]}")
        return sent / (max(end for _, _, end in heard) - began), statistics.mean(r[1] for r in heard[-2:])


@contextmanager
def redis_server() -> Iterator[dict[str, Any]]:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = probe.getsockname()
    command = ["redis-server", "--bind", address[0], "--port", str(address[1]), "--save", ""]
    with tempfile.TemporaryDirectory() as directory:
        server = subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True)
        try:
            if not any("Ready to accept" in line for line in server.stdout or ()):
                sys.exit("redis-server did not start")
            yield {"hosts": [{"host": address[0], "port": address[1], "socket_timeout": None}]}
        finally:
            server.terminate()
            server.communicate()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=1, help="for how long each round sends")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", default="", help="run only the workloads whose names contain this text")
    options = parser.parse_args()
    seconds = options.seconds
    workloads: dict[str, Any] = {
        "`group_send` by one process, per second": lambda system: system.load(seconds)[0],
        "`group_send` by all processes, per second": lambda system: system.load(seconds, senders=3)[0],
        "`group_send`, median latency in µs": lambda system: system.load(seconds, 0.005)[1] * 1e6,
        "`send` to another process, per second": lambda system: system.load(seconds, direct=True)[0],
        "`send`, median latency in µs": lambda system: system.load(seconds, 0.005, direct=True)[1] * 1e6,
        "`group_add` with 10 groups, in µs": lambda system: system.order(("group_add", 10))[0] * 1e6,
        "`group_add` with 10,000 groups, in µs": lambda system: system.order(("group_add", 10_000))[0] * 1e6,
    }
    with Sidecars(nodes=3) as cluster, redis_server() as redis, ExitStack() as cleanup:
        sidecars = [{"socket": path} for path in cluster.sockets.values()]
        systems = [System(path, [redis] * 3 if "redis" in path else sidecars, cleanup) for path in BACKENDS.values()]
        for system in systems:
            system.load(seconds / 4)  # to warm up
        print("| |", " | ".join(BACKENDS), "|\n|---|" + "---:|" * len(BACKENDS))
        for name, measure in workloads.items():
            if options.only not in name:
                continue
            rounds = [[measure(system) for system in systems] for _ in range(options.rounds)]
            figures = (f"{statistics.median(column):,.0f}" for column in zip(*rounds, strict=True))
            print("|", name, "|", " | ".join(figures), "|", flush=True)


if __name__ == "__main__":
    main()
