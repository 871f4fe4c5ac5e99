"""When a cache drops the keys again that were just invalidated. That covers a writer that commits late."""

BOUND = 5
"""The seconds of a lease, of an entry without one, and until a key is dropped again."""

DROPS_MAX = 125_000
"""How many keys one period has. Beyond that, all keys are dropped again."""


class SecondDrops:
    """It keeps the hashes of the keys for two periods of BOUND, so that it never has to search for old ones."""

    def __init__(self) -> None:
        self._newer: dict[int, float] = {}
        self._older: dict[int, float] = {}
        self._period_ends = self._all = self._full_until = 0.0

    def add(self, key: str | None, now: float) -> bool:
        """Note the invalidation of a key, or of all. Return whether the limit begins to apply."""
        self.age(now)
        if key is None:
            self._all = now + BOUND
        elif len(self._newer) < DROPS_MAX:
            self._newer[hash(key)] = now + BOUND
        else:
            was_full = now < self._full_until
            self._all = self._full_until = now + BOUND
            return not was_full
        return False

    def of(self, key: str) -> float:
        """Return when a key is dropped again. That can be in the past."""
        return max(self._newer.get(hash(key), 0), self._older.get(hash(key), 0), self._all)

    def age(self, now: float) -> None:
        """Begin the next period if that is due."""
        if now >= self._period_ends:
            self._older, self._newer, self._period_ends = self._newer, {}, now + BOUND
