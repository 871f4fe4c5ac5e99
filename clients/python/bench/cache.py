"""Compares a hit with cachetools and with Django's Redis backend, and measures what idle caches cost a sidecar.

Run it with `make bench-caches`.
"""

import argparse
import asyncio
import importlib
import os
import socket
import statistics
import struct
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from django.conf import settings
from django.core.cache import caches

from starlingmesh import App, aio
from starlingmesh.testing import Sidecars

KEYS = [f"item-{n}" for n in range(1000)]
ROUNDS, PASSES, WORKERS = 9, 100, 8


def time_hits(get: Callable[[str], object], passes: int = PASSES) -> float:
    began = time.perf_counter_ns()
    for key in KEYS * passes:
        get(key)
    return (time.perf_counter_ns() - began) / (passes * len(KEYS))


async def compare_hits(path: str) -> None:
    async def load(key: str) -> str:
        return key

    other = importlib.import_module("cachetools").TTLCache(10_000, 300)
    other.update({key: key for key in KEYS})
    with App(socket=path) as app:
        async with aio.App(socket=path) as async_app:
            own, async_own = app.cache("hits", str), async_app.cache("hits", load)
            times: dict[str, list[float]] = {"Starling": [], "TTLCache[key]": [], "Starling with asyncio": []}
            for _ in range(ROUNDS):
                times["Starling"].append(time_hits(own.get))
                times["TTLCache[key]"].append(time_hits(other.__getitem__))
                await asyncio.sleep(0.01)  # the lease arrives
                began = time.perf_counter_ns()
                for key in KEYS * PASSES:
                    await async_own.get(key)
                times["Starling with asyncio"].append((time.perf_counter_ns() - began) / (PASSES * len(KEYS)))
    for name, rounds in times.items():
        print(f"{name}: {statistics.median(rounds):.0f} ns")


def compare_backends(path: str) -> None:
    os.environ["STARLING_SOCKET"] = path
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    redis = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://127.0.0.1:{port}"}
    near = {"BACKEND": "starlingmesh.django.NearCache", "LOCATION": "RedisCache"}
    settings.configure(CACHES={"NearCache": near, "RedisCache": redis})
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server, ExitStack() as stack:
        stack.callback(server.terminate)
        next(line for line in server.stdout or () if "Ready to accept" in line)
        caches["RedisCache"].set_many({key: {"name": key, "cents": 45} for key in KEYS})
        caches["NearCache"].get_many(KEYS)
        times: dict[str, list[float]] = {alias: [] for alias in caches}
        for _ in range(ROUNDS):
            for alias, rounds in times.items():
                rounds.append(time_hits(caches[alias].get, passes=1))
    for alias, rounds in times.items():
        print(f"Django's {alias}: {statistics.median(rounds):.0f} ns")


def cpu_seconds(path: str) -> float:
    """Return the CPU time of the process that listens on a socket."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(path)
        pid, *_ = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    return sum(int(file.read_text().split()[0]) for file in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def compare_idle(seconds: float) -> None:
    """Run two clusters side by side. Without a cache, each worker has a method and a subscription instead."""
    with ExitStack() as stack:
        paths = [stack.enter_context(Sidecars(nodes=3)).sockets["node-1"] for _ in range(2)]
        for _ in range(WORKERS):
            plain, caching = (App(socket=path) for path in paths)
            plain.handle("prices")(print)
            plain.subscribe("prices", on_gap=None)(print)
            caching.cache("prices", str)
            stack.enter_context(plain)
            stack.enter_context(caching)
        time.sleep(min(seconds, 30))  # the work of the start ends
        before = [cpu_seconds(path) for path in paths]
        time.sleep(seconds)
        without, with_caches = (cpu_seconds(path) - earlier for path, earlier in zip(paths, before, strict=True))
    print(f"an idle sidecar with {WORKERS} workers: {1000 * without / seconds:.3f} ms of CPU time per second")
    print(f"the same with caches: {1000 * with_caches / seconds:.3f} ms, {with_caches / without - 1:+.0%}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--idle", type=float, default=90, help="for how many seconds the idle sidecars are measured")
    options = parser.parse_args()
    with Sidecars(nodes=1) as cluster:
        asyncio.run(compare_hits(cluster.sockets["node-1"]))
        compare_backends(cluster.sockets["node-1"])
    compare_idle(options.idle)


if __name__ == "__main__":
    main()
