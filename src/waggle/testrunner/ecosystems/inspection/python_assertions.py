"""Find the assertions of a Python test file that can run and can fail."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable, Sequence

from waggle.testrunner.ecosystems.inspection.scopes import Scope, Use

_ASSERTING_CALL = re.compile(r"_*assert\w*|raises|warns|deprecated_call|fail(?:If|Unless)?\w{0,12}")
_ENTRY = re.compile(r"test|runTest|set[uU]p|tear[dD]own|async(?:SetUp|TearDown)|pytest_|__")
_ENDING_CALLS = frozenset(("skip", "skipTest", "xfail", "exit", "_exit"))
_CATCH_ALL = frozenset(("AssertionError", "Exception", "BaseException"))
_SAME_ROWS = frozenset(
    ("enumerate", "sorted", "reversed", "list", "tuple", "zip", "items", "keys", "values")
)
_Function = ast.FunctionDef | ast.AsyncFunctionDef


def read_scopes(module: ast.Module) -> list[Scope]:
    """Return the top level of `module`, followed by its functions."""
    reader = _ScopeReader()
    reader.record_uses_and_detect_exit(module.body, reader.scopes[0], 1)
    return reader.scopes


class _ScopeReader:
    def __init__(self) -> None:
        self.scopes = [Scope("", 0, is_entry=True)]
        self._tables: dict[str, int] = {}

    def record_uses_and_detect_exit(
        self, block: Sequence[ast.stmt], scope: Scope, repeats: int
    ) -> bool:
        """Record what `block` uses. Return whether it always leaves the enclosing block."""
        return repeats > 0 and any(self._read_statement(node, scope, repeats) for node in block)

    def _read_statement(self, node: ast.stmt, scope: Scope, repeats: int) -> bool:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                self._read_function(node, repeats if not scope.name else 1)
            case ast.ClassDef():
                self.record_uses_and_detect_exit(
                    node.body, scope, repeats * self._count_parametrized_cases(node.decorator_list)
                )
            case ast.If() | ast.While():
                self._read_expression(node.test, scope, repeats)
                value = _get_constant_truth_value(node.test)
                ends = value is False or self.record_uses_and_detect_exit(node.body, scope, repeats)
                ends &= value is True or self.record_uses_and_detect_exit(
                    node.orelse, scope, repeats
                )
                return ends and isinstance(node, ast.If)
            case ast.For() | ast.AsyncFor():
                self._read_expression(node.iter, scope, repeats)
                self.record_uses_and_detect_exit(
                    node.body, scope, repeats * self._count_rows(node.iter)
                )
                self.record_uses_and_detect_exit(node.orelse, scope, repeats)
            case ast.With() | ast.AsyncWith():
                return self._read_with(node, scope, repeats)
            case ast.Try() | ast.TryStar():
                return self._read_try(node, scope, repeats)
            case ast.Match():
                for case in node.cases:
                    self.record_uses_and_detect_exit(case.body, scope, repeats)
            case _:
                return self._read_simple_statement(node, scope, repeats)
        return False

    def _read_function(self, node: _Function, repeats: int) -> None:
        is_entry = bool(_ENTRY.match(node.name)) or "fixture" in map(
            _get_unqualified_name, node.decorator_list
        )
        scope = Scope(node.name, node.lineno, is_entry)
        self.scopes.append(scope)
        outer = dict(self._tables)
        self.record_uses_and_detect_exit(
            node.body, scope, repeats * self._count_parametrized_cases(node.decorator_list)
        )
        self._tables = outer

    def _read_with(self, node: ast.With | ast.AsyncWith, scope: Scope, repeats: int) -> bool:
        managers = [item.context_expr for item in node.items]
        for manager in managers:
            self._read_expression(manager, scope, repeats)
            is_suppress = (
                isinstance(manager, ast.Call) and _get_unqualified_name(manager) == "suppress"
            )
            if is_suppress and _catches_assertions(manager):
                return False
        ends = self.record_uses_and_detect_exit(node.body, scope, repeats)
        return ends and not any(isinstance(child, ast.Raise) for child in ast.walk(node))

    def _read_try(self, node: ast.Try | ast.TryStar, scope: Scope, repeats: int) -> bool:
        is_swallowed = any(
            (handler.type is None or _catches_assertions(handler.type)) and not _can_fail(handler)
            for handler in node.handlers
        )
        ends = not is_swallowed and self.record_uses_and_detect_exit(
            [*node.body, *node.orelse], scope, repeats
        )
        if is_swallowed:
            self.record_uses_and_detect_exit(node.orelse, scope, repeats)
        for handler in node.handlers:
            ends &= self.record_uses_and_detect_exit(handler.body, scope, repeats)
        return self.record_uses_and_detect_exit(node.finalbody, scope, repeats) or ends

    def _read_simple_statement(self, node: ast.stmt, scope: Scope, repeats: int) -> bool:
        self._read_expression(node, scope, repeats)
        match node:
            case ast.Assert(test=test):
                scope.uses.append(Use("", node.lineno, repeats, _count_conditions(test)))
            case ast.Raise(exc=ast.expr() as error) if (
                _get_unqualified_name(error) == "AssertionError"
            ):
                scope.uses.append(Use("", node.lineno, repeats, 1))
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value)
            ):
                self._tables[name] = self._count_rows(value) or 1  # it may be filled later
            case ast.Expr(value=ast.Call() as call):
                is_builtin = re.match(r"(?:pytest|self|sys|os)\.\w+$", ast.unparse(call.func))
                return bool(is_builtin) and _get_unqualified_name(call) in _ENDING_CALLS
        return isinstance(node, ast.Return | ast.Raise | ast.Continue | ast.Break)

    def _read_expression(self, root: ast.AST, scope: Scope, repeats: int) -> None:
        called = set()
        for node in ast.walk(root):
            if isinstance(node, ast.Call):
                called.add(node.func)
                name = _get_unqualified_name(node)
                count = _count_conditions_in_call(node) if _ASSERTING_CALL.fullmatch(name) else 0
                scope.uses.append(Use(name, node.lineno, repeats, count))
            elif isinstance(node, ast.Name | ast.Attribute) and node not in called:
                is_read = isinstance(node.ctx, ast.Load)
                scope.uses.append(
                    Use(_get_unqualified_name(node) if is_read else "", node.lineno, repeats, 0)
                )

    def _count_parametrized_cases(self, decorators: Iterable[ast.expr]) -> int:
        cases = 1
        for decorator in decorators:
            name = _get_unqualified_name(decorator)
            if isinstance(decorator, ast.Call) and name in {"parametrize", "expand"}:
                named = [word.value for word in decorator.keywords if word.arg == "argvalues"]
                tables = named or decorator.args[name == "parametrize" :]
                cases *= self._count_rows(tables[0]) if tables else 1
        return cases

    def _count_rows(self, table: ast.expr) -> int:
        """Return the length of `table` if the source shows it, and otherwise 1."""
        match table:
            case ast.List(elts=rows) | ast.Tuple(elts=rows) | ast.Set(elts=rows):
                return sum(
                    self._count_rows(row.value) if isinstance(row, ast.Starred) else 1
                    for row in rows
                )
            case ast.Dict(keys=keys):
                return len(keys)
            case ast.Name(id=name) | ast.Attribute(attr=name):
                return self._tables.get(name, 1)
            case ast.BinOp(op=ast.Add()):
                return self._count_rows(table.left) + self._count_rows(table.right)
            case (
                ast.Call(func=ast.Name(id=name), args=[inner, *_])
                | ast.Call(func=ast.Attribute(attr=name, value=inner))
            ) if name in _SAME_ROWS:
                return self._count_rows(inner)
        return 0 if ast.unparse(table) == "range(0)" else 1


def _get_unqualified_name(node: ast.AST) -> str:
    """Return the last part of a dotted name or of a call's name."""
    node = node.func if isinstance(node, ast.Call) else node
    if isinstance(node, ast.Attribute):
        return node.attr
    return node.id if isinstance(node, ast.Name) else ""


def _catches_assertions(errors: ast.AST) -> bool:
    return any(_get_unqualified_name(node) in _CATCH_ALL for node in ast.walk(errors))


def _can_fail(handler: ast.ExceptHandler) -> bool:
    return any(
        isinstance(node, ast.Raise | ast.Assert)
        or (isinstance(node, ast.Call) and _ASSERTING_CALL.fullmatch(_get_unqualified_name(node)))
        for node in ast.walk(handler)
    )


def _count_conditions(test: ast.expr) -> int:
    """Return how many separate things that could be false `test` checks."""
    match test:
        case ast.BoolOp(op=ast.And(), values=parts):
            return sum(map(_count_conditions, parts))
        case ast.Compare(left=ast.Tuple(elts=parts), comparators=[ast.Tuple()]):
            return 0 if _get_constant_truth_value(test) else len(parts)
    return 0 if _get_constant_truth_value(test) else 1


def _count_conditions_in_call(call: ast.Call) -> int:
    """Return how many things that could be false a call such as `assertEqual` checks."""
    name, arguments = _get_unqualified_name(call), call.args
    if name.endswith("Regex") and name.startswith(("assertRaises", "assertWarns")):
        return 2  # the type and the message
    if any(keyword.arg == "match" for keyword in call.keywords):
        return 2
    is_unittest = re.fullmatch(r"assert[A-Z]\w*", name)
    if not is_unittest or not arguments:
        return 1
    if name in {"assertTrue", "assertFalse"}:
        is_true = name == "assertTrue"
        return _count_conditions(arguments[0] if is_true else ast.UnaryOp(ast.Not(), arguments[0]))
    if len(arguments) > 1 and re.search(r"(?<!Not)(?:Equals?|Is)$", name):
        return _count_conditions(ast.Compare(arguments[0], [ast.Eq()], [arguments[1]]))
    is_standard = re.fullmatch(r"assert(?:Is|Not|In|Greater|Less)\w*", name)
    return 0 if is_standard and all(map(_is_literal, arguments)) else 1


def _is_literal(node: ast.expr) -> bool:
    return not any(isinstance(child, ast.Name | ast.Call) for child in ast.walk(node))


def _get_constant_truth_value(test: ast.expr) -> bool | None:
    """Return the truth value of `test` if it does not depend on the program, otherwise None."""
    value = None
    match test:
        case ast.Constant():
            value = bool(test.value)
        case ast.Tuple(elts=items) | ast.List(elts=items):
            value = None if any(isinstance(item, ast.Starred) for item in items) else bool(items)
        case ast.UnaryOp(op=ast.Not()):
            inner = _get_constant_truth_value(test.operand)
            value = None if inner is None else not inner
        case ast.BoolOp():
            values, deciding = (
                set(map(_get_constant_truth_value, test.values)),
                isinstance(test.op, ast.Or),
            )
            value = deciding if deciding in values else None if None in values else not deciding
        case ast.Compare(ops=[operator], comparators=[right]):
            value = _evaluate_comparison(test.left, operator, right)
    return value


def _evaluate_comparison(left: ast.expr, operator: ast.cmpop, right: ast.expr) -> bool | None:
    if ast.dump(left) == ast.dump(right):
        return isinstance(operator, ast.Eq | ast.Is | ast.LtE | ast.GtE | ast.In)
    match left, right:
        case ast.Constant(value=int(first)), ast.Constant(value=int(second)):
            if first < second:
                return isinstance(operator, ast.Lt | ast.LtE | ast.NotEq | ast.IsNot)
            return isinstance(operator, ast.Gt | ast.GtE | ast.NotEq | ast.IsNot)
    # Any other comparison of literals checks nothing either, whatever its value is.
    return True if _is_literal(left) and _is_literal(right) else None
