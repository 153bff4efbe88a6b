"""Decide whether the tests saw a change, and confirm a suspicion by corrupting files.

A read alone proves little, because tools such as spell checkers read files that no test uses.
"""

from __future__ import annotations

import asyncio
import os
import re
import weakref
from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.base.utils.text import format_count, format_truncated_list
from waggle.core.state.tasks import WorkPaths
from waggle.isolation.worktree import commits
from waggle.testrunner.changes import checkout
from waggle.testrunner.changes.commit_files import CommitFiles
from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.base import Blocker
from waggle.testrunner.ecosystems.build_output import find_build_commands
from waggle.testrunner.ecosystems.inspection.runners import has_reported_tests_in_file
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.runs.ignored_code import iter_output_files
from waggle.testrunner.runs.reads import (
    FileReads,
    PackageLayout,
    claims_to_run_code,
    drop_assumed_reads,
    has_loaded_tests,
    has_source_suffix,
    merge_reads,
    only_queries_services,
)
from waggle.testrunner.suites.clean_runs import wants_clean_run
from waggle.testrunner.suites.suite_run import CommandResult, SuiteRun
from waggle.testrunner.suites.suite_runner import SuiteRunner

CORRUPT_CONTENT = b")]} waggle corrupted this file to find out whether the tests use it\n"
NAMES_MAX = 3
"""The most paths that one message names."""
TEST_FILES_READ_MAX = 50
"""How many of a package's test files are searched for a test."""
UNOBSERVED_CAVEAT = (
    "waggle could not observe which files the tests read (the checkout does not record access "
    "times)"
)
_RUN_IN_CHECKOUT_HINT = (
    "It may be testing an installed copy, or a container that mounts your own files. Choose a "
    "command that tests its working directory with --test CMD."
)
_SETUP_HINT = "To generate it for each change, put the command into `setup` in .waggle.toml"
_SHELL_SCRIPT = re.compile(r"(?:(?:ba)?sh |\./)(\S+)")
_IMPORT_LINE = re.compile(r"^\s*(?:from|import|use) .*|\brequire\b.*", re.MULTILINE)
_TEST_DECLARATION = re.compile(
    "|".join(filter(None, (ecosystem.test_declaration_pattern for ecosystem in ECOSYSTEMS)))
)


class Visibility(Struct, frozen=True, kw_only=True):
    """What the files that the tests read say about a change."""

    review_reason: str = ""
    """Why a pass says nothing about the change, or "" if there is no such reason."""
    caveats: tuple[str, ...] = ()
    was_loaded: bool = False
    """Whether a command did load every changed source file, and no old build of it."""


class _Confirmations:
    """What corrupting files has shown about one suite, so that no candidate repeats it."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.commands_using_sources: set[str] = set()
        self.running_tests: set[tuple[str, ...]] = set()
        """The test files of each package whose code a command was shown to need."""
        self.used_outputs: list[frozenset[str]] = []
        """Groups of build output, of each of which the tests use at least one."""
        self.unused_outputs: set[str] = set()


_CONFIRMATIONS = weakref.WeakKeyDictionary[SuiteRunner, _Confirmations]()


async def check_change_was_seen(
    suite_runner: SuiteRunner,
    commit: str,
    suite: SuiteRun,
    changed_paths: Collection[str],
    other_paths: Collection[str] = (),
) -> Visibility:
    """Return what the reads of `suite`, a run of `commit`, say about its `changed_paths`.

    `other_paths` are changed too, and are neither code nor prose. Code may be generated from them.
    """
    reads = _get_reads(suite)
    if not any(map(claims_to_run_code, reads)):
        return Visibility()
    tree = await asyncio.to_thread(_ObservedTree, suite_runner, commit)
    sources = tree.layout.select_sources(changed_paths)
    own = _merge_test_reads(reads)
    known = own or FileReads(is_assumed=True)
    reason = await tree.explain_review(known, sources)
    unread = tree.layout.list_unread_sources(known, sources)
    was_loaded = bool(reason) and not (unread or tree.list_suspect_outputs(known, sources))
    reason = reason or await tree.explain_old_code(known, {*changed_paths, *other_paths})
    if not (reason or known.is_assumed):
        reason = await tree.explain_untested_package(suite, known, sources)
    if drop_assumed_reads(own) is None:
        return Visibility(review_reason=reason, caveats=(UNOBSERVED_CAVEAT,) if sources else ())
    label = f"no test loaded {format_truncated_list(unread, NAMES_MAX)}"
    caveats = (label,) if unread else ()
    return Visibility(review_reason=reason, caveats=caveats, was_loaded=was_loaded)


def find_exempt_commands(suite_runner: SuiteRunner, baseline: SuiteRun) -> set[str]:
    """Return the commands that are declared to read no source, and ran no test in `baseline`."""
    declared = baseline.commands.keys() & suite_runner.settings.non_source_commands
    return {command for command in declared if not _has_run_tests(baseline.commands[command])}


async def find_blind_command(
    suite_runner: SuiteRunner, commit: str, baseline: SuiteRun, commands: Iterable[str]
) -> Blocker | None:
    """Return a blocker if one of `commands` gives the same result with all sources corrupted.

    It is not fatal if the command evidently was not written to run any of them.
    """
    tree = await asyncio.to_thread(_ObservedTree, suite_runner, commit)
    known = tree.confirmations.commands_using_sources
    reads = {
        command: drop_assumed_reads(merge_reads(baseline.commands[command].reads))
        for command in commands
    }
    exempt = find_exempt_commands(suite_runner, baseline) | {*suite_runner.settings.ci_commands}
    suspects = [
        command
        for command, observed in reads.items()
        if claims_to_run_code(command)
        and command not in known | exempt
        and (observed is None or not any(map(tree.layout.is_source, observed.tracked)))
    ]
    if not suspects:
        return None
    sources = await asyncio.to_thread(tree.layout.select_sources, tree.files.entries)
    if not sources:
        return None
    files = dict.fromkeys(sources, CORRUPT_CONTENT)
    run = (await suite_runner.run_tests_with_modified_files(commit, "confirm", files)).suite
    has_other_tests = any(item.tracked.intersection(sources) for item in baseline.list_reads())
    blockers = []
    for command in suspects:
        if (
            run.setup_error
            or _is_worse(baseline.commands[command], run.commands[command])
            or await asyncio.to_thread(tree.may_test_setup_output, reads[command], sources)
        ):
            known.add(command)
            continue
        observed = reads[command] or FileReads()
        outputs = sorted(observed.prebuilt)
        if observed.compared_with and not outputs and has_other_tests:
            continue  # a check of changed files has nothing to read on the target
        advice = tree.suggest_rebuild(outputs) if outputs else _RUN_IN_CHECKOUT_HINT
        if has_other_tests and not outputs and not _has_run_tests(baseline.commands[command]):
            advice += f"\n{_suggest_non_source_entry(command)}"
        blocker = Blocker(
            message=f"`{command}` does not test the code in waggle's checkout: its result stayed "
            f"the same with {format_count(len(sources), 'source file')} corrupted",
            next_step=(
                "waggle corrupted those files only in its own copy, to check that the command "
                "would notice a broken change. "
                f"{advice}\nIf the command is only a placeholder, because the project has no tests "
                "yet, commit this line to .waggle.toml: placeholder_tests = true"
            ),
            is_fatal=bool(outputs) or tree.is_meant_to_test(command, reads[command], sources),
        )
        blockers.append(blocker)
    return max(blockers, key=lambda blocker: blocker.is_fatal, default=None)


async def list_visibility_warnings(
    suite_runner: SuiteRunner, commit: str, baseline: SuiteRun, *, is_branch_only: bool
) -> list[str]:
    """Return warnings about the changes that the tests will not see, judging by the `baseline`."""
    tree = await asyncio.to_thread(_ObservedTree, suite_runner, commit)
    sources = await asyncio.to_thread(tree.layout.select_sources, tree.files.entries)
    if not sources or not any(map(claims_to_run_code, baseline.commands)):
        return []
    reads = _merge_test_reads(_get_reads(baseline)) or FileReads(is_assumed=True)
    warnings = [
        (
            f"Some changes will need review, because {reason}, which leaves the code there "
            "untested. Add a command that runs those tests to `tests` in .waggle.toml and commit "
            "the file, or pass the command with --test CMD."
        )
        for reason in await asyncio.to_thread(tree.describe_unread_tests, reads, sources)
        if not is_branch_only
    ]
    if reads.is_assumed:
        warnings.append(
            "waggle cannot see which files the tests read, because this file system does not "
            "record when a file is read. It will therefore not notice tests that never run, and "
            "it assumes that the tests use all build output from your checkout. The tests run as "
            "usual, but check yourself that the test commands include all of them."
        )
    # An incremental compiler has nothing to rebuild on the baseline, but it does for a change.
    outputs = [
        output
        for output in tree.list_suspect_outputs(reads, sources)
        if output not in reads.precompiled
    ]
    if await tree.confirm_output_is_used(outputs):
        effect = "are not checked by the slow tests" if is_branch_only else "will need review"
        warnings.append(
            f"Changes to some source files {effect}, because {_describe_old_output(outputs)}. "
            f"{tree.suggest_rebuild(outputs)}"
        )
    elif (code := reads.generated - reads.prebuilt) and not await wants_clean_run(
        suite_runner, commit
    ):
        names = format_truncated_list(sorted(code), NAMES_MAX)
        warnings.append(
            f"The tests run with git-ignored code from your checkout ({names}), which waggle does "
            "not regenerate for each change. If the tests use that code, a change to a file that "
            "no test reads will need review, because the code may be generated from that file. "
            f"{_SETUP_HINT}, and commit the file."
        )
    return warnings


class _ObservedTree:
    """One commit whose tests have run."""

    def __init__(self, suite_runner: SuiteRunner, commit: str) -> None:
        env = suite_runner.environments.base_env
        self._runner = suite_runner
        self._commit = commit
        self._repository = env.repository
        self._project = Project(env.repository.work_tree or os.devnull, env.environ)
        self.confirmations = _CONFIRMATIONS.setdefault(suite_runner, _Confirmations())
        self.files = CommitFiles(env.repository, commit)
        self.layout = PackageLayout(
            checkout.build_path_classifier(
                suite_runner.commands, self.files.entries, self.files.read_text, WorkPaths()
            )
        )

    async def explain_review(self, reads: FileReads, sources: Sequence[str]) -> str:
        """Return why a change to `sources` needs review, or "" if it does not."""
        outputs = self.list_suspect_outputs(reads, sources)
        if await self.confirm_output_is_used(outputs):
            return _describe_old_output(outputs)
        return next(iter(await asyncio.to_thread(self.describe_unread_tests, reads, sources)), "")

    async def explain_old_code(self, reads: FileReads, paths: Iterable[str]) -> str:
        """Return why ignored code may hide a change to `paths`, or "" if nothing suggests that."""
        unread = sorted(set(paths) - reads.tracked)
        if not unread or not await self.confirm_output_is_used(reads.generated):
            return ""
        return (
            f"no test was seen to read {format_truncated_list(unread, NAMES_MAX)}, and the tests "
            "use ignored code from your checkout that may be generated from it "
            f"({format_truncated_list(sorted(reads.generated), NAMES_MAX)}). {_SETUP_HINT}"
        )

    def describe_unread_tests(self, reads: FileReads, sources: Sequence[str]) -> list[str]:
        """Return a clause for each package of `sources` whose tests no command read."""
        if reads.is_assumed:
            return []
        return [
            f"no test command read the tests in {package or '.'}/ "
            f"({format_truncated_list(tests, 1)})"
            for package, tests in self.layout.find_unread_tests(reads, sources).items()
            if self._are_expected_to_run(package, tests)
        ]

    def _are_expected_to_run(self, package: str, tests: Sequence[str]) -> bool:
        """Return whether the files `tests` declare tests that are not left to a slow command."""
        if any(package in command for command in self._runner.settings.slow_commands):
            return False
        texts = self.files.read_texts(tests[:TEST_FILES_READ_MAX])
        return any(map(_TEST_DECLARATION.search, texts))

    async def explain_untested_package(
        self, suite: SuiteRun, reads: FileReads, sources: Sequence[str]
    ) -> str:
        """Return a clause if the tests of a package of `sources` were read but not run, or "".

        Any unknown tool may read them. So either one of them was reported, or a command must get
        worse without the package's code. Unlike a corrupt file, an empty one passes most linters.
        """
        known = self.confirmations.running_tests
        rebuilt = set(map(self.layout.find_package, reads.from_setup))
        for package, tests, code in self.layout.group_by_tests(reads, sources):
            if package in rebuilt or tuple(tests) in known:
                continue
            is_reported = await asyncio.to_thread(self._has_reported_test, suite, tests)
            if is_reported or not self._are_expected_to_run(package, tests):
                continue
            files = dict.fromkeys(self.layout.select_sources(code), b"")
            emptied = await self._runner.run_tests_with_modified_files(
                self._commit, "confirm", files, commands=list(suite.commands)
            )
            if emptied.suite.setup_error or not _has_worse_command(suite, emptied.suite):
                return (
                    f"no test command reported the tests in {package or '.'}/ "
                    f"({format_truncated_list(tests, 1)}) or failed with its source files emptied"
                )
            known.add(tuple(tests))
        return ""

    def _has_reported_test(self, suite: SuiteRun, tests: Sequence[str]) -> bool:
        """Return whether a command both read one of the files `tests` and named a test in it."""
        for result in suite.commands.values():
            names = "\n".join(result.results.outcomes)
            last_words = set(re.findall(r"(?m)\b\w+$", names))
            reads = merge_reads(result.reads)
            read_tests = [path for path in tests if reads is None or path in reads.tracked]
            named = [
                path
                for path in read_tests[:TEST_FILES_READ_MAX]
                if has_reported_tests_in_file(path, names)
            ]
            for text in self.files.read_texts(named):
                if last_words.intersection(re.findall(r"\w+", text)):
                    return True
        return False

    def is_meant_to_test(
        self, command: str, reads: FileReads | None, sources: Iterable[str]
    ) -> bool:
        """Return whether `command` is more than shell checks, or tests that import no source."""
        script = _SHELL_SCRIPT.fullmatch(command)
        if script and script[1] in self.files.entries:
            text = self.files.read_text(script[1])
            # A run's own database starts empty, so it holds no installed copy of the code.
            has_services = self._runner.environments.base_env.sandbox.policy.services is not None
            if not claims_to_run_code(text) or (has_services and only_queries_services(text)):
                return False
        if reads is None or not has_loaded_tests(reads):
            return True
        loaded = sorted(filter(has_source_suffix, reads.tracked))
        texts = self.files.read_texts(loaded[:TEST_FILES_READ_MAX])
        imports = " ".join(line for text in texts for line in _IMPORT_LINE.findall(text))
        names = {part for path in sources for part in os.path.splitext(path)[0].split("/")}
        return not names.isdisjoint(re.findall(r"[\w-]+", imports))

    def list_suspect_outputs(self, reads: FileReads, sources: Sequence[str]) -> list[str]:
        """Return the old output of `sources`. Without a build, a hidden directory is a tool's."""
        return [
            output
            for output in self.layout.find_prebuilt_output(reads, sources)
            if not os.path.basename(output).startswith(".") or self._find_build_commands(output)
        ]

    async def confirm_output_is_used(self, outputs: Collection[str]) -> bool:
        """Return whether corrupting `outputs` breaks a test. Some runners read unused files."""
        known = self.confirmations
        async with known.lock:
            suspects = frozenset(outputs) - known.unused_outputs
            if not suspects or any(group <= suspects for group in known.used_outputs):
                return bool(suspects)
            paths = (
                path
                for output in suspects
                for path in iter_output_files(self._project.root, output)
            )
            files = await asyncio.to_thread(dict.fromkeys, paths, CORRUPT_CONTENT)
            tested = await self._runner.run_tests_with_modified_files(
                self._commit, "confirm", files
            )
            if tested.suite.setup_error:
                return True
            if await self._has_new_failures(tested.suite):
                known.used_outputs.append(suspects)
                return True
            known.unused_outputs |= suspects
            return False

    async def _has_new_failures(self, corrupted: SuiteRun) -> bool:
        if not corrupted.failing:
            return False
        intact = (await self._runner.test_commit(self._commit, "confirm")).suite
        return _has_worse_command(intact, corrupted)

    def may_test_setup_output(self, reads: FileReads | None, sources: Iterable[str]) -> bool:
        """Return whether a command works in the checkout, on what the setup builds from `sources`.

        Corrupting the sources after the setup has run cannot affect such a command.
        """
        if reads is not None and not reads.from_setup and not any(map(is_test_path, reads.tracked)):
            return False
        git = commits.open_common_git(self._repository)
        blob = git.run("hash-object", "-w", "--stdin", data=CORRUPT_CONTENT).decode().strip()
        files = dict.fromkeys(sources, checkout.TreeEntry("100644", blob))
        tree = checkout.write_tree(self._repository, self._commit, files)
        changed = commits.commit_tree(self._repository, tree, self._commit, "Change the sources")
        compute_key = self._runner.environments.compute_key
        return compute_key(changed) != compute_key(self._commit)

    def suggest_rebuild(self, outputs: Iterable[str]) -> str:
        """Return the sentence that names the setup that rebuilds `outputs`."""
        found = list(filter(None, map(self._find_build_commands, outputs)))
        setup = self._runner.environments.setup_command
        installs = [setup] if setup else [install for install, _ in found]
        steps = dict.fromkeys([*installs, *([build for _, build in found] or ["BUILD_COMMAND"])])
        line = msgspec.json.encode(" && ".join(steps)).decode()
        return (
            "To rebuild the build output for each change, commit this line to .waggle.toml: setup "
            f"= {line}"
        )

    def _find_build_commands(self, output: str) -> tuple[str, str] | None:
        return find_build_commands(self._project, self.layout.find_package(output))


def _has_run_tests(result: CommandResult) -> bool:
    """Return whether a command reported a test, or was seen to load a test's code."""
    return bool(result.results.tests) or has_loaded_tests(merge_reads(result.reads))


def _suggest_non_source_entry(command: str) -> str:
    entry = f"{{ run = {msgspec.json.encode(command).decode()}, reads_source = false }}"
    return (
        "If the command is meant to check only other files, such as workflows or a Dockerfile, "
        f"list it in .waggle.toml as follows, and commit that: {entry}"
    )


def _get_reads(suite: SuiteRun) -> dict[str, Sequence[FileReads | None]]:
    return {command: result.reads for command, result in suite.commands.items()}


def _merge_test_reads(reads: Mapping[str, Sequence[FileReads | None]]) -> FileReads | None:
    return merge_reads(
        [merge_reads(reads[command]) for command in filter(claims_to_run_code, reads)]
    )


def _describe_old_output(outputs: Collection[str]) -> str:
    names = format_truncated_list(outputs, NAMES_MAX)
    return f"the tests use build output from your checkout that was not rebuilt ({names})"


def _has_worse_command(intact: SuiteRun, corrupted: SuiteRun) -> bool:
    return any(
        _is_worse(result, corrupted.commands[command])
        for command, result in intact.commands.items()
        if claims_to_run_code(command)
    )


def _is_worse(intact: CommandResult, corrupted: CommandResult) -> bool:
    """Return whether corrupting files made a command fail, or run or pass fewer tests."""
    before, after = intact.results, corrupted.results
    fails_newly = bool(corrupted.exit) and not intact.exit
    return fails_newly or after.tests - after.fails < before.tests - before.fails
