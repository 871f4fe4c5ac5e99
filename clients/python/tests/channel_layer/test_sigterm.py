"""A process passes on its waiting messages at SIGTERM, and then ends as it would without the layer."""

import asyncio
import signal

import pytest
from support import PATIENCE, Program, until, variants

from .backends import Server, Starling, numbered, take


def hand_over(starling: Starling, keeper: Program) -> None:
    """Let the only process that receives keep some jobs, terminate it, and find the jobs in its successor."""

    async def test() -> None:
        sender, successor = starling.layer(2), starling.layer(3)
        await sender.group_send("connect", numbered(0))
        processes = sender._process().link.directory
        until(lambda: processes.get("*"))
        for number in range(20):
            await sender.send("unread", numbered(number))
        await successor.new_channel()
        until(lambda: len(processes.get("*")) == 2)
        # The keeper is on node-1, and learns of the successor from there.
        witness = starling.layer(1)
        await witness.group_send("connect", numbered(0))
        until(lambda: len(witness._process().link.directory.get("*")) == 2)
        for process in processes.get("*"):
            await witness._process().link.ask(process, "settle")
        assert not successor._process().boxes.count("unread")
        keeper.process.terminate()
        assert keeper.wait() in (0, -signal.SIGTERM), keeper.output
        assert await asyncio.wait_for(take(successor, "unread", 20), PATIENCE) == list(range(20))

    asyncio.run(test())
    assert "Traceback" not in keeper.output


@pytest.mark.parametrize("kind", ["uvicorn", *variants("daphne", "gunicorn")])
def test_a_server_hands_over(starling: Starling, kind: str) -> None:
    server = Server(starling, 1, kind)
    client, _ = server.connect()
    with client:
        hand_over(starling, server.program)


def test_runworker_hands_over(starling: Starling) -> None:
    worker = starling.module(1, "django", "runworker", "jobs")
    hand_over(starling, worker)
    assert worker.wait() == -signal.SIGTERM


QUERY = """
import signal, sqlite3
from asgiref.sync import async_to_sync
from channels.layers import get_channel_layer

def query():
    database = sqlite3.connect(":memory:")
    database.create_function("announce", 0, lambda: print("the query runs"))
    rows = "with recursive c(x) as (select announce() union all select x from c)"
    database.execute(f"{rows} select count(*) from c").fetchall()

layer = get_channel_layer()
"""


def test_a_command_hands_over_and_exits_during_a_long_query(starling: Starling) -> None:
    command = starling.code(1, QUERY + "async_to_sync(layer.new_channel)(); query()")
    command.expect("the query runs")
    hand_over(starling, command)
    assert command.wait() == -signal.SIGTERM


def test_a_command_that_has_not_used_its_layer_exits_during_a_long_query(starling: Starling) -> None:
    command = starling.code(1, QUERY + "query()")
    command.expect("the query runs")
    command.process.terminate()
    assert command.wait() == -signal.SIGTERM


def test_a_command_exits_if_a_thread_without_python_receives_the_signal(starling: Starling) -> None:
    """Each new thread is such a thread for a moment."""
    code = """
import ctypes
libc, thread = ctypes.CDLL(None), ctypes.c_void_p()
libc.pthread_create(ctypes.byref(thread), None, libc.pause, None)
import threading, time
threading.Timer(0.2, libc.pthread_kill, (thread, signal.SIGTERM)).start()
time.sleep(3600)
"""
    command = starling.code(1, QUERY + code)
    assert command.wait() == -signal.SIGTERM, command.output


def test_the_thread_that_ends_a_command_never_receives_the_signal_itself(starling: Starling) -> None:
    code = """
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
os.kill(os.getpid(), signal.SIGTERM)
import time; time.sleep(0.5)
assert signal.SIGTERM in signal.sigpending()
"""
    command = starling.code(1, QUERY + code)
    assert command.wait() == 0, command.output


def test_a_command_exits_although_its_handler_has_caught_the_repeated_signal(starling: Starling) -> None:
    swallow = "kill, kills = os.kill, [max]; os.kill = lambda *given: (kills.pop() if kills else kill)(*given)\n"
    command = starling.code(1, QUERY + swallow + "async_to_sync(layer.new_channel)(); query()")
    command.expect("the query runs")
    command.process.terminate()
    assert command.wait() == -signal.SIGTERM


def test_the_sigterm_of_a_child_ends_only_the_child(starling: Starling) -> None:
    code = """
for _ in range(50):
    if not (child := os.fork()):
        query()
    os.kill(child, signal.SIGTERM)
    assert os.waitpid(child, 0)[1] == signal.SIGTERM
async_to_sync(layer.new_channel)()
"""
    command = starling.code(1, QUERY + code)
    assert command.wait() == 0, command.output


HANDLERS = {
    "before": "signal.signal(signal.SIGTERM, handle); layer = get_channel_layer()",
    "chained": "layer = get_channel_layer(); previous = signal.signal(signal.SIGTERM, handle)",
    # The main thread misses a signal that arrives just before it blocks. Here that is the first repeated one.
    "missed": "signal.signal(signal.SIGTERM, handle); layer = get_channel_layer(); "
    "kill, kills = os.kill, [os.kill, max]; os.kill = lambda *given: (kills.pop(0) if kills else kill)(*given)",
    "loop": "loop.add_signal_handler(signal.SIGTERM, handle); layer = get_channel_layer()",
}


@pytest.mark.parametrize("install", HANDLERS.values(), ids=HANDLERS)
def test_the_handler_of_a_program_runs_once_and_the_layer_still_works(starling: Starling, install: str) -> None:
    code = f"""
        import signal
        from channels.layers import get_channel_layer
        from starlingmesh.channels import _sigterm

        async def main():
            loop, signals, previous = asyncio.get_running_loop(), asyncio.Queue(), None

            def handle(*arguments):
                if callable(previous):
                    previous(*arguments)
                loop.call_soon_threadsafe(signals.put_nowait, 1)

            {install}
            await layer.new_channel()
            os.kill(os.getpid(), signal.SIGTERM)
            await signals.get()
            if previous:  # its handover still runs, and would warn about the message; a second one ends after it
                await asyncio.gather(*(asyncio.wrap_future(leaver.leave()) for leaver in _sigterm.leavers))
            await layer.send("jobs", {{"type": "test"}})
            print(await layer.receive("jobs"))
            await layer.close()
            print(signals.qsize())

        asyncio.run(main())
    """
    program = starling.code(1, code)
    assert (program.wait(), program.output) == (0, "{'type': 'test'}\n0\n")
