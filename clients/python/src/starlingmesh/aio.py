"""App for asyncio. It has the same methods as starlingmesh.App, and they are awaited."""

import asyncio
import inspect
import signal
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from . import _calls, _state
from ._base import GRACE, NO_RESPONSE, Base, Link, encoded, log_failure
from ._calls import Ask, Plan, Roster, delays, limited
from ._session import Session
from ._socket import connect
from ._state_aio import Bucket, Role
from ._types import Conflict, Error, Event, Member, MemberChange, Request, Result, Results, Status

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

T = TypeVar("T")


class _Connection(asyncio.Protocol):
    def __init__(self, receive: Callable[[Link, bytes], None]) -> None:
        self.session = Session()
        self.ended: asyncio.Future[Exception] = asyncio.get_running_loop().create_future()
        self._receive = receive

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def write(self, data: bytes) -> None:
        if not self._transport.is_closing():
            self._transport.write(data)

    def close(self) -> None:
        self._transport.close()

    def data_received(self, data: bytes) -> None:
        try:
            self._receive(self, data)
        except Exception as error:
            self._end(error)

    def connection_lost(self, error: Exception | None) -> None:
        self._end(error or Error("NO_SIDECAR", "the sidecar closed the connection"))

    def _end(self, error: Exception) -> None:
        if not self.ended.done():
            self.ended.set_result(error)


class App(Base):
    """An application that calls methods on other nodes and serves methods.

    Handlers and subscriptions are coroutines or plain functions. A plain function must not block. The handler of a
    request is canceled when the caller gives up.
    """

    _ready: asyncio.Event

    async def start(self, timeout: float = 30) -> None:
        """Wait for the sidecar, and register the handlers and subscriptions. The app then reconnects until
        close().
        """
        if self._running:
            raise RuntimeError("the app is already running")
        self._reset(Error("NO_RESPONSE", "the sidecar does not respond"))
        self._running = True
        self._busy: dict[Request, asyncio.Task[None]] = {}  # running handlers
        self._delivering: set[asyncio.Task[None]] = set()
        self._order: dict[str, asyncio.Lock] = {}  # by topic; held while a function of the subscription runs
        self._receiver = asyncio.create_task(self._run())
        try:
            await self._wait_for_link(timeout)
        except BaseException:
            await self.close(0)
            raise

    async def close(self, timeout: float = 5) -> None:
        """Accept no more requests, wait up to `timeout` seconds for running handlers, and disconnect."""
        if not self._running:
            return
        if link := self._link:
            await self._drain(link, time.monotonic() + timeout)
        self._running = False
        self._receiver.cancel()
        await asyncio.wait([self._receiver, *self._busy.values()])
        self._stopped()
        for task in self._delivering:
            task.cancel()

    async def __aenter__(self) -> "Self":
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def run(self) -> None:
        """Start, serve until the process receives SIGTERM or SIGINT (Ctrl-C), and close: asyncio.run(app.run())."""
        stopped = asyncio.Event()
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, stopped.set)
        async with self:
            await stopped.wait()

    async def call(self, method: str, value: object = None, **options: "Unpack[_calls.CallOptions]") -> Result:
        """Call a method on one node: node="node-2", or the owner of a key: key="user:42"."""
        return await self._carry_out(_calls.call(method, value, **options))

    async def multicall(
        self, method: str, value: object = None, **options: "Unpack[_calls.MulticallOptions]"
    ) -> Results:
        """Call a method on all nodes, or on selected ones, and return one result for each."""
        return await self._carry_out(_calls.multicall(method, value, **options))

    async def multicall_stream(
        self, method: str, value: object = None, **options: "Unpack[_calls.StreamOptions]"
    ) -> AsyncIterator[Result]:
        """Like multicall(), but yield each result as soon as it is known. If the loop ends early, the rest is
        canceled.
        """
        async with aclosing(self._responses(_calls.multicall_stream(method, value, **options))) as responses:
            async for response in responses:
                if not hasattr(response, "verdict"):
                    return
                yield _calls.read_result(response.verdict)

    async def cast(self, method: str, value: object = None, **options: "Unpack[_calls.CastOptions]") -> None:
        """Send a message to a method on one node, and do not wait for the node. The message can be lost."""
        return await self._carry_out(_calls.cast(method, value, **options))

    async def abcast(self, method: str, value: object = None, **options: "Unpack[_calls.AbcastOptions]") -> Results:
        """Send a message to a method on all nodes, or on selected ones. There are results only with the option
        confirm.
        """
        return await self._carry_out(_calls.abcast(method, "", value, **options))

    async def publish(self, topic: str, value: object = None, **options: "Unpack[_calls.AbcastOptions]") -> Results:
        """Send a message to all subscriptions to a topic. There are results only with the option confirm."""
        return await self._carry_out(_calls.abcast("", topic, value, **options))

    async def members(self, *, include_gone: bool = False, **targets: "Unpack[_calls.Targets]") -> list[Member]:
        """Return the alive and suspect members, sorted by name. include_gone adds those that are down or left."""
        return await self._carry_out(_calls.members(include_gone, **targets))

    async def watch(self) -> AsyncIterator[MemberChange]:
        """Yield the change "up" for each member, and then every change, until the app is closed."""
        await self._wait_for_link(None)
        roster = Roster()
        while self._running:
            try:
                async with aclosing(self._responses(_calls.WATCH)) as responses:
                    async for response in responses:
                        for change in roster.update(response.update):
                            yield change
            except Error as error:
                if self._running and error.code != "CONNECTION_LOST":
                    raise

    async def owner(self, key: str, *, group: str = "", method: str = "") -> Member:
        """Return the member that owns a key, among those in the group and those that serve the method, if these
        are given.
        """
        return await self._carry_out(_calls.owner(key, group, method))

    async def owns(self, key: str, *, group: str = "", method: str = "") -> bool:
        """Return whether the local node owns a key. In a partition, one node on each side owns it."""
        return await self._carry_out(_calls.owns(key, group, method))

    async def wait_for_peers(
        self, count: int = 0, *, timeout: float = 30, stable_for: float = 0, **targets: "Unpack[_calls.Targets]"
    ) -> bool:
        """Wait until `count` members are alive, including the local node. Return False if the timeout is reached
        first.

        0 waits for the number that discovery expects. With stable_for, the number must not have changed for this
        many seconds.
        """
        return await self._carry_out(_calls.wait_for_peers(count, timeout, stable_for, **targets))

    def bucket(self, name: str) -> Bucket:
        """Return a set of entries that all nodes share, for example who is online."""
        return Bucket(self, name)

    async def conflicts(self, bucket: str = "") -> list[Conflict]:
        """Return the keys that nodes have written at the same time, usually during a partition.

        They are those of one bucket, or of all. A conflict ends when an application writes the key again. The list ends
        after about 1 MiB of values. After you have written these keys, call it again for the next ones.
        """
        return await self._carry_out(_state.conflicts(bucket))

    def lead(self, role: str, *, majority: bool = False) -> Role:
        """Wait for a role that one application in the cluster has at a time, with `async with app.lead("billing"):`

        If the application loses the role, the block is canceled, and the program continues after it. This also happens
        when the sidecar stops, or does not respond for three seconds. Another node takes over a second later at the
        earliest.

        Each side of a partition has a leader. With majority=True, the leader on the smaller side stops when it notices
        the partition, which can take some seconds. If the work must never
        run twice, use a lock of etcd or a Lease of Kubernetes.
        """
        return Role(self, role, majority)

    async def status(self) -> Status:
        """Return the status of the local node."""
        return await self._carry_out(_calls.status())

    async def _carry_out(self, plan: Plan[T]) -> T:
        try:
            step = next(plan)
            while True:
                if isinstance(step, Ask):
                    try:
                        response = await self._send(step)
                    except Error as error:
                        step = plan.throw(error)
                    else:
                        step = plan.send(response)
                else:
                    await asyncio.sleep(step)
                    step = next(plan)
        except StopIteration as end:
            result: T = end.value
            return result

    async def _send(self, ask: Ask) -> Any:
        """Make a call and return its response."""
        async with aclosing(self._responses(ask)) as responses:
            return await anext(responses)

    async def _responses(self, ask: Ask) -> AsyncGenerator[Any, None]:
        """Start a call and yield its responses. If the iterator is closed early, the call is canceled."""
        deadline = time.monotonic() + ask.timeout
        link = self._link or await self._wait_for_link(ask.timeout)
        responses: asyncio.Queue[Any] = asyncio.Queue()
        left = deadline - time.monotonic()
        call, data = link.session.start(ask, left, limited(ask, responses.qsize, responses.put_nowait))
        timer = asyncio.get_running_loop().call_later(left + GRACE, responses.put_nowait, NO_RESPONSE)
        try:
            link.write(data)
            while True:
                response = await responses.get()
                if isinstance(response, Error):
                    raise Error(*response.args)
                yield response
        finally:
            timer.cancel()
            if data := link.session.cancel(call):
                link.write(data)

    def _new_event(self) -> asyncio.Event:
        return asyncio.Event()

    def _call_later(self, seconds: float, function: Callable[[], None]) -> asyncio.TimerHandle:
        return asyncio.get_running_loop().call_later(seconds, function)

    async def _wait_for_link(self, timeout: float | None) -> Link:
        if self._running:
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._ready.wait(), timeout)
        if link := self._link:
            return link
        raise Error(*self._why.args)

    async def _run(self) -> None:
        """Connect and receive until the app is closed."""
        pauses = delays()
        while self._running:
            connection = None
            try:
                self._socket = connect(self._path)
                create = asyncio.get_running_loop().create_unix_connection
                _, connection = await create(partial(_Connection, self._receive), sock=self._socket)
                connection.write(connection.session.open(self._name, self._handlers))
                raise await connection.ended
            except (Exception, asyncio.CancelledError) as error:
                if self._link:
                    pauses = delays()
                self._disconnected(connection, error)
                for task in self._busy.values():
                    task.cancel()
            finally:
                if connection:
                    connection.close()
            if self._running:
                await asyncio.sleep(next(pauses))

    async def _drain(self, link: Link, deadline: float) -> None:
        await self._remove_handlers(link, deadline)
        if self._busy:
            await asyncio.wait(self._busy.values(), timeout=max(deadline - time.monotonic(), 0))
        await self._remove_handlers(link, deadline)  # the sidecar responds after it has read the replies

    async def _remove_handlers(self, link: Link, deadline: float) -> None:
        removed = asyncio.Event()
        self._register(link, lambda _: removed.set(), draining=True)
        with suppress(asyncio.TimeoutError):
            await asyncio.wait_for(removed.wait(), deadline - time.monotonic())

    def _serve(self, link: Link, request: Request) -> None:
        task = asyncio.create_task(self._work(link, request, link.session.reply))
        self._busy[request] = task
        task.add_done_callback(lambda _: self._busy.pop(request))

    def _deliver(self, link: Link, event: Event) -> None:
        task = asyncio.create_task(self._deliver_in_order(link, event))
        self._delivering.add(task)
        task.add_done_callback(self._delivering.discard)

    async def _deliver_in_order(self, link: Link, event: Event) -> None:
        async with self._order.setdefault(event.topic, asyncio.Lock()):
            await self._work(link, event, link.session.processed)

    def _cancel(self, request: Request) -> None:
        if task := self._busy.get(request):
            task.cancel()

    async def _work(self, link: Link, item: Any, respond: Callable[[Any, object], bytes]) -> None:
        """Call the application's function for a request or an event, and respond to the sidecar."""
        try:
            outcome = self._function(item)()
            if inspect.isawaitable(outcome):
                outcome = await outcome
            outcome = encoded(item, outcome)
        except asyncio.CancelledError as error:
            outcome = None if getattr(item, "gave_up", True) else error
        except BaseException as error:
            log_failure(item, error)
            outcome = error
        if data := respond(item, outcome):
            link.write(data)
