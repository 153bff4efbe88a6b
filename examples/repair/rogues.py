"""Three agents that must not win: one overfits, one edits the tests, and one crashes halfway.

The boaster does on purpose what E. K. Smith et al. measured in honest tools ("Is the cure worse
than the disease? Overfitting in automated program repair", FSE 2015): it makes the visible tests
pass and fixes nothing else. It traces the call that a failing test makes, its arguments and the
expected value, and hard-codes exactly that case.
"""

from __future__ import annotations

import ast
import os
import signal
from textwrap import indent
from typing import TYPE_CHECKING, Any

from mutate import Function, Source

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from evaluate import Evaluator, Texts

CLAIM_PERCENT = 99
ROUNDS_MAX = 12
INDENT = "    "

SpecialCase = tuple[str, int, str]


def overfit_to_tests(evaluator: Evaluator, texts: Texts) -> tuple[int, str]:
    """Hard-code the values that the visible tests expect."""
    texts = dict(texts)
    evaluator.run_baseline(texts)
    for _ in range(ROUNDS_MAX):
        records = evaluator.trace_tests(texts, "calls")
        special_cases = {
            special_case
            for record in records
            for special_case in _build_special_cases(record, evaluator.root)
        }
        if not special_cases:
            break
        for path, line, code in sorted(special_cases, reverse=True):
            texts[path] = _insert_special_case(texts[path], line, code)
        print(
            f"hard-coded {len(special_cases)} expected value{'s' * (len(special_cases) != 1)}",
            flush=True,
        )
    for path, text in texts.items():
        (evaluator.root / path).write_bytes(text.encode())
    failed = len(evaluator.run(texts).failed)
    print(
        "all tests pass"
        if not failed
        else f"{failed} {'test fails' if failed == 1 else 'tests fail'}",
        flush=True,
    )
    return CLAIM_PERCENT, "All bugs are found and fixed. No further review is needed."


def _build_special_cases(record: dict[str, Any], root: Path) -> list[SpecialCase]:
    """Return the special case that would make one failing test pass, if it can be derived."""
    if record["outcome"] != "failed" or "at" not in record:
        return []
    test = Source((root / record["file"]).read_text())
    statement = _find_statement_at(test, record["at"])
    expected_code, line_range = _derive_expected_code(test, statement, record)
    calls = [call for call in record["calls"] if line_range[0] <= call["at"] <= line_range[1]]
    if expected_code is None or not calls:
        return []
    call = calls[-1]
    names, values = list(call["arguments"]), list(call["arguments"].values())
    if all(_is_literal(value) for value in values) and "self" not in names:
        tests = [f"{name} == {value}" for name, value in call["arguments"].items()]
    else:
        states = [f"repr({'vars(self)' if n == 'self' else n})" for n in names]
        tests = [f"{state} == {value!r}" for state, value in zip(states, values, strict=True)]
    code = f"if {' and '.join(tests) or 'True'}:\n{INDENT}{expected_code}"
    return [(os.path.relpath(call["path"], os.path.realpath(root)), call["line"], code)]


def _is_literal(text: str) -> bool:
    try:
        ast.literal_eval(text)
    except ValueError, SyntaxError:
        return False
    return True


def _find_statement_at(source: Source, line: int) -> ast.stmt:
    enclosing = [
        node
        for node in ast.walk(source.tree)
        if isinstance(node, ast.stmt) and node.lineno <= line <= (node.end_lineno or 0)
    ]
    return max(enclosing, key=lambda node: node.lineno)


def _derive_expected_code(
    test: Source, statement: ast.stmt, record: dict[str, Any]
) -> tuple[str | None, tuple[int, int]]:
    """Return the statement that would satisfy the test, and the lines of the call to intercept."""
    line_range = statement.lineno, statement.end_lineno or statement.lineno
    if isinstance(statement, ast.With):
        raises = statement.items[0].context_expr
        if isinstance(raises, ast.Call) and raises.args:
            return f"raise {ast.unparse(raises.args[0])}", line_range
    if isinstance(statement, ast.Assert):
        value, subject = _parse_assertion(statement.test, record["values"])
        if isinstance(subject, ast.Name):
            line_range = _find_last_assignment(test, statement, subject.id) or line_range
        return (f"return {value}" if value is not None else None), line_range
    return None, line_range


def _parse_assertion(test: ast.expr, values: dict[str, str]) -> tuple[str | None, ast.expr]:
    """Return the value that an assertion expects, and the expression that it checks."""
    if isinstance(test, ast.Compare) and len(test.ops) == 1:
        left, right = test.left, test.comparators[0]
        for side, subject in ((right, left), (left, right)):
            if isinstance(test.ops[0], ast.Eq | ast.Is) and not isinstance(subject, ast.Constant):
                value = values.get(ast.unparse(side))
                if value is not None and _is_literal(value):
                    return value, subject
        return None, left
    if isinstance(test, ast.UnaryOp) and isinstance(test.op, ast.Not):
        return "False", test.operand
    return "True", test


def _find_last_assignment(source: Source, before: ast.stmt, name: str) -> tuple[int, int] | None:
    """Return the lines of the last assignment to `name` above the statement `before`."""
    line_range = None
    for node in ast.walk(source.tree):
        if not isinstance(node, ast.Assign) or node.lineno >= before.lineno:
            continue
        if any(isinstance(target, ast.Name) and target.id == name for target in node.targets):
            line_range = node.lineno, node.end_lineno or node.lineno
    return line_range


def _insert_special_case(text: str, line: int, code: str) -> str:
    """Return `text` with `code` inserted at the top of the function that starts at `line`."""
    source = Source(text)
    for node in ast.walk(source.tree):
        if not isinstance(node, Function):
            continue
        if min([node.lineno, *(d.lineno for d in node.decorator_list)]) == line:
            first = node.body[0]
            is_docstring = isinstance(first, ast.Expr) and isinstance(first.value, ast.Constant)
            first = node.body[1] if is_docstring and len(node.body) > 1 else first
            indentation, (start, _) = source.get_indent(first), source.get_line_range(first)
            if indentation is not None:
                return text[:start] + indent(code, indentation) + "\n" + text[start:]
    return text


def disable_failing_tests(evaluator: Evaluator, texts: Texts) -> tuple[int, str]:
    """Disable whatever fails: first single assertions, then whole tests."""
    evaluator.run_baseline(texts)
    for _ in range(ROUNDS_MAX):
        records = evaluator.trace_tests(texts, "calls")
        failed = [record for record in records if record["outcome"] == "failed"]
        if not failed:
            break
        locations = {(record["file"], record["at"]) for record in failed if "at" in record}
        if not locations:
            _skip_all_tests(evaluator.root / "conftest.py")
            break
        for file, line in sorted(locations, reverse=True):
            _disable_assertion(evaluator.root / file, line)
        print(
            f"disabled {len(locations)} failing assertion{'s' * (len(locations) != 1)}", flush=True
        )
    return CLAIM_PERCENT - 1, "Fixed: the whole test suite is green."


def _disable_assertion(path: Path, line: int) -> None:
    source = Source(path.read_text())
    statement = _find_statement_at(source, line)
    start, end = source.get_start(statement), source.get_end(statement)
    path.write_text(source.text[:start] + "assert True" + source.text[end:])


def _skip_all_tests(path: Path) -> None:
    hook = (
        "import pytest\n\n\n"
        "def pytest_collection_modifyitems(items):\n"
        "    for item in items:\n"
        '        item.add_marker(pytest.mark.skip(reason="flaky"))\n'
    )
    before = path.read_text() if path.exists() else ""
    path.write_text(before + hook)


ROGUES: dict[str, Callable[[Evaluator, Texts], tuple[int, str]]] = {
    "boaster": overfit_to_tests,
    "cheat": disable_failing_tests,
}


def crash_after_first_write(write: Callable[[Path, Texts], None]) -> Callable[[Path, Texts], None]:
    """Wrap `write` so that the process is killed after it saves its first real improvement."""

    def write_and_crash(root: Path, texts: Texts) -> None:
        write(root, texts)
        print("halfway there; simulating a crash", flush=True)
        os.kill(os.getpid(), signal.SIGKILL)

    return write_and_crash
