"""A sidecar that cannot reach its cluster, one with small queues, and one that leaves."""

import asyncio
import contextlib
import socket
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import cast

import pytest
from conftest import Agent, Run
from support import PATIENCE, ignore, until

from starlingmesh import App, Error, IncompleteError, aio
from starlingmesh._engine import is_in_work
from starlingmesh._exchange import Exchange
from starlingmesh._following import Mirror


def test_no_result_of_an_isolated_node_looks_complete(agent: Agent, directory: Path) -> None:
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        agent(discovery={"sources": [{"kind": "static", "contacts": [f"127.0.0.1:{silent.getsockname()[1]}"]}]})
        with App(socket=str(directory / "api.sock")) as app:
            app.handle("m")(lambda request: "here")
            until(lambda: app.status().phase == "isolated")
            # A call to all would wait for the silent address. After a minute of that, reads raise no error.
            assert app.multicall("m", nodes=["a"], timeout=PATIENCE).incomplete
            assert app.call("m", key="k").incomplete
            assert app.bucket("b").mirror(PATIENCE).incomplete
            assert app.members().incomplete
            reads: list[Callable[[], object]] = [
                app.bucket("b").entries,
                app.conflicts,
                lambda: app.owns("k"),
                lambda: list(app.multicall_stream("m", nodes=["a"])),
            ]
            values: list[object] = [[], [], True, None]
            for read, value in zip(reads, values, strict=True):
                with pytest.raises(IncompleteError) as raised:
                    read()
                assert raised.value.value == value
            assert app.multicall("m", timeout=2).incomplete


def test_a_subscription_that_hangs_does_not_keep_the_credit_of_the_others(agent: Agent, directory: Path) -> None:
    path, release = str(directory / "api.sock"), threading.Event()
    agent(api={"socket": path, "event_bytes": 65536})
    with App(socket=path) as app:
        app.subscribe("stuck", on_gap=ignore)(lambda event: release.wait(2 * PATIENCE))
        app.subscribe("other", on_gap=ignore)(ignore)
        for _ in range(2):  # the second one waits in the sidecar for credit
            app.publish("stuck", bytes(33_000), timeout=PATIENCE)
        results = [app.publish("other", confirm="handler", timeout=PATIENCE)]
        app.publish("stuck", bytes(16_000), timeout=PATIENCE)  # the next one needs also this little credit
        results.append(app.publish("other", bytes(60_000), confirm="handler", timeout=PATIENCE))
        release.set()
        assert [result.verdict for (result,) in results] == ["delivered"] * 2


def test_a_leaving_sidecar_keeps_the_role_until_the_block_has_ended(agent: Agent, directory: Path) -> None:
    process = agent(shutdown_timeout=f"{PATIENCE}s")
    with App(socket=str(directory / "api.sock")) as app:
        with app.lead("role") as role:
            process.terminate()
            assert role.lost.wait(PATIENCE)
            with pytest.raises(subprocess.TimeoutExpired):
                process.wait(2)  # it would wait for one second if the library did not resign
        assert process.wait(PATIENCE / 2) == 0


def test_a_mirror_that_is_not_required_fills_later(agent: Agent, directory: Path, run: Run) -> None:
    path = str(directory / "api.sock")

    async def test() -> None:
        threads, loop = App(socket=path), aio.App(socket=path)
        mirrors: list[Mirror] = [threads.bucket("flags").mirror(required=False)]
        threads.start(required=False)
        await loop.start(required=False)
        mirrors += [threads.bucket("flags").mirror(required=False), await loop.bucket("flags").mirror(required=False)]
        assert all(not mirror and mirror.incomplete for mirror in mirrors)
        with pytest.raises(Error, match="sidecar"):
            threads.bucket("flags").mirror(0.01)
        agent()
        await loop.wait_for_peers(1, timeout=PATIENCE)
        await loop.bucket("flags").put("sale", "on")
        await asyncio.to_thread(until, lambda: all(mirror.value("sale") == "on" for mirror in mirrors))
        assert not any(mirror.incomplete for mirror in mirrors)
        threads.close()
        await loop.close()

    run(test())


def test_a_mirror_that_is_not_required_does_not_wait_for_silent_peers(agent: Agent, directory: Path) -> None:
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        first = agent(discovery={"sources": [{"kind": "static", "contacts": [f"127.0.0.1:{silent.getsockname()[1]}"]}]})
        with App(socket=str(directory / "api.sock")) as app:
            flags = app.bucket("flags").mirror(required=False)
            assert not flags
            assert flags.incomplete
            first.terminate()  # it ends the watch with an error
            first.wait(PATIENCE)
            agent()
            until(lambda: not flags.incomplete)
            app.bucket("flags").put("sale", "on")
            assert flags.value("sale") == "on"


def test_handlers_and_leaders_do_not_wait_for_the_next_sidecar(
    agent: Agent, directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(Exchange, "_repeat")  # the error would be the same after a wait
    process = agent(shutdown_timeout=f"{PATIENCE}s")
    with App(socket=str(directory / "api.sock")) as app, ThreadPoolExecutor() as pool:
        bucket, began, go = app.bucket("b"), threading.Event(), threading.Event()

        def write(_: object = None) -> str:
            began.set()
            go.wait()
            with pytest.raises(Error) as raised:
                bucket.add("k", 10)
            return raised.value.code

        app.handle("write")(write)
        call = pool.submit(app.call, "write", node="a", timeout=PATIENCE)
        began.wait()
        with app.lead("role") as role:
            process.terminate()
            role.lost.wait()
            go.set()
            assert write() == call.result().value == "SHUTTING_DOWN"


def test_a_write_fails_instead_of_blocking_a_handler_that_needs_its_lock(
    agent: Agent, directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("starlingmesh._state.TIMEOUT", 2 * PATIENCE)  # its end would give the same error
    process = agent(shutdown_timeout=f"{PATIENCE}s")
    with App(socket=str(directory / "api.sock")) as app, ThreadPoolExecutor() as pool:
        lock, began = threading.Lock(), threading.Event()

        @app.handle("locked")
        def _(_: object) -> str:
            began.set()
            with lock:
                return "done"

        def write_forever() -> None:
            while True:
                app.bucket("b").put("k")

        with lock:
            call = pool.submit(app.call, "locked", node="a", timeout=PATIENCE)
            began.wait()
            process.terminate()
            with pytest.raises(Error, match="SHUTTING_DOWN"):
                write_forever()
        assert call.result().value == "done"


def test_a_task_that_outlives_its_handler_or_role_waits_for_the_next_sidecar(
    agent: Agent, directory: Path, run: Run
) -> None:
    agent()

    async def test() -> None:
        ended, tasks = asyncio.Event(), []

        async def outlive(begun: asyncio.Event) -> tuple[bool, bool]:
            before = is_in_work()
            begun.set()
            await ended.wait()
            return before, is_in_work()

        async def spawn(_: object = None) -> None:
            begun = asyncio.Event()
            tasks.append(asyncio.create_task(outlive(begun)))
            await begun.wait()

        async with aio.App(socket=str(directory / "api.sock")) as app:
            app.handle("spawn")(spawn)
            async with app.lead("role"):
                await spawn()
            await app.call("spawn", node="a", timeout=PATIENCE)
            ended.set()
            assert await asyncio.gather(*tasks) == [(True, False)] * 2

    run(test())


def test_the_tasks_of_a_leader_do_not_wait_for_the_next_sidecar(agent: Agent, directory: Path, run: Run) -> None:
    process = agent(shutdown_timeout=f"{PATIENCE}s")

    async def test() -> None:
        async with aio.App(socket=str(directory / "api.sock")) as app, app.lead("role"):
            process.terminate()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            write = asyncio.create_task(app.bucket("b").put("k"))
            while not write.done():
                assert not app._engine.repeats
                await asyncio.sleep(0)
            assert cast(Error, write.exception()).code == "SHUTTING_DOWN"

    run(test())


def test_no_write_is_repeated_after_a_leader_has_outlasted_the_sidecar(agent: Agent, directory: Path) -> None:
    process = agent(shutdown_timeout="1s")
    with App(socket=str(directory / "api.sock")) as app, ThreadPoolExecutor() as pool, app.lead("role") as role:
        process.terminate()
        role.lost.wait()
        write = pool.submit(app.bucket("b").put, "k")  # the library cannot know that this thread works for the leader
        until(lambda: app._engine.repeats or write.done())
        process.wait(PATIENCE)
        agent()
        assert cast(Error, write.exception()).code == "SHUTTING_DOWN"
