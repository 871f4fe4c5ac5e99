"""App for programs with threads."""

import signal
import socket
import threading
import time
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import closing, suppress
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Any, TypeVar

from . import _calls, _state
from ._base import GRACE, NO_RESPONSE, Base, Link, encoded, log_failure
from ._calls import Ask, Plan, Roster, delays, limited
from ._session import Session
from ._socket import connect
from ._state_threads import Bucket, Role
from ._types import Conflict, Error, Event, Member, MemberChange, Request, Result, Results, Status

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

T = TypeVar("T")


class _Connection:
    """A connection that several threads write to."""

    def __init__(self, socket: socket.socket) -> None:
        self.session = Session()
        self._socket = socket
        self._writing = threading.Lock()

    def write(self, data: bytes) -> None:
        with self._writing, suppress(OSError):
            self._socket.sendall(data)


class App(Base):
    """An application that calls methods on other nodes and serves methods.

    All methods can be called by several threads. Handlers and subscriptions run in threads of the app. For
    asyncio, use aio.App.
    """

    _ready: threading.Event

    def start(self, timeout: float = 30) -> None:
        """Wait for the sidecar, and register the handlers and subscriptions. The app then reconnects until
        close().
        """
        if self._running:
            raise RuntimeError("the app is already running")
        self._reset(Error("NO_RESPONSE", "the sidecar does not respond"))
        self._running = True
        self._pool = ThreadPoolExecutor(self._handlers, "starlingmesh-handler")
        self._workers: dict[str, ThreadPoolExecutor] = {}  # one thread for each topic
        self._busy: set[Future[None]] = set()  # running handlers
        self._stopping = threading.Event()
        self._reader = threading.Thread(target=self._run, name="starlingmesh", daemon=True)
        self._reader.start()
        try:
            self._wait_for_link(timeout)
        except BaseException:
            self.close(0)
            raise

    def close(self, timeout: float = 5) -> None:
        """Accept no more requests, wait up to `timeout` seconds for running handlers, and disconnect."""
        if not self._running:
            return
        if link := self._link:
            self._drain(link, time.monotonic() + timeout)
        self._running = False
        self._stopping.set()
        if self._socket:
            with suppress(OSError):  # it is already disconnected
                self._socket.shutdown(socket.SHUT_RDWR)
        self._reader.join()
        self._stopped()
        for pool in (self._pool, *self._workers.values()):
            pool.shutdown(wait=False, cancel_futures=True)

    def __enter__(self) -> "Self":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def run(self) -> None:
        """Start, serve until the process receives SIGTERM or SIGINT (Ctrl-C), and close. Call it in the main
        thread.
        """
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        with suppress(KeyboardInterrupt), self:
            threading.Event().wait()

    def call(self, method: str, value: object = None, **options: "Unpack[_calls.CallOptions]") -> Result:
        """Call a method on one node: node="node-2", or the owner of a key: key="user:42"."""
        return self._carry_out(_calls.call(method, value, **options))

    def multicall(self, method: str, value: object = None, **options: "Unpack[_calls.MulticallOptions]") -> Results:
        """Call a method on all nodes, or on selected ones, and return one result for each."""
        return self._carry_out(_calls.multicall(method, value, **options))

    def multicall_stream(
        self, method: str, value: object = None, **options: "Unpack[_calls.StreamOptions]"
    ) -> Iterator[Result]:
        """Like multicall(), but yield each result as soon as it is known. If the loop ends early, the rest is
        canceled.
        """
        with closing(self._responses(_calls.multicall_stream(method, value, **options))) as responses:
            for response in responses:
                if not hasattr(response, "verdict"):
                    return
                yield _calls.read_result(response.verdict)

    def cast(self, method: str, value: object = None, **options: "Unpack[_calls.CastOptions]") -> None:
        """Send a message to a method on one node, and do not wait for the node. The message can be lost."""
        return self._carry_out(_calls.cast(method, value, **options))

    def abcast(self, method: str, value: object = None, **options: "Unpack[_calls.AbcastOptions]") -> Results:
        """Send a message to a method on all nodes, or on selected ones. There are results only with the option
        confirm.
        """
        return self._carry_out(_calls.abcast(method, "", value, **options))

    def publish(self, topic: str, value: object = None, **options: "Unpack[_calls.AbcastOptions]") -> Results:
        """Send a message to all subscriptions to a topic. There are results only with the option confirm."""
        return self._carry_out(_calls.abcast("", topic, value, **options))

    def members(self, *, include_gone: bool = False, **targets: "Unpack[_calls.Targets]") -> list[Member]:
        """Return the alive and suspect members, sorted by name. include_gone adds those that are down or left."""
        return self._carry_out(_calls.members(include_gone, **targets))

    def watch(self) -> Iterator[MemberChange]:
        """Yield the change "up" for each member, and then every change, until the app is closed."""
        self._wait_for_link(None)
        roster = Roster()
        while self._running:
            try:
                with closing(self._responses(_calls.WATCH)) as responses:
                    for response in responses:
                        yield from roster.update(response.update)
            except Error as error:
                if self._running and error.code != "CONNECTION_LOST":
                    raise

    def owner(self, key: str, *, group: str = "", method: str = "") -> Member:
        """Return the member that owns a key, among those in the group and those that serve the method, if these
        are given.
        """
        return self._carry_out(_calls.owner(key, group, method))

    def owns(self, key: str, *, group: str = "", method: str = "") -> bool:
        """Return whether the local node owns a key. In a partition, one node on each side owns it."""
        return self._carry_out(_calls.owns(key, group, method))

    def wait_for_peers(
        self, count: int = 0, *, timeout: float = 30, stable_for: float = 0, **targets: "Unpack[_calls.Targets]"
    ) -> bool:
        """Wait until `count` members are alive, including the local node. Return False if the timeout is reached
        first.

        0 waits for the number that discovery expects. With stable_for, the number must not have changed for this
        many seconds.
        """
        return self._carry_out(_calls.wait_for_peers(count, timeout, stable_for, **targets))

    def bucket(self, name: str) -> Bucket:
        """Return a set of entries that all nodes share, for example who is online."""
        return Bucket(self, name)

    def conflicts(self, bucket: str = "") -> list[Conflict]:
        """Return the keys that nodes have written at the same time, usually during a partition.

        They are those of one bucket, or of all. A conflict ends when an application writes the key again. The list ends
        after about 1 MiB of values. After you have written these keys, call it again for the next ones.
        """
        return self._carry_out(_state.conflicts(bucket))

    def lead(self, role: str, *, majority: bool = False) -> Role:
        """Wait for a role that one application in the cluster has at a time, with `with app.lead("billing") as role:`

        If the application loses the role, role.lost is set, and the block must end soon. This also happens when the
        sidecar stops, or does not respond for three seconds. Another node takes over a second later at the earliest.

        Each side of a partition has a leader. With majority=True, the leader on the smaller side stops when it notices
        the partition, which can take some seconds. If the work must never
        run twice, use a lock of etcd or a Lease of Kubernetes.
        """
        return Role(self, role, majority)

    def status(self) -> Status:
        """Return the status of the local node."""
        return self._carry_out(_calls.status())

    def _carry_out(self, plan: Plan[T]) -> T:
        try:
            step = next(plan)
            while True:
                if isinstance(step, Ask):
                    try:
                        response = self._send(step)
                    except Error as error:
                        step = plan.throw(error)
                    else:
                        step = plan.send(response)
                else:
                    time.sleep(step)
                    step = next(plan)
        except StopIteration as end:
            result: T = end.value
            return result

    def _send(self, ask: Ask) -> Any:
        """Make a call and return its response."""
        with closing(self._responses(ask)) as responses:
            return next(responses)

    def _responses(self, ask: Ask) -> Generator[Any, None, None]:
        """Start a call and yield its responses. If the iterator is closed early, the call is canceled."""
        deadline = time.monotonic() + ask.timeout
        link = self._link or self._wait_for_link(ask.timeout)
        responses: SimpleQueue[Any] = SimpleQueue()
        call, data = link.session.start(ask, deadline - time.monotonic(), limited(ask, responses.qsize, responses.put))
        try:
            link.write(data)
            while True:
                try:
                    response = responses.get(timeout=max(deadline - time.monotonic(), 0) + GRACE)
                except Empty:
                    response = NO_RESPONSE
                if isinstance(response, Error):
                    raise Error(*response.args)
                yield response
        finally:
            if data := link.session.cancel(call):
                link.write(data)

    def _new_event(self) -> threading.Event:
        return threading.Event()

    def _call_later(self, seconds: float, function: Callable[[], None]) -> threading.Timer:
        timer = threading.Timer(seconds, function)
        timer.daemon = True
        timer.start()
        return timer

    def _wait_for_link(self, timeout: float | None) -> Link:
        if self._running:
            self._ready.wait(timeout)
        if link := self._link:
            return link
        raise Error(*self._why.args)

    def _run(self) -> None:
        """Connect and receive until the app is closed."""
        pauses = delays()
        while self._running:
            connection = None
            try:
                self._socket = connect(self._path)
                self._socket.setblocking(True)
                connection = _Connection(self._socket)
                connection.write(connection.session.open(self._name, self._handlers))
                while data := self._socket.recv(1 << 16):
                    self._receive(connection, data)
                raise Error("NO_SIDECAR", "the sidecar closed the connection")
            except Exception as error:
                if self._link:
                    pauses = delays()
                self._disconnected(connection, error)
            if self._socket:
                self._socket.close()
            self._stopping.wait(next(pauses))

    def _serve(self, link: Link, request: Request) -> None:
        future = self._pool.submit(self._work, link, request, link.session.reply)
        self._busy.add(future)
        future.add_done_callback(self._busy.discard)

    def _deliver(self, link: Link, event: Event) -> None:
        if event.topic not in self._workers:
            self._workers[event.topic] = ThreadPoolExecutor(1, "starlingmesh-topic")
        self._workers[event.topic].submit(self._work, link, event, link.session.processed)

    def _cancel(self, request: Request) -> None:
        """A thread cannot be canceled. The handler can check request.canceled."""

    def _work(self, link: Link, item: Any, respond: Callable[[Any, object], bytes]) -> None:
        """Call the application's function for a request or an event, and respond to the sidecar."""
        try:
            outcome = encoded(item, self._function(item)())
        except BaseException as error:  # also SystemExit
            log_failure(item, error)
            outcome = error
        if data := respond(item, outcome):
            link.write(data)

    def _drain(self, link: Link, deadline: float) -> None:
        self._remove_handlers(link, deadline)
        wait(list(self._busy), max(deadline - time.monotonic(), 0))
        self._remove_handlers(link, deadline)  # the sidecar responds after it has read the replies

    def _remove_handlers(self, link: Link, deadline: float) -> None:
        removed = threading.Event()
        self._register(link, lambda _: removed.set(), draining=True)
        removed.wait(deadline - time.monotonic())
