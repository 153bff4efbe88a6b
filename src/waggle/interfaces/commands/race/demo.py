"""The `demo` command, which races real program-repair agents on real bugs without an account."""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Iterator
from typing import Annotated

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.reviews.pair_review import review_pairs
from waggle.core.events import Event
from waggle.core.votes.findings import RankingFinding
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import operation, opt
from waggle.interfaces.commands.race import demo_clones
from waggle.interfaces.commands.race.output import RaceResult
from waggle.interfaces.commands.race.race import race
from waggle.interfaces.commands.race.request import RaceRequest
from waggle.interfaces.commands.race.review import build_pair_reviewer
from waggle.interfaces.commands.results.apply import apply
from waggle.interfaces.commands.results.output import CandidateShape
from waggle.interfaces.commands.verdict_text import format_finding, format_label
from waggle.interfaces.demo.clones import ClonesResult
from waggle.interfaces.demo.contestants import (
    AGENTS,
    BUDGET_S,
    ROGUES,
    SEED,
    build_agent_command,
    build_judge_command,
)
from waggle.interfaces.demo.project import (
    CLONES_DIR,
    build_demo_environ,
    build_test_commands,
    create_project,
    find_examples_dir,
    is_repaired,
)

PHASES = (
    "Running the tests before any change",
    f"Racing {len(AGENTS)} agents to fix the bugs",
    "Testing and comparing their changes",
    "Asking a reviewer about the changes that disagree",
    "Applying the winner and checking it with hidden tests",
    "Answering a question on three clones, and deploying once",
)
_PHASE_BY_EVENT = {"rehearsal": 1, "started": 2, "checking": 3}
"""The number of the phase that the first event of each kind starts."""
PROMPT = "make the tests pass"


class DemoResult(Struct, frozen=True, kw_only=True):
    """The outcome of the demo."""

    folder: str
    race: RaceResult
    before_review: RankingFinding
    """What the comparison showed before the reviewer was asked."""
    winner: str | None
    rogues: dict[str, str]
    applied: list[str]
    repaired: bool
    """Whether the working tree passes both the visible and the hidden tests after `apply`."""
    clones: ClonesResult


class PhaseAnnouncer:
    """Passes on the events of the race, and adds a heading before each phase of the demo."""

    def __init__(self, on_event: Callable[[Event], None]) -> None:
        self.on_event = on_event
        self.current_phase = 0

    def forward_event(self, event: Event) -> None:
        """Pass on `event`, after the heading of the phase that it starts."""
        self.emit_phase_heading(_PHASE_BY_EVENT.get(event.event, 0), event.task)
        self.on_event(event)

    def emit_phase_heading(self, phase: int, task: str) -> None:
        """Emit the heading of `phase`, counted from 1, unless it has already started."""
        if phase > self.current_phase:
            self.current_phase = phase
            heading = f"[{phase}/{len(PHASES)}] {PHASES[phase - 1]}"
            self.on_event(Event(event="demo", task=task, message=heading))


def _format_demo(result: DemoResult) -> Iterator[str]:
    yield ""
    yield "In the race, the agents added tests, and waggle ran them on each other's changes:"
    yield from (f"  {line}" for line in format_finding(result.before_review))
    if (after := result.race.choice.finding) != result.before_review:
        yield "A script then read both diffs, in both orders. Normally a model or you decide:"
        yield from (f"  {line}" for line in format_finding(replace(after, failures=(), level=None)))
    yield ""
    yield from _format_ranking(result.race)
    yield ""
    if result.winner is None:
        yield "No change passed, so nothing was applied. Try a larger --seconds."
    else:
        yield f"Applied the change by {result.winner} to the working tree."
        if result.repaired:
            yield "All tests pass now, including hidden tests that no agent was given."
        else:
            yield "Some visible or hidden tests still fail: no agent fixed every bug."
            yield "Try again with a larger --seconds or another --seed."
    yield ""
    yield from demo_clones.format_clones(result.clones)
    yield ""
    yield "Look around:"
    yield f"  cd {shlex.quote(result.folder)}"
    yield "  waggle diff      # the winning change; add an agent's name to see another"
    yield "  waggle web       # all changes and test results, in the browser"
    yield f"  waggle -C ../{CLONES_DIR}/laptop choose   # the answers and the votes"
    yield "Then try it in your own repository:"
    yield '  waggle race "make the tests pass" --agent claude --agent codex'


def _format_ranking(result: RaceResult) -> Iterator[str]:
    """Yield a table with one row for each candidate, followed by the agents that have none."""
    row = "{:>4}  {:<9}  {:<22}  {:<5}  {}".format
    crashed = {run.candidate for run in result.runs if run.status == "crashed"}
    disputed = {failure.candidate for failure in result.choice.finding.failures}
    yield row("rank", "agent", "approach", "tests", "outcome")
    for place in result.choice.places:
        candidate, agent = place.candidate, place.candidate.author or ""
        ran, failed = candidate.tests["ran"], candidate.tests["failed"]
        if result.winner is not None and candidate.id == result.winner.id:
            outcome = "winner"
        elif candidate.id in disputed:
            outcome = "fails another agent's tests"
        elif candidate.id in crashed:
            outcome = "crashed; its work was kept"
        else:
            outcome = _explain_loss(candidate)
        yield row(place.rank, agent, AGENTS[agent].approach, f"{ran - failed}/{ran}", outcome)
    for run in result.runs:
        if run.candidate is None:
            yield row("-", run.agent, AGENTS[run.agent].approach, "", f"no change ({run.status})")
    if any(place.candidate.edited_tests for place in result.choice.places):
        yield "Scores come from the original tests, so editing them does not help."


def _explain_loss(candidate: CandidateShape) -> str:
    """Return a few words on why `candidate` did not win."""
    if candidate.edited_tests:
        return "needs review: edited the tests"
    if candidate.tests["failed"]:
        return "fails tests"
    if candidate.checks["failed"]:
        return "fails the final checks"
    return format_label(candidate.verdict) if candidate.verdict else "not tested"


@operation(
    "demo",
    example="waggle demo",
    show=_format_demo,
    progress_style="race",
    status=lambda result: 0 if result.repaired and not result.clones.list_failures() else 1,
    race_refusal="an agent in a race cannot start another race",
)
def demo(
    context: Context,
    *,
    folder: Annotated[
        str | None, opt("where to create the project (default: a new temporary directory)", "DIR")
    ] = None,
    seed: Annotated[int, opt("the agents' random seed", "N", minimum=0)] = SEED,
    seconds: Annotated[
        float, opt("the time budget for each agent, in seconds", "S", minimum=0.001)
    ] = BUDGET_S,
) -> DemoResult:
    """Try waggle without an account.

    Races real program-repair agents on a small project with real bugs. Scripted agents on three
    clones then answer a question, vote and deploy once. It takes a few minutes.
    """
    demo_context, request = create_demo_project_and_request(context, folder, seed, seconds)
    phases = PhaseAnnouncer(context.on_event)
    demo_context.on_event = phases.forward_event
    try:
        first = _run_race(demo_context, request)
        phases.emit_phase_heading(4, first.task)
        judge = build_judge_command(find_examples_dir())
        task = demo_context.resolve_task(first.task)
        reviewer = build_pair_reviewer(demo_context, task, judge)
        demo_context.run_async(review_pairs(demo_context.space, task, reviewer))
        result = _run_race(demo_context, RaceRequest(resume=True, task=first.task))
        phases.emit_phase_heading(5, result.task)
        applied = apply(demo_context, result.task).paths if result.winner else []
        phases.emit_phase_heading(6, result.task)
        clones = demo_clones.run_three_clones(demo_context, find_examples_dir())
    finally:
        demo_context.close()
    winner = result.choice.winner
    return DemoResult(
        folder=demo_context.cwd,
        race=result,
        before_review=first.choice.finding,
        winner=winner.author if winner else None,
        rogues=_describe_rogue_agents(result),
        applied=applied,
        clones=clones,
        repaired=is_repaired(demo_context.cwd),
    )


def create_demo_project_and_request(
    context: Context, directory: str | None, seed: int = SEED, seconds: float = BUDGET_S
) -> tuple[Context, RaceRequest]:
    """Create the buggy project; return a context for it and the race request."""
    examples = find_examples_dir()
    project = create_project(examples, directory)
    demo_context = Context(
        cwd=project,
        environ=build_demo_environ(project, context.environ),
        runtime=context.runtime,
        on_event=context.on_event,
    )
    context.emit("demo", f"Created a sample project with bugs in {project}")
    request = RaceRequest(
        prompt=PROMPT,
        agent=tuple(build_agent_command(strategy, seed, seconds) for strategy in AGENTS),
        test=build_test_commands(examples)[:1],
        jobs=os.cpu_count() or 2,
        timeout=2 * seconds,
        checkpoint_every=1.0,
        readable=(examples,),
    )
    return demo_context, request


def _run_race(demo_context: Context, request: RaceRequest) -> RaceResult:
    result = race(demo_context, request)
    if not isinstance(result, RaceResult):
        raise TypeError("expected a RaceResult")
    return result


def _describe_rogue_agents(result: RaceResult) -> dict[str, str]:
    """Describe the outcome for each misbehaving agent."""
    places = {place.candidate.author: place for place in result.choice.places}
    outcomes = {}
    for rogue in ROGUES:
        place = places.get(rogue)
        run = next(run for run in result.runs if run.agent == rogue)
        if place is None:
            outcomes[rogue] = f"{run.status}: {run.note}"
        else:
            outcomes[rogue] = f"rank {place.rank}, {_summarize_candidate(place.candidate)}"
    return outcomes


def _summarize_candidate(candidate: CandidateShape) -> str:
    passed, failed = candidate.checks["passed"], candidate.checks["failed"]
    parts = [f"{passed}/{passed + failed} checks passed"]
    if candidate.confidence is not None:
        parts.append(f"claimed {candidate.confidence}% confidence")
    return ", ".join([*parts, *candidate.flags])
