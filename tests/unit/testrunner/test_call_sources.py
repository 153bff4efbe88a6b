"""Which test files are searched for calls, and which are mutated."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from waggle.base.git.locate import Repository, find_repository
from waggle.testrunner.changes.checkout import read_tree_entries
from waggle.testrunner.comparison import call_sources
from waggle.testrunner.comparison.differential import LANGUAGES
from waggle.testrunner.runs.results import build_results
from waggle.testrunner.suites.selection import drop_files_that_did_not_run
from waggle.testrunner.verdicts.mutation_check import mutate_base_tests

TEST = "from {0} import {1}\n\ndef test_{1}():\n    assert {1}(1) == 1\n"
FILES = {
    "shop/__init__.py": "from .tax import vat\n",
    "shop/tax.py": "def vat(n): ...\n",
    "shop/cart.py": "from .tax import vat\ndef total(n): ...\n",
    "till/pay.py": "from shop.cart import total\ndef pay(n): ...\n",
    "till/names.py": "def greet(n): ...\n",
    "tests/test_cart.py": TEST.format("shop.cart", "total"),
    "tests/test_names.py": TEST.format("till.names", "greet"),
    "tests/test_pay.py": TEST.format("till.pay", "pay"),
    "tests/test_tax.py": TEST.format("shop", "vat"),
    "tests/test_inherited.py": "from test_tax import *\n",
    "index.js": "module.exports = require('./tax');\n",
    "tax.js": "exports.vat = (n) => n;\n",
    "names.js": "exports.greet = (n) => n;\n",
    "a.test.js": "const { vat } = require('./index');\nconst { greet } = require('./names');\n"
    "vat(1); greet(1);\n",
}


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Repository:
    root: Path = tmp_path_factory.mktemp("shop")
    for path, text in FILES.items():
        (root / path).parent.mkdir(exist_ok=True)
        (root / path).write_text(text)
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@example.invalid"]
    for arguments in (["init", "-q"], ["add", "-A"], ["commit", "-qm", "Base"]):
        subprocess.run([*git, *arguments], cwd=root, check=True)
    return find_repository(str(root), os.environ)


def list_called_functions(repository: Repository, changed: str, *reported: str) -> set[str]:
    files = {path: file.blob for path, file in read_tree_entries(repository, "HEAD").items()}
    (language,) = (item for item in LANGUAGES.values() if item.files.search(changed))
    changes = [(changed, files[changed])]
    sources = call_sources.collect_sources(repository, language, files, changes, reported)
    assert sources is not None
    return {call.function for call in language.find_calls(sources)}


def test_only_calls_that_can_reach_the_change_are_tried(repository: Repository) -> None:
    assert list_called_functions(repository, "shop/tax.py") == {"vat", "total", "pay"}
    assert list_called_functions(repository, "till/names.py") == {"greet"}
    assert list_called_functions(repository, "tax.js") == {"vat"}


def test_only_files_that_ran_are_searched(repository: Repository) -> None:
    assert list_called_functions(repository, "shop/tax.py", "tests/test_pay.py::a") == {"pay"}
    assert not list_called_functions(repository, "shop/tax.py", "tests/test_names.py::a")


@pytest.mark.parametrize("limit", ["TRACED_FILES_MAX", "TEST_BYTES_MAX"])
@pytest.mark.parametrize("changed", ["shop/tax.py", "tax.js"])
def test_a_large_project_keeps_the_direct_calls(
    repository: Repository, monkeypatch: pytest.MonkeyPatch, limit: str, changed: str
) -> None:
    monkeypatch.setattr(call_sources, limit, 1)
    assert list_called_functions(repository, changed) == {"vat"}


@pytest.mark.parametrize(
    ("names", "kept"),
    [
        (["a/test_x.py::one"], "a/test_x.py"),
        (["a.test_x.Case.test_one", "test_y.py"], "a/test_x.py b/test_y.py"),
        (["test_x.py::one"], "a/test_x.py b/test_x.py"),
        (["a/test_x.py::one", "adds two numbers"], "a/test_x.py b/test_x.py b/test_y.py"),
        ([], "a/test_x.py b/test_x.py b/test_y.py"),
    ],
)
def test_a_file_is_dropped_only_if_every_name_tells_its_file(names: list[str], kept: str) -> None:
    paths = ["a/test_x.py", "b/test_x.py", "b/test_y.py", "x_test.go"]
    assert drop_files_that_did_not_run(paths, names) == [*kept.split(), "x_test.go"]


@pytest.mark.parametrize(
    ("ran", "mutated_test"),
    [("test_names.py::test_greet", "test_greet"), ("test_inherited.py::test_vat", "test_vat")],
)
def test_a_test_that_runs_is_mutated(repository: Repository, ran: str, mutated_test: str) -> None:
    """Three files that do not run are closer to the change than test_names.py."""
    baseline = {"test": build_results([(f"tests/{ran}", "passed")], canaries_ok=True)}
    changed = ["shop/tax.py", "shop/cart.py", "till/pay.py"]
    assert mutated_test in mutate_base_tests(repository, "HEAD", baseline, b"seed", changed).tests
