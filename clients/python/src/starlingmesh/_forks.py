"""The threads of the library. They end before a fork, and the parent starts them again after it.

A child can inherit a lock that another thread holds, so Python warns of a fork in a process with several threads. The
connections stay open meanwhile. If the application has threads of its own, a pause would not help, so there is none.
Nor is there one with gevent or eventlet: a greenlet is no thread, and their event loops cannot move to another one.
"""

import asyncio
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress

from ._green import NativeLock, is_eventlet, is_gevent, original

log = logging.getLogger("starlingmesh")

PAUSE_TIMEOUT = 1
"""How many seconds a fork waits for running handlers and subscriptions. It then proceeds, and Python warns."""

RETRY_AFTER = 10
"""For how many seconds after such a timeout forks do not wait, so that a slow handler does not delay each worker."""


class Thread:
    """A daemon thread that pauses for a fork.

    work    runs in the thread. It must return soon after `pausing` is set: True if it is to be called again.
    wake    makes `work` look at `pausing`
    early   it pauses before the others, because its work can wait for them
    native  it is a real thread also with gevent and eventlet
    """

    def __init__(
        self,
        name: str,
        work: Callable[[Thread], bool],
        wake: Callable[[], object],
        *,
        early: bool = False,
        native: bool = False,
    ) -> None:
        self.name, self.wake, self.early = name, wake, early
        self.pausing = False
        self.ident: int | None = None
        self._work, self._native = work, native
        self._thread: threading.Thread | None = None
        self._native_id = 0
        self._mask: Iterable[int] | None = None  # the blocked signals, which a thread otherwise gets from its creator

    def start(self) -> None:
        """Start now, or after the fork that is in progress."""
        if is_gevent() or is_eventlet():
            if self._native:
                original("_thread", "start_new_thread")(self._work, (self,))
            else:
                self._thread = threading.Thread(target=self._work, args=(self,), name=self.name, daemon=True)
                self._thread.start()
            return
        threads = _own_threads()
        with threads.lock:
            if threads.pausing:
                self._postpone(threads)
            else:
                self._launch(threads)

    def join(self, timeout: float | None = None) -> None:
        if self._thread:
            self._thread.join(timeout)

    def resume(self, threads: _Threads) -> None:
        with threads.lock:
            self._launch(threads)

    def is_gone(self) -> bool:
        """Return whether the thread has ended. Linux still counts it for a moment after Python has joined it."""
        return not (self._thread and self._thread.is_alive()) and not os.path.exists(
            f"/proc/self/task/{self._native_id}"
        )

    def _launch(self, threads: _Threads) -> None:
        threads.forget_ended()
        self.pausing = False
        self._thread = threading.Thread(target=self._run, args=(threads,), name=self.name, daemon=True)
        self._thread.start()
        self.ident = self._thread.ident
        threads.running.add(self)

    def _postpone(self, threads: _Threads) -> None:
        self._mask = signal.pthread_sigmask(signal.SIG_BLOCK, ())
        threads.paused.append(self)

    def _run(self, threads: _Threads) -> None:
        self._native_id = threading.get_native_id()
        if self._mask is not None:
            signal.pthread_sigmask(signal.SIG_SETMASK, self._mask)
        while self._work(self):
            with threads.lock:
                if self.pausing:  # otherwise the fork has not waited
                    return self._postpone(threads)
        self._work, self.wake = (lambda _: False), (lambda: None)  # the list of threads must not keep an app alive


class LoopThread(Thread):
    """Runs an event loop until stop(), and closes it. `create` runs in the thread, and returns None if it fails."""

    def __init__(
        self, name: str, create: Callable[[], asyncio.AbstractEventLoop | None], *, native: bool = False
    ) -> None:
        super().__init__(name, self._run_loop, self._wake_loop, native=native)
        self._create = create
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stopped = self._drains = False

    def stop(self, drain: bool = False) -> None:
        """End the loop, with `drain` after its tasks. Only the loop itself can call it."""
        self._interrupt()
        self._stopped, self._drains = True, drain

    def resume(self, threads: _Threads) -> None:
        """Wait until the loop runs, because an app refuses calls until then."""
        super().resume(threads)
        if loop := self._loop:
            _wait(lambda: loop.is_running() or loop.is_closed(), time.monotonic() + PAUSE_TIMEOUT)

    def _interrupt(self) -> None:
        if self._loop and not self._stopped:
            self._loop.stop()

    def _wake_loop(self) -> None:
        if self._loop:
            with suppress(RuntimeError):  # it is closed
                self._loop.call_soon_threadsafe(self._interrupt)

    def _run_loop(self, _: Thread) -> bool:
        self._loop = loop = self._loop or self._create()
        if not loop:
            return False
        if not self.pausing:
            loop.run_forever()
        if not self._stopped:
            return True
        if self._drains and (tasks := asyncio.all_tasks(loop)):
            loop.run_until_complete(asyncio.wait(tasks))
        loop.close()
        return False


class _Threads:
    """The threads of one process."""

    def __init__(self) -> None:
        self.lock = NativeLock()  # guards the rest
        self.running: set[Thread] = set()
        self.paused: list[Thread] = []
        self.pausing = False
        self._retry_at = 0.0

    def forget_ended(self) -> None:
        self.running = {thread for thread in self.running if not thread.is_gone()}

    def pause(self) -> None:
        if not self.running or is_gevent() or is_eventlet():
            return
        with self.lock:
            self.forget_ended()
            others = sys._current_frames().keys() - {thread.ident for thread in self.running}
            if others != {threading.get_ident()} or time.monotonic() < self._retry_at:
                return
            self.pausing, running = True, list(self.running)
        deadline = time.monotonic() + PAUSE_TIMEOUT
        if not (_end([thread for thread in running if thread.early], deadline) and _end(running, deadline)):
            self._retry_at = time.monotonic() + RETRY_AFTER

    def resume(self) -> None:
        if not self.pausing:
            return
        # No signal handler may interrupt this, and a new thread must not get a signal that it has blocked.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            with self.lock:
                self.pausing = False
                for thread in self.running:
                    thread.pausing = False
                paused, self.paused = self.paused, []
            for thread in paused:
                self._restart(thread)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _restart(self, thread: Thread) -> None:
        try:
            thread.resume(self)
        except RuntimeError as error:
            log.error("cannot start the thread %s after a fork; its work waits for the next: %s", thread.name, error)
            self.paused.append(thread)


def _end(threads: list[Thread], deadline: float) -> bool:
    for thread in threads:
        thread.pausing = True
        thread.wake()
    return all(_wait(thread.is_gone, deadline) for thread in threads)


def _wait(condition: Callable[[], bool], deadline: float) -> bool:
    """Poll, because the kernel does not report the end of a thread."""
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.0002)
    return True


_threads: dict[int, _Threads] = {}  # by process ID, because uWSGI forks without Python's hooks


def _own_threads() -> _Threads:
    return _threads.get(os.getpid()) or _threads.setdefault(os.getpid(), _Threads())


os.register_at_fork(
    before=lambda: _own_threads().pause(),
    after_in_parent=lambda: _own_threads().resume(),
    after_in_child=_threads.clear,
)
