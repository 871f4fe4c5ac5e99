"""Registries on loopback for the tests: pypiserver, Verdaccio, and the OCI registry of crane. None has an upstream."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

PATIENCE = 900  # seconds; only a fault takes that long
CRANE = ["go", "run", "github.com/google/go-containerregistry/cmd/crane@v0.22.1"]
TWINE, PYPISERVER, VERDACCIO = "twine==7.0.0", "pypiserver==2.4.3", "verdaccio@6.10.4"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "starling")
TOOLS = CACHE / f"{TWINE}-{PYPISERVER}-{VERDACCIO}".replace("==", "@")


def install_tools() -> None:
    if (TOOLS / "installed").exists():
        return
    subprocess.run([sys.executable, "-m", "venv", TOOLS], check=True)
    subprocess.run([TOOLS / "bin/pip", "install", "--quiet", TWINE, PYPISERVER], check=True)
    quiet = ["--prefer-offline", "--no-fund", "--no-audit", "--ignore-scripts"]
    subprocess.run(["npm", "install", "--prefix", TOOLS, *quiet, VERDACCIO], check=True)
    (TOOLS / "installed").touch()


@contextlib.contextmanager
def serve(command: list[str], log: Path) -> Iterator[str]:
    """Runs a server, with a free port in place of {port}, and yields its address when it accepts connections."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    words = [word.replace("{port}", str(port)) for word in command]
    with log.open("w") as out, subprocess.Popen(words, stdout=out, stderr=out, start_new_session=True) as server:
        try:
            deadline = time.monotonic() + PATIENCE
            while True:
                with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)):
                    break
                with contextlib.suppress(subprocess.TimeoutExpired):
                    server.wait(0.1)
                if server.returncode is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"{words} did not start: {log.read_text()}")
            yield f"127.0.0.1:{port}"
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)  # `go run` has a child


def pypi(directory: Path) -> contextlib.AbstractContextManager[str]:
    options = ["-i", "127.0.0.1", "-p", "{port}", "-a", ".", "-P", ".", "--disable-fallback", str(directory)]
    return serve([f"{TOOLS}/bin/pypi-server", "run", *options], directory / "log")


def npm(directory: Path) -> contextlib.AbstractContextManager[str]:
    rights = {"**": {"access": "$all", "publish": "$all"}}
    config = directory / "config.yaml"
    config.write_text(json.dumps({"storage": "storage", "max_body_size": "100mb", "uplinks": {}, "packages": rights}))
    options = ["--config", str(config), "--listen", "127.0.0.1:{port}"]
    return serve([f"{TOOLS}/node_modules/.bin/verdaccio", *options], directory / "log")


def oci(directory: Path) -> contextlib.AbstractContextManager[str]:
    return serve([*CRANE, "registry", "serve", "--address", "127.0.0.1:{port}"], directory / "log")
