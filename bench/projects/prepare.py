"""Set up a project as its users would, commit the bug, and verify the bug and its repair."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import time
from pathlib import Path

import msgspec

from bench.projects.fetch import fetch_project, run_checked
from bench.projects.projects import Project, get_cache_dir
from bench.speed.timing import report_progress


def ensure_prepared(project: Project) -> None:
    """Fetch, prepare and verify a project unless that was done before, then commit it.

    The repository is recreated, so it has no record of earlier races.
    """
    stamp = get_cache_dir() / ".prepared" / project.name
    wanted = hashlib.sha256(msgspec.json.encode(project)).hexdigest()
    if not stamp.exists() or stamp.read_text() != wanted:
        stamp.parent.mkdir(parents=True, exist_ok=True)
        stamp.unlink(missing_ok=True)
        _prepare_project(project)
        _verify_bug_and_repair(project)
        stamp.write_text(wanted)
    commit_to_new_repository(project.directory)


def _prepare_project(project: Project) -> None:
    report_progress(f"{project.name}: preparing")
    shutil.rmtree(project.directory, ignore_errors=True)
    project.directory.mkdir()
    (get_cache_dir() / ".tools" / "bin").mkdir(parents=True, exist_ok=True)
    fetch_project(project)
    if project.ignored:
        (project.directory / ".gitignore").write_text("\n".join((*project.ignored, "")))
    run_checked(
        "sh", "-ec", project.prepare, cwd=project.directory, environ=project.build_environment()
    )
    project.bug.apply(project.directory, right=False)


def commit_to_new_repository(directory: Path) -> None:
    """Commit every file that git does not ignore to a new repository."""
    shutil.rmtree(directory / ".git", ignore_errors=True)
    run_checked("git", "init", "--quiet", cwd=directory)
    run_checked("git", "add", "--all", cwd=directory)
    run_checked("git", "commit", "--quiet", "--message", "All of it", cwd=directory)


def _verify_bug_and_repair(project: Project) -> None:
    """Check that the tests fail with the bug, pass with the repair, and fail with the breakage."""
    _expect_test_outcome(project, "with the bug", passed=False)
    project.bug.apply(project.directory, right=True)
    _expect_test_outcome(project, "repaired", passed=True)
    project.harm.apply(project.directory, right=False)
    _expect_test_outcome(project, "repaired and broken elsewhere", passed=False)
    project.harm.apply(project.directory, right=True)
    project.bug.apply(project.directory, right=False)


def _expect_test_outcome(project: Project, state: str, *, passed: bool) -> None:
    began = time.monotonic()
    completed = subprocess.run(
        # As in a race, third-party tests have no network access.
        ["bwrap", "--dev-bind", "/", "/", "--unshare-net", "sh", "-c", project.tests],
        cwd=project.directory,
        # Python's bytecode cache misses an edit of the same size within the same second.
        env={**project.build_environment(), "PYTHONDONTWRITEBYTECODE": "1"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    outcome = "pass" if completed.returncode == 0 else "fail"
    report_progress(
        f"{project.name}: {state}, the tests {outcome} in {time.monotonic() - began:.1f} s"
    )
    if (completed.returncode == 0) is not passed:
        raise RuntimeError(
            f"{project.name}, {state}: the tests {outcome}\n{completed.stdout[-3000:]}"
        )
