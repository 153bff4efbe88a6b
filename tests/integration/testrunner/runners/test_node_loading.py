"""A JavaScript test file loads, or fails to, exactly as it does without waggle's reporters."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from tests.support.testrunner.node_modules import MODULES
from tests.support.testrunner.toolchains import require_program, run_shell, run_tests, write_files

NODE_VERSIONS = (20, 22, 24, 26)
"""Each major version of Node loads test files differently. CI installs them as `node20` etc."""

TEST = "import test from 'node:test';\n"
PRELOADS = {
    "import.mjs": "await new Promise(resolve => setTimeout(resolve, 50));\nglobalThis.price = 1;",
    "register.mjs": "await import('./import.mjs');\n"
    "(await import('node:module')).register('./loader.mjs', import.meta.url);",
    "loader.mjs": """
export async function load(url, context, next) {
  const loaded = await next(url, context);
  if (!url.endsWith('.test.mjs')) return loaded;
  return {...loaded, source: `var price = 1; ${loaded.source}`};
}""",
    "require.cjs": "globalThis.price = 1;\nrequire.extensions['.old'] = require.extensions['.js'];",
}
COMMANDS = {
    "tsx": ("node_modules/.bin/tsx --import ./import.mjs --test", "mts"),
    "tsx with CommonJS": ("node_modules/.bin/tsx --require ./require.cjs --test", "ts"),
    "import": ("node --import ./import.mjs --test", "mjs"),
    "import before CommonJS": ("node --import=./import.mjs --test", "cjs"),
    "NODE_OPTIONS": ('NODE_OPTIONS="$NODE_OPTIONS --import ./register.mjs" node --test', "mjs"),
    "loader": ("node --loader ./loader.mjs --test", "mjs"),
    "require": ("node --require ./require.cjs --test", "js"),
    "require hook": ("node --require ./require.cjs --test", "old"),
}
"""Commands that define `price` before a test file loads, each with the suffix of its files."""


@pytest.fixture(params=NODE_VERSIONS)
def search_path(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """Return a PATH on which `node` has one of the versions."""
    require_program(f"node{request.param}")
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / "node").symlink_to(shutil.which(f"node{request.param}") or "")
    return f"{programs}{os.pathsep}{os.environ['PATH']}"


def write_project(tmp_path: Path, files: dict[str, str]) -> Path:
    tree = tmp_path / "tree"
    write_files(tree, {"package.json": "{}", **files})
    (tree / "node_modules").symlink_to(MODULES)
    return tree


@pytest.mark.parametrize("case", COMMANDS)
def test_file_loads_after_the_preloads_and_fails_if_it_throws(
    tmp_path: Path, search_path: str, case: str
) -> None:
    command, suffix = COMMANDS[case]
    head = "const test = require('node:test');\n" if suffix in {"cjs", "old"} else TEST
    head += "const total: number = price;\n" if "ts" in suffix else "const total = price;\n"
    sums, throws = f"sums.test.{suffix}", f"throws.test.{suffix}"
    files = {
        sums: head + "test('holds', () => {});\ntest('breaks', () => { throw total; });",
        throws: head + "test('early', () => {});\nthrow new Error('no database');",
    }
    tree = write_project(tmp_path, PRELOADS | files)
    _, output, results = run_tests(tree, f"{command} {sums} {throws}", PATH=search_path)
    assert results is not None, output
    assert results.outcomes.get(f"{sums}::holds") == "passed", output
    assert results.failing == (f"{sums}::breaks", throws), output
    assert results.canaries_ok, output


def test_file_that_runs_directly_loads_after_the_preloads(tmp_path: Path, search_path: str) -> None:
    files = {"sums.test.mts": TEST + "const total: number = price;\ntest('holds', () => {});"}
    command = "node_modules/.bin/tsx --import ./import.mjs sums.test.mts"
    tree = write_project(tmp_path, PRELOADS | files)
    status, output, results = run_tests(tree, command, PATH=search_path)
    assert results is not None, output
    assert (status, results.tests, results.canaries_ok) == (0, 1, True), output


def test_load_error_fails_a_file_even_if_it_is_swallowed(tmp_path: Path, search_path: str) -> None:
    throws = "process.on('uncaughtException', () => {});\nthrow new Error('no database');"
    files = {"a.test.mjs": TEST + throws, "b.test.cjs": "require('node:test');\n" + throws}
    tree = write_project(tmp_path, files)
    status, output, results = run_tests(tree, f"node --test {' '.join(files)}", PATH=search_path)
    assert results is not None, output
    assert (status, results.failing) == (1, tuple(files)), output


@pytest.mark.parametrize(
    ("command", "is_allowed"),
    [
        ("jest", False),
        ("vitest run --globals", False),
        ("vitest run --globals --passWithNoTests", True),
    ],
)
def test_canaries_do_not_hide_that_a_file_has_no_tests(
    tmp_path: Path, command: str, *, is_allowed: bool
) -> None:
    require_program("npm")
    files = {
        "a.test.js": "test('holds', () => {});",
        "empty.test.js": "for (const name of []) test(name, () => {});",
    }
    tree = write_project(tmp_path, files)
    status, output, results = run_tests(tree, f"node_modules/.bin/{command}")
    assert results is not None, output
    assert (status, results.failing) == ((0, ()) if is_allowed else (1, ("empty.test.js",))), output
    assert run_shell(tree, f"node_modules/.bin/{command}").returncode == status
