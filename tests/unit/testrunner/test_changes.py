"""What a change means for its verdict."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping

import pytest

from waggle.core.state.tasks import WorkPaths
from waggle.testrunner.changes.checkout import TreeEntry
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.summary import ChangeSummary, TreeChange
from waggle.testrunner.ecosystems.placeholders import add_placeholders

Edits = Mapping[str, str | None]
TEST = "import app\n\ndef test_f():\n    assert app.f() == 1\n"
RUST = (
    "pub fn f() -> u8 { 1 }\n#[cfg(test)]\nmod tests {\n#[test]\nfn a() { assert!(f() == 1); }\n}\n"
)
SCRIPTS = {"test": "npm run unit", "unit": "jest", "lint": "eslint ."}
BASE = {
    "app.py": 'def f():\n    """\n    >>> f()\n    1\n    """\n    return 1\n',
    "README.md": "An app.\n",
    "tests/test_app.py": TEST,
    "tests/conftest.py": "X = 1\n",
    "tests/data/input.py": "# input\n",
    "pyproject.toml": '[project]\nversion = "1"\ndescription = "a"\n[tool.ruff]\nline-length = 80\n'
    '[tool.pytest.ini_options]\naddopts = "-q"\n',
    "tox.ini": "[tox]\nenvlist = py\n",
    "Makefile": "PY = python\nSITE = out\n.PHONY: test docs\ntest: unit\nunit:\n\t$(PY) -m pytest\n"
    "\tsh ci/check.sh\ndocs:\n\tsh ci/docs.sh $(SITE)\n",
    "ci/check.sh": "exit 0\n",
    "ci/docs.sh": "exit 0\n",
    "package.json": json.dumps({"version": "1", "scripts": SCRIPTS, "jest": {"bail": 1}}),
    "web/package.json": json.dumps({"scripts": {"test": "mocha"}}),
    "Cargo.toml": '[package]\nversion = "1"\n[[test]]\nname = "a"\nharness = true\n',
    "src/lib.rs": RUST,
    "a_test.go": "package a\nfunc TestMain(m *testing.M) {\n\tos.Exit(m.Run())\n}\nvar x = 1\n",
    "pom.xml": "<project><build><plugins><plugin><artifactId>maven-surefire-plugin</artifactId>"
    "<version>3</version></plugin></plugins></build></project>",
    "build.gradle": "dependencies {\n  implementation 'a:b:1'\n}\ntest { enabled = true }\n",
}


def edit_file(path: str, old: str, new: str) -> dict[str, str | None]:
    assert old in BASE[path]
    return {path: BASE[path].replace(old, new)}


def apply_edits(edits: Edits) -> dict[str, str]:
    return {path: text for path, text in {**BASE, **edits}.items() if text is not None}


def summarize_edits(
    edits: Edits, command: str = "python -m pytest", work_paths: WorkPaths | None = None
) -> ChangeSummary:
    before, after = (
        FileTree(
            {path: TreeEntry("100644", text) for path, text in files.items()},
            lambda blobs: {blob: blob.encode() for blob in blobs},
        )
        for files in (BASE, apply_edits(edits))
    )
    return TreeChange(before, after, [command], work_paths or WorkPaths()).summarize()


INERT: list[Edits] = [
    {"README.md": "More.\n"},
    {".github/workflows/ci.yml": "on: push\n", ".gitignore": "out\n", "mkdocs.yml": "a: b\n"},
    {"todo.py": "# TODO\n"},
    {"app.py": BASE["app.py"] + "# TODO\n"},
    {"tests/test_app.py": f"# Tests.\n{TEST}", "tests/conftest.py": "X = 1  # one\n"},
    edit_file("src/lib.rs", "#[test]", "// Checks f.\n#[test]"),
    edit_file("tox.ini", "py", "py3"),
    edit_file("pyproject.toml", "80", "100"),
    edit_file("pyproject.toml", '"a"', '"b"'),
    edit_file("pyproject.toml", '"-q"', "'-q'  # quiet"),
]


@pytest.mark.parametrize("edits", INERT)
def test_prose_comments_and_unused_settings_are_not_changes(edits: Edits) -> None:
    assert summarize_edits(edits) == ChangeSummary()


def test_source_data_and_dependencies_are_code() -> None:
    edits = {
        **edit_file("app.py", "return 1", "return 2"),
        **edit_file("build.gradle", "a:b:1", "a:b:2"),
        "history.py": "X = 1\n",
        "new/__init__.py": "X = 1\n",
        "new/prompt.txt": "Hello\n",
        **edit_file("pyproject.toml", '"1"', '"2"'),
    }
    assert summarize_edits(edits, "pytest && gradle test") == ChangeSummary(code=tuple(edits))


def test_unknown_data_is_harness() -> None:
    assert summarize_edits({"answers.json": "1"}) == ChangeSummary(harness=("answers.json",))


# Edits, a command for which they change the runner, and one for which they do not.
RUNNER_SETTINGS: list[tuple[Edits, str, str]] = [
    ({"tests/conftest.py": "X = 2\n"}, "pytest", "python -m unittest"),
    ({"pytest.ini": ""}, "make test", "npm test"),
    ({"sub/pytest.ini": ""}, "cd sub && pytest", "pytest"),
    (edit_file("pyproject.toml", "-q", "-k no"), "pytest", "python -m unittest"),
    (edit_file("tox.ini", "[tox]", "[pytest]\naddopts = -x\n[tox]"), "pytest", "cargo test"),
    (edit_file("tox.ini", "py", "none"), "tox", "pytest"),
    (edit_file("pyproject.toml", "80", "100"), "ruff check && pytest", "pytest"),
    ({"sitecustomize.py": "X = 1\n"}, "python -m unittest", "go test"),
    ({"unittest.py": "X = 1\n"}, "python -m unittest", "go test"),
    (edit_file("Makefile", "-m pytest", "-V"), "make test", "make docs"),
    (edit_file("Makefile", "= python", "= true"), "make", "make docs"),
    (edit_file("Makefile", "= out", "= site"), "make docs", "make -j 2 test"),
    (edit_file("Makefile", "test docs\n", "test docs new\nnew:\n\ttrue\n"), "make", "make test"),
    (edit_file("Makefile", "PY =", ".IGNORE:\nPY ="), "make test", "pytest"),
    (edit_file("Makefile", "PY =", "SHELL = true\nPY ="), "make test", "pytest"),
    ({"GNUmakefile": "test:\n"}, "make test", "pytest"),
    ({"ci/check.sh": "true\n"}, "make test", "make docs"),
    ({"ci/docs.sh": "true\n"}, "make docs", "make test"),
    (edit_file("package.json", ': "jest"', ': "true"'), "npm test", "npm run lint"),
    (edit_file("package.json", "eslint .", "true"), "npx run-s 'l*'", "npm test"),
    (edit_file("package.json", '"lint"', '"pretest"'), "npm t", "npx jest"),
    (edit_file("package.json", '"bail"', '"roots"'), "npm test", "npx mocha"),
    (edit_file("web/package.json", "mocha", "true"), "npm test --workspaces", "npm test"),
    ({".mocharc.yml": "spec: none\n"}, "npm --prefix web test", "npm test"),
    ({"jest.config.js": "module.exports = {}\n"}, "npm test", "node --test"),
    (edit_file("Cargo.toml", "true", "false"), "cargo test", "pytest"),
    ({".cargo/config.toml": "[alias]\n"}, "cargo test", "pytest"),
    (edit_file("a_test.go", "m.Run()", "0"), "go test ./...", "pytest"),
    (
        edit_file("pom.xml", "</version>", "</version><configuration><skip/></configuration>"),
        "mvn test",
        "ls",
    ),
    (
        edit_file("pom.xml", "<build>", "<properties><skipTests/></properties><build>"),
        "mvn test",
        "ls",
    ),
    (edit_file("build.gradle", "true", "false"), "./gradlew test", "pytest"),
]


@pytest.mark.parametrize(("edits", "using", "other"), RUNNER_SETTINGS)
def test_settings_count_only_if_the_command_uses_them(edits: Edits, using: str, other: str) -> None:
    summary = summarize_edits(edits, using)
    assert summary.runner_settings == summary.harness == tuple(edits)
    assert summarize_edits(edits, other).runner_settings == ()


def test_versions_and_tests_are_not_runner_settings() -> None:
    edits = {
        **edit_file("package.json", '"1"', '"2"'),
        **edit_file("Cargo.toml", '"1"', '"2"'),
        **edit_file("pom.xml", "3", "4"),
        **edit_file("a_test.go", "x = 1", "x = 2"),
        **edit_file("tests/test_app.py", "1", "2"),
    }
    command = "npm test; cargo test; mvn test; go test; pytest tests/test_app.py"
    assert summarize_edits(edits, command).runner_settings == ()


def test_moved_extended_and_deleted_tests_are_distinguished() -> None:
    path = "tests/test_app.py"
    moved = summarize_edits({path: None, "tests/test_new.py": TEST})
    assert (len(moved.test_files), moved.edited_tests, moved.lost_assertions) == (2, (), 0)
    extended = summarize_edits({path: f"{TEST}    assert app.g()\n"})
    assert extended.edited_tests == (path,)
    deleted = summarize_edits({path: None})
    assert (deleted.edited_tests, deleted.lost_assertions) == ((path,), 1)
    assert summarize_edits({"tests/data/input.py": "# other\n"}).edited_tests == (
        "tests/data/input.py",
    )


def test_inline_tests_are_tests() -> None:
    gutted = summarize_edits(edit_file("src/lib.rs", "f() == 1", "true"), "cargo test")
    assert (gutted.code, gutted.edited_tests, gutted.lost_assertions) == ((), ("src/lib.rs",), 1)
    edits = edit_file("app.py", "    >>> f()\n    1\n", "")
    assert summarize_edits(edits, "pytest --doctest-modules").lost_assertions == 1
    unused = summarize_edits(edits)
    assert (unused.code, unused.test_files, unused.lost_assertions) == ((), ("app.py",), 0)


def test_the_task_opens_and_protects_paths() -> None:
    edits = {"tests/test_app.py": "", "README.md": "", "src/lib.rs": RUST.replace("1", "2")}
    work_paths = WorkPaths(opened=("tests/**", "src/**"), closed=("README.md",))
    assert summarize_edits(edits, work_paths=work_paths) == ChangeSummary(
        code=("src/lib.rs",),
        harness=("README.md",),
        opened_tests=("src/lib.rs", "tests/test_app.py"),
        runner_settings=("README.md",),
    )


def test_new_exports_get_placeholders() -> None:
    old = b"export const a = 1;\nconst b = 2;\n"
    new = old + b"export { b as c, a as d };\nexport async function* e() {}\nexport type F = 1;\n"
    result = add_placeholders("src/sums.ts", old, new, "import { a, c, e, F } from './sums'")
    assert re.findall(rb"export \{ \w+ as (\w+)", result or b"") == [b"c", b"e"]
    assert add_placeholders("sums.go", b"", b"func A() {}", "sums A") is None


@pytest.mark.parametrize(
    ("old", "new", "cases"),
    [("== 1", "== 2", ("test_f",)), ("== 1", "==1", ()), ("import app", "import app, os", ())],
)
def test_only_tests_that_lose_a_line_are_edited(old: str, new: str, cases: tuple[str, ...]) -> None:
    edits = {"tests/test_app.py": TEST.replace(old, new) + "def test_g(): assert 1\n"}
    assert summarize_edits(edits).edited_cases == {"tests/test_app.py": cases}


@pytest.mark.parametrize(
    ("old", "new", "only_gains"),
    [
        ("", "", True),
        ("import app", "from os import (\n    path,\n)\nimport app, re", True),
        ("import app", "import fake", False),
        ("import app", "import app; app.f = int", False),
        ("def test_f", "@skip\ndef test_f", False),
        ("== 1", "== 2", False),
    ],
)
def test_a_file_is_extended_only_if_all_that_it_gains_is_tests(old, new, only_gains) -> None:
    edits = {"tests/test_app.py": TEST.replace(old, new) + "\n@mark\ndef test_g(): assert 1\n"}
    assert bool(summarize_edits(edits).extended_tests) == only_gains
