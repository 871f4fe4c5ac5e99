"""A Django project with real servers, clients, commands and workers."""

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from support import PATIENCE, until, variants
from websockets.exceptions import ConnectionClosed

from .backends import Backend, Server, Starling

CELERY = """
    from celery import Celery, signals
    from channel_layer.project.urls import say

    celery = Celery(broker="memory://")
    celery.conf.update(worker_proc_alive_timeout=60, worker_max_tasks_per_child=1)
    task = celery.task(say)
    say("before the fork")
    signals.worker_ready.connect(lambda **_: task.delay("from a task") and None, weak=False)
    celery.worker_main(["worker", "--pool=prefork", "--concurrency=1", "--hostname=test"])
"""


def test_all_parts_of_a_project_reach_the_clients(backend: Backend) -> None:
    servers = [Server(backend, 1, "daphne"), Server(backend, 2, "uvicorn")]
    (first, channel), (second, _) = (server.connect() for server in servers)

    def both_receive(message: str | bytes) -> None:
        assert [first.recv(PATIENCE), second.recv(PATIENCE)] == [message, message]

    with first, second:
        first.send("héllo")
        both_receive("héllo")
        second.send(b"\x00\xff")
        both_receive(b"\x00\xff")
        for server in servers:
            assert server.say("view") == 200
            both_receive("view")

        command = backend.module(3, "django", "announce", channel)
        assert (command.wait(), command.output) == (0, "")
        both_receive("from a command")

        workers = [backend.module(node, "django", "runworker", "jobs") for node in backend.worker_nodes[-2:]]
        assert str(first.recv(PATIENCE)).startswith("early job by ")
        idle = {str(worker.process.pid) for worker in workers}
        for number in itertools.takewhile(lambda _: idle, itertools.count()):
            second.send(f"job {number}")
            name, _, pid = str(second.recv(PATIENCE)).partition(" by ")
            assert name == f"job {number}"
            idle.discard(pid)
            assert all(worker.process.poll() is None for worker in workers)

        backend.code(3, CELERY)
        both_receive("before the fork")
        both_receive("from a task")


class Instance:
    """A server with a client that listens, and with requests that let a view send numbered texts."""

    def __init__(self, backend: Backend, node: int) -> None:
        self.server = Server(backend, node, "uvicorn", gap_type="chat.gap", capacity=100_000)
        self.sent: dict[str, float] = {}  # when each successful request began
        self.received: list[str] = []
        self.gap_at = 0.0
        self._stopping = threading.Event()

    def start(self, threads: ThreadPoolExecutor) -> None:
        self.client, _ = self.server.connect()
        self.joined_at = time.monotonic()
        self._listening, self._talking = threads.submit(self._listen), threads.submit(self._talk)

    def stop(self) -> None:
        """End as behind a load balancer, which sends no further requests."""
        self._stopping.set()
        self._talking.result(2 * PATIENCE)
        self.server.program.process.terminate()
        self._listening.result(PATIENCE)
        assert len(self.received) == len(set(self.received))

    def missed(self, sent: dict[str, float]) -> set[str]:
        """Return the texts that the client has not received, unless a gap has arrived after they were sent."""
        return {text for text, at in sent.items() if at > max(self.joined_at, self.gap_at)} - set(self.received)

    def _listen(self) -> None:
        with self.client, suppress(ConnectionClosed):
            for text in self.client:
                if text == "gap":
                    self.gap_at = time.monotonic()
                else:
                    self.received.append(str(text))

    def _talk(self) -> None:
        while not self._stopping.wait(0.03):
            text, began = f"{self.server.program.process.pid}-{len(self.sent)}", time.monotonic()
            assert self.server.say(text) == 200
            self.sent[text] = began


@pytest.mark.parametrize("kind", [*variants("failing"), "with_redis"], ids=["starling", "with_redis"])
def test_in_a_rolling_restart_no_client_misses_a_message_without_a_gap(
    kind: str, request: pytest.FixtureRequest
) -> None:
    backend: Backend = request.getfixturevalue(kind)
    running = [Instance(backend, node) for node in (1, 2, 3)]
    ever = list(running)

    def check() -> None:
        """Wait until each client hears each instance again, and then until nothing is missing."""
        marks = [len(instance.received) for instance in running]
        now = time.monotonic()

        def hears(listener: Instance, mark: int, talker: Instance) -> bool:
            return any(talker.sent.get(text, 0) > now for text in listener.received[mark:])

        until(lambda: all(hears(*pair, talker) for pair in zip(running, marks, strict=True) for talker in running))
        sent = {text: at for instance in ever for text, at in instance.sent.copy().items()}
        until(lambda: not any(instance.missed(sent) for instance in running))

    threads = ThreadPoolExecutor(12)
    try:
        for instance in running:
            instance.start(threads)
        check()
        for i in range(3):
            if isinstance(backend, Starling):
                backend.restart(i + 1)
                check()
                until(lambda: running[i].gap_at)  # noqa: B023
            running[i].stop()
            running[i] = Instance(backend, i + 1)
            ever.append(running[i])
            running[i].start(threads)
            check()
        for instance in running:
            instance.stop()
    finally:
        threads.shutdown(wait=False)  # after a failure, they end with the servers
