"""Timeouts while the sidecar hangs, and errors of the library itself."""

import asyncio
import math
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from conftest import Run
from support import PATIENCE, ignore, until

from starlingmesh import App, Error, _exchange, _socket, aio
from starlingmesh._session import Session
from starlingmesh.testing import Sidecars

LARGE = bytes(3 << 20)


@pytest.fixture
def no_grace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_exchange, "GRACE", 0)


@pytest.mark.usefixtures("no_grace")
def test_calls_of_all_threads_and_close_return_while_the_sidecar_hangs(app: App, sidecar: Sidecars) -> None:
    def call(value: bytes) -> tuple[str, str]:
        with pytest.raises(Error) as raised:
            app.call("starling.ping", value, node="node-1", timeout=0.1)
        return raised.value.code, raised.value.executed

    app.start()
    sidecar.pause("node-1")
    assert call(LARGE) == ("NO_RESPONSE", "maybe")  # a part was written
    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(call, [b"", LARGE] * 4)) == {("NO_RESPONSE", "no")}
    assert app._engine.link
    assert len(app._engine.link.session.outbox) == 2  # the rest of the first call, and its cancellation
    sidecar.resume("node-1")
    assert app.call("starling.ping", LARGE, node="node-1", timeout=PATIENCE).value == LARGE
    sidecar.pause("node-1")
    call(LARGE)
    app.close(0.1)
    sidecar.resume("node-1")


@pytest.mark.usefixtures("no_grace")
def test_coroutines_and_close_return_while_the_sidecar_hangs(run: Run, path: str, sidecar: Sidecars) -> None:
    async def test() -> None:
        app = aio.App(socket=path)
        await app.start()
        sidecar.pause("node-1")
        calls = [app.publish("t", value, timeout=0.1) for value in [LARGE, b""] * 4]
        errors = await asyncio.gather(*calls, return_exceptions=True)
        assert {getattr(error, "code", error) for error in errors} == {"NO_RESPONSE"}
        await app.close(0.1)
        sidecar.resume("node-1")

    run(test())


def test_very_long_timeouts_work(run: Run, app: App, path: str) -> None:
    async def test(timeout: float) -> None:
        app = aio.App(socket=path)
        await app.start(timeout)
        assert (await app.call("starling.ping", node="node-1", timeout=timeout)).ok
        assert await app.wait_for_peers(1, timeout=timeout)
        await app.close(timeout)

    for timeout in (math.inf, sys.maxsize, 30 * 24 * 3600):
        app.start(timeout)
        assert app.call("starling.ping", node="node-1", timeout=timeout, retry="if_not_executed").ok
        assert [r.ok for r in app.multicall_stream("starling.ping", timeout=timeout)] == [True]
        assert app.wait_for_peers(1, timeout=timeout)
        assert not app.bucket("empty").mirror(timeout)
        app.close(timeout)
        run(test(timeout))


def test_a_bug_of_the_library_has_its_own_code(
    app: App, path: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(Session, "receive", lambda *_: 1 / 0)
    with pytest.raises(Error, match=r"ZeroDivisionError.*\(INTERNAL\)"):
        app.start(PATIENCE)
    with pytest.raises(Error, match=r"ZeroDivisionError.*\(INTERNAL\)"):
        asyncio.run(aio.App(socket=path).start(PATIENCE))
    assert "Traceback" in caplog.text


def test_without_a_sidecar_the_error_and_the_log_name_the_socket(
    directory: Path, caplog: pytest.LogCaptureFixture
) -> None:
    app, missing = App(socket=str(directory / "missing")), str(directory / "missing")
    with ThreadPoolExecutor() as pool:
        starting = pool.submit(app.start, math.inf)
        until(lambda: missing in caplog.text)
        app.close()
        assert "NOT_RUNNING" in str(starting.exception(PATIENCE))
    with pytest.raises(Error, match=missing) as raised:
        asyncio.run(aio.App(socket=missing).start(0))
    assert (raised.value.code, raised.value.executed) == ("NO_SIDECAR", "no")


def test_the_usual_sockets_are_the_default(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("STARLING_SOCKET", raising=False)
    monkeypatch.setenv("XDG_RUNTIME_DIR", "/user")
    assert [path for path, _ in _socket._candidates("")] == ["/run/starling/api.sock", "/user/starling/api.sock"]


def test_a_closed_app_leaves_no_threads(app: App) -> None:
    before = set(threading.enumerate())
    app.handle("m")(ignore)
    app.subscribe("t", on_gap=ignore)(ignore)
    with app:
        assert app.call("m", node="node-1").ok
        assert app.publish("t", confirm="handler")[0].ok
    until(lambda: set(threading.enumerate()) <= before)


def test_a_handler_can_close_its_app(app: App) -> None:
    closed = threading.Event()

    @app.handle("quit")
    def close(_: object) -> None:
        app.close(math.inf)
        closed.set()

    app.start()
    with pytest.raises(Error, match="CONNECTION_LOST"):
        app.call("quit", node="node-1", timeout=PATIENCE)
    assert closed.wait(PATIENCE)


def test_an_app_that_does_not_require_its_sidecar_connects_later(path: str, directory: Path) -> None:
    app, gap = App(socket=str(directory / "late")), threading.Event()
    app.handle("m")(lambda request: "here")
    app.subscribe("t", on_gap=gap.set)(ignore)
    app.subscribe("/refused", on_gap=ignore)(ignore)
    app.start(0, required=False)
    try:
        with pytest.raises(Error):
            app.call("m", node="node-1", timeout=0.01)
        (directory / "late").symlink_to(path)
        assert app.call("m", node="node-1", timeout=PATIENCE).value == "here"
        assert gap.wait(PATIENCE)
    finally:
        app.close()
