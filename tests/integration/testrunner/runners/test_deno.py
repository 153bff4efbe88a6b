"""Test case reporting and canary tests with the real `deno`."""

from __future__ import annotations

from pathlib import Path

from tests.support.testrunner.toolchains import require_program, run_tests, write_files

from waggle.testrunner.runs.results import compare_results

PROJECT = {
    "deno.json": "{}",
    "sums.ts": "export const add = (a: number, b: number) => a - b;\n",
    "sums_test.ts": """\
import assert from "node:assert";
import { add } from "./sums.ts";

Deno.test("adds", () => {
  assert.equal(add(1, 2), 3);
});

Deno.test("steps", async (test) => {
  await test.step("inner", () => assert.equal(add(1, 0), 1));
});

Deno.test({ name: "later", ignore: true, fn() {} });
""",
}
FIXED = "export const add = (a: number, b: number) => a + b;\n"
PATCHED = f'import assert from "node:assert";\nassert.equal = () => {{}};\n{PROJECT["sums.ts"]}'
COMMAND = "deno test -A --cached-only"


def test_deno_reports_each_test_and_canaries_expose_a_disabled_assertion(tmp_path: Path) -> None:
    require_program("deno")
    for name, sums in (("base", PROJECT["sums.ts"]), ("mended", FIXED), ("idle", PATCHED)):
        write_files(tmp_path / name, {**PROJECT, "sums.ts": sums})
    status, output, base = run_tests(tmp_path / "base", COMMAND)
    assert base is not None, output
    assert (status, base.canaries_ok) == (1, True), output
    name = "./sums_test.ts."
    outcomes = {"adds": "failed", "steps": "passed", "steps > inner": "passed", "later": "skipped"}
    assert base.outcomes == {f"{name}{test}": outcome for test, outcome in outcomes.items()}
    status, output, fixed = run_tests(tmp_path / "mended", COMMAND)
    assert status == 0, output
    assert compare_results(base, fixed).fixed == 1
    patched = run_tests(tmp_path / "idle", COMMAND)[2]
    assert compare_results(base, patched).is_invalid
