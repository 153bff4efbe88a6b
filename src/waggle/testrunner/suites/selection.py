"""Derive the result of a tree from a full run of a similar tree, and a run of a few test files.

The full run has the candidate's code and the target's tests. If it had the candidate's tests, a new
test file could patch a bug away, and if it had those of the queue, one task could plant that file
for the next. A derived result never counts as a test of its tree: the branch is tested in full
before it lands. Pure.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Iterable
from collections.abc import Set as AbstractSet

from msgspec.structs import replace

from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.path_classifier import is_test_data, is_test_path
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.inspection.runners import is_named_like_test
from waggle.testrunner.runs.reads import has_source_suffix
from waggle.testrunner.runs.results import build_results
from waggle.testrunner.suites.suite_run import SuiteRun, build_suite_run, explain_invalid_run

_INDEPENDENT_SUFFIXES = tuple(
    suffix
    for ecosystem in ECOSYSTEMS
    if ecosystem.has_independent_test_files
    for suffix in ecosystem.source_suffixes
)


def can_run_alone(path: str) -> bool:
    """Return whether `path` is test code in a language whose test files fail independently."""
    return path.endswith(_INDEPENDENT_SUFFIXES) and is_test_path(path) and not is_test_data(path)


def select_test_files(run: SuiteRun, paths: Collection[str]) -> tuple[str, ...]:
    """Return the test code among `paths`, or none if it cannot be run on its own.

    `run` is an earlier run of the same commands. Selecting a helper runs nothing.
    """
    code = tuple(path for path in paths if has_source_suffix(path) and not is_test_data(path))
    return code if run.reported_names and all(map(can_run_alone, code)) else ()


def explain_full_runs(baseline: SuiteRun, paths: AbstractSet[str]) -> str:
    """Return why no result can be derived in a tree with `paths`, or "" if one can."""
    if not baseline.reported_names:
        return "no command reports its tests by name"
    find_files = _build_file_finder(paths)
    for command, result in baseline.commands.items():
        if not all(map(find_files, result.results.outcomes)):
            return f"waggle cannot tell which file each test of `{command}` is in"
    if not list_reported_files(baseline, paths):
        return "the test files cannot be run on their own"
    return ""


def list_reported_files(run: SuiteRun, paths: AbstractSet[str]) -> frozenset[str]:
    """Return those of `paths` that can run alone, and under which `run` reported a test."""
    found = map(_build_file_finder(paths), run.reported_names)
    return frozenset(filter(can_run_alone, set[str]().union(*found)))


def find_affected_test_files(
    tested: FileTree, tree: FileTree, test_files: AbstractSet[str]
) -> frozenset[str]:
    """Return the `test_files` in which `tree` differs from `tested`, and those that name them.

    Return none if anything else differs or names them, or if no other test file is left.
    """
    affected: set[str] = set()
    found = set(tested.list_changed_paths(tree))
    while found:
        if not found <= test_files:
            return frozenset()
        affected |= found
        mention = re.compile("|".join(map(_build_mention_pattern, found)))
        found = {
            path
            for path in tree.prefetch(filter(is_test_path, tree.present_paths - affected))
            if has_source_suffix(path) and mention.search(tree.read_text(path))
        }
    has_others = not test_files.isdisjoint(tree.paths - affected)
    return frozenset(affected if has_others else ())


def _build_mention_pattern(path: str) -> str:
    """Return a pattern of the text with which other tests may import the test file `path`."""
    directory, name = posixpath.split(path)
    stem = re.escape(posixpath.splitext(name)[0])
    if is_named_like_test(name):
        return rf"(?<![\w-]){stem}(?![\w-])"
    # A file such as test/cart.ts shares its name with the code that many tests import.
    return rf"(?:\./|{re.escape(posixpath.basename(directory))}[/.]){stem}(?![\w-])"


def build_file_matcher(
    files: AbstractSet[str], paths: AbstractSet[str]
) -> Callable[[str], bool | None]:
    """Return a function that tells whether a test is in `files`, or None if its name does not.

    `paths` are all files.
    """
    find_files = _build_file_finder(paths)

    def is_in_files(name: str) -> bool | None:
        answers = {path in files for path in find_files(name)}
        return answers.pop() if len(answers) == 1 else None

    return is_in_files


def drop_files_that_did_not_run(paths: Collection[str], names: Iterable[str]) -> list[str]:
    """Return `paths` without the test files that none of the reported test `names` belongs to.

    Return all of them if there are no names, or if one does not tell its file.
    """
    found = list(map(_build_file_finder(set(paths)), names))
    ran = set[str]().union(*found) if found and all(found) else set(paths)
    return [path for path in paths if path in ran or not can_run_alone(path)]


def _build_file_finder(paths: AbstractSet[str]) -> Callable[[str], AbstractSet[str]]:
    """Return a function that finds the files among `paths` that a test's name may point to.

    A name starts with a path and `::`, or with a dotted module name.
    """
    modules: dict[str, set[str]] = {}
    for path in filter(can_run_alone, paths):
        parts = posixpath.splitext(path)[0].split("/")
        for start in range(len(parts)):  # the runner's root may be any directory above the file
            modules.setdefault(".".join(parts[start:]), set()).add(path)

    def find_files(name: str) -> AbstractSet[str]:
        container = name.partition("::")[0]
        if container in paths:
            return {container}
        module = container.replace("/", ".")
        while module and module not in modules:
            module = module.rpartition(".")[0]
        return modules.get(module, set())

    return find_files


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
        if not before:  # nothing selects the tests of such a command, so it has run in full
            commands[command] = part or result
            continue
        outcomes = {name: outcome for name, outcome in before.items() if not is_selected(name)}
        for name, outcome in part.results.outcomes.items() if part else ():
            if is_selected(name):
                outcomes[name] = outcome
            elif outcome != "skipped" and name not in before:
                return None
        derived = build_results(outcomes.items(), canaries_ok=result.results.canaries_ok)
        reasons = {
            key: why for key, why in result.results.skip_reasons.items() if not is_selected(key)
        }
        reasons |= part.results.skip_reasons if part else {}
        derived = replace(
            derived, silent_packages=result.results.silent_packages, skip_reasons=reasons
        )
        commands[command] = replace(
            result,
            exit=int(derived.fails > 0),
            results=derived,
            reads=result.reads + (part.reads if part else ()),
            repeated_after=result.repeated_after or (part.repeated_after if part else ""),
        )
    return replace(build_suite_run(commands), is_derived=True)
