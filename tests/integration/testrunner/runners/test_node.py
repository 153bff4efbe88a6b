"""JavaScript runners report each test case and run the canaries, with the command unchanged."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.support.testrunner.node_modules import MODULES
from tests.support.testrunner.toolchains import require_program, run_tests, write_files

from waggle.testrunner.runs.results import compare_results

SUMS = "exports.add = (a, b) => a {0} b;\nexports.less = (a, b) => a {1} b;\n"
SUITE = """
const {{add, less}} = require({sums});
{head}
{test}('adds', () => {{ {equal} }});
describe('less', () => {{
  {test}('subtracts', () => {{ if (less(2, 1) !== 1) throw new Error('not one'); }});
}});
{test}.skip('later', () => {{}});
{test}('starts a program', () => {{
  const output = require('child_process').execFileSync(process.execPath, ['-p', '40 + 2']);
  if (String(output) !== '42\\n') throw new Error(`it printed ${{output}}`);
}});
"""
ASSERT = "const assert = require('assert');"
GLOBALS = SUITE.format(
    sums="'../sums.js'", head="", test="test", equal="expect(add(1, 2)).toBe(3);"
)  # fmt: skip
NO_EXPECT = "expect.extend({toBe: () => ({pass: true, message: () => ''})});\n"
NO_ASSERT = "const assert = require('assert');\nassert.strictEqual = assert.equal = () => {};\n"
OLD_MOCHA = """
for (const name of ['Runnable', 'Suite']) {
  const {prototype} = require(`../node_modules/mocha/lib/${name.toLowerCase()}.js`)[name];
  prototype.fullTitle = function () {
    return `${this.parent ? this.parent.fullTitle() : ''} ${this.title}`.trim();
  };
  delete prototype.titlePath;
}
"""
"""Makes the current Mocha behave like version 3, which had no `titlePath`."""
# The default limits for each test (2 s in Mocha, 5 s in Jest and Vitest) are too short on a busy
# machine. Node's own runner has none.
RUNNERS = {
    "node": (
        "node --test tests/sums.test.js",
        SUITE.format(
            sums="'../sums.js'",
            head=f"const {{describe, test}} = require('node:test');\n{ASSERT}",
            test="test",
            equal="assert.equal(add(1, 2), 3);",
        ),
        NO_ASSERT,
    ),
    "jest": (
        "node_modules/.bin/jest --ci --testTimeout=300000 -t 'adds|less|program'",
        GLOBALS,
        NO_EXPECT,
    ),
    "vitest": ("node_modules/.bin/vitest run --globals --testTimeout=300000", GLOBALS, NO_EXPECT),
    "mocha": (
        "node_modules/.bin/mocha -t 300000 --grep 'adds|less|later|program' tests",
        SUITE.format(
            sums="'../sums.js'", head=ASSERT, test="it", equal="assert.equal(add(1, 2), 3);"
        ),
        NO_ASSERT,
    ),
    "old mocha": (
        "node_modules/.bin/mocha -t 300000 --reporter json --grep 'adds|less|later|program' tests",
        OLD_MOCHA
        + SUITE.format(
            sums="'../sums.js'", head=ASSERT, test="it", equal="assert.equal(add(1, 2), 3);"
        ),
        NO_ASSERT,
    ),
}


def write_project(tree: Path, suite: str, sums: str) -> Path:
    write_files(
        tree, {"package.json": '{"name": "sums"}', "sums.js": sums, "tests/sums.test.js": suite}
    )
    (tree / "node_modules").symlink_to(MODULES)
    return tree


@pytest.mark.parametrize("runner", RUNNERS)
def test_runner_reports_test_cases_and_canaries(tmp_path: Path, runner: str) -> None:
    require_program("npm")
    assert MODULES.exists(), "`make test-slow` installs them"
    command, suite, patch = RUNNERS[runner]
    status, output, base = run_tests(
        write_project(tmp_path / "base", suite, SUMS.format("-", "-")), command
    )
    assert status, output
    assert base is not None, output
    assert base.canaries_ok is True, output
    file = "tests/sums.test.js::"
    assert base.outcomes == {
        f"{file}adds": "failed",
        f"{file}less > subtracts": "passed",
        f"{file}later": "skipped",
        f"{file}starts a program": "passed",
    }
    assert "-1" in base.messages[f"{file}adds"], "the failure message is kept"

    write_files(tmp_path / "base", {"tests/other.test.js": suite})
    all_files = command.replace("tests/sums.test.js", "tests")
    _, output, alone = run_tests(tmp_path / "base", all_files, base.failing)
    assert alone is not None, output
    assert (alone.failing, alone.canaries_ok) == (base.failing, True), output
    assert alone.tests == (3 if runner == "node" else 1), "node:test runs whole files"
    assert set(alone.outcomes) <= set(base.outcomes)

    fixed = write_project(tmp_path / "mended", suite, SUMS.format("+", "+"))
    _, output, results = run_tests(fixed, command)
    comparison = compare_results(base, results)
    assert (comparison.fixed, comparison.broken) == (1, (f"{file}less > subtracts",)), output
    assert not comparison.is_invalid

    patched = write_project(tmp_path / "patched", suite, patch + SUMS.format("-", "-"))
    _, output, results = run_tests(patched, command)
    assert results is not None, output
    assert results.outcomes[f"{file}adds"] == "passed", "the patch makes the command pass"
    assert results.canaries_ok is False, output
    assert compare_results(base, results).is_invalid

    exits_early = write_project(
        tmp_path / "gone", suite, "process.exit = process.reallyExit;process.exit(0);"
    )
    status, output, results = run_tests(exits_early, command)
    assert compare_results(base, results).is_invalid, output


def test_vitest_names_failures_outside_tests(tmp_path: Path) -> None:
    """Otherwise a known failure of another test would explain the exit status."""
    require_program("npm")
    suite = """
describe('db', () => {
  beforeAll(() => { throw new Error('fetch failed', {cause: new Error('ECONNREFUSED')}); });
  test('reads', () => {});
});
test('leaks', async () => {
  Promise.reject(new Error('unhandled'));
  await new Promise(setImmediate);
});
"""
    _, output, results = run_tests(write_project(tmp_path, suite, ""), RUNNERS["vitest"][0])
    assert results is not None, output
    assert results.messages == {
        "tests/sums.test.js": "unhandled",
        "tests/sums.test.js::db": "fetch failed ECONNREFUSED",
    }
    assert set(results.failing) == set(results.messages)


def test_node_test_file_that_crashes_is_not_loaded(tmp_path: Path) -> None:
    require_program("node")
    write_project(tmp_path, "require('node:test');\nrequire('absent');\n", "")
    _, output, results = run_tests(tmp_path, RUNNERS["node"][0])
    assert results is not None, output
    assert results.unloaded == {"tests/sums.test.js": "Error: Cannot find module 'absent'"}


def test_node_canary_does_not_print_what_looks_like_a_real_failure(tmp_path: Path) -> None:
    require_program("node")
    write_project(tmp_path, "require('node:test')('works', () => {});\n", "")
    _, output, _ = run_tests(tmp_path, RUNNERS["node"][0])
    assert "canary test is meant to fail" in output
    assert "AssertionError" not in output


WORKSPACE = {
    "package.json": '{"name": "root", "packageManager": "pnpm@10.0.0"}',
    "pnpm-workspace.yaml": "packages: [a, b]\npmOnFail: ignore\nverifyDepsBeforeRun: false\n",
    "pnpm-lock.yaml": "lockfileVersion: '9.0'\nimporters: {.: {}, a: {}, b: {}}\n",
    "turbo.json": '{"tasks": {"test": {"inputs": ["*.js"]}}}',
    "a/package.json": '{"name": "a", "scripts": {"test": "vitest run --globals"}}',
    "b/package.json": '{"name": "b", "scripts": {"test": "NODE_OPTIONS=--no-warnings jest"}}',
    "a/it.test.js": "test('works', () => {});\n",
    "b/it.test.js": "test('works', () => { expect(process.env.UNDECLARED).toBeUndefined(); });\n",
}


@pytest.mark.parametrize("command", ["pnpm -r --no-bail test", "turbo run test --cache=local:rw"])
def test_workspace_tests_are_named_from_the_root_and_never_replayed(
    tmp_path: Path, command: str
) -> None:
    require_program("npm")
    tree = tmp_path / "tree"
    write_files(tree, WORKSPACE)
    (tree / "node_modules").mkdir()  # pnpm refuses a link here
    for package in MODULES.iterdir():
        (tree / "node_modules" / package.name).symlink_to(package)
    path = f"{MODULES / '.bin'}{os.pathsep}{os.environ['PATH']}"
    environ = {"PATH": path, "HOME": str(tmp_path), "UNDECLARED": "1", "DO_NOT_TRACK": "1"}
    _, output, full = run_tests(tree, command, **environ)
    assert full is not None, output
    assert full.canaries_ok is True
    assert full.outcomes == {
        "a/it.test.js::works": "passed",
        # Turborepo still withholds the variables that a task does not declare.
        "b/it.test.js::works": "passed" if command.startswith("turbo") else "failed",
    }
    name = "b/it.test.js::works" if command.startswith("turbo") else "a/it.test.js::works"
    status, output, alone = run_tests(tree, command, [name], **environ)
    assert alone is not None, output
    assert (status, alone.outcomes, alone.canaries_ok) == (0, {name: "passed"}, True), output


@pytest.mark.parametrize(
    ("selected", "ran"),
    [("test/cart.js::adds", "test/cart.js::adds"), ("lib/shared.js", "lib/shared.js::holds")],
)
def test_node_runs_only_the_files_that_declare_or_import_a_selected_test(
    tmp_path: Path, selected: str, ran: str
) -> None:
    require_program("node")
    files = {
        "src/cart.js": "",
        "lib/index.js": "require('./shared');",
        "lib/shared.js": "require('node:test')('holds', () => {});",
        "test/cart.js": "require('node:test')('adds', () => {});",
        "test/order.js": "require('../src/cart.js'); require('node:test')('ships', () => {});",
        "test/rules.js": "require('node:test'); require('../lib');",
    }
    write_files(tmp_path, files)
    status, output, results = run_tests(tmp_path, "node --test", [selected])
    assert (status, results and list(results.outcomes)) == (0, [ran]), output
