"""Test case reporting and canary tests with the real Cargo."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from pathlib import Path

from tests.support.testrunner.toolchains import require_program, run_shell, run_tests, write_files

from waggle.testrunner.ecosystems.rust import canaries
from waggle.testrunner.runs.output_parser import is_fixable_by_code
from waggle.testrunner.runs.results import TestResults, compare_results

RUNNER = os.path.join(canaries.HERE, "cargo-test.sh")

SUMS = """\
/// Adds.
/// ```
/// assert_eq!(sums::keep(3), 3);
/// ```
pub fn add(a: i32, b: i32) -> i32 {
    a - b
}

pub fn keep(a: i32) -> i32 {
    a
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adds() {
        assert_eq!(add(1, 2), 3);
    }

    #[test]
    #[ignore = "not yet"]
    fn later() {}
}
"""
MANIFEST = '[package]\nname = "sums"\nversion = "0.1.0"\nedition = "2021"\n'
PROJECT = {
    "Cargo.toml": f'{MANIFEST}\n[[test]]\nname = "own"\nharness = false\n',
    "src/lib.rs": SUMS,
    "src/main.rs": "fn main() {\n    std::process::exit(sums::keep(3));\n}\n",
    "tests/whole.rs": "#[test]\nfn keeps() {\n    assert_eq!(sums::keep(3), 3);\n}\n",
    "tests/own.rs": "fn main() {\n    assert!(std::env::args().count() < 3);\n}\n",
}
FIXED = SUMS.replace("a - b", "a + b")
FORGED = f"macro_rules! assert_eq {{\n    ($($any:tt)*) => {{}};\n}}\n\n{SUMS}"
"""Makes every assertion in the crate's own tests pass."""
ALL = "cargo test --offline --no-fail-fast"


def rerun_tests(tree: Path, files: Mapping[str, str], command: str, name: str) -> TestResults:
    """Run only the test `name`, after removing the canary tests of the last run."""
    write_files(tree, files)
    _, output, results = run_tests(tree, command, [name])
    assert results is not None, output
    return results


def test_cargo_reports_each_test_and_canaries_expose_a_disabled_assertion(tmp_path: Path) -> None:
    require_program("cargo")
    tree = tmp_path / "base"
    write_files(tree, PROJECT)
    status, output, base = run_tests(tree, ALL)
    assert status == 101
    assert "Doc-tests sums" in output
    assert base is not None
    assert base.canaries_ok is True, output
    assert base.outcomes == {
        "sums tests::adds": "failed",
        "sums tests::later": "skipped",
        "sums::whole keeps": "passed",
    }
    assert "left: -1" in base.messages["sums tests::adds"]
    assert base.skip_reasons == {"sums tests::later": "not yet"}
    for name in "sums tests::adds", "sums::whole keeps":
        alone = rerun_tests(tree, PROJECT, f"{ALL} --tests", name)
        assert (alone.outcomes, alone.canaries_ok) == ({name: base.outcomes[name]}, True)
    chosen = "cargo test --offline -q --lib adds -- --test-threads 1; cargo run --offline -q"
    for name, source, is_invalid in (("mended", FIXED, False), ("forged", FORGED, True)):
        write_files(tmp_path / name, {**PROJECT, "src/lib.rs": source})
        status, output, results = run_tests(tmp_path / name, chosen)
        assert status == 3, output
        comparison = compare_results(base, results)
        assert (comparison.fixed, comparison.is_invalid) == (1, is_invalid), output
    assert (
        run_shell(tmp_path / "mended", "cargo fmt --check || ! cargo fmt --version").returncode == 0
    )


def test_crate_that_does_not_build_is_one_failed_test(tmp_path: Path) -> None:
    require_program("cargo")
    write_files(tmp_path / "base", {**PROJECT, "src/lib.rs": SUMS.replace("add(a", "sum(a")})
    status, output, base = run_tests(tmp_path / "base", "cargo test --offline --lib")
    assert status == 101
    assert base is not None, output
    assert base.outcomes == {"sums": "failed"}
    assert list(base.unloaded) == ["sums"]
    assert is_fixable_by_code(base.unloaded["sums"]), "a task may be to fix it"
    write_files(tmp_path / "mended", {**PROJECT, "src/lib.rs": FIXED})
    fixed = run_tests(tmp_path / "mended", "cargo test --offline --lib")[2]
    assert compare_results(base, fixed).fixed == 1


def test_harness_without_logfile_option_is_parsed_from_its_output(tmp_path: Path) -> None:
    """Rust has deprecated `--logfile`, so this test renames the option in the binary."""
    require_program("cargo")
    write_files(tmp_path, {"Cargo.toml": MANIFEST, "src/lib.rs": SUMS})
    assert run_shell(tmp_path, "cargo test --offline --no-run --lib").returncode == 0
    outputs = (tmp_path / "target").rglob("sums-*")
    (built,) = (path for path in outputs if path.is_file() and not path.suffix)
    built.write_bytes(built.read_bytes().replace(b"logfile", b"logfilm") + b"the crate's logfile")
    environ = {**os.environ, "EXAM_REPORT": str(tmp_path / "told"), "EXAM_CARGO": "NO_RUNNER"}
    completed = run_shell(
        tmp_path, f"sh {RUNNER} {built} -q", {**environ, "CARGO_PKG_NAME": "sums"}
    )
    assert completed.returncode == 101, completed.stdout
    lines = (tmp_path / "told").read_text().splitlines()
    assert sorted((record["test"], record["result"]) for record in map(json.loads, lines)) == [
        ("sums tests::adds", "failed"),
        ("sums tests::later", "skipped"),
    ]


def test_project_runner_setting_is_kept(tmp_path: Path) -> None:
    require_program("cargo")
    config = '[target."cfg(unix)"]\nrunner = "env CALLED=1"\n'
    write_files(tmp_path / "own", {**PROJECT, ".cargo/config.toml": config})
    source = 'fn main() {\n    println!("{:?}", std::env::var("CALLED"));\n}\n'
    (tmp_path / "own/src/main.rs").write_text(source)
    assert 'Ok("1")' in run_tests(tmp_path / "own", "cargo run --offline -q")[1]


def test_nextest_runs_the_canary_tests(tmp_path: Path) -> None:
    require_program("cargo")
    require_program("cargo-nextest")
    write_files(tmp_path / "base", {"Cargo.toml": MANIFEST, "src/lib.rs": SUMS})
    status, output, base = run_tests(tmp_path / "base", "cargo nextest run --offline")
    assert status == 100
    assert base is not None, output
    assert (base.canaries_ok, base.outcomes) == (True, {"sums tests::adds": "failed"})
    assert "left: -1" in base.messages["sums tests::adds"]
    files = {"src/lib.rs": SUMS.replace('#[ignore = "not yet"]', "")}
    alone = rerun_tests(
        tmp_path / "base", files, "cargo nextest run --offline", "sums tests::later"
    )
    assert (alone.canaries_ok, alone.outcomes) == (True, {"sums tests::later": "passed"})
