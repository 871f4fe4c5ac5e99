"""Python warns of a fork in a process with threads. Those of the library pause, so they cause no warning.

The programs of all tests show that warning.
"""

import shlex

import pytest
from support import PATIENCE, Programs, until, variants

from starlingmesh import App

WARNING = "is multi-threaded"

HEAD = """
        def fork():
            if not (child := os.fork()):
                os._exit(0)
            os.waitpid(child, 0)
"""


def test_a_busy_app_forks_without_a_warning_and_loses_nothing(programs: Programs) -> None:
    program = programs.code(f"""{HEAD}
        import logging, queue

        logging.getLogger("starlingmesh").addFilter(lambda record: "forked after" not in record.msg)
        app, events, casts = starlingmesh.App(), queue.Queue(), queue.Queue()
        app.handle("m")(lambda request: casts.put((request.value, len(app.members()))))
        app.subscribe("t", on_gap=lambda: print("gap"))(lambda event: events.put(event.value))
        with app, app.lead("role") as role:
            for number in range(50):
                app.cast("m", number, node="node-1")
                app.publish("t", number, no_wait=True)
                fork()
            assert [events.get() for _ in range(50)] == list(range(50))
            assert sorted(casts.get() for _ in range(50)) == [(number, 1) for number in range(50)]
            assert not role.lost.is_set()
        fork()  # the threads of the closed app are still ending
    """)
    assert (program.wait(), program.output) == (0, "")


def test_a_topic_that_never_runs_out_of_events_pauses_too(programs: Programs) -> None:
    program = programs.code(f"""{HEAD}
        app, running = starlingmesh.App(), threading.Event()
        app.subscribe("t", on_gap=None)(lambda event: running.set() or app.publish("t") and None)
        app.start()
        for _ in range(10):
            app.publish("t")
        for _ in range(3):
            running.clear()
            running.wait()
            fork()
        os._exit(0)
    """)
    assert program.wait() == 0, program.output
    assert WARNING not in program.output


def test_a_handler_that_hangs_delays_only_one_fork_and_python_warns(programs: Programs) -> None:
    program = programs.code(f"""{HEAD}
        app, running, ends = starlingmesh.App(), threading.Event(), threading.Event()
        app.handle("hang", applications="one")(lambda request: running.set() or ends.wait())
        app.handle("echo", applications="one")(lambda request: request.value)
        with app:
            app.cast("hang", node="node-1")
            running.wait()
            starlingmesh._forks.RETRY_AFTER = {2 * PATIENCE}
            for starlingmesh._forks.PAUSE_TIMEOUT in 0.01, {2 * PATIENCE}:
                fork()
                assert app.call("echo", 1, node="node-1", timeout={PATIENCE}).value == 1
            ends.set()
    """)
    assert program.wait() == 0, program.output
    assert program.output.count(WARNING) == 2


def test_nothing_pauses_in_a_process_with_threads_of_its_own(programs: Programs) -> None:
    program = programs.code(f"""{HEAD}
        threading.Thread(target=threading.Event().wait, daemon=True).start()
        with starlingmesh.App():
            before = threading.enumerate()
            fork()
            assert threading.enumerate() == before
    """)
    assert program.wait() == 0, program.output
    assert WARNING in program.output


def test_handlers_block_the_same_signals_after_a_fork(programs: Programs) -> None:
    program = programs.code(f"""{HEAD}
        app = starlingmesh.App()
        app.handle("m", applications="one")(lambda _: sorted(signal.pthread_sigmask(signal.SIG_BLOCK, [])))
        signal.pthread_sigmask(signal.SIG_SETMASK, [signal.SIGUSR1])
        with app:
            signal.pthread_sigmask(signal.SIG_SETMASK, [signal.SIGUSR2])
            fork()
            assert app.call("m", node="node-1", timeout={PATIENCE}).value == [signal.SIGUSR1]
            assert signal.pthread_sigmask(signal.SIG_BLOCK, []) == {{signal.SIGUSR2}}
    """)
    assert (program.wait(), program.output) == (0, "")


@pytest.mark.parametrize("method", ["fork", "forkserver"])
def test_the_parent_and_the_workers_of_a_pool_make_calls(programs: Programs, method: str) -> None:
    (programs.directory / "pool.py").write_text(f"""if True:
        import multiprocessing, starlingmesh

        starlingmesh._forks.PAUSE_TIMEOUT = {PATIENCE}
        mesh = starlingmesh.App()

        def start():
            mesh.start()

        def name(_):
            return mesh.members()[0].name

        if __name__ == "__main__":
            with mesh:
                pool = multiprocessing.get_context({method!r}).Pool(2, start)
                print(*pool.map(name, range(2)), name(0))
                pool.close()
                pool.join()
    """)
    program = programs.python("pool.py")
    assert (program.wait(), program.output) == (0, "node-1 node-1 node-1\n")


SITE = f"""
import os, celery, django.conf, starlingmesh.django

starlingmesh._forks.PAUSE_TIMEOUT = {PATIENCE}
django.conf.settings.configure()
tasks = celery.Celery(broker="memory://")
tasks.conf.worker_proc_alive_timeout = {PATIENCE}
mesh = starlingmesh.django.App()
mesh.handle("pid")(lambda request: os.getpid())
mesh.members()  # connects the parent
"""

SERVERS = {
    "gunicorn": "-m gunicorn -b unix:http -w 2 --preload wsgi",
    "celery": "-m celery -A site_:tasks worker --concurrency=2 --hostname=test --pool prefork",
    "uwsgi": "-c 'import pyuwsgi; pyuwsgi.run()' --master --http-socket ./http -p 2 --pythonpath . --module wsgi",
}


@pytest.mark.parametrize("server", ["gunicorn", *variants("celery", "uwsgi")])
def test_a_server_whose_parent_has_made_a_call_does_not_warn(programs: Programs, app: App, server: str) -> None:
    (programs.directory / "site_.py").write_text(SITE)
    (programs.directory / "wsgi.py").write_text("from site_ import mesh\nmesh.serve()\napplication = print")
    program = programs.python(*shlex.split(SERVERS[server]))
    with app:
        until(lambda: sum(result.ok for result in app.multicall("pid", timeout=PATIENCE)) == 2)
    program.kill()
    assert WARNING not in program.output
