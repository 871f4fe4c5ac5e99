"""Limits the rate at which failures of the application are logged."""

import logging
from collections import Counter
from collections.abc import Callable

log = logging.getLogger("starlingmesh")

PERIOD, LINES_EACH, LINES_MAX = 10, 10, 100
"""In each PERIOD of seconds, the log gets at most LINES_EACH lines for one method or topic, and LINES_MAX in total."""


class Failures:
    """The owner holds a lock for all methods."""

    def __init__(self, flush_later: Callable[[float], None]) -> None:
        self._flush_later = flush_later
        self._until = 0.0  # the end of the period
        self._lines: Counter[str] = Counter()  # of the period, by name
        self._omitted = 0

    def admit(self, now: float, name: str) -> bool:
        """Count a failure of a method or topic, and return whether to log it."""
        if now >= self._until:
            self._until = now + PERIOD
            self._lines.clear()
        if self._lines[name] < LINES_EACH and self._lines.total() < LINES_MAX:
            self._lines[name] += 1
            return True
        if not self._omitted:
            self._flush_later(self._until - now)
        self._omitted += 1
        return False

    def flush(self) -> None:
        """Log how many failures were omitted."""
        if omitted := self._omitted:
            self._omitted = 0
            log.error("%d more failures occurred than the log shows", omitted)
