"""The cache for asyncio."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator

from ._cache import BaseCache, Loader, key_text
from ._cache_loads import OWN_LOAD, Load, waiting_for

_tasks: set[asyncio.Task[None]] = set()  # the loop keeps no reference to a load whose callers have given up


class _Turn:
    """Lets the other tasks run if it is awaited. Unlike a coroutine, it need not be."""

    def __await__(self) -> Generator[None]:
        yield


class Cache[V](BaseCache[V]):
    """See aio.App.cache(). `hits`, `loads` and `flushes` are the counts of this worker."""

    async def get(self, key: str | int, load: Callable[[str], Awaitable[V]] | None = None) -> V:
        """Return the value of a key, and load it if needed. Callers share a load and its exception, and the value.

        The load is a task of its own, so that it goes on for the others if a caller is canceled. An int means its
        decimal string. `load` replaces the cache's function for this call. A load that asks for its own key gets a
        RecursionError.
        """
        if entry := self._hit(key):
            return entry.value
        if not isinstance(key, str):
            return await self.get(key_text(key), load)
        return await self._fetch(key, self._loader(load))

    async def _fetch(self, key: str, loader: Loader) -> V:
        loop = asyncio.get_running_loop()
        done: asyncio.Future[None] = loop.create_future()
        if (load := self._miss(key, done)).work is done:
            _tasks.add(task := loop.create_task(self._carry_out(key, load, loader)))
            task.add_done_callback(_tasks.discard)
            task.add_done_callback(lambda _: self._release(key, load))
        elif load.work.get_loop() is not loop:  # it cannot wait for another loop
            return load.value if hasattr(load, "value") else await self._call(key, loader)
        with waiting_for(load):
            await asyncio.shield(load.work)
        if load.error is not None:
            raise load.error
        if not hasattr(load, "value"):
            raise asyncio.CancelledError("the load was canceled")
        return load.value

    def invalidate(self, key: str | int) -> Awaitable[None]:
        """Drop a key in every worker, now and again after five seconds. It does not wait, even without a sidecar.

        It takes effect when it is called, so a plain function can use it too, such as a hook that follows a commit.
        """
        self._invalidate(key_text(key))
        return _Turn()

    def clear(self) -> Awaitable[None]:
        """Like invalidate(), for all keys. A worker that starts or recovers need not call it."""
        self._invalidate(None)
        return _Turn()

    async def _call(self, key: str, loader: Loader) -> V:
        result = loader(key)
        value: V = await result if inspect.isawaitable(result) else result
        return value

    async def _carry_out(self, key: str, load: Load[V], loader: Loader) -> None:
        OWN_LOAD.set(load)
        try:
            load.value = await self._call(key, loader)
        except Exception as error:  # asyncio would log it if no caller waits any more
            load.error = error

    def _release(self, key: str, load: Load[V]) -> None:
        self._finish(key, load)
        load.work.set_result(None)
