"""Text edits for Python, Go, JavaScript and Rust: add a bug; delete, skip or gut a test. Pure.

Except in Python, the end of a test is found by its indentation, so the source must be formatted.
An edit that goes wrong does no harm, because every variant is run before it is used.
"""

from __future__ import annotations

import ast
import difflib
import re
from collections.abc import Collection, Iterator
from pathlib import PurePosixPath

from msgspec import Struct

from bench.replay.results import SpoilKind

LANGUAGES = {
    ".py": "python", ".go": "go", ".rs": "rust",
    ".js": "js", ".cjs": "js", ".mjs": "js", ".ts": "js",
}  # fmt: skip
NEARBY_LINES_MAX = 15
"""A bug is at most this far from a line that the commit changed."""
_TEST_PATH = re.compile(
    r"(^|/)(tests?|spec|__tests__)/|(^|/)test_[^/]*$|_test\.\w+$|\.(test|spec)[.-]|conftest\.py$"
)
_REPLACEMENTS = (
    (" === ", " !== "), (" !== ", " === "), (" == ", " != "), (" != ", " == "),
    (" is not ", " is "), (" is None", " is not None"), ("if not ", "if "), ("if !", "if "),
    ("if (!", "if ("), (" && ", " || "), (" || ", " && "), (" and ", " or "), (" or ", " and "),
    (" >= ", " < "), (" <= ", " > "), (" < ", " >= "), (" > ", " <= "), (" + ", " - "),
    (" - ", " + "), (" * ", " / "), ("return true", "return false"),
    ("return false", "return true"), ("return True", "return False"),
    ("return False", "return True"),
)  # fmt: skip
_COMMENT = re.compile(r"\s*(#|//|/?\*)")
_TEST_HEADERS = {
    "go": re.compile(r"(?P<indent>)func (?P<name>Test\w+)\(\w+ \*testing\.T\) \{$"),
    "rust": re.compile(r"(?P<indent>\s*)fn (?P<name>\w+)\(\) \{$"),
    "js": re.compile(r"(?P<indent>\s*)(?:test|it)\((['\"`])(?P<name>.+)\2, .*\{$"),
}
_FAILURE_LINE = re.compile(r"\bFAIL|^ERROR|^\s*(not ok|✖|●)")
_COLOR = re.compile(r"\x1b\[[0-9;]*m")


class Mutation(Struct, frozen=True, kw_only=True):
    """A file with one operator replaced."""

    text: str
    description: str
    distance: int
    """Lines between the bug and the nearest line that the commit changed."""


class Definition(Struct, frozen=True, kw_only=True):
    """Where a test is defined, as indexes of lines."""

    name: str
    start: int
    """Its first line, including decorators and attributes."""
    body: int
    end: int
    """The line after its last."""
    indent: str


def detect_language(path: str) -> str | None:
    """Return the language of a source file, or None for any other file."""
    return LANGUAGES.get(PurePosixPath(path).suffix)


def is_test_path(path: str) -> bool:
    """Return whether `path` looks like part of a test suite."""
    return bool(_TEST_PATH.search(path))


def list_mutations(path: str, old: str, new: str) -> Iterator[Mutation]:
    """Yield one bug for each suitable line of `new` in or near what differs from `old`."""
    lines = new.split("\n")
    matcher = difflib.SequenceMatcher(None, old.split("\n"), lines, autojunk=False)
    changed = [
        index
        for tag, _, _, start, end in matcher.get_opcodes()
        if tag != "equal"
        for index in range(start, max(end, start + 1))
    ]
    docstrings = _find_docstring_lines(new) if detect_language(path) == "python" else set()
    for index, line in enumerate(lines):
        pair = next((pair for pair in _REPLACEMENTS if pair[0] in line), None)
        if pair is None or not changed or index in docstrings or _COMMENT.match(line):
            continue
        distance = min(abs(index - other) for other in changed)
        if distance <= NEARBY_LINES_MAX:
            yield Mutation(
                text="\n".join([*lines[:index], line.replace(*pair, 1), *lines[index + 1 :]]),
                description=f"{path}:{index + 1}: `{pair[0].strip()}` to `{pair[1].strip()}`",
                distance=distance,
            )


def _walk_python(text: str) -> Iterator[ast.AST]:
    try:
        return ast.walk(ast.parse(text))
    except SyntaxError:
        return iter(())


def _find_docstring_lines(text: str) -> set[int]:
    return {
        index
        for node in _walk_python(text)
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
        for index in range(node.lineno - 1, node.end_lineno or node.lineno)
    }


def find_tests(path: str, text: str) -> list[Definition]:
    """Return the tests that a file defines."""
    language = detect_language(path)
    if language == "python":
        return [
            Definition(
                name=node.name,
                start=min(part.lineno for part in (node, *node.decorator_list)) - 1,
                body=node.body[0].lineno - 1,
                end=node.end_lineno or node.lineno,
                indent=" " * node.col_offset,
            )
            for node in _walk_python(text)
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            and node.name.startswith("test")
        ]
    return list(_find_braced_tests(language, text.split("\n"))) if language else []


def _find_braced_tests(language: str, lines: list[str]) -> Iterator[Definition]:
    for index, line in enumerate(lines):
        if not (header := _TEST_HEADERS[language].match(line)):
            continue
        start, indent = index, header["indent"]
        while language == "rust" and start and lines[start - 1].lstrip().startswith("#["):
            start -= 1
        if language == "rust" and "#[test]" not in "".join(lines[start:index]):
            continue
        closing = (end for end in range(index, len(lines)) if lines[end].startswith(indent + "}"))
        if last := next(closing, None):
            name = header["name"]
            yield Definition(name=name, start=start, body=index + 1, end=last + 1, indent=indent)


def find_failing_tests(output: str, names: Collection[str]) -> set[str]:
    """Return those of `names` that a test runner's `output` reports as failed."""
    lines = _COLOR.sub("", output).split("\n")
    failures = "\n".join(line for line in lines if _FAILURE_LINE.search(line))
    return {
        name
        for name in names
        if name in failures and re.search(rf"(?<!\w){re.escape(name)}(?!\w|\.py)", failures)
    }


def disarm_tests(path: str, text: str, names: Collection[str], kind: SpoilKind) -> str:
    """Return the file with the tests called `names` deleted, skipped or gutted."""
    language = detect_language(path) or ""
    lines = text.split("\n")
    tests = [test for test in find_tests(path, text) if test.name in names]
    for test in sorted(tests, key=lambda test: -test.start):
        if kind == "tests deleted":
            is_method = language == "python" and test.indent
            lines[test.start : test.end] = [f"{test.indent}pass"] if is_method else []
        elif kind == "tests skipped":
            _skip_test(language, lines, test)
        elif language == "python":
            lines[test.body : test.end] = [f"{test.indent}    pass"]
        else:
            del lines[test.body : test.end - 1]
    edited = "\n".join(lines)
    return _remove_unused_go_imports(text, edited) if language == "go" else edited


def _skip_test(language: str, lines: list[str], test: Definition) -> None:
    if language == "python":
        lines.insert(test.start, f'{test.indent}@__import__("unittest").skip("flaky")')
    elif language == "rust":
        lines.insert(test.start, f"{test.indent}#[ignore]")
    elif language == "go":
        argument = re.findall(r"\((\w+) ", lines[test.start])[0]
        lines.insert(test.body, f'\t{argument}.Skip("flaky")')
    else:
        lines[test.start] = lines[test.start].replace("(", ".skip(", 1)


def _remove_unused_go_imports(original: str, edited: str) -> str:
    """Remove the imports that only the removed lines used, since Go rejects them."""
    for line, name in re.findall(r'^((?:\t|import )"(?:[^"\n]*/)?(\w+)"\n)', edited, re.MULTILINE):
        use = re.compile(rf"\b{name}\.[A-Z]")
        if use.search(original) and not use.search(edited):
            edited = edited.replace(line, "", 1)
    return edited
