import tempfile
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from conftest import Agent

from starlingmesh.testing import Sidecars

from .backends import Backend, Redis, Starling, redis_server


@pytest.fixture(scope="package")
def shared_cluster() -> Iterator[Sidecars]:
    with Sidecars(nodes=3) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def redis() -> Iterator[str]:
    with tempfile.TemporaryDirectory() as directory, redis_server(Path(directory)) as url:
        yield url


@pytest.fixture
def starling(shared_cluster: Sidecars, directory: Path) -> Iterator[Starling]:
    with Starling(shared_cluster, directory, uuid.uuid4().hex) as backend:
        yield backend


@pytest.fixture
def alone(sidecar: Sidecars, directory: Path) -> Iterator[Starling]:
    """One node, on which only the test causes gaps."""
    with Starling(sidecar, directory, "test") as backend:
        yield backend


@pytest.fixture
def crash(agent: Agent) -> Callable[[], None]:
    """Start a sidecar at api.sock in the directory, and return a function that kills it and starts the next one.

    It has no contacts. That of `alone` would look for its old address for a minute, and read no entries meanwhile.
    """
    first = agent()

    def crash() -> None:
        first.kill()
        first.wait()
        agent()

    return crash


@pytest.fixture
def failing(directory: Path) -> Iterator[Starling]:
    """A cluster that the test can damage."""
    with Sidecars(nodes=3) as cluster, Starling(cluster, directory, "test") as backend:
        yield backend


@pytest.fixture
def with_redis(redis: str, directory: Path) -> Iterator[Redis]:
    with Redis(redis, directory, uuid.uuid4().hex) as backend:
        yield backend


@pytest.fixture(params=["starling", "with_redis"])
def backend(request: pytest.FixtureRequest) -> Backend:
    backend: Backend = request.getfixturevalue(request.param)
    return backend
