"""The `demo` command, which races real program-repair agents on real bugs without an account."""

from __future__ import annotations

import importlib.util
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from importlib.resources import files
from typing import Annotated

from msgspec import Struct
from msgspec.structs import replace

from waggle.commands.context import Context
from waggle.commands.operation import operation, opt
from waggle.commands.race.output import RaceResult, format_race
from waggle.commands.race.race import race
from waggle.commands.race.request import RaceRequest
from waggle.commands.results.apply import apply
from waggle.commands.results.output import CandidateShape
from waggle.errors import WaggleError
from waggle.utils.text import sanitize_line, shorten_id

AGENTS = {
    "broad": 600,
    "thorough": 600,
    "operators": 100,
    "constants": 100,
    "boaster": 600,
    "cheat": 600,
    "mortal": 600,
}
"""Each repair strategy, and the number of patches that it may evaluate."""
ROGUES = ("boaster", "cheat", "mortal")
PROMPT = "make the tests pass"
PYTEST_ENV = {"PYTHONDONTWRITEBYTECODE": "1", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
"""Speeds up the roughly one thousand short pytest runs. The project needs no plugins."""
JUDGE = "scripted-judge"
SEED = 3
BUDGET_S = 240.0
"""Far more than the agents need, so that they get equally far on a loaded machine."""


class DemoResult(Struct, frozen=True, kw_only=True):
    """The outcome of the demo."""

    folder: str
    race: RaceResult
    winner: str | None
    rogues: dict[str, str]
    applied: list[str]
    repaired: bool
    """Whether the working tree passes both the visible and the hidden tests after `apply`."""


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


def _create_project(examples: str, directory: str) -> str:
    """Create a new repository with the buggy project and return its path."""
    project = os.path.join(directory, "ferry")
    shutil.copytree(
        os.path.join(examples, "bugs"), project, ignore=shutil.ignore_patterns("__pycache__", ".*")
    )
    with open(os.path.join(project, ".gitignore"), "w", encoding="utf-8") as file:
        file.write("__pycache__/\n.pytest_cache/\n")
    identity = ("-c", "user.name=demo", "-c", "user.email=demo@waggle.invalid")
    settings = ("-c", "init.defaultBranch=main", "-c", f"core.hooksPath={os.devnull}")
    for arguments in (
        ("init", "-q"),
        ("add", "-A"),
        ("commit", "-q", "-m", "a ferry line's books"),
    ):
        subprocess.run(["git", *identity, *settings, *arguments], cwd=project, check=True)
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
    argv += ["--budget", f"{seconds:g}", "--evaluations", str(AGENTS[strategy])]
    return f"{strategy}={shlex.join(argv)}"


def _build_judge_command(examples: str) -> str:
    """Return the judge: a script that knows the bugs and answers in place of the user."""
    script = os.path.join(examples, "repair", "judge.py")
    return f"{JUDGE}={shlex.join([sys.executable, script])}"


def _format_demo(result: DemoResult) -> Iterator[str]:
    yield from format_race(result.race)
    yield ""
    for rogue, outcome in result.rogues.items():
        yield f"{rogue:<8} {sanitize_line(outcome)}"
    yield ""
    if result.race.questions:
        yield f"{JUDGE} is a script that knows the bugs; in your own repository, waggle asks you"
    yield f"winner: {result.winner}; applied to {', '.join(result.applied)}"
    test_outcome = "now pass" if result.repaired else "do NOT all pass"
    yield f"the visible and hidden tests {test_outcome} in the working tree"
    task = shorten_id(result.race.task)
    yield f"explore: cd {result.folder} && waggle show {task} && git log --first-parent --all"
    yield ""
    yield "try it in your own repository:"
    yield '  waggle race "make the tests pass" --agent claude --agent codex --test "YOUR TESTS"'


@operation(
    "demo",
    example="waggle demo",
    show=_format_demo,
    progress_style="race",
    status=lambda result: 0 if result.repaired else 1,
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

    Races real program-repair agents on a small project with real bugs. It takes less than a minute.
    """
    demo_context, request = prepare_demo(context, folder, seed, seconds)
    request = replace(request, judge=_build_judge_command(_find_examples_dir()))
    try:
        result = race(demo_context, request)
        if not isinstance(result, RaceResult):
            raise TypeError("expected a RaceResult")
        applied = _apply_winner(demo_context, result)
    finally:
        demo_context.close()
    winner = result.choice.winner
    return DemoResult(
        folder=demo_context.cwd,
        race=result,
        winner=winner.author if winner else None,
        rogues=_describe_rogue_agents(result),
        applied=applied,
        repaired=all(
            _passes_test(test, demo_context.cwd)
            for test in _build_test_commands(_find_examples_dir())
        ),
    )


def prepare_demo(
    context: Context, directory: str | None, seed: int = SEED, seconds: float = BUDGET_S
) -> tuple[Context, RaceRequest]:
    """Create the buggy project; return a context for it and the race request."""
    examples = _find_examples_dir()
    directory = directory or tempfile.mkdtemp(prefix="waggle-demo-")
    os.makedirs(directory, exist_ok=True)
    project = _create_project(examples, directory)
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
    context.emit("demo", f"created a project with bugs in {project}")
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


def _apply_winner(demo_context: Context, result: RaceResult) -> list[str]:
    if result.winner is None:
        return []
    return apply(demo_context, result.task).paths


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
    parts = [
        f"{candidate.checks['passed']}/{candidate.checks['passed'] + candidate.checks['failed']} "
        "checks passed"
    ]
    if candidate.confidence is not None:
        parts.append(f"claimed {candidate.confidence}% confidence")
    return ", ".join([*parts, *candidate.flags])
