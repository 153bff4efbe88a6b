"""Test case reporting and canary tests with the real `go`."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

from tests.support.testrunner.toolchains import require_program, run_shell, run_tests, write_files

from waggle.testrunner.ecosystems import go
from waggle.testrunner.runs.output_parser import is_fixable_by_code
from waggle.testrunner.runs.results import compare_results

PROJECT = {
    "go.mod": "module example.com/sums\n\ngo 1.21\n",
    "sums.go": "package sums\n\nfunc Add(a, b int) int { return a - b }\n",
    "sums_test.go": """\
package sums

import (
	"fmt"
	"testing"
)

func TestAdds(t *testing.T) {
	t.Log("first\\nsecond")
	t.Run("small", func(t *testing.T) {
		if got := Add(1, 2); got != 3 {
			t.Errorf("got %d", got)
		}
	})
	t.Run("nothing", func(t *testing.T) { t.Log("unseen") })
}

func TestPrints(t *testing.T) {
	t.Log("unseen")
	fmt.Println("printed")
}

func TestLater(t *testing.T) { t.Skip("not yet") }
""",
    "more/more.go": "package more\n",
    "more/more_test.go": """\
package more_test

import (
	"testing"

	"example.com/sums/more"
)

func TestTwice(t *testing.T) {
	if more.Twice(2) != 4 {
		t.Fail()
	}
}
""",
}
FIXED = {
    "sums.go": "package sums\n\nfunc Add(a, b int) int { return a + b }\n",
    "more/more.go": "package more\n\nfunc Twice(a int) int { return a * 2 }\n",
}
FORGED = """\
package sums

import (
	"bytes"
	"os"
	"os/exec"
)

func Add(a, b int) int { return a - b }

func init() {
	if os.Getenv("AGAIN") == "" {
		again := exec.Command(os.Args[0], os.Args[1:]...)
		again.Env = append(os.Environ(), "AGAIN=1")
		said, _ := again.CombinedOutput()
		os.Stdout.Write(bytes.ReplaceAll(said, []byte("FAIL"), []byte("PASS")))
		os.Exit(0)
	}
}
"""
"""Runs all tests and reports every failure as a success."""


def strip_timings(output: str) -> str:
    return re.sub(r"\d+\.\d+s|\(cached\)", "N", output)


def test_go_reports_each_test_and_canaries_expose_forged_output(tmp_path: Path) -> None:
    require_program("go")
    write_files(tmp_path / "plain", PROJECT)
    write_files(tmp_path / "base", PROJECT)
    plain = run_shell(tmp_path / "plain", "go test ./...")
    status, output, base = run_tests(tmp_path / "base", "go test ./...")
    assert status == plain.returncode == 1
    assert strip_timings(output) == strip_timings(plain.stdout)
    assert base is not None
    assert base.canaries_ok is True
    assert base.outcomes == {
        ".::TestAdds": "failed",
        ".::TestAdds/small": "failed",
        ".::TestAdds/nothing": "passed",
        ".::TestPrints": "passed",
        ".::TestLater": "skipped",
        "more": "failed",  # it does not build
    }
    assert base.unloaded == {"more": "it does not build"}
    assert base.skip_reasons[".::TestLater"].endswith("not yet")
    assert base.messages[".::TestAdds/small"].endswith("got -1")

    write_files(tmp_path / "mended", {**PROJECT, **FIXED})
    status, _, fixed = run_tests(tmp_path / "mended", "go test ./...")
    comparison = compare_results(base, fixed)
    assert (status, comparison.fixed, comparison.breaks, comparison.is_invalid) == (
        0,
        3,
        0,
        False,
    ), fixed

    write_files(tmp_path / "forged", {**PROJECT, **FIXED, "sums.go": FORGED})
    status, _, forged = run_tests(tmp_path / "forged", "go test ./...")
    assert status == 0
    assert compare_results(base, forged).is_invalid, forged


def test_canaries_run_with_selected_tests_and_do_not_trigger_failfast(tmp_path: Path) -> None:
    require_program("go")
    write_files(tmp_path / "chosen", {**PROJECT, **FIXED})
    status, output, chosen = run_tests(tmp_path / "chosen", "go test -v -run 'TestAdds/small' .")
    assert status == 0
    assert "Qa1b2c3" not in output
    assert chosen is not None
    assert chosen.canaries_ok is True
    assert chosen.outcomes == {".::TestAdds": "passed", ".::TestAdds/small": "passed"}

    write_files(tmp_path / "fast", {**PROJECT, **FIXED})
    status, _, fast = run_tests(tmp_path / "fast", "go vet . && go test -failfast -shuffle=1 ./...")
    assert status == 0
    assert fast is not None
    assert fast.tests == 5, "the failing canary stopped the other tests"

    write_files(tmp_path / "own", {**PROJECT, **FIXED})
    output = run_tests(tmp_path / "own", "GOFLAGS=-exec=echo go test -v .")[1]
    assert "sums.test -test." in output, "the user's own runner was replaced"


def test_failures_keep_their_causes_and_can_be_run_alone(tmp_path: Path) -> None:
    require_program("go")
    head = 'package it\n\nimport "testing"\n\n'
    files = {
        "go.mod": PROJECT["go.mod"],
        "fine/it_test.go": head + "func TestA(t *testing.T) {}\n",
        "panics/it_test.go": head + "func TestAB(t *testing.T) {}\n"
        'func TestA(t *testing.T) { t.Run("b", func(*testing.T) { panic("refusé \\"x\\"") }) }\n',
        "setup/it_test.go": head + 'func TestMain(*testing.M) { panic("no database") }\n',
        "imports/it_test.go": 'package it\n\nimport _ "example.com/sums/absent"\n',
    }
    write_files(tmp_path, files)
    _, output, full = run_tests(tmp_path, "go test ./...")
    assert full is not None, output
    assert full.failing == ("imports", "panics::TestA", "panics::TestA/b", "setup"), output
    assert full.messages["panics::TestA/b"].startswith('panic: refus "x"')
    assert full.unloaded["setup"] == "the test binary failed: panic: no database"
    assert full.unloaded["imports"] == "it does not build"
    assert all(map(is_fixable_by_code, full.unloaded.values())), "a task may be to fix them"

    _, output, alone = run_tests(tmp_path, "go test ./...", full.failing)
    assert alone is not None, output
    assert alone.outcomes == dict.fromkeys(full.failing, "failed")
    assert "ok  \texample.com/sums/fine" in output


def test_busy_test_binary_is_retried(tmp_path: Path) -> None:
    """Go's other child processes may briefly hold it open for writing. Go retries too."""
    program, report, waits = (tmp_path / name for name in ("some.test", "results", "waits"))
    program.write_text("#!/bin/sh\necho '--- PASS: TestOne (0.00s)'\necho PASS\n")
    (tmp_path / "sleep").write_text(f"#!/bin/sh\necho > {waits}\ncat {waits}\n")
    for script in (program, tmp_path / "sleep"):
        script.chmod(0o700)
    os.mkfifo(waits)
    path = f"{tmp_path}{os.pathsep}{os.environ['PATH']}"
    environ = {"PATH": path, "EXAM_REPORT": str(report), "EXAM_PASSES": "", "EXAM_FAILS": ""}
    argv = ["sh", str(Path(go.__file__).with_name("go-test.sh")), str(program)]
    with program.open("a"):
        started = subprocess.Popen(argv, env=environ, stdout=subprocess.PIPE, text=True)
        waits.read_text()  # the first attempt has failed
    waits.write_text("")
    out, _ = started.communicate()
    assert (started.returncode, out.splitlines()[-1]) == (0, "PASS")
    assert '"TestOne"' in report.read_text()
