"""Mutation operators for statements: deletions, moves, returns, guards and Python pitfalls.

Inserted code is taken from the program itself where possible. That a program already contains what
its repair needs is the plastic surgery hypothesis, on which GenProg relies (C. Le Goues et al., TSE
2012) and which E. T. Barr et al. measured (FSE 2014). Guards follow the templates of D. Kim et al.
("Automatic patch generation learned from human-written patches", ICSE 2013).

An operator's function name appears in the agent's progress output.
"""

from __future__ import annotations

import ast
from textwrap import dedent, indent
from typing import TYPE_CHECKING

from mutate import Change, Function

if TYPE_CHECKING:
    from collections.abc import Iterator

    from mutate import Source

INDENT = "    "
JUMP_STATEMENTS = ast.Return | ast.Raise | ast.Continue | ast.Break
COMPOUND = ast.If | ast.For | ast.While | ast.With | ast.Try


def _get_enclosing_block(source: Source, node: ast.stmt) -> list[ast.stmt]:
    """Return the block of statements that contains `node`."""
    parent = source.parents[node]
    for field in ("body", "orelse", "finalbody"):
        block = getattr(parent, field, None)
        if isinstance(block, list) and node in block:
            return block
    return [node]


def _insert_before(source: Source, before: ast.stmt, text: str, weight: float) -> Iterator[Change]:
    indentation = source.get_indent(before)
    if indentation is not None and not isinstance(before, ast.ClassDef | Function):
        start, _ = source.get_line_range(before)
        yield Change(weight, ((start, start, indent(text, indentation) + "\n"),))


def delete_statement(source: Source, node: ast.AST) -> Iterator[Change]:
    """Delete a statement, or replace an ``if`` with its body."""
    if not isinstance(node, ast.stmt) or isinstance(node, Function | ast.ClassDef | ast.Import):
        return
    if source.find_enclosing_function(node) is None or source.get_indent(node) is None:
        return
    if len(_get_enclosing_block(source, node)) > 1:
        yield Change(0.6, ((*source.get_line_range(node), ""),))
    elif not isinstance(node, ast.Pass):
        yield Change(0.4, (source.replace_node(node, "pass"),))
    if isinstance(node, ast.If) and not node.orelse and source.get_indent(node.body[0]) is not None:
        body = source.text[source.get_line_range(node.body[0])[0] : source.get_line_range(node)[1]]
        unconditional = indent(dedent(body), source.get_indent(node) or "")
        yield Change(0.3, ((*source.get_line_range(node), unconditional),))


def move_statement(source: Source, node: ast.AST) -> Iterator[Change]:
    """Move a statement after the next one, out of the block it ends, or into the previous block."""
    if not isinstance(node, ast.stmt) or isinstance(node, Function | ast.ClassDef):
        return
    indentation, block = source.get_indent(node), _get_enclosing_block(source, node)
    if indentation is None or source.find_enclosing_function(node) is None:
        return
    start, end = source.get_line_range(node)
    statement_text = source.text[start:end]
    index = block.index(node)
    if index + 1 < len(block) and source.get_indent(block[index + 1]) is not None:
        last = source.get_line_range(block[index + 1])[1]
        yield Change(0.7, ((start, end, ""), (last, last, statement_text)))
    parent = source.parents[node]
    if index and node is block[-1] and isinstance(parent, COMPOUND):
        last = source.get_line_range(parent)[1]
        outer = indent(dedent(statement_text), source.get_indent(parent) or "")
        yield Change(0.6, ((start, end, ""), (last, last, outer)))
    if index and isinstance(block[index - 1], COMPOUND):
        yield Change(0.5, ((start, end, indent(statement_text, INDENT)),))


def copy_statement(source: Source, node: ast.AST) -> Iterator[Change]:
    """Insert a copy of another simple statement of the same function before this one."""
    if not isinstance(node, ast.stmt) or isinstance(node, Function | ast.ClassDef):
        return
    function = source.find_enclosing_function(node)
    if function is None:
        return
    for other in ast.walk(function):
        simple = isinstance(other, ast.Assign | ast.AugAssign | ast.Expr | JUMP_STATEMENTS)
        if simple and isinstance(other, ast.stmt) and other is not node:
            if isinstance(other, ast.Expr) and not isinstance(other.value, ast.Call):
                continue
            yield from _insert_before(source, node, source.get_text(other), 0.2)


def add_return(source: Source, node: ast.AST) -> Iterator[Change]:
    """Return a value that is computed but not returned."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
        offset = source.get_start(node)
        if source.find_enclosing_function(node) is not None:
            yield Change(0.6, ((offset, offset, "return "),))
    if isinstance(node, Function) and not isinstance(node.body[-1], ast.Return | ast.Raise):
        end = source.get_line_range(node.body[-1])[1]
        indentation = source.get_indent(node.body[-1])
        for name in source.get_local_names(node) if indentation is not None else []:
            yield Change(0.5, ((end, end, f"{indentation}return {name}\n"),))


def add_guard(source: Source, node: ast.AST) -> Iterator[Change]:
    """Handle an edge case, such as an empty argument, before it does harm."""
    function = source.find_enclosing_function(node)
    if function is None or not isinstance(node, ast.stmt):
        return
    if node is _get_first_statement(function.body):
        arguments = [a.arg for a in function.args.args if a.arg not in {"self", "cls"}]
        values = _list_constant_returns(function)
        for name in arguments:
            for value in [*values, "None", "0", "[]", "True", "False", "''", name]:
                weight = 0.45 if value in values else 0.3
                text = f"if not {name}:\n{INDENT}return {value}"
                yield from _insert_before(source, node, text, weight)
            for raised in _list_raised_exceptions(source):
                for wrong in (f"{name} <= 0", f"{name} < 0", f"not {name}"):
                    yield from _insert_before(
                        source, node, f"if {wrong}:\n{INDENT}raise {raised}", 0.3
                    )
    parent = source.parents[node]
    if isinstance(parent, ast.For | ast.While) and node is parent.body[0]:
        for name in source.get_local_names(function):
            for wrong in (f"not {name}", f"{name} is None"):
                yield from _insert_before(source, node, f"if {wrong}:\n{INDENT}continue", 0.25)


def make_conditional(source: Source, node: ast.AST) -> Iterator[Change]:
    """Run a statement only if a variable that it uses is not empty."""
    if not isinstance(node, ast.Expr | ast.Assign | ast.AugAssign):
        return
    indentation, function = source.get_indent(node), source.find_enclosing_function(node)
    if indentation is None or function is None:
        return
    local_names = source.get_local_names(function)
    used = [n.id for n in ast.walk(node) if isinstance(n, ast.Name) and n.id in local_names]
    start, end = source.get_line_range(node)
    body = indent(source.text[start:end], INDENT)
    for name in dict.fromkeys(used):
        for test in (name, f"{name} is not None"):
            yield Change(0.35, ((start, end, f"{indentation}if {test}:\n{body}"),))


def _get_first_statement(body: list[ast.stmt]) -> ast.stmt:
    head = body[0]
    documented = isinstance(head, ast.Expr) and isinstance(head.value, ast.Constant)
    return body[1] if documented and len(body) > 1 else head


def _list_constant_returns(function: Function) -> list[str]:
    """Return the constant values that `function` returns in some cases."""
    returned = [n.value for n in ast.walk(function) if isinstance(n, ast.Return) and n.value]
    plain = [v for v in returned if not any(isinstance(p, ast.Name) for p in ast.walk(v))]
    return list(dict.fromkeys(ast.unparse(value) for value in plain))


def _list_raised_exceptions(source: Source) -> list[str]:
    """Return the names of the exceptions that the file raises anywhere."""
    raised = [n.exc for n in ast.walk(source.tree) if isinstance(n, ast.Raise) and n.exc]
    names = [getattr(getattr(e, "func", e), "id", "") for e in raised]
    return list(dict.fromkeys(name for name in names if name))


def copy_guard(source: Source, node: ast.AST) -> Iterator[Change]:
    """Insert a guard that another function in the file has and this one lacks."""
    function = source.find_enclosing_function(node)
    if (
        function is None
        or node is not _get_first_statement(function.body)
        or not isinstance(node, ast.stmt)
    ):
        return
    local_names = {"self", *source.get_local_names(function)}
    for other in ast.walk(source.tree):
        if (
            not isinstance(other, ast.If)
            or other.orelse
            or source.find_enclosing_function(other) is function
        ):
            continue
        if len(other.body) != 1 or not isinstance(other.body[0], ast.Return | ast.Raise):
            continue
        local = source.get_local_names(source.find_enclosing_function(other))
        used = {n.id for n in ast.walk(other) if isinstance(n, ast.Name) and n.id in local}
        if used <= local_names:
            text = dedent((source.get_indent(other) or "") + source.get_text(other))
            yield from _insert_before(source, node, text, 0.5)


def extend_condition(source: Source, node: ast.AST) -> Iterator[Change]:
    """Extend a condition with a check of whether a variable is empty."""
    if not isinstance(node, ast.If | ast.While):
        return
    test = source.get_text(node.test)
    test = f"({test})" if isinstance(node.test, ast.BoolOp) else test
    for name in source.get_local_names(source.find_enclosing_function(node)):
        for new in (f"{name} and {test}", f"not {name} or {test}", f"{test} or {name}"):
            yield Change(0.2, (source.replace_node(node.test, new),))


def change_control_flow(source: Source, node: ast.AST) -> Iterator[Change]:
    """Swap ``break`` and ``continue`` or ``while`` and ``if``, or turn ``elif`` into ``if``."""
    if isinstance(node, ast.Break | ast.Continue):
        new = "continue" if isinstance(node, ast.Break) else "break"
        yield Change(0.7, (source.replace_node(node, new),))
    if isinstance(node, ast.If | ast.While):
        offset = source.get_start(node)
        for old, new in (("if", "while"), ("while", "if"), ("elif", "if")):
            if source.text[offset : offset + len(old) + 1] == old + " ":
                yield Change(0.4, ((offset, offset + len(old), new),))


def fix_mutable_default(source: Source, node: ast.AST) -> Iterator[Change]:
    """Replace a mutable default, which all calls share, with a new object per call."""
    if not isinstance(node, Function):
        return
    with_defaults = node.args.args[len(node.args.args) - len(node.args.defaults) :]
    pairs = list(zip(with_defaults, node.args.defaults, strict=True))
    pairs += [(a, d) for a, d in zip(node.args.kwonlyargs, node.args.kw_defaults, strict=True) if d]
    first = _get_first_statement(node.body)
    for argument, value in pairs:
        if isinstance(value, ast.List | ast.Dict | ast.Set | ast.Call):
            name = argument.arg
            text = f"if {name} is None:\n{INDENT}{name} = {source.get_text(value)}"
            for inserted in _insert_before(source, first, text, 1.0):
                yield Change(1.0, (source.replace_node(value, "None"), *inserted.spans))


def copy_value(source: Source, node: ast.AST) -> Iterator[Change]:
    """Copy an object that is returned, stored or appended, instead of sharing it."""
    if not isinstance(node, ast.Name | ast.Attribute) or not isinstance(node.ctx, ast.Load):
        return
    parent = source.parents[node]
    escapes = isinstance(parent, ast.Return | ast.Assign)
    if isinstance(parent, ast.Call) and node in parent.args:
        escapes = getattr(parent.func, "attr", "") in {"append", "add"}
    if escapes:
        for kind in ("list", "dict"):
            yield Change(0.4, (source.replace_node(node, f"{kind}({source.get_text(node)})"),))
