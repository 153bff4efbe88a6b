"""Tests that live in the source file that they test: Rust's test modules and Python's doctests."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable, Iterator
from itertools import accumulate

from waggle.testrunner.ecosystems.inspection.comments import differs_only_in_comments, parse_python
from waggle.testrunner.ecosystems.python import PYTHON
from waggle.testrunner.ecosystems.rust import inline_tests as rust_tests

DOCTEST_SETTINGS = PYTHON.settings_files
"""Files that may configure the runner to collect doctests."""

_EXAMPLE = re.compile(rb"^[ \t]*(?:[rR]?(?:\"\"\"|'''))?>>>.*(?:\n[ \t]*\S.*)*", re.MULTILINE)
_QUOTES = re.compile(rb"[rR]?(?:\"\"\"|''')")
_EXPECTED_OUTPUT = re.compile(rb"^(?:>>>|\.\.\.)(?!.*\+SKIP).*\n(?!>>>|\.\.\.)", re.MULTILINE)
_Definition = ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


def runs_doctests(script: str, settings: Iterable[str]) -> bool:
    """Return whether the command lines in `script`, or the runner's `settings`, run doctests."""
    return "doctest" in script or ("pytest" in script and any("--doctest" in s for s in settings))


def can_hold_doctests(path: str) -> bool:
    """Return whether doctests are collected from files such as `path`."""
    return path.endswith((".py", ".md", ".rst", ".txt"))


def count_doctests(path: str, content: bytes) -> int:
    """Return the number of doctest examples in `content` that expect some output."""
    return len(_EXPECTED_OUTPUT.findall(extract_tests(path, content)))


def differ_in_tests(path: str, before: bytes, after: bytes) -> bool:
    """Return whether two contents of `path` have different inline tests, comments aside."""
    old, new = extract_tests(path, before), extract_tests(path, after)
    return old != new and (can_hold_doctests(path) or not differs_only_in_comments(path, old, new))


def extract_tests(path: str, content: bytes) -> bytes:
    """Return the text of the tests inside the file `path`; empty if it has none."""
    if path.endswith(".rs"):
        text = content.decode(errors="replace")
        modules = rust_tests.find_test_modules(text)
        return "\n".join(text[module.start : module.end] for module in modules).encode()
    if not can_hold_doctests(path) or b">>>" not in content:
        return b""
    spans = _locate_docstrings(content).values() if path.endswith(".py") else [slice(None)]
    examples = (example for span in spans for example in _EXAMPLE.findall(content[span]))
    lines = (line for example in examples for line in example.splitlines())
    return b"\n".join(filter(None, (_QUOTES.sub(b"", line).strip() for line in lines)))


def transplant_tests(path: str, *, tests: bytes, code: bytes) -> bytes:
    """Return the source file `code` with the inline tests of the source file `tests`."""
    if path.endswith(".rs"):
        return rust_tests.restore_test_modules(tests, code)
    wanted = {name: tests[span] for name, span in _locate_docstrings(tests).items()}
    spans = sorted(_locate_docstrings(code).items(), key=lambda item: -item[1].start)
    for name, span in spans:
        docstring = wanted.get(name, b'""')
        if b">>>" in docstring or b">>>" in code[span]:
            code = code[: span.start] + docstring + code[span.stop :]
    return code


def _locate_docstrings(source: bytes) -> dict[str, slice]:
    """Return the bytes that each docstring of `source` occupies, by qualified name."""
    tree = parse_python(source)
    if tree is None:
        return {}
    starts = [0, *accumulate(map(len, source.splitlines(keepends=True)))]
    spans = {}
    for name, definition in _iterate_definitions("", tree):
        if ast.get_docstring(definition, clean=False) is not None:
            node = definition.body[0]
            end = starts[(node.end_lineno or node.lineno) - 1] + (node.end_col_offset or 0)
            spans[name] = slice(starts[node.lineno - 1] + node.col_offset, end)
    return spans


def _iterate_definitions(name: str, definition: _Definition) -> Iterator[tuple[str, _Definition]]:
    yield name, definition
    for child in definition.body:
        if isinstance(child, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            yield from _iterate_definitions(f"{name}.{child.name}", child)
