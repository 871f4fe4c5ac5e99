"""What only Mesh has. The conformance suite compares the rest with real sidecars."""

import pytest

from starlingmesh import App
from starlingmesh.testing import Mesh


def test_a_zone_selects_its_nodes() -> None:
    with Mesh(3, zones={"node-1": "a", "node-3": "a"}) as mesh, App(socket=mesh.sockets["node-2"]) as app:
        assert [result.node for result in app.multicall("starling.ping", zone="a")] == ["node-1", "node-3"]
        assert [member.zone for member in app.members()] == ["a", "", "a"]
    with pytest.raises(ValueError, match="node-4"):
        Mesh(3, zones={"node-4": "a"})


def test_an_option_that_is_not_imitated_logs_one_warning(caplog: pytest.LogCaptureFixture) -> None:
    with Mesh(1) as mesh, App(socket=mesh.sockets["node-1"]) as app:
        for _ in range(2):
            app.multicall("starling.ping", require="serving", workload="a")
        app.subscribe("t", on_gap=print, patience=30)(print)
    assert [record.args for record in caplog.records] == [("workload",), ("patience",)]


def test_require_serving_excuses_only_a_node_that_has_never_had_an_application() -> None:
    with Mesh(2) as mesh, App(socket=mesh.sockets["node-2"]) as app:
        app.handle("m")(lambda _: 1)
        assert app.multicall("m").outcome == "some"
        app.multicall("m", require="serving", batch=1).check()
        with App(socket=mesh.sockets["node-1"]) as other:
            other.handle("m")(lambda _: 1)
        assert app.multicall("m", require="serving").outcome == "some"
