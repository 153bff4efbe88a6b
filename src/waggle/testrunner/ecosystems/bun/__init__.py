"""Bun's built-in test runner. The Node ecosystem knows its files, packages and scripts."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Iterable, Mapping

from waggle.testrunner.ecosystems.base import (
    Ecosystem,
    OutputPatterns,
    TestCommand,
    format_first_path_and_count,
)
from waggle.testrunner.ecosystems.check_tools import RunnerTool
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.project_files import SOURCES_MAX, Project
from waggle.testrunner.ecosystems.readers.package_scripts import read_scripts
from waggle.testrunner.ecosystems.reporter_env import ReporterEnv

_TEST_FILE = re.compile(r"[._](?:test|spec)\.[cm]?[jt]sx?$")
_RUNNER_IMPORT = re.compile(r"""["']bun:test["']""")
_CANARIES = """\
import { afterAll, expect } from "bun:test";
import fs from "node:fs";

// Tests may replace the environment and the file functions.
const { appendFileSync } = fs;
const { stringify } = JSON;
const { EXAM_REPORT, EXAM_PASSES, EXAM_FAILS, EXAM_BUN_LOADED } = process.env;

appendFileSync(EXAM_BUN_LOADED, "");

function report(test, assertion, ifItHolds, ifItThrows) {
  let result = ifItHolds;
  try {
    assertion();
  } catch {
    result = ifItThrows;
  }
  if (test) appendFileSync(EXAM_REPORT, `${stringify({ test, result })}\\n`);
}

afterAll(() => {
  for (const matcher of ["toBe", "toEqual", "toStrictEqual"]) {
    report(EXAM_PASSES, () => expect(1 + 1)[matcher](2), "passed", "failed");
    report(EXAM_FAILS, () => expect(1 + 1)[matcher](3), "xpassed", "xfailed");
  }
});
"""
"""All test files share one process, so one check after the last of them sees every patch."""


def _list_tests(paths: Iterable[str], read: Callable[[str], str | None]) -> list[str]:
    tests = list(filter(_TEST_FILE.search, paths))[:SOURCES_MAX]
    return [path for path in tests if _RUNNER_IMPORT.search(read(path) or "")]


class _Bun(Ecosystem):
    name = "bun"
    test_globs = ("**/*_spec.[jt]s", "**/*_spec.[jt]sx")
    driver_globs = ("**/bunfig.toml",)
    ci_patterns = CiPatterns(
        setup_actions=("oven-sh/setup-bun",), installs=("bun (?:ci|install|i)",)
    )
    tools = (RunnerTool("bun test", reaches=lambda *_: True),)
    helper_config_pattern = r"bunfig\.toml"
    markers = ("package.json",)

    def find_test_command(self, project: Project) -> TestCommand | None:
        """Return `bun test` if it has tests outside the packages that have a test script."""
        scripted = []
        for path in project.files:
            if os.path.basename(path) == "package.json":
                script = read_scripts(project.read_text(path)).get("test")
                if script and "no test specified" not in script:
                    scripted.append(path.removesuffix("package.json"))
        paths = (path for path in project.files if not path.startswith(tuple(scripted)))
        tests = _list_tests(paths, project.read_text)
        if not tests:
            return None
        return TestCommand(
            command="bun test",
            reason=f"{format_first_path_and_count(tests)}, using bun:test",
            combinable=project.is_program_installed("bun"),
        )

    find_fallback_test_command = find_test_command
    output_patterns = OutputPatterns(
        passed=r"^ +[1-9]\d* pass$",
        unloaded=r"^# Unhandled error between tests",
        needs_code=r"Export named '\w+' not found",
    )

    def install_reporters(self, reporter_env: ReporterEnv, environ: Mapping[str, str]) -> None:
        is_installed = shutil.which("bun", path=environ.get("PATH"))
        if is_installed and _list_tests(reporter_env.files, reporter_env.read_text):
            reporter_env.write_to_report_dir("bun-canaries.mjs", _CANARIES)
            wrapper = os.path.join(os.path.dirname(__file__), "bun.sh")
            reporter_env.install_wrapper(environ, wrapper, "bun")


BUN = _Bun()
