"""The plans for the entries that all nodes share."""

import math
import time
from typing import Any, Literal

from ._calls import Ask, Plan, duration
from ._engine import Engine
from ._read import if_usable, payload
from ._schema import message
from ._types import Conflict, Conflicts, Entries, Entry, Error, Payload

Policy = Literal["lww", "siblings"]

TIMEOUT = 5
"""How many seconds a read or a write waits for the sidecar."""


def put(bucket: str, key: str, value: object, policy: str, replaces: Entry | None, keep: float) -> Plan[None]:
    entry = message("PutEntryRequest")(bucket=bucket, key=key, value=_content(value), policy=policy, keep=_expiry(keep))
    entry.context = replaces.context if replaces else ""
    yield Ask("put_entry", entry, TIMEOUT)


def hold(engine: Engine, bucket: str, key: str, value: object) -> Plan[None]:
    request = message("HoldEntryRequest")(bucket=bucket, key=key, value=_content(value))
    with engine.lock:
        before = engine.held.get((bucket, key))
        engine.held[bucket, key] = request
    try:
        yield from _repeated("hold_entry", request)
    except Error as error:
        with engine.lock:
            if error.executed == "no" and engine.held.get((bucket, key)) is request:
                del engine.held[bucket, key]
                if before:
                    engine.held[bucket, key] = before
        raise


def add(bucket: str, key: str, number: int, keep: float) -> Plan[int]:
    request = message("AddToEntryRequest")(bucket=bucket, key=key, add=number, keep=_expiry(keep))
    done = yield Ask("add_to_entry", request, TIMEOUT)
    return int(done.add_to_entry.sum)


def _content(value: object) -> dict[str, Any]:
    sent = Payload.of(value)
    return {"data": sent.data, "content_type": sent.content_type}


def _expiry(keep: float) -> str:
    return duration(keep) if keep and keep != math.inf else ""


def delete(engine: Engine, bucket: str, key: str) -> Plan[None]:
    with engine.lock:
        engine.held.pop((bucket, key), None)
    yield from _repeated("delete_entry", message("DeleteEntryRequest")(bucket=bucket, key=key))


def entries(bucket: str, prefix: str) -> Plan[Entries]:
    done = yield from _repeated("list_entries", message("ListEntriesRequest")(bucket=bucket, prefix=prefix))
    found = Entries(read_entry(e) for e in done.list_entries.entries)
    found.incomplete = done.list_entries.incomplete
    return if_usable(found, found.incomplete)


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


def _repeated(kind: str, request: Any) -> Plan[Any]:
    """Make a call that can run twice, and repeat it if the connection is lost."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return (yield Ask(kind, request, deadline - time.monotonic()))
        except Error as error:
            if error.code != "CONNECTION_LOST":
                raise


def read_entry(e: Any) -> Entry:
    return Entry(e.key, e.node, payload(e.value), e.node_id, e.context)
