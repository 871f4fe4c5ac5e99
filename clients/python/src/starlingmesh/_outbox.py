"""The casts and abcasts without confirmation, from the moment they are made until the sidecar has accepted them.

They have one order, also across reconnections. Messages that wait together are written together, and those in a row
with the same route form a batch. This module has no I/O, and does not wait.
"""

import logging
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from ._calls import INSTANCE_OPTIONS, Route, delays
from ._frames import Batch, encode_messages, join
from ._packing import BATCH_MAX, LENGTH_MAX, pack
from ._session import BUSY, OVERHEAD, Session
from ._types import Error

log = logging.getLogger("starlingmesh")

WINDOW = 1 << 20
"""How many bytes can wait for the response of the sidecar; the last batch can exceed it. If it is too small, a
publisher waits for round trips."""

WRITE_MAX = 256 << 10
"""Up to this many bytes, batches share one write."""

PASSED = object()
"""The outcome of a mark: the sidecar has responded to all earlier messages."""


class Ticket:
    """The place of a caller that waits: for the response to its message, or for all messages before its mark."""

    __slots__ = ("batch", "holds", "outcome", "ring")

    def __init__(self, ring: Callable[[], None], holds: bool = False) -> None:
        self.ring = ring
        self.holds = holds  # later messages wait until the caller has withdrawn the mark
        self.batch: Batch | None = None  # set if the frame has no other message
        self.outcome: Any = None


Queued = tuple[Ticket | None, Route | None, bytes]
"""A message with its payload. It has no ticket if it was sent with no_wait. A mark has no route."""


class Outbox:
    """The owner holds a lock for all methods. Without it, any thread can append to `queue` and increase `size`."""

    def __init__(self, send_later: Callable[[float], None]) -> None:
        """send_later must reset `paused` after some seconds, and call send()."""
        self.queue: list[Queued] = []
        self.size = 0  # of the queue, in bytes
        self.paused = False
        self.sent_at = self.progress = 0.0  # when send() last ran, and when the sidecar last ended a batch
        self.refusal: Error | None = None  # why the first message of the queue must be sent again
        self.failure: Error | None = None  # of the first message without a ticket that has failed since take_failure()
        self._failed = 0  # how many have failed
        self._last: Batch | None = None
        self._sending = False
        self._pauses = delays(most=0.2)
        self._send_later = send_later

    def send(self, session: Session) -> None:
        """Give the session as many messages as the window allows."""
        if self._sending or self.paused:  # a signal handler or a finalizer can send in the middle of this method
            return
        try:
            self._sending, self.sent_at = True, time.monotonic()
            while self.queue and self._advance(session):
                pass
        finally:
            self._sending = False

    def withdraw(self, queued: Queued, session: Session | None) -> bool:
        """Remove what has a ticket, or cancel it if possible. Return whether the sidecar may have received it."""
        ticket = queued[0]
        assert ticket
        ticket.outcome = ticket.outcome or PASSED  # it is never sent again
        if queued in self.queue:
            self.queue.remove(queued)
            self.size = self.size - _size([queued]) if self.queue else 0
            return False
        if (batch := ticket.batch) and session and session.messages.get(batch.id) is batch:
            session.cancel(batch)
            return batch.frame.claim(write=False)
        return True

    def end(self, why: Error) -> None:
        """Fail all messages of the queue."""
        if left := self.queue[:]:
            del self.queue[: len(left)]
            self._settle(left, Error(why.code, why.message), always_log=True)

    def take_failure(self) -> Error | None:
        """Return the error of the messages without a ticket. Each one is returned once."""
        first, failed, self.failure, self._failed = self.failure, self._failed, None, 0
        return first and Error(first.code, _describe(failed, first), first.executed)

    def _advance(self, session: Session) -> bool:
        """Pass a mark, or add one frame to the session. Return whether there was something to do."""
        ticket, route, data = self.queue[0]
        if route is None:
            assert ticket
            if session.messages or ticket.outcome:
                return False
            ticket.outcome = PASSED
            if not ticket.holds:
                del self.queue[0]
            ticket.ring()
            return True
        if route.weight + len(data) > session.node.message_max + OVERHEAD - 100:  # it would end the session
            self.size -= _size(self.queue[:1])
            self._settle([self.queue.pop(0)], Error("PAYLOAD_TOO_LARGE", session.too_large("request", data)))
            return True
        if route.selects_instances and session.node.revision < 6:
            self.size -= _size(self.queue[:1])
            self._settle([self.queue.pop(0)], session.too_old(INSTANCE_OPTIONS))
            return True
        return self._write(session)

    def _write(self, session: Session) -> bool:
        room = WINDOW - sum([batch.size for batch in session.messages.values()])
        # Before revision 4, a busy sidecar refuses a message, so that the next one could overtake it.
        slots = (max(session.calls_max // 2, 1) if session.node.revision >= 4 else 1) - len(session.messages)
        parts, batches, taken, size = [], {}, 0, 0
        for _ in range(min(slots, BATCH_MAX)):
            if taken == len(self.queue) or size >= room:
                break
            _, route, data = self.queue[taken]
            if route is None or (taken and (route.selects_instances or size + route.weight + len(data) > WRITE_MAX)):
                break
            payloads = self._run(taken, route, session.batch_bytes) or [data]
            count = len(payloads)
            batch = Batch(self.queue[taken : taken + count], sum(map(len, payloads)) + count * route.weight)
            batch.id = session.new_id()
            parts += encode_messages(batch.id, route, pack(payloads) if count > 1 else data, count)
            batches[batch.id], taken, size = batch, taken + count, size + batch.size
        if not batches:
            return False
        frame = join(parts)
        for batch in batches.values():
            batch.frame, batch.callback = frame, partial(self._responded, session, batch)
        if taken == 1 and (ticket := self.queue[0][0]):
            ticket.batch = batch
        # No signal handler runs between these statements, because they call no function until the last one.
        self._last = batch
        session.messages |= batches
        del self.queue[:taken]
        self.size = self.size - size if self.queue else 0  # an interrupt can skip an addition
        session.outbox.append(frame)
        return True

    def _run(self, first: int, route: Route, room: int) -> list[bytes]:
        """Return the payloads from a place in the queue that fit into one batch."""
        payloads = []
        if route.shares and first + 1 < len(self.queue) and self.queue[first + 1][1] is route:
            for _, other, data in self.queue[first : first + BATCH_MAX]:
                room -= len(data) + LENGTH_MAX
                if room < 0 or other is not route:
                    break
                payloads.append(data)
        return payloads

    def _responded(self, session: Session, batch: Batch, response: Any) -> None:
        last = batch is self._last
        if ticket := batch.messages[0][0]:
            ticket.batch = None
        if last:
            self._last = None
        # If later messages were written, these would arrive after them.
        if isinstance(response, Error) and response.code in BUSY and (last or session.ended):
            again = [queued for queued in batch.messages if not (queued[0] and queued[0].outcome)]
            self.queue[:0] = again
            self.size += _size(again)
            if not session.ended:
                self.refusal, self.paused = response, True
                self._send_later(next(self._pauses))
            return
        if self.refusal:
            self.refusal, self._pauses = None, delays(most=0.2)
        self.progress = time.monotonic()
        self._settle(batch.messages, response)

    def _settle(self, messages: list[Queued], outcome: Any, always_log: bool = False) -> None:
        tickets = [queued[0] for queued in messages if queued[0]]
        for ticket in tickets:
            ticket.outcome = outcome
            ticket.ring()
        if isinstance(outcome, Error) and (failed := len(messages) - len(tickets)):
            if always_log or not self.failure:
                log.error("%s", _describe(failed, outcome))
            self.failure, self._failed = self.failure or outcome, self._failed + failed


def _size(messages: list[Queued]) -> int:
    return sum(len(data) + route.weight for _, route, data in messages if route)


def _describe(failed: int, first: Error) -> str:
    return f"the sidecar did not accept {failed} of the messages that were sent with no_wait: {first.message}"
