"""The events that wait for the functions of subscriptions."""

from collections import deque
from typing import Any

from ._connection import Connection
from ._schema import message
from ._session import read_event
from ._types import Event

QUEUED_MAX = 32 << 20
"""How many bytes of events wait in the application. A topic can use as much as it leaves free for the others.

The sidecar limits only the payloads that it has sent, so that this limit is reached by many small messages.
"""

EVENT_OVERHEAD = 100
"""The bytes that Python needs for a waiting event, in addition to its encoding."""

_Event = message("Event")


class _Queue:
    def __init__(self) -> None:
        self.events: deque[tuple[Connection, bytes]] = deque()  # encoded, because objects are ten times larger
        self.size = 0
        self.ends_with_gap = False


class Topics:
    """A queue for each topic. It exists only while a consumer works on it."""

    def __init__(self) -> None:
        self._queues: dict[str, _Queue] = {}
        self._size = 0

    def put(self, link: Connection, frame: Any) -> bool:
        """Queue an event, or a gap if the queue is full. Return whether the topic needs a consumer."""
        queue = self._queues.get(frame.topic)
        new = queue is None
        if queue is None:
            queue = self._queues[frame.topic] = _Queue()
        # An event with an ID stays, because its sender waits for the result. The sidecar limits their number.
        if queue.size > max(QUEUED_MAX - self._size, 0) and not frame.id:
            link.session.processed(read_event(frame))
            frame = _Event(topic=frame.topic, gap=1)
        if not (frame.gap and queue.ends_with_gap and queue.events):
            data = frame.SerializeToString()
            queue.events.append((link, data))
            queue.ends_with_gap = bool(frame.gap)
            self._count(queue, len(data) + EVENT_OVERHEAD)
        return new

    def put_gap(self, link: Connection, topic: str) -> bool:
        return self.put(link, _Event(topic=topic, gap=1))

    def take(self, topic: str) -> tuple[Connection, Event] | None:
        """Return the next event for the consumer of a topic. After None, the consumer must stop."""
        queue = self._queues.get(topic)
        if not queue or not queue.events:
            self._queues.pop(topic, None)
            return None
        link, data = queue.events.popleft()
        self._count(queue, -len(data) - EVENT_OVERHEAD)
        return link, read_event(_Event.FromString(data))

    def discard(self, topic: str, outcome: Exception) -> None:
        """Confirm the waiting events of a topic with an error."""
        queue = self._queues.get(topic)
        while queue and queue.events and (taken := self.take(topic)):
            taken[0].session.processed(taken[1], outcome)

    def _count(self, queue: _Queue, size: int) -> None:
        queue.size += size
        self._size += size
