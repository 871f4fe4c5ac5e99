"""The protocol between an application and its sidecar, without I/O.

A connection begins as HTTP/1.1 and is upgraded. After that, both sides send protobuf messages. Each has its length
before it.
"""

import time
from collections import OrderedDict, deque
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from ._frames import Call, Frame, encode, encode_start, finish
from ._read import payload
from ._schema import SessionRequest, SessionResponse
from ._types import AppError, Error, Event, Node, Payload, Request

UPGRADE = b"""\
GET /starling.v1.RpcService/Session HTTP/1.1\r
Host: localhost\r
Connection: Upgrade\r
Upgrade: starling-session\r
\r
"""

STATE = {
    "hold_entry",
    "delete_entry",
    "list_entries",
    "list_conflicts",
    "watch_entries",
    "lead",
    "put_entry",
    "add_to_entry",
}
"""The calls that a sidecar knows since revision 3 of the API."""

WRITES = {"put_entry", "add_to_entry", "hold_entry", "delete_entry"}
"""The calls that change an entry."""

MESSAGES = {"cast", "abcast", *WRITES}
"""The calls that a program makes in a loop. They wait for their turn for as long as the sidecar makes progress."""

OVERHEAD = 1 << 20
"""How many bytes a message can have in addition to the largest payload."""

NAME_MAX = 256
"""A longer name is cut. The sidecar still refuses it, but a huge one would end the session."""

WINDOW = 1 << 20
"""How many bytes of casts and abcasts without confirmation can be open. With more, the sidecar refuses some."""

EVENT_BYTES = 8 << 20
"""How many payload bytes of unprocessed events the sidecar sends. Further events wait in the sidecar."""


class Canceled(NamedTuple):
    """The caller of a request gave up. The application must still reply."""

    request: Request


class Session:
    """One connection to the sidecar.

    The owner passes all received bytes to receive(), and writes the frames of `outbox` in order. It holds a lock for
    all methods. Calls beyond the limit of the sidecar wait here until earlier ones have ended.
    """

    def __init__(self) -> None:
        self.node = Node("", "", "", 0)
        self.outbox: deque[Frame] = deque()
        self.ended = False
        self._received = bytearray()
        self._upgraded = False
        self._calls: dict[int, Call] = {}  # until the sidecar has ended them, also after a cancellation
        self._calls_max = 512
        self._one_way: dict[int, int] = {}  # the sizes of the open calls without confirmation
        self._one_way_bytes = 0  # their sum
        self._waiting: tuple[OrderedDict[int, Call], ...] = (OrderedDict(), OrderedDict())  # by one_way
        self._progress = 0.0  # when the sidecar last ended a call
        self._requests: dict[int, Request] = {}
        self._last_id = 0

    def open(self, application: str, handlers: int) -> None:
        request = SessionRequest()
        hello = request.frames.add().hello
        hello.application, hello.requests, hello.event_bytes = _text(application), handlers, EVENT_BYTES
        self.outbox.append(Frame(UPGRADE + encode(request).data))

    def register(
        self, call: Call, methods: list[str], topics: list[str] | None, groups: list[str], tags: Mapping[str, str]
    ) -> None:
        """Replace what the application serves. Topics stay if they are None. The callback gets one message."""
        if tags:
            self._need(1, "the tags of applications")
        request = SessionRequest()
        register = request.frames.add().register
        for field, names in ((register.methods, methods), (register.topics, topics or ()), (register.groups, groups)):
            field.extend(name[:NAME_MAX] for name in names)
        register.keep_topics = topics is None
        register.tags.update(tags)
        register.id = call.id = self._new_id()
        call.frame = encode(request)
        self._send(call)

    def subscribe(self, call: Call, topics: list[str], resume: bool) -> None:
        """Add topics. With resume, each begins with a gap. The callback gets one message."""
        call.id = self._new_id()
        names = [topic[:NAME_MAX] for topic in topics]
        call.frame = encode(SessionRequest(frames=[{"subscribe": {"id": call.id, "add": names, "resume": resume}}]))
        self._send(call)

    def unsubscribe(self, topic: str) -> None:
        self._put(SessionRequest(frames=[{"subscribe": {"remove": [topic[:NAME_MAX]]}}]))

    def start(self, call: Call) -> None:
        ask = call.ask
        assert ask
        if ask.kind in STATE:
            self._need(3, "entries and roles")
        elif ask.kind.startswith("multicall") and ask.message.targets.applications == "all":
            self._need(1, "applications='all'")
        if ask.total:
            self._need(4, "the option batch")
        call.id = self._new_id()
        call.one_way = ask.kind == "cast" or (ask.kind == "abcast" and ask.message.confirm == "none")
        call.frame = encode_start(call, ask)
        if len(call.frame.data) > self.node.message_max + OVERHEAD:  # the sidecar would end the session
            raise Error("PAYLOAD_TOO_LARGE", self._too_large("request", call.frame.data))
        if self._waiting[call.one_way] or not self._has_room(call):
            self._waiting[call.one_way][call.id] = call
        else:
            self._send(call)

    def deadline(self, call: Call) -> float:
        """Return when the caller gives up."""
        ask = call.ask
        assert ask
        if ask.total and call.sent_at:
            return call.sent_at + ask.total
        if ask.kind in MESSAGES:  # also the sidecar can delay them
            call.deadline = max(call.deadline, self._progress + ask.timeout)
        return call.deadline

    def cancel(self, call: Call) -> None:
        """Cancel a call. Its callback is not called any more."""
        if call.callback and not self.withdraw(call):
            request = SessionRequest()
            cancel = request.frames.add().cancel
            cancel.id, cancel.reason = call.id, "the caller canceled the call"
            self.outbox.append(encode(request))
        call.callback = None

    def withdraw(self, call: Call) -> bool:
        """Forget a call if the writer has not begun its frame, and return whether it was so."""
        if call.frame.claim(write=False):
            return False
        if not self._waiting[call.one_way].pop(call.id, None):
            with suppress(ValueError):  # the writer has removed it
                self.outbox.remove(call.frame)
            self._forget(call.id)
        return True

    def reply(self, request: Request, outcome: object) -> None:
        """Send what a handler returned or raised. Each request needs a reply, also after it was canceled."""
        self._requests.pop(request.id, None)
        message = SessionRequest()
        reply = message.frames.add().reply
        reply.id = request.id
        if outcome is not None or not request.canceled:
            self._fill(reply, outcome)
        self._put(message)

    def processed(self, event: Event, outcome: object = None) -> None:
        """Confirm that a subscription has processed an event, so that the sidecar can send more."""
        message = SessionRequest()
        if event.id:
            reply = message.frames.add().reply
            reply.id = event.id
            self._fill(reply, outcome if isinstance(outcome, BaseException) else None)
        if event.payload.data:
            message.frames.add().credit.event_bytes = len(event.payload.data)
        if message.frames:
            self._put(message)

    def receive(self, data: bytes) -> Iterator[Any]:
        """Process received bytes and call the callbacks of calls. Yield all that the application must react to: first
        a Node, and then each Request, Canceled, and message of the type Event.

        An Error is raised if the sidecar rejects or ends the session.
        """
        self._received += data
        if not self._upgraded and not self._read_upgrade():
            return
        while len(self._received) >= 4:
            end = 4 + int.from_bytes(self._received[:4], "big")
            if len(self._received) < end:
                return
            message = SessionResponse.FromString(bytes(self._received[4:end]))
            del self._received[:end]
            for frame in message.frames:
                kind = frame.WhichOneof("frame")
                if kind and (item := self._frame(kind, getattr(frame, kind))) is not None:
                    yield item

    def end(self, why: Error) -> None:
        """End all calls, because the connection is lost."""
        self.ended = True
        calls = [*self._calls.values(), *self._waiting[0].values(), *self._waiting[1].values()]
        self._calls, self._waiting, self.outbox = {}, (OrderedDict(), OrderedDict()), deque()
        for request in self._requests.values():
            request.gave_up = True
        cause = f"the connection to the sidecar was lost during the call: {why.message}"
        lost, not_sent = Error("CONNECTION_LOST", cause, "maybe"), Error("NO_SIDECAR", cause)
        for call in calls:
            finish(call, lost if call.frame.claim(write=False) else not_sent)

    def _put(self, message: Any) -> None:
        if not self.ended:
            self.outbox.append(encode(message))

    def _has_room(self, call: Call) -> bool:
        if call.one_way and self._one_way:  # they leave half of the limit to calls with results
            size = self._one_way_bytes + len(call.frame.data)
            if size > WINDOW or 2 * len(self._one_way) >= self._calls_max:
                return False
        return len(self._calls) < self._calls_max

    def _send(self, call: Call) -> None:
        self._calls[call.id], call.sent_at = call, time.monotonic()
        if call.one_way:
            self._one_way[call.id] = size = len(call.frame.data)
            self._one_way_bytes += size
        self.outbox.append(call.frame)

    def _forget(self, number: int) -> Call | None:
        """Remove an open call, and send the waiting ones that have room now."""
        size = self._one_way.pop(number, 0)
        self._one_way_bytes = self._one_way_bytes - size if self._one_way else 0  # an interrupt can skip a subtraction
        ended = self._calls.pop(number, None)
        for waiting in filter(None, reversed(self._waiting)):
            while waiting and self._has_room(next(iter(waiting.values()))):
                call = waiting.popitem(last=False)[1]
                assert call.ask
                if call.ask.kind in MESSAGES:
                    call.deadline = time.monotonic() + call.ask.timeout
                call.frame = encode_start(call, call.ask)  # with the time that is left
                self._send(call)
        return ended

    def _need(self, revision: int, what: str) -> None:
        """Raise an error if the sidecar does not know a feature. It would ignore the field."""
        if self.node.revision < revision:
            raise Error(
                "SIDECAR_TOO_OLD",
                f"the sidecar does not support {what}; it has version {self.node.version or 'unknown'}: update it",
            )

    def _new_id(self) -> int:
        """Return an ID that no open call uses."""
        while True:
            self._last_id = number = self._last_id % 0xFFFFFFFF + 1
            if number not in self._calls:
                return number

    def _read_upgrade(self) -> bool:
        head, end, rest = self._received.partition(b"\r\n\r\n")
        if not end:
            return False
        status = head.partition(b"\r\n")[0].decode(errors="replace")
        if " 101 " not in status:
            text = rest.decode(errors="replace").strip()
            raise Error(
                "INCOMPATIBLE",
                f"the sidecar rejected the session: {status}: {text}; it may have an incompatible version",
            )
        self._received, self._upgraded = rest, True
        return True

    def _frame(self, kind: str, frame: Any) -> Any:
        """Process one frame. Unknown kinds are ignored, because a newer sidecar may send them."""
        if kind in ("done", "registered"):
            self._progress = time.monotonic()
            if call := self._forget(frame.id):
                finish(call, _error(frame.failure) if frame.HasField("failure") else frame)
        elif kind in ("verdict", "members", "update"):
            if (call := self._calls.get(frame.id)) and call.callback:
                call.callback(frame)
        elif kind == "request":
            return self._request(frame)
        elif kind == "cancel":
            if request := self._requests.get(frame.id):
                request.gave_up = True
                return Canceled(request)
        elif kind == "event":
            return frame
        elif kind == "welcome":
            self.node = Node(frame.name, frame.node_id, frame.version, frame.message_max, frame.revision)
            self._calls_max = frame.calls_max or self._calls_max
            return self.node
        elif kind == "goodbye":
            raise _error(frame.failure)
        return None

    def _request(self, r: Any) -> Request:
        request = Request(
            r.method,
            payload(r.payload),
            caller=r.caller,
            caller_id=r.caller_id,
            metadata=dict(r.metadata) if r.metadata else None,
            one_way=r.one_way,
            missed=r.missed,
            timeout=r.remaining_seconds,
            id=r.id,
        )
        self._requests[r.id] = request
        return request

    def _fill(self, reply: Any, outcome: object) -> None:
        """Set the outcome of a reply: a payload or an error. It never fails, because each request needs a reply."""
        if isinstance(outcome, BaseException) and not isinstance(outcome, AppError):
            outcome = AppError("error", f"{type(outcome).__name__}: {_text(outcome)}")
        sent = outcome.payload if isinstance(outcome, AppError) else Payload.of(outcome)
        try:
            if len(sent.data) > self.node.message_max:
                return self._fill(reply, AppError("reply_too_large", self._too_large("reply", sent.data)))
            content = reply.payload
            if isinstance(outcome, AppError):
                reply.error.code, reply.error.message = _text(outcome.code), _text(outcome.message)
                content = reply.error.details
            content.data, content.content_type = sent.data, sent.content_type
        except (TypeError, ValueError) as error:  # a Payload with fields of other types
            self._fill(reply, error)

    def _too_large(self, what: str, data: bytes) -> str:
        return f"the {what} has {len(data)} bytes; a payload can have {self.node.message_max} (api.message_max)"


def read_event(e: Any) -> Event:
    metadata = dict(e.metadata)
    return Event(
        e.topic, payload(e.payload), origin=e.origin, origin_id=e.origin_id, metadata=metadata, gap=e.gap, id=e.id
    )


def _text(value: object) -> str:
    """Return text that can be sent: valid UTF-8 of a limited length."""
    try:
        return str(value)[:65536].encode(errors="backslashreplace").decode()
    except Exception:  # __str__ of the application has failed
        return type(value).__name__


def _error(failure: Any) -> Error:
    return Error(failure.reason, failure.message)
