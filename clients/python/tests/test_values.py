"""A value arrives as it was sent, or raises an error."""

import json
import math

import pytest
from support import PATIENCE

from starlingmesh import App, AppError, Payload, Request

EXACT = [
    2**53 + 1,
    -(2**64),
    {"id": 2**63 - 1},
    0.1,
    1.0,
    -0.0,
    1e300,
    {"1": {"true": '"2":'}},
    "",
    b"",
    b"\xff",
    "\0ü",
]
REFUSED = [math.nan, [math.inf], {1, 2}, {"data": b"x"}, "\ud800", ["\ud800"]]
REFUSED += [{(1, 2): 0}, *([{"nested": {key: 0, json.dumps(key): 1}}] for key in (1, -1, 1.5e300, True, None))]


def test_values_arrive_exactly_or_raise(app: App) -> None:
    app.handle("echo")(lambda request: request.value)
    app.handle("refused")(lambda request: REFUSED[request.value])
    with app:
        for value in EXACT:
            app.bucket("b").put("k", value)
            assert repr(app.call("echo", value, node="node-1").value) == repr(value)
            assert repr(app.bucket("b").entries()[0].value) == repr(value)
        for i, refused in enumerate(REFUSED):
            with pytest.raises((TypeError, ValueError)):
                app.publish("t", refused)
            assert app.call("refused", i, node="node-1").verdict == "app_error"
        assert app.bucket("counters").add("k", 2**53 + 1) == 2**53 + 1


def test_keys_become_strings_as_in_the_json_module() -> None:
    value = {200: 5, None: {200: 1, 0.5: 2}, False: 3, "other": 4}
    assert Payload.of(value).value == {"200": 5, "null": {"200": 1, "0.5": 2}, "false": 3, "other": 4}


def test_text_that_is_not_utf8_is_not_replaced() -> None:
    with pytest.raises(UnicodeError):
        _ = Payload(b"\xff", "text/plain").value


def test_each_error_of_a_handler_is_a_reply(path: str, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("CRITICAL", "starlingmesh")  # pytest cannot report a log with invalid text
    errors = [ValueError("\ud800"), AppError("large", "x" * 6_000_000), AppError("large", "", bytes(6_000_000))]
    app = App(socket=path, handlers=1)

    @app.handle("fail")
    def fail(request: Request) -> None:
        raise errors[request.value]

    @app.handle("coroutine")
    async def coroutine(request: Request) -> None: ...

    with app:
        results = [app.call("fail", i, node="node-1", timeout=PATIENCE) for i in range(3)]
        assert [r.error and r.error.code for r in results] == ["error", "large", "reply_too_large"]
        assert "aio.App" in str(app.call("coroutine", node="node-1").error)
