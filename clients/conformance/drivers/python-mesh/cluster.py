"""Runs starlingmesh.testing.Mesh with the arguments and the commands of `starling dev`."""

import argparse
import itertools
import sys
from contextlib import ExitStack

from starlingmesh import App
from starlingmesh.testing import Mesh


def nodes(numbers: str) -> list[str]:
    return [f"node-{number}" for number in numbers.split(",")]


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("command", choices=["dev"])
    parser.add_argument("--nodes", type=int)
    parser.add_argument("--state-group", action="append")
    options = parser.parse_args()
    with Mesh(options.nodes, state_groups=options.state_group) as mesh, ExitStack() as stack:
        examples = {name: App("example", socket=path) for name, path in mesh.sockets.items()}
        for name, app in examples.items():
            for method in ("demo.echo", "demo.sleep"):
                app.handle(method)(lambda request: request.value)
            stack.enter_context(app)
            print(name, f"STARLING_SOCKET={mesh.sockets[name]}")
        print("> ", end="", flush=True)
        for line in sys.stdin:
            match line.split():
                case ["kill", number]:
                    examples[f"node-{number}"].close(0)
                    mesh.kill(f"node-{number}")
                case ["start", number]:
                    mesh.start(f"node-{number}")
                    examples[f"node-{number}"].start()
                case ["cut", a, b]:
                    for pair in itertools.product(nodes(a), nodes(b)):
                        mesh.cut(*pair)
                case ["heal"]:
                    mesh.heal()
                case _:
                    sys.exit(f"Mesh has no command {line.strip()}; add `except python-mesh: REASON` to the scenario")
            print("> ", end="", flush=True)


if __name__ == "__main__":
    main()
