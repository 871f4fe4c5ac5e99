"""Django with two databases in the process of the tests, for one test at a time."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from asgiref.local import Local
from django.apps import apps
from django.conf import UserSettingsHolder, global_settings, settings
from django.core.cache import caches
from django.db import connections, router


@contextmanager
def configured(directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Tests can change connections.settings and caches.settings before they use an alias."""
    before, settings._wrapped = settings._wrapped, UserSettingsHolder(global_settings)
    options = {"init_command": "pragma journal_mode=wal; pragma synchronous=off", "timeout": 60}
    databases = {
        alias: {"ENGINE": "django.db.backends.sqlite3", "NAME": directory / alias, "OPTIONS": dict(options)}
        for alias in ("default", "other")
    }
    for handler, aliases in (connections, connections.configure_settings(databases)), (caches, {}):
        monkeypatch.setitem(vars(handler), "settings", aliases)
        monkeypatch.setattr(handler, "_connections", Local(handler.thread_critical))
    monkeypatch.setattr(apps, "ready", True)  # or each query causes a warning
    monkeypatch.setitem(vars(router), "routers", [])
    try:
        yield
    finally:
        connections.close_all()
        settings._wrapped = before


def sql(text: str, *values: object, using: str = "default") -> Any:
    """Return the first value of the result, if there is one."""
    with connections[using].cursor() as cursor:
        cursor.execute(text, values)
        return cursor.description and cursor.fetchone()[0]


def in_thread[T](function: Callable[..., T], *arguments: object) -> T:
    """Call a function like another request, with connections of its own."""

    def call() -> T:
        try:
            return function(*arguments)
        finally:
            connections.close_all()

    with ThreadPoolExecutor(1) as pool:
        return pool.submit(call).result()
