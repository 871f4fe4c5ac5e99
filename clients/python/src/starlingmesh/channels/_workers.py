"""Normal channels, from which any process can receive.

A message is in one process at a time, and moves on only if it is certain that it has not arrived elsewhere. It goes to
the readers of its channel in turn. Without a reader, it waits in a process that receives from other channels, because
such a process usually lives longer than the sender.
"""

import asyncio
import hashlib
import random
import time
from contextlib import suppress

from starlingmesh import Error

from ._link import PROCESSES, Link, Outcome, log
from ._mailboxes import Letter, Mailboxes

CHECK_EVERY = 0.1
"""The seconds between two checks whether waiting messages have a reader, and whether this process still reads."""

KEEPERS_MAX = 3
"""How many processes are asked to keep a message."""


class _Channel:
    """A channel that this process reads or has messages of."""

    def __init__(self, capacity: int) -> None:
        self.capacity = capacity  # of the last sender
        self.forwarding = asyncio.Lock()


class Workers:
    """Only the loop of the link uses it, except for reading()."""

    def __init__(self, link: Link, boxes: Mailboxes) -> None:
        self._link, self._boxes = link, boxes
        self.leaving = False  # the process keeps no messages for others any more
        self._channels: dict[str, _Channel] = {}
        self._listed: set[str] = set()  # the directory has this process as a reader, or will have it
        self._turns: dict[str, int] = {}  # of the channels with several readers

    def reading(self, channel: str) -> None:
        """Note that this process receives from a channel. All threads can call it."""
        if channel not in self._listed and self._link.loop:
            self._link.loop.call_soon_threadsafe(self._channel, channel)

    def accept(self, channel: str, letter: Letter, capacity: int) -> bool:
        """Keep a message in this process, and return whether there was room."""
        self._channel(channel).capacity = capacity
        return self._boxes.put(channel, letter, capacity)

    async def send(self, channel: str, letter: Letter, capacity: int) -> bool:
        """Send a message, and return whether there was room."""
        if not await self._forward(channel):  # it must not overtake those that wait here
            return self.accept(channel, letter, capacity)
        outcome = await self._offer(self._readers(channel), channel, letter, capacity)
        if outcome is Outcome.GONE:
            outcome = await self._offer(self._keepers(channel), channel, letter, capacity, until_full=True)
        return self.accept(channel, letter, capacity) if outcome is Outcome.GONE else outcome is Outcome.DONE

    async def hand_over(self) -> None:
        """Give all messages to other processes, because this one ends."""
        self.leaving = True
        for channel in list(self._channels):
            with suppress(Error):
                await self._forward(channel, everything=True)
            if count := self._boxes.count(channel):
                text = "%d messages of the channel %s are lost at the exit: no other process has accepted them"
                log.warning(text, count, channel)

    def _channel(self, channel: str) -> _Channel:
        if channel not in self._channels:
            self._channels[channel] = _Channel(1)
            self._link.spawn(self._tend(channel))
        return self._channels[channel]

    async def _tend(self, channel: str) -> None:
        """Keep the directory current, and pass on the messages that this process does not read."""
        bucket, key, listed = self._link.directory.bucket, f"{channel}/{self._link.id}", False
        while True:
            self._listed.discard(channel)  # first, so that either the next line or reading() notices a new reader
            if read := self._boxes.is_read(channel):
                self._listed.add(channel)
            elif not listed and not self._boxes.count(channel) and not self._channels[channel].forwarding.locked():
                del self._channels[channel]
                return
            try:
                if read != listed:
                    await (bucket.hold(key) if read else bucket.delete(key))
                    listed = read
                await self._forward(channel)
            except Error as error:
                log.warning("the channel %s does not reach other processes, trying again: %s", channel, error)
                await asyncio.sleep(self._link.timeout / 10)
            await asyncio.sleep(CHECK_EVERY)

    async def _forward(self, channel: str, everything: bool = False) -> bool:
        """Give the messages that this process does not read to others, and return whether none is left."""
        if not (state := self._channels.get(channel)):
            return True
        async with state.forwarding:
            while self._boxes.count(channel) and (everything or not self._boxes.is_read(channel)):
                processes = self._readers(channel) + ([] if self._is_keeper() else self._keepers(channel))
                processes = [process for process in processes if process != self._link.id]
                flushes, outcome = self._boxes.flushes, Outcome.GONE
                if not processes or not (letter := self._boxes.take(channel)):
                    return False
                try:
                    outcome = await self._offer(processes, channel, letter, state.capacity)
                finally:
                    if outcome is not Outcome.DONE and flushes == self._boxes.flushes:
                        self._boxes.put_back(channel, letter)
                if outcome is not Outcome.DONE:
                    return False
        return True

    async def _offer(
        self, processes: list[str], channel: str, letter: Letter, capacity: int, until_full: bool = False
    ) -> Outcome:
        """Offer a message to one process after the other. The outcome is DONE, FULL or GONE."""
        result = Outcome.GONE
        for process in processes:
            if process == self._link.id:
                outcome = Outcome.DONE if self.accept(channel, letter, capacity) else Outcome.FULL
            elif not self._link.directory.node(PROCESSES, process):  # it has exited in the meantime
                continue
            else:
                expiry = letter[0] - time.monotonic()
                outcome = await self._link.ask(process, "send", channel, letter[1], expiry, capacity, "", 0)
            if outcome is Outcome.UNKNOWN:
                log.warning("a message to the channel %s may be lost: its receiver did not confirm it", channel)
            if outcome in (Outcome.DONE, Outcome.UNKNOWN):
                return Outcome.DONE
            if outcome is Outcome.FULL:
                result = outcome
                if until_full:
                    break
        return result

    def _readers(self, channel: str) -> list[str]:
        """Return the readers, beginning with the one whose turn it is."""
        me = self._link.id
        readers = sorted(
            {*self._link.directory.get(channel)} - {me} | ({me} if self._boxes.is_read(channel) else set())
        )
        if len(readers) < 2:
            self._turns.pop(channel, None)
            return readers
        turn = self._turns[channel] = (self._turns.get(channel, random.randrange(len(readers))) + 1) % len(readers)
        return readers[turn:] + readers[:turn]

    def _is_keeper(self) -> bool:
        """A process that only sends is none. It can be a worker of Celery, which exits without a hand-over."""
        return not self.leaving and bool(self._link.directory.node(PROCESSES, self._link.id))

    def _keepers(self, channel: str) -> list[str]:
        """Return the processes that keep the messages of a channel. All senders get the same order."""
        processes = self._link.directory.get(PROCESSES)
        processes.sort(key=lambda process: hashlib.sha256(f"{channel}/{process}".encode()).digest())
        if self.leaving:  # the first ones may be leaving, too
            return [process for process in processes if process != self._link.id]
        return processes[:KEEPERS_MAX]
