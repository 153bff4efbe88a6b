"""Find the calls of project functions in JavaScript and TypeScript tests."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from posixpath import dirname, join, normpath

from waggle.testrunner.ecosystems import literals
from waggle.testrunner.ecosystems.calls import (
    Language,
    Sources,
    TestCall,
    add_variants,
    write_calls_file,
)
from waggle.testrunner.ecosystems.literals import CaseTable, Tokens

PROBE_SCRIPT = os.path.join(os.path.dirname(__file__), "call_probe.cjs")
_LITERAL_NAMES = frozenset({"true", "false", "null", "undefined", "NaN", "Infinity"})
_IMPORT = re.compile(r"""import\s+([^'";]+?)\s+from\s*['"](\.[^'"]*)['"]""")
_REQUIRE = re.compile(
    r"""(?:const|let|var)\s+(\w+|\{[^}]*\})\s*=\s*require\(\s*['"](\.[^'"]*)['"]\s*\)(?:\.(\w+))?"""
)
_DEFINITION = re.compile(
    r"^(?:(?:export|default|async) )*(?:function\*? |class |const |(?:module\.)?exports\.)([\w$]+)",
    re.MULTILINE,
)
_IMPORT_SUFFIXES = ("", ".js", ".ts", ".mjs", ".cjs", ".jsx", ".tsx", "/index.js", "/index.ts")


def _find_calls(sources: Sources) -> list[TestCall]:
    changed = {path for path, _ in sources.changed}
    affected = [*sources.changed, *sources.dependents]
    paths = {path for path, _ in affected}
    names = {name for _, text in affected for name in _DEFINITION.findall(text)}
    calls = [
        call
        for path, text in sources.tests
        for call in _find_calls_in_file(path, text, sources.paths)
        if call.location in paths or call.function in names  # another file may export it
    ]
    calls.sort(key=lambda call: call.location not in changed)
    return add_variants(list(dict.fromkeys(calls)), literals.generate_call_variants)


def _write_probe(
    checkout_dir: str,
    calls: Mapping[int, TestCall],
    marker: str,
    commands: Sequence[str],  # noqa: ARG001 - common signature
) -> str:
    return (
        f"node {shlex.quote(PROBE_SCRIPT)} {write_calls_file(checkout_dir, calls, marker)} {marker}"
    )


def _find_calls_in_file(path: str, text: str, paths: frozenset[str]) -> Iterator[TestCall]:
    imported = dict(_find_imports(path, text, paths))
    tokens = literals.tokenize_source(text, single_quoted_strings=True)
    tables = [*literals.find_loop_tables(tokens), *_find_each_tables(tokens)]
    for call in literals.find_calls(tokens):
        binding = ".".join([*call.path[:-1], ""]) or call.path[0]
        location, name = imported.get(binding, ("", ""))
        if not location:
            continue
        function = call.path[-1] if name == "*" else name
        for arguments in literals.expand_arguments_per_case(call, tables, _LITERAL_NAMES):
            yield TestCall("javascript", location, function, arguments)


def _find_imports(
    path: str, text: str, paths: frozenset[str]
) -> Iterator[tuple[str, tuple[str, str]]]:
    """Yield each imported name with its file and function; "*" means the whole module."""
    imports = [(item[1], item[2], "") for item in _IMPORT.finditer(text)]
    imports += [(item[1], item[2], item[3]) for item in _REQUIRE.finditer(text)]
    for names, specifier, member in imports:
        location = _resolve_import(normpath(join(dirname(path), specifier)), paths)
        if location is None:
            continue
        for item in re.sub(r"\{.*\}", "", names, flags=re.DOTALL).split(","):
            local = item.replace("* as ", "").strip()
            if local:
                yield local, (location, member or local)
                yield f"{local}.", (location, "*")
        if braces := re.search(r"\{(.*)\}", names, re.DOTALL):
            for item in braces[1].split(","):
                name, _, local = item.replace(" as ", ":").partition(":")
                yield (local or name).strip(), (location, name.strip())


def _resolve_import(path: str, paths: frozenset[str]) -> str | None:
    """Return the project file that an import refers to. TypeScript imports name the output file."""
    names = [path + suffix for suffix in _IMPORT_SUFFIXES]
    names.append(re.sub(r"\.([cm]?)js$", r".\1ts", path))
    return next((name for name in names if name in paths), None)


def _find_each_tables(tokens: Tokens) -> Iterator[CaseTable]:
    """Yield the tables of `test.each([[1, 2], [3, 4]])("...", (a, b) => ...)`."""
    for index, item in enumerate(tokens[:-2]):
        if item.text != "each" or tokens[index + 1].text != "(" or tokens[index + 2].text != "[":
            continue
        begin = end_of_each = literals.find_closing_bracket(tokens, index + 1) + 1
        if begin < len(tokens) and tokens[begin].text == "(":
            end_of_each = literals.find_closing_bracket(tokens, begin)
            opening = next(
                (
                    position
                    for position in range(begin + 1, end_of_each)
                    if tokens[position].text == "("
                ),
                None,
            )
            if opening is not None:
                names = [
                    literals.join_tokens(item[:1]) for item in literals.split_items(tokens, opening)
                ]
                yield CaseTable(
                    begin, end_of_each, literals.parse_table_rows(tokens, index + 2, names)
                )


JAVASCRIPT = Language(
    name="javascript",
    title="JavaScript, TypeScript",
    files=re.compile(r"\.[cm]?[jt]sx?$"),
    tests=re.compile(
        r"(?:(?:^|/)(?:tests?|__tests__|specs?)/.*|(?:^|/)tests?|[.-](?:test|spec))\.[cm]?[jt]sx?$"
    ),
    find_calls=_find_calls,
    write_probe=_write_probe,
)
