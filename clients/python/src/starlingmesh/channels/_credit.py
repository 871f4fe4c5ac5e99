"""How many messages this process can send to channels of other processes without asking whether they have room.

The messages to a channel have numbers. When the receiver confirms one, it can grant credit for the next ones.
It accepts those also if other senders have filled the channel meanwhile, so credit never causes a loss.
"""

import time
from dataclasses import dataclass

from starlingmesh._green import NativeLock

MESSAGES_MAX, BYTES_MAX = 100, 200 << 10
"""How much one grant allows at most. Each sender can exceed the capacity of a channel by this much.

A sidecar keeps 128 messages and at least 256 KiB for a node that does not respond. Further ones would be lost.
"""

LIFETIME = 10
"""For how many seconds after a message its grant is valid."""

CHANNELS_MAX = 10_000
"""For how many channels there is an account. Messages to further ones are confirmed."""


@dataclass(slots=True)
class _Account:
    first: int  # grants for earlier messages are void
    last: int
    asked_at: float
    limit: int = 0  # the number of the last message that has credit
    size: int = 0  # the bytes that are left


class Credit:
    """All threads can use it."""

    def __init__(self) -> None:
        self._lock = NativeLock()
        self._accounts: dict[str, _Account] = {}
        self._highest = 0  # of all numbers

    def spend(self, channel: str, size: int) -> bool:
        """Return whether a message has credit. Otherwise the caller must call ask()."""
        with self._lock:
            account = self._accounts.get(channel)
            if not account or account.last >= account.limit or size > account.size:
                return False
            if time.monotonic() > account.asked_at + LIFETIME:
                return False
            account.last, account.size = account.last + 1, account.size - size
            self._highest = max(self._highest, account.last)
            return True

    def ask(self, channel: str) -> int:
        """Count a message without credit. Return its number for grant(), or 0 if more messages are not expected."""
        with self._lock:
            now = time.monotonic()
            if account := self._accounts.get(channel):
                account.last, account.limit, account.asked_at = account.last + 1, 0, now
                self._highest = max(self._highest, account.last)
                return account.last
            if len(self._accounts) < CHANNELS_MAX:
                self._accounts[channel] = _Account(self._highest + 1, self._highest, now)
            return 0

    def grant(self, channel: str, number: int, room: int) -> None:
        """Note how many messages can follow the one with a number."""
        with self._lock:
            if (account := self._accounts.get(channel)) and number >= account.first:
                account.first, account.limit, account.size = number + 1, number + min(room, MESSAGES_MAX), BYTES_MAX

    def clear(self) -> None:
        """End all credit, also that of grants on their way."""
        if self._accounts:
            with self._lock:
                self._accounts = {}

    def sweep(self) -> None:
        with self._lock:
            oldest = time.monotonic() - LIFETIME
            self._accounts = {name: account for name, account in self._accounts.items() if account.asked_at > oldest}
