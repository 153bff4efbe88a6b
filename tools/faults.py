"""Generates single-change mutations of a module, for mutation testing.

This is custom because half of the code under test is SQL in strings, which mutmut and cosmic-ray
leave alone. They also mistake type annotations for arithmetic.

Harmless mutations are skipped: a limit (`..._MAX`) that is one higher, a fold's next version (which
only rebuilds its tables), imports for type checkers, and a `zip` that is not strict.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from typing import NamedTuple

_COMPARISON_SWAPS: dict[type[ast.cmpop], type[ast.cmpop]] = {
    ast.Eq: ast.NotEq, ast.NotEq: ast.Eq, ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE,
    ast.GtE: ast.Gt, ast.Is: ast.IsNot, ast.IsNot: ast.Is, ast.In: ast.NotIn, ast.NotIn: ast.In,
}  # fmt: skip
_ARITHMETIC_SWAPS: dict[type[ast.operator], type[ast.operator]] = {
    ast.Add: ast.Sub, ast.Sub: ast.Add, ast.Mult: ast.FloorDiv, ast.FloorDiv: ast.Mult,
    ast.Div: ast.Mult, ast.Mod: ast.FloorDiv, ast.LShift: ast.RShift, ast.RShift: ast.LShift,
    ast.BitAnd: ast.BitOr, ast.BitOr: ast.BitAnd,
}  # fmt: skip
_SQL = re.compile(r"\b(?:SELECT|INSERT|UPDATE|DELETE|WHERE|ORDER BY|EXISTS|AND)\b")
_SQL_SWAPS = {
    " < ": " <= ", " <= ": " < ", " > ": " >= ", " >= ": " > ", " = ": " != ", " != ": " = ",
    " AND ": " OR ", " OR ": " AND ", " IS NULL": " IS NOT NULL", " IS NOT NULL": " IS NULL",
    " NOT EXISTS": " EXISTS", "max(": "min(", "min(": "max(", " DESC": "", "DISTINCT ": "",
    " UNION ALL ": " UNION ", " + ": " - ", " - ": " + ",
}  # fmt: skip
_HARMLESS_NAMES = re.compile(r"\w+_MAX|version|_VERSION|TYPE_CHECKING")
"""Names whose values can be one higher without harm."""
_SQL_TOKEN = re.compile("|".join(map(re.escape, sorted(_SQL_SWAPS, key=len, reverse=True))))


class Fault(NamedTuple):
    """One change to a module's source."""

    line: int
    start: int
    """The start offset in UTF-8 bytes, as in the syntax tree."""
    end: int
    old: str
    new: str

    def apply(self, source: str) -> str:
        """Return `source` with this fault applied."""
        text = source.encode()
        return (text[: self.start] + self.new.encode() + text[self.end :]).decode()


def list_faults(source: str) -> list[Fault]:
    """Return all faults that can be applied to a module's source."""
    line_offsets = [0]
    for line in source.encode().splitlines(keepends=True):
        line_offsets.append(line_offsets[-1] + len(line))
    faults = []
    for node, replacements in _iter_mutations(ast.parse(source)):
        start = line_offsets[node.lineno - 1] + node.col_offset
        end = line_offsets[(node.end_lineno or 0) - 1] + (node.end_col_offset or 0)
        old = source.encode()[start:end].decode()
        for new in _mutate_sql(old) if replacements is None else replacements:
            fault = Fault(node.lineno, start, end, old, new)
            if new != old and _is_valid_python(fault.apply(source)):
                faults.append(fault)
    return faults


def _is_valid_python(source: str) -> bool:
    try:
        compile(source, "", "exec")
    except SyntaxError:
        return False
    return True


def _mutate_sql(text: str) -> Iterator[str]:
    if _SQL.search(text):
        for match in _SQL_TOKEN.finditer(text):
            yield text[: match.start()] + _SQL_SWAPS[match[0]] + text[match.end() :]


_Change = tuple[ast.expr | ast.stmt, list[str] | None]


def _iter_mutations(node: ast.AST) -> Iterator[_Change]:
    """Yield nodes with their replacements; None for a string, which may be SQL."""
    if isinstance(node, ast.keyword) and node.arg == "strict":
        return
    if isinstance(node, ast.Assign) and _HARMLESS_NAMES.fullmatch(ast.unparse(node.targets[0])):
        yield from (
            item for item in _iter_mutations(node.value) if not isinstance(item[0], ast.Constant)
        )
        return
    if isinstance(node, ast.stmt):
        yield from _mutate_statement(node)
    elif isinstance(node, ast.Constant | ast.JoinedStr) and not _is_number(node):
        yield node, None
        return  # Positions inside a string are unreliable.
    elif isinstance(node, ast.expr):
        yield node, list(_mutate_expression(node))
    for name, value in ast.iter_fields(node):
        if name in {"annotation", "returns", "decorator_list", "bases", "keywords"} and (
            not isinstance(node, ast.Call)
        ):
            continue
        for child in value if isinstance(value, list) else [value]:
            is_docstring = isinstance(child, ast.Expr) and isinstance(child.value, ast.Constant)
            if isinstance(child, ast.AST) and not is_docstring:
                yield from _iter_mutations(child)


def _is_number(node: ast.expr) -> bool:
    return isinstance(node, ast.Constant) and isinstance(node.value, int | float)


def _mutate_statement(node: ast.stmt) -> Iterator[_Change]:
    match node:
        case ast.Expr(value=ast.Call()) | ast.AugAssign() | ast.Raise() | ast.Delete():
            yield node, ["pass"]
        case ast.Return(value=ast.expr()):
            yield node, ["return None"]
        case ast.Continue():
            yield node, ["break"]
        case ast.If(test=ast.Name("TYPE_CHECKING")):
            pass
        case ast.If(test=test) | ast.While(test=test) if isinstance(test, ast.Name | ast.Call):
            yield test, [f"not {ast.unparse(test)}"]
        case _:
            pass


def _mutate_expression(node: ast.expr) -> Iterator[str]:
    """Yield replacements for an expression, in parentheses where they may be needed."""
    match node:
        case ast.Compare(left=left, ops=ops, comparators=others):
            for index, item in enumerate(ops):
                if type(item) in _COMPARISON_SWAPS:
                    changed = [*ops[:index], _COMPARISON_SWAPS[type(item)](), *ops[index + 1 :]]
                    yield f"({ast.unparse(ast.Compare(left, changed, others))})"
        case ast.BoolOp(op=operator, values=values):
            other = ast.Or() if isinstance(operator, ast.And) else ast.And()
            yield f"({ast.unparse(ast.BoolOp(other, values))})"
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            yield f"({ast.unparse(operand)})"
        case ast.BinOp(left=left, op=arithmetic, right=right) if (
            type(arithmetic) in _ARITHMETIC_SWAPS
        ):
            yield f"({ast.unparse(ast.BinOp(left, _ARITHMETIC_SWAPS[type(arithmetic)](), right))})"
        case ast.IfExp(test=test, body=body, orelse=other_value):
            yield f"({ast.unparse(ast.IfExp(test, other_value, body))})"
        case ast.Constant(value=bool(value)):
            yield str(not value)
        case ast.Constant(value=int(value) | float(value)):
            yield f"({value + 1})"
        case _:
            pass
