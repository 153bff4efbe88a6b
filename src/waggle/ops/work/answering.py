"""`answer`: reply to the question that an agent asked about a task."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec.structs import replace

from waggle.agents import clients, joining, race, resuming
from waggle.agents.attempt import agent_of
from waggle.base.errors import FAILED, WaggleError
from waggle.base.shape import Shape
from waggle.base.words import counted, few, printable, short, visible
from waggle.ops.call import Call, Durable
from waggle.ops.choice import ranking, shapes
from waggle.ops.choice.shapes import CandidateShape
from waggle.ops.operation import ThisTaskArg, arg, operation
from waggle.ops.race import entering
from waggle.ops.race.entering import RaceRequest
from waggle.ops.race.race import carry_out, test_envs
from waggle.ops.refreshing import refresh_snapshot
from waggle.ops.work.alone import carry_out_alone
from waggle.ops.work.remarking import _joined
from waggle.space import Draft
from waggle.state.agent_questions import (
    ANSWER_CHARS_MAX,
    AgentQuestion,
    RunAnswer,
    find_question,
    list_questions,
)
from waggle.state.remarks import sent_back
from waggle.state.runs import Run, RunEnd, RunPlan, RunStatus, runs, worked
from waggle.state.tasks import Task
from waggle.view.trust import believed


class ResumedRun(Shape, frozen=True, kw_only=True):
    """What an agent did after `answer` resumed it."""

    agent: str
    status: RunStatus
    note: str
    question: str | None
    """Its next question, if it asked one."""
    result: CandidateShape | None
    passed: bool
    """Whether it finished with a candidate that passes the tests."""


class Answered(Shape, frozen=True, kw_only=True):
    """The questions that were answered, and what happens next."""

    task: str
    questions: list[str]
    """The text of each question."""
    queued: bool
    """Whether the task is back in the queue, where `waggle work` resumes it."""
    resumed: list[ResumedRun]
    """The agents that this command resumed itself: those of a race or a remark."""
    durable: Durable = Durable()


def _show(result: Answered) -> Iterator[str]:
    task = short(result.task)
    yield f"Answered {counted(len(result.questions), 'question')} on task {task}."
    if result.queued:
        yield "A running worker resumes the agent. If none is running, start one: `waggle work`."
    for run in result.resumed:
        agent = printable(run.agent, 40)
        if run.question is not None:
            yield f"{agent} asks:"
            yield from (f"  {visible(line)}" for line in run.question.split("\n"))
            yield f"Reply with `waggle answer {task} TEXT`."
        elif run.result is not None:
            candidate = short(run.result.id)
            yield f"{agent} made candidate {candidate}: {run.result.tested}"
            yield f"`waggle diff {candidate}` shows it, and `waggle show {task}` ranks it."
        else:
            yield f"{agent} made no candidate ({run.status}): {printable(run.note, 400)}"
            yield f"`waggle transcript {task}` shows what it printed."


def _exit_status(result: Answered) -> int:
    return 0 if not result.resumed or any(run.passed for run in result.resumed) else FAILED


@operation(
    "answer",
    example='waggle answer 3f2a "Use EUR"',
    show=_show,
    writes=True,
    tells="race",
    status=_exit_status,
    not_in_race="only the operator answers an agent's question",
)
def answer(
    call: Call, task: ThisTaskArg, text: Annotated[str, arg("TEXT", "your answer")]
) -> Answered:
    """Answer an agent's question, so that it resumes its task.

    A worker resumes a task of the queue. An agent that asked in a race is resumed immediately.
    """
    found = call.task(task)
    _check_text(text)
    questions = _select_questions(call, found)
    db, here = call.space.fresh(), call.space.replica
    queue_runs = {(run.replica, run.slot) for run in worked(db) if run.task == found.id}
    raced = [asked for asked in questions if (asked.replica, asked.slot) not in queue_runs]
    if call.first_write is None:
        _record_answers(call, found, questions, raced, text)
    call.space.seal()
    raced_ids = {asked.id for asked in raced}
    slots = [
        run.slot
        for run in runs(call.space.fresh(), found.id, here)
        if any(asked.id in raced_ids for _, asked in resuming.trace_questions(call.space, run)[-1:])
    ]
    _resume_runs(call, found, slots)
    refresh_snapshot(call)
    return Answered(
        task=found.id,
        questions=[asked.text for asked in questions],
        queued=len(raced) < len(questions),
        resumed=[_describe_run(call, run) for run in _list_runs(call, found, slots)],
        durable=Durable(frame=True),
    )


def _check_text(text: str) -> None:
    if not text.strip():
        raise WaggleError(
            "usage",
            "the answer is empty; nothing was recorded",
            'Give it after the task: `waggle answer TASK "Use EUR"`.',
        )
    if len(text) > ANSWER_CHARS_MAX:
        raise WaggleError(
            "limit",
            f"the answer is longer than {ANSWER_CHARS_MAX} characters; nothing was recorded",
            "Shorten it, or commit the details to a file and name that file in the answer.",
        )


def _select_questions(call: Call, task: Task) -> list[AgentQuestion]:
    """Return the open questions of `task` that this device can act on; raise if there are none."""
    db, here = call.space.fresh(), call.space.replica
    known = list_questions(db, believed(db, here))
    of_task = [asked for asked in known if asked.task == task.id]
    if call.first_write is not None:  # a repeated --key
        first = call.recorded(call.first_write, RunAnswer)
        return [asked for asked in of_task if asked.answer == first.text]
    queue_runs = {(run.replica, run.slot) for run in worked(db) if run.task == task.id}
    unanswered = [asked for asked in of_task if asked.answer is None]
    answerable = [
        asked
        for asked in unanswered
        if asked.replica == here or (asked.replica, asked.slot) in queue_runs
    ]
    if answerable:
        return answerable
    if unanswered:
        raise WaggleError(
            "environment",
            f"the agent asked in a race on device {unanswered[0].replica[:8]}, and only that device"
            " can resume it; nothing was recorded",
            f"Run `waggle answer {short(task.id)} TEXT` there.",
        )
    waiting = list(dict.fromkeys(short(asked.task) for asked in known if asked.answer is None))
    why = "its question was already answered" if of_task else "no agent has asked one"
    raise WaggleError(
        "not_found",
        f"task {short(task.id)} has no open question: {why}; nothing was recorded",
        f"These tasks have one: {few(waiting, 5)}. `waggle status` shows the questions."
        if waiting
        else f"To tell its next agent something: `waggle task edit {short(task.id)} --note TEXT`.",
    )


def _record_answers(
    call: Call,
    task: Task,
    questions: Sequence[AgentQuestion],
    raced: Sequence[AgentQuestion],
    text: str,
) -> None:
    """Append the answers, and in the same transaction a run for each of the `raced` questions."""
    plans: dict[str, RunPlan] = {}
    for asked in raced:
        joining.need_own(call.space, task, or_trusted=True)
        (asker,) = _list_runs(call, task, [asked.slot])
        spec = clients.for_here(asker.command)
        entering.must_start(call, [spec], task.body.base or "")
        plan = joining.next_run(call.space, task.id, spec, list(plans.values()))
        plans[asked.id] = replace(plan, base=asker.base)
    first, *others = (
        RunAnswer(
            question=asked.id, text=text, slot=plans[asked.id].slot if asked.id in plans else None
        )
        for asked in questions
    )
    call.append(first, *others, *plans.values())


def _resume_runs(call: Call, task: Task, slots: Sequence[int]) -> None:
    """Carry out the planned runs `slots`, in the task's race if that is still running."""
    waiting = [run for run in _list_runs(call, task, slots) if run.waits]
    for run in waiting:
        if not run.is_to_race:
            _resume_remark(call, task, run)
    left = [run.slot for run in waiting if run.is_to_race and not _joined(call, task, run.slot)]
    if left:
        request = entering.as_before(call, task, RaceRequest())
        carry_out(call, task, request, test_envs(call, request), left)[0].clear()


def _resume_remark(call: Call, task: Task, run: Run) -> None:
    """Carry out a `run` whose agent asked while it revised a queue candidate after a remark."""
    space = call.space
    first_run, _ = resuming.trace_questions(space, run)[0]
    remarks = sent_back(space.fresh(), task.id, space.replica, first_run.slot)
    try:
        carry_out_alone(call, task, remarks[0].candidate, run.slot)
    finally:
        (run,) = _list_runs(call, task, [run.slot])
        if run.status is None and not race.is_under_way(space, task.id):  # nothing would resume it
            end = RunEnd(task=task.id, slot=run.slot, status="stopped", note="it was stopped")
            space.append(Draft(body=end), agent_of(run, None))


def _list_runs(call: Call, task: Task, slots: Sequence[int]) -> list[Run]:
    local_runs = runs(call.space.fresh(), task.id, call.space.replica)
    return [run for run in local_runs if run.slot in slots]


def _describe_run(call: Call, run: Run) -> ResumedRun:
    space = call.space
    question = find_question(space.fresh(), run.task, space.replica, run.slot)
    standing = ranking.ballot_of(space, run.task).of(run.candidate) if run.candidate else None
    is_finished = run.status == "done" and question is None
    return ResumedRun(
        agent=run.name,
        status=run.status or "unfinished",
        note=run.note,
        question=question.text if question else None,
        result=shapes.candidate_shape(standing) if standing else None,
        passed=is_finished and standing is not None and not standing.exams.failed,
    )
