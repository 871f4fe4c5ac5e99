"""The default limits of a sidecar, for a Mesh."""

import json
import re
import unicodedata
from collections.abc import Mapping
from typing import Any

from .._session import WRITES
from .._types import Error

MESSAGE_MAX = 4 << 20
VALUE_MAX = 65536
CALLS_MAX = 512
NAMES_MAX = 1024
METADATA_MAX = 32
TAGS_MAX = 64
RECOVERIES_MAX = 16
TIMEOUT_MAX = 600
AWAIT_MAX = 3600


def seconds(text: str) -> float:
    """Return a duration that a client library has written, in milliseconds."""
    return float(text.removesuffix("ms")) / 1000


def check_registration(r: Any) -> None:
    for field in ("methods", "groups"):
        names = getattr(r, field)
        if len(names) > NAMES_MAX:
            raise Error("TOO_MANY_HANDLERS", f"{len(names)} {field} are registered; the maximum is {NAMES_MAX}")
        for name in names:
            check_name(field, name)
    for name in r.methods:
        if name.startswith("starling."):
            raise Error("BAD_REQUEST", f"methods: {name!r} is reserved for built-in methods")
    for name in r.recover.values():
        check_name("recover", name)
        if name.startswith("starling."):
            raise Error("BAD_REQUEST", f"recover: {name!r} is reserved for built-in methods")
    if len(r.recover) > RECOVERIES_MAX:
        raise Error("BAD_REQUEST", f"recover: {len(r.recover)} methods have one; the maximum is {RECOVERIES_MAX}")
    _check_pairs("tags", r.tags, TAGS_MAX)


def check_call(kind: str, r: Any) -> None:
    if hasattr(r, "payload"):
        topic = getattr(r, "topic", "")
        check_name("topic" if topic else "method", topic or r.method)
        if (size := len(r.payload.data)) > MESSAGE_MAX:
            raise Error("PAYLOAD_TOO_LARGE", f"the payload has {size} bytes; the maximum is {MESSAGE_MAX}")
        _check_pairs("metadata", r.metadata, METADATA_MAX)
        if any(key.startswith("starling.") for key in r.metadata):
            raise Error("BAD_REQUEST", "metadata: names that begin with starling. are reserved")
    if hasattr(r, "targets"):
        _check_choice("targets.require", r.targets.require, "members", "serving", "all")
        if kind == "abcast":
            _check_choice("confirm", r.confirm, "none", "node", "handler")
        if not getattr(r, "topic", ""):
            _check_choice("targets.applications", r.targets.applications, "one", "all")
    most = AWAIT_MAX if kind == "await_peers" else TIMEOUT_MAX
    if getattr(r, "timeout", "") and seconds(r.timeout) > most:
        raise Error("BAD_REQUEST", f"timeout is {r.timeout}; the maximum is {most}s")
    if kind in WRITES:
        _check_key(r.bucket, r.key)
        if r.bucket.startswith("starling."):
            raise Error("BAD_REQUEST", f"the bucket {r.bucket!r} is reserved")
    elif kind in ("list_entries", "watch_entries") or (kind == "list_conflicts" and r.bucket):
        _check_key(r.bucket, "any")
    elif kind == "lead":
        _check_key("starling.leader", r.name)
    if hasattr(r, "value"):
        _check_value(r.value)


def _check_choice(field: str, value: str, *choices: str) -> None:
    if value and value not in choices:
        raise Error("BAD_REQUEST", f"{field} is {value[:40]!r}; it must be one of {', '.join(choices)}")


def _check_key(bucket: str, key: str) -> None:
    check_name("bucket", bucket)
    if "/" in bucket:
        raise Error("BAD_REQUEST", f"the bucket {bucket[:40]!r} must not contain a slash")
    if not key:
        raise Error("BAD_REQUEST", "the key must not be empty")
    check_name("bucket and key", f"{bucket}/{key}")


def _check_value(value: Any) -> None:
    if (size := len(value.content_type.encode()) + 1 + len(value.data)) > VALUE_MAX:
        raise Error("BAD_REQUEST", f"the value has {size} bytes with its content type; the maximum is {VALUE_MAX}")
    if re.match(r"\s*(application/|[^;]*\+)json\s*(;|$)", value.content_type, re.IGNORECASE):
        try:
            json.loads(value.data)
        except ValueError:
            raise Error("BAD_REQUEST", "the value has a content type of JSON, but is not valid JSON") from None


def _check_pairs(field: str, pairs: Mapping[str, str], most: int) -> None:
    if len(pairs) > most:
        raise Error("BAD_REQUEST", f"{field} has {len(pairs)} pairs; the maximum is {most}")
    for key, value in pairs.items():
        if not 0 < len(key.encode()) <= 255 or len(value.encode()) > 1024:
            rule = "the key must have 1 to 255 bytes and the value at most 1024"
            raise Error("BAD_REQUEST", f"{field} {key[:40]!r}: {rule}")


def check_group_name(group: str) -> None:
    if not re.fullmatch(r"[a-z0-9_-]{1,63}", group):
        rule = "must consist of 1 to 63 lower-case letters, digits, - and _"
        raise Error("BAD_REQUEST", f"the text after @ in a bucket names a state group, and {rule}")


def check_name(field: str, name: str) -> None:
    if not 0 < len(name.encode()) <= 254 or name[0] == "/" or any(unicodedata.category(c) == "Cc" for c in name):
        raise Error(
            "BAD_REQUEST",
            f"{field}: {name[:40]!r} must have 1 to 254 bytes and no control characters, and must not begin with /",
        )
