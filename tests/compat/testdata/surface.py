"""Prints the public names of the modules in the arguments, in the JSON form of the type surface."""

import importlib
import inspect
import json
import sys
from collections.abc import Callable
from typing import TypeVar

offers: dict[str, str] = {}
demands: dict[str, list[str]] = {}


def add_function(name: str, function: Callable[..., object]) -> None:
    offers[name] = "coroutine" if inspect.iscoroutinefunction(function) else "function"
    for position, p in enumerate(inspect.signature(function).parameters.values()):
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            offers[f"{name}({p.kind.description})"] = "parameter"
            continue
        if p.kind != p.KEYWORD_ONLY:
            offers[f"{name}(argument {position})"] = p.name
        offers[f"{name}({p.name})"] = "parameter"
        if p.default is p.empty:
            demands.setdefault(name, []).append(p.name)
        elif isinstance(p.default, bool | int | float | str):
            offers[f"{name}({p.name}) default"] = repr(p.default)


def add_class(name: str, kind: type) -> None:
    offers[name] = "class"
    for base in kind.__mro__[1:]:
        if not base.__name__.startswith("_"):
            offers[f"{name} as {base.__name__}"] = "base class"
    for base in reversed(kind.__mro__):
        if base.__module__.partition(".")[0] != name.partition(".")[0]:
            continue
        for member in (*inspect.get_annotations(base), *vars(base)):
            value = getattr(kind, member, None)
            if inspect.isfunction(value) or inspect.ismethod(value):
                if not member.startswith("_") or member.endswith("__"):
                    add_function(f"{name}.{member}", value)
            elif not member.startswith("_"):
                offers[f"{name}.{member}"] = "attribute"


for module in map(importlib.import_module, sys.argv[1:]):
    defined = [n for n, v in vars(module).items() if getattr(v, "__module__", "") == module.__name__]
    for public in (n for n in getattr(module, "__all__", defined) if not n.startswith("_")):
        path, found = f"{module.__name__}.{public}", getattr(module, public)
        if inspect.isclass(found):
            add_class(path, found)
        elif inspect.isfunction(found):
            add_function(path, found)
        elif not isinstance(found, TypeVar):  # it only names a parameter of an annotation
            offers[path] = "value"
print(json.dumps({"offers": offers, "demands": demands}))
