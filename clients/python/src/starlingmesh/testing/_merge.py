"""The one result of a node whose handler is declared for all applications."""

import base64
import json
from contextlib import suppress
from typing import Any

from ._limits import MESSAGE_MAX

Outcome = tuple[str, str, dict[str, Any]]
"""The verdict, whether the handler ran, and the payload, error or reason."""

UNREGISTERED: Outcome = "no_handler", "no", {"reason": "the application no longer serves the method"}
"""The outcome of a worker that gave up the method before it got the request, and is still connected."""


def merge(outcomes: list[Outcome]) -> Outcome:
    """Return one outcome for those of all workers. It is a success only if each of them is."""
    outcomes = [outcome for outcome in outcomes if outcome is not UNREGISTERED] or [UNREGISTERED]
    failures = [outcome for outcome in outcomes if outcome[0] not in ("replied", "delivered")]
    if not failures:
        return _merge_replies(outcomes)
    verdict, executed, fields = min(failures, key=lambda failure: ("maybe", "no", "yes").index(failure[1]))
    has_begun = any(outcome[1] != "no" for outcome in outcomes)
    if has_begun and executed == "no":
        return "timed_out" if verdict == "timed_out" else "handler_gone", "maybe", fields
    return verdict, executed, fields


def _merge_replies(outcomes: list[Outcome]) -> Outcome:
    replies = [fields["payload"] for verdict, _, fields in outcomes if verdict == "replied"]
    if not any(map(_has_content, replies)):
        return outcomes[0]
    array = b"[" + b",".join(map(_element, replies)) + b"]"
    if len(array) > MESSAGE_MAX:
        return "result_lost", "yes", {"reason": "the replies of the applications on the node exceed api.message_max"}
    return "replied", "yes", {"payload": {"data": array, "content_type": "application/json"}}


def _has_content(reply: Any) -> bool:
    if _is_json(reply):
        return reply.data.strip() not in (b"", b"null", b"{}")
    return bool(reply.data)


def _element(reply: Any) -> bytes:
    """Return a reply as JSON. Text becomes a string, and other bytes a string with base64."""
    data: bytes = reply.data
    with suppress(ValueError):  # a reply that is not what its content type claims counts as bytes
        if _is_json(reply):
            json.loads(data.decode())
            return data
        if _media_type(reply).startswith("text/"):
            return json.dumps(data.decode(), ensure_ascii=False).encode()
    return b'"' + base64.b64encode(data) + b'"' if data else b"null"


def _is_json(reply: Any) -> bool:
    kind = _media_type(reply)
    return kind == "application/json" or kind.endswith("+json")


def _media_type(reply: Any) -> str:
    content_type: str = reply.content_type
    return content_type.partition(";")[0].strip().lower()
