"""Regression tests that record what an agent's changed functions return for new inputs.

Like the tests that Randoop or a language model writes, they describe the author's program, right or
wrong. They become evidence only when they run on another agent's program.
"""

from __future__ import annotations

import ast
import subprocess
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from evaluate import Texts

CALL_SECONDS_MAX = 10.0
_PROBE = """\
import ast
from {module} import {function}
first = repr({call})
assert repr({call}) == first  # otherwise the result depends on earlier calls
ast.literal_eval(first)
print(first)
"""


def write_regression_tests(root: Path, before: Texts, tests: list[Path]) -> int:
    """Add a test for each function that differs from `before`, and return how many were added.

    Their inputs are variations of the calls in the files `tests`.
    """
    count = 0
    for path, text in before.items():
        module = path.removesuffix(".py").replace("/", ".")
        assertions = {
            function: assertion
            for function in _list_changed_functions(text, (root / path).read_text())
            if (assertion := _build_assertion(root, module, function, tests))
        }
        if not assertions:
            continue
        parts = [f"from {module} import {', '.join(sorted(assertions))}\n"]
        parts += [f"def test_{name}_again():\n    {line}\n" for name, line in assertions.items()]
        name = f"test_{module.rpartition('.')[2]}_regressions.py"
        (tests[0].parent / name).write_text("\n\n".join(parts))
        count += len(assertions)
    return count


def _list_changed_functions(old: str, new: str) -> list[str]:
    unchanged = {ast.dump(node) for node in ast.parse(old).body}
    return [
        node.name
        for node in ast.parse(new).body
        if isinstance(node, ast.FunctionDef) and ast.dump(node) not in unchanged
    ]


def _build_assertion(root: Path, module: str, function: str, tests: list[Path]) -> str | None:
    """Return an assertion of what `function` returns now for the first new input that works."""
    for call in _iter_varied_calls(function, tests):
        probe = _PROBE.format(module=module, function=function, call=call)
        try:
            value = subprocess.check_output(
                [sys.executable, "-B", "-c", probe],
                cwd=root,
                stderr=subprocess.DEVNULL,
                text=True,
                timeout=CALL_SECONDS_MAX,
            )
        except subprocess.SubprocessError:
            continue
        return f"assert {call} == {value.strip()}"
    return None


def _iter_varied_calls(function: str, tests: list[Path]) -> Iterator[str]:
    """Yield each call of `function` in `tests`, with its last integer increased by one."""
    for test in tests:
        for node in ast.walk(ast.parse(test.read_text())):
            if not isinstance(node, ast.Call) or ast.unparse(node.func) != function:
                continue
            integers = [
                (part, part.value)
                for part in ast.walk(node)
                if isinstance(part, ast.Constant) and isinstance(part.value, int)
            ]
            if integers:
                literal, value = integers[-1]
                literal.value = value + 1
                yield ast.unparse(node)
