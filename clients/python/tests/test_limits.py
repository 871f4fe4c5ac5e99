"""Memory and work stay bounded."""

import asyncio
import gc
import threading
import tracemalloc
from typing import Any

import pytest
from support import PATIENCE, ignore, until

from starlingmesh import App, Event, _engine_threads, _following, _state, _topics, aio
from starlingmesh._schema import message


@pytest.mark.parametrize("value", [None, "12345678"])
def test_a_slow_subscriber_gets_a_gap_in_place_of_small_messages(
    app: App, monkeypatch: pytest.MonkeyPatch, value: object
) -> None:
    monkeypatch.setattr(_topics, "QUEUED_MAX", 20_000)
    blocked, release = threading.Event(), threading.Event()
    seen: list[str] = []

    @app.subscribe("slow", on_gap=lambda: seen.append("gap"), when_slow="skip")
    def slow(event: Event) -> None:
        blocked.set()
        release.wait(PATIENCE)
        seen.append("event")

    app.subscribe("other", on_gap=ignore)(ignore)
    with app:
        for _ in range(500):
            # Each message arrives alone. The size of a batch would depend on the speed of the machine.
            assert app.publish("slow", value, confirm="node", timeout=PATIENCE)[0].ok
            assert app.publish("other", confirm="handler", timeout=PATIENCE)[0].ok
            assert blocked.wait(PATIENCE)
        release.set()
        assert app.publish("slow", confirm="handler", timeout=PATIENCE)[0].ok
    assert 10 < len(seen) < 100
    assert seen[-3:] == ["event", "gap", "event"]


def test_nothing_remains_of_topics_that_were_left(app: App, monkeypatch: pytest.MonkeyPatch) -> None:
    def use(topics: range) -> int:
        for i in topics:
            app.subscribe(f"t{i}", on_gap=ignore)(ignore)
            assert app.publish(f"t{i}", confirm="handler", timeout=PATIENCE)[0].ok
            app.unsubscribe(f"t{i}")
        until(lambda: sum(t.name == "starlingmesh-topic" for t in threading.enumerate()) <= 1)
        gc.collect()  # Python keeps about 300 freed objects for reuse, until a collection at some random moment.
        snapshot = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, "*/starlingmesh/*")])
        return len(snapshot.traces)

    monkeypatch.setattr(_engine_threads, "IDLE", 0.01)
    tracemalloc.start()
    try:
        with app:
            before = use(range(100))
            assert use(range(100, 300)) - before < 150
    finally:
        tracemalloc.stop()


def change(mirror: _following.Mirror, keys: range, exists: bool = True) -> None:
    changes = [{"key": f"k{i}", "entries": [{"key": f"k{i}"}] if exists else []} for i in keys]
    mirror._update(message("CallUpdate")(entries={"changes": changes}))


def test_a_change_of_a_large_mirror_does_not_copy_it() -> None:
    mirror = _following.Mirror(App()._engine, "b")
    change(mirror, range(20_000))
    loop = iter(mirror)
    tracemalloc.start()
    change(mirror, range(20_000, 20_001))
    assert "k20000" in mirror
    assert not mirror.lost
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 20_000
    assert len(list(loop)) == 20_000  # a loop is not disturbed


def test_a_loop_over_changes_that_is_not_read_forgets_keys_that_came_and_went(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_following, "UNREAD_MAX", 1)
    mirror = _following.Mirror(App()._engine, "b")
    change(mirror, range(1))
    changes = mirror._changes()
    assert next(changes) == "k0"
    change(mirror, range(100))
    change(mirror, range(99), exists=False)
    assert [next(changes), next(changes)] == ["k0", "k99"]


def test_fast_callers_are_slowed_down(path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_state, "TIMEOUT", PATIENCE)

    async def flood(count: int) -> None:
        async with aio.App(socket=path) as app:
            calls: list[Any] = [app.publish("t", i, timeout=PATIENCE) for i in range(count)]
            calls += [app.publish("large", bytes(1 << 20), timeout=PATIENCE) for _ in range(6)]
            calls += [app.bucket("b").put(f"k{i}") for i in range(count // 4)]
            calls += [app.call("slow", node="node-1", timeout=PATIENCE) for _ in range(600)]
            results = await asyncio.gather(*calls)
            assert all(result.ok for result in results[-600:])

    async def test() -> None:
        server = aio.App(socket=path)
        server.handle("slow")(lambda request: asyncio.sleep(0.01))
        async with server:  # together, the three exceed the limit of the user
            await asyncio.gather(flood(1500), flood(600), flood(600))

    asyncio.run(test())
