"""Shell scripts, and languages for which waggle knows little more than the file names."""

from __future__ import annotations

import re

from waggle.testrunner.ecosystems.base import (
    Ecosystem,
    ErrorPattern,
    ExpectedValue,
    OutputPatterns,
    TestCommand,
    TestScriptFormat,
    format_setup_hint,
)
from waggle.testrunner.ecosystems.check_tools import AuxiliaryTool, Linter
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.expected_values import make_wrong_literal
from waggle.testrunner.ecosystems.generic_runners import RUNNERS
from waggle.testrunner.ecosystems.project_files import Project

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
    is_one_language = False
    test_globs = (
        "**/*_test.exs", "**/*_test.dart", "**/*Test.cs", "**/*Tests.cs", "**/*Tests.swift",
        "**/*.bats", "**/*_spec.lua",
    )  # fmt: skip
    driver_globs = (
        "**/*.csproj", "**/*.fsproj", "**/*.props", "**/*.targets", "**/*.sln", "**/package.swift",
        "**/mix.exs", "**/*.slnx", "**/build.zig",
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
            "github/codeql-action/(?:init|upload-sarif)",
            "ossf/scorecard-action",  # it rates the repository's practices, and fails no change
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
        *(runner.tool for runner in RUNNERS),
        AuxiliaryTool("pre-commit", (".pre-commit-*.yaml",)),
        Linter("markdownlint", (".markdownlint*",)),
        Linter("yamllint", (".yamllint*",)),
        Linter("shellcheck", (".shellcheckrc",)),
        Linter("zizmor", ("zizmor.yml",)),
    )
    markers = tuple(runner.marker for runner in RUNNERS if runner.marker)

    def find_test_command(self, project: Project) -> TestCommand | None:
        marked = (item for item in RUNNERS if item.marker and project.find_existing(item.marker))
        return next(filter(None, (runner.find_command(project) for runner in marked)), None)

    def find_fallback_test_command(self, project: Project) -> TestCommand | None:
        unmarked = (runner for runner in RUNNERS if not runner.marker)
        return next(filter(None, (runner.find_command(project) for runner in unmarked)), None)

    output_patterns = OutputPatterns(
        none_ran=r"^There are no tests to run$", needs_code=r"^\*\* \((?:Compile|Syntax)Error\)"
    )
    error_patterns = (
        ErrorPattern(
            r"the dependency is not available, run \"mix deps\.get\"",
            "the Mix dependencies are not installed",
            format_setup_hint("mix deps.get"),
        ),
    )
    install_sources = (
        ("bats", "from https://bats-core.readthedocs.io"),
        ("mix", "with Elixir, from https://elixir-lang.org"),
    )
    summaries = tuple(summary for runner in RUNNERS for summary in runner.summaries)

    test_script_format = TestScriptFormat(
        ".sh", r"(?:.*/)?(?:ba|da|k|z)?sh(?: -[BEIPSbqsu]+)*", _find_first_expected_value
    )


GENERIC = _Generic()
