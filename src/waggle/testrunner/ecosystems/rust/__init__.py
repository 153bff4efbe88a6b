"""Rust: Cargo, and tests that live in the source files that they test.

canaries       adds the canary tests and installs the reporter
inline_tests   finds the test modules in a source file
inputs         finds calls in the tests, and runs them on a candidate
"""

from __future__ import annotations

import re

from waggle.testrunner.ecosystems.base import (
    Ecosystem,
    ErrorPattern,
    OutputPatterns,
    RunnerSummary,
    TestCommand,
)
from waggle.testrunner.ecosystems.check_tools import (
    AuxiliaryTool,
    Linter,
    RunnerTool,
    build_check_mode_pattern,
)
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.expected_values import ARGUMENT_PATTERN, make_line_based_finder
from waggle.testrunner.ecosystems.manifests import make_toml_merger
from waggle.testrunner.ecosystems.project_files import SOURCES_MAX, Project
from waggle.testrunner.ecosystems.rust import canaries, inline_tests
from waggle.testrunner.ecosystems.rust.inputs import RUST as INPUTS

_merge_existing_manifest = make_toml_merger(
    r"(?:(?:workspace|target\.[^\0]+)\.)?(?:dev-|build-)?dependencies(\..+)?|features(\..+)?"
    r"|profile\.(?:.+\.)?(?:opt-level|debug|lto|codegen-units|strip|incremental)"
    r"|workspace\.(?:members|exclude|resolver|package(\..+)?)"
    r"|package\.(?:version|description|edition|rust-version|license|license-file|authors"
    r"|repository|homepage|documentation|keywords|categories|readme|include|exclude)(\..+)?"
)


def _merge_cargo_toml(base: bytes | None, candidate: bytes) -> bytes | None:
    # A new package cannot configure any of the base's tests.
    return candidate if base is None else _merge_existing_manifest(base, candidate)


_NEXTEST_SOURCE = "with `cargo install --locked cargo-nextest`"


def _is_selected_member(project: Project, command: str, directory: str) -> bool:
    manifest = project.read_text("Cargo.toml")
    name = re.escape(directory.partition("/")[0])
    is_excluded = re.search(rf"""(?m)^exclude *= *\[[^\]]*["']{name}\b""", manifest)
    if is_excluded or "[workspace]" in project.enter(directory).read_text("Cargo.toml"):
        return False
    return bool(re.search(r"--(?:workspace|all)(?!\S)", command)) or "[package]" not in manifest


class _Rust(Ecosystem):
    name = "rust"
    is_extension_language = True
    source_suffixes = (".rs",)
    test_globs = ("**/test.rs", "**/tests.rs")
    driver_globs = ("**/build.rs", "**/rust-toolchain*", "clippy.toml", "rustfmt.toml")
    lock_files = ("cargo.lock",)
    manifest_mergers = ((r"cargo\.toml", _merge_cargo_toml),)
    restore_inline_tests = staticmethod(inline_tests.restore_test_modules)

    ci_patterns = CiPatterns(
        setup_actions=(
            "dtolnay/rust-toolchain",
            "actions-rs/toolchain",
            "actions-rust-lang/setup-rust-toolchain",
            "swatinem/rust-cache",
            "taiki-e/install-action",
        ),
        installs=("cargo fetch", "rustup (?:component|target) add"),
        harmless_variables=("CARGO_TERM_COLOR", "CARGO_INCREMENTAL", "RUST_BACKTRACE"),
        harmless_options=(("cargo", "-v+|-q|--verbose|--quiet|--offline|--no-fail-fast"),),
    )
    tools = (
        RunnerTool(
            "cargo",
            (".cargo/config", ".cargo/config.toml", ".config/nextest.toml"),
            {
                "Cargo.toml": r"test\b.*|(?:lib|bin|example)\b.*\.(?:test|doctest|harness)"
                r"|package\.autotests|workspace\.default-members"
                r"|profile\.(?:test|dev)\b.*\.(?:debug-assertions|overflow-checks|panic)"
            },
            command=r"cargo(?: \+\S+)? (?:test|nextest|llvm-cov|tarpaulin)",
            stops_early=r"cargo (?:test|nextest)\b(?!.*--no-fail-fast|.*--lib|.*--doc)",
            reaches=_is_selected_member,
        ),
        Linter(
            "clippy",
            ("clippy.toml", ".clippy.toml"),
            {"Cargo.toml": r".*\blints\.clippy\b.*"},
            command=r"cargo(?: \+\S+)? clippy",
            reaches=_is_selected_member,
        ),
        Linter("cargo check"),
        Linter(
            "rustfmt|cargo fmt",
            ("rustfmt.toml", ".rustfmt.toml"),
            command=build_check_mode_pattern("rustfmt|cargo fmt"),
        ),
        AuxiliaryTool("cargo.deny", ("deny.toml",)),
    )
    markers = ("Cargo.toml",)

    def find_test_command(self, project: Project) -> TestCommand:
        manifest = project.read_text("Cargo.toml")
        is_workspace = "workspace" in project.read_toml_or_json("Cargo.toml")
        return TestCommand(
            command=f"cargo test --offline --no-fail-fast{' --workspace' * is_workspace}",
            reason=f"Cargo.toml{', a workspace' * is_workspace}",
            # A Python extension module cannot be linked into a test binary.
            combinable=project.is_program_installed("cargo")
            and "extension-module" not in manifest
            and ("dependencies" not in manifest or project.find_existing("target") is not None)
            and self._has_tests(project),
        )

    def _has_tests(self, project: Project) -> bool:
        sources = [name for name in project.files if name.endswith(".rs")][:SOURCES_MAX]
        return any(
            re.search(self.test_declaration_pattern, project.read_text(name)) for name in sources
        )

    setup_command = ("cargo fetch", markers)

    output_patterns = OutputPatterns(
        none_ran=r"^running 0 tests",
        needs_code=r"error\[E\d+\]|could not compile",
        needs_code_or_setup=r"^error: linking with ",
        no_program=r"linker `([\w.-]+)` not found|^error: no such command: `([\w-]+)`",
    )
    error_patterns = (
        ErrorPattern(
            r"(?:no matching package named|failed to (?:get|download)) `([^`]+)`"
            r"(?=[\s\S]{0,2000}?offline)",
            "the crate {0} has not been downloaded",
            "",
        ),
        ErrorPattern(
            r"rustup could not choose|no default toolchain configured",
            "rustup has no default toolchain",
            "Choose one: rustup default stable",
        ),
        ErrorPattern(r"requires rustc ([\d.]+)", "the project needs Rust {0}"),
    )
    test_declaration_pattern = r"#\[(?:\w+::)*\w*test\b"
    install_sources = (
        ("cargo", "from https://rustup.rs"),
        ("nextest", _NEXTEST_SOURCE),
        ("cargo-nextest", _NEXTEST_SOURCE),
    )

    canary_error_texts = ("mod {container} {{",)
    summaries = (RunnerSummary(r"^test result: .*$", r"^test (\S+)(?: - .*)? \.\.\. FAILED$"),)
    install_reporters = staticmethod(canaries.install_reporters)

    expected_value_finder = make_line_based_finder(
        r"\.rs$",
        rb"^([ \t]*)fn (\w+)\(\) (?:-> .*)?\{$",
        rb"""^[ \t]*assert_eq!\((?:.*, (\d+)|%b, ("[^"\\\n]*"))\);$""" % ARGUMENT_PATTERN,
    )
    probe_language = INPUTS


RUST = _Rust()
