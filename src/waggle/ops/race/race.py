"""`race`: the main job, end to end."""

from __future__ import annotations

import asyncio
import os
import shlex
from collections.abc import Callable, Collection, Iterator
from datetime import UTC, datetime
from typing import TypeAlias

import msgspec
from msgspec import Struct

from waggle.agents import acp, clients
from waggle.agents import race as racing
from waggle.agents.attempt import AGENT_S, Options
from waggle.agents.events import Event
from waggle.agents.noting import noting
from waggle.agents.race import Race
from waggle.agents.submission import Publish
from waggle.base.errors import FAILED, WaggleError
from waggle.base.process import ending, heeded
from waggle.base.words import short
from waggle.box.ways import announce
from waggle.choice.outcome import Outcome
from waggle.choice.verdicts import format_verdict
from waggle.exam import exam
from waggle.exam.exam import TEST_S, TestEnvironment, was_rehearsed
from waggle.exam.untested import untested
from waggle.ops import boxes
from waggle.ops.call import Call
from waggle.ops.choice import choosing, last_shown, ranking
from waggle.ops.choice.question import QuestionShape, open_questions
from waggle.ops.device.setup import ensure_store
from waggle.ops.operation import operation
from waggle.ops.race import entering
from waggle.ops.race.doors import Door
from waggle.ops.race.entering import RaceRequest
from waggle.ops.race.result import PLACES_SHOWN, RaceResult, RunShape, show_race
from waggle.ops.task.shapes import giving_up
from waggle.space import Draft
from waggle.state.runs import Run, runs
from waggle.state.task_kinds import TaskRemove
from waggle.state.tasks import Task
from waggle.worktree import commits, folders
from waggle.worktree.change import size

TestPlaces: TypeAlias = tuple[TestEnvironment, racing.KeptBack | None]
"""Where agents and tests run, and the tests that agents do not see."""


class ClientShape(Struct, frozen=True, kw_only=True):
    """A client that can be named as an agent."""

    name: str
    command: str
    source: str
    note: str


class ClientList(Struct, frozen=True, kw_only=True):
    """The known clients."""

    agents: list[ClientShape]


def _result_of(
    call: Call, task: Task, touched: list[str], race: Race, questions: list[QuestionShape]
) -> RaceResult:
    """What came of a race; a task without any result is free for others again."""
    found = ranking.outcome_of(call.space, task.id)
    choice = choosing.choice_of(call, task, found)
    ended = runs(call.space.fresh(), task.id, call.space.replica)
    winner = found.winner
    if winner is not None:
        last_shown.note(call, task.id, winner.id)
    elif not any(run.waits for run in ended):
        release = giving_up(call, task.id)
        if release:
            call.space.append(Draft(body=release), call.by)
    unfinished = [error.message for error in race.unfinished]
    return RaceResult(
        task=task.id,
        status=choice.status,
        winner=choice.winner,
        rivals=list(choice.rivals),
        why=choice.why,
        runs=[_shape(run) for run in ended],
        failures=race.failures,
        touched=touched,
        unfinished=unfinished,
        kept=race.kept,
        equals=len(found.equals),
        tied=bool(found.equals),
        brought=race.brought,
        untested=untested(call.space, task.id, task.body.base) if task.body.base else [],
        changes=_changes(call, found),
        questions=questions,
        choice=choice,
        passed=winner is not None
        and bool(winner.exams.passed)
        and not winner.exams.failed
        and not unfinished
        and (bool(winner.exams.tests) or not exam.ran_none(call.space, task.id)),
    )


def _changes(call: Call, found: Outcome) -> dict[str, str]:
    """How much the first results change, in words."""
    sizes = {}
    for place in found.places[:PLACES_SHOWN]:
        one = place.candidate
        if one.commit and call.space.objects.readable(one.commit):
            sizes[one.id] = size(call.repository, one.base, one.commit)
    return sizes


def _shape(run: Run) -> RunShape:
    until = None
    if run.status == "paused" and run.until is not None:
        until = datetime.fromtimestamp(run.until / 1000, UTC).astimezone().strftime("%a %H:%M")
    return RunShape(
        slot=run.slot,
        agent=run.name,
        status=run.status or "unfinished",
        duration_ms=run.duration_ms,
        candidate=run.candidate,
        note=run.note,
        until=until,
        tokens=run.tokens,
        cost_microusd=run.cost_microusd,
        model=run.used_model,
    )


def _is_well(result: RaceResult) -> bool:
    """Tell whether nothing went wrong; where there are no tests, none has passed either."""
    winner = result.winner
    return winner is not None and not winner.checks["failed"] and not result.unfinished


def show(result: RaceResult | ClientList) -> Iterator[str]:
    """Say what came of a race."""
    if isinstance(result, RaceResult):
        yield from show_race(result)
        return
    for one in result.agents:
        is_whole = one.name.endswith(one.command)
        yield one.name if is_whole else f"{one.name:<10} {one.command}"
        yield f"           {one.note}"
        yield f"           {one.source}"


@operation(
    "race",
    example='waggle race "make the tests pass" --agent claude --agent codex',
    show=show,
    tells="race",
    writes=True,
    status=lambda result: (
        0
        if isinstance(result, ClientList) or (_is_well(result) and not result.not_landed)
        else FAILED
    ),
    not_in_race="an agent in a race starts none",
)
def race(call: Call, request: RaceRequest) -> RaceResult | ClientList:
    """Let several agents try a task in parallel, keep everything, test it, show the best."""
    if request.list_agents:
        return _clients()
    if request.judge:
        entering.must_start(call, [request.judge])
    ensure_store(call)
    now, resumed = request, entering.resumed(call, request) if request.resume else None
    if resumed is not None:
        request = entering.as_before(call, resumed, now)
    places = test_envs(call, request)
    is_new = not (now.resume or now.task or call.first_write)
    task = resumed or entering.entered(call, request)
    entering.keep(call, task, request)
    try:
        under_way, touched = carry_out(call, task, request, places)
    except WaggleError as error:
        if is_new and error.code != "interrupted":
            _take_out(call, task, folder_of(call, task))
        raise
    questions = _asked(call, task, under_way.test_env, request.judge)
    under_way.clear()  # results are asked where set-up has worked
    result = _result_of(call, task, touched, under_way, questions)
    return _landed(call, task, result) if request.land else result


def folder_of(call: Call, task: Task) -> str:
    """Where the folders of a race's runs lie."""
    return os.path.join(call.worktrees, call.space.replica[:12], task.id[:16])


def carry_out(
    call: Call,
    task: Task,
    request: RaceRequest,
    places: TestPlaces,
    only: Collection[int] = (),
    publish: Callable[[Run], Publish] | None = None,
) -> tuple[Race, list[str]]:
    """Run what a race lacks, or `only` some of its runs; give it, and what changed meanwhile.

    `publish` is as `Race` has it. Raises `interrupted` where it is stopped.
    """
    test_env, kept_back = places
    os.makedirs(call.space.notes(task.id), exist_ok=True)
    found = runs(call.space.fresh(), task.id, call.space.replica)
    planned = [one for one in found if not only or one.slot in only]
    options = Options(
        folder=folder_of(call, task),
        jobs=request.jobs or min(len(planned), 8) or 1,
        checkpoint_s=request.checkpoint_every,
        timeout_s=request.timeout or AGENT_S,
        test_timeout_s=request.timeout or TEST_S,
        chain_bytes_max=request.max_size,
        session=call.environ.get("WAGGLE_SESSION"),
    )
    if test_env.box.kind != "box":
        call.tell("warning", announce(test_env.box), task.id)
    call.tell_page(task.id)
    call.listen = noting(call.space, call.listen)
    doors = Door(call, task.id)
    under_way = Race(call.space, task, options, test_env, doors, call.listen, kept_back)
    under_way.only, under_way.publish = only, publish
    try:
        for run in planned:
            said = {"slot": run.slot, "agent": run.name, "status": run.status}
            call.listen(Event(event="planned", task=task.id, **said))  # type: ignore[arg-type]
        return under_way, call.run(_until_stopped(under_way))
    except (KeyboardInterrupt, asyncio.CancelledError) as error:
        call.space.seal()
        raise WaggleError(
            "interrupted",
            f"the race of task {short(task.id)} was stopped; what the agents did is kept",
            f"Go on with `waggle race --resume --task {short(task.id)}`, or see "
            f"`waggle show {short(task.id)}`.",
        ) from error
    finally:
        doors.close()


def _landed(call: Call, task: Task, result: RaceResult) -> RaceResult:
    """Put the winner onto the user's branch, where the tests tell who that is."""
    from waggle.ops.branch.landing import land_result  # here: most races end before that

    why = None
    if result.winner is None or not result.passed:
        why = "no result passed all tests"
    elif (verdict := ranking.standing(call, result.winner.id).verdict) and not verdict.is_accepted:
        why = f"{format_verdict(verdict)}; `waggle apply` takes it once you have looked at it"
    elif result.equals:
        why = f"{result.equals} results pass all tests and differ"
    else:
        try:
            landed = land_result(call, task, result.winner.id)
            return msgspec.structs.replace(result, landed=landed.commit)
        except WaggleError as error:
            why = f"{error.message}. {error.next_step}"
    return msgspec.structs.replace(result, not_landed=why)


def _take_out(call: Call, task: Task, folder: str) -> None:
    """Leave nothing of a race that started no agent."""
    if not was_rehearsed(call.space, task.id):
        call.space.append(Draft(body=TaskRemove(task=task.id)), call.by)
        folders.remove(folder)


def _asked(
    call: Call, task: Task, test_env: TestEnvironment, judge: str | None
) -> list[QuestionShape]:
    """Ask at once what tells equal results apart; whoever stops that has the race's outcome."""
    questions: list[QuestionShape] = []
    equal = len(ranking.outcome_of(call.space, task.id).equals) > 1
    if not equal:
        return questions
    try:
        questions.extend(open_questions(call, task, test_env, judge))
    except WaggleError as error:
        call.tell("warning", error.message, task.id)
    except (KeyboardInterrupt, asyncio.CancelledError):
        what = "left open: `waggle question` looks again where the results differ"
        call.tell("warning", what, task.id)
    return questions


def test_envs(call: Call, request: RaceRequest) -> TestPlaces:
    """Where agents and tests run, and the tests that agents do not see."""
    asked = boxes.BoxOptions(
        writable=request.writable,
        readable=request.readable,
        ports=request.port,
        wanted=not request.no_box,
    )
    kept_back = _kept_back(call, request, asked)
    if kept_back:
        asked = msgspec.structs.replace(asked, hidden=(kept_back.files,))
    return boxes.test_env(call, asked), kept_back


def _kept_back(call: Call, request: RaceRequest, asked: boxes.BoxOptions) -> racing.KeptBack | None:
    """Tests that agents do not see; raise `usage` where they could."""
    if not request.exam:
        if request.exam_files is None:
            return None
        raise WaggleError(
            "usage",
            "--exam-files names no test to run in it",
            "Name it with --exam CMD. Nothing was started.",
        )
    files = os.path.realpath(os.path.join(call.cwd, request.exam_files or ""))
    if request.exam_files is None or not os.path.isdir(files):
        raise WaggleError(
            "usage",
            "--exam needs --exam-files DIR, the folder that its tests are in",
            "Put them into a folder of their own, which git does not track. Nothing was started.",
        )
    if commits.is_known(call.repository, files):
        raise WaggleError(
            "usage",
            f"agents could read {request.exam_files}: git tracks or ignores it",
            "History can be read, and what git ignores is lent to agents. Move it out of the "
            "repository; nothing was started.",
        )
    return racing.KeptBack(tests=request.exam, files=files, test_env=boxes.test_env(call, asked))


async def _until_stopped(under_way: Race) -> list[str]:
    """Run a race; a request to end, or a terminal that closes, stops it as Ctrl-C does."""
    going = asyncio.ensure_future(under_way.go())
    with heeded(ending(), going.cancel):
        return await going


def _clients() -> ClientList:
    shapes = [
        ClientShape(
            name=one.name,
            command=shlex.join(clients.command(one)),
            source=one.source,
            note=one.note,
        )
        for one in clients.CLIENTS
    ]
    speakers = [
        ClientShape(
            name=f"{acp.PREFIX}{one.command}",
            command=one.command,
            source=one.source,
            note=f"By the Agent Client Protocol. Install it: {one.install}",
        )
        for one in acp.AGENTS
    ]
    return ClientList(agents=[*shapes, *speakers])
