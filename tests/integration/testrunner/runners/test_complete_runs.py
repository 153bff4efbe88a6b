"""With each real runner: no test can disturb its reporter, and a run that ends early is noticed.

Every project has the tests `first`, `middle` and `last`, and only the body of `middle` varies.
"""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from tests.support.testrunner.maven import POM, QUICK
from tests.support.testrunner.node_modules import MODULES
from tests.support.testrunner.toolchains import require_program, run_tests, write_files

from waggle.testrunner.runs.results import TestResults


@dataclass(frozen=True)
class Runner:
    program: str
    command: str
    files: dict[str, str]
    replace_globals: str
    """Replaces the environment, the directory, the clock and the file functions, if it can."""
    exit_early: str
    fail: str = ""
    bail_command: str = ""
    """The command that stops at the first failure."""
    survives_exit: bool = False
    """Whether it runs tests in workers, and itself fails the test or file that ends one."""
    environ: dict[str, str] = field(default_factory=dict)


PYTHON = f"'{sys.executable}' -m"
PYTHON_FILES = {
    "test_it.py": """\
import builtins, json, os, time, unittest

class Cases(unittest.TestCase):
    def test_1_first(self): pass
    def test_2_middle(self): BODY
    def test_3_last(self): pass
"""
}
PYTHON_GLOBALS = (
    "os.environ.clear(); os.environ['PYTEST_CURRENT_TEST'] = ''; os.chdir('/'); "
    "time.time = lambda: 0; os.open = os.write = json.dumps = None"
)


def make_python_runner(command: str, bail_option: str, **options) -> Runner:
    command = f"{PYTHON} {command}"
    bail_command = bail_option and f"{command} {bail_option}"
    return Runner(
        "sh", command, PYTHON_FILES, PYTHON_GLOBALS, "os._exit(0)", "self.fail()", bail_command,
        **options,
    )  # fmt: skip


JS_TESTS = "it('first', () => {});\nit('middle', async () => { BODY });\nit('last', () => {});\n"
JS_GLOBALS = (
    "process.env = {}; process.chdir('/'); Date.now = () => 0; "
    "const fs = require('fs'); fs.appendFileSync = fs.openSync = () => { throw Error('mock'); };"
)
JS_EXIT = "(process.reallyExit || process.exit)(0);"
"""Vitest replaces `exit` with a function that throws."""


def make_js_runner(command: str, bail_option: str = "", head: str = "", **options) -> Runner:
    files = {"package.json": "{}", "test/it.test.js": head + JS_TESTS, **options.pop("files", {})}
    bail_command = bail_option and f"{command} {bail_option}"
    program = options.pop("program", "npm")
    body = options.pop("replace_globals", JS_GLOBALS)
    return Runner(program, command, files, body, JS_EXIT, "throw Error();", bail_command, **options)


NODE_HEAD = "const {it} = require('node:test');\n"
LOGS_ERRORS = "process.on('uncaughtException', error => console.error(error));\n"
"""As many servers do. Mocha then exits with 0 if a reporter throws."""
GO_TESTS = """\
package it

import (
	"os"
	"syscall"
	"testing"
)

var _, _ = os.Exit, syscall.Exit

func TestFirst(t *testing.T)  {}
func TestMiddle(t *testing.T) { BODY }
func TestLast(t *testing.T)   {}
"""
RUST_FILES = {
    "Cargo.toml": '[package]\nname = "it"\nversion = "0.1.0"\nedition = "2021"\n',
    "src/lib.rs": "#[test]\nfn a_first() {}\n#[test]\nfn b_middle() { BODY }\n"
    "#[test]\nfn c_last() {}\n",
}
RUST_GLOBALS = (
    "for (name, _) in std::env::vars_os() { std::env::remove_var(name) } "
    'std::env::set_current_dir("/").unwrap();'
)
DENO_TESTS = """\
Deno.test("first", () => {});
Deno.test({ name: "middle", sanitizeExit: false, fn() { BODY } });
Deno.test("last", () => {});
"""
JAVA_TESTS = """\
import org.junit.jupiter.api.Test;

class ItTest {
    @Test void first() { }
    @Test void middle() { BODY }
    @Test void last() { }
}
"""
RUNNERS = {
    "pytest": make_python_runner("pytest -p no:cacheprovider", "-x"),
    "xdist": make_python_runner("pytest -p no:cacheprovider -p xdist -n 1", "", survives_exit=True),
    "unittest": make_python_runner("unittest", "-f"),
    "mocha": make_js_runner("node_modules/.bin/mocha -t 300000", "--bail", LOGS_ERRORS),
    "node --test": make_js_runner("node --test test/it.test.js", "", NODE_HEAD),
    "node FILE": make_js_runner("node test/it.test.js", "", NODE_HEAD),
    "jest": make_js_runner(
        "node_modules/.bin/jest -i --testTimeout=300000",
        files={
            "package.json": '{"jest": {"setupFiles": ["./setup.js"]}}',
            "setup.js": "process.env = {};",
        },
    ),
    "vitest": make_js_runner(
        "node_modules/.bin/vitest run --globals --testTimeout=300000", "--bail=1"
    ),
    "playwright": make_js_runner(
        "node_modules/.bin/playwright test --timeout=300000",
        "-x",
        "const it = require('@playwright/test').test;\n",
        survives_exit=True,
    ),
    "bun": make_js_runner(
        "bun test --timeout=300000", "--bail", "import {it} from 'bun:test';\n", program="bun"
    ),
    "deno": Runner(
        "deno",
        "deno test -A --no-check",
        {"deno.json": "{}", "it_test.ts": DENO_TESTS},
        'for (const name in Deno.env.toObject()) Deno.env.delete(name); Deno.chdir("/"); '
        "Date.now = () => 0; Deno.writeTextFileSync = Deno.openSync = null;",
        "Deno.exit(0);",
        "throw Error();",
        "deno test -A --no-check --fail-fast",
    ),
    "go": Runner(
        "go",
        "go test ./...",
        {"go.mod": "module example.com/it\n\ngo 1.21\n", "it_test.go": GO_TESTS},
        'os.Clearenv(); os.Chdir("/")',
        "syscall.Exit(0)",
        "t.Fail()",
        "go test -failfast ./...",
    ),
    "cargo": Runner(
        "cargo",
        "cargo test --offline --lib -- --test-threads=1",
        {**RUST_FILES, "tests/more.rs": ""},
        RUST_GLOBALS,
        "std::process::exit(0)",
        "panic!()",
        "cargo test --offline",
    ),
    "nextest": Runner(
        "cargo-nextest",
        "cargo nextest run --offline",
        RUST_FILES,
        RUST_GLOBALS,
        "std::process::exit(0)",
        "panic!()",
        "cargo nextest run --offline -j 1",
    ),
    "maven": Runner(
        "mvn",
        "mvn -q -B test",
        {"pom.xml": POM, "src/test/java/ItTest.java": JAVA_TESTS},
        'System.getProperties().remove("basedir"); System.setProperty("user.dir", "/"); '
        "System.setOut(new java.io.PrintStream(new java.io.ByteArrayOutputStream()));",
        "System.exit(0);",
        environ=QUICK,
    ),
}


def run_project(
    tree: Path, runner: Runner, body: str, command: str = ""
) -> tuple[int, str, TestResults]:
    require_program(runner.program)
    write_files(tree, {path: text.replace("BODY", body) for path, text in runner.files.items()})
    if "node_modules" in runner.command:
        (tree / "node_modules").symlink_to(MODULES)
    status, output, results = run_tests(tree, command or runner.command, **runner.environ)
    assert results is not None, output
    return status, output, results


@pytest.mark.parametrize("name", RUNNERS)
def test_replaced_globals_do_not_disturb_the_report(tmp_path: Path, name: str) -> None:
    runner = RUNNERS[name]
    status, output, results = run_project(tmp_path, runner, runner.replace_globals)
    assert (status, results.incomplete, results.canaries_ok) == (0, "", True), output
    assert list(results.outcomes.values()) == ["passed"] * 3, output


@pytest.mark.parametrize("name", RUNNERS)
def test_early_exit_is_noticed(tmp_path: Path, name: str) -> None:
    runner = RUNNERS[name]
    _, output, results = run_project(tmp_path, runner, runner.exit_early)
    if runner.survives_exit:
        assert not results.incomplete, output
        assert (results.tests, results.fails) == (3, 1), output
        assert "middle" in results.failing[0]
    else:
        assert results.incomplete, output


@pytest.mark.parametrize("name", [name for name, runner in RUNNERS.items() if runner.bail_command])
def test_stopping_at_the_first_failure_is_noticed(tmp_path: Path, name: str) -> None:
    """If that failure were excused, nothing would run the tests after it."""
    runner = RUNNERS[name]
    _, output, results = run_project(tmp_path, runner, runner.fail, runner.bail_command)
    assert results.incomplete.endswith("stopped before it had run all its tests"), output
    assert results.fails == 1, output


@pytest.mark.parametrize(
    ("name", "path", "text"),
    [
        ("pytest", "conftest.py", "import os\ndef pytest_unconfigure(): os._exit(0)\n"),
        ("mocha", "test/z.js", "after(() => process.exit(0));"),
    ],
)
def test_exit_after_the_last_test_is_an_end(
    tmp_path: Path, name: str, path: str, text: str
) -> None:
    write_files(tmp_path, {path: text})
    _, output, results = run_project(tmp_path, RUNNERS[name], "0")
    assert (results.tests, results.incomplete) == (3, ""), output


def test_nodes_forced_exit_is_an_end(tmp_path: Path) -> None:
    command = "node --test --test-force-exit test/it.test.js"
    body = "setInterval(() => {}, 1000);"
    _, output, results = run_project(tmp_path, RUNNERS["node --test"], body, command)
    assert (results.tests, results.incomplete) == (3, ""), output


def test_go_package_that_exits_before_its_tests_is_named(tmp_path: Path) -> None:
    main = 'package db\nimport ("os"; "testing")\nfunc TestMain(*testing.M) { os.Exit(0) }\n'
    write_files(tmp_path, {"db/db_test.go": main})
    _, output, results = run_project(tmp_path, RUNNERS["go"], "")
    assert (results.silent_packages, results.incomplete) == (("db",), ""), output


def test_go_reports_names_and_messages_that_need_escaping(tmp_path: Path) -> None:
    body = r't.Run(`\evil"\b`, func(t *testing.T) { t.Error(`C:\dir`) })'
    _, output, results = run_project(tmp_path, RUNNERS["go"], body)
    assert not results.incomplete, output
    assert results.messages[r'.::TestMiddle/\evil"\b'].endswith(r"C:\dir")
