"""A cache of starlingmesh.django.App shows other threads only what transactions have committed."""

from collections.abc import Iterator
from contextlib import nullcontext, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import pytest
from django.db import connection, connections, transaction
from django_site import configured, in_thread, sql

import starlingmesh.django
from starlingmesh import Cache
from starlingmesh._transactions import Transaction


@pytest.fixture
def prices(directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cache[int]]:
    """A cache with a lease, whose invalidations stay in _unsent."""
    with configured(directory, monkeypatch):
        in_thread(sql, "create table prices as select 'apple' as item, 100 as price")
        app = starlingmesh.django.App()
        cache = app.cache("prices", lambda item: int(sql("select price from prices where item = %s", item)), maxsize=10)
        cache._ready, cache._leased_until = lambda: app._engine, float("inf")
        yield cache


def set_price(price: int) -> None:
    sql("update prices set price = %s", price)


def life(cache: Cache[int]) -> int | None:
    """Return the seconds for which other threads get the entry."""
    entry = cache._hit("apple")
    return round(entry.expires - entry.expires_in_doubt + 5) if entry else None


@pytest.mark.parametrize(("isolation", "seconds"), [("read committed", 300), ("repeatable read", 5), (None, 5)])
def test_a_value_is_shared_at_the_commit(prices: Cache[int], isolation: str | None, seconds: int) -> None:
    connection.isolation_level = isolation  # as with MySQL
    with transaction.atomic():
        set_price(1)
        assert (prices.get("apple"), prices.get("apple"), prices.loads, life(prices)) == (1, 1, 1, None)
        assert not connection.run_on_commit, "users count these in their tests"
    assert (in_thread(prices.get, "apple"), prices.loads, life(prices)) == (1, 1, seconds)


def test_another_thread_neither_gets_nor_awaits_a_load_of_a_transaction(prices: Cache[int]) -> None:
    def load(_: str) -> int:
        assert in_thread(prices.get, "apple") == 100
        return 1

    with transaction.atomic():
        assert (prices.get("apple", load), in_thread(prices.get, "apple")) == (1, 100)


def test_transactions_that_overlap_still_fill_the_cache(prices: Cache[int]) -> None:
    def read_and_roll_back() -> None:
        with transaction.atomic():
            assert prices.get("apple") == 100
            transaction.set_rollback(True)

    with transaction.atomic():
        set_price(1)
        prices.get("apple")
        in_thread(read_and_roll_back)
    assert (in_thread(prices.get, "apple"), prices.loads) == (1, 2)


@pytest.mark.parametrize("end", ["rollback", "close", "savepoint", "block", "other database"])
def test_a_rollback_discards_a_value(prices: Cache[int], end: str) -> None:
    with transaction.atomic():
        savepoint = transaction.savepoint_create()
        with suppress(ZeroDivisionError), transaction.atomic("other" if end == "other database" else "default"):
            set_price(100 if end == "other database" else 1)
            prices.get("apple")
            if end in ("block", "other database"):
                raise ZeroDivisionError
        if end == "savepoint":
            transaction.savepoint_rollback(savepoint)
        elif end == "close":
            connection.close()
        elif end == "rollback":
            transaction.set_rollback(True)
    assert not prices._entries
    assert (prices.get("apple"), in_thread(prices.get, "apple")) == (100, 100)


def test_a_value_waits_for_all_transactions_of_its_thread(prices: Cache[int]) -> None:
    with transaction.atomic():
        with transaction.atomic("other"):
            prices.get("apple")
        assert not life(prices)
    assert life(prices)


@pytest.mark.parametrize("how", ["message", "gap", "hook"])
def test_an_invalidation_discards_a_value(prices: Cache[int], how: str) -> None:
    seen = []
    with transaction.atomic():
        prices.get("apple")
        if how == "hook":
            transaction.on_commit(lambda: seen.append(life(prices)))
            transaction.on_commit(lambda: prices.invalidate("apple"))
        else:
            prices._drop("apple") if how == "message" else prices._flush()
    assert not life(prices)
    assert not any(seen)


def test_a_value_is_shared_after_the_hooks(prices: Cache[int]) -> None:
    with transaction.atomic():
        prices.get("apple")
        transaction.on_commit(lambda: None)
    assert life(prices)


def test_an_invalidation_is_repeated_at_each_commit_even_if_a_hook_fails(prices: Cache[int]) -> None:
    def sent() -> set[str | None]:
        keys, prices._unsent = prices._unsent, set()
        return keys

    with suppress(ZeroDivisionError), transaction.atomic():
        transaction.on_commit(lambda: 1 / 0)
        with transaction.atomic("other"):
            prices.invalidate("apple")
            assert sent() == {"apple"}
        assert sent() == {"apple"}
    assert sent() == {"apple"}
    with transaction.atomic():
        pass
    assert not sent()


@pytest.mark.parametrize("commits", [True, False])
def test_a_transaction_reads_its_own_write_although_others_read_too(prices: Cache[int], commits: bool) -> None:
    with transaction.atomic():
        set_price(1)
        prices.invalidate("apple")
        assert (in_thread(prices.get, "apple"), prices.get("apple"), in_thread(prices.get, "apple")) == (100, 1, 100)
        transaction.set_rollback(not commits)
    assert in_thread(prices.get, "apple") == (1 if commits else 100)
    assert life(prices)


@pytest.mark.parametrize("is_setting", [True, False])
def test_it_follows_transactions_without_autocommit(prices: Cache[int], is_setting: bool) -> None:
    if is_setting:
        for database in connections.settings.values():
            database["AUTOCOMMIT"] = False
    else:
        transaction.set_autocommit(False)
    prices.get("apple")
    assert not life(prices)
    transaction.commit()
    assert life(prices)
    set_price(1)
    prices.invalidate("apple")
    prices._unsent.clear()
    transaction.commit()
    assert prices._unsent == {"apple"}
    set_price(2)
    assert prices.get("apple") == 2
    transaction.rollback()
    assert prices.get("apple") == 1


def test_a_long_transaction_stays_within_the_limits(prices: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(starlingmesh._cache, "KEYS_MAX", 10)
    with transaction.atomic():
        for n in range(50):
            prices.get(n, int)
        assert len(prices._entries) == len(connection.starlingmesh_transaction.reads) == 10
        for n in range(50):
            prices.invalidate(n)
        assert list(prices._written.values()) == [{None}]


def test_a_load_in_a_transaction_cannot_ask_for_its_own_key(prices: Cache[int]) -> None:
    def load(key: str) -> int:
        return prices.get(key, load)

    with transaction.atomic(), pytest.raises(RecursionError, match="its own key"):
        prices.get("apple", load)


@pytest.mark.parametrize(
    ("status", "level", "calls"),
    [(2, "read committed", ["committed"]), (2, "serializable", ["limit", "committed"]), (3, "", ["discard"])],
)
def test_postgresql_is_asked_for_its_isolation(status: int, level: str, calls: list[str]) -> None:
    database: Any = MagicMock(vendor="postgresql", in_atomic_block=False, run_on_commit=[])
    database.wrap_database_errors, database.connection.info = nullcontext(), SimpleNamespace(transaction_status=status)
    database.connection.cursor().__enter__().fetchone.return_value = [level]
    Transaction(database).reads.add(read := MagicMock())
    database.commit()
    assert [name for name, *_ in read.method_calls] == calls
