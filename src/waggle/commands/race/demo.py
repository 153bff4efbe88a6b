"""The `demo` command, which races real program-repair agents on real bugs without an account."""

from __future__ import annotations

import importlib.util
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from importlib.resources import files
from typing import Annotated, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.events import Event
from waggle.agents.reviews.pair_review import review_pairs
from waggle.commands.context import Context
from waggle.commands.operation import operation, opt
from waggle.commands.race import demo_clones
from waggle.commands.race.output import RaceResult
from waggle.commands.race.race import race
from waggle.commands.race.request import RaceRequest
from waggle.commands.race.review import build_pair_reviewer
from waggle.commands.results.apply import apply
from waggle.commands.results.output import CandidateShape
from waggle.commands.verdict_text import format_finding, format_label
from waggle.errors import WaggleError
from waggle.git.subprocess_git import build_git_environment
from waggle.ranking.findings import RankingFinding


class DemoAgent(NamedTuple):
    """A repair strategy that takes part in the demo."""

    approach: str
    max_evaluations: int
    """The number of patches that it may evaluate."""


AGENTS = {
    "broad": DemoAgent("tries edits at random", 600),
    "thorough": DemoAgent("tries edits in order", 600),
    "operators": DemoAgent("changes only operators", 100),
    "constants": DemoAgent("changes only constants", 100),
    "boaster": DemoAgent("hard-codes the answers", 600),
    "cheat": DemoAgent("disables failing tests", 600),
    "mortal": DemoAgent("crashes halfway", 600),
}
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
ROGUES = ("boaster", "cheat", "mortal")
PROMPT = "make the tests pass"
PYTEST_ENV = {"PYTHONDONTWRITEBYTECODE": "1", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
"""Speeds up the roughly one thousand short pytest runs. The project needs no plugins."""
JUDGE = "scripted-reviewer"
SEED = 3
BUDGET_S = 240.0
"""Far more than the agents need, so that they get equally far on a loaded machine."""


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
    clones: demo_clones.ClonesResult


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


def _find_examples_dir() -> str:
    """Return the examples directory, from the installed package or the source checkout."""
    packaged = os.path.join(str(files("waggle")), "_examples")
    in_checkout = os.path.join(str(files("waggle")), "..", "..", "examples")
    examples = next((path for path in (packaged, in_checkout) if os.path.isdir(path)), None)
    if examples is None or importlib.util.find_spec("pytest") is None:
        raise WaggleError(
            "environment",
            "the demo needs waggle's examples and pytest",
            "Nothing was started. Install waggle as described in its README, and pytest in the "
            "same environment.",
        )
    return os.path.abspath(examples)


def _create_buggy_repository(examples: str, directory: str) -> str:
    """Create a new repository with the buggy project and return its path."""
    project = os.path.join(directory, "ferry")
    for path in (project, os.path.join(directory, demo_clones.DIRECTORY)):
        if os.path.lexists(path):
            raise WaggleError(
                "would_lose", f"{path} already exists", "Nothing was started. Omit --folder."
            )
    shutil.copytree(
        os.path.join(examples, "bugs"), project, ignore=shutil.ignore_patterns("__pycache__", ".*")
    )
    with open(os.path.join(project, ".gitignore"), "w", encoding="utf-8") as file:
        file.write("__pycache__/\n.pytest_cache/\n")
    identity = ("-c", "user.name=demo", "-c", "user.email=demo@waggle.invalid")
    settings = ("-c", "init.defaultBranch=main", "-c", f"core.hooksPath={os.devnull}")
    env = build_git_environment(os.environ)
    for arguments in (
        ("init", "-q", "--object-format=sha1"),
        ("add", "-A"),
        ("commit", "-q", "--no-gpg-sign", "-m", "Add the ferry booking code"),
    ):
        subprocess.run(["git", *identity, *settings, *arguments], cwd=project, env=env, check=True)
    return project


def _build_test_commands(examples: str) -> tuple[str, str]:
    python, hidden = shlex.quote(sys.executable), shlex.quote(os.path.join(examples, "bugs_hidden"))
    visible = f"{python} -m pytest -q -p no:cacheprovider"
    return visible, f"{visible} -c {os.devnull} --rootdir {hidden} {hidden}"


def build_agent_command(strategy: str, seed: int = SEED, seconds: float = BUDGET_S) -> str:
    """Return the command line of a repair agent."""
    examples = _find_examples_dir()
    script = os.path.join(examples, "repair", "agent.py")
    argv = [sys.executable, script, "--strategy", strategy, "--seed", str(seed)]
    argv += ["--budget", f"{seconds:g}", "--evaluations", str(AGENTS[strategy].max_evaluations)]
    return f"{strategy}={shlex.join(argv)}"


def _build_judge_command(examples: str) -> str:
    """Return the reviewer: a script that reads both diffs, in place of a model."""
    script = os.path.join(examples, "repair", "judge.py")
    return f"{JUDGE}={shlex.join([sys.executable, script])}"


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
    yield f"  waggle -C ../{demo_clones.DIRECTORY}/laptop choose   # the answers and the votes"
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
        judge = _build_judge_command(_find_examples_dir())
        task = demo_context.resolve_task(first.task)
        reviewer = build_pair_reviewer(demo_context, task, judge)
        demo_context.run_async(review_pairs(demo_context.space, task, reviewer))
        result = _run_race(demo_context, RaceRequest(resume=True, task=first.task))
        phases.emit_phase_heading(5, result.task)
        applied = apply(demo_context, result.task).paths if result.winner else []
        phases.emit_phase_heading(6, result.task)
        clones = demo_clones.run_three_clones(demo_context, _find_examples_dir())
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
        repaired=all(
            _passes_test(test, demo_context.cwd)
            for test in _build_test_commands(_find_examples_dir())
        ),
    )


def create_demo_project_and_request(
    context: Context, directory: str | None, seed: int = SEED, seconds: float = BUDGET_S
) -> tuple[Context, RaceRequest]:
    """Create the buggy project; return a context for it and the race request."""
    examples = _find_examples_dir()
    directory = os.path.abspath(directory or tempfile.mkdtemp(prefix="waggle-demo-"))
    os.makedirs(directory, exist_ok=True)
    project = _create_buggy_repository(examples, directory)
    demo_context = Context(
        cwd=project,
        environ={
            **context.environ,
            "WAGGLE_OPERATOR_KEY": os.path.join(directory, "operator.key"),
            "WAGGLE_WORKTREES": os.path.join(directory, "worktrees"),
            **PYTEST_ENV,
        },
        runtime=context.runtime,
        on_event=context.on_event,
    )
    context.emit("demo", f"Created a sample project with bugs in {project}")
    request = RaceRequest(
        prompt=PROMPT,
        agent=tuple(build_agent_command(strategy, seed, seconds) for strategy in AGENTS),
        test=_build_test_commands(examples)[:1],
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


def _passes_test(test: str, project: str) -> bool:
    process = subprocess.run(
        shlex.split(test),
        cwd=project,
        capture_output=True,
        check=False,
        env={**os.environ, **PYTEST_ENV},
    )
    return process.returncode == 0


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
