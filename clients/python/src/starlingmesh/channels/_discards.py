"""The calls of group_discard() that the process of the channel has not confirmed.

A process whose sidecar is away looks like one that has exited, but it returns with its groups. So such a discard waits
in a bucket until the process has applied it, or until the membership would have expired.
"""

import asyncio
import time
from collections.abc import Callable, Coroutine
from contextlib import closing, suppress
from typing import Any

from starlingmesh import Error, aio

from ._link import PAUSE, Link, owner


class Discards:
    """All threads and event loops can call store(). The other methods run in the loop of the link."""

    def __init__(self, link: Link, leave: Callable[[str, str], None]) -> None:
        self._link, self._leave = link, leave
        self._bucket = link.app.bucket(f"{link.namespace}.discards")
        self._applying = asyncio.Lock()  # a discard that is applied twice could undo a later group_add()
        self._is_started = False
        self._read_from: object = None  # the connection whose sidecar has been asked for discards

    async def store(self, group: str, channel: str, expiry: float) -> None:
        await self._link.run(self._bucket.put(f"{channel}/{group}", True, keep=expiry))

    async def start(self) -> Coroutine[Any, Any, None]:
        """Return the work that applies the discards for this process as they arrive."""
        mirror = await self._bucket.mirror(required=False)
        self._is_started, self._read_from = True, self._link.app._engine.link
        return self._follow(mirror)

    @property
    def is_behind(self) -> bool:
        """Whether the app has reconnected, and catch_up() has not run since. All threads can read it."""
        connection = self._link.app._engine.link
        return self._is_started and connection is not None and connection is not self._read_from

    async def catch_up(self) -> None:
        """Apply the discards from the time without a sidecar. The mirror can be slower than the first message."""
        async with self._applying:
            if not self.is_behind:
                return
            connection = self._link.app._engine.link
            for key in await self._read_keys():
                await self._apply(key)
            self._read_from = connection

    async def _read_keys(self) -> list[str]:
        deadline = time.monotonic() + self._link.timeout
        while time.monotonic() < deadline:
            with suppress(Error):  # a new sidecar does not have the entries yet
                return [entry.key for entry in await self._bucket.entries()]
            await asyncio.sleep(PAUSE)
        return []  # the groups must work on an isolated node too; the mirror applies the discards when they arrive

    async def _follow(self, mirror: aio.Mirror) -> None:
        with closing(mirror):
            async for key in mirror.changes():
                async with self._applying:
                    if mirror.get(key):
                        await self._apply(key)

    async def _apply(self, key: str) -> None:
        channel, _, group = key.partition("/")
        if owner(channel) == self._link.id:
            self._leave(group, channel)
            with suppress(Error):  # the entry expires
                await self._bucket.delete(key)
