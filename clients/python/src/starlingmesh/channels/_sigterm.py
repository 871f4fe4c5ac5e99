"""Delays SIGTERM until the layers of a process have handed over their messages.

atexit is not enough: runworker has no handler for the signal, and Uvicorn raises it again after its shutdown.
"""

import asyncio
import os
import signal
import weakref
from contextlib import suppress
from types import FrameType
from typing import Any, Protocol

from ._loop import Future

MISSED_AFTER = 0.5
"""After this many seconds, a repeated signal that the main thread has not handled is sent once more."""


class Leaver(Protocol):
    def leave(self) -> Future[None] | None:
        """Begin to hand over, or return None if there is nothing to do. It must neither block nor take a lock."""


leavers: "weakref.WeakSet[Leaver]" = weakref.WeakSet()


def watch() -> bool:
    """Put a handler before the current one. Return False if the caller is not the main thread, which alone can."""
    previous = signal.getsignal(signal.SIGTERM)
    if isinstance(previous, _Handler) or previous in (None, signal.SIG_IGN) or _belongs_to_a_loop(previous):
        return True
    with suppress(ValueError):
        signal.signal(signal.SIGTERM, _Handler(previous))
        return True
    return False


def _belongs_to_a_loop(handler: object) -> bool:
    """An event loop learns of a signal through a pipe, so it cannot be delayed. Its process exits normally."""
    is_asyncio = getattr(handler, "__module__", "") == "asyncio.unix_events"
    return is_asyncio or isinstance(getattr(handler, "__self__", None), asyncio.AbstractEventLoop)


class _Handler:
    """It never waits, because the interrupted code can hold a lock. Instead, the signal is sent again later."""

    def __init__(self, previous: Any) -> None:
        self.previous = previous
        self._delayed: list[Future[None]] = []

    def __call__(self, number: int, frame: FrameType | None) -> None:
        futures = [] if self._delayed else [future for leaver in list(leavers) if (future := leaver.leave())]
        is_first = signal.getsignal(number) is self  # otherwise a later handler calls this one, and decides
        self._delayed = futures if is_first else []
        if self._delayed:
            self._repeat_after(futures, 0)
        elif callable(self.previous):
            self.previous(number, frame)
        elif is_first:
            signal.signal(number, signal.SIG_DFL)
            os.kill(os.getpid(), number)

    def _repeat_after(self, futures: list[Future[None]], done: int) -> None:
        if done < len(futures):
            futures[done].add_done_callback(lambda _: self._repeat_after(futures, done + 1))
        elif self._delayed is futures:  # otherwise a second SIGTERM has passed
            os.kill(os.getpid(), signal.SIGTERM)
            # The main thread misses a signal that arrives just before it blocks, until something else wakes it.
            if loop := asyncio._get_running_loop():
                loop.call_soon_threadsafe(loop.call_later, MISSED_AFTER, self._repeat_if_missed, futures)

    def _repeat_if_missed(self, futures: list[Future[None]]) -> None:
        is_first = signal.getsignal(signal.SIGTERM) is self
        if is_first:  # otherwise another handler has got it
            self._repeat_after(futures, len(futures))


def _forked() -> None:
    """A child has no messages, and must end at once even if it is blocked outside of Python."""
    if isinstance(handler := signal.getsignal(signal.SIGTERM), _Handler):
        with suppress(ValueError):  # with greenlets, the caller may not count as the main thread
            signal.signal(signal.SIGTERM, handler.previous)


os.register_at_fork(after_in_child=_forked)
