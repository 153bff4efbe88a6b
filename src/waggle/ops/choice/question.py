"""`question`: the one question that decides between results which pass the same tests."""

from __future__ import annotations

import asyncio
import os
import tempfile
from collections.abc import Iterator, Mapping
from hashlib import blake2b
from typing import Annotated

import msgspec

from waggle.agents import joining, judging, prompts
from waggle.agents.task_verdicts import ENVIRONMENTS
from waggle.base.errors import WaggleError
from waggle.base.files import read_note, write_note
from waggle.base.shape import Shape
from waggle.base.words import printable, short
from waggle.choice.question import Answer, Question, latest_on
from waggle.exam import asking
from waggle.exam.asking import ComparedAnswers, OpenQuestion
from waggle.exam.exam import TestEnvironment
from waggle.log import statements
from waggle.log.entry import Agent
from waggle.ops import boxes
from waggle.ops.call import Call
from waggle.ops.choice import last_shown, ranking
from waggle.ops.operation import RacedTaskArg, operation, opt
from waggle.space import Draft
from waggle.state.tasks import Task
from waggle.worktree import folders

SHOWN_MAX = 9
"""As many as there are keys."""
QUESTIONS_MAX = 3
"""So many are asked one after the other, while results still differ."""
ASKED = "question.json"
"""The note of a task's last question."""
JudgeOption = Annotated[
    str | None, opt("an agent that answers in your place: a client or a command line", "CMD")
]


class SideShape(Shape, frozen=True, kw_only=True):
    """A value, and whose results give it."""

    value: str
    agents: list[str]


class QuestionShape(Shape, frozen=True, kw_only=True):
    """A question, and what was answered."""

    call: str
    answers: list[SideShape]
    answer: str | None
    """The value that is right."""
    judge: str | None = None
    """The agent that answered."""
    said: str = ""
    """Its words."""


class Asked(Shape, frozen=True, kw_only=True):
    """The questions, the last one perhaps open."""

    task: str
    questions: list[QuestionShape]
    leads: str | None
    """Who leads now."""


def _show(result: Asked) -> Iterator[str]:
    yield from show_questions(result.task, result.questions)
    if any(one.answer is not None for one in result.questions):
        yield f"{result.leads} leads" if result.leads else "no result passes all tests now"


@operation(
    "question",
    example="waggle question",
    show=_show,
    tells="progress",
    writes=True,
    not_in_race="the question is for the person who wants the work",
)
def question(
    call: Call,
    task: RacedTaskArg = None,
    *,
    answer: Annotated[
        int | None, opt("which value is right, by the number that is shown", "N", least=1, most=9)
    ] = None,
    value: Annotated[
        str | None, opt("what is right where none of them is, written as they are", "TEXT")
    ] = None,
    judge: JudgeOption = None,
) -> Asked:
    """Ask what is right where results differ that pass the same tests.

    The input on which they differ most is found; your answer decides, and stays as a test.
    """
    if call.racing:
        raise WaggleError(
            "not_allowed",
            "an agent of a race does not answer what decides it",
            "Vote instead: `waggle vote CANDIDATE --up`; the operator answers.",
        )
    wanted = call.task(task, results=True)
    if answer is None and value is None:
        questions = list(open_questions(call, wanted, _test_env(call, wanted), judge))
    else:
        questions = [_answered(call, wanted, answer, value)]
    winner = ranking.outcome_of(call.space, wanted.id).winner
    if winner is not None:
        last_shown.note(call, wanted.id, winner.id)
    return Asked(
        task=wanted.id, questions=questions, leads=_author(call, winner.id) if winner else None
    )


def _test_env(call: Call, task: Task) -> TestEnvironment:
    """Box with what the task's set-up makes: its race's, where that is still here."""
    folder = os.path.join(call.worktrees, call.space.replica[:12], task.id[:16], ENVIRONMENTS)
    return asyncio.run(boxes.build_environments(call, task, folder).prepare(task.body.base or ""))


def open_questions(
    call: Call, task: Task, test_env: TestEnvironment, judge: str | None
) -> Iterator[QuestionShape]:
    """Ask the person at the terminal, or a judge, until results differ no more or nobody answers.

    Raises `not_found`, with the reason, where there is no question.
    """
    tried = _tried(call, task, test_env)
    for _ in range(QUESTIONS_MAX):
        found = tried.question(_equals(call, task))
        if found is None:
            return
        write_note(call.space.notes(task.id, ASKED), msgspec.json.encode(found))
        asked = _judged(call, task, test_env, found, judge) if judge else _picked(call, task, found)
        yield asked
        if asked.answer is None:
            return


def _equals(call: Call, task: Task) -> Mapping[str, str]:
    """Different results that lead together, with their commits."""
    equals = ranking.outcome_of(call.space, task.id).equals
    return {one.id: one.commit for one in equals if one.commit}


def _tried(call: Call, task: Task, test_env: TestEnvironment) -> ComparedAnswers:
    results = _equals(call, task)
    if len(results) <= 1 or not task.body.base:
        raise WaggleError(
            "not_found",
            "there is nothing to ask: no two different results pass their tests equally well",
            "See `waggle choose`.",
        )

    def tell(words: str) -> None:
        call.tell("asking", words, task.id)

    folder = tempfile.mkdtemp(prefix="ask-", dir=call.worktrees)
    logs = call.space.notes(task.id)
    os.makedirs(logs, exist_ok=True)
    try:
        return asyncio.run(asking.compare(test_env, task, results, f"{folder}/result", logs, tell))
    finally:
        folders.remove(folder)


def _asked(call: Call, task: Task) -> OpenQuestion:
    found = read_note(call.space.notes(task.id, ASKED), OpenQuestion)
    if found is None:
        raise WaggleError(
            "usage",
            "no question was asked yet",
            "Run `waggle question` first; it shows the numbers.",
        )
    return found


# --- who answers -------------------------------------------------------------------------------


def _picked(call: Call, task: Task, found: OpenQuestion) -> QuestionShape:
    shown = _shape(call, found, None)
    rows = [*_question(shown), "Press its number; any other key leaves it open."]
    number = call.pick("\n".join(rows), len(shown.answers))
    if number is None:
        return shown
    right = _numbered(found, number)
    _take(call, task, found, right, None)
    return msgspec.structs.replace(shown, answer=right)


def _judged(
    call: Call, task: Task, test_env: TestEnvironment, found: OpenQuestion, judge: str
) -> QuestionShape:
    base = task.body.base or ""
    drawn = call.outside.entropy(16)
    sides = sorted(
        found.question.sides, key=lambda one: blake2b(one.value.encode(), key=drawn).digest()
    )
    spec = joining.anchored(judge, call.repository, base, call.cwd)
    verdict = asyncio.run(
        judging.judge(
            test_env,
            base,
            spec,
            prompts.whole(call.space, task),
            Question(found.question.call, tuple(sides)),
            tempfile.mkdtemp(prefix="judge-", dir=call.worktrees),
            call.space.notes(task.id, "judge.log"),
            lambda answer: call.space.append(Draft(body=answer.bill("judge", task.id)), call.by),
        )
    )
    right = sides[verdict.number - 1].value
    _take(call, task, found, right, verdict.by)
    shown = _shape(call, found, right)
    return msgspec.structs.replace(shown, judge=verdict.by.name, said=verdict.said)


def _answered(call: Call, task: Task, answer: int | None, value: str | None) -> QuestionShape:
    """Answer the question that was asked last; a repeated key gives what it answered."""
    first = call.first_write
    if first is not None:
        before = call.recorded(first, Answer)
        return QuestionShape(call=before.call, answers=[], answer=before.value)
    found = _asked(call, task)
    right = value if answer is None else _numbered(found, answer)
    _take(call, task, found, right or "", None, call.own_key())
    return _shape(call, found, right)


def _numbered(found: OpenQuestion, number: int) -> str:
    sides = found.question.sides
    if number > len(sides):
        raise WaggleError(
            "usage", f"there are {len(sides)} values", "Name one of them by its number."
        )
    return sides[number - 1].value


def _take(
    call: Call,
    task: Task,
    found: OpenQuestion,
    right: str,
    judge: Agent | None,
    own_key: str | None = None,
) -> None:
    """Let the right value be a test of the task: it decides now, and for what comes.

    A person's answer is signed, as a ruling; a judge's is its own.
    """
    made = call.space.next_operator_time(latest_on(call.space.fresh(), task.id))
    body = Answer(task=task.id, call=found.call.written, value=right, made=made)
    if judge is None:
        key = call.operator_key()
        body = statements.sign(key, body, body.said(call.space.name))
    values = {who: one.value for one in found.question.sides for who in one.candidates}
    standings = ranking.ballot_of(call.space, task.id).standings
    # Of results that are the same, one was asked for all.
    given = {one.result: values[one.id] for one in standings if one.id in values}
    for one in standings:
        if one.result in given:
            asking.record(call.space, one.id, found.call, given[one.result])
    call.space.append(Draft(body=body, key=own_key), judge or call.by)
    call.space.seal()


# --- what is shown -----------------------------------------------------------------------------


def _author(call: Call, candidate: str) -> str:
    return ranking.standing(call, candidate).name


def _shape(call: Call, found: OpenQuestion, answer: str | None) -> QuestionShape:
    sides = [
        SideShape(value=one.value, agents=[_author(call, who) for who in one.candidates])
        for one in found.question.sides[:SHOWN_MAX]
    ]
    return QuestionShape(call=found.question.call, answers=sides, answer=answer)


def _question(asked: QuestionShape) -> Iterator[str]:
    yield f"What is right for {printable(asked.call)}?"
    for number, one in enumerate(asked.answers, 1):
        say = "says" if len(one.agents) == 1 else "say"
        yield f"  {number}  {printable(one.value)}   {say} {printable(', '.join(one.agents), 80)}"


def show_questions(task: str, questions: list[QuestionShape]) -> Iterator[str]:
    """Show questions, with what was answered, or how to."""
    for one in questions:
        yield from _question(one)
        if one.answer is None:
            yield f"`waggle question {short(task)} --answer N` decides, and stays as a test;"
            yield "where none is right, `--value TEXT` says what is"
            continue
        if one.judge:
            yield f"{printable(one.judge, 40)} answers: {printable(one.said, 300)}"
        yield f"{printable(one.call)} gives {printable(one.answer)}: it is a test of the task now"
