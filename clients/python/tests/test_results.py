"""Results have what the sidecar says about the course of a call."""

from typing import Any

import pytest

from starlingmesh import Error
from starlingmesh._calls import _not_executed, call, multicall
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


def test_a_retry_excuses_a_node_that_discovery_has_dropped_and_asks_the_others_again() -> None:
    def respond(*verdicts: dict[str, str], **summary: tuple[str, ...]) -> Any:
        return message("CallDone")(multicall={"verdicts": verdicts, "summary": summary})

    lost = {"name": "lost", "node_id": "1", "verdict": "down", "executed": "no"}
    late = {"name": "late", "node_id": "2", "verdict": "no_handler", "executed": "no"}
    plan: Any = multicall("m", retry="if_not_executed", require="serving", timeout=600)
    next(plan)

    plan.send(respond(late, lost))
    assert next(plan).message.excuse_dropped
    plan.send(respond(late, left_out=("lost",)))
    assert list(next(plan).message.targets.nodes) == ["late", "lost"]
    plan.send(respond(late, dropped=("lost",)))
    assert list(next(plan).message.targets.nodes) == ["late"]
    with pytest.raises(StopIteration) as end:
        plan.send(respond(late | {"verdict": "replied", "executed": "yes"}))

    results = end.value.value
    assert [(r.verdict, r.excused) for r in results] == [("replied", False), ("down", True)]
    assert (results.outcome, results.left_out) == ("all", ())


def test_the_attempts_of_one_call_share_an_id_that_no_other_call_has() -> None:
    late = {"name": "late", "node_id": "1", "verdict": "no_handler", "executed": "no"}
    many: Any = multicall("m", retry="if_not_executed", timeout=600, expect=2)
    one: Any = call("m", retry="if_not_executed", timeout=600, node="late")
    first = next(many).message
    ids = [first.retry_id, next(one).message.retry_id]
    assert (first.is_retry, first.expect) == (False, 2)

    many.send(message("CallDone")(multicall={"verdicts": [late]}))
    one.send(message("CallDone")(call={"verdict": late}))

    second = next(many).message
    assert second.is_retry
    assert [second.retry_id, next(one).message.retry_id] == ids
    assert len({"", *ids}) == 3


def test_a_retry_excuses_no_node_that_the_caller_has_named() -> None:
    lost = {"name": "lost", "node_id": "1", "verdict": "down", "executed": "no"}
    plan: Any = multicall("m", retry="if_not_executed", require="serving", nodes=["lost"], timeout=600)
    next(plan)

    plan.send(message("CallDone")(multicall={"verdicts": [lost]}))

    assert not next(plan).message.excuse_dropped


@pytest.mark.parametrize(("options", "expected"), [({}, ""), ({"sample": 1}, "one"), ({"min_replies": 1}, "one")])
def test_a_retry_asks_as_many_workers_as_the_first_attempt(options: dict[str, int], expected: str) -> None:
    late = {"name": "late", "node_id": "1", "verdict": "no_handler", "executed": "no"}
    plan: Any = multicall("m", retry="if_not_executed", timeout=600, **options)
    assert not next(plan).message.targets.applications

    plan.send(message("CallDone")(multicall={"verdicts": [late]}))

    assert next(plan).message.targets.applications == expected


def test_only_values_raises_for_a_failed_worker() -> None:
    worker = {"name": "shop-1", "application": "web"}
    verdicts = [
        worker | {"pid": 7, "verdict": "replied"},
        worker | {"pid": 8, "verdict": "timed_out", "reason": "late"},
    ]
    results = read_results(message("MulticallResponse")(verdicts=verdicts))

    with pytest.raises(Error, match=r"1 of 2 replied; shop-1 \(worker 8\): timed_out \(late\) \(CALL_FAILED\)"):
        _ = results.values
    assert [result.ok for result in results] == [True, False]
    assert "application='web', pid=8" in str(results)
