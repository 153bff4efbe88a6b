"""Reporting for Cargo: a runner for test binaries, and canary tests appended to each crate root.

Doc tests are not recorded, because their names contain line numbers, which any honest change
shifts.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping

from waggle.base.utils.parsing import (
    parse_toml,
)
from waggle.base.utils.process import try_run_process
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.reporter_env import ReporterEnv

HERE = os.path.dirname(__file__)
RUSTC_TIMEOUT_S = 20.0
"""Time limit for asking rustc for the host triple."""
_IGNORED_CRATE_DIR = re.compile(
    r"(?:^|/)(?:tests?|testdata|fixtures|examples|benches|vendor|target)/"
)
"""Directories whose crates are test data or third-party code."""
_CRATE_ROOT = re.compile(r"src/(?:lib|main)\.rs|(?:src/bin|tests)/[^/]+(?:/main)?\.rs")
"""Crate roots according to Cargo's conventions. Others are named in the manifest."""
_MANIFEST_PATH = re.compile(r"""^\s*path\s*=\s*["']([^"'\n]+\.rs)["']""", re.MULTILINE)
_TEST_ATTRIBUTE = re.compile(r"^\s*#\[(?:\w+::)*\w*test\b", re.MULTILINE)
_CANARIES = """

#[cfg(test)]
mod {container} {{
    #[test]
    fn {passes}() {{}}

    #[test]
    #[should_panic(expected = "left == right")]
    fn {fails}() {{
        assert_eq!(1 + 1, 3);
    }}
}}
"""
"""The file's macros apply inside the module but its imports do not, so `test` is the built-in."""


def install_reporters(reporter_env: ReporterEnv, environ: Mapping[str, str]) -> dict[str, str]:
    """Add canary tests to the crates that have tests, and return Cargo's runner variable.

    If the project or the user already configures a runner for this host, it is kept and nothing is
    installed.
    """
    manifests = [path for path in reporter_env.files if os.path.basename(path) == "Cargo.toml"]
    host_triple = (
        _query_host_triple(environ)
        if manifests and " " not in reporter_env.sandbox_report_dir
        else None
    )
    if host_triple is None:
        return {}
    variable = f"CARGO_TARGET_{host_triple.upper().replace('-', '_')}_RUNNER"
    if variable in environ or any(
        _is_cargo_runner_configured(text, host_triple)
        for text in _read_cargo_configs(reporter_env, environ)
    ):
        return {}
    passes, fails = reporter_env.passing_canary.lower(), reporter_env.failing_canary.lower()
    canaries = _CANARIES.format(
        container=reporter_env.canary_container_name.lower(), passes=passes, fails=fails
    )
    for root in (
        sorted(set(_find_crate_roots(reporter_env, manifests)))
        if reporter_env.passing_canary
        else ()
    ):
        text = reporter_env.read_text(root)
        if text is not None and _contains_tests(reporter_env, os.path.dirname(root)):
            reporter_env.write_text(root, text.rstrip() + canaries)
    reporter_env.install_wrapper(environ, os.path.join(HERE, "cargo.sh"), "cargo")
    runner = reporter_env.copy_to_report_dir(os.path.join(HERE, "cargo-test.sh"), "cargo-test.sh")
    return {variable: f"sh {runner}", "EXAM_CARGO": variable}


def _query_host_triple(environ: Mapping[str, str]) -> str | None:
    """Return rustc's host triple, or None if rustc is not installed.

    rustc is run outside the project, which could select its own toolchain and so run code outside
    the sandbox.
    """
    completed = try_run_process(
        ("rustc", "-vV"), cwd="/", environ=environ, timeout_s=RUSTC_TIMEOUT_S
    )
    match = re.search(rb"^host: ([\w.-]+)$", completed.stdout, re.MULTILINE)
    return match[1].decode() if match else None


def _read_cargo_configs(reporter_env: ReporterEnv, environ: Mapping[str, str]) -> Iterator[str]:
    """Yield the text of the project's and the user's Cargo configuration files."""
    for path in reporter_env.files:
        if re.search(r"(?:^|/)\.cargo/config(?:\.toml)?$", path):
            yield reporter_env.read_text(path) or ""
    home = environ.get("CARGO_HOME") or os.path.join(environ.get("HOME", ""), ".cargo")
    yield from map(Project(home, environ).read_text, ("config", "config.toml"))


def _is_cargo_runner_configured(settings: str, host_triple: str) -> bool:
    """Return whether Cargo's `settings` define a runner that may apply to this host."""
    try:
        targets = parse_toml(settings).get("target")
    except ValueError:  # Cargo will report it
        return False
    return isinstance(targets, dict) and any(
        isinstance(table, dict) and "runner" in table
        for name, table in targets.items()
        if name == host_triple or name.startswith("cfg(")
    )


def _contains_tests(reporter_env: ReporterEnv, directory: str) -> bool:
    prefix = f"{directory}/".removeprefix("/")
    sources = (
        path for path in reporter_env.files if path.startswith(prefix) and path.endswith(".rs")
    )
    return any(_TEST_ATTRIBUTE.search(reporter_env.read_text(path) or "") for path in sources)


def _find_crate_roots(reporter_env: ReporterEnv, manifests: list[str]) -> Iterator[str]:
    for manifest in manifests:
        if _IGNORED_CRATE_DIR.search(manifest):
            continue
        crate_dir = manifest.removesuffix("Cargo.toml")
        yield from (
            path
            for path in reporter_env.files
            if path.startswith(crate_dir) and _CRATE_ROOT.fullmatch(path.removeprefix(crate_dir))
        )
        declared = _MANIFEST_PATH.findall(reporter_env.read_text(manifest) or "")
        yield from (os.path.normpath(os.path.join(crate_dir, path)) for path in declared)
