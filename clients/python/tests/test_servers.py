"""Each server and worker of the manual starts without a sidecar, and loses no job when it is replaced or stopped."""

import itertools
import os
import re
import shlex
import signal
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest
from support import PATIENCE, Programs, replies, until
from test_django import PROJECT
from test_readme import FILES, FRAMEWORKS, get

from starlingmesh import App

JOB = """
def note(text):
    with open("jobs", "a") as file:
        file.write(text + "\\n")

@mesh.handle("job")
def job(request):
    import os, time
    if request.value == "pid":
        return os.getpid()
    note(f"begun {request.value}")
    time.sleep(0.2)  # longer than the rest of an exit
    note(f"done {request.value}")
"""

# A plain function must not block an event loop.
ASYNC_JOB = (
    JOB.replace("def job", "async def job").replace("os, time", "asyncio, os").replace("time.", "await asyncio.")
)


class Server(NamedTuple):
    command: str
    hup: str = ""  # SIGHUP replaces the workers if it is sent to the "parent", or to the "workers"
    sale: bool = False  # it has the page /sale


GUNICORN = "-m gunicorn -b unix:http -w 2"
UWSGI = "uwsgi_.py --http-socket ./http -p 2 --pythonpath . " + re.findall(r"`uwsgi (.*?) --module", FRAMEWORKS)[0]
UWSGI += " --hook-accepting print:accepting!"
CELERY = "-b memory:// worker --concurrency=1 --hostname=test --loglevel=info --pool"
COMMON = [
    Server(f"{GUNICORN} -c hooks.py --preload service:application", "parent", sale=True),
    Server(f"-m celery -A tasks {CELERY} prefork"),
    Server("-m uvicorn --uds http mysite.asgi:application"),
]
VARIANTS = [
    *(
        Server(f"{GUNICORN} -c hooks.py -k {worker} service:application", "parent", sale=True)
        for worker in ("sync", "gthread", "gevent")
    ),
    *(Server(f"{UWSGI} --module start_uwsgi:application {more}", "workers", True) for more in ("", "--lazy-apps")),
    *(Server(f"-m celery -A pools {CELERY} {pool}") for pool in ("threads", "gevent", "eventlet")),
    Server("-m uvicorn --uds http web:app"),
    Server(f"{GUNICORN} -k uvicorn_worker.UvicornWorker web:app", "parent"),
    Server(f"{GUNICORN} --preload mysite.wsgi", "parent"),
    Server(f"{GUNICORN} -k uvicorn_worker.UvicornWorker mysite.asgi:application", "parent"),
    Server(f"{UWSGI} --module mysite.wsgi", "workers"),
    Server("-m daphne -u http mysite.asgi:application"),
    *(Server(f"-m celery -A mysite {CELERY} {pool}") for pool in ("prefork", "solo", "threads")),
]


@pytest.fixture(autouse=True)
def project(directory: Path) -> None:
    files = FILES | PROJECT | {"uwsgi_.py": "import pyuwsgi; pyuwsgi.run()", "jobs": ""}
    files["tasks.py"] += "celery.conf.worker_proc_alive_timeout = 60\n"
    files["pools.py"] = files["tasks.py"].replace("worker_process_init", "worker_init")
    files["service.py"] += JOB
    files["mysite/mesh.py"] += JOB
    files["web.py"] += ASYNC_JOB
    (directory / "mysite").mkdir()
    for name, text in files.items():
        (directory / name).write_text(text)


class Load:
    """Casts jobs while it waits. The app is the other worker of the node, and gets those that the server leaves."""

    def __init__(self, app: App, directory: Path) -> None:
        self._app, self._file = app, directory / "jobs"
        self._numbers = itertools.count()
        self.sent: set[int] = set()
        self._own: set[object] = set()
        app.handle("job")(lambda request: os.getpid() if request.value == "pid" else self._own.add(request.value))

    def cast(self) -> None:
        number = next(self._numbers)
        self._app.cast("job", number, node="node-1")
        self.sent.add(number)

    def workers(self) -> set[int]:
        return set(replies(self._app.multicall("job", "pid", timeout=PATIENCE))) - {os.getpid()}

    def noted(self, word: str) -> set[int]:
        return {int(line.split()[1]) for line in self._file.read_text().splitlines() if line.startswith(word)}

    def undone(self) -> set[int]:
        return self.sent - self.noted("done") - self._own


@pytest.mark.parametrize(
    "server",
    [*COMMON, *(pytest.param(server, marks=pytest.mark.variant) for server in VARIANTS)],
    ids=lambda server: server.command,
)
def test_a_server_starts_without_a_sidecar_and_loses_no_job(
    programs: Programs, app: App, server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    if "mysite" in server.command:
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "mysite.settings")
    path, programs.path = programs.path, str(programs.directory / "late")
    program = programs.python(*shlex.split(server.command))
    program.expect("no connection to the sidecar")
    if "celery" in server.command:  # until then, SIGTERM kills it
        until(lambda: "celery@test ready." in program.output)
    if server.sale:
        assert get(program, programs.directory, "/sale") == "off"
    load = Load(app, programs.directory)
    with app:
        app.bucket("flags").put("sale", "on")
        Path(programs.path).symlink_to(path)
        count = 2 if server.command.startswith((GUNICORN, UWSGI)) else 1
        until(lambda: len(load.workers()) == count)
        if server.sale:
            until(lambda: get(program, programs.directory, "/sale") == "on")

        def under_load(condition: Callable[[], object]) -> None:
            until(lambda: load.cast() or condition())  # type: ignore[func-returns-value]

        def await_signal_handlers(workers: int) -> None:
            if "UvicornWorker" in server.command:  # SIGTERM kills it while it loads the application
                under_load(lambda: program.output.count("Started server process") >= workers)
            if server.command.startswith(UWSGI):  # it loses SIGHUP until after the application has started
                under_load(lambda: program.output.count("accepting!\n") >= workers)

        await_signal_handlers(count)
        if server.hup:
            old = load.workers()
            for pid in old if server.hup == "workers" else [program.process.pid]:
                os.kill(pid, signal.SIGHUP)
            under_load(lambda: len(load.workers() - old) == count)
            await_signal_handlers(2 * count)
        under_load(lambda: load.noted("begun") - load.noted("done"))
        program.process.terminate()
        under_load(lambda: program.process.poll() is not None)
        assert program.wait() in (0, -signal.SIGTERM), program.output  # Uvicorn repeats the signal after its shutdown
        assert "Traceback" not in program.output
        assert load.noted("begun") == load.noted("done"), program.output
        until(lambda: not load.undone())
