"""A landing shows every change to `pre-commit` once, and skips only what the target says."""

from __future__ import annotations

import pytest
from tests.support.queue.queue_project import TEST, QueueProject, queue_project

from waggle.base.errors import EXIT_FAILED

__all__ = ["queue_project"]

SCANNER = "! git diff --cached | grep '^+.*SECRET'"
SKIP = 'skip_hooks = ["pre-commit"]\n'


def add_hook(project: QueueProject, script: str, directory: str = ".git/hooks") -> None:
    project.write({f"{directory}/pre-commit": f"#!/bin/sh\n{script}\n"})
    (project.repo_root / directory / "pre-commit").chmod(0o755)


def work_in_parallel(project: QueueProject, *programs: str, status: int = 0) -> list[str]:
    """Have each of `programs` change the same base, and return the candidates on the branch."""
    for program in programs:
        project.task(program)
    ran = project.work(*TEST, "--jobs", str(len(programs)), status=status)
    return [row["result"] for row in ran.result["branch"]["results"]]


def replace_in_notes(old: str, new: str) -> str:
    return f"text = open('notes').read(); open('notes', 'w').write(text.replace({old!r}, {new!r}))"


def test_pre_commit_runs_once_for_each_change_and_once_for_the_tip(
    queue_project: QueueProject,
) -> None:
    queue_project.commit({"notes": "A\n-\n-\n-\nB\n-\n-\n-\nC\n"})
    runs = queue_project.marks / "trees"
    add_hook(queue_project, f"git write-tree >>{runs}")
    edits = [replace_in_notes(name, f"{name}\n{name}") for name in "ABC"]
    assert len(work_in_parallel(queue_project, *edits)) == 3
    checked = runs.read_text().split()
    assert queue_project.json("land")["skipped_hooks"] == []
    assert runs.read_text().split() == checked
    assert len(checked) == 4
    assert checked[-1] == queue_project.git("rev-parse", "main^{tree}")


@pytest.mark.parametrize(
    ("script", "status", "landed"),
    [
        ("[ $(ls *.new | wc -l) = 1 ]", EXIT_FAILED, 1),
        ("[ $(git diff --cached --name-only | wc -l) = 1 ]", 0, 3),
    ],
    ids=["the changes fail together", "only their sum is too large"],
)
def test_a_refused_tip_is_blamed_on_a_commit_that_is_refused(
    queue_project: QueueProject, script: str, status: int, landed: int
) -> None:
    add_hook(queue_project, script)
    programs = (f"open('{name}.new', 'w').write('x')" for name in "abc")
    work_in_parallel(queue_project, *programs, status=status)
    assert len(queue_project.json("land")["results"]) == landed


def test_a_scanner_sees_a_secret_that_a_later_commit_removes(queue_project: QueueProject) -> None:
    queue_project.commit({"notes": "A\n"})
    for old, new in (("A", "SECRET"), ("SECRET", "B")):
        queue_project.task(replace_in_notes(old, new))
        queue_project.work(*TEST)
    assert queue_project.git("show", "waggle/next:notes") == "B"
    add_hook(queue_project, SCANNER)  # as on a device that did not make the changes
    status, error = queue_project.expect_error("land")
    assert (status, "+SECRET" in error["message"]) == (EXIT_FAILED, True)


def test_a_revert_is_scanned_and_lands_in_gits_words(queue_project: QueueProject) -> None:
    queue_project.commit({"notes": "SECRET\n"})
    (candidate,) = work_in_parallel(queue_project, replace_in_notes("SECRET", "B"))
    queue_project.json("land")
    queue_project.json("reject", candidate, "--reason", "no")
    add_hook(queue_project, SCANNER)
    status, error = queue_project.expect_error("land")
    assert (status, "the revert of" in error["message"]) == (EXIT_FAILED, True)

    title = queue_project.git("log", "-1", "--format=%s", "waggle/next").removeprefix("Take back ")
    pushed = queue_project.json("land", "--as", "topic", "--no-verify")["commit"]
    assert queue_project.json("land", "--no-verify")["commit"] == pushed
    assert queue_project.git("log", "-1", "--format=%s", "main") == f'Revert "{title}"'
    assert "Nothing to land" in queue_project.waggle("land").out


def test_a_landing_names_the_hook_that_it_skipped(queue_project: QueueProject) -> None:
    add_hook(queue_project, "false", ".githooks")
    queue_project.commit({".waggle.toml": SKIP})
    queue_project.git("config", "core.hooksPath", ".githooks")
    work_in_parallel(queue_project, "open('a.txt', 'w').write('x')")
    assert queue_project.json("land", "--as", "topic")["skipped_hooks"] == ["pre-commit"]
    assert "skipped the pre-commit hook" in queue_project.waggle("land").out

    queue_project.task("open('b.txt', 'w').write('x')")
    ran = queue_project.work(*TEST, "--land")
    assert "skipped the pre-commit hook" in ran.out
    assert {"a.txt", "b.txt"} <= queue_project.files("main")
