"""Which refusals of its own sidecar a retry survives."""

from collections.abc import Callable
from typing import Any

import pytest

from starlingmesh import Error, _calls
from starlingmesh._schema import message

type Begin = Callable[..., _calls.Plan[Any]]


def attempts(plan: _calls.Plan[Any], error: Error) -> int:
    """Return how often a plan asks if each attempt is refused, up to three times."""
    count, step = 0, next(plan)
    try:
        while count < 3:
            count += isinstance(step, _calls.Ask)
            step = plan.throw(error) if isinstance(step, _calls.Ask) else next(plan)
    except Error, StopIteration:
        pass
    return count


PLANS: dict[str, Begin] = {
    "call": lambda **options: _calls.call("m", node="a", timeout=600, **options),
    "multicall": lambda **options: _calls.multicall("m", timeout=600, **options),
}


@pytest.mark.parametrize("plan", PLANS.values(), ids=PLANS)
@pytest.mark.parametrize(("code", "want"), [("NOT_JOINED", 3), ("CALL_REFUSED", 3), ("NODE_UNKNOWN", 1)])
def test_only_a_retry_repeats_a_first_attempt_whose_refusal_passes(plan: Begin, code: str, want: int) -> None:
    assert attempts(plan(retry="if_not_executed"), Error(code)) == want
    assert attempts(plan(), Error(code)) == 1


@pytest.mark.parametrize("plan", PLANS.values(), ids=PLANS)
def test_a_retry_does_not_wait_for_a_sidecar_that_will_not_return(plan: Begin) -> None:
    error = Error("CALL_REFUSED")
    error._is_final = True
    assert attempts(plan(retry="if_not_executed"), error) == 1


@pytest.mark.parametrize(("code", "want"), [("NODE_UNKNOWN", 3), ("NOT_RUNNING", 1)])
def test_a_multicall_with_results_goes_on_until_the_app_is_closed(code: str, want: int) -> None:
    plan = PLANS["multicall"](retry="if_not_executed")
    next(plan)
    done = message("CallDone")()
    done.multicall.verdicts.add(name="a", node_id="1", verdict="down", executed="no")
    plan.send(done)
    assert attempts(plan, Error(code)) == want
