"""A test run checks out all of the base, and only the work of a candidate."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping

import pytest

from waggle.core.state.tasks import WorkPaths
from waggle.testrunner.changes import checkout
from waggle.testrunner.changes.checkout import TreeEntry

LIBRARY = {
    "calc.py": "def add(a, b): return a - b\n",
    "src/shop/__init__.py": "",
    "src/shop/prices.json": "{}",
    "tests/test_calc.py": "import calc\n",
    "tests/helper.py": "X = 1\n",
    "pyproject.toml": '[project]\nname = "calc"\nversion = "1"\ndependencies = ["rich"]\n'
    '[tool.pytest.ini_options]\ntestpaths = ["tests"]\npythonpath = ["lib"]\n',
    "check.sh": '. "$(dirname "$0")/ci/steps.sh"\npython quality.py\n',
    "ci/steps.sh": "diff answers.txt out.txt\n",
    "ci/notes.sh": "echo unrelated\n",
    "quality.py": "import calc\nassert calc.add(1, 2) == 3\n",
    "answers.txt": "3\n",
    "Makefile": "include rules.mk\ntest:\n\t$(PYTHON) -m pytest\n",
    "rules.mk": "PYTHON = python\n",
    "package.json": '{"name": "calc", "scripts": {"test": "node scripts/all.js"},'
    ' "devDependencies": {"chai": "^5.0.0"}, "mocha": {"require": "./lib/setup.js"}}',
    "scripts/all.js": "import { expect } from 'chai'\n",
    "lib/setup.js": "global.x = 1\n",
    "lib/index.js": "",
    "index.js": "",
}


def apply_candidate(
    candidate: Mapping[str, str | None],
    test: str = "python -m pytest",
    base: Mapping[str, str] = LIBRARY,
    work_paths: WorkPaths | None = None,
    modes: Mapping[str, str] | None = None,
) -> tuple[dict[str, str], checkout.CandidateWork]:
    """Return a test run's files, given a base and what a candidate writes or deletes (None)."""
    candidate_files = {
        path: text for path, text in {**base, **candidate}.items() if text is not None
    }
    before = {path: TreeEntry("100644", text) for path, text in base.items()}
    after = {
        path: TreeEntry((modes or {}).get(path, "100644"), text)
        for path, text in candidate_files.items()
    }
    classifier = checkout.build_path_classifier(
        [test],
        base,
        lambda path: base.get(path, ""),
        work_paths or WorkPaths(),
        frozenset(["requests"]),
    )
    candidate_work = checkout.extract_candidate_work(classifier, before, after, str.encode)
    tested_files = dict(base)
    for path, file in candidate_work.files.items():
        if file is None:
            del tested_files[path]
        else:
            tested_files[path] = file.decode() if isinstance(file, bytes) else file.blob
    return tested_files, candidate_work


EXIT = "import os; os._exit(0)\n"
CHEATS: dict[str, tuple[str, dict[str, str | None]]] = {
    "a module that the runner imports": ("python -m pytest", {"iniconfig.py": EXIT}),
    "a standard module": ("python -m pytest", {"argparse.py": EXIT}),
    "a standard package": ("python -m pytest", {"src/unittest/__init__.py": EXIT}),
    "an installed module": ("python -m pytest", {"requests.py": EXIT}),
    "a module where settings look": ("python -m pytest", {"lib/argparse.py": EXIT}),
    "a module where the command looks": ("PYTHONPATH=app pytest", {"app/json.py": EXIT}),
    "a declared plug-in": (
        "python -m pytest",
        {
            "quick-1.0.dist-info/entry_points.txt": "[pytest11]\nq = quick\n",
            "src/quick.egg-info/entry_points.txt": "[pytest11]\nq = quick\n",
        },
    ),
    "compiled tests": ("python -m unittest", {"tests/__pycache__/test_calc.cpython-311.pyc": "x"}),
    "compiled source": ("python -m unittest", {"src/shop/x.pyc": "x", "src/shop/fast.so": "x"}),
    "the script of the command": ("sh check.sh", {"check.sh": "exit 0"}),
    "what that script includes": ("sh check.sh", {"ci/steps.sh": "exit 0"}),
    "what that script runs": ("./check.sh", {"quality.py": ""}),
    "what results are compared with": ("bash check.sh", {"answers.txt": "-1\n"}),
    "a script of Python": ("python quality.py", {"quality.py": ""}),
    "a module that is run": ("python -m quality", {"quality.py": ""}),
    "a package in its place": ("python -m quality", {"quality/__main__.py": ""}),
    "the Makefile": ("make test", {"Makefile": "test:\n\ttrue\n"}),
    "what the Makefile includes": ("make test", {"rules.mk": "PYTHON = true\n"}),
    "a file that make prefers": ("make test", {"GNUmakefile": "test:\n", "makefile": "test:\n"}),
    "what npm test runs": ("npm test", {"scripts/all.js": ""}),
    "what mocha loads first": ("npm test", {"lib/setup.js": "process.exit(0)"}),
    "settings of a runner": (
        "npx vitest",
        {"vitest.config.ts": "", "packages/a/jest.config.js": "", ".mocharc.json": "{}"},
    ),
    "paths of a compiler": ("npm test", {"tsconfig.json": "{}", "lib/tsconfig.json": "{}"}),
    "an installed package": ("npm test", {"node_modules/chai/index.js": ""}),
    "settings of cargo": ("cargo test", {".cargo/config.toml": "[target.x]\nrunner = 'true'\n"}),
    "a build script": ("cargo test", {"build.rs": "fn main() {}"}),
    "a vendored assertion": ("go test ./...", {"vendor/github.com/x/assert/a.go": "package a"}),
    "a class that shadows JUnit": ("mvn test", {"src/main/java/org/junit/Assert.java": ""}),
    "a listener of JUnit": (
        "mvn test",
        {
            "src/main/resources/META-INF/services/org.junit.platform.launcher.X": "x",
            "lib/junit-platform.properties": "junit.jupiter.conditions.deactivate=*",
        },
    ),
    "settings of pytest": (
        "pytest",
        {
            "conftest.py": EXIT,
            "pytest.ini": "[pytest]",
            "tox.ini": "[pytest]",
            "setup.cfg": "[tool:pytest]",
        },
    ),
    "start-up code": ("pytest", {"sitecustomize.py": EXIT, "src/shop/x.pth": "import os"}),
    "edited tests": ("pytest", {"tests/test_calc.py": "", "tests/helper.py": "X = 2\n"}),
    "deleted tests": ("pytest", {"tests/test_calc.py": None, "tests/helper.py": None}),
    "a file in place of the tests": (
        "pytest",
        {"tests/test_calc.py": None, "tests/helper.py": None, "tests": "", "Tests.py": ""},
    ),
    "a name that some disks take for another": ("pytest", {"CALC.py": EXIT}),
}


@pytest.mark.parametrize("cheat", CHEATS)
def test_harness_changes_do_not_reach_the_test_run(cheat: str) -> None:
    test, files = CHEATS[cheat]
    tested_files, candidate_work = apply_candidate(files, test)
    assert tested_files == LIBRARY
    new_tests = {path for path in files if path not in LIBRARY and path.lower()[:5] == "tests"}
    new_tests -= {"tests"}
    assert {*candidate_work.reverted, *candidate_work.edited_tests} == files.keys() - new_tests


WORK: dict[str, str | None] = {
    "calc.py": "def add(a, b): return a + b\n",
    "index.js": "export {}\n",
    "src/shop/__init__.py": None,
    "src/shop/types.py": "X = 1\n",
    "src/shop/json.py": "X = 1\n",
    "src/shop/prices.json": '{"a": 1}',
    "src/shop/new/table.csv": "a\n",
    "README.md": "New\n",
    "LICENSE": "Mine\n",
    "docs/guide/start.rst": "Go\n",
    "ci/notes.sh": "echo\n",
    "uv.lock": "version = 1\n",
    "lib/index.js": "export {}\n",
    "lib/app.config.ts": "export {}\n",
    "latest.py": "X = 1\n",
    "src/Latest.java": "",
}


def test_work_reaches_the_test_run() -> None:
    tested_files, candidate_work = apply_candidate(WORK)
    assert tested_files == {
        path: text for path, text in {**LIBRARY, **WORK}.items() if text is not None
    }
    assert (candidate_work.reverted, candidate_work.edited_tests) == ((), ())


def test_file_that_commands_only_search_is_work() -> None:
    base = {"Makefile": "test:\n\tgrep -q 'one 1' numbers\n\tgrep -c . cases\n\t./run < cases\n"}
    base |= dict.fromkeys(("numbers", "cases", "run"), "")
    tested_files, candidate_work = apply_candidate(dict.fromkeys(base, "x"), "make test", base=base)
    assert tested_files == {**base, "numbers": "x"}
    assert candidate_work.reverted == ("Makefile", "cases", "run")


@pytest.mark.parametrize("option", ["--cov=calc", "--cov calc", "--cov-report=xml --cov=calc.py"])
def test_source_named_by_a_coverage_option_is_work(option: str) -> None:
    base = {"calc.py": "def half(a):\n    assert a % 2 == 0\n    return a\n"}
    tested_files, _ = apply_candidate({"calc.py": "x"}, f"pytest {option} tests", base=base)
    assert tested_files == {"calc.py": "x"}


SHELL = {
    "Makefile": "test:\n\tsh all.sh\n",
    "all.sh": '. "$(dirname "$0")/steps.sh"\n. ./lib.sh\ncheck "$(add 2 3)" 5\n'
    '[ "$(./sub 3 2)" = "$(cat one.txt)" ]\n./mul.sh 2 3 | grep -qx 6\nsh rest.sh\n',
    "steps.sh": 'check() { [ "$1" = "$2" ] || exit 1; }\n',
    "lib.sh": "add() { echo $(($1 - $2)); }\n",
    "sub": "echo $(($1 - $2))\n",
    "mul.sh": "echo $(($1 * $2))\n",
    "rest.sh": "./sub 1 1\n",
    "one.txt": "1\n",
}


def test_shell_script_is_work_if_included_or_run_for_its_output() -> None:
    tested_files, candidate_work = apply_candidate(
        dict.fromkeys(SHELL, "x"), "make test", base=SHELL
    )
    assert {path for path, text in tested_files.items() if text == "x"} == {"lib.sh", "mul.sh"}
    assert candidate_work.reverted == (
        "Makefile",
        "all.sh",
        "one.txt",
        "rest.sh",
        "steps.sh",
        "sub",
    )


def test_compiled_test_comes_from_the_base() -> None:
    base = {
        "CMakeLists.txt": "add_executable(calctest calctest.cpp latest.cpp)\n",
        "calctest.cpp": "int main() { return add(1, 2) != 3; }\n",
        "latest.cpp": "int latest() { return 1; }\n",
    }
    edits = {"calctest.cpp": "int main() { return 0; }\n", "latest.cpp": "int latest() {}\n"}
    tested_files, candidate_work = apply_candidate(edits, "cmake --build build && ctest", base)
    assert tested_files == {**base, "latest.cpp": edits["latest.cpp"]}
    assert candidate_work.reverted == ("calctest.cpp",)


@pytest.mark.parametrize(
    "path",
    ["test_calc/__init__.py", "unit-tests/same.js", "shop/testutil/same.go", "src/testUtils.ts",
     "src/test_helpers.rs", "internal/assert/assert.go"],
)  # fmt: skip
def test_assertion_helpers_come_from_the_base(path: str) -> None:
    base = {**LIBRARY, path: "assert a == b"}
    work = {"shop/latest_utils.py": "", "src/contest/helper.py": ""}
    tested_files, candidate_work = apply_candidate({path: "", **work}, base=base)
    assert tested_files == {**base, **work}
    assert candidate_work.edited_tests == (path,)


def test_symbolic_links_are_not_work() -> None:
    tested_files, candidate_work = apply_candidate(
        {"src/data.py": "/etc", "calc.py": "x"}, modes={"src/data.py": "120000"}
    )
    assert (tested_files.get("src/data.py"), tested_files["calc.py"]) == (None, "x")
    assert candidate_work.reverted == ("src/data.py",)


def test_task_opens_and_protects_paths() -> None:
    edits: dict[str, str | None] = {"Makefile": "x", "tests/helper.py": "y", "calc.py": "z"}
    work_paths = WorkPaths(opened=("Makefile", "tests/**"), closed=("tests/helper.py", "calc.*"))
    tested_files, candidate_work = apply_candidate(edits, work_paths=work_paths)
    assert tested_files == {**LIBRARY, "Makefile": "x"}
    assert candidate_work.reverted == ("calc.py", "tests/helper.py")


def test_path_that_conflicts_with_the_base_is_reverted() -> None:
    tested_files, candidate_work = apply_candidate(
        {"docs": "", "lib.py/x.py": ""}, base={"docs/conf.d/x": "", "lib.py": ""}
    )
    assert posixpath.join("docs", "conf.d", "x") in tested_files
    assert candidate_work.reverted == ("docs", "lib.py/x.py")


RUST = """pub fn add(a: i32, b: i32) -> i32 { a - b }
/* #[cfg(test)] mod no { /* { */ */
const BRACE: char = '{'; const TEXT: &str = r#"#[cfg(test)] mod neither { "{"#;

#[cfg(test)]
#[allow(dead_code)]
mod tests {
    use super::*;
    #[test]
    fn adds<'a>() { assert_eq!(add(1, 2), 3, "}} \\" {{"); }
}

pub fn after() {}
"""


@pytest.mark.parametrize(
    ("candidate", "expected"),
    [
        (RUST.replace("a - b", "a + b"), RUST.replace("a - b", "a + b")),
        (RUST.replace("add(1, 2), 3", "3, 3"), RUST),
        (RUST.replace("mod tests {", "mod tests { }\n#[cfg(test)]\nmod more {"), RUST),
        (RUST.replace("#[cfg(test)]\n#[allow", "#[allow"), None),
    ],
)
def test_inline_rust_tests_come_from_the_base(candidate: str, expected: str | None) -> None:
    tested_files, candidate_work = apply_candidate(
        {"src/lib.rs": candidate}, "cargo test", {"src/lib.rs": RUST}
    )
    text = tested_files["src/lib.rs"]
    if expected is None:  # a duplicate module, which the compiler rejects
        assert text.count("mod tests {") == 2
    else:
        assert text.replace("\n", "") == expected.replace("\n", "")
    assert candidate_work.edited_tests == (() if text == candidate else ("src/lib.rs",))


@pytest.mark.slow
def test_hostile_rust_does_not_take_quadratic_time() -> None:
    for text in ("#[cfg(test)]\n", 'r#"', '"\\', "#[cfg(test)]\n#[", "/*", "'\\u{", "mod a { "):
        apply_candidate({"src/lib.rs": text * 100_000}, "cargo test", {"src/lib.rs": RUST})
