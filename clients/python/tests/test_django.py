"""The manual's project for Django, in the programs that run such a project."""

import os
import re
import signal
from pathlib import Path

import pytest
from support import PATIENCE, Program, Programs, until, variants

from starlingmesh import App

GUIDE = (Path(__file__).parents[3] / "docs/how-to/use-web-frameworks.md").read_text()
FILES = dict(re.findall(r"```python (mysite/\S+)\n(.*?)```", GUIDE, re.DOTALL))

PROJECT = FILES | {
    "mysite/__init__.py": "",
    "mysite/settings.py": 'SECRET_KEY, ALLOWED_HOSTS, ROOT_URLCONF = "test", ["*"], "mysite.urls"\n'
    'WSGI_APPLICATION = "mysite.wsgi.application"',
    "mysite/urls.py": "import mysite.tasks\nurlpatterns = []",
    "mysite/celery.py": "import celery\napp = celery.Celery(broker='memory://', include=['mysite.tasks'])\n"
    "app.conf.worker_proc_alive_timeout = 60",
    **{
        f"mysite/{kind}.py": f"from django.core.{kind} import get_{kind}_application\n"
        f"application = get_{kind}_application()\n{FILES['mysite/wsgi.py']}"
        for kind in ("wsgi", "asgi")
    },
}

GUNICORN = "-m gunicorn -b unix:http -w 2 mysite.wsgi"
ASGI = "mysite.asgi:application"
UWSGI = "uwsgi_.py --master --enable-threads --module mysite.wsgi --http-socket ./http -p 2 --pythonpath ."
CELERY = "-m celery -A mysite worker --concurrency=2 --hostname=test --pool"
COMMON = [f"{GUNICORN} --preload", f"{CELERY} prefork"]
PARENTS = [GUNICORN, f"{GUNICORN} --preload -k gevent", UWSGI]
SINGLES = [
    *(f"{CELERY} {pool}" for pool in ("solo", "threads", "gevent", "eventlet")),
    f"-m uvicorn --uds http {ASGI}",
    f"-m daphne -u http {ASGI}",
]


@pytest.fixture(autouse=True)
def project(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (directory / "mysite").mkdir()
    for name, text in PROJECT.items():
        (directory / name).write_text(text)
    (directory / "uwsgi_.py").write_text("import pyuwsgi; pyuwsgi.run()")
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "mysite.settings")
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")


def replies(app: App, server: Program) -> list[object]:
    assert server.process.poll() is None, server.output
    return [result.value for result in app.multicall("mysite.pid", timeout=PATIENCE) if result.ok]


@pytest.mark.parametrize("command", [*COMMON, *variants(*PARENTS, *SINGLES)])
def test_only_workers_serve_and_they_find_a_late_sidecar(programs: Programs, app: App, command: str) -> None:
    path, programs.path = programs.path, str(programs.directory / "late")
    server = programs.python(*command.split())
    server.expect("no connection to the sidecar")
    Path(programs.path).symlink_to(path)
    with app:
        until(lambda: len(replies(app, server)) == (1 if command in SINGLES else 2))
        old = set(replies(app, server))
        assert (server.process.pid in old) == (command in SINGLES)
        if "--preload" in command:
            server.process.send_signal(signal.SIGHUP)
            until(lambda: len(set(replies(app, server)) - old) == 2)


@pytest.mark.variant
def test_runserver_serves_only_the_new_code(programs: Programs, app: App) -> None:
    server = programs.python("-m", "django", "runserver", "127.0.0.1:0")
    source = programs.directory / "mysite/mesh.py"

    def reloaded() -> bool:
        os.utime(source)  # the reloader notices only changes after its first look
        return replies(app, server) == ["new"]

    with app:
        until(lambda: replies(app, server))
        assert server.process.pid not in replies(app, server)
        source.with_suffix(".new").write_text(source.read_text().replace("os.getpid()", '"new"'))
        source.with_suffix(".new").replace(source)
        until(reloaded)


def test_a_command_calls_at_once_and_serves_only_if_it_asks(programs: Programs) -> None:
    command = programs.code("""
        import queue
        from mysite.mesh import mesh
        from mysite.tasks import list_processes

        events = queue.Queue()
        mesh.subscribe("t", on_gap=lambda: events.put("gap"))(lambda event: events.put(event.value))
        processes = [result.value for result in mesh.multicall("mysite.pid") if result.ok]
        print(processes, mesh.publish("t", confirm="handler")[0].verdict, mesh.node.name)
        if not os.fork():  # the parent serves nothing yet, so this causes no warning
            os._exit(0)
        os.wait()
        mesh.start()
        mesh.publish("t", "message")
        print(list_processes() == [os.getpid()], events.get(), events.get())
        mesh.unsubscribe("t")
        if not os.fork():
            print(list_processes() == [os.getppid()])
            os._exit(0)
        os.wait()
    """)
    assert command.wait() == 0, command.output
    *before, warning, after = command.output.splitlines()
    assert (before, after) == (["[] no_handler node-1", "True gap message"], "True")
    assert "gets no requests for mysite.pid" in warning


def test_a_worker_that_has_made_a_call_serves_only_after_its_recovery(programs: Programs) -> None:
    worker = programs.code("""
        import time
        from mysite.mesh import mesh

        reloads = []
        mesh.handle("reload", recover="reload")(lambda _: reloads.append(time.sleep(0.1)))
        print(mesh.call("reload", node="node-1").verdict)
        mesh.serve()
        print(len(reloads))
    """)
    assert (worker.wait(), worker.output) == (0, "no_handler\n1\n")


def test_a_command_without_calls_needs_no_sidecar(programs: Programs) -> None:
    programs.path = "missing"
    command = programs.python("-m", "django", "check")
    assert (command.wait(), command.output) == (0, "System check identified no issues (0 silenced).\n")


def test_a_handler_leaves_no_database_connection_open(programs: Programs) -> None:
    with (programs.directory / "mysite/settings.py").open("a") as settings:
        print('\nDATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}', file=settings)
    program = programs.code("""
        from django.db import connections
        from mysite.mesh import mesh

        used = []
        mesh.handle("query")(lambda request: used.append(connections["default"].cursor().db))
        with mesh:
            print(mesh.call("query", node="node-1").ok, used[0].connection)
    """)
    assert (program.wait(), program.output) == (0, "True None\n")
