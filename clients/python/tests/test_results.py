"""Results have what the sidecar says about the course of a call."""

from starlingmesh._calls import _not_executed
from starlingmesh._read import read_results
from starlingmesh._schema import message


def test_results_have_the_waits_and_the_follow_ups() -> None:
    response = message("MulticallResponse")(
        verdicts=[{"name": "shop-2", "verdict": "down", "follow_up": "repetition"}],
        summary={"waits": [{"text": "waited 3.5s for shop-2"}]},
    )
    results = read_results(response)
    assert results.waits == ("waited 3.5s for shop-2",)
    assert results[0].follow_up == "repetition"


def test_a_retry_skips_each_name_that_has_run_the_call_or_will() -> None:
    response = message("MulticallResponse")(
        verdicts=[
            {"name": "open", "node_id": "1", "executed": "no"},
            {"name": "restarted", "node_id": "2", "executed": "no"},
            {"name": "kept", "node_id": "3", "executed": "no", "follow_up": "repetition"},
        ],
        extra=[{"name": "restarted", "node_id": "4", "executed": "yes"}],
    )
    assert [r.node for r in _not_executed(read_results(response))] == ["open"]
