"""A value arrives as it was sent, or causes a warning or an error."""

import json
import math
import random
from collections.abc import Callable

import pytest
from support import PATIENCE

from starlingmesh import App, AppError, Payload, Request, _json, configure_values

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


@pytest.fixture(autouse=True)
def restore_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in "_strict_encoding", "_strict_decoding":
        monkeypatch.setattr(_json, name, getattr(_json, name))


def test_without_strict_a_lossy_value_arrives_with_one_warning(caplog: pytest.LogCaptureFixture) -> None:
    configure_values(strict=False)
    _json._warned.clear()
    for _ in range(2):
        assert Payload.of({"mean": math.nan, "all": [-math.inf, 2**64]}).value == {"mean": None, "all": [None, 2**64]}
        assert Payload.of({1: "a", "1": "b"}).value == {"1": "b"}
        assert Payload.of("\udc80ü").value == "\udc80ü"
        assert Payload.of({"\\\ud800": 1}).value == {"\\\ud800": 1}
        assert Payload(b"a\xff", "text/plain").value == "a\ufffd"
    assert len(caplog.records) == 4
    cycle: list[object] = [math.nan]
    cycle.append(cycle)
    for refused in cycle, [math.nan, {1}], [b"x"]:
        with pytest.raises((TypeError, ValueError)):
            Payload.of(refused)


def test_by_default_values_arrive_exactly_or_raise(app: App) -> None:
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


def random_value(choices: random.Random, depth: int) -> object:
    keys = [1, "1", -1, "-1", 1.5e300, "1.5e+300", False, "false", None, "null", '"1', '"1":', "a"]
    if not depth or not choices.randrange(4):
        return choices.choice(keys)
    return {key: [random_value(choices, depth - 1)] for key in choices.sample(keys, choices.randrange(4))}


def test_the_search_for_colliding_keys_finds_what_parsing_finds() -> None:
    for seed in range(2000):
        value = random_value(random.Random(seed), 3)
        text = json.dumps(value)
        if json.dumps(json.loads(text)) == text:
            assert Payload.of(value).value == json.loads(text), f"seed {seed}"
        else:
            with pytest.raises(TypeError, match="two keys"):
                Payload.of(value)


def test_keys_become_strings_as_in_the_json_module() -> None:
    value = {200: 5, None: {200: 1, 0.5: 2}, False: 3, "other": 4}
    assert Payload.of(value).value == {"200": 5, "null": {"200": 1, "0.5": 2}, "false": 3, "other": 4}


def test_keys_and_names_with_a_surrogate_are_refused(app: App) -> None:
    bad = "half \ud83d"
    with app:
        bucket = app.bucket("b")
        requests: list[Callable[[], object]] = [
            lambda: bucket.put(bad),
            lambda: bucket.hold(bad),
            lambda: bucket.add(bad),
            lambda: bucket.delete(bad),
            lambda: bucket.entries(bad),
            lambda: app.bucket(bad).put("k"),
            lambda: app.owner(bad),
            lambda: app.call(bad, node="node-1"),
            lambda: app.cast("m", key=bad),
            lambda: app.publish(bad),
            lambda: app.publish("t", metadata={"k": bad}),
        ]
        for request in requests:
            with pytest.raises((TypeError, ValueError)):
                request()
        assert not bucket.entries()


def test_text_that_is_not_utf8_opens_unless_the_application_asks_for_strict() -> None:
    assert Payload(b"\xff", "text/plain").value == "\ufffd"
    configure_values(strict=True)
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
