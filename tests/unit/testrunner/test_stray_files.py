"""Which new files count as leftovers."""

import pytest

from waggle.testrunner.changes.file_edits import FileEdit
from waggle.testrunner.changes.stray_files import find_stray_files

NESTED = ("shop/calc.py", "tests/test_calc.py", "setup.py", "README.md")
FLAT = ("calc.py", "test_calc.py", "calc.go")


def classify(path: str, base: tuple[str, ...], added: str = "x", task: str = "") -> str | None:
    edits = [FileEdit(base[0], b"old\n", added.encode()), FileEdit(path, b"", b"new", is_new=True)]
    return find_stray_files(edits, base, task).get(path)


@pytest.mark.parametrize(
    ("path", "kind"),
    [
        ("shop/calc.py.bak", "scratch"),
        ("tests/test_calc.py.orig", "scratch"),
        ("shop/calc_old.py", "scratch"),
        ("reproduce_issue.py", "scratch"),
        ("shop/repro.py", "scratch"),
        ("repro/settings.py", "scratch"),
        ("debug_calc.py", "scratch"),
        ("test_fix.py", "scratch"),
        ("output.log", "log"),
        ("nohup.out", "log"),
        ("shop/fast.o", "unusual"),
        ("demo.py", "unusual"),
        ("test_edge_cases.py", "unusual"),
        ("FIX_SUMMARY.md", "unusual"),
        ("shop/debug.py", None),
        ("shop/reproject.py", None),
        ("shop/db_backup.py", None),
        ("tests/test_issue_12.py", None),
        ("tests/data/server.log", None),
        ("tests/data/input.orig", None),
        ("scripts/check_links.py", None),
        ("CHANGELOG.md", None),
        ("noxfile.py", None),
        ("eslint.config.js", None),
        ("notes.txt", None),
    ],
)
def test_new_files_are_classified_by_name_and_place(path: str, kind: str | None) -> None:
    assert classify(path, NESTED) == kind


@pytest.mark.parametrize(
    "path", ["extra.py", "test_fix.py", "debug.go", "template.py", "checkout.py", "check.sh"]
)
def test_new_top_level_files_are_normal_in_a_flat_project(path: str) -> None:
    assert classify(path, FLAT) is None


def test_a_file_that_the_work_or_the_task_names_is_intended() -> None:
    assert classify("debug.py", FLAT) == "scratch"
    assert classify("debug.py", FLAT, added="import debug") is None
    assert classify("debug.py", FLAT, task="Add a debug module") is None
    assert classify("check_links.py", FLAT, task="Add a script that checks links") is None
    assert classify("check_links.py", FLAT, task="Fix the broken links") == "scratch"
    assert classify("run.log", FLAT, task="Commit run.log") is None
    assert classify("calc.py.bak", FLAT, task="Fix calc.py") == "scratch"
    assert classify("reproduce.py", FLAT, task="Steps to reproduce") == "scratch"


def test_a_moved_file_is_not_stray() -> None:
    edits = [FileEdit("tools/debug.py", b"x", b""), FileEdit("debug.py", b"", b"x", is_new=True)]
    assert not find_stray_files(edits, ["tools/debug.py"])
