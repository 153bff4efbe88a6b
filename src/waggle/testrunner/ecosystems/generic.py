"""Shell scripts, and languages for which waggle knows little more than the file names."""

from __future__ import annotations

import os
import re
import shlex

from waggle.testrunner.ecosystems.base import (
    Ecosystem,
    ExpectedValue,
    RunnerSummary,
    TestCommand,
    TestScriptFormat,
    format_first_path_and_count,
)
from waggle.testrunner.ecosystems.check_tools import AuxiliaryTool, Linter, RunnerTool
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.expected_values import make_wrong_literal
from waggle.testrunner.ecosystems.project_files import Project

_CONFIGLESS_TESTS = ((r"(?:.*/)?[^/]+\.bats", "bats"), (r"t/.+\.t", "prove -l"))
"""Path patterns of tests that need no configuration, each with the runner for their directories."""

_SHELL_ASSERTION = re.compile(
    rb"""^(?:test|\[) [^&|\n]* (?:==?|-eq) (\d+|"[^"$`\\\n]*"|'[^'\n]*')(?: \])? \|\| """
    rb"""(?:\{ [^}\n]*)?exit [1-9]""",
    re.MULTILINE,
)
"""A shell line that exits with an error unless a value equals the expected one."""
_MAY_EXIT_OR_BRANCH = re.compile(
    rb"\bexit\b(?! [1-9])|\b(?:exec|trap)\b|<<|^(?:if|for|while|until|case)\b|^\S.*[{(]$",
    re.MULTILINE,
)
"""Constructs that may exit successfully or skip an unindented line."""


def _find_first_expected_value(data: bytes) -> ExpectedValue | None:
    match = _SHELL_ASSERTION.search(data)
    if match is None or _MAY_EXIT_OR_BRANCH.search(data, 0, match.start()):
        return None
    return ExpectedValue("", *match.span(1), make_wrong_literal(match[1]))


class _Generic(Ecosystem):
    source_suffixes = (
        ".cs", ".fs", ".vb", ".swift", ".dart", ".ex", ".exs", ".erl", ".hs", ".ml", ".mli", ".lua",
        ".pl", ".pm", ".r", ".jl", ".zig", ".nim", ".sql", ".proto", ".graphql", ".css", ".scss",
        ".sass", ".less", ".html", ".sh", ".bash", ".zsh", ".fish", ".ps1",
    )  # fmt: skip
    test_globs = (
        "**/*_test.exs", "**/*_test.dart", "**/*Test.cs", "**/*Tests.cs", "**/*Tests.swift",
        "**/*.bats",
    )  # fmt: skip
    driver_globs = (
        "**/*.csproj", "**/*.fsproj", "**/*.props", "**/*.targets", "**/*.sln", "**/package.swift",
        "**/mix.exs",
    )  # fmt: skip
    lock_files = ("mix.lock", "pubspec.lock")
    interpreters = ("perl", "lua")
    ci_patterns = CiPatterns(
        setup_actions=(
            r"actions/(?:checkout|cache(?:/\w+)?|setup-\w+)",
            "actions/(?:up|down)load-(?:pages-)?artifact",
            r"docker/(?:setup-\w+|login|metadata)-action",
            "codecov/(?:codecov|test-results)-action",
            "coverallsapp/github-action",
            "erlef/setup-beam",
        ),
        installs=(
            r"(?:apt-get|apt|apk|dnf|brew)(?: -\S+)* (?:install|update|add)",
            "mix deps.get",
            "dotnet restore",
        ),
        harmless_variables=("FORCE_COLOR", "NO_COLOR"),
        spellings=((r"^\./(?=\S+/)", ""),),
    )
    tools = (
        RunnerTool("dotnet", ("*.runsettings", "xunit.runner.json"), command="dotnet test"),
        RunnerTool("mix", ("test_helper.exs",), command="mix test"),
        RunnerTool("prove", (".proverc",)),
        RunnerTool("bats", ("setup_suite.bash",)),
        *map(RunnerTool, ("busted", "swift test", "zig test")),
        AuxiliaryTool("pre-commit", (".pre-commit-*.yaml",)),
        Linter("markdownlint", (".markdownlint*",)),
        Linter("yamllint", (".yamllint*",)),
        Linter("shellcheck", (".shellcheckrc",)),
        Linter("zizmor", ("zizmor.yml",)),
    )
    install_sources = (("bats", "from https://bats-core.readthedocs.io"),)
    summaries = (
        RunnerSummary(
            r"^1\.\.(?P<ran>\d+)$", r"^not ok \d+ (?:- )?(?!.*# *(?i:skip|todo))(.+)$"
        ),  # TAP
        RunnerSummary(  # prove
            r"^Files=\d+, Tests=(?P<ran>\d+),", r"^(\S+\.t) +\(Wstat: (?!0 .*Failed: 0\)$)"
        ),
    )

    def find_fallback_test_command(self, project: Project) -> TestCommand | None:
        for path, runner in _CONFIGLESS_TESTS:
            tests = [name for name in project.files if re.fullmatch(path, name)]
            if tests:
                # Files nested deeper than the first test may be test helpers.
                tests = [name for name in tests if name.count("/") == tests[0].count("/")]
                directories = dict.fromkeys(os.path.dirname(name) or "." for name in tests)
                return TestCommand(
                    command=f"{runner} {shlex.join(directories)}",
                    reason=format_first_path_and_count(tests),
                )
        return None

    test_script_format = TestScriptFormat(
        ".sh", r"(?:.*/)?(?:ba|da|k|z)?sh(?: -[BEIPSbqsu]+)*", _find_first_expected_value
    )


GENERIC = _Generic()
