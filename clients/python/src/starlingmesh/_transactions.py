"""Tells the caches when Django's transactions end.

on_commit is not enough. It refuses connections without autocommit, reports no rollback, and skips a hook if an earlier
one fails. So a connection gets wrappers around its methods when a cache is first used in one of its transactions.
"""

import weakref
from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from django.db import connections

from ._cache_drops import BOUND

IDLE, FAILED = 0, 3
"""States of a transaction in PostgreSQL's client library."""


class Read(Protocol):
    """A value that was loaded in a transaction."""

    def limit(self, seconds: float) -> None: ...
    def committed(self, transaction: Transaction) -> None: ...
    def discard(self) -> None: ...


class Writer(Protocol):
    """A cache with keys that were invalidated in a transaction."""

    def _transaction_ended(self, transaction: Transaction, may_have_committed: bool) -> None: ...


class Transaction:
    """The present transaction of a connection, and then its next one."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self.reads: weakref.WeakSet[Read] = weakref.WeakSet()  # the caches limit them
        self.writers: set[Writer] = set()
        connection.commit = partial(self._commit, connection.commit)
        connection.rollback = partial(self._abort, connection.rollback)
        connection.close = partial(self._abort, connection.close)
        connection.savepoint_rollback = partial(self._undo_part, connection.savepoint_rollback)

    @property
    def is_open(self) -> bool:
        return self._connection.connection is not None and not self._connection.autocommit

    def _commit(self, commit: Callable[[], None]) -> None:
        connection = self._connection
        if connection.in_atomic_block:  # Django refuses it
            return commit()
        try:
            isolation = self._isolation() if self.reads else ""
            commit()
        except BaseException:
            self._discard_reads()
            raise
        finally:
            self._end_writes(may_have_committed=True)
        # Hooks can still invalidate the values. Without autocommit, they run at an unknown time.
        if isolation == "failed" or (connection.run_on_commit and not connection.commit_on_exit):
            self._discard_reads()
        reads = list(self.reads)
        self.reads.clear()
        if isolation != "read committed":  # a snapshot can be older than an invalidation that came before the load
            for read in reads:
                read.limit(BOUND)

        def share() -> None:
            for read in reads:
                read.committed(self)

        if reads and connection.run_on_commit:
            connection.run_on_commit.append((set(), share, False))
        else:
            share()

    def _abort(self, abort: Callable[[], None]) -> None:
        self._discard_reads()
        abort()
        self._end_writes(may_have_committed=False)

    def _undo_part(self, rollback: Callable[[str], None], sid: str) -> None:
        self._discard_reads()
        rollback(sid)

    def _discard_reads(self) -> None:
        for read in list(self.reads):
            read.discard()
        self.reads.clear()

    def _end_writes(self, may_have_committed: bool) -> None:
        while self.writers:
            self.writers.pop()._transaction_ended(self, may_have_committed)

    def _isolation(self) -> str:
        """Django does not know PostgreSQL's level, because the server's configuration or a statement can set it."""
        connection = self._connection
        if connection.vendor == "oracle":
            return "read committed"
        if connection.vendor != "postgresql" or connection.connection is None:
            return str(getattr(connection, "isolation_level", ""))
        status = connection.connection.info.transaction_status
        if status in (IDLE, FAILED):  # without a query, there is no snapshot; after an error, COMMIT rolls back
            return "read committed" if status == IDLE else "failed"
        with connection.wrap_database_errors, connection.connection.cursor() as cursor:
            cursor.execute("SHOW transaction_isolation")
            return str(cursor.fetchone()[0])


type Transactions = set[Transaction]


def own_transactions() -> Transactions:
    """Return the open transactions of this thread, and those that its next query would begin."""
    found = set()
    all_autocommit = all(settings.get("AUTOCOMMIT", True) for settings in connections.settings.values())
    for connection in connections.all(initialized_only=all_autocommit):
        is_connected = connection.connection is not None
        if not (connection.autocommit if is_connected else connection.settings_dict["AUTOCOMMIT"]):
            if not hasattr(connection, "starlingmesh_transaction"):
                connection.starlingmesh_transaction = Transaction(connection)
            found.add(connection.starlingmesh_transaction)
    return found
