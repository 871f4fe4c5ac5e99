"""Reads values from one of Django's cache backends, together with the time that they have left.

Django's interface does not reveal that time, so this asks the database or Redis directly, in the same request.
"""

import base64
import math
import pickle
from collections.abc import Callable
from functools import partial
from typing import Any

from django.core.cache.backends.db import DatabaseCache
from django.core.cache.backends.redis import RedisCache
from django.db import connections, models, router
from django.utils import timezone

type Stored = dict[str, tuple[Callable[[], Any], float]]  # by final key: what decodes the value, and its seconds

_MISSING = object()
_UNCHANGED = {DatabaseCache.get, DatabaseCache.get_many, RedisCache.get, RedisCache.get_many}


def read(backend: Any, keys: list[Any], version: int | None) -> dict[Any, tuple[Any, float]]:
    """Return the keys that have a value, each with its seconds. These are 0 if the backend does not tell them."""
    if isinstance(backend, DatabaseCache | RedisCache):
        names = {backend.make_and_validate_key(key, version): key for key in keys}
        stored = (_read_table if isinstance(backend, DatabaseCache) else _read_redis)(backend, list(names))
        left = {names[name]: seconds for name, (_, seconds) in stored.items() if name in names}
        is_plain = {getattr(method, "__func__", None) for method in (backend.get, backend.get_many)} <= _UNCHANGED
        # A subclass can have another format, and the backend deletes expired rows when it reads them.
        if is_plain and all(seconds > 0 for seconds in left.values()):
            return {key: (stored[name][0](), left[key]) for name, key in names.items() if key in left}
    else:  # django-redis has this method, which rounds to seconds
        ttls = {key: backend.ttl(key, version=version) for key in keys if hasattr(backend, "ttl")}
        left = {key: math.inf if seconds is None else seconds - 1 for key, seconds in ttls.items()}
    if len(keys) > 1:
        values = backend.get_many(keys, version=version)
    else:  # a subclass may have changed only this method
        value = backend.get(keys[0], _MISSING, version=version)
        values = {} if value is _MISSING else {keys[0]: value}
    return {key: (value, left.get(key, 0)) for key, value in values.items()}


def _read_table(backend: Any, names: list[str]) -> Stored:
    connection = connections[router.db_for_read(backend.cache_model_class)]
    key, value, expires, table = map(connection.ops.quote_name, ("cache_key", "value", "expires", backend._table))
    places = ", ".join(["%s"] * len(names))
    with connection.cursor() as cursor:
        cursor.execute(f"SELECT {key}, {value}, {expires} FROM {table} WHERE {key} IN ({places})", names)
        rows = cursor.fetchall()
    column = models.Expression(output_field=models.DateTimeField())
    stored: Stored = {}
    for name, text, end in rows:
        for convert in connection.ops.get_db_converters(column) + column.get_db_converters(connection):
            end = convert(end, column, connection)
        stored[name] = partial(_unpickle, connection.ops.process_clob(text)), (end - timezone.now()).total_seconds()
    return stored


def _unpickle(text: str) -> Any:
    return pickle.loads(base64.b64decode(text, validate=True))


def _read_redis(backend: Any, names: list[str]) -> Stored:
    pipeline = backend._cache.get_client().pipeline(transaction=False).mget(names)
    for name in names:
        pipeline.pttl(name)
    values, *left = pipeline.execute()
    return {
        name: (partial(backend._cache._serializer.loads, data), math.inf if milliseconds == -1 else milliseconds / 1000)
        for name, data, milliseconds in zip(names, values, left, strict=True)
        if data is not None
    }
