"""The `transcript` command, which shows an agent's messages and tool calls."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from datetime import datetime
from typing import Annotated

from waggle.agents import command_lines
from waggle.agents.races.event_log import read_events
from waggle.agents.races.timeline import build_timeline
from waggle.clients.output.transcript_render import (
    Passage,
    PassageKind,
    parse_passages,
    select_transcript_page,
)
from waggle.commands.context import Context
from waggle.commands.operation import arg, operation, opt
from waggle.errors import WaggleError
from waggle.log.entry import format_writer
from waggle.sandbox import capped_log
from waggle.state.runs import Run, RunStatus, list_planned_tasks, list_runs, list_task_agents
from waggle.state.tasks import Task, list_tasks_by_id
from waggle.utils.ids import get_writer_name
from waggle.utils.model import Model
from waggle.utils.text import (
    escape_invisible,
    format_count,
    format_duration,
    sanitize_line,
    shorten_id,
)

PAGE_BYTES = 32 * 1024
_PASSAGE_PREFIXES: dict[PassageKind, str] = {
    "says": "", "does": "> ", "gives": "| ", "trouble": "! ", "prints": "",
}  # fmt: skip


class Transcript(Model, frozen=True, kw_only=True):
    """One page of an agent's transcript."""

    task: str
    title: str
    slot: int
    agent: str
    status: RunStatus
    duration_ms: int | None
    tokens: int | None
    cost_microusd: int | None
    model: str | None
    log: str
    """The file with the agent's complete output."""
    passages: list[Passage]
    total: int
    """The number of passages in the whole transcript."""
    before: int
    """The number of matching passages before this page."""
    after: int


def _format_transcript(result: Transcript) -> Iterator[str]:
    yield (
        f"{sanitize_line(result.agent, 60)} on task {shorten_id(result.task)} "
        f"{sanitize_line(result.title, 80)}"
    )
    yield f"  {', '.join(format_run_stats(result))}"
    previous_number = 0
    for passage in result.passages:
        if passage.n != previous_number + 1:
            yield ""
        previous_number = passage.n
        prefix, margin = _PASSAGE_PREFIXES[passage.kind], f"{passage.n:>5}  "
        for line in escape_invisible(passage.text).split("\n"):
            yield f"{margin}{prefix}{line}"
            margin = " " * 7
        if passage.more:
            yield f"{margin}{prefix}... and {format_count(passage.more, 'more line')}"
    if not result.passages:
        yield "no passages match" if result.total else "the agent has not printed anything yet"
    elif result.before or result.after:
        yield (
            f"{result.before} earlier and {result.after} later passages; use --from N to start at "
            "one of them"
        )


def format_run_stats(result: Transcript) -> Iterator[str]:
    """Yield a run's status, duration, token count, cost and model as text."""
    yield result.status
    if result.duration_ms is not None:
        yield format_duration(result.duration_ms / 1000)
    if result.tokens is not None:
        yield f"{result.tokens:,} tokens"
    if result.cost_microusd is not None:
        yield f"${result.cost_microusd / 1_000_000:,.2f}"
    if result.model:
        yield sanitize_line(result.model, 60)


@operation(
    "transcript",
    example="waggle transcript claude --find test_add",
    show=_format_transcript,
    reads=True,
    in_race="freely",  # An agent can see only its own runs in the tables this reads.
)
def transcript(
    context: Context,
    task: Annotated[
        str | None, arg("[TASK]", "the task id (default: the agent's newest task on this device)")
    ] = None,
    agent: Annotated[str | None, arg("AGENT", "the agent's name or run number")] = None,
    *,
    find: Annotated[str, opt("show only passages that contain this text", "TEXT")] = "",
    from_: Annotated[
        int | None, opt("start at this passage (default: show the end)", "N", minimum=1)
    ] = None,
    limit: Annotated[int, opt("the maximum size of the output", "BYTES", minimum=1)] = PAGE_BYTES,
) -> Transcript:
    """Show an agent's transcript for a task.

    Includes the model's messages, its tool calls, the start of their results, and the run's
    duration and cost. For a plain command, shows its output. Transcripts are available only on the
    device where the agent ran.
    """
    if agent is None:
        task, agent = None, task
    if agent is None:
        raise WaggleError(
            "usage", "no agent was specified", "For example: `waggle transcript claude`."
        )
    run_task, run = _find_task_and_run(context, task, agent)
    command = command_lines.resolve_logged_spec(run.command)
    log = context.space.get_run_path(run_task.id, f"{run.label}.log")
    now_ms = context.runtime.now_ms()
    passages, reader = parse_passages(
        capped_log.read_capped_log(log),
        command.output_format,
        lambda: datetime.fromtimestamp(now_ms / 1000).astimezone(),
        context.repository.work_tree or "",
    )
    page = select_transcript_page(passages, limit, from_, find)
    return Transcript(
        task=run_task.id,
        title=run_task.body.title,
        slot=run.slot,
        agent=run.name,
        status=run.status or "unfinished",
        duration_ms=run.duration_ms
        if run.status
        else _measure_elapsed_ms(context, run_task.id, run, now_ms),
        tokens=run.tokens or reader.summary.tokens,
        cost_microusd=run.cost_microusd or reader.summary.cost_microusd,
        model=run.used_model or reader.summary.model or run.model,
        log=log,
        passages=page.passages,
        total=len(passages),
        before=page.before,
        after=page.after,
    )


def _measure_elapsed_ms(context: Context, task: str, run: Run, now_ms: int) -> int | None:
    """Return how long an unfinished run has been working, or None if that was not recorded."""
    events = [event for event in read_events(context.space, task) if event.slot == run.slot]
    timeline = build_timeline(events, now_ms)
    intervals = timeline.lanes[0].agent_running_phases if timeline and timeline.lanes else ()
    if not intervals:
        return None
    return sum((phase.end_ms or now_ms) - phase.begin_ms for phase in intervals)


def _find_task_and_run(context: Context, task: str | None, agent: str) -> tuple[Task, Run]:
    """Return the task and run that the arguments identify; raise `not_found`."""
    db, replica = context.space.refresh_view(), context.space.replica
    if task is not None or context.environ.get("WAGGLE_TASK"):
        searched_tasks = [context.resolve_task(task)]
    else:
        searched_tasks = sorted(
            list_tasks_by_id(db, list_planned_tasks(db, replica)),
            key=lambda item: (-item.at, item.id),
        )
    for run_task in searched_tasks:
        for run in list_runs(db, run_task.id, replica):
            if agent in {run.name, str(run.slot)}:
                return run_task, run
    run_task = context.resolve_task(task)
    for writer in list_task_agents(db, run_task.id):
        if get_writer_name(writer) == agent and not writer.startswith(f"{replica}/"):
            raise WaggleError(
                "not_found",
                f"{format_writer(writer)} ran on another device, which has its transcript",
                f"Run `waggle transcript {shorten_id(run_task.id)} {shlex.quote(agent)}` on that "
                "device.",
            )
    raise WaggleError(
        "not_found",
        f"no agent {agent!r} has run on this device"
        + (f" for task {shorten_id(run_task.id)}" if task else ""),
        "`waggle show TASK` lists a task's agents.",
    )
