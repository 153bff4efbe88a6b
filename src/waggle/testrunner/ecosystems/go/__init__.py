"""Go's built-in test runner.

canaries   adds the canary tests and installs the reporter
inputs     finds calls in the tests, and runs them on a candidate
"""

from __future__ import annotations

import re
import shlex

from waggle.testrunner.ecosystems.base import (
    BaseTree,
    Ecosystem,
    ErrorPattern,
    OutputPatterns,
    RunnerSummary,
    TestCommand,
)
from waggle.testrunner.ecosystems.check_tools import AuxiliaryTool, Linter, RunnerTool
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.expected_values import make_line_based_finder
from waggle.testrunner.ecosystems.go import canaries
from waggle.testrunner.ecosystems.go.inputs import GO as INPUTS
from waggle.testrunner.ecosystems.manifests import make_directive_merger
from waggle.testrunner.ecosystems.project_files import Project

_merge_go_mod = make_directive_merger(r"^\s*(?:exclude|tool)\b.*|^.*=>.*", comment="//.*")
"""Takes the candidate's go.mod, unless it changes replace, exclude or tool directives."""


def _is_in_module(project: Project, _command: str, directory: str) -> bool:
    return not project.enter(directory).find_existing("go.mod")


class _Go(Ecosystem):
    name = "go"
    source_suffixes = (".go",)
    test_globs = ("**/*_test.go",)
    driver_globs = (
        "**/vendor/**/testify/**", "**/vendor/**/gomega/**", "**/vendor/**/ginkgo/**",
        "**/vendor/**/go-cmp/**", "**/vendor/**/check.v1/**",
    )  # fmt: skip
    lock_files = ("go.sum",)
    manifest_mergers = ((r"go\.mod", _merge_go_mod),)

    def configures_or_replaces_runner(self, base: BaseTree, path: str) -> bool:
        """Return whether `path` creates a vendor directory, which Go would search first."""
        return path.startswith("vendor/") and not any(
            base_path.startswith("vendor/") for base_path in base.paths
        )

    ci_patterns = CiPatterns(
        installs=(r"go install \S+@\S+$", "go mod download"), harmless_options=(("go test", "-v"),)
    )
    tools = (
        RunnerTool(
            "go|gotestsum|ginkgo",
            tuple(glob.removeprefix("**/") for glob in driver_globs),
            code=("*_test.go", r"(?ms)^func\s+TestMain\s*\((?:[^\n]*\}[ \t]*$|.*?^\}|.*)"),
            can_be_shadowed=True,
            command="(?:rich)?go test|gotestsum|ginkgo",
            reports="go (?:test|vet)",
            reaches=_is_in_module,
        ),
        Linter("vet", command="go vet", reaches=_is_in_module),
        Linter("staticcheck", reaches=_is_in_module),
        Linter("golangci-lint", (".golangci.*",), reaches=_is_in_module),
        Linter("(?:gofmt|gofumpt|goimports)(?! -w)"),
        AuxiliaryTool("goreleaser", (".goreleaser.*",)),
    )
    markers = ("go.mod", "go.work")

    def find_test_command(self, project: Project) -> TestCommand | None:
        combinable = project.is_program_installed("go") and any(
            name.endswith("_test.go") for name in project.files
        )
        used = re.findall(r"^\s*(?:use\s+)?(\.\S*)\s*$", project.read_text("go.work"), re.MULTILINE)
        patterns = [
            shlex.quote(f"{'.' if directory == '.' else directory.rstrip('/')}/...")
            for directory in used
        ]
        if patterns:
            return TestCommand(
                command=f"go test {' '.join(patterns)}", reason="go.work", combinable=combinable
            )
        if not project.find_existing("go.mod"):
            return None
        return TestCommand(command="go test ./...", reason="go.mod", combinable=combinable)

    setup_command = ("go mod download", markers)

    output_patterns = OutputPatterns(
        passed=r"^ok  ?\t\S+\t(?!.*\[no tests)|^[ \t]*--- PASS:",
        failed=r"^[ \t]*--- FAIL:",
        none_ran=r"\[no test files\]|\[no tests to run\]",
        needs_code=r"\bundefined: |\[(?:build|setup) failed\]"
        r"|^it does not build|^the test binary failed",  # go.sh and go-test.sh report these
        needs_code_or_setup=r"^the test binary failed",  # TestMain is where a database is opened
        no_program=r"exec: \"([\w.-]+)\": executable file not found"
        r"|C compiler \"([\w.-]+)\" not found",
    )
    error_patterns = (
        ErrorPattern(
            r"\bGet \"\S+\.zip\": |module lookup disabled by GOPROXY",
            "the required Go modules have not been downloaded",
            "",
        ),
        ErrorPattern(r"requires go >= ([\d.]+)", "the project needs Go {0}"),
        ErrorPattern(r"download go([\d.]+) for \S+: toolchain", "the project needs Go {0}"),
    )
    test_declaration_pattern = r"\bfunc Test"
    install_sources = (
        ("go", "from https://go.dev/dl"),
        ("gotestsum", "with `go install gotest.tools/gotestsum@latest`"),
    )

    canary_error_texts = ("{passes}_control_test.go",)
    summaries = (RunnerSummary(r"^(?:FAIL|ok  )\t\S+\t.*$", r"^--- FAIL: (\S+)"),)
    install_reporters = staticmethod(canaries.install_reporters)

    expected_value_finder = make_line_based_finder(
        r"_test\.go$",
        rb"^()func (Test\w+)\(.*\{$",
        rb"""^[ \t]*(?:assert|require)\.Equal\(t, (\d+|"[^"\\\n]*"), .*\)$"""
        rb"""|^[ \t]*if [^&|\n]* != (\d+|"[^"\\\n]*") \{\n\s*t\.(?:Error|Fatal)""",
    )
    probe_language = INPUTS


GO = _Go()
