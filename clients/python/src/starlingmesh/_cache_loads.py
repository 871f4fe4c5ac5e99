"""The loads of caches, and which of them wait for each other."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from ._cache_drops import BOUND

OWN_KEY = "a load of the cache asks for its own key"


class Load[V]:
    value: V  # set after a success
    error: Exception | None = None
    size = 1  # what it counts for maxsize

    def __init__(self, began: float, expires: float, work: Any) -> None:
        self.expires, self.expires_in_doubt = expires, min(expires, began + BOUND)
        self.work = work  # what other callers wait for
        self.needs: list[Load[Any]] = []  # the loads for which it waits, also those of other caches

    def includes(self, other: Load[Any]) -> bool:
        """Return whether it is the other load, or waits for it, however indirectly."""
        found: list[Load[Any]] = [self]
        seen = set()
        while found:
            if (load := found.pop()) not in seen:
                seen.add(load)
                found += load.needs
        return other in seen


OWN_LOAD: ContextVar[Load[Any] | None] = ContextVar("starlingmesh_load", default=None)
"""The load for which the code runs."""


@contextmanager
def waiting_for(load: Load[Any]) -> Iterator[None]:
    """Raise a RecursionError if the caller is a load that would wait for itself."""
    if not (caller := OWN_LOAD.get()):
        yield
        return
    caller.needs.append(load)  # before the search, so that one of two threads finds their circle
    try:
        if load.includes(caller):
            raise RecursionError(OWN_KEY)
        yield
    finally:
        caller.needs.remove(load)
