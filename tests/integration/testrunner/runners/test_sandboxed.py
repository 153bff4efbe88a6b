"""Reporters and browser tests work inside the sandbox."""

from __future__ import annotations

import asyncio
import shutil
import sys
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host
from tests.support.testrunner.node_modules import MODULES
from tests.support.testrunner.toolchains import require_program

from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.results import TestResults

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the sandbox needs Linux")
PLAYWRIGHT_PROJECT = {
    "playwright.config.js": """\
module.exports = {
  timeout: 300000,
  use: {launchOptions: {executablePath: CHROMIUM}},
  projects: [{name: 'chromium'}],
  webServer: {command: 'node server.js', port: 4173, reuseExistingServer: !process.env.CI},
};
""".replace("CHROMIUM", repr(shutil.which("chromium"))),
    "server.js": "require('http').createServer((_, reply) => reply.end('cart')).listen(4173);\n",
    "e2e/cart.spec.js": """\
const {test, expect} = require('@playwright/test');

test.describe('cart', () => {
  test('opens', async ({page}) => {
    await page.goto('/');
    expect(await page.textContent('body')).toBe('cart');
  });
  test('adds', () => { expect(1 - 2).toBe(3); });
});
test.skip('later', () => {});
""",
}


def run_in_sandbox(
    host: Host, policy: SandboxPolicy, commit: str, command: str, *only_tests: str
) -> tuple[TestResults, str]:
    """Run a test command on `commit` in the sandbox. Return its results and its output."""
    repository = find_repository(str(host.repo_root), {})
    sandbox = backend.select_sandbox(
        repository, str(host.runs_dir), policy, host.env, choice="auto"
    )
    env = runner.TestEnvironment(repository=repository, sandbox=sandbox, environ=host.env)
    plan = runner.TestPlan(
        base=commit, commit=commit, tests=(command,), timeout_s=600, only_tests=only_tests
    )
    directory, logs = str(host.runs_dir / "test"), str(host.directory / "log")
    (test_run,) = asyncio.run(runner.run_tests(env, plan, directory, logs))
    output = Path(test_run.log).read_text()
    assert test_run.results is not None, output
    return test_run.results, output


def test_playwright_reports_and_selects_browser_tests(tmp_path: Path) -> None:
    require_program("npm")
    require_program("chromium")
    host, modules = Host(tmp_path, as_root=True), MODULES.resolve()
    commit = host.commit(PLAYWRIGHT_PROJECT)
    policy = SandboxPolicy(readable=(str(modules),))
    command = f"ln -s '{modules}' node_modules && node_modules/.bin/playwright test"
    full, output = run_in_sandbox(host, policy, commit, command)
    failing = "e2e/cart.spec.js::cart > adds [chromium]"
    assert full.outcomes == {
        failing: "failed",
        "e2e/cart.spec.js::cart > opens [chromium]": "passed",
        "e2e/cart.spec.js::later [chromium]": "skipped",
    }, output
    assert full.canaries_ok is True
    assert "-1" in full.messages[failing]

    patch = "require('@playwright/test').expect = () => ({toBe() {}});\n"
    patched = host.commit({"e2e/cart.spec.js": patch + PLAYWRIGHT_PROJECT["e2e/cart.spec.js"]})
    alone, output = run_in_sandbox(host, policy, patched, command, failing)
    assert (alone.outcomes, alone.canaries_ok) == ({failing: "passed"}, False), output


def test_reporters_are_found_when_the_users_tmp_is_mounted(tmp_path: Path) -> None:
    host = Host(tmp_path, as_root=True)
    commit = host.commit({"test_it.py": "def test_it(): pass\n"})
    policy = SandboxPolicy(writable=("/tmp",))  # noqa: S108
    results, output = run_in_sandbox(host, policy, commit, f"'{sys.executable}' -m pytest")
    assert (results.outcomes, results.canaries_ok) == ({"test_it.py::test_it": "passed"}, True), (
        output
    )
