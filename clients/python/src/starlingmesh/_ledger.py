"""The credit for the events of subscriptions that hang.

The sidecar counts the unprocessed events of a session together. A subscription that hangs would keep that count high,
and so slow down the publishers of all other topics, and at last stop their events. So its events get their credit in
advance, and only the queues of the application limit them.
"""

HANG_EVERY = 0.25
"""The seconds between two looks at the topics with waiting events."""

HANG_LOOKS = 5
"""After this many looks without a processed event, a topic hangs. They take a second, as in the sidecar."""


class _Account:
    __slots__ = ("advanced", "idle", "waiting")

    def __init__(self) -> None:
        self.waiting = 0  # bytes of payloads
        self.advanced = 0  # how many of them have their credit
        self.idle = 0  # looks since an event was processed

    def advance(self) -> int:
        if self.idle < HANG_LOOKS:
            return 0
        credit, self.advanced = self.waiting - self.advanced, self.waiting
        return credit


class Ledger:
    """An account for each topic of a session with waiting events. Each method returns the credit that is due."""

    def __init__(self) -> None:
        self.accounts: dict[str, _Account] = {}
        self.watched = False  # the owner has arranged a look

    def queued(self, topic: str, size: int) -> int:
        if not (account := self.accounts.get(topic)):
            account = self.accounts[topic] = _Account()
        account.waiting += size
        return account.advance()

    def processed(self, topic: str, size: int) -> int:
        """Repay the advance last, so that the sidecar sees at once that a subscription works again."""
        account = self.accounts[topic]
        credit = min(size, account.waiting - account.advanced)
        account.waiting -= size
        account.advanced -= size - credit
        account.idle = 0
        return credit

    def look(self, subscriptions: int) -> int:
        """Find the topics that hang. A single subscription is left to the sidecar."""
        self.accounts = {topic: account for topic, account in self.accounts.items() if account.waiting}
        if subscriptions < 2:
            return 0
        for account in self.accounts.values():
            account.idle += 1
        return sum(account.advance() for account in self.accounts.values())
