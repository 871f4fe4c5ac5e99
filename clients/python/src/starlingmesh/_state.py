"""The state that all nodes share: entries, copies of buckets, and roles. App and aio.App have this part in common."""

import time
from abc import ABC, abstractmethod
from collections.abc import ItemsView, Iterator, KeysView, Mapping, ValuesView
from typing import TYPE_CHECKING, Any, Literal, Protocol

from ._calls import Ask, Plan, duration, payload
from ._schema import message
from ._types import Conflict, Entry, Error, Payload

if TYPE_CHECKING:
    import asyncio
    import threading

    from ._base import Base, Link

    Event = asyncio.Event | threading.Event


Policy = Literal["lww", "siblings"]


class Timer(Protocol):
    """A function that is called later."""

    def cancel(self) -> None: ...


def put(bucket: str, key: str, value: object, policy: str, replaces: Entry | None, keep: float) -> Plan[None]:
    entry = message("PutEntryRequest")(bucket=bucket, key=key, value=_content(value), policy=policy, keep=_expiry(keep))
    entry.context = replaces.context if replaces else ""
    yield Ask("put_entry", entry, 5)


def hold(app: "Base", bucket: str, key: str, value: object) -> Plan[None]:
    request = message("HoldEntryRequest")(bucket=bucket, key=key, value=_content(value))
    with app._sending:
        before = app._held.get((bucket, key))
        app._held[bucket, key] = request
    try:
        yield from _repeated("hold_entry", request)
    except Error as error:
        with app._sending:
            if error.executed == "no" and app._held.get((bucket, key)) is request:
                del app._held[bucket, key]
                if before:
                    app._held[bucket, key] = before
        raise


def add(bucket: str, key: str, number: int, keep: float) -> Plan[int]:
    request = message("AddToEntryRequest")(bucket=bucket, key=key, add=number, keep=_expiry(keep))
    done = yield Ask("add_to_entry", request, 5)
    return int(done.add_to_entry.sum)


def _content(value: object) -> dict[str, Any]:
    sent = Payload.of(value)
    return {"data": sent.data, "content_type": sent.content_type}


def _expiry(keep: float) -> str:
    return duration(keep) if keep else ""


def delete(app: "Base", bucket: str, key: str) -> Plan[None]:
    with app._sending:
        app._held.pop((bucket, key), None)
    yield from _repeated("delete_entry", message("DeleteEntryRequest")(bucket=bucket, key=key))


def entries(bucket: str, prefix: str) -> Plan[list[Entry]]:
    done = yield from _repeated("list_entries", message("ListEntriesRequest")(bucket=bucket, prefix=prefix))
    return [_entry(e) for e in done.list_entries.entries]


def conflicts(bucket: str) -> Plan[list[Conflict]]:
    done = yield from _repeated("list_conflicts", message("ListConflictsRequest")(bucket=bucket))
    return [
        Conflict(
            c.bucket,
            c.key,
            c.policy,
            [Entry(c.key, v.node, payload(v.value), v.node_id) for v in c.values],
            c.both_sides,
        )
        for c in done.list_conflicts.conflicts
    ]


def _repeated(kind: str, request: Any) -> Plan[Any]:
    """Make a call that can run twice, and repeat it if the connection is lost."""
    deadline = time.monotonic() + 5
    while True:
        try:
            return (yield Ask(kind, request, deadline - time.monotonic()))
        except Error as error:
            if error.code != "CONNECTION_LOST":
                raise


def _entry(e: Any) -> Entry:
    return Entry(e.key, e.node, payload(e.value), e.node_id, e.context)


class Following(ABC):
    """A call that stays open. The app starts it again after each reconnection."""

    def __init__(self, app: "Base", kind: str, request: Any) -> None:
        self._app = app
        self._ask = Ask(kind, request, 0)
        self._started: tuple[Link, int] | None = None
        self._begun = app._new_event()  # set when there is a first result, or an error
        self._error: Error | None = None  # why the call has ended

    def _begin(self) -> None:
        with self._app._sending:
            self._app._following.add(self)
            if self._app._link:
                self._start(self._app._link)

    def _start(self, link: "Link") -> None:
        try:
            call, data = link.session.start(self._ask, 0, self._received)
        except Error as error:  # the sidecar is too old
            return self._received(error)
        self._started = link, call
        link.write(data)

    def _received(self, response: Any) -> None:
        if not isinstance(response, Error):
            return self._update(response)
        if response.code != "CONNECTION_LOST":
            self._error = response  # before a loop over changes wakes up
            self._app._following.discard(self)
        self._interrupted()
        if self._error:
            self._begun.set()

    def close(self) -> None:
        """End the call."""
        self._app._following.discard(self)
        if self._started:
            link, call = self._started
            if data := link.session.cancel(call):
                link.write(data)

    @abstractmethod
    def _update(self, response: Any) -> None: ...

    @abstractmethod
    def _interrupted(self) -> None:
        """There will be no updates until the app has connected again."""


class Mirror(Following, Mapping[str, list[Entry]]):
    """A copy of a bucket in this process, as a mapping from each key to the entries of all nodes.

    Reading it needs no request. While there is no connection to the sidecar, it keeps the last entries. close() ends
    the updates.
    """

    def __init__(self, app: "Base", bucket: str) -> None:
        super().__init__(app, "watch_entries", message("WatchEntriesRequest")(bucket=bucket))
        self._entries: dict[str, list[Entry]] = {}  # never changed, but replaced
        self.lost: Mapping[str, list[Entry]] = {}
        """With the policy lww, the values that have lost against one that was written at the same time, by key.

        Those of this node have the node_id of app.node. One with the value None can be a deletion. The next write of
        the key removes them.
        """
        self._missing: set[str] = set()  # keys that a complete list, which arrives in parts, does not have yet
        self._watches: list[Watch] = []

    def __getitem__(self, key: str) -> list[Entry]:
        return self._entries[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)

    def keys(self) -> KeysView[str]:
        return self._entries.keys()

    def values(self) -> ValuesView[list[Entry]]:
        return self._entries.values()

    def items(self) -> ItemsView[str, list[Entry]]:
        return self._entries.items()

    def value(self, key: str, default: Any = None) -> Any:
        """Return the value of a setting or a counter. If the key has several entries, it is that of the first one."""
        return self._entries[key][0].value if key in self._entries else default

    def __hash__(self) -> int:
        return id(self)

    def __eq__(self, other: object) -> bool:
        return self is other

    def __repr__(self) -> str:
        return repr(self._entries)

    def close(self) -> None:
        """End the updates, and all loops over changes()."""
        super().close()
        self._error = self._error or Error("NOT_RUNNING", "the copy was closed")
        self._interrupted()

    def _update(self, response: Any) -> None:
        update = response.entries
        changed = {c.key: c for c in update.changes}
        if update.reset:
            self._missing = {*self._entries, *self.lost}
        self._missing -= changed.keys()
        if not update.more:
            changed.update((key, message("KeyChange")()) for key in self._missing)
            self._missing = set()
        self.lost = _replace(self.lost, {key: c.lost for key, c in changed.items()})
        self._entries = _replace(self._entries, {key: c.entries for key, c in changed.items()})
        for watch in list(self._watches):
            watch.add(changed)
        if not update.more:
            self._begun.set()

    def _interrupted(self) -> None:
        for watch in list(self._watches):
            watch.changed.set()  # it may have ended


def _replace(old: Mapping[str, list[Entry]], changed: Mapping[str, Any]) -> dict[str, list[Entry]]:
    """Return the entries with the present ones of the keys that have changed."""
    new = {**old, **{key: [_entry(e) for e in found] for key, found in changed.items()}}
    return {key: found for key, found in new.items() if found}


class Watch:
    """A loop over the changes of a copy. A key that changes often is stored once, so a slow loop needs no queue."""

    def __init__(self, mirror: Mirror, changed: "Event") -> None:
        self.changed = changed
        self._keys: dict[str, None] = {}
        mirror._watches.append(self)
        self.add(mirror)

    def add(self, keys: Mapping[str, Any]) -> None:
        for key in keys:
            self._keys[key] = None
        self.changed.set()

    def take(self) -> Iterator[str]:
        self.changed.clear()
        for key in sorted(self._keys.copy()):
            del self._keys[key]  # before the application reads the entries
            yield key


class Role(Following):
    """A role that one application in the cluster has at a time."""

    def __init__(self, app: "Base", name: str, majority: bool) -> None:
        super().__init__(app, "lead", message("LeadRequest")(name=name, majority=majority))
        self.lost = app._new_event()
        """Set when this application has lost the role."""
        self._expiry: Timer | None = None

    def _update(self, response: Any) -> None:
        if self._expiry:
            self._expiry.cancel()
        if not response.lead.leading:
            return self._interrupted()
        self._begun.set()  # before the timer starts, because _interrupted ignores a role that has not begun
        if valid := response.lead.valid_seconds:  # without another response, the sidecar hangs
            self._expiry = self._app._call_later(valid, self._interrupted)

    def close(self) -> None:
        if self._expiry:
            self._expiry.cancel()
        super().close()

    def _interrupted(self) -> None:
        if self._begun.is_set() and not self.lost.is_set():
            self.lost.set()
            self.close()
