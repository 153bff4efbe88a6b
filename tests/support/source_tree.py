"""The syntax trees of waggle's modules, parsed once for all tests that check the source."""

from __future__ import annotations

import ast
import gc
from functools import cache
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2] / "src" / "waggle"


@cache
def list_nodes_by_module() -> dict[Path, list[ast.AST]]:
    """Return the nodes of each module by its path, in the order of `ast.walk`."""
    # The garbage collector would scan a million nodes again and again, also in later tests.
    gc.collect()
    gc.disable()
    try:
        paths = sorted(SOURCE.rglob("*.py"))
        return {path: list(ast.walk(ast.parse(path.read_bytes()))) for path in paths}
    finally:
        gc.freeze()
        gc.enable()
