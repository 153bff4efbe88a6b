"""Find the values that Python tests expect, using the syntax tree."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from itertools import accumulate

from waggle.base.utils.parsing import parse_python_source
from waggle.testrunner.ecosystems.base import ExpectedValue, ExpectedValueFinder, TestScriptFormat
from waggle.testrunner.ecosystems.manifests import PARSE_ERRORS

_EQUALITY_ASSERTIONS = frozenset(
    f"assert{kind}Equal" for kind in ("", "List", "Tuple", "Dict", "Set", "MultiLine")
)
_ORDERING_ASSERTIONS = frozenset(
    f"assert{kind}{end}" for kind in ("Less", "Greater") for end in ("", "Equal")
)
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_ORDERING_OPERATORS = (ast.Lt, ast.LtE, ast.Gt, ast.GtE)
_NESTED_SCOPES = (*_FUNCTIONS, ast.Lambda, ast.ClassDef)
_EXIT_NODES = (ast.Return, ast.Yield, ast.YieldFrom)


def _parse_with_line_offsets(data: bytes) -> tuple[ast.Module, list[int]]:
    """Return a file's syntax tree and line offsets. The tree is empty if parsing fails."""
    try:
        data.decode()
        tree = parse_python_source(data)
    except PARSE_ERRORS:
        return ast.Module([], []), [0]
    return tree, [0, *accumulate(map(len, data.splitlines(keepends=True)))]


def _locate_expected_value(
    test: str, expected: tuple[ast.expr, bytes], line_offsets: list[int]
) -> ExpectedValue:
    value, replacement = expected
    start = line_offsets[value.lineno - 1] + value.col_offset
    end = line_offsets[(value.end_lineno or value.lineno) - 1] + (value.end_col_offset or 0)
    return ExpectedValue(test, start, end, replacement)


def _find_expected_values(data: bytes) -> Iterator[ExpectedValue]:
    tree, line_offsets = _parse_with_line_offsets(data)
    for test in ast.walk(tree):
        if not isinstance(test, _FUNCTIONS) or not test.name.startswith("test"):
            continue
        for statement in test.body:
            value = _extract_expectation(statement)
            if value is not None:
                yield _locate_expected_value(test.name, value, line_offsets)
                break
            if _may_end_test_successfully(statement):
                break


def _may_end_test_successfully(node: ast.AST) -> bool:
    """Return whether a test may end successfully at `node`."""
    return isinstance(node, _EXIT_NODES) or (
        not isinstance(node, _NESTED_SCOPES)
        and any(map(_may_end_test_successfully, ast.iter_child_nodes(node)))
    )


def _extract_expectation(statement: ast.stmt) -> tuple[ast.expr, bytes] | None:
    """Return the value that a statement expects and a wrong one, or None if it compares nothing.

    A comparison other than equality may also hold for a different literal, so its replacement is
    `object()`, which cannot be ordered.
    """
    if isinstance(statement, ast.Assert) and isinstance(statement.test, ast.Compare):
        test = statement.test
        if len(test.ops) > 1 or not isinstance(test.ops[0], (ast.Eq, ast.Is, *_ORDERING_OPERATORS)):
            return None
        equal = isinstance(test.ops[0], ast.Eq)
        sides = [test.left, test.comparators[0]]
    elif isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Call):
        call = statement.value
        if (
            not isinstance(call.func, ast.Attribute)
            or call.func.attr not in _EQUALITY_ASSERTIONS | _ORDERING_ASSERTIONS
        ):
            return None
        equal = call.func.attr in _EQUALITY_ASSERTIONS
        sides = call.args[:2]
        if len(sides) < 2 or any(isinstance(side, ast.Starred) for side in sides):
            return None
    else:
        return None
    if not equal:
        constants = (side for side in reversed(sides) if isinstance(side, ast.Constant))
        return next(constants, sides[1]), b"object()"
    literals = (constant for side in reversed(sides) if (constant := _find_first_constant(side)))
    value: ast.expr = next(literals, sides[1])
    return value, _make_wrong_value(value)


def _find_first_constant(node: ast.expr) -> ast.Constant | None:
    """Return the first constant in a literal, or None if any part of it is computed."""
    if isinstance(node, ast.Constant):
        return node if isinstance(node.value, int | float | str | bytes) else None
    if isinstance(node, ast.List | ast.Tuple | ast.Set):
        parts = node.elts
    elif isinstance(node, ast.Dict):
        parts = [*filter(None, node.keys), *node.values]
    else:
        return None
    constants = [_find_first_constant(part) for part in parts]
    return next((constant for constant in constants if constant), None) if all(constants) else None


def _make_wrong_value(value: ast.expr) -> bytes:
    """Return the source of a value that differs from the expected one.

    A literal stays a literal, so that code that looks up the expected value returns it and is
    caught.
    """
    if isinstance(value, ast.Constant):
        constant = value.value
        if isinstance(constant, bool):
            return repr(not constant).encode()
        if isinstance(constant, int):
            return repr(constant + 1).encode()
        if isinstance(constant, str):
            return ascii(f"{constant}~").encode()
        if isinstance(constant, bytes):
            return repr(constant + b"~").encode()
    return b"object()"


_EXIT_CALLS = frozenset(("exit", "_exit", "quit", "abort", "main"))
"""Calls that may never return."""


def _list_test_names(data: bytes) -> list[str]:
    # A pattern that starts with a literal is several times faster than one that starts with `^`.
    names = re.findall(rb"\n[ \t]*+(?:async )?def (test\w*)", b"\n" + data)
    return [name.decode(errors="replace") for name in names]


def _find_first_expected_value(data: bytes) -> ExpectedValue | None:
    tree, line_offsets = _parse_with_line_offsets(data)
    functions = {
        node.name: node.body
        for node in tree.body
        if isinstance(node, ast.FunctionDef) and not node.decorator_list
    }
    for statement in _iterate_executed_statements(tree.body, functions):
        value = _extract_expectation(statement)
        if value is not None:
            return _locate_expected_value("", value, line_offsets)
        if _may_end_test_successfully(statement) or any(map(_may_exit, ast.walk(statement))):
            return None
    return None


def _iterate_executed_statements(
    body: list[ast.stmt], functions: dict[str, list[ast.stmt]]
) -> Iterator[ast.stmt]:
    """Yield statements in execution order, inlining calls of the module's functions."""
    for statement in body:
        match statement:
            case ast.If(test=ast.Compare(left=ast.Name(id="__name__"), ops=[ast.Eq()])):
                yield from _iterate_executed_statements(statement.body, functions)
            case ast.Expr(value=ast.Call(func=ast.Name(id=name), args=[], keywords=[])) if (
                name in functions
            ):
                rest = {key: statements for key, statements in functions.items() if key != name}
                yield from _iterate_executed_statements(functions[name], rest)
            case ast.FunctionDef() | ast.ClassDef():
                pass
            case _:
                yield statement


def _may_exit(node: ast.AST) -> bool:
    """Return whether the script may exit at `node` although no assertion failed."""
    if isinstance(node, ast.Raise):
        return True
    callee = node.func if isinstance(node, ast.Call) else None
    name = callee.attr if isinstance(callee, ast.Attribute) else getattr(callee, "id", None)
    return name in _EXIT_CALLS


EXPECTED_VALUE_FINDER = ExpectedValueFinder(r"test.*\.py$", _find_expected_values, _list_test_names)
TEST_SCRIPT_FORMAT = TestScriptFormat(
    ".py", r"(?:.*/)?python[\d.]*(?: -[BEIPSbqsu]+)*", _find_first_expected_value
)
"""Allows only interpreter options that do not affect assertions."""
