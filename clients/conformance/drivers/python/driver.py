"""The driver for starlingmesh.App, and with the argument --asyncio for starlingmesh.aio.App."""

import asyncio
import base64
import json
import logging
import os
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import starlingmesh
from starlingmesh import aio

ASYNCIO = "--asyncio" in sys.argv

GATE = threading.Event()
"""The command release opens it."""


class Threads:
    """Gives an App the methods of aio.App."""

    def __init__(self, app: starlingmesh.App) -> None:
        self._app = app

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._app, name)
        if name in ("multicall_stream", "watch"):
            return lambda *args, **options: iterate(method(*args, **options))
        return lambda *args, **options: asyncio.to_thread(method, *args, **options)


async def iterate(iterator: Iterator[Any]) -> AsyncIterator[Any]:
    while (item := await asyncio.to_thread(next, iterator, None)) is not None:
        yield item


class Driver:
    def __init__(self) -> None:
        self.real: Any = None
        self.served: list[Any] = []  # what start registers
        self.database: dict[str, str] = {}
        self.open: dict[int, asyncio.Task[None]] = {}

    async def run(self) -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(64))
        while line := await asyncio.to_thread(sys.stdin.readline):
            command = json.loads(line)
            number = command.pop("id")
            self.open[number] = asyncio.create_task(self.respond(number, command))
        GATE.set()
        await self.close()

    async def respond(self, number: int, command: dict[str, Any]) -> None:
        command["value"] = decode(command.get("value"))
        if command["do"] not in ("call", "multicall", "multicall_stream", "cast", "abcast", "publish", "hold", "put"):
            del command["value"]
        try:
            do = getattr(self, command.pop("do"))
            for _ in range(command.pop("times", 1)):
                response = await do(**command)
        except starlingmesh.Error as error:
            response = {"failure": {"code": error.code, "message": error.message, "executed": error.executed}}
        except asyncio.CancelledError:
            response = {"failure": {"code": "CANCELED"}}
        show(id=number, **(response or {}))

    def serve(self, register: Callable[[Any], object]) -> None:
        """Register a handler or a subscription now, or at the start."""
        if self.real:
            register(self.real)
        else:
            self.served.append(register)

    async def handle(self, method: str, **behavior: Any) -> None:
        options = {name: behavior[name] for name in ("group", "ordered", "applications", "recover") if name in behavior}
        handler = (handle_async if ASYNCIO else handle)(method, behavior)
        self.serve(lambda app: app.handle(method, **options)(handler))

    async def subscribe(self, topic: str, gate: bool = False, **behavior: Any) -> None:
        def received(event: starlingmesh.Event) -> object:
            show(saw="event", topic=topic, value=encode(event.value), origin=event.origin)
            fail(behavior)
            return gate and (asyncio.to_thread(GATE.wait) if ASYNCIO else GATE.wait())

        def on_gap() -> None:
            show(saw="gap", topic=topic)
            fail(behavior)

        self.serve(lambda app: app.subscribe(topic, on_gap=on_gap)(received))

    async def start(self, required: bool = True, **options: Any) -> Any:
        self.real = (aio.App if ASYNCIO else starlingmesh.App)("conformance", **options)
        options.get("tags", {}).clear()  # the library must have taken them
        self.app: Any = self.real if ASYNCIO else Threads(self.real)
        for serve in self.served:
            serve(self.real)
        await self.app.start(required=required)
        return {"node": self.real.node.name}

    async def unsubscribe(self, topic: str) -> None:
        self.real.unsubscribe(topic)

    async def close(self, abrupt: bool = False, **options: float) -> None:
        await self.app.close(**({"timeout": 0} if abrupt else options))

    async def sync(self) -> None:
        """Only the response matters."""

    async def release(self) -> None:
        GATE.set()

    async def call(self, method: str, value: object, **options: Any) -> Any:
        return result(await self.app.call(method, value, **options))

    async def multicall(self, method: str, value: object, **options: Any) -> Any:
        return results(await self.app.multicall(method, value, **options))

    async def total(self, method: str, **options: Any) -> Any:
        return {"sum": sum((await self.app.multicall(method, **options)).values)}

    async def multicall_stream(self, method: str, value: object, **options: Any) -> Any:
        found = []
        async for r in self.app.multicall_stream(method, value, **options):
            show(saw="result", **result(r))
            found.append(result(r))
        return {"results": sorted(found, key=lambda r: str(r["node"]))}

    async def cast(self, method: str, value: object, **options: Any) -> None:
        await self.app.cast(method, value, **options)

    async def abcast(self, method: str, value: object, **options: Any) -> Any:
        return results(await self.app.abcast(method, value, **options))

    async def publish(self, topic: str, value: object, **options: Any) -> Any:
        return results(await self.app.publish(topic, value, **options))

    async def flush(self, **options: float) -> None:
        await self.app.flush(**options)

    async def members(self, **options: Any) -> Any:
        members = await self.app.members(**options)
        fields = ("name", "status", "methods", "groups", "tags", "self", "draining")
        return {"members": [{field: getattr(m, field) for field in fields} for m in members]}

    async def watch(self) -> None:
        async def report() -> None:
            async for change, member in self.app.watch():
                show(saw="member", change=change, name=member.name)

        self.watching = asyncio.create_task(report())

    async def owner(self, **options: str) -> Any:
        return {"node": (await self.app.owner(**options)).name}

    async def wait_for_peers(self, **options: Any) -> Any:
        return {"satisfied": await self.app.wait_for_peers(**options)}

    async def status(self) -> Any:
        status = await self.app.status()
        return {"node": status.node.name, "alive": status.alive, "majority": status.majority}

    async def run_it(self, function: Any, *args: Any) -> Any:
        """Call a method that aio.App has as a coroutine."""
        return await (function(*args) if ASYNCIO else asyncio.to_thread(function, *args))

    async def hold(self, bucket: str, key: str, value: object, **options: bool) -> None:
        value = bytearray(value) if isinstance(value, bytes) else value
        await self.run_it(partial(self.real.bucket(bucket).hold, **options), key, value)
        if isinstance(value, bytearray):
            value.clear()  # the library must have taken it

    async def put(self, bucket: str, key: str, value: object, merge: bool = False, **options: Any) -> None:
        if merge:
            options["replaces"] = (await self.run_it(self.real.bucket(bucket).entries))[0]
        await self.run_it(partial(self.real.bucket(bucket).put, **options), key, value)

    async def add(self, bucket: str, key: str, number: int, **options: Any) -> Any:
        return {"sum": await self.run_it(partial(self.real.bucket(bucket).add, **options), key, number)}

    async def delete(self, bucket: str, key: str) -> None:
        await self.run_it(self.real.bucket(bucket).delete, key)

    async def entries(self, bucket: str, prefix: str = "") -> Any:
        return {"entries": [entry(e) for e in await self.run_it(self.real.bucket(bucket).entries, prefix)]}

    async def conflicts(self, bucket: str) -> Any:
        found = await self.run_it(self.real.conflicts, bucket)
        fields = [{"key": c.key, "both_sides": c.both_sides, "entries": [entry(e) for e in c.entries]} for c in found]
        return {"conflicts": fields}

    async def mirror(self, bucket: str, **options: bool) -> Any:
        copy = await self.run_it(partial(self.real.bucket(bucket).mirror, **options))

        async def report() -> None:
            async for key in copy.changes() if ASYNCIO else iterate(copy.changes()):
                entries, lost = ([entry(e) for e in found.get(key, [])] for found in (copy, copy.lost))
                show(saw="entries", bucket=bucket, key=key, entries=entries, lost=lost)

        self.mirroring = asyncio.create_task(report())
        return {"incomplete": bool(copy.incomplete)}

    async def lead(self, role: str, gate: bool = False) -> None:
        while ASYNCIO:
            async with self.real.lead(role):
                show(saw="leading", role=role)
                try:
                    await asyncio.sleep(3600)
                finally:
                    show(saw="role lost", role=role)
                    if gate:
                        await asyncio.to_thread(GATE.wait)
        await asyncio.to_thread(lead, self.real, role, gate)

    async def cache(self, name: str, gate: bool = False) -> None:
        def load(key: str) -> str:
            stored = self.database.copy()
            show(saw="load", key=key)
            if gate:
                GATE.wait()
            return stored[key]

        self.cached = self.real.cache(name, partial(asyncio.to_thread, load) if ASYNCIO else load)
        await self.app.registered()

    async def commit(self, key: str, text: str) -> None:
        self.database[key] = text

    async def get(self, key: str) -> Any:
        try:
            return {"text": await self.run_it(self.cached.get, key)}
        except KeyError:
            return {"failed": True}

    async def invalidate(self, key: str, count: int = 0, length: int = 0) -> None:
        for n in range(count):
            self.cached.invalidate("k" * length + str(n))
        await self.run_it(self.cached.invalidate, key)

    async def clear(self) -> None:
        await self.run_it(self.cached.clear)

    async def cancel(self, call: int) -> None:
        self.open[call].cancel()


def lead(app: starlingmesh.App, role: str, gate: bool) -> None:
    while True:
        with app.lead(role) as term:
            show(saw="leading", role=role)
            term.lost.wait()
            show(saw="role lost", role=role)
            if gate:
                GATE.wait()


def show(**message: Any) -> None:
    os.write(1, json.dumps(message).encode() + b"\n")


def saw_log(record: logging.LogRecord) -> bool:
    show(saw="log", text=logging.Formatter().format(record))
    return True


def saw_request(r: starlingmesh.Request) -> None:
    value, metadata = encode(r.value), dict(r.metadata)
    show(saw="request", method=r.method, value=value, caller=r.caller, metadata=metadata, missed=r.missed)


def handle(method: str, behavior: dict[str, Any]) -> Any:
    def handler(request: starlingmesh.Request) -> object:
        saw_request(request)
        if behavior.get("gate"):
            GATE.wait()
        if "wait" in behavior:
            while not request.canceled:
                time.sleep(0.01)
            return show(saw="canceled", method=method)
        time.sleep(behavior.get("delay", 0))
        return outcome(request, behavior)

    return handler


def handle_async(method: str, behavior: dict[str, Any]) -> Any:
    async def handler(request: starlingmesh.Request) -> object:
        saw_request(request)
        try:
            if behavior.get("gate"):
                await asyncio.to_thread(GATE.wait)
            await asyncio.sleep(3600 if "wait" in behavior else behavior.get("delay", 0))
        except asyncio.CancelledError:
            show(saw="canceled", method=method)
            raise
        return outcome(request, behavior)

    return handler


def fail(behavior: dict[str, Any]) -> None:
    if "error" in behavior:
        raise starlingmesh.AppError(**behavior["error"])


def outcome(request: starlingmesh.Request, behavior: dict[str, Any]) -> object:
    if request.one_way and request.canceled:
        show(saw="canceled", method=request.method)
    fail(behavior)
    return decode(behavior["reply"]) if "reply" in behavior else request.value


def decode(value: Any) -> object:
    """Return the Python value for a value of the driver protocol."""
    if value is None:
        return None
    kind, content = next(iter(value.items()))
    return bytes(content) if kind == "size" else base64.b64decode(content) if kind == "data" else content


def encode(value: object) -> Any:
    if value is None:
        return None
    if isinstance(value, str):
        return {"text": value}
    if isinstance(value, bytes):
        return {"size": len(value)} if len(value) > 1000 else {"data": base64.b64encode(value).decode()}
    return {"json": value}


def entry(e: starlingmesh.Entry) -> dict[str, Any]:
    return {"key": e.key, "node": e.node, "value": encode(e.value)}


def checked(r: starlingmesh.Result | starlingmesh.Results) -> str:
    try:
        r.check()
    except starlingmesh.Error as error:
        return error.message
    return "passed"


def result(r: starlingmesh.Result) -> dict[str, Any]:
    error = {"code": r.error.code, "message": r.error.message} if r.error else None
    value = encode(r.value) if r.ok else None
    return {
        "node": r.node,
        "verdict": r.verdict,
        "executed": r.executed,
        "stage": r.stage,
        "value": value,
        "error": error,
        "node_id": r.node_id,
        "applications_not_asked": r.applications_not_asked,
        "has_pid": r.pid > 0,
        "check": checked(r),
    }


def results(r: starlingmesh.Results) -> dict[str, Any]:
    summary = {"outcome": r.outcome, "left_out": r.left_out, "left_out_count": r.left_out_count, "check": checked(r)}
    return {"results": [result(one) for one in r], "extra": [result(one) for one in r.extra], **summary}


if __name__ == "__main__":
    logging.getLogger("starlingmesh").addFilter(saw_log)
    asyncio.run(Driver().run())
