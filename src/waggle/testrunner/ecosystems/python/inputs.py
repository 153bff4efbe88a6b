"""Find calls with literal arguments in Python tests, for functions that may reach the changed code.

Each call is tried as written and with one argument slightly changed, because that is where programs
that pass the same tests tend to differ.
"""

from __future__ import annotations

import ast
import re
import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

from waggle.base.utils.parsing import parse_python_expression, parse_python_source
from waggle.testrunner.ecosystems.calls import (
    Language,
    Sources,
    TestCall,
    add_variants,
    write_calls_file,
)
from waggle.testrunner.ecosystems.manifests import PARSE_ERRORS, parse_python_or_empty
from waggle.testrunner.ecosystems.python import call_probe

NESTED_VARIANTS_MAX = 3
"""Maximum number of variants of an item inside a list or dict."""
_DEFINITION = re.compile(r"^(?:def|class) (\w+)", re.MULTILINE)
_INTERPRETER = re.compile(r"(?:^|\s)([\w./-]*python[\d.]*)(?=\s)")


def _find_calls(sources: Sources) -> list[TestCall]:
    affected = [*sources.changed, *sources.dependents]
    modules = {_get_module_name(path) for path, _ in affected}
    packages = {module.partition(".")[0] for module in modules}
    names = {name for _, text in affected for name in _DEFINITION.findall(text)}

    def may_reach_change(module: str, function: str) -> bool:
        # Another module of the package may export the function.
        return module in modules or (function in names and module.partition(".")[0] in packages)

    examples = (_build_doctest_source(path, text) for path, text in sources.changed)
    texts = [*(text for _, text in sources.tests), *filter(None, examples)]
    changed = {_get_module_name(path) for path, _ in sources.changed}
    return find_calls_in_tests(texts, may_reach_change, changed)


def _build_doctest_source(path: str, text: str) -> str:
    """Return a module's doctest examples as a test that imports the functions they call."""
    import doctest  # imported lazily because it loads unittest and the debugger

    try:
        functions = [
            node.name
            for node in parse_python_source(text).body
            if isinstance(node, ast.FunctionDef)
        ]
        examples = [
            example.source.strip() for example in doctest.DocTestParser().get_examples(text)
        ]
    except PARSE_ERRORS:  # written for another Python version, or broken
        return ""
    lines = [
        f"    {example}" for example in examples if "\n" not in example and _is_expression(example)
    ]
    if not functions or not lines:
        return ""
    return "\n".join(
        [f"from {_get_module_name(path)} import {', '.join(functions)}", "def examples():", *lines]
    )


def _get_module_name(path: str) -> str:
    return path.removeprefix("src/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def _is_expression(text: str) -> bool:
    try:
        parse_python_expression(text)
    except PARSE_ERRORS:  # a docstring example may contain anything
        return False
    return True


def _write_probe(
    checkout_dir: str, calls: Mapping[int, TestCall], marker: str, commands: Sequence[str]
) -> str:
    python = next(
        (python[1] for command in commands if (python := _INTERPRETER.search(command))), "python3"
    )
    calls_file = write_calls_file(checkout_dir, calls, marker)
    # Without a fixed hash seed, sets would print in a different order each time.
    return f"PYTHONHASHSEED=0 {python} {shlex.quote(call_probe.__file__)} {calls_file} {marker}"


def find_calls_in_tests(
    tests: Iterable[str], is_wanted: Callable[[str, str], bool], changed: Collection[str] = ()
) -> list[TestCall]:
    """Return the calls that `tests` make, followed by variants with one argument changed.

    `is_wanted` selects functions by module and name. Calls into the `changed` modules come first.
    """
    trees = map(parse_python_or_empty, tests)
    unique_calls = dict.fromkeys(
        call for tree in trees for call in _find_calls_in_module(tree, is_wanted)
    )
    return add_variants(
        sorted(unique_calls, key=lambda call: call.location not in changed), _vary_call
    )


def _find_calls_in_module(
    tree: ast.Module, is_wanted: Callable[[str, str], bool]
) -> Iterator[TestCall]:
    """Yield the calls with literal arguments of the imported functions that `is_wanted` selects."""
    imported = _ImportedNames(tree)
    for scope in ast.walk(tree):
        if not isinstance(scope, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        call_nodes = [node for node in ast.walk(scope) if isinstance(node, ast.Call)]
        resolved = [(imported.resolve_function(node.func), node) for node in call_nodes]
        for values in _iterate_parametrized_cases(scope):
            for target, node in resolved:
                if target is not None and is_wanted(*target):
                    call = _parse_literal_call(target, node, values)
                    if call is not None:
                        yield call


class _ImportedNames:
    """Resolves the names that a file imports."""

    def __init__(self, tree: ast.Module) -> None:
        self._names: dict[str, tuple[str, str]] = {}
        self._modules: dict[str, str] = {}
        for node in ast.walk(tree):
            if isinstance(node, ast.ImportFrom) and node.module and not node.level:
                for alias in node.names:
                    self._names[alias.asname or alias.name] = node.module, alias.name
            elif isinstance(node, ast.Import):
                self._modules.update(
                    {alias.asname or alias.name: alias.name for alias in node.names}
                )

    def resolve_function(self, callee: ast.expr) -> tuple[str, str] | None:
        """Return the module and name of the function that `callee` refers to."""
        if isinstance(callee, ast.Name):
            return self._names.get(callee.id)
        if isinstance(callee, ast.Attribute) and isinstance(callee.value, ast.Name):
            module = self._modules.get(callee.value.id)
            return (module, callee.attr) if module else None
        return None


def _iterate_parametrized_cases(
    scope: ast.FunctionDef | ast.AsyncFunctionDef,
) -> Iterator[Mapping[str, Any]]:
    """Yield the values of a test's parameters, where `parametrize` lists them as literals."""
    yield {}
    for decorator in scope.decorator_list:
        if not (
            isinstance(decorator, ast.Call) and ast.unparse(decorator.func).endswith("parametrize")
        ):
            continue
        try:
            names, rows = (ast.literal_eval(part) for part in decorator.args[:2])
        except ValueError:  # computed, not literal
            continue
        parameters = (
            [name.strip() for name in names.split(",")] if isinstance(names, str) else names
        )
        for row in rows:
            yield dict(zip(parameters, row if len(parameters) > 1 else (row,), strict=False))


def _parse_literal_call(
    target: tuple[str, str], node: ast.Call, values: Mapping[str, Any]
) -> TestCall | None:
    def evaluate_argument(part: ast.expr) -> Any:  # noqa: ANN401 - any literal
        if isinstance(part, ast.Name) and part.id in values:
            return values[part.id]
        return ast.literal_eval(part)

    try:
        positional = [evaluate_argument(part) for part in node.args]
        keywords = {part.arg: evaluate_argument(part.value) for part in node.keywords if part.arg}
    except ValueError, TypeError:  # not a literal
        return None
    return _make_call(target, positional, keywords)


def _make_call(
    target: tuple[str, str], positional: Sequence[Any], keywords: Mapping[str, Any]
) -> TestCall:
    arguments = [*map(repr, positional), *(f"{name}={value!r}" for name, value in keywords.items())]
    return TestCall("python", *target, ", ".join(arguments))


def _vary_call(call: TestCall) -> Iterator[TestCall]:
    node = parse_python_expression(str(call))
    if not isinstance(node, ast.Call):
        return
    target = call.location, call.function
    positional = [ast.literal_eval(argument) for argument in node.args]
    keywords = {str(argument.arg): ast.literal_eval(argument.value) for argument in node.keywords}
    for index, value in enumerate(positional):
        for variant in _vary_value(value):
            yield _make_call(
                target, [*positional[:index], variant, *positional[index + 1 :]], keywords
            )
    for name, value in keywords.items():
        for variant in _vary_value(value):
            yield _make_call(target, positional, {**keywords, name: variant})


def _vary_value(value: object) -> Iterator[object]:
    if isinstance(value, bool):
        yield not value
    elif isinstance(value, int):
        yield from (value + 1, value - 1, 0, -value, value * 10, value * 10 + 7)
    elif isinstance(value, float):
        yield from (0.0, -value, value / 3)
    elif isinstance(value, str):
        yield from ("", value[:1], value + value, f" {value} ", value.swapcase(), value[::-1])
    elif isinstance(value, list | tuple):
        yield from (value[:0], value[:1], value * 2, value[::-1])
        for variant in islice(_vary_value(value[0]) if value else (), NESTED_VARIANTS_MAX):
            yield type(value)((variant, *value[1:]))
    elif isinstance(value, dict):
        yield {}
        for key, inner in list(value.items())[:NESTED_VARIANTS_MAX]:
            yield from (
                {**value, key: variant}
                for variant in islice(_vary_value(inner), NESTED_VARIANTS_MAX)
            )


PYTHON = Language(
    name="python",
    title="Python",
    files=re.compile(r"\.py$"),
    tests=re.compile(r"(?:^|/)(?:tests?/.*|test_[^/]*|[^/]*_tests?|tests?)\.py$"),
    find_calls=_find_calls,
    write_probe=_write_probe,
)
