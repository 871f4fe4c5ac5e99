"""A call to all nodes stops waiting for its sidecar before its timeout."""

import time
from contextlib import closing
from pathlib import Path

import pytest

from starlingmesh import App, Error
from starlingmesh._engine import Engine


@pytest.mark.parametrize(("timeout", "wait"), [(2, 1.8), (20, 19.5)])
def test_the_end_of_the_timeout_is_reserved(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, timeout: float, wait: float
) -> None:
    waits: list[float] = []
    now = time.monotonic()

    def give_up(_: Engine, deadline: float) -> None:
        nonlocal now
        assert deadline > now, "it tries again in the reserved time"
        waits.append(deadline - now)
        now = deadline
        raise Error("NO_SIDECAR", "away")

    monkeypatch.setenv("STARLING_SOCKET", str(tmp_path / "none"))
    with closing(App()) as app, monkeypatch.context() as patch:
        app.start(required=False)
        patch.setattr(time, "monotonic", lambda: now)
        patch.setattr(Engine, "wait_for_link", give_up)
        with pytest.raises(Error):
            app.multicall("m", timeout=timeout)
        with pytest.raises(Error):
            list(app.multicall_stream("m", timeout=timeout))
        with pytest.raises(Error):
            app.abcast("m", confirm="handler", timeout=timeout)
        with pytest.raises(Error):
            app.call("m", node="a", timeout=timeout)
    assert waits == pytest.approx([wait, wait, wait, timeout])
