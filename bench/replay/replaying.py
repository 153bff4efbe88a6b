"""Replay commits from a task list to a landed branch, and compare that with upstream."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from bench.replay.history import (
    BenchmarkError,
    Commit,
    DependencyMode,
    infer_dependencies,
    run_git,
)
from bench.replay.results import CommitResult, Outcome, QueueResult
from bench.replay.scratch import Checkout, ScratchProject, Settings

ROUNDS_MAX = 6
Task = Mapping[str, Any]


def replay_queue(
    settings: Settings,
    commits: Sequence[Commit],
    directory: Path,
    mode: DependencyMode,
    *,
    sign: bool = False,
) -> QueueResult:
    """Run `work`, `approve` and `land` on `commits` in `directory`, and return the figures."""
    started = time.monotonic()
    project = ScratchProject(settings, directory, commits)
    project.create(infer_dependencies(commits, mode))
    if sign:
        project.enable_signing()
    project.run_worker()
    tasks = first_tasks = project.read_tasks()
    rounds, runs_after_work = 1, 0
    approved: set[int] = set()
    while in_review := {index: task for index, task in tasks.items() if task["state"] == "review"}:
        candidates = [in_review[index]["result"] for index in sorted(in_review)]
        runs_after_work += _run_operator_command(project, "approve", *candidates)
        approved.update(in_review)
        tasks = project.read_tasks()
        if _is_finished(project, tasks) or rounds == ROUNDS_MAX:
            break
        project.run_worker()
        tasks = project.read_tasks()
        rounds += 1
    runs_after_work += _run_operator_command(project, "land")
    duration_s = time.monotonic() - started

    landed = run_git(project.remote, "rev-list", f"{commits[0].parent}..main").split()
    messages = Counter(run_git(project.remote, "log", "-1", "--format=%s", oid) for oid in landed)
    subjects = Counter(
        run_git(project.remote, "log", "-1", "--format=%s", commit.id) for commit in commits
    )
    differing = run_git(project.remote, "diff", "--name-only", "main", commits[-1].id)
    return QueueResult(
        dependencies=mode,
        commits=_describe_commits(project, first_tasks, tasks),
        rounds=rounds,
        approved=len(approved),
        landed=len(landed),
        messages_kept=(messages & subjects).total(),
        signed=_verify_signatures(project.remote, landed) if sign else None,
        differing_files=differing.splitlines(),
        runs=project.read_suite_runs(),
        runs_after_work=runs_after_work,
        errors=project.errors,
        duration_s=round(duration_s, 1),
    )


def _is_finished(project: ScratchProject, tasks: Mapping[int, Task]) -> bool:
    """Return whether every task is done and the branch is tested, so that only `land` remains."""
    all_done = all(task["state"] == "done" for task in tasks.values())
    return all_done and bool(project.read_json("next")["tested"])


def _run_operator_command(project: ScratchProject, *arguments: str) -> int:
    """Run a waggle command, record its failure, and return how many test runs it started."""
    runs_before = len(project.read_suite_runs())
    status, output = project.run_waggle(*arguments)
    if status:
        project.errors.append(f"`waggle {arguments[0]}` exited with {status}: {output[-500:]}")
    return len(project.read_suite_runs()) - runs_before


def _verify_signatures(repository: Path, commit_ids: Sequence[str]) -> bool:
    try:
        run_git(repository, "verify-commit", *commit_ids)
    except BenchmarkError:
        return False
    return True


def classify_task(first: Task, last: Task) -> Outcome:
    """Return a task's outcome from its state after the first `work` and just before `land`."""
    if last["state"] != "done":
        return "lost"
    if first["state"] == "done":
        return "unattended"
    if first["state"] == "review":
        return "review"
    # A task without a candidate after the first `work` failed or never started.
    return "held" if first["state"] == "waiting" and first["result"] else "lost"


def _describe_commits(
    project: ScratchProject, first_tasks: Mapping[int, Task], last_tasks: Mapping[int, Task]
) -> list[CommitResult]:
    """Return each commit's result; test lost commits upstream to see whether they are correct."""
    checkout = Checkout(project.settings, project.directory / "upstream")
    needs = infer_dependencies(project.commits, "lines")
    starts = project.count_starts()
    red: set[int] = set()
    results = []
    for index, commit in enumerate(project.commits):
        unlisted = {"state": "missing", "result": None, "why": "`waggle next` does not list it"}
        task = first_tasks.get(index, unlisted)
        outcome = classify_task(task, last_tasks.get(index, unlisted))
        if outcome == "lost":
            if checkout.switch_to(commit.id)[0] or checkout.run_tests()[0]:
                outcome = "red_upstream"
            elif red.intersection(needs[index]):
                outcome = "behind_red"
            if outcome != "lost":
                red.add(index)
        verdict = task.get("verdict") or {}
        results.append(
            CommitResult(
                commit=commit.id,
                outcome=outcome,
                verdict=verdict.get("kind", "none"),
                reason=verdict.get("reason") or task["why"],
                starts=starts[index],
            )
        )
    return results
