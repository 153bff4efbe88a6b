"""Small edits to source text, located with the syntax tree.

An edit replaces only the characters that it must, so the surrounding comments and formatting are
preserved. Unparsing a modified tree, as most mutation tools do, would reformat the whole file
because of one wrong ``<``.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property

Span = tuple[int, int, str]
Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True, slots=True)
class Change:
    """Replacements in one file, weighted by how likely they are to be a repair.

    The spans do not overlap.
    """

    weight: float
    spans: tuple[Span, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Edit:
    """A change with its location and the operator that produced it."""

    path: str
    scope: str
    first: int
    last: int
    operator: str
    change: Change

    def apply(self, text: str) -> str:
        """Return `text` with this edit applied."""
        for start, end, new in sorted(self.change.spans, reverse=True):
            text = text[:start] + new + text[end:]
        return text

    def __str__(self) -> str:
        return f"{self.operator} at {self.path}:{self.first}"


class Source:
    """A file's text and syntax tree, with the queries that operators need."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.tree = ast.parse(text)
        self._lines = text.split("\n")  # not splitlines: Python does not end a line at a form feed
        self._starts = [0]
        for line in self._lines:
            self._starts.append(min(self._starts[-1] + len(line) + 1, len(text)))
        self.parents = {
            child: parent
            for parent in ast.walk(self.tree)
            for child in ast.iter_child_nodes(parent)
        }

    def _to_offset(self, line: int, column: int) -> int:
        """Convert a line and a byte column from the syntax tree to a character offset."""
        if line > len(self._lines):
            return len(self.text)
        return self._starts[line - 1] + len(self._lines[line - 1].encode()[:column].decode())

    def get_start(self, node: ast.expr | ast.stmt) -> int:
        """Return the offset at which `node` starts, not counting decorators."""
        return self._to_offset(node.lineno, node.col_offset)

    def get_end(self, node: ast.expr | ast.stmt) -> int:
        """Return the offset at which `node` ends."""
        return self._to_offset(node.end_lineno or node.lineno, node.end_col_offset or 0)

    def get_text(self, node: ast.expr | ast.stmt) -> str:
        """Return the source text of `node`."""
        return self.text[self.get_start(node) : self.get_end(node)]

    def replace_node(self, node: ast.expr | ast.stmt, new: str) -> Span:
        """Return the span that replaces `node` with `new`."""
        return self.get_start(node), self.get_end(node), new

    def replace_operator(self, left: ast.expr, right: ast.expr, old: str, new: str) -> Span | None:
        """Return the span that replaces the operator between two operands, or None."""
        pattern = re.escape(old).replace(r"\ ", r"\s+")
        gap = self.get_end(left)
        match = re.search(pattern, self.text[gap : self.get_start(right)])
        return (gap + match.start(), gap + match.end(), new) if match else None

    def get_indent(self, node: ast.stmt) -> str | None:
        """Return the indentation of a statement, or None if it does not start its line."""
        line = self._starts[node.lineno - 1]
        before = self.text[line : self.get_start(node)]
        return before if not before.strip() else None

    def get_line_range(self, node: ast.stmt) -> tuple[int, int]:
        """Return the offsets from the start of a statement's first line to the end of its last."""
        return self._starts[node.lineno - 1], self._starts[node.end_lineno or node.lineno]

    def iter_ancestors(self, node: ast.AST) -> Iterator[ast.AST]:
        """Yield the ancestors of `node`, innermost first."""
        while (parent := self.parents.get(node)) is not None:
            yield parent
            node = parent

    def find_enclosing_function(self, node: ast.AST) -> Function | None:
        """Return the innermost function that contains `node`."""
        return next((p for p in self.iter_ancestors(node) if isinstance(p, Function)), None)

    def find_enclosing_class(self, node: ast.AST) -> ast.ClassDef | None:
        """Return the innermost class that contains `node`."""
        return next((p for p in self.iter_ancestors(node) if isinstance(p, ast.ClassDef)), None)

    def find_enclosing_statement(self, node: ast.AST) -> ast.stmt | None:
        """Return the statement that `node` is or belongs to."""
        if isinstance(node, ast.stmt):
            return node
        return next((p for p in self.iter_ancestors(node) if isinstance(p, ast.stmt)), None)

    def get_local_names(self, function: Function | None) -> list[str]:
        """Return the names that `function` binds, parameters first."""
        if function is None:
            return []
        return self._names_by_function[function]

    @cached_property
    def _names_by_function(self) -> dict[Function, list[str]]:
        names_by_function = {}
        for function in ast.walk(self.tree):
            if isinstance(function, Function):
                inner = list(ast.walk(function))
                names = [node.arg for node in inner if isinstance(node, ast.arg)]
                names += [
                    node.id
                    for node in inner
                    if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)
                ]
                names_by_function[function] = list(dict.fromkeys(n for n in names if n != "self"))
        return names_by_function

    @cached_property
    def attributes(self) -> dict[str, list[str]]:
        """The attributes that the file accesses on each name, such as ``self``."""
        attributes_by_name: dict[str, list[str]] = {}
        for node in ast.walk(self.tree):
            if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
                used = attributes_by_name.setdefault(node.value.id, [])
                if node.attr not in used:
                    used.append(node.attr)
        return attributes_by_name


Operator = Callable[[Source, ast.AST], Iterator[Change]]


def generate_edits(path: str, text: str, operators: dict[Operator, float]) -> Iterator[Edit]:
    """Yield every edit that `operators` propose for a file, scaled by each operator's weight."""
    source = Source(text)
    for node in ast.walk(source.tree):
        statement = source.find_enclosing_statement(node)
        if statement is None or _is_docstring(statement):
            continue
        first, last = _get_coverage_lines(node, statement)
        function = source.find_enclosing_function(node) or (
            statement if isinstance(statement, Function) else None
        )
        scope = f"{path}:{function.lineno}" if function is not None else path
        for operator, operator_weight in operators.items():
            for change in operator(source, node):
                edit = Edit(
                    path=path,
                    scope=scope,
                    first=first,
                    last=last,
                    operator=operator.__name__,
                    change=Change(change.weight * operator_weight, change.spans),
                )
                if edit.apply(text) != text:
                    yield edit


def _get_coverage_lines(node: ast.AST, statement: ast.stmt) -> tuple[int, int]:
    """Return the range of lines whose execution shows that `node` may have run.

    A compound statement spans its whole body, so only its first line counts.
    """
    if not isinstance(statement, Function | ast.ClassDef) and not hasattr(statement, "body"):
        return statement.lineno, statement.end_lineno or statement.lineno
    if isinstance(node, ast.expr):
        return node.lineno, node.end_lineno or node.lineno
    return statement.lineno, statement.lineno


def _is_docstring(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
