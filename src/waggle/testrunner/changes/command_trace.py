"""Find the scripts, make targets and package scripts that a tree's test commands really run.

`script_deps.find_script_dependencies` errs towards more files, because it decides what a candidate
may not change. This module narrows them to the targets and scripts that are reached, to decide what
needs a review.
"""

from __future__ import annotations

import functools
import posixpath
import re
from collections.abc import Mapping

from msgspec import Struct

from waggle.testrunner.changes import path_classifier, script_deps
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.relative_paths import PATH_WORD, prepend_cd
from waggle.testrunner.ecosystems.project_files import list_parent_dirs
from waggle.testrunner.ecosystems.readers import makefiles, package_scripts

ROUNDS_MAX = 8
"""Maximum number of tracing rounds. Each round follows the command lines found by the previous one.
"""
_MENTION = re.compile(
    r"^[ \t]*#.*|\b(?:which|command -v) [\w.-]+|\$\((?:warning|info|error) (?!.*shell).*"
    r"|\becho (?:\"[^\"$`\n]*\"|'[^'\n]*')[ \t]*$",
    re.MULTILINE,
)
"""Comments, messages and lookups, which name a program without running it."""
_SUPPORT_NAME = re.compile(
    r"(?i)(?:^|[_.-])(?:run|runner|main|all)(?:tests?)?[_.-]|setup|preload|register|hooks?\b"
    r"|reporter|environment|global|bootstrap"
)
_TEST_NAME = re.compile(r"(?i)test|spec")


class CommandTrace(Struct, frozen=True, kw_only=True):
    """The files that the test commands reach, and the command lines in them."""

    scripts: frozenset[str]
    """Files that run or set up tests, or that results are compared with."""
    tests: frozenset[str]
    """Reached files that are themselves tests or test data."""
    reached_parts: Mapping[str, str]
    """For scripts of which only a part is reached, that part."""
    text: str
    """The commands, and the text of everything that they reach."""
    directories: frozenset[str]
    """The directories that `text` names, with their parents and the root."""


@functools.lru_cache(maxsize=8)
def trace_commands(tree: FileTree, commands: tuple[str, ...]) -> CommandTrace:
    """Follow `commands` through the scripts of `tree`."""
    pattern = re.compile(f"{makefiles.FILE.pattern}|{package_scripts.FILE.pattern}")
    divisible = frozenset(filter(pattern.fullmatch, tree.paths))
    text, reached, parts = "\n".join(commands), frozenset[str](), dict[str, str]()

    def read_reached(path: str) -> str:
        return parts.get(path, "") if path in divisible else tree.read_text(path)

    def read_commands(path: str) -> str:
        return script_deps.read_script_commands(path, read_reached) or read_reached(path)

    for _ in range(ROUNDS_MAX):
        nested = _find_nested_scripts(divisible, text)
        parts = _keep_reachable_script_parts(
            {path: tree.read_text(path) for path in (reached | nested) & divisible}, text
        )
        inner = [
            prepend_cd(posixpath.dirname(path), read_commands(path)) for path in sorted(nested)
        ]
        reached = nested | script_deps.find_script_dependencies(
            [*commands, *inner], tree.paths, read_reached
        )
        scripts = sorted(path for path in reached if not _holds_test_cases_or_data(path))
        lines = (read_commands(path) for path in scripts[: script_deps.SCRIPTS_READ_MAX])
        previous, text = text, _MENTION.sub("", "\n".join([*commands, *lines]))
        if text == previous and reached & divisible <= parts.keys():
            break
    return CommandTrace(
        scripts=frozenset(scripts),
        tests=reached.difference(scripts),
        reached_parts=parts,
        text=text,
        directories=_list_mentioned_directories(text),
    )


def _keep_reachable_script_parts(files: Mapping[str, str], text: str) -> dict[str, str]:
    rules = {path: files[path] for path in sorted(files) if makefiles.FILE.fullmatch(path)}
    packages = {path: content for path, content in files.items() if path not in rules}
    return makefiles.strip_unreachable_rules(
        rules, text
    ) | package_scripts.strip_unreachable_scripts(packages, text)


def _find_nested_scripts(paths: frozenset[str], text: str) -> frozenset[str]:
    """Return the `paths` in subdirectories that the command lines in `text` may change to."""
    moves = re.findall(r"(?:\bcd|\bpushd|\s-C|--(?:prefix|cwd|dir|directory))[ =]*(\S+)", text)
    entered = _list_mentioned_directories(" ".join(moves))
    if any("$" in move for move in moves):
        entered |= _list_mentioned_directories(text)
    everywhere = package_scripts.WORKSPACES.search(text)
    return frozenset(
        path
        for path in paths
        for kind in (makefiles, package_scripts)
        if "/" in path and kind.FILE.fullmatch(path) and kind.PROGRAM.search(text)
        if posixpath.dirname(path) in entered or (everywhere and kind is package_scripts)
    )


def _list_mentioned_directories(text: str) -> frozenset[str]:
    paths = {posixpath.normpath(word) for word in PATH_WORD.findall(text)}
    return frozenset({"", *paths}.union(*map(list_parent_dirs, paths)))


def _holds_test_cases_or_data(path: str) -> bool:
    """Return whether `path` holds test cases or their data, and not what runs them."""
    name = posixpath.basename(path)
    if script_deps.is_script(path) or _SUPPORT_NAME.search(name):
        return False
    is_source = posixpath.splitext(name)[1] in path_classifier.SOURCE_SUFFIXES
    return path_classifier.is_test_path(path) or (is_source and bool(_TEST_NAME.search(name)))
