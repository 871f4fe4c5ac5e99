"""The default limits of a sidecar, for a Mesh."""

import unicodedata
from typing import Any

from .._types import Error

MESSAGE_MAX = 4 << 20
VALUE_MAX = 65536
CALLS_MAX = 512
NAMES_MAX = 1024
METADATA_MAX = 32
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


def check_call(kind: str, r: Any) -> None:
    if hasattr(r, "payload"):
        topic = getattr(r, "topic", "")
        check_name("topic" if topic else "method", topic or r.method)
        if (size := len(r.payload.data)) > MESSAGE_MAX:
            raise Error("PAYLOAD_TOO_LARGE", f"the payload has {size} bytes; the maximum is {MESSAGE_MAX}")
        if len(r.metadata) > METADATA_MAX:
            raise Error("BAD_REQUEST", f"metadata has {len(r.metadata)} pairs; the maximum is {METADATA_MAX}")
    most = AWAIT_MAX if kind == "await_peers" else TIMEOUT_MAX
    if getattr(r, "timeout", "") and seconds(r.timeout) > most:
        raise Error("BAD_REQUEST", f"timeout is {r.timeout}; the maximum is {most}s")
    if hasattr(r, "value") and (size := len(r.value.data)) > VALUE_MAX:
        raise Error("BAD_REQUEST", f"the value has {size} bytes; the maximum is {VALUE_MAX}")


def check_name(field: str, name: str) -> None:
    if not 0 < len(name.encode()) <= 254 or name[0] == "/" or any(unicodedata.category(c) == "Cc" for c in name):
        raise Error(
            "BAD_REQUEST",
            f"{field}: {name[:40]!r} must have 1 to 254 bytes and no control characters, and must not begin with /",
        )
