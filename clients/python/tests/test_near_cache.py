"""starlingmesh.django.NearCache. Most tests have no sidecar, so their invalidations stay in `copies._unsent`."""

import ast
import asyncio
import hashlib
import time
import tracemalloc
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from channel_layer.backends import redis_server
from django.core.cache import caches
from django.core.cache.backends.base import BaseCache
from django.core.cache.backends.db import DatabaseCache
from django.core.exceptions import ImproperlyConfigured
from django.db import connection, router, transaction
from django_site import configured, in_thread, sql
from support import PATIENCE, Program, Programs, replies, until, variants
from test_readme import get

from starlingmesh import App, Event, _near_cache, _near_copies
from starlingmesh._near_copies import copies

NEAR, BACKENDS = "starlingmesh.django.NearCache", "django.core.cache.backends"
TABLE = "create table {} (cache_key varchar(255) primary key, value text, expires datetime)"


@pytest.fixture
def cache(directory: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Any]:
    with configured(directory, monkeypatch), ExitStack() as stack:
        sql(TABLE.format("cache"))
        caches.settings["shared"] = {"BACKEND": f"{BACKENDS}.db.DatabaseCache", "LOCATION": "cache", "TIMEOUT": 60}
        if getattr(request, "param", "") == "with_redis":
            location = stack.enter_context(redis_server(directory))
            caches.settings["shared"] |= {"BACKEND": f"{BACKENDS}.redis.RedisCache", "LOCATION": location}
        monkeypatch.setattr(_near_cache, "connect", lambda: None)
        monkeypatch.setattr(copies, "_ready", lambda: _near_copies._app._engine)
        copies._reset()
        copies._leased_until = float("inf")
        yield near("default")


both_backends = pytest.mark.parametrize("cache", ["database", "with_redis"], indirect=True)


def near(alias: str, **settings: object) -> Any:
    caches.settings[alias] = {"BACKEND": NEAR, "LOCATION": "shared", **settings}
    return caches[alias]


def digest(final_key: str) -> str:
    return hashlib.sha256(final_key.encode()).hexdigest()


@contextmanager
def queries(count: int) -> Iterator[None]:
    def note(execute: Any, text: str, *more: object) -> Any:
        seen.append(text)
        return execute(text, *more)

    seen: list[str] = []
    with connection.execute_wrapper(note):
        yield
    assert len(seen) == count, seen


@both_backends
def test_reads_are_local_copies_and_a_miss_is_not_kept(cache: Any) -> None:
    assert cache.get("a", "missing") == "missing"
    caches["shared"].set_many({"a": [1], "b": None, "c": 3})
    cache.get("a").append(2)
    assert cache.get_many("abcd") == {"a": [1], "b": None, "c": 3}
    caches["shared"].clear()
    cache.get("a").append(2)
    assert cache.get_many("abcd") == {"a": [1], "b": None, "c": 3}
    copies._received(Event(value=[digest(":1:a")]))
    assert ("a" in cache, "b" in cache, len(copies._entries)) == (False, True, 2)


def test_get_many_makes_one_request(cache: Any) -> None:
    caches["shared"].set_many({"a": 1, "b": 2, "c": 3})
    with queries(1):
        cache.get("a")
    with queries(1):
        assert cache.get_many(iter("abcd")) == {"a": 1, "b": 2, "c": 3}
    with queries(0):
        assert (cache.get_many("abc"), cache.get_many([])) == ({"a": 1, "b": 2, "c": 3}, {})


@both_backends
@pytest.mark.parametrize(("timeout", "life"), [(100, 100), (1000, 300), (None, 300)])
def test_no_copy_outlives_its_timeout(cache: Any, timeout: int | None, life: int) -> None:
    began = time.monotonic()
    caches["shared"].set("a", 1, timeout)
    cache.get("a")
    (entry,) = copies._entries.values()
    passed = time.monotonic() - began
    assert began + life - 1 - passed < entry.expires <= began + life + passed


def test_an_expired_row_is_a_miss_and_is_deleted(cache: Any) -> None:
    cache.set_many({"a": 1, "b": 2})
    cache.touch("a", -5)
    assert (cache.get_many("ab"), sql("select count(*) from cache")) == ({"b": 2}, 1)


@both_backends
@pytest.mark.parametrize(
    ("method", "arguments", "after"),
    [
        ("set", ("a", 2), 2),
        ("set_many", ({"a": 2},), 2),
        ("incr", ("a",), 2),
        ("decr", ("a",), 0),
        ("touch", ("a", 0), None),
        ("delete", ("a",), None),
        ("delete_many", (["a"],), None),
        ("incr_version", ("a",), None),
        ("clear", (), None),
    ],
)
def test_each_write_reaches_the_backend_and_invalidates(cache: Any, method: str, arguments: Any, after: object) -> None:
    caches["shared"].set("a", 1)
    cache.get("a")
    getattr(cache, method)(*arguments)
    assert (cache.get("a"), caches["shared"].get("a")) == (after, after)
    assert (None if method == "clear" else digest(":1:a")) in copies._unsent


def test_only_the_backend_decides_what_must_be_atomic(cache: Any) -> None:
    caches["shared"].set_many({"a": 1, "b": 1, "c": 1})
    cache.get_many("abc")
    caches["shared"].set_many({"a": 5, "c": 5})
    caches["shared"].delete("b")
    assert (cache.add("a", 9), copies._unsent) == (False, set())
    assert (cache.incr("a"), cache.touch("b"), cache.add("b", 9), cache.get("b")) == (6, False, True, 9)
    assert cache.get("c", version=cache.incr_version("c")) == 5
    assert sql("select count(*) from cache") == 3


def test_a_write_that_overtakes_a_read_or_fails_leaves_no_copy(cache: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_then_write(*arguments: Any) -> Any:
        found = read(*arguments)
        in_thread(cache.set, "a", 2)
        return found

    cache.set("a", 1)
    read = _near_cache.read  # type: ignore[attr-defined]
    with monkeypatch.context() as patch:
        patch.setattr(_near_cache, "read", read_then_write)
        assert cache.get("a") == 1
    assert cache.get("a") == 2
    monkeypatch.setattr(caches["shared"], "set", lambda *_, **__: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        cache.set("a", 3)
    assert not copies._entries


def test_the_asynchronous_methods_work(cache: Any) -> None:
    async def use() -> list[object]:
        await cache.aset("a", 1)
        await cache.aset_many({"b": 2})
        return [await cache.aget("a"), await cache.aincr("a"), await cache.aadd("a", 5), await cache.aget_many("ab")]

    assert asyncio.run(use()) == [1, 2, False, {"a": 2, "b": 2}]


def test_sessions_are_neither_kept_nor_published(cache: Any) -> None:
    key = "django.contrib.sessions.cachesecret"
    cache.set(key, "user")
    assert (cache.get(key), cache.get_many([key]), key in cache) == ("user", {key: "user"}, True)
    caches["shared"].delete(key)
    assert (cache.get(key), copies._entries, copies._unsent) == (None, {}, set())


@pytest.mark.parametrize("where", ["near", "shared", "router"])
def test_tenants_stay_apart(cache: Any, where: str) -> None:
    tenant = SimpleNamespace(name="")
    if where == "router":
        sql(TABLE.format("cache"), using="other")
        router.routers.append(SimpleNamespace(db_for_read=lambda _: tenant.name, db_for_write=lambda _: tenant.name))
    else:
        backend = cache if where == "near" else caches["shared"]
        backend.key_func = lambda key, prefix, version: f"{tenant.name}:{version}:{key}"
    for tenant.name in "default", "other":
        assert cache.get("a") is None
        cache.set("a", tenant.name)
        cache.get("a")
    for tenant.name in "default", "other", "default", "other":
        assert cache.get("a") == tenant.name


def test_aliases_share_what_their_backends_share(cache: Any) -> None:
    sql(TABLE.format("second"))
    caches.settings["same table"] = caches.settings["shared"]
    caches.settings["second table"] = caches.settings["shared"] | {"LOCATION": "second"}
    same, second = near("same", LOCATION="same table"), near("second", LOCATION="second table")
    prefixed, newer = near("prefixed", KEY_PREFIX="p"), near("newer", VERSION=2)
    aliases = [cache, second, prefixed, newer]
    for value, alias in enumerate(aliases):
        alias.set("a", value)
    assert [alias.get("a") for alias in (*aliases, same)] == [0, 1, 2, 3, 0]
    with queries(0):
        assert [alias.get("a") for alias in (*aliases, same)] == [0, 1, 2, 3, 0]
    cache.set("a", "new")
    cache.set("a", "newer", version=2)
    assert (same.get("a"), newer.get("a"), prefixed.get("a")) == ("new", "newer", 2)


def test_the_defaults_are_those_of_the_other_backend(cache: Any) -> None:
    caches.settings["third"] = caches.settings["shared"] | {"VERSION": 3}
    near("plain", LOCATION="third").set("a", 1)
    near("second", LOCATION="third", VERSION=2).set("a", 2)
    assert set(sql("select group_concat(cache_key) from cache").split(",")) == {":3:a", ":3::2:a"}
    assert cache.default_timeout == 60


def test_no_other_thread_gets_a_write_before_its_commit(cache: Any) -> None:
    cache.set("a", "old")
    with transaction.atomic():
        cache.set("a", "new")
        assert [in_thread(cache.get, "a"), cache.get("a"), in_thread(cache.get, "a")] == ["old", "new", "old"]
        transaction.set_rollback(True)
    assert cache.get("a") == "old"
    with transaction.atomic():
        cache.set("a", "new")
        copies._unsent.clear()
    assert (in_thread(cache.get, "a"), copies._unsent) == ("new", {digest(":1:a")})


@pytest.mark.parametrize("size", [1, 20_000])
def test_the_copies_stay_within_their_memory(cache: Any, monkeypatch: pytest.MonkeyPatch, size: int) -> None:
    limit = 1 << 19
    monkeypatch.setattr(copies, "_maxsize", limit)
    monkeypatch.setattr(_near_cache, "read", lambda _, keys, __: {key: (bytes(key[1]), 60) for key in keys})
    tracemalloc.start()
    try:
        for n in range(1000):
            cache.get((n, size))
        kept = len(copies._entries)
        cache.get((0, limit))
        assert limit / 3 < tracemalloc.get_traced_memory()[0] < limit
    finally:
        tracemalloc.stop()
    assert len(copies._entries) >= kept - 1, "a value that cannot be kept displaces others"


class Reversing(DatabaseCache):  # type: ignore[misc]
    def get_many(self, keys: Any, version: int | None = None) -> Any:
        return {key: value[::-1] for key, value in super().get_many(keys, version).items()}


class Silent(BaseCache):  # type: ignore[misc]
    def __init__(self, _: str, params: Any) -> None:
        super().__init__(params)

    def get(self, key: str, default: object = None, version: int | None = None) -> str:
        return key


class Telling(Silent):
    def ttl(self, key: str, version: int | None) -> int:
        return 60


@pytest.mark.parametrize(
    ("backend", "value", "kept"), [("Reversing", "cba", 1), ("Silent", "a", 0), ("Telling", "a", 1)]
)
def test_other_backends_are_read_through_their_methods(
    cache: Any, caplog: pytest.LogCaptureFixture, backend: str, value: str, kept: int
) -> None:
    caches["shared"].set("a", "abc")
    caches.settings["own"] = caches.settings["shared"] | {"BACKEND": f"{__name__}.{backend}"}
    assert (near("near", LOCATION="own").get("a"), len(copies._entries)) == (value, kept)
    assert ("keeps no values" in caplog.text) == (not kept)


@pytest.mark.parametrize("backend", ["locmem.LocMemCache", "filebased.FileBasedCache", "dummy.DummyCache"])
def test_a_backend_that_is_not_shared_is_refused(cache: Any, backend: str) -> None:
    caches.settings["local"] = {"BACKEND": f"{BACKENDS}.{backend}"}
    for location, problem in ("local", "all instances share"), ("near", "all instances share"), ("", "another alias"):
        with pytest.raises(ImproperlyConfigured, match=problem):
            near("near", LOCATION=location)


GUIDE = (Path(__file__).parents[3] / "docs/how-to/invalidate-caches.md").read_text()
SITE = f"""
import os, threading, django
from django.conf import settings

{GUIDE.split("```python settings.py")[1].split("```")[0]}
database = {{"ENGINE": "django.db.backends.sqlite3", "NAME": "default", "OPTIONS": {{"timeout": {PATIENCE}}}}}
settings.configure(DATABASES={{"default": database}}, CACHES=CACHES)
django.setup()
from django.core.cache import cache
from django.core.management import call_command
from django.db import connections

call_command("createcachetable")
cache.get("read by the parent")
connections.close_all()

def application(environ, start_response):
    start_response("200 OK", [])
    return [f"{{os.getpid()}} {{cache.get('price')}}".encode()]
"""
TASKS = """
import celery, celery.signals, time
from site_ import cache, os, threading

app = celery.Celery(broker="memory://")
app.conf.worker_proc_alive_timeout = 60

def report():
    while True:
        with open("price.new", "w") as file:
            file.write(f"{os.getpid()} {cache.get('price')}")
        os.replace("price.new", "price")
        time.sleep(0.05)

@celery.signals.worker_process_init.connect
def begin(**_):
    threading.Thread(target=report, daemon=True).start()
"""
GUNICORN = "-m gunicorn -b unix:http site_:application"
CELERY = "-m celery -A tasks worker --concurrency=1 --pool prefork"


@pytest.mark.parametrize("command", [f"{GUNICORN} --preload", *variants(GUNICORN, CELERY)])
def test_a_command_invalidates_the_copy_of_a_worker(programs: Programs, app: App, command: str) -> None:
    def price() -> str:
        if command == CELERY:
            return (directory / "price").read_text().split()[1] if (directory / "price").exists() else ""
        return get(server, directory).split()[1] if (directory / "http").is_socket() else ""

    def has_kept_a_copy() -> bool:
        price()
        return any(worker["hits"] for worker in replies(app.multicall("starling-cache.django", timeout=PATIENCE)))

    def set_price(value: int) -> None:
        command = programs.python("-c", f"from site_ import cache; cache.set('price', {value}, None)")
        assert command.wait() == 0, command.output

    directory = programs.directory
    (directory / "site_.py").write_text(SITE)
    (directory / "tasks.py").write_text(TASKS)
    messages: list[object] = []
    app.subscribe("starling-cache.django", on_gap=None)(lambda event: messages.append(event.value))
    with app:
        set_price(1)
        server = programs.python(*command.split())
        until(lambda: price() == "1")
        until(has_kept_a_copy)
        set_price(2)
        until(lambda: price() == "2" and messages.count([digest(":1:price")]) == 2)
    assert "forked" not in server.output


@pytest.mark.variant
@both_backends
def test_processes_agree_after_concurrent_writes(cache: Any, programs: Programs) -> None:
    is_redis = "redis" in caches.settings["shared"]["BACKEND"]
    site = SITE.replace("CACHES=CACHES", f"CACHES=CACHES | {{'shared': {caches.settings['shared']}}}")
    (programs.directory / "site_.py").write_text(site)
    caches["shared"].set("count", 0, None)
    work = """
        from site_ import cache
        print("ready")
        input()
        for n in range(100):
            cache.set("last", (os.getpid(), n), None if n % 2 else 600)
            cache.incr("count")
            cache.get_many(["last", "count"])
        print("written")
        while input() == "":
            print("read", cache.get_many(["last", "count"]))
    """
    workers = [programs.code(work) for _ in range(3)]
    for worker in workers:
        worker.expect("ready")
    for worker in workers:
        worker.proceed()
    for worker in workers:
        worker.expect("written")
    stored = {key: caches["shared"].get(key) for key in ("last", "count")}
    assert stored["count"] == 300 or not is_redis  # the database cache loses increments itself

    def read(worker: Program) -> object:
        worker.proceed()
        return ast.literal_eval(worker.expect("read {").removeprefix("read "))

    until(lambda: all(read(worker) == stored for worker in workers))
