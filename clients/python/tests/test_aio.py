"""aio.App with two sidecars. What it shares with App is tested there."""

import asyncio
from collections import defaultdict
from typing import Any

import pytest
from conftest import Run
from support import PATIENCE

from starlingmesh import Error, Request
from starlingmesh.aio import App
from starlingmesh.testing import Sidecars


def test_coroutines_and_functions_can_be_handlers(run: Run, cluster: Sidecars) -> None:
    app = App(socket=cluster.sockets["node-1"])

    @app.handle("coroutine")
    async def coroutine(request: Request) -> str:
        await asyncio.sleep(0)
        return f"{request.value}!"

    app.handle("function")(lambda request: f"{request.value}?")

    async def test() -> None:
        async with app:
            assert (await app.call("coroutine", "a", node="node-1")).value == "a!"
            assert (await app.call("function", "a", node="node-1")).value == "a?"

    for _ in range(2):  # an app can be started again, also in another event loop
        run(test())


def test_a_handler_is_canceled_when_the_caller_gives_up(run: Run, cluster: Sidecars) -> None:
    async def test() -> None:
        started, canceled = (defaultdict[object, asyncio.Event](asyncio.Event) for _ in range(2))  # by value
        server, caller = App(socket=cluster.sockets["node-2"]), App(socket=cluster.sockets["node-1"])

        @server.handle("slow")
        async def slow(request: Request) -> None:
            started[request.value].set()
            try:
                await asyncio.sleep(PATIENCE)
            except asyncio.CancelledError:
                canceled[request.value].set()
                raise

        async with server, caller:
            timeout = 0.1
            while True:  # on a busy machine, the call can end before the node confirms it or the handler starts
                result = await caller.call("slow", timeout, node="node-2", timeout=timeout)
                assert not result.ok
                if result.verdict == "timed_out" and started[timeout].is_set():
                    break
                timeout *= 2
            await canceled[timeout].wait()
            call = asyncio.create_task(caller.call("slow", "patient", node="node-2", timeout=10 * PATIENCE))
            await started["patient"].wait()
            call.cancel()
            await canceled["patient"].wait()
            assert (await caller.call("starling.ping", "still connected", node="node-2")).ok

    run(test())


def test_open_calls_and_watches_end_with_the_app(run: Run, cluster: Sidecars) -> None:
    async def test() -> None:
        app = App(socket=cluster.sockets["node-1"])
        started, changes = asyncio.Event(), []

        @app.handle("slow")
        async def slow(request: Request) -> None:
            started.set()
            await asyncio.sleep(PATIENCE)

        async def watch() -> None:
            async for change, member in app.watch():
                changes.append((change, member.name))

        await app.start()
        watching = asyncio.create_task(watch())
        call = asyncio.create_task(app.call("slow", node="node-1", timeout=PATIENCE))
        await started.wait()
        while not changes:
            await asyncio.sleep(0.01)
        await app.close(timeout=0.1)
        with pytest.raises(Error, match="CONNECTION_LOST"):
            await call
        await watching
        assert changes[:2] == [("up", "node-1"), ("up", "node-2")]

    run(test())


def test_messages_are_processed_in_order_and_gaps_after_a_reconnection(run: Run, cluster: Sidecars) -> None:
    async def test() -> None:
        app, received, gap = App(socket=cluster.sockets["node-1"]), [], asyncio.Event()

        @app.subscribe("t", on_gap=gap.set)
        async def slow_at_first(event: Any) -> None:
            await asyncio.sleep(0.02 if event.value < 3 else 0)
            received.append(event.value)

        async with app:
            for number in range(10):
                await app.publish("t", number)
            while len(received) < 10:
                await asyncio.sleep(0.01)
            assert received == list(range(10))
            assert not gap.is_set()
            await asyncio.to_thread(cluster.kill, "node-1")
            await asyncio.to_thread(cluster.start, "node-1")
            await gap.wait()

    run(test())


def test_a_reply_that_json_cannot_encode_is_logged(
    run: Run, cluster: Sidecars, caplog: pytest.LogCaptureFixture
) -> None:
    app = App(socket=cluster.sockets["node-1"])

    @app.handle("names")
    async def names(request: Request) -> set[str]:
        return {"a", "b"}

    async def test() -> None:
        async with app:
            error = (await app.call("names", node="node-1")).error
            assert error
            assert "set is not JSON serializable" in error.message

    run(test())
    assert "the function for names failed" in caplog.text


def test_a_call_does_not_wait_for_an_app_that_does_not_run(run: Run) -> None:
    with pytest.raises(Error, match="NOT_RUNNING"):
        run(App().call("m", node="node-1", timeout=float("inf")))


def test_registered_waits_for_the_recovery_of_a_late_handler(run: Run, path: str) -> None:
    reloads = []

    async def reload(_: Request) -> None:
        await asyncio.sleep(0.1)
        reloads.append(1)

    async def test() -> None:
        async with App(socket=path) as app:
            assert (await app.call("reload", node="node-1")).verdict == "no_handler"
            app.handle("reload", recover="reload")(reload)
            await app.registered(timeout=PATIENCE)
            assert reloads == [1]

    run(test())
