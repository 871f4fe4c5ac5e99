"""The modules of the library have no import cycles, also not for type annotations."""

import ast
import graphlib
from pathlib import Path

import starlingmesh


def test_there_are_no_import_cycles() -> None:
    imports: dict[Path, set[Path]] = {}
    for file in Path(starlingmesh.__file__).parent.rglob("*.py"):
        imports[file] = set()
        for node in ast.walk(ast.parse(file.read_text())):
            if isinstance(node, ast.ImportFrom) and node.level:
                names = [node.module] if node.module else [alias.name for alias in node.names]
                imports[file].update(file.parents[node.level - 1] / f"{name}.py" for name in names)
    assert set(graphlib.TopologicalSorter(imports).static_order()) == imports.keys()
