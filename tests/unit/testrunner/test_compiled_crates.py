"""Compiled crates are found in both layouts of Cargo's output. CI has a real Cargo for only one."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.testrunner.toolchains import write_files

from waggle.testrunner.ecosystems.packages.compiled import iter_compiled_crates

SOURCES = "vendor/dep/src/lib.rs:\n"
WATCHED = "cargo:rerun-if-changed=/usr/include/dep.h\n"
LAYOUTS = {
    "1.95": {
        ".fingerprint/dep-a1/lib-dep": "",
        "deps/dep-a1.d": SOURCES,
        ".fingerprint/dep-b2/run-build-script-build-script-build": "",
        "build/dep-b2/output": WATCHED,
        "build/dep-b2/out/native.d": "not from rustc",
        ".fingerprint/dep-c3/test-lib-dep": "",
        "deps/dep-c3.d": SOURCES,
    },
    "1.100": {
        "build/dep/a1/fingerprint/lib-dep": "",
        "build/dep/a1/out/dep-a1.d": SOURCES,
        "build/dep/b2/fingerprint/run-build-script-build-script-build": "",
        "build/dep/b2/run/stdout": WATCHED,
        "build/dep/b2/out/native.d": "not from rustc",
        "build/dep/c3/fingerprint/test-lib-dep": "",
        "build/dep/c3/out/dep-c3.d": SOURCES,
    },
}
"""A library, the run of its build script and its tests, by the version of Cargo."""


def read_if_present(path):
    return Path(path).read_text() if Path(path).is_file() else ""


@pytest.mark.parametrize("version", LAYOUTS)
@pytest.mark.parametrize("profile", ["debug", "x86_64-unknown-linux-gnu/release"])
def test_a_crate_has_its_inputs_and_all_outputs_but_its_tests(tmp_path, version, profile):
    target = tmp_path / "target"
    write_files(target / profile, LAYOUTS[version])
    write_files(tmp_path, {"vendor/dep/Cargo.toml": '[package]\nname = "dep"\n'})
    (crate,) = iter_compiled_crates(str(target), str(target), read_if_present)
    assert crate.inputs == {str(tmp_path / "vendor/dep"), "/usr/include/dep.h"}
    outputs = tuple(path.removeprefix(f"{profile}/") for path in crate.outputs)
    for path in LAYOUTS[version]:
        assert path.startswith(outputs) == ("c3" not in path), path
