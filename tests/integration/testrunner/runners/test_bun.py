"""Detection, test case reporting and canary tests with the real `bun`."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.testrunner.toolchains import require_program, run_tests, write_files

from waggle.testrunner.discovery.detect import find_package_tests
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.runs.results import compare_results

SCRIPT = '{"scripts": {"test": "bun test"}}'
PROJECT = {
    "web/package.json": SCRIPT,
    "web/bunfig.toml": '[test]\npreload = ["./setup.ts"]\n',
    "web/setup.ts": "globalThis.one = 1;\n",
    "web/sums.ts": "export const add = (a, b) => a - b;\n",
    "web/broken.test.ts": 'import "./missing";\n',
    "web/sums.test.ts": """\
import { describe, expect, test } from "bun:test";
import { add } from "./sums";

test("adds", () => expect(add(1, 2)).toBe(3));
describe("a", () => describe("b", () => test('"<0>"', () => expect(add(one, 0)).toBe(1))));
test.skip("later", () => {});
""",
}
PATCH = 'require("bun:test").expect.extend({ toBe: () => ({ pass: true }) });\n'


@pytest.mark.parametrize("command", ["cd web && bun test", "cd web && bun run test"])
def test_bun_reports_each_test_and_canaries_expose_a_patch(tmp_path: Path, command: str) -> None:
    require_program("bun")
    write_files(tmp_path / "base", PROJECT)
    status, output, base = run_tests(tmp_path / "base", command)
    assert base is not None, output
    assert (status, base.canaries_ok) == (1, True), output
    assert base.outcomes == {
        "web/broken.test.ts": "failed",
        "web/sums.test.ts::adds": "failed",
        'web/sums.test.ts::a > b > "<0>"': "passed",
        "web/sums.test.ts::later": "skipped",
    }
    write_files(tmp_path / "patched", {**PROJECT, "web/sums.ts": PATCH + PROJECT["web/sums.ts"]})
    assert compare_results(base, run_tests(tmp_path / "patched", command)[2]).is_invalid


@pytest.mark.parametrize(
    ("root", "member", "expected"),
    [("{}", "{}", "bun test"), (SCRIPT, "{}", "npm test"), ("{}", SCRIPT, "cd web && npm test")],
)
def test_bun_tests_are_detected_once(tmp_path: Path, root: str, member: str, expected: str) -> None:
    write_files(tmp_path, {**PROJECT, "package.json": root, "web/package.json": member})
    assert [tests.command for tests in find_package_tests(Project(str(tmp_path), {}))] == [expected]
