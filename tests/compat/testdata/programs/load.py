"""Calls all nodes, publishes a message and writes an entry, again and again. rolling_test.go explains the output."""

import itertools
import os
import time
from collections.abc import Callable

from starlingmesh import App


def say(*words: object) -> None:
    os.write(1, (" ".join(map(str, words)) + "\n").encode())  # one write, because several threads print


def call(name: str) -> None:
    for result in app.multicall("note", name, timeout=60):
        say(result.verdict, name, result.node)


def report(step: str, name: str, action: Callable[[str], object]) -> None:
    try:
        action(name)
        say(step, name)
    except Exception as error:
        say("failed", name, error)


app = App()
app.handle("note")(lambda request: say("ran", request.value))
app.subscribe("news", on_gap=lambda *_: say("gap"))(lambda event: say("received", event.value))
with app:
    for number in itertools.count(1):
        name = f"{os.environ['LOAD_NAME']}:{number}"
        report("called", name, call)
        report("published", name, lambda text: app.publish("news", text))
        report("wrote", name, lambda key: app.bucket("rounds").put(key, "x"))
        say("finished", name)
        time.sleep(0.2)
