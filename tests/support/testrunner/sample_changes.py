"""A sample tree, and edits to it that matter or do not matter for a verdict."""

from __future__ import annotations

import json
from collections.abc import Mapping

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
    assert old in BASE[path], (path, old)
    return {path: BASE[path].replace(old, new)}


def apply_edits(edits: Edits) -> dict[str, str]:
    return {path: text for path, text in {**BASE, **edits}.items() if text is not None}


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
