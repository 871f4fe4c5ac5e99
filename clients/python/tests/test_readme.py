"""The examples of README.md and of the guide to web frameworks have correct types and do what the pages claim."""

import asyncio
import http.client
import json
import re
import runpy
import shutil
import socket
import subprocess
import sys
import sysconfig
from pathlib import Path
from unittest.mock import AsyncMock, patch

import pytest
from support import PATIENCE, Program, Programs, replies, until, variants

from starlingmesh import App, Payload, Result, Results
from starlingmesh.testing import Sidecars

README = (Path(__file__).parent.parent / "README.md").read_text()
FRAMEWORKS = (Path(__file__).parents[3] / "docs/how-to/use-web-frameworks.md").read_text()
FILES = dict(re.findall(r"```python (\S+)\n(.*?)```", README + FRAMEWORKS, re.DOTALL))
SNIPPETS = re.findall(r"```python\n(.*?)```", README + FRAMEWORKS, re.DOTALL)

PRELUDE = """
import starlingmesh
app = starlingmesh.App()
users: dict[str, str] = {}
cache: dict[str, int] = {}
def create_report() -> None: ...
"""


DJANGO = """
from asgiref.sync import async_to_sync
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from service import count_workers
from starlingmesh import Error, aio

forgotten = aio.App()

async def ask():
    async with aio.App() as mesh:
        return (await mesh.status()).alive

def view(request):
    async_to_sync(forgotten.start)()
    try:
        async_to_sync(forgotten.status)()
    except Error as error:
        return HttpResponse(f"{count_workers()} {async_to_sync(ask)()} {error}")

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
urlpatterns = [path("", view)]
application = get_wsgi_application()
"""


@pytest.fixture(autouse=True)
def examples(directory: Path) -> None:
    for name, text in FILES.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)


def get(server: Program, directory: Path, page: str = "/") -> str:
    connection = http.client.HTTPConnection("localhost")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.settimeout(PATIENCE)
        connection.sock.connect(str(directory / "http"))
        connection.request("GET", page)
        response = connection.getresponse()
        assert response.status == 200, server.output
        return response.read().decode()


def await_workers(server: Program, app: App, method: str, count: int) -> None:
    def serving() -> bool:
        assert server.process.poll() is None, server.output
        return len(replies(app.multicall(method))) == count

    with app:
        until(serving)


def await_leader(app: App) -> None:
    with app:
        until(lambda: app.bucket("starling.leader").entries("reports"))


def stop(server: Program) -> None:
    server.process.terminate()
    assert server.wait() in (0, -15), server.output  # uvicorn repeats the signal after its shutdown
    assert "Traceback" not in server.output


def test_the_types_are_correct(directory: Path) -> None:
    (directory / "snippets.py").write_text(PRELUDE + "\n".join(SNIPPETS))
    (directory / "mysite" / "__init__.py").touch()
    options = ["--strict", "--ignore-missing-imports"]
    command = [sys.executable, "-m", "mypy", *options, *map(str, directory.glob("*.py")), str(directory / "mysite")]
    checked = subprocess.run(command, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout


def test_the_report_prints_what_the_page_shows(directory: Path) -> None:
    (wanted,) = re.findall(r"```output report.py\n(.*?)```", README, re.DOTALL)
    with Sidecars(nodes=3) as cluster, App(socket=cluster.sockets["node-3"]) as app:
        shops = [Program(directory, cluster.sockets[node], "shop.py") for node in ("node-1", "node-2")]
        try:
            until(lambda: len(app.members(serving="shop.price")) == 2)
            report = Program(directory, cluster.sockets["node-1"], "report.py")
            assert (report.wait(), report.output) == (0, wanted)
            for shop in shops:
                shop.process.terminate()
                assert shop.wait() == 0
        finally:
            for shop in shops:
                shop.kill()


@pytest.mark.parametrize(
    "command",
    [
        "uvicorn --uds http --loop asyncio",
        *variants(
            "uvicorn --uds http --loop uvloop",
            "gunicorn -b unix:http -k uvicorn_worker.UvicornWorker",
            "gunicorn -b unix:http -k uvicorn_worker.UvicornWorker --preload",
        ),
    ],
)
def test_the_example_for_asyncio_in_its_servers(programs: Programs, app: App, command: str) -> None:
    server = programs.python("-m", *command.split(), "web:app")
    server.expect("Uvicorn running" if command.startswith("uvicorn") else "startup complete")
    for total in (1, 2):
        assert json.loads(get(server, programs.directory, "/served")) == {
            "total": total,
            "missing": 0,
            "complete": True,
        }
    await_leader(app)
    stop(server)


def test_the_example_for_asyncio_counts_all_workers(programs: Programs, app: App, path: str) -> None:
    server = programs.python("-m", "uvicorn", "--uds", "http", "web:app")
    server.expect("Uvicorn running")
    with App(socket=path) as other_worker:
        other_worker.handle("web.served")(lambda request: 10)
        await_workers(server, app, "web.served", 2)
        assert json.loads(get(server, programs.directory, "/served"))["total"] == 11
    stop(server)


def test_the_example_for_asyncio_responds_without_a_sidecar(directory: Path) -> None:
    server = Program(directory, str(directory / "absent.sock"), "-m", "uvicorn", "--uds", "http", "web:app")
    try:
        server.expect("Uvicorn running")
        assert json.loads(get(server, directory, "/served")) == {"total": 0, "missing": 1, "complete": False}
    finally:
        server.kill()


def test_the_total_for_asyncio_is_incomplete_if_an_instance_is_left_out(directory: Path) -> None:
    web = runpy.run_path(str(directory / "web.py"))
    workers = [Result("node-1", "replied", "yes", payload=Payload.of(count)) for count in (2, 3)]
    results = Results(workers, outcome="unknown", left_out=("node-2",), left_out_count=1)
    with patch.object(web["mesh"], "multicall", AsyncMock(return_value=results)):
        assert asyncio.run(web["total"]()) == {"total": 5, "missing": 0, "complete": False}


@pytest.mark.parametrize("preload", [[], ["--preload"]], ids=["", "preload"])
@pytest.mark.parametrize("worker", ["sync", *variants("gthread", "gevent")])
def test_the_service_in_gunicorn(programs: Programs, app: App, worker: str, preload: list[str]) -> None:
    options = ["-c", "hooks.py", "-b", "unix:http", "-w", "2", "-k", worker, *preload]
    server = programs.python("-m", "gunicorn", *options, "service:application")
    await_workers(server, app, "service.pid", 2)
    assert get(server, programs.directory) == "2 workers"
    with app:
        until(lambda: app.bucket("services").entries("price"))
    stop(server)


@pytest.mark.parametrize("worker", ["sync", *variants("gevent")])
def test_a_worker_of_gunicorn_leads(programs: Programs, app: App, worker: str) -> None:
    options = ["-c", "job_hooks.py", "-b", "unix:http", "-w", "2", "-k", worker]
    server = programs.python("-m", "gunicorn", *options, "service:application")
    await_workers(server, app, "service.pid", 2)
    await_leader(app)
    stop(server)


@pytest.mark.parametrize("more", [[], ["--lazy-apps"]], ids=["", "lazy"])
def test_the_service_in_uwsgi(programs: Programs, app: App, more: list[str]) -> None:
    options = "--master --enable-threads --module start_uwsgi:application --http-socket ./http -p 2 --die-on-term"
    server = programs.code("import pyuwsgi; pyuwsgi.run()", *options.split(), "--pythonpath", ".", *more)
    await_workers(server, app, "service.pid", 2)
    assert get(server, programs.directory) == "2 workers"
    stop(server)


def test_the_service_in_celery(programs: Programs) -> None:
    server = programs.code("""
        from tasks import celery, count, signals
        celery.conf.update(broker_url="memory://", worker_redirect_stdouts=False, worker_proc_alive_timeout=60)
        signals.worker_ready.connect(lambda **_: count.delay() and None, weak=False)
        signals.task_success.connect(lambda result, **_: print("result:", result), weak=False)
        celery.worker_main(["worker", "--pool=prefork", "--concurrency=1", "--hostname=test"])
    """)
    assert server.expect("result:") == "result: 1"
    stop(server)


@pytest.mark.parametrize("pool", ["prefork", *variants("threads", "gevent", "eventlet")])
def test_a_worker_of_celery_connects_to_a_late_sidecar(programs: Programs, app: App, pool: str) -> None:
    if pool != "prefork":
        (programs.directory / "tasks.py").write_text(FILES["tasks.py"].replace("worker_process_init", "worker_init"))
    path, programs.path = programs.path, str(programs.directory / "late")
    options = ["-A", "tasks", "-b", "memory://", "worker", "--pool", pool, "--concurrency=1", "--hostname=test"]
    server = programs.python("-m", "celery", *options)
    server.expect("no connection to the sidecar")
    Path(programs.path).symlink_to(path)
    await_workers(server, app, "service.pid", 1)


def test_the_service_with_multiprocessing(programs: Programs) -> None:
    (programs.directory / "pool.py").write_text("""if True:
        import multiprocessing, service

        def start():
            service.mesh.start()

        if __name__ == "__main__":
            for method in multiprocessing.get_all_start_methods():
                with service.mesh, multiprocessing.get_context(method).Pool(1, initializer=start) as pool:
                    assert pool.apply(service.count_workers) >= 2
                    assert service.count_workers() >= 2
    """)
    program = programs.python("pool.py")
    assert program.wait() == 0, program.output


def test_django_with_async_to_sync(programs: Programs, app: App) -> None:
    (programs.directory / "site_.py").write_text(DJANGO)
    server = programs.python("-m", "gunicorn", "-c", "hooks.py", "-b", "unix:http", "site_:application")
    await_workers(server, app, "service.pid", 1)
    for _ in range(2):
        assert re.match("1 1 the event loop .* has ended", get(server, programs.directory))
    stop(server)


def test_the_example_for_topics_loads_its_state_from_the_others(
    directory: Path, cluster: Sidecars, monkeypatch: pytest.MonkeyPatch
) -> None:
    example = runpy.run_path(str(directory / "blocked.py"))
    with App(socket=cluster.sockets["node-2"]) as other:
        known = ["ann"]
        other.handle("blocked.list")(lambda request: known)
        monkeypatch.setenv("STARLING_SOCKET", cluster.sockets["node-1"])
        example["start"]()
        try:
            assert example["blocked"] == {"ann"}
            cluster.kill("node-1")
            known.append("bob")
            cluster.start("node-1")
            until(lambda: example["blocked"] == {"ann", "bob"})
            until(lambda: any(result.ok for result in other.publish("blocked.add", "eve", confirm="handler")))
            assert example["blocked"] == {"ann", "bob", "eve"}
        finally:
            example["app"].close()


def test_the_test_of_the_page_passes(directory: Path) -> None:
    runpy.run_path(str(directory / "test_shop.py"))["test_total"]()


def test_two_tests_share_the_fixture_of_the_page(directory: Path) -> None:
    (directory / "test_shared.py").write_text("""if True:
        import os, pytest
        sockets = set()

        @pytest.mark.parametrize("turn", [1, 2])
        def test(cluster, turn):
            sockets.add(cluster.sockets["node-3"])
            assert [os.path.exists(path) for path in sockets] == [True]
    """)
    program = Program(directory, "", "-m", "pytest", "--disable-plugin-autoload", "test_shared.py")
    try:
        assert program.wait() == 0, program.output
    finally:
        program.kill()


def test_sidecars_finds_the_binary_of_the_environment(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (directory / "starling").symlink_to(shutil.which("starling") or "")
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(sysconfig, "get_path", lambda *_: str(directory))
    with Sidecars(nodes=1) as cluster:
        assert list(cluster.sockets) == ["node-1"]
