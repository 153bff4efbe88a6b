"""A detected command still tests the other packages of a workspace after one has failed."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
from tests.support.testrunner.toolchains import HOME, run_shell, write_files

from waggle.testrunner.discovery.detect import find_test_command

NODE_PROGRAMS = Path(__file__).parents[1] / "runners" / "node" / "node_modules" / ".bin"


def make_workspace(manager: str, script: str | None = None) -> dict[str, str]:
    """Return a workspace in which `b` depends on `a`, whose tests fail."""
    root = {"name": "root", "workspaces": ["libs/*"], "scripts": {"test": script} if script else {}}
    version = "workspace:*" if manager == "pnpm" else "*"
    second = {"name": "b", "scripts": {"test": "touch ../../ran"}, "dependencies": {"a": version}}
    first = {"name": "a", "scripts": {"test": f"{manager} run unit", "unit": "exit 1"}}
    lock = {"pnpm-workspace.yaml": "packages:\n  - 'libs/*'\n", "pnpm-lock.yaml": ""}
    return {
        "package.json": json.dumps(
            root if manager == "pnpm" else {**root, "packageManager": "npm@10.0.0"}
        ),
        "libs/a/package.json": json.dumps(first),
        "libs/b/package.json": json.dumps(second),
        "turbo.json": json.dumps({"tasks": {"test": {"dependsOn": ["^test"]}}}),
        **(lock if manager == "pnpm" else {}),
    }


CRATE = '[package]\nname = "{}"\nversion = "0.1.0"\n'
WORKSPACES = {
    "npm": make_workspace("npm"),
    "pnpm": make_workspace("pnpm"),
    "pnpm in a script": make_workspace("pnpm", "pnpm -r test"),
    "turbo": make_workspace("npm", "turbo run test"),
    "cargo": {
        "Cargo.toml": '[workspace]\nmembers = ["a", "b"]\n',
        "a/Cargo.toml": CRATE.format("a"),
        "a/src/lib.rs": "#[test] fn fails() { panic!() }\n",
        "b/Cargo.toml": CRATE.format("b"),
        "b/src/lib.rs": '#[test] fn runs() { std::fs::write("../ran", "").unwrap() }\n',
    },
}


@pytest.mark.parametrize("name", WORKSPACES)
def test_failure_in_one_package_hides_no_other(name: str, tmp_path: Path) -> None:
    write_files(tmp_path, WORKSPACES[name])
    path = f"{NODE_PROGRAMS}{os.pathsep}{os.environ['PATH']}"
    environ = {**os.environ, "HOME": HOME, "PATH": path, "TURBO_TELEMETRY_DISABLED": "1"}
    detected = find_test_command(str(tmp_path), environ)
    assert detected is not None
    completed = run_shell(tmp_path, detected.command, environ)
    assert completed.returncode != 0, completed.stdout
    assert (tmp_path / "ran").exists(), completed.stdout
