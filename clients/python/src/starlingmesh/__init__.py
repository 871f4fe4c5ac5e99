"""Starling for Python: call methods on all nodes of a cluster, serve methods, publish and subscribe, and watch the
members.

App is for programs with threads, and starlingmesh.aio.App for asyncio. Both connect to the local Starling sidecar.
starlingmesh.testing has clusters for tests.
"""

from ._cache import Cache
from ._json import configure_values
from ._state_threads import Bucket, Mirror, Role
from ._threads import App
from ._types import (
    AppError,
    Conflict,
    Conflicts,
    Entries,
    Entry,
    Error,
    Event,
    IncompleteError,
    Member,
    MemberChange,
    Members,
    Node,
    Payload,
    Request,
    Result,
    Results,
    Snapshot,
    Status,
)

__all__ = [
    "App",
    "AppError",
    "Bucket",
    "Cache",
    "Conflict",
    "Conflicts",
    "Entries",
    "Entry",
    "Error",
    "Event",
    "IncompleteError",
    "Member",
    "MemberChange",
    "Members",
    "Mirror",
    "Node",
    "Payload",
    "Request",
    "Result",
    "Results",
    "Role",
    "Snapshot",
    "Status",
    "configure_values",
]
