"""Forks, signals, and the end of a process."""

import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import PATCHES, PATIENCE, Programs, Proxy, outlast_a_role, until

from starlingmesh import App
from starlingmesh.testing import Sidecars

FORKS = {
    "os": "fork = os.fork",
    "no hooks": "import ctypes; fork = ctypes.PyDLL(None).fork",
    "gevent": "from gevent import monkey; monkey.patch_all(); fork = os.fork",
}


@pytest.mark.parametrize("fork", FORKS.values(), ids=FORKS)
def test_after_a_fork_apps_mirrors_and_roles_work_or_raise(programs: Programs, fork: str) -> None:
    program = programs.code(f"""
        {fork}
        def refused(function):
            try:
                function()
            except starlingmesh.Error as error:
                return "app.start()" in error.message

        app = starlingmesh.App()
        app.start()
        app.bucket("flags").put("mode", "old")
        flags = app.bucket("flags").mirror()
        with app.lead("role") as role:
            import sys
            sys.setswitchinterval({PATIENCE})  # a child without hooks hangs if another thread has asked for the GIL
            time.sleep(0.1)  # lets the other threads finish their work
            if not (child := fork()):
                assert refused(lambda: flags.value("mode")) and refused(lambda: list(flags)) and refused(app.members)
                assert role.lost.is_set()
                role.close()
                app.close()
                with starlingmesh.App() as other:
                    other.bucket("flags").put("mode", "new")
                app.start()
                print("the child reads", flags.value("mode"))
                os._exit(0)
            os.waitpid(child, 0)
            assert len(app.members()) == 1 and not role.lost.is_set()
    """)
    assert program.wait() == 0, program.output
    assert program.output == "the child reads new\n"


@pytest.mark.parametrize(
    ("applications", "is_started", "warnings"), [(None, True, 1), ("all", True, 1), ("all", False, 0), ("one", True, 0)]
)
def test_a_fork_after_the_start_warns_once_of_a_handler_for_all_workers(
    programs: Programs, applications: str | None, is_started: bool, warnings: int
) -> None:
    program = programs.code(f"""
        app = starlingmesh.App()
        app.handle("cache.delete", applications={applications!r})(lambda request: None)
        if {is_started}:
            app.start()
        for _ in range(3):
            if not (child := os.fork()):
                os._exit(0)
            os.waitpid(child, 0)
    """)
    assert program.wait() == 0, program.output
    assert program.output.count("gets no requests for cache.delete") == warnings, program.output


def test_a_fork_after_the_start_warns_of_a_subscription(programs: Programs) -> None:
    program = programs.code("""
        with starlingmesh.App() as app:
            app.subscribe("prices", on_gap=None)(print)
            if not os.fork():
                os._exit(0)
    """)
    program.expect("gets no messages for prices")


@pytest.mark.parametrize(("options", "warned"), [([], ["before", "after", "django"]), (["--lazy-apps"], [])])
def test_only_an_app_that_serves_in_the_master_of_uwsgi_warns(
    programs: Programs, options: list[str], warned: list[str]
) -> None:
    code = """if True:
        import starlingmesh, starlingmesh.django

        before, after = starlingmesh.App(), starlingmesh.App()
        django, caller = starlingmesh.django.App(), starlingmesh.django.App()
        before.handle("before", applications="all")(print)
        before.start()
        after.start()
        after.subscribe("after", on_gap=None)(print)
        for name, app in ("django", django), ("caller", caller):
            app.handle(name, applications="all")(print)
            app.status()
        django.start()
        application = print
        print("apps are running", flush=True)
    """
    (programs.directory / "site_.py").write_text(code)
    common = "--master --enable-threads --http-socket ./http --pythonpath . --module site_"
    server = programs.python("-c", "import pyuwsgi; pyuwsgi.run()", *common.split(), *options)

    server.expect("apps are running")
    assert re.findall(r"gets no \w+ for (\w+)", server.output) == warned


@pytest.mark.parametrize("first", ["", "import starlingmesh; "], ids=["patched first", "imported first"])
@pytest.mark.parametrize("patch", PATCHES)
def test_an_app_works_with_greenlets(programs: Programs, patch: str, first: str) -> None:
    code = f"""if True:
        {first}{patch}
        import queue, threading, starlingmesh
        app, received = starlingmesh.App(), queue.Queue()
        app.handle("echo")(lambda request: request.value)
        app.subscribe("t", on_gap=print)(received.put)

        def work():
            for size in (1, 2 << 20):  # the larger one does not fit into the socket
                assert len(app.call("echo", bytes(size), node="node-1", timeout={PATIENCE}).value) == size
            app.publish("t", no_wait=True)

        with app, app.lead("role"):
            for _ in range(5):
                threading.Thread(target=work).start()
            print(len([received.get() for _ in range(5)]), "messages")
    """
    program = programs.python("-c", code)
    assert (program.wait(), program.output) == (0, "5 messages\n")


def test_the_library_works_with_the_pure_python_protobuf(programs: Programs, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")
    program = programs.code("""
        from starlingmesh.testing import Mesh
        with Mesh(nodes=2) as cluster, starlingmesh.App(socket=cluster.sockets["node-1"]) as app:
            app.handle("m")(lambda request: 1)
            app.subscribe("t", on_gap=lambda: None)(lambda event: None)
            app.bucket("b").put("k", 2)
            app.wait_for_peers(1, serving="m", timeout=60)
            with app.lead("role"):
                values = app.multicall("m", serving="m").values
                print([member.self for member in app.members()], values, app.owns("k", method="m"))
                print(app.publish("t", confirm="handler")[0].ok, app.bucket("b").mirror().value("k"))
    """)
    assert (program.wait(), program.output) == (0, "[True, False] [1] True\nTrue 2\n")


def test_a_process_serves_after_its_main_thread_has_ended(programs: Programs, app: App) -> None:
    program = programs.code("""
        def work():
            threading.main_thread().join()
            print("alone")
            input()

        app = starlingmesh.App()
        app.handle("m")(lambda request: "here")
        app.subscribe("t", on_gap=print)(print)
        app.start()
        threading.Thread(target=work).start()
    """)
    program.expect("alone")
    with app:
        assert app.call("m", node="node-1", timeout=PATIENCE).value == "here"
        assert app.publish("t", confirm="handler", timeout=PATIENCE)[0].ok
    program.proceed()
    assert program.wait() == 0


@pytest.mark.parametrize("end", ["app.close(0.1)", "starlingmesh._engine_threads.EXIT_TIMEOUT = 0.1"])
def test_a_process_exits_although_its_handlers_hang(programs: Programs, end: str) -> None:
    program = programs.code(f"""
        running = threading.Barrier(3)
        def hang(_):
            running.wait()
            threading.Event().wait()

        app = starlingmesh.App()
        app.handle("m")(hang)
        app.subscribe("t", on_gap=print)(hang)
        app.start()
        app.cast("m", node="node-1")
        app.publish("t")
        running.wait()
        {end}
    """)
    assert (program.wait(), program.output) == (0, "")


def test_a_process_that_exits_without_close_finishes_its_requests(programs: Programs, app: App) -> None:
    program = programs.code("""
        started = threading.Event()
        def slow(_):
            started.set()
            threading.main_thread().join()
            time.sleep(0.1)
            return "done"

        app = starlingmesh.App()
        app.handle("slow")(slow)
        app.start()
        print("ready")
        started.wait()
    """)
    program.expect("ready")
    with app:
        assert app.call("slow", node="node-1", timeout=PATIENCE).value == "done"


def test_an_exception_in_main_ends_a_program_with_asyncio(programs: Programs) -> None:
    program = programs.code("""
        async def main():
            await starlingmesh.aio.App().start()
            raise RuntimeError("no database")
        asyncio.run(main())
    """)
    assert program.wait() == 1
    assert program.output.endswith("RuntimeError: no database\n")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize("main", ["starlingmesh.App", "starlingmesh.aio.App"])
def test_run_ends_with_a_signal(programs: Programs, app: App, main: str, number: signal.Signals) -> None:
    code = f"""
        app = {main}(socket=sys.argv[1])
        app.handle("m")(print)
        if serving := app.run():
            asyncio.run(serving)
    """
    serving, waiting = programs.code(code, programs.path), programs.code(code, "missing")
    waiting.expect("no connection to the sidecar")
    with app:
        until(lambda: app.members(serving="m"))
        for program in (serving, waiting):
            program.process.send_signal(number)
            assert program.wait() == 0, program.output
        until(lambda: not app.members(serving="m"))


RUN = """
    app = {main}(socket=sys.argv[1])

    def work(request):
        print("working")
        os.read(0, 1)
        return "done"

    async def work_in_loop(request):
        print("working")
        proceeds = asyncio.Event()
        asyncio.get_running_loop().add_reader(0, proceeds.set)
        await proceeds.wait()
        return "done"

    app.handle("m")(work_in_loop if "aio" in "{main}" else work)
    close = app.close
    app.close = lambda: print("closing") or close({patience})
    signal.signal(signal.SIGUSR1, lambda *_: print("still here"))
    {prepare}
    if serving := app.run():
        asyncio.run(serving)
    print("ended")
"""


@pytest.mark.parametrize("second", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize("first", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize("main", ["starlingmesh.App", "starlingmesh.aio.App"])
def test_only_ctrl_c_interrupts_the_close_of_run(
    programs: Programs, app: App, main: str, first: signal.Signals, second: signal.Signals
) -> None:
    program = programs.code(RUN.format(main=main, patience=2 * PATIENCE, prepare=""), programs.path)
    with app, ThreadPoolExecutor() as pool:
        until(lambda: app.members(serving="m"))
        call = pool.submit(app.call, "m", node="node-1", timeout=PATIENCE)
        program.expect("working")
        program.process.send_signal(first)
        program.expect("closing")
        until(lambda: not app.members(serving="m"))
        program.process.send_signal(second)
        if second == signal.SIGINT:
            program.expect("ended")
            program.kill()
            return

        def responds() -> bool:
            # While SIGTERM is pending, another thread can get this signal, which does not wake the main one.
            program.process.send_signal(signal.SIGUSR1)
            return "still here" in program.output

        until(responds)
        assert app.call("starling.ping", node="node-1", timeout=PATIENCE).ok
        assert "ended" not in program.output
        program.proceed()
        assert call.result().value == "done"
        assert program.wait() == 0, program.output


@pytest.mark.parametrize("main", ["starlingmesh.App", "starlingmesh.aio.App"])
def test_run_ends_with_a_signal_that_another_thread_receives(programs: Programs, app: App, main: str) -> None:
    prepare = "threading.Thread(target=lambda: (input(), signal.raise_signal(signal.SIGTERM))).start()"
    program = programs.code(RUN.format(main=main, patience=PATIENCE, prepare=prepare), programs.path)
    with app:
        until(lambda: app.members(serving="m"))
    program.proceed()
    assert program.wait() == 0, program.output


def test_a_leader_that_was_stopped_keeps_its_role_until_its_sidecar_hangs(
    programs: Programs, sidecar: Sidecars, proxy: Proxy
) -> None:
    passed = programs.directory / "passed"
    passed.write_text("0")
    program = programs.code(f"""
        import pathlib, types
        start, passed = time.monotonic(), pathlib.Path({str(passed)!r})
        clock = types.SimpleNamespace(monotonic=lambda: start + float(passed.read_text()))
        starlingmesh._following.time = clock
        app = starlingmesh.App(socket={proxy.path!r})
        app.start()
        with app.lead("role") as role:
            print("leading")
            input()
            app.status()
            lost, behind = role.lost.is_set(), time.monotonic() - clock.monotonic()
            clock.monotonic = lambda: time.monotonic() - behind
            valid_until = role._valid_until
            while role._valid_until == valid_until and not role.lost.wait(0.01):
                pass  # the next response starts a timer for the clock that runs again
            print("lost:", lost)
            print("lost:", role.lost.wait())
    """)
    program.expect("leading")
    program.process.send_signal(signal.SIGSTOP)
    os.waitpid(program.process.pid, os.WUNTRACED)
    passed.write_text(str(outlast_a_role(proxy)))
    program.process.send_signal(signal.SIGCONT)
    program.proceed()
    assert program.expect("lost") == "lost: False"
    sidecar.pause("node-1")
    assert program.expect("lost") == "lost: True"
    sidecar.resume("node-1")


@pytest.mark.parametrize(
    "start", ["app.start()", "asyncio.new_event_loop().run_until_complete(app.start())"], ids=["threads", "asyncio"]
)
def test_an_idle_process_gets_no_requests_during_its_exit(programs: Programs, app: App, start: str) -> None:
    program = programs.python(
        "-c",
        f"""if True:
        import atexit
        atexit.register(lambda: input("exiting\\n"))  # it runs after the function of the library
        import asyncio, starlingmesh.aio
        app = starlingmesh.{"aio." if "asyncio" in start else ""}App()
        app.handle("m")(print)
        {start}
        """,
    )
    program.expect("exiting")
    with app:
        assert app.call("m", node="node-1").verdict == "no_handler"
