"""The cache for Django, which shows other threads only what transactions have committed."""

import weakref
from collections.abc import Callable
from time import monotonic

from ._cache import Cache
from ._cache_loads import OWN_KEY, Load
from ._transactions import Transaction, Transactions, own_transactions


class Draft[V](Load[V]):
    """A load that only its own thread sees, until it has ended and its transactions have committed."""

    def __init__(self, cache: DjangoCache[V], key: str, transactions: Transactions) -> None:
        self._began = monotonic()
        super().__init__(self._began, cache._expiry(cache._published(key), self._began), None)
        self.cache, self.key, self.awaited = cache, key, set(transactions)
        for transaction in transactions:
            transaction.reads.add(self)

    def limit(self, seconds: float) -> None:
        """Shorten the life of the value."""
        self.expires = min(self.expires, self._began + seconds)
        self.expires_in_doubt = min(self.expires_in_doubt, self.expires)

    def end(self) -> None:
        """The load has set the value, or has failed."""
        self.awaited = {transaction for transaction in self.awaited if transaction.is_open}
        self.cache._settle(self, hasattr(self, "value"))

    def committed(self, transaction: Transaction) -> None:
        self.awaited = self.awaited - {transaction}
        self.cache._settle(self, hasattr(self, "value"))

    def discard(self) -> None:
        self.cache._settle(self, False)


class Drafts[V](Load[V]):
    """Takes the place of an entry, so that invalidations and maxsize apply to its drafts. It is never a hit."""

    def __init__(self, drafts: list[Draft[V]]) -> None:
        super().__init__(0, 0, None)
        self.drafts, self.size = drafts, sum(draft.size for draft in drafts)


class DjangoCache[V](Cache[V]):
    """A hit does not look at transactions, because that would take many times as long."""

    def _reset(self) -> None:
        super()._reset()
        self._written: weakref.WeakKeyDictionary[Transaction, set[str | None]] = weakref.WeakKeyDictionary()

    def _fetch(self, key: str, loader: Callable[[str], V]) -> V:
        """A transaction joins no other load, which would not see its writes, and could wait for its locks."""
        if not (transactions := own_transactions()):
            return super()._fetch(key, loader)
        if draft := self._own_draft(key, transactions):
            return draft.value
        draft = self._begin(key, transactions)
        try:
            draft.value = loader(key)
        finally:
            draft.end()
        return draft.value

    def _invalidate(self, key: str | None) -> None:
        self._invalidate_in(own_transactions(), key)

    def _invalidate_in(self, transactions: Transactions, key: str | None) -> None:
        self._check()
        with self._lock:
            for transaction in transactions:
                transaction.writers.add(self)
                self._gather(self._written.setdefault(transaction, set()), {key})
        super()._invalidate(key)

    def _transaction_ended(self, transaction: Transaction, may_have_committed: bool) -> None:
        if may_have_committed:
            for key in self._written.get(transaction, ()):
                super()._invalidate(key)
        with self._lock:
            self._written.pop(transaction, None)

    def _published(self, key: str) -> str:
        """Return the name under which the entry for a key is invalidated."""
        return key

    def _store(self, key: str, entry: Load[V]) -> None:
        """While a transaction changes a key, a shared entry would hide that change from the transaction itself."""
        names = {self._published(key), None}
        is_written = any(transaction.is_open and keys & names for transaction, keys in self._written.items())
        if isinstance(entry, Drafts) or not is_written:
            super()._store(key, entry)

    def _drafts(self, key: str) -> list[Draft[V]]:
        entry = self._entries.get(key)
        return entry.drafts if isinstance(entry, Drafts) else []

    def _own_draft(self, key: str, transactions: Transactions) -> Draft[V] | None:
        self._check()
        for draft in self._drafts(key):
            if draft.awaited & transactions and self._is_fresh(draft):
                if not hasattr(draft, "value"):
                    raise RecursionError(OWN_KEY)
                self.hits += 1
                return draft
        return None

    def _begin(self, key: str, transactions: Transactions) -> Draft[V]:
        """The caller loads the value, and then ends the draft."""
        self._check()
        with self._lock:
            draft = Draft(self, key, transactions)
            self._store(key, Drafts([*filter(self._is_fresh, self._drafts(key)), draft]))
            self.loads += 1
            return draft

    def _settle(self, draft: Draft[V], is_valid: bool) -> None:
        """Remove a draft, count its size, or share it."""
        with self._lock:
            if draft not in (drafts := self._drafts(draft.key)):  # an invalidation has overtaken it
                return
            is_valid = is_valid and draft.size <= self._maxsize
            self._remove(draft.key)
            if left := [other for other in drafts if other is not draft or (is_valid and draft.awaited)]:
                self._store(draft.key, Drafts(left))
            if is_valid and not draft.awaited:
                self._store(draft.key, draft)
