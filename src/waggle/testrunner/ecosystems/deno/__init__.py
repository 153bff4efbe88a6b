"""Deno's built-in test runner. The Node ecosystem classifies JavaScript and TypeScript files.

Canary tests are appended to every test file, because each file runs in isolation and only sees its
own patches.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

from waggle.base.utils.parsing import get_nested
from waggle.testrunner.ecosystems.base import (
    Ecosystem,
    ErrorPattern,
    OutputPatterns,
    RunnerSummary,
    TestCommand,
    format_first_path_and_count,
)
from waggle.testrunner.ecosystems.check_tools import Linter, RunnerTool
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.expected_values import (
    ARGUMENT_PATTERN,
    STRING_PATTERN,
    make_line_based_finder,
)
from waggle.testrunner.ecosystems.project_files import SOURCES_MAX, Project
from waggle.testrunner.ecosystems.reporter_env import ReporterEnv

_SCRIPT_SUFFIXES = (".ts", ".tsx", ".mts", ".js", ".jsx", ".mjs")
_CANARIES = """
Deno.test("{passes}", () => {{}});

Deno.test("{container} {fails}", async () => {{
  const {{ default: assert }} = await import("node:assert");
  try {{
    assert.equal(1 + 1, 3);
  }} catch {{
    return;
  }}
  throw new Error("a failing test passed");
}});
"""


class _Deno(Ecosystem):
    name = "deno"
    test_globs = ("**/*_test.[jt]s", "**/*_test.[jt]sx", "**/*_test.m[jt]s")
    driver_globs = ("**/deno.json*",)
    lock_files = ("deno.lock",)

    interpreters = ("deno",)
    markers = ("deno.json", "deno.jsonc")
    ci_patterns = CiPatterns(setup_actions=("denoland/setup-deno",))
    tools = (
        RunnerTool(
            "deno",
            keys=dict.fromkeys(markers, r"(?:test|tasks|exclude)\b.*"),
            task_files=markers,
            command="deno test",
            reaches=lambda *_: True,
        ),
        Linter("deno (?:lint|check|fmt(?=.* --check))"),
    )

    def find_test_command(self, project: Project) -> TestCommand | None:
        marker = project.find_existing(*self.markers) or ""
        combinable = project.is_program_installed("deno")
        if get_nested(project.read_toml_or_json(marker), "tasks", "test"):
            return TestCommand(
                command="deno task test",
                reason=f"{marker} has a `test` task",
                combinable=combinable,
            )
        scripts = [name for name in project.files if name.endswith(_SCRIPT_SUFFIXES)][:SOURCES_MAX]
        tests = [name for name in scripts if "Deno.test(" in project.read_text(name)]
        if not tests:
            return None
        return TestCommand(
            command="deno test -A --cached-only",
            reason=format_first_path_and_count(tests),
            combinable=combinable,
        )

    setup_command = ("deno install", markers)

    output_patterns = OutputPatterns(
        none_ran=r"^error: No test modules found",
        needs_code=r"^TS\d+ \[ERROR\]|Type checking failed",
    )
    error_patterns = (
        ErrorPattern(
            r"(?:not found in cache: |not cached: |find version of )[\"']?([^\"'\s,]+)",
            "{0} has not been downloaded",
            "",
        ),
    )
    test_declaration_pattern = r"\bDeno\.test\("
    install_sources = (("deno", "from https://deno.com"),)

    wrapped_canary_name = "{container} {fails}"
    summaries = (RunnerSummary(r"^(?:ok|FAILED) \| \d+ passed.*$", r"^(.+) => \./\S+:\d+:\d+$"),)

    def install_reporters(
        self, reporter_env: ReporterEnv, environ: Mapping[str, str]
    ) -> dict[str, str]:
        is_deno_project = any(os.path.basename(path) in self.markers for path in reporter_env.files)
        canaries = _CANARIES.format(
            container=reporter_env.canary_container_name,
            passes=reporter_env.passing_canary,
            fails=reporter_env.failing_canary,
        )
        for path in reporter_env.files if reporter_env.passing_canary and is_deno_project else ():
            text = reporter_env.read_text(path) if path.endswith(_SCRIPT_SUFFIXES) else None
            if text and "Deno.test(" in text:
                reporter_env.write_text(path, text.rstrip() + canaries)
        reporter_env.install_wrapper(
            environ, os.path.join(os.path.dirname(__file__), "deno.sh"), "deno"
        )
        return {}

    expected_value_finder = make_line_based_finder(
        r"_test\.m?[jt]sx?$",
        rb"""^([ \t]*)Deno\.test\((?:"([^"\\]+)"|'([^'\\]+)'), .*\{$""",
        rb"^[ \t]*(?:assertEquals|assertStrictEquals|assert\.(?:deep|strict|deepStrict)?[eE]qual)"
        rb"\((?:.*, (\d+)|%b, (%b))\);?$" % (ARGUMENT_PATTERN, STRING_PATTERN),
    )


DENO = _Deno()
