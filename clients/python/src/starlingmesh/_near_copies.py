"""The one cache in which a process keeps the copies of all its NearCache aliases, and the app that connects it."""

import os
import threading

from ._cache_django import DjangoCache
from ._engine import Engine
from ._engine_threads import finish_with_uvicorn
from ._threads import App

TTL, BYTES_MAX = 300, 64 << 20
DIGEST = 64  # characters


class Copies(DjangoCache[bytes]):
    """A key is the published digest, followed by the source of the value, because two can have the same digest."""

    def _reset(self) -> None:
        super()._reset()
        self.sources: set[str] = set()

    def _published(self, key: str) -> str:
        return key[:DIGEST]

    def _forget(self, key: str) -> None:
        for source in tuple(self.sources):
            self._remove(key + source)


def connect() -> Engine:
    """Start the app at the first use in each process. A worker that is forked afterwards starts its own."""
    _app._engine.check()
    if not _app._engine.running:
        with _locks.setdefault(os.getpid(), threading.RLock()):
            if not _app._engine.running:
                finish_with_uvicorn()
                _app.start(required=False)
    return _app._engine


_locks: dict[int, threading.RLock] = {}  # by process ID, because a fork can inherit a held one
_app = App("django-cache")
_app._engine.registry.is_per_process = True
copies = _app._add_cache(Copies(connect, "django", None, TTL, BYTES_MAX))
