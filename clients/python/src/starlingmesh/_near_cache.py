"""A cache backend for Django that keeps the values of another backend in each worker."""

import hashlib
import logging
import pickle
from collections.abc import Iterable
from functools import cache
from typing import Any

from django.core.cache import caches
from django.core.cache.backends import base, db, dummy, filebased, locmem, redis
from django.core.exceptions import ImproperlyConfigured
from django.db import router
from django.utils.module_loading import import_string

from ._near_copies import connect, copies
from ._near_read import read
from ._transactions import Transactions, own_transactions

log = logging.getLogger("starlingmesh")

ENTRY_BYTES = 1024  # what an entry needs in addition to its value
SESSIONS = "django.contrib.sessions."  # Django saves a session that it has read, so an old copy would undo a logout
DEFAULT = base.DEFAULT_TIMEOUT


class NearCache(base.BaseCache):  # type: ignore[misc]
    """LOCATION is the alias of the other backend, whose TIMEOUT and VERSION are the defaults."""

    def __init__(self, location: str, params: dict[str, Any]) -> None:
        self._location, self._other = location, _shared_backend(location)
        super().__init__({"TIMEOUT": self._other.default_timeout, "VERSION": self._other.version} | params)
        self._is_database = isinstance(self._other, db.BaseDatabaseCache)

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        return self.get_many([key], version).get(key, default)

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        # A router can give each tenant a database of its own.
        database = router.db_for_write(self._other.cache_model_class) if self._is_database else ""
        source, found, missing = f"{self._location} {database}", {}, {}
        for key in keys:
            name = self._digest(key, version)
            name = name and name + source
            if name and (entry := copies._hit(name) or copies._own_draft(name, self._transactions())):
                found[key] = pickle.loads(entry.value)
            else:
                missing[key] = name
        return found | self._load(missing, source, version) if missing else found

    def set(self, key: Any, value: Any, timeout: Any = DEFAULT, version: int | None = None) -> Any:
        return self._write("set", key, version, value, self._timeout(timeout))

    def add(self, key: Any, value: Any, timeout: Any = DEFAULT, version: int | None = None) -> Any:
        return self._write("add", key, version, value, self._timeout(timeout))

    def touch(self, key: Any, timeout: Any = DEFAULT, version: int | None = None) -> Any:
        return self._write("touch", key, version, self._timeout(timeout))

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        return self._write("incr", key, version, delta)

    def delete(self, key: Any, version: int | None = None) -> Any:
        return self._write("delete", key, version)

    def set_many(self, data: dict[Any, Any], timeout: Any = DEFAULT, version: int | None = None) -> list[Any]:
        keys = {self._key(key, version): key for key in data}
        values = {inner: data[key] for inner, key in keys.items()}
        try:
            failed = self._other.set_many(values, self._timeout(timeout), version=self._version(version))
        finally:
            self._invalidate(data, version)
        return [keys[inner] for inner in failed or ()]

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        keys = list(keys)
        try:
            self._other.delete_many([self._key(key, version) for key in keys], version=self._version(version))
        finally:
            self._invalidate(keys, version)

    def incr_version(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        self._invalidate([key], version)  # or it could write an old copy back
        return super().incr_version(key, delta, version)

    def clear(self) -> Any:
        try:
            return self._other.clear()
        finally:
            copies._invalidate_in(self._transactions(), None)

    def _load(self, names: dict[Any, str], source: str, version: int | None) -> dict[Any, Any]:
        if any(names.values()):
            connect()
            copies.sources.add(source)
        keys, transactions = {self._key(key, version): key for key in names}, self._transactions()
        drafts = {key: copies._begin(name, transactions) for key, name in names.items() if name}
        found = {}
        try:
            for inner, (value, seconds) in read(self._other, list(keys), self._version(version)).items():
                found[keys[inner]] = value
                if seconds > 0 and (draft := drafts.get(keys[inner])):
                    draft.value = pickle.dumps(value, pickle.HIGHEST_PROTOCOL)
                    draft.size = len(draft.value) + ENTRY_BYTES
                    draft.limit(seconds)
        finally:
            for draft in drafts.values():
                draft.end()
        return found

    def _write(self, method: str, key: Any, version: int | None, *arguments: Any) -> Any:
        result = None
        try:
            result = getattr(self._other, method)(self._key(key, version), *arguments, version=self._version(version))
        finally:  # a write that fails can have taken effect
            if not (method == "add" and result is False):
                self._invalidate([key], version)
        return result

    def _invalidate(self, keys: Iterable[Any], version: int | None) -> None:
        transactions = self._transactions()
        for key in keys:
            if digest := self._digest(key, version):
                copies._invalidate_in(transactions, digest)

    def _transactions(self) -> Transactions:
        return own_transactions() if self._is_database else set()

    def _timeout(self, timeout: Any) -> Any:
        return self.default_timeout if timeout is DEFAULT else timeout

    def _has_own_keys(self) -> bool:
        """Without, it uses the keys that a program uses which calls the other backend itself."""
        is_default = self.key_func is base.default_key_func and type(self).make_key is base.BaseCache.make_key
        return bool(self.key_prefix) or not is_default or self._other.version not in (1, self.version)

    def _key(self, key: Any, version: int | None) -> Any:
        return self.make_key(key, version) if self._has_own_keys() else key

    def _version(self, version: int | None) -> Any:
        if self._has_own_keys():
            return None
        return self.version if version is None else version

    def _digest(self, key: Any, version: int | None) -> str:
        """Return the hash of the final key, which can hold a token. It is empty for a key that is not kept."""
        if str(key).startswith(SESSIONS):
            return ""
        final = self._other.make_key(self._key(key, version), self._version(version))
        return hashlib.sha256(str(final).encode(errors="surrogatepass")).hexdigest()


def _shared_backend(alias: str) -> Any:
    if not isinstance(alias, str) or alias not in caches.settings:
        raise ImproperlyConfigured(f"the LOCATION of a NearCache must be another alias in CACHES, not {alias!r}")
    _check(alias, caches.settings[alias]["BACKEND"])
    return caches[alias]


@cache  # so that it warns once
def _check(alias: str, path: str) -> None:
    backend = import_string(path)
    if issubclass(backend, (locmem.LocMemCache, filebased.FileBasedCache, dummy.DummyCache, NearCache)):
        raise ImproperlyConfigured(f"NearCache needs a backend that all instances share, but {alias!r} is {path}")
    if not issubclass(backend, (db.DatabaseCache, redis.RedisCache)) and not hasattr(backend, "ttl"):
        log.warning("NearCache keeps no values of %r, because %s does not tell when they expire", alias, path)
