"""The `demo` command: a queue run, a voted chain, three clones and a race, played by scripts."""

from __future__ import annotations

import os
from typing import Annotated

from waggle.agents.reviews.pair_review import review_pairs
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.operation import operation, opt
from waggle.interfaces.commands.race.demo_clones import run_three_clones
from waggle.interfaces.commands.race.demo_queue import run_queue
from waggle.interfaces.commands.race.demo_report import DemoResult, format_demo
from waggle.interfaces.commands.race.options import RaceRequest
from waggle.interfaces.commands.race.output import RaceResult
from waggle.interfaces.commands.race.race import race
from waggle.interfaces.commands.race.review import build_pair_reviewer
from waggle.interfaces.commands.results.apply import apply
from waggle.interfaces.commands.results.output import CandidateShape
from waggle.interfaces.demo.chain import run_chain
from waggle.interfaces.demo.contestants import (
    AGENTS,
    BUDGET_S,
    ROGUES,
    SCRIPTED_ROGUES,
    SCRIPTS,
    SEED,
    build_agent_command,
    build_judge_command,
    build_script_command,
)
from waggle.interfaces.demo.project import (
    build_demo_environ,
    build_quick_test_command,
    build_test_commands,
    create_project,
    find_examples_dir,
    is_repaired,
)
from waggle.isolation.sandbox.refusal import NoSandboxError
from waggle.workqueue.settings.sandbox_access import SandboxOptions, build_test_environment

PROMPT = "make the tests pass"


@operation(
    "demo",
    example="waggle demo",
    show=format_demo,
    progress_style="race",
    status=lambda result: 1 if result.list_failures() else 0,
    race_refusal="an agent that waggle started cannot start a race",
)
def demo(
    context: Context,
    *,
    folder: Annotated[
        str | None, opt("where to create the project (default: a new temporary directory)", "DIR")
    ] = None,
    seed: Annotated[
        int,
        opt(
            "the seed for the scripted agents' random choices; another one gives another run",
            "N",
            minimum=0,
        ),
    ] = SEED,
    seconds: Annotated[
        float, opt("the time budget for each agent in the race, in seconds", "S", minimum=0.001)
    ] = BUDGET_S,
    search: Annotated[
        bool,
        opt(
            "race seven programs that search for the bug fixes, instead of three with prepared "
            "patches; this takes minutes"
        ),
    ] = False,
) -> DemoResult:
    """Try waggle without an account.

    First, a queue of tasks becomes one tested branch: waggle catches a cheat, has a conflict
    rebased, and leaves a risky change for you to review. Then a vote keeps an unreliable agent on
    track, three clones agree and deploy once, and tests pick the right one of three patches. The
    agents are scripts, and waggle computes every result.

    The demo can take a minute, and exits with 1 if a result is wrong. It keeps its files, and
    prints the command that opens the review in your browser.
    """
    demo_context, request = create_demo_project_and_request(
        context, folder, seed, seconds, search=search
    )
    examples = find_examples_dir()
    try:
        context.emit("demo", "[1/4] Running agents on a queue of tasks...")
        queue = run_queue(demo_context)
        context.emit("demo", "[2/4] Voting on each step of a chain...")
        ensure_store(demo_context)
        chain = run_chain(demo_context.cwd, examples, demo_context.environ, seed)
        context.emit("demo", "[3/4] Answering a question on three clones...")
        clones = run_three_clones(demo_context)
        context.emit("demo", f"[4/4] Racing {len(request.agent)} agents to fix the bugs...")
        first = _run_race(demo_context, request)
        result = _review_race(demo_context, first) if search else first
        applied = apply(demo_context, result.task).paths if result.winner else []
    finally:
        demo_context.close()
    winner = result.choice.winner
    return DemoResult(
        folder=demo_context.cwd,
        race=result,
        before_review=first.choice.finding,
        winner=winner.author if winner else None,
        rogues=_describe_rogue_agents(result, ROGUES if search else SCRIPTED_ROGUES),
        applied=applied,
        repaired=is_repaired(demo_context.cwd, request.test[0]),
        clones=clones,
        chain=chain,
        searched=search,
        queue=queue,
    )


def create_demo_project_and_request(
    context: Context,
    directory: str | None,
    seed: int = SEED,
    seconds: float = BUDGET_S,
    *,
    search: bool = False,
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
    if not _has_working_sandbox(demo_context):
        demo_context.environ = {**demo_context.environ, "WAGGLE_SANDBOX": "none"}
        context.emit(
            "demo",
            "No sandbox works here, so the demo runs without one: its agents are waggle's own "
            "scripts. Other agents need one; to see how to get it, run `waggle doctor --quick`.",
        )
    if search:
        agents = [build_agent_command(strategy, seed, seconds) for strategy in AGENTS]
        test, _ = build_test_commands(examples)
    else:
        agents = [build_script_command(name) for name in SCRIPTS]
        test = build_quick_test_command()
    request = RaceRequest(
        prompt=PROMPT,
        agent=tuple(agents),
        test=(test,),
        jobs=os.cpu_count() or 2,
        timeout=2 * seconds,
        checkpoint_every=1.0,
        readable=(examples,),
    )
    return demo_context, request


def _has_working_sandbox(demo_context: Context) -> bool:
    try:
        build_test_environment(demo_context.checkout, demo_context.runtime, SandboxOptions())
    except NoSandboxError:  # the demo's own scripts need none
        return False
    return True


def _run_race(demo_context: Context, request: RaceRequest) -> RaceResult:
    result = race(demo_context, request)
    if not isinstance(result, RaceResult):
        raise TypeError("expected a RaceResult")
    return result


def _review_race(demo_context: Context, first: RaceResult) -> RaceResult:
    """Ask the scripted reviewer about the changes that disagree, and rank them again."""
    demo_context.emit("demo", "Asking a reviewer about the changes that disagree...")
    task = demo_context.resolve_task(first.task)
    reviewer = build_pair_reviewer(demo_context, task, build_judge_command(find_examples_dir()))
    demo_context.run_async(review_pairs(demo_context.space, task, reviewer))
    return _run_race(demo_context, RaceRequest(resume=True, task=first.task))


def _describe_rogue_agents(result: RaceResult, rogues: tuple[str, ...]) -> dict[str, str]:
    """Describe the outcome for each misbehaving agent."""
    places = {place.candidate.author: place for place in result.choice.places}
    outcomes = {}
    for rogue in rogues:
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
