"""Placeholders for the names that a change adds, so that its tests load without it.

A test file that only imports a new name fails to load on the base, whatever its tests do. With a
placeholder for that name, only the tests that use it fail.
"""

from __future__ import annotations

import ast
import posixpath
import re
from collections.abc import Iterator, Sequence

from waggle.testrunner.ecosystems.inspection.comments import parse_python

FAILURE = "does not exist without the change"
"""What a placeholder raises when a test uses it."""
_PYTHON_FUNCTION = f"def {{0}}(*args, **kwargs):\n    raise NotImplementedError('{{0}} {FAILURE}')"
_PYTHON_CLASS = (
    "class {0}:\n    def __init__(self, *args, **kwargs):\n"
    f"        raise NotImplementedError('{{0}} {FAILURE}')"
)
_SCRIPT_SUFFIX = re.compile(r"\.[cm]?[jt]sx?")
_EXPORT = re.compile(
    r"^export\s+(?:(default)\b|(?:async\s+|abstract\s+)?(?:function\b\W*|(?:const|let|var|class|enum)"
    r"\s+)([\w$]+)|\{([^}]*)\})",
    re.MULTILINE,
)


def add_placeholders(path: str, old: bytes, new: bytes, test_text: str) -> bytes | None:
    """Return `old` with a placeholder for each name that `new` adds and `test_text` mentions.

    Return None if the language has no placeholders or the tests need none for the file `path`.
    """
    stem, suffix = posixpath.splitext(posixpath.basename(path))
    words = {*re.findall(r"[\w$]+", test_text), *re.findall(r"[\w-]+", test_text)}
    is_entry_point = stem in {"__init__", "index"}
    if suffix == ".py":
        added = _define_python_names(old, new, words)
    elif _SCRIPT_SUFFIX.fullmatch(suffix):
        added = _define_exports(old.decode(errors="replace"), new.decode(errors="replace"), words)
    else:
        return None
    # A framework may load a new file that no test imports, such as a migration.
    is_needed = (stem in words or is_entry_point) and (added or not old)
    return b"\n".join([old, *map(str.encode, added), b""]) if is_needed else None


def _define_python_names(old: bytes, new: bytes, words: set[str]) -> list[str]:
    before, after = parse_python(old), parse_python(new)
    if before is None or after is None:
        return []
    existing = dict(_iterate_definitions(before.body))
    return [
        template.format(name)
        for name, template in dict(_iterate_definitions(after.body)).items()
        if name not in existing and name in words
    ]


def _iterate_definitions(statements: Sequence[ast.stmt]) -> Iterator[tuple[str, str]]:
    """Yield each name that a module binds, with the template of its placeholder."""
    for statement in statements:
        match statement:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                yield name, _PYTHON_FUNCTION
            case ast.ClassDef(name=name):
                yield name, _PYTHON_CLASS
            case ast.ImportFrom(names=names):
                yield from ((alias.asname or alias.name, _PYTHON_CLASS) for alias in names)
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                yield name, "{0} = object()"
            case ast.If() | ast.Try():
                yield from _iterate_definitions([*statement.body, *statement.orelse])


def _define_exports(old: str, new: str, words: set[str]) -> list[str]:
    """Define the new exports of an ES module. A missing CommonJS export does not fail to load."""
    added = (_list_exports(new) - _list_exports(old)) & (words | {"default"})
    return [
        f"function missing_{name}() {{ throw new Error('{name} {FAILURE}'); }}\n"
        f"export {{ missing_{name} as {name} }};"
        for name in sorted(added)
    ]


def _list_exports(text: str) -> set[str]:
    items = (item for groups in _EXPORT.findall(text) for item in "".join(groups).split(","))
    return {item.split()[-1] for item in items if item.strip()}
