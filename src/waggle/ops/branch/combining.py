"""`combine`: two results laid on one another, and tested as one."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated

from waggle.agents.publish import Claims, publish_commit
from waggle.agents.task_verdicts import TaskJudge
from waggle.base.errors import FAILED, WaggleError
from waggle.base.shape import Shape
from waggle.base.words import few, printable, short
from waggle.choice.ballot import Standing
from waggle.choice.verdicts import REASON_CHARS_MAX, Verdict, format_verdict
from waggle.exam import exam
from waggle.exam.exam import TestPlan, TestRun
from waggle.exam.gate import record_verdict
from waggle.exam.verdict import Evidence
from waggle.log.entry import called
from waggle.ops import boxes
from waggle.ops.call import Call, Durable
from waggle.ops.choice import ranking
from waggle.ops.operation import arg, operation, opt
from waggle.state.tasks import Task, bounds_of
from waggle.work.differences import File
from waggle.work.laying import Collision, Layer, NewCommit, PathChange, write
from waggle.worktree import commits, folders


class Combined(Shape, frozen=True, kw_only=True):
    """A new result, made of two."""

    candidate: str
    task: str
    of: tuple[str, str]
    passed: bool
    """Whether it passed the task's tests."""
    failing: list[str]
    """The commands that failed."""
    verdict: Verdict | None = None
    durable: Durable = Durable()


def _show(result: Combined) -> Iterator[str]:
    first, second = map(short, result.of)
    said = "passes its tests" if result.passed else "did not pass"
    said = f"fails {few(result.failing, 3)}" if result.failing else said
    yield f"result {short(result.candidate)}, of {first} and {second}: {said}"
    if result.verdict is not None:
        yield printable(format_verdict(result.verdict), REASON_CHARS_MAX)
    name = short(result.candidate)
    yield f"`waggle diff {name}` shows it, `waggle approve {name}` lets it count before the others"


@operation(
    "combine",
    example="waggle combine claude codex --take README.md=codex",
    show=_show,
    writes=True,
    tells="progress",
    status=lambda result: 0 if result.passed else FAILED,
    not_in_race="it would show you your rivals' results",
)
def combine(
    call: Call,
    first: Annotated[str, arg("RESULT", "a result, A: its agent's name, or its id")],
    second: Annotated[str, arg("RESULT", "the result, B, whose change is laid on it")],
    *,
    take: Annotated[
        tuple[str, ...], opt("whose version of a file to take where both changed it", "PATH=A|B")
    ] = (),
) -> Combined:
    """Lay two results on one another, and test what comes of it as a result of its own."""
    one, other = ranking.standing(call, first), ranking.standing(call, second)
    task = call.task(call.task_or_candidate(one.id)[0].id)
    for each in (one, other):
        if each.commit is None or each.base is None:
            raise WaggleError(
                "invalid",
                f"{short(each.id)} is no change of files",
                "Only results that are commits can be combined; nothing was made.",
            )
    ranking.need_here(call.space, one, other)
    commit = _laid(call, one, other, _taken(take, first, second))
    test_runs, verdict = call.run(_test_combined(call, task, task.body.base or one.base, commit))
    who = " and ".join(called(each.author, call.space.replica) for each in (one, other))
    written = publish_commit(
        call.space,
        task,
        commit,
        call.by,
        claims=Claims(summary=f"made of the results of {who}"),
        key=call.own_key(),
    )
    if written is None:
        raise WaggleError(
            "invalid",
            "this is what you published last",
            "See it with `waggle show`; nothing was added.",
        )
    record_verdict(call.space, written.id, verdict)
    for test_run in test_runs:
        exam.record(call.space, task.id, written.id, test_run)
    failing = [test_run.command for test_run in test_runs if test_run.ended.exit]
    return Combined(
        candidate=written.id,
        task=task.id,
        of=(one.id, other.id),
        passed=bool(test_runs) and not failing and verdict.kind != "failed",
        failing=failing,
        verdict=verdict,
    )


def _taken(take: Sequence[str], first: str, second: str) -> dict[str, bool]:
    """Read `--take`: for each path whether the first result's version counts."""
    found = {}
    for words in take:
        path, _, whose = words.rpartition("=")
        if not path or whose not in {"A", "B", first, second}:
            raise WaggleError(
                "usage",
                f"--take {words} does not say whose version of which file",
                f"Say e.g. `--take README.md=B`, or =A; A is {first}, B is {second}.",
            )
        found[os.path.normpath(path)] = whose in {"A", first}
    return found


def _laid(call: Call, one: Standing, other: Standing, taken: Mapping[str, bool]) -> str:
    """The commit of the first result with the second one's change on it."""
    repository = call.repository
    ours, base, theirs = one.commit or "", other.base or "", other.commit or ""
    rest = commits.without(repository, base, theirs, [*taken])
    changes = Layer(repository).onto(ours).lay(base, rest)
    if isinstance(changes, Collision):
        raise WaggleError(
            "failed",
            f"both changed the same lines of {few(changes.paths, 5)}; nothing was made",
            f"Say whose version counts: `--take {changes.paths[0]}=A` or `=B`.",
        )
    chosen = [
        PathChange(path=file.path, file=None if file.is_gone else File(file.mode, file.blob))
        for file in commits.file_changes(repository, ours, theirs)
        if taken.get(file.path) is False
    ]
    step = NewCommit(
        changes=(*changes, *chosen),
        message="two results combined\n",
        name="candidate",
        email="candidate@waggle.invalid",
        at_s=0,
    )
    return write(repository, ours, [step])[0].commit


async def _test_combined(
    call: Call, task: Task, base: str | None, commit: str
) -> tuple[list[TestRun], Verdict]:
    """Test and judge `commit` like a candidate of a race."""
    folder = os.path.join(call.worktrees, call.space.replica[:12], f"combine-{commit[:12]}")
    logs = call.space.notes(task.id, f"combined-{commit[:12]}")
    os.makedirs(os.path.dirname(logs), exist_ok=True)
    plan = TestPlan(
        base=base or "",
        commit=commit,
        tests=task.body.tests,
        bounds=bounds_of(call.space.fresh(), task),
        results=task.body.results,
        timeout_s=task.body.timeout_s or exam.TEST_S,
    )
    environments = boxes.build_environments(call, task, folder)
    judge = TaskJudge(call.space, task.id, environments, plan, folder)
    test_runs: list[TestRun] = []
    try:
        if plan.tests:
            test_env = await judge.find_environment(commit, await environments.prepare(plan.base))
            known, place = exam.known_of(call.space, task.id), os.path.join(folder, "candidate")
            test_runs = await exam.examine(known, test_env, plan, place, logs)
        return test_runs, await judge.judge(commit, test_runs, Evidence())
    finally:
        await asyncio.to_thread(folders.remove, folder)
