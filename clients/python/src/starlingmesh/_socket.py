"""Finds the socket of the sidecar."""

import os
import socket

from ._types import Error

_DENIED = (
    "permission denied; add this user to the socket's group (`usermod -aG GROUP USER`; "
    "systemd: also SupplementaryGroups; Docker: group_add), or set api.group to a group of this user"
)


def connect(path: str) -> socket.socket:
    """Connect to the sidecar. It never waits: a unix socket accepts a connection immediately or not at all.

    If path is empty, the variable STARLING_SOCKET has the path. Without both, the usual paths are tried.
    """
    tried = []
    is_denied = False
    for candidate, source in _candidates(path):
        s = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        s.setblocking(False)
        try:
            s.connect(candidate.removeprefix("unix://"))
        except OSError as error:
            s.close()
            is_denied = is_denied or isinstance(error, PermissionError)
            tried.append(f"{candidate} ({source}): {error.strerror or error}")
        else:
            return s
    remedy = "check that `starling agent` is running" + (
        "; if it uses another socket, set STARLING_SOCKET to its path" if len(tried) > 1 else ""
    )
    if is_denied:
        remedy = _DENIED
    raise Error("NO_SIDECAR", f"cannot connect to a sidecar; {remedy}; tried {', '.join(tried)}")


def _candidates(path: str) -> list[tuple[str, str]]:
    if path:
        return [(path, "option socket")]
    if path := os.environ.get("STARLING_SOCKET", ""):
        return [(path, "STARLING_SOCKET")]
    usual = [("/run/starling/api.sock", "default")]
    if directory := os.environ.get("XDG_RUNTIME_DIR"):
        usual.append((os.path.join(directory, "starling", "api.sock"), "XDG_RUNTIME_DIR"))
    return usual
