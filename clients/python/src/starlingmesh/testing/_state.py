"""The calls of an app for entries and roles."""

import math
import time
from typing import Any

from .._schema import message
from .._types import Error
from ._limits import seconds
from ._node import Application
from ._shared import Write, newest_first


class StateCalls(Application):
    """A part of Connection."""

    async def _do_hold_entry(self, r: Any, _: int) -> dict[str, Any]:
        self.node.policy(r.bucket, "owned")
        self.node.entries.pop((r.bucket, r.key, self), None)
        self.node.entries[r.bucket, r.key, self] = r.value
        self.node.serving_changed()
        return {}

    async def _do_put_entry(self, r: Any, _: int) -> dict[str, Any]:
        policy, replaces = self.node.policy(r.bucket, r.policy), self._present(r)
        if policy == "siblings":
            shown = self.node.bucket(r.bucket).get(r.key)
            if not r.context and shown and r.value not in [e.value for e in shown.entries]:
                raise Error("BAD_REQUEST", f"the key {r.key} has a value; write the new one with its context")
            replaces = [w for w in replaces if str(w.number) in r.context.split(",")]
        self._write(r, policy, r.value, replaces, time.monotonic() + seconds(r.keep) if r.keep else math.inf)
        return {}

    async def _do_add_to_entry(self, r: Any, _: int) -> dict[str, Any]:
        self.node.policy(r.bucket, "counter")
        present, expires = self._present(r), math.inf
        expired = bool(present) and present[0].expires <= time.monotonic()
        if r.keep:
            expires = time.monotonic() + seconds(r.keep)
        elif present and not expired:
            expires = present[0].expires
        self._write(r, "counter", r.add, present if expired else [], expires)
        return {"sum": sum(w.value for w in self._present(r) if w.value is not None)}

    async def _do_delete_entry(self, r: Any, _: int) -> dict[str, Any]:
        if present := self._present(r):
            self._write(r, present[0].policy, None, present)
        elif self.node.entries.pop((r.bucket, r.key, self), None) is not None:
            self.node.serving_changed()
        return {}

    async def _do_list_entries(self, r: Any, _: int) -> dict[str, Any]:
        found = self.node.bucket(r.bucket).items()
        return {"entries": [entry for key, shown in found if key.startswith(r.prefix) for entry in shown.entries]}

    async def _do_list_conflicts(self, r: Any, _: int) -> dict[str, Any]:
        conflicts = []
        for bucket, key in sorted(self.node.writes):
            present = self._present(message("DeleteEntryRequest")(bucket=bucket, key=key))
            if r.bucket in ("", bucket) and len(present) > 1 and present[0].policy != "counter":
                values = [{"node": w.node, "node_id": w.node_id, "value": w.value} for w in present]
                conflicts.append(
                    {"bucket": bucket, "key": key, "policy": present[0].policy, "values": values, "both_sides": True}
                )
        return {"conflicts": conflicts, "total": len(conflicts)}

    async def _do_watch_entries(self, r: Any, number: int) -> dict[str, Any]:
        known: dict[str, Any] = {}
        reset = True
        while True:
            found = self.node.bucket(r.bucket)
            changes = [
                found.get(key, message("KeyChange")(key=key))
                for key in sorted({*known, *found})
                if known.get(key) != found.get(key)
            ]
            if reset or changes:
                self.send(update={"id": number, "entries": {"reset": reset, "changes": changes}})
            known, reset = found, False
            await self.node.wait_for_change()

    async def _do_lead(self, r: Any, number: int) -> dict[str, Any]:
        while r.name in self.roles:  # another thread or task of the app has applied
            await self.node.wait_for_change()
        self.roles[r.name] = time.monotonic()
        self.node.serving_changed()
        before = None
        try:
            while True:
                leading = self.node.leader(r.name) is self and (not r.majority or self.node.has_majority())
                if leading != before:
                    self.send(update={"id": number, "lead": {"leading": leading}})
                before = leading
                await self.node.wait_for_change()
        finally:
            del self.roles[r.name]
            self.node.serving_changed()

    def _present(self, r: Any) -> list[Write]:
        """Return the writes of the key in a request that were not replaced, the newest first."""
        return newest_first(self.node.writes.get((r.bucket, r.key), ()))

    def _write(self, r: Any, policy: str, value: Any, replaces: list[Write], expires: float = math.inf) -> None:
        write = Write(policy, self.node.name, self.node.id, value, frozenset(replaces), expires)
        self.node.write(r.bucket, r.key, write)
