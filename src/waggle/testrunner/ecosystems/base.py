"""The interface that describes a language and its tools.

A project is never assigned to one ecosystem. All of them are consulted at every step, because a
script in one language may run another's tools, and a repository may contain several. Every pattern
must therefore match only its own tools. An attribute that is left at its default has no effect, and
a method returns None if it has no answer.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

from waggle.testrunner.ecosystems.calls import Language
from waggle.testrunner.ecosystems.check_tools import CheckTool
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.manifests import ManifestMerger
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.readers.shell import (
    parse_script,
)
from waggle.testrunner.ecosystems.reporter_env import ReporterEnv

TEST_OPTION_HINT = "Specify the project's test command with --test CMD."


def format_install_hint(source: str = "") -> str:
    """Return the hint for a missing tool that is not part of the project."""
    return (
        f"Install it{source and ' '}{source}, or choose tests that do not need it with --test CMD."
    )


INSTALL_HINT = format_install_hint()


class TestCommand(Struct, frozen=True, kw_only=True):
    """A project's own test command, to be run by a shell in its root directory."""

    command: str
    reason: str
    """A short explanation of why this command was chosen."""
    combinable: bool = True
    """Whether it can run beside other commands: it can run here and does not call them."""


class Blocker(Struct, frozen=True, kw_only=True):
    """A problem that prevents a project's tests from running on this machine."""

    message: str
    """What is missing, as a lower-case clause."""
    next_step: str
    is_fatal: bool = True
    """Whether no candidate could pass either. Otherwise the problem is only a warning."""


class MissingTarget(Blocker, frozen=True, kw_only=True):
    """A script, a target or a test that the command asks its tool for, and that does not exist."""


class FinishedRun(Struct, frozen=True, kw_only=True):
    """One run of a test command on the base."""

    command: str
    exit: int
    text: str
    project: Project

    @property
    def projects_by_working_dir(self) -> Iterator[tuple[str, Project]]:
        """The directories that the command changes to, followed by the root, which is ""."""
        directories = dict.fromkeys(step.directory for step in parse_script(self.command).commands)
        for directory in (*filter(None, directories), ""):
            yield directory, Project(self.project.resolve_path(directory), self.project.environ)


class ErrorPattern(Struct, frozen=True):
    """Tool output that shows what is missing. {0} in `message` is the pattern's first group."""

    pattern: str
    message: str
    next_step: str = INSTALL_HINT
    """An empty hint suggests the ecosystem's own setup command."""
    kind: type[Blocker] = Blocker

    def match_blocker(self, run: FinishedRun, ecosystem: Ecosystem | None = None) -> Blocker | None:
        """Return the blocker if the pattern occurs in the output of `run`, otherwise None."""
        match = re.search(self.pattern, run.text)
        if match is None:
            return None
        next_step = self.next_step.replace("{command}", run.command) or (
            ecosystem or Ecosystem()
        ).suggest_setup(run)
        return self.kind(message=self.message.format(*match.groups()), next_step=next_step)


class OutputPatterns(Struct, frozen=True, kw_only=True):
    """Patterns of the lines that an ecosystem's tools print. They have no groups unless noted."""

    passed: str = ""
    failed: str = ""
    asserted: str = ""
    """A test failed an assertion."""
    none_ran: str = ""
    unloaded: str = ""
    """Some test files failed to load, although others ran."""
    needs_code: str = ""
    """An error that a code change can fix, such as an undefined name or a syntax error."""
    needs_code_or_setup: str = ""
    """Shows that an error in `needs_code` may as well come from a missing library or service."""
    missing_name: str = ""
    """A failure message that may mean that a name is not defined, besides those in `needs_code`."""
    no_program: str = ""
    """A program is missing. One group captures its name."""


class SummaryCounts(Struct, frozen=True, kw_only=True):
    """The numbers of tests in a runner's summary. `ran` includes `failed`, but not `skipped`."""

    ran: int
    failed: int
    skipped: int


class RunnerSummary(Struct, frozen=True):
    """Patterns of a test runner's summary and of the lines that name failed tests."""

    totals: str
    """Lines that contain counts, or that have the groups `ran`, `failed`, `errors` and `skipped`.
    """
    failed_names: str
    passed: str = ""
    """The line printed for each passing test, if the summary counts only failures."""
    count: Callable[[str, str], SummaryCounts] | None = None
    """Returns the counts, given the lines that match `totals` and the whole output.

    It is only needed for a summary that has neither those groups nor the usual words.
    """


class ExpectedValue(Struct, frozen=True):
    """A value that a test expects: its position in the file, and a wrong value to replace it."""

    test: str
    start: int
    end: int
    replacement: bytes


class ExpectedValueFinder(Struct, frozen=True):
    """How to find the expected values in test files."""

    path_pattern: str
    """Matches the paths of those files."""
    find_values: Callable[[bytes], Iterable[ExpectedValue]]
    """Returns one expected value for each test that has any."""
    list_test_names: Callable[[bytes], list[str]]
    """Returns the names of all tests."""


class TestScriptFormat(Struct, frozen=True):
    """A kind of test that is a standalone program and does not report test cases."""

    suffix: str
    interpreter: str
    """Matches what precedes the script's path in a command."""
    find_first_value: Callable[[bytes], ExpectedValue | None]
    """Returns the first expected value that every run of the script reaches."""


class BaseTree(Struct, frozen=True, kw_only=True):
    """The facts about the base commit that determine how a changed path is classified."""

    paths: frozenset[str]
    command_texts: tuple[str, ...] = ()
    """The task's commands, and the scripts and settings that they use."""
    installed: frozenset[str] = frozenset()
    """The modules that are installed in the test environment."""

    def is_candidate_work(self, path: str) -> bool:
        """Return whether `path` counts as a candidate's work."""
        return path in self.paths


class Ecosystem:
    """A language and its tools."""

    name: str = "other"
    """Settings store it in the key of a package's tests, so it must not change."""

    # --- files: what a candidate may change (path_classifier.py, checkout.py) ---------------------

    source_suffixes: tuple[str, ...] = ()
    """The suffixes of its source files."""
    is_one_language: bool = True
    """Whether those files belong together, so that they need tests of their own kind."""
    is_extension_language: bool = False
    """Whether it builds extensions for other languages, whose tests then cover it."""
    test_globs: tuple[str, ...] = ()
    """Globs of the files that its runners collect. A missing glob lets candidates write those
    tests.
    """
    driver_globs: tuple[str, ...] = ()
    """Globs of the files that build, configure or replace a test runner."""
    lock_files: tuple[str, ...] = ()
    manifest_mergers: tuple[tuple[str, ManifestMerger], ...] = ()
    """Merge functions, by patterns of lower-case manifest names."""
    restore_inline_tests: Callable[[bytes, bytes], bytes] | None = None
    """Returns a candidate's source with the base's tests, for files that contain both."""

    def configures_or_replaces_runner(self, base: BaseTree, path: str) -> bool | None:
        """Return whether `path` configures or replaces a runner, given the files around it."""

    def list_installed_modules(
        self, root: str | None, commands: Sequence[str], environ: Mapping[str, str]
    ) -> set[str] | None:
        """Return the modules that are installed in the environment where `commands` run."""

    def list_installed_versions(
        self, project: Project, commands: Sequence[str], manifest: str, package: str
    ) -> list[str] | None:
        """Return the versions of a package in `manifest` that `commands` may use."""

    # --- commands: which files decide what is tested (script_deps.py) -----------------------------

    interpreters: tuple[str, ...] = ()
    """Patterns of programs that run a file."""
    tools: tuple[CheckTool, ...] = ()
    """Its test runners, linters and task runners, each with its settings."""
    ci_patterns: CiPatterns = CiPatterns()
    path_templates: tuple[str, ...] = ()
    """The paths that a command word may mean: {0} is the word, {1} has slashes for its dots."""
    settings_files: tuple[str, ...] = ()
    """Files in the root directory that set the module search path."""
    helper_config_pattern: str = ""
    """Matches settings files in the root directory that name what is loaded before the tests."""
    tested_source_pattern: str = ""
    """Matches the parts of a command that name the code under test, not the tests."""
    test_code_pattern: str = ""
    """Matches source code that tests something."""
    compiled_test_patterns: tuple[str, str] | None = None
    """Patterns of the path and the text of compiled tests, which no command names."""

    def extract_manifest_commands(self, path: str, text: str) -> str | None:
        """Return the commands in a manifest, or None if `path` is not one of its manifests."""

    # --- how its tests are run (detect.py) --------------------------------------------------------

    markers: tuple[str, ...] = ()
    """Files that mark a directory as a project with its own tests."""

    def find_test_command(self, project: Project) -> TestCommand | None:
        """Return the test command for a directory that contains one of the markers."""

    def find_fallback_test_command(self, project: Project) -> TestCommand | None:
        """Return the test command for a directory without any ecosystem's marker."""

    setup_command: tuple[str, tuple[str, ...]] = ("", ())
    """The command that installs dependencies, and the files of which a project needs one for it."""

    def find_setup_command(self, project: Project) -> str | None:
        """Return the command that installs the project's dependencies."""
        command, files = self.setup_command
        return command if project.find_existing(*files) else None

    def suggest_setup(self, run: FinishedRun) -> str:
        """Return a hint to install the dependencies in every directory where the tests run."""
        setups = {
            directory: setup
            for directory, item in run.projects_by_working_dir
            if (setup := self.find_setup_command(item))
        }
        nested_setups = [
            f"cd {shlex.quote(directory)} && {setup}"
            for directory, setup in setups.items()
            if directory
        ]
        if len(nested_setups) > 1:
            return format_setup_hint(" && ".join(f"({item})" for item in nested_setups))
        return format_setup_hint(nested_setups[0] if nested_setups else setups.get(""))

    def suggest_build_options(self, project: Project, command: str) -> str | None:
        """Return the options that rebuild the compiled parts for each candidate."""

    def adapt_to_setup(self, setup: str, command: str) -> str:  # noqa: ARG002 - for overrides
        """Return `command`, adjusted to use the environment that `setup` creates."""
        return command

    def build_offline_variables(self, checkout: Project) -> dict[str, str] | None:
        """Return the variables that make its tools use what is installed in `checkout`."""

    def adapt_command_to_keep_reporters(self, command: str) -> str:
        """Return `command`, adjusted so that it does not disable the reporters."""
        return command

    # --- why tests cannot run here (environment_errors.py) ----------------------------------------

    output_patterns: OutputPatterns = OutputPatterns()
    error_patterns: tuple[ErrorPattern, ...] = ()
    test_declaration_pattern: str = ""
    """Matches the declaration of a test."""
    install_sources: tuple[tuple[str, str], ...] = ()
    """Programs that are not part of a project, each with where or how to get it."""

    def find_missing_command(self, run: FinishedRun) -> Blocker | None:
        """Return a blocker if something that the command line itself names is not installed."""

    def find_missing_packages(self, run: FinishedRun) -> Blocker | None:
        """Return a blocker if packages that the project declares are not installed."""

    def suggest_program_install(self, run: FinishedRun, program: str) -> str | None:  # noqa: ARG002 - for overrides
        """Return the hint for a missing `program`, if it belongs to this ecosystem."""
        source = dict(self.install_sources).get(program)
        return format_install_hint(source) if source else None

    def find_blocker(self, run: FinishedRun) -> Blocker | None:
        """Return any other blocker that takes more than an error pattern to detect."""

    def build_command_excluding_files(self, command: str, files: Iterable[str]) -> str | None:
        """Return a variant of `command` that skips `files`, which fail to load."""

    # --- test cases (reporting/) ------------------------------------------------------------------

    canary_error_texts: tuple[str, ...] = ()
    """What its compilers print if they reject the canaries; may use {passes} and {container}."""
    report_globs: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """Globs of the reports that its tools always write, relative to each marker file."""
    test_variables: tuple[tuple[str, str], ...] = ()
    """The variables that every test run gets, for example to stop a tool from replaying results."""
    wrapped_canary_name: str = ""
    """In such a report, the name of the canary test that passes if its inner assertion failed."""
    summaries: tuple[RunnerSummary, ...] = ()

    def install_reporters(
        self, reporter_env: ReporterEnv, environ: Mapping[str, str]
    ) -> dict[str, str] | None:
        """Install canary tests and reporters, and return the environment variables they need."""

    # --- expected values (mutated_tests.py) and differential testing (differential.py) ------------

    expected_value_finder: ExpectedValueFinder | None = None
    test_script_format: TestScriptFormat | None = None
    skipped_module_prefix: str = ""
    """What a runner puts before the name of a module that skips itself while it is imported."""
    has_independent_test_files: bool = False
    """Whether a test file runs and fails alone. A compile error would fail all the others too."""
    probe_language: Language | None = None


def format_setup_hint(setup: str | None, test: str = "") -> str:
    """Return the hint to pass `setup`, with the `test` command that uses its environment."""
    test_option = f" --test {shlex.quote(test)}" if test else ""
    return (
        f"To let waggle install what the tests need, pass --setup {shlex.quote(setup)}{test_option}"
        if setup
        else INSTALL_HINT
    )


def format_first_path_and_count(paths: Sequence[str]) -> str:
    """Return the first of `paths` and the number of others."""
    return paths[0] if len(paths) == 1 else f"{paths[0]} and {len(paths) - 1} more"
