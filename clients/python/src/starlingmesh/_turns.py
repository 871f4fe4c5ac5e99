"""Which one-way messages must wait for a running ordered handler."""

from collections.abc import Callable
from typing import Any

from ._types import Request

Keys = tuple[tuple[str, str], ...]
"""Requests that share a key run one after the other."""


class Turns:
    """All sessions of an app share it, because a handler can outlast its session."""

    def __init__(self, is_ordered: Callable[[str], bool] = lambda method: False) -> None:
        self.taken: set[tuple[str, str]] = set()  # the keys of the running requests
        self._is_ordered = is_ordered
        self._running: dict[Request, Keys] = {}

    def keys(self, frame: Any) -> Keys:
        """Return the keys of the requests in a frame. They have none unless they are ordered."""
        if not frame.one_way or not self._is_ordered(frame.method):
            return ()
        # The ID of a sender changes when its sidecar restarts, and the first messages of a member can lack its name.
        return (frame.method, frame.caller_id), (frame.method, frame.caller)

    def begin(self, request: Request, keys: Keys) -> None:
        self._running[request] = keys
        self.taken.update(keys)

    def end(self, request: Request) -> None:
        self.taken.difference_update(self._running.pop(request, ()))
