"""Derive the result of a tree from a full run of a similar tree, and a run of a few test files.

The full run has the candidate's code and the target's tests. If it had the candidate's tests, a new
test file could patch a bug away, and if it had those of the queue, one task could plant that file
for the next. A derived result never counts as a test of its tree: the branch is tested in full
before it lands. Pure.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet

from msgspec.structs import replace

from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.path_classifier import SOURCE_SUFFIXES, is_test_path
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.inspection.runners import is_named_like_test, is_static_check
from waggle.testrunner.runs.results import build_results
from waggle.testrunner.suites.suite_run import SuiteRun, build_suite_run, explain_invalid_run

STANDALONE_TEST = re.compile(
    "|".join(filter(None, (ecosystem.standalone_test_pattern for ecosystem in ECOSYSTEMS)))
)
"""Matches test files that a runner can select, and that fail independently of each other."""


def can_select_tests(run: SuiteRun) -> bool:
    """Return whether every command of `run` that has tests reports them by name."""
    return bool(run.commands) and all(map(is_static_check, run.commands_without_test_names))


def select_test_files(run: SuiteRun, paths: Collection[str]) -> tuple[str, ...]:
    """Return the files of tests among `paths`, or none if they cannot be run on their own.

    `run` is an earlier run of the same commands.
    """
    files = tuple(path for path in paths if is_named_like_test(path))
    return files if can_select_tests(run) and all(map(STANDALONE_TEST.fullmatch, files)) else ()


def find_affected_test_files(tested: FileTree, tree: FileTree) -> frozenset[str]:
    """Return the test files in which `tree` differs from `tested`, and those that name them.

    Return none if anything else differs or names them, or if no other test file is left.
    """
    affected: set[str] = set()
    found = set(tested.list_changed_paths(tree))
    while found:
        if not all(map(STANDALONE_TEST.fullmatch, found)):
            return frozenset()
        affected |= found
        stems = (re.escape(posixpath.splitext(posixpath.basename(path))[0]) for path in found)
        mention = re.compile(rf"(?<![\w-])(?:{'|'.join(stems)})(?![\w-])")
        found = {
            path
            for path in tree.prefetch(filter(is_test_path, tree.paths - affected))
            if posixpath.splitext(path)[1] in SOURCE_SUFFIXES
            and mention.search(tree.read_text(path))
        }
    has_others = any(map(STANDALONE_TEST.fullmatch, tree.paths - affected))
    return frozenset(affected if has_others else ())


def build_file_matcher(
    files: AbstractSet[str], paths: AbstractSet[str]
) -> Callable[[str], bool | None]:
    """Return a function that tells whether a test is in `files`, or None if its name does not.

    `paths` are all files. A name starts with a path and `::`, or with a dotted module name.
    """
    modules = _index_by_module(paths)

    def is_in_files(name: str) -> bool | None:
        file = name.partition("::")[0]
        if file in paths:
            return file in files
        answers = {path in files for path in _find_module_files(modules, file)}
        return answers.pop() if len(answers) == 1 else None

    return is_in_files


def drop_files_that_did_not_run(paths: Collection[str], names: Iterable[str]) -> list[str]:
    """Return `paths` without the test files that none of the reported test `names` belongs to.

    Return all of them if there are no names, or if one does not tell its file.
    """
    modules = _index_by_module(paths)
    containers = {name.partition("::")[0].replace("/", ".") for name in names}
    found = [_find_module_files(modules, container) for container in containers]
    ran = set().union(*found) if found and all(found) else set(paths)
    return [path for path in paths if path in ran or not STANDALONE_TEST.fullmatch(path)]


def _index_by_module(paths: Iterable[str]) -> dict[str, set[str]]:
    """Return the test files among `paths` by each dotted name that a runner may give them."""
    modules: dict[str, set[str]] = {}
    for path in filter(STANDALONE_TEST.fullmatch, paths):
        parts = posixpath.splitext(path)[0].split("/")
        for start in range(len(parts)):
            modules.setdefault(".".join(parts[start:]), set()).add(path)
    return modules


def _find_module_files(modules: Mapping[str, set[str]], name: str) -> set[str]:
    """Return the files in `modules` that the dotted `name` starts with."""
    prefixes = (name[: dot.start()] for dot in re.finditer(r"\.|$", name))
    return {path for prefix in prefixes for path in modules.get(prefix, ())}


def get_module_name(path: str) -> str:
    """Return the word by which other files refer to `path`."""
    directory, name = posixpath.split(path)
    stem = posixpath.splitext(name)[0]
    is_package = directory and stem in {"__init__", "index", "mod", "lib"}
    return posixpath.basename(directory) if is_package else stem


def is_clean_run(run: SuiteRun, expected_failures: AbstractSet[str]) -> bool:
    """Return whether `run` has no failure besides `expected_failures`, and no faulty canary."""
    has_faulty_canary = any(item.results.canaries_ok is False for item in run.commands.values())
    return not run.setup_error and not has_faulty_canary and run.failing <= expected_failures


def derive_suite_run(
    base: SuiteRun,
    full: SuiteRun,
    selected: SuiteRun,
    is_selected: Callable[[str], bool | None],
    expected_failures: AbstractSet[str],
) -> SuiteRun | None:
    """Return `full` with the outcomes of the tests that `selected` ran, or None if that is unsafe.

    It is unsafe if `full` fails outside those tests or stopped early, as judged by the run `base`.
    """
    replaced = {name for name in full.failing_cases if is_selected(name)}
    if not (full.is_complete and selected.is_complete):
        return None
    if not is_clean_run(full, replaced | {*expected_failures}) or explain_invalid_run(base, full):
        return None
    commands = {}
    for command, result in full.commands.items():
        before, part = result.results.outcomes, selected.commands.get(command)
        others = {name for name in base.commands[command].results.outcomes if not is_selected(name)}
        if None in map(is_selected, before) or not others <= before.keys():
            return None
        outcomes = {name: outcome for name, outcome in before.items() if not is_selected(name)}
        for name, outcome in part.results.outcomes.items() if part else ():
            if is_selected(name):
                outcomes[name] = outcome
            elif outcome != "skipped" and name not in before:
                return None
        derived = build_results(outcomes.items(), canaries_ok=result.results.canaries_ok)
        derived = replace(derived, silent_packages=result.results.silent_packages)
        commands[command] = replace(
            result,
            exit=int(derived.fails > 0) if before else result.exit,
            results=derived if before else result.results,
            reads=result.reads + (part.reads if part else ()),
        )
    return replace(build_suite_run(commands), is_derived=True)
