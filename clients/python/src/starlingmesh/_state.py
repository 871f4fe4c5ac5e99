"""The plans for the entries that all nodes share."""

import math
import time
from typing import Any, Literal

from ._calls import Ask, Plan, duration
from ._engine import Engine
from ._options import check_types, names_options
from ._read import if_usable, payload
from ._schema import message
from ._types import Conflict, Conflicts, Entries, Entry, Error, Payload

Policy = Literal["lww", "siblings"]

TIMEOUT = 5
"""How many seconds a read or a write waits for the sidecar by default."""


class Held:
    """A value that was added to the entries that the engine writes at each connection."""

    @names_options
    def __init__(self, engine: Engine, bucket: str, key: str, value: object) -> None:
        self._engine = engine
        self._id = (bucket, key)
        self.request = message("HoldEntryRequest")(bucket=bucket, key=key, value=_content(value))
        with engine.lock:
            self._before = engine.held.get(self._id)
            engine.held[self._id] = self.request

    @property
    def is_current(self) -> bool:
        """Whether no later hold() or delete() has replaced it."""
        return self._engine.held.get(self._id) is self.request

    def undo(self) -> None:
        """Return to the value before it."""
        with self._engine.lock:
            if not self.is_current:
                return
            del self._engine.held[self._id]
            if self._before:
                self._engine.held[self._id] = self._before


@names_options
def put(
    bucket: str, key: str, value: object, policy: str, replaces: Entry | None, keep: float, timeout: float
) -> Plan[None]:
    check_types({"timeout": timeout})  # it is used later
    entry = message("PutEntryRequest")(bucket=bucket, key=key, value=_content(value), policy=policy, keep=_expiry(keep))
    entry.context = replaces.context if replaces else ""
    yield Ask("put_entry", entry, timeout)


def hold(engine: Engine, bucket: str, key: str, value: object) -> Plan[None]:
    entry = Held(engine, bucket, key, value)
    try:
        yield from _repeated("hold_entry", entry.request)
    except Error as error:
        if error.executed == "no":
            entry.undo()
        raise


@names_options
def add(bucket: str, key: str, number: int, keep: float, timeout: float) -> Plan[int]:
    check_types({"timeout": timeout})  # it is used later
    request = message("AddToEntryRequest")(bucket=bucket, key=key, add=number, keep=_expiry(keep))
    done = yield Ask("add_to_entry", request, timeout)
    return int(done.add_to_entry.sum)


def _content(value: object) -> dict[str, Any]:
    sent = Payload.of(value)
    return {"data": sent.data, "content_type": sent.content_type}


def _expiry(keep: float) -> str:
    return duration(keep) if keep and keep != math.inf else ""


@names_options
def delete(engine: Engine, bucket: str, key: str, timeout: float) -> Plan[None]:
    check_types({"timeout": timeout})  # before the key is released
    with engine.lock:
        engine.held.pop((bucket, key), None)
    yield from _repeated("delete_entry", message("DeleteEntryRequest")(bucket=bucket, key=key), timeout)


@names_options
def entries(bucket: str, prefix: str) -> Plan[Entries]:
    done = yield from _repeated("list_entries", message("ListEntriesRequest")(bucket=bucket, prefix=prefix))
    found = Entries(read_entry(e) for e in done.list_entries.entries)
    found.incomplete = done.list_entries.incomplete
    return if_usable(found, found.incomplete)


@names_options
def conflicts(bucket: str) -> Plan[Conflicts]:
    done = yield from _repeated("list_conflicts", message("ListConflictsRequest")(bucket=bucket))
    found = Conflicts(
        Conflict(
            c.bucket,
            c.key,
            c.policy,
            [Entry(c.key, v.node, payload(v.value), v.node_id) for v in c.values],
            c.both_sides,
        )
        for c in done.list_conflicts.conflicts
    )
    found.incomplete = done.list_conflicts.incomplete
    return if_usable(found, found.incomplete)


def _repeated(kind: str, request: Any, timeout: float = TIMEOUT) -> Plan[Any]:
    """Make a call that can run twice, and repeat it if the connection is lost."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            return (yield Ask(kind, request, deadline - time.monotonic()))
        except Error as error:
            if error.code != "CONNECTION_LOST":
                raise


def read_entry(e: Any) -> Entry:
    return Entry(e.key, e.node, payload(e.value), e.node_id, e.context)
