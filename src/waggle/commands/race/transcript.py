"""The `transcript` command, which shows an agent's messages and tool calls."""

from __future__ import annotations

import shlex
import sys
import threading
from collections.abc import Iterator
from datetime import datetime
from typing import Annotated

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.races.event_log import read_events
from waggle.agents.races.race_status import is_race_running
from waggle.agents.races.running import list_running_agents
from waggle.agents.races.timeline import build_timeline
from waggle.clients.output.transcript_parser import TranscriptReader
from waggle.clients.output.transcript_render import (
    Passage,
    PassageKind,
    RawPassage,
    parse_passages,
    select_transcript_page,
)
from waggle.commands.context import Context
from waggle.commands.operation import Arg, Tool, arg, operation, opt
from waggle.errors import InvalidError, NotFoundError, WaggleError
from waggle.log.entry import format_writer
from waggle.sandbox import capped_log
from waggle.sandbox.capped_log import LogPart
from waggle.state.runs import Run, RunStatus, list_planned_tasks, list_runs, list_task_agents
from waggle.state.tasks import Task, list_tasks_by_id
from waggle.utils.ids import get_writer_name
from waggle.utils.model import Model
from waggle.utils.text import (
    escape_invisible,
    format_count,
    format_duration,
    format_size,
    sanitize_line,
    shorten_id,
)

PAGE_BYTES = 32 * 1024
END_BYTES_MAX = 1 << 20
"""How much of the end of a log is parsed, unless all of it is asked for."""
FOLLOW_INTERVAL_S = 0.3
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
    skipped_bytes: int = 0
    """The size of the start of the log that was not read. The passages are counted from there."""
    other_agents: tuple[str, ...] = ()
    """The task's other agents on this device, if no agent was named."""
    was_followed: bool = False
    """Whether the passages were sent as `output` events instead."""
    is_running: bool = False
    """Whether an unfinished run is in progress, as opposed to killed or waiting for its turn."""


def _format_transcript(result: Transcript) -> Iterator[str]:
    yield (
        f"{sanitize_line(result.agent, 60)} on task {shorten_id(result.task)} "
        f"{sanitize_line(result.title, 80)}"
    )
    yield f"  {', '.join(format_run_stats(result))}"
    if result.other_agents:
        names = sanitize_line(", ".join(result.other_agents))
        yield f"  also on this task: {names} (`waggle transcript {shorten_id(result.task)} AGENT`)"
    if result.was_followed:
        return
    previous_number = 0
    for passage in result.passages:
        if passage.n != previous_number + 1:
            yield ""
        previous_number = passage.n
        yield from _format_passage(passage, "  " if result.skipped_bytes else f"{passage.n:>5}  ")
    if result.skipped_bytes:
        yield "this is the end of a long transcript; use --from 1 or --find TEXT to read the rest"
    elif result.status != "unfinished" and not result.total:
        yield "there is no transcript: the agent printed nothing, or `waggle clean` removed it"
    elif not result.passages:
        yield "no passages match" if result.total else "the agent has not printed anything yet"
    elif result.before or result.after:
        yield (
            f"{result.before} earlier and {result.after} later passages; use --from N to start at "
            "one of them"
        )


def _format_passage(passage: Passage, margin: str) -> Iterator[str]:
    prefix = _PASSAGE_PREFIXES[passage.kind]
    for line in escape_invisible(passage.text).split("\n"):
        yield f"{margin}{prefix}{line}"
        margin = " " * len(margin)
    if passage.more:
        yield f"{margin}{prefix}... and {format_count(passage.more, 'more line')}"


def format_run_stats(result: Transcript) -> Iterator[str]:
    """Yield a run's status, duration, token count, cost and model as text."""
    yield "running" if result.is_running else result.status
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
    progress_style="text",
    tool=Tool(
        "Show what a task's agent said and did last.",
        arguments=(Arg("task", "task id", required=True), Arg("agent", "if it has several")),
        hidden=("log",),
    ),
    in_race="freely",  # An agent can see only its own runs in the tables this reads.
)
def transcript(
    context: Context,
    task: Annotated[
        str | None, arg("[TASK]", "the task id (default: the agent's newest task on this device)")
    ] = None,
    agent: Annotated[
        str | None, arg("[AGENT]", "the agent's name or run number (default: a running one)")
    ] = None,
    *,
    find: Annotated[str, opt("show only passages that contain this text", "TEXT")] = "",
    from_: Annotated[
        int | None, opt("start at this passage (default: show the end)", "N", minimum=1)
    ] = None,
    limit: Annotated[int, opt("the maximum size of the output", "BYTES", minimum=1)] = PAGE_BYTES,
    follow: Annotated[bool, opt("keep printing until the run ends")] = False,
) -> Transcript:
    """Show an agent's transcript for a task.

    Includes the model's messages, its tool calls, the start of their results, and the run's
    duration and cost. For a plain command, shows its output. Transcripts are available only on the
    device where the agent ran.
    """
    if follow and (from_ or context.in_race):
        reason = "with --from" if from_ else "by an agent in a race"
        raise WaggleError("usage", f"--follow cannot be used {reason}", "Leave out --follow.")
    run_task, run, other_agents = _find_task_and_run(context, task, agent)
    run = _follow_run(context, run, find) if follow else hide_earlier_end(context, run)
    log, now_ms = get_log_path(context, run), context.runtime.now_ms()
    part = (
        LogPart(capped_log.read_capped_log(log), 0, 0)
        if find or from_
        else capped_log.read_new_lines(log, 0, END_BYTES_MAX, is_growing=False)
    )
    passages, reader = _parse_output(context, run, part.data)
    page = select_transcript_page(passages, limit, from_, find)
    summary = None if part.skipped else reader.summary  # a part does not tell the run's totals
    return Transcript(
        task=run_task.id,
        title=run_task.body.title,
        slot=run.slot,
        agent=run.name,
        status=run.status or "unfinished",
        duration_ms=run.duration_ms
        if run.status
        else _measure_elapsed_ms(context, run_task.id, run, now_ms),
        tokens=run.tokens or (summary.tokens if summary else None),
        cost_microusd=run.cost_microusd or (summary.cost_microusd if summary else None),
        model=run.used_model or reader.summary.model or run.model,
        log=log,
        passages=[] if follow else page.passages,
        total=len(passages),
        before=page.before,
        after=page.after,
        skipped_bytes=part.skipped,
        other_agents=other_agents,
        was_followed=follow,
        is_running=run.slot in _list_running_slots(context, run.task),
    )


def hide_earlier_end(context: Context, run: Run) -> Run:
    """Return `run` without a status if it was stopped or paused, and has been resumed since."""
    may_resume = run.status in {"paused", "stopped"}
    is_resumed = may_resume and run.slot in _list_running_slots(context, run.task)
    return replace(run, status=None) if is_resumed else run


def get_log_path(context: Context, run: Run) -> str:
    """Return the file with the output of a local `run`."""
    return context.space.get_run_path(run.task, f"{run.label}.log")


def _parse_output(
    context: Context, run: Run, output: bytes
) -> tuple[list[RawPassage], TranscriptReader]:
    return parse_passages(
        output,
        command_lines.resolve_logged_spec(run.command).output_format,
        lambda: datetime.fromtimestamp(context.runtime.now_ms() / 1000).astimezone(),
        context.repository.work_tree or "",
    )


def read_new_passages(
    context: Context, run: Run, offset: int, bytes_max: int, *, is_growing: bool
) -> tuple[list[RawPassage], int]:
    """Return what `run` has printed after `offset`, and the next offset; see `read_new_lines`."""
    log = get_log_path(context, run)
    part = capped_log.read_new_lines(log, offset, bytes_max, is_growing=is_growing)
    passages = _parse_output(context, run, part.data)[0]
    if part.skipped:
        passages.insert(0, ("prints", f"[waggle skipped {format_size(part.skipped)} of output]"))
    return passages, part.end


def _follow_run(context: Context, run: Run, find: str) -> Run:
    """Emit the passages of `run` that contain `find` until it ends, and return its final state."""
    stopped, offset, is_growing = threading.Event(), 0, True
    context.register_stop(stopped.set)
    while is_growing and not stopped.is_set():
        runs = list_runs(context.space.refresh_view(), run.task, context.space.replica)
        run = hide_earlier_end(context, next(item for item in runs if item.slot == run.slot))
        # A run that was killed never ends, and one that awaits its turn is not running yet.
        is_growing = not run.status and (
            is_race_running(context.space, run.task) or bool(_list_running_slots(context, run.task))
        )
        new, offset = read_new_passages(context, run, offset, END_BYTES_MAX, is_growing=is_growing)
        for passage in select_transcript_page(new, sys.maxsize, 1, find).passages:
            context.emit("output", "\n".join(_format_passage(passage, "")), run.task)
        stopped.wait(FOLLOW_INTERVAL_S if is_growing else 0)
    return run


def _measure_elapsed_ms(context: Context, task: str, run: Run, now_ms: int) -> int | None:
    """Return how long an unfinished run has been working, or None if that was not recorded."""
    events = [event for event in read_events(context.space, task) if event.slot == run.slot]
    timeline = build_timeline(events, now_ms)
    intervals = timeline.lanes[0].agent_running_phases if timeline and timeline.lanes else ()
    if not intervals:
        return None
    return sum((phase.end_ms or now_ms) - phase.begin_ms for phase in intervals)


def _find_task_and_run(
    context: Context, task: str | None, agent: str | None
) -> tuple[Task, Run, tuple[str, ...]]:
    """Return the task and the run that the arguments identify, and the agents not chosen.

    A single argument is an agent if one of that name has run, and otherwise a task.
    """
    name = agent or task
    if name is None:
        raise WaggleError(
            "usage", "no task or agent was specified", "For example: `waggle transcript claude`."
        )
    db, replica = context.space.refresh_view(), context.space.replica
    task = task if agent else None
    if task is not None or context.environ.get("WAGGLE_TASK"):
        searched_tasks = [context.resolve_task(task)]
    else:
        searched_tasks = sorted(
            list_tasks_by_id(db, list_planned_tasks(db, replica)),
            key=lambda item: (-item.at, item.id),
        )
    for run_task in searched_tasks:
        for run in list_runs(db, run_task.id, replica):
            if name in {run.name, str(run.slot)}:
                return run_task, run, ()
    named_task = None if agent else _find_task(context, name)
    run_task = named_task or context.resolve_task(task)
    if named_task and (runs := list_runs(db, run_task.id, replica)):
        running = _list_running_slots(context, run_task.id)
        run = next((item for item in runs if item.slot in running), runs[-1])
        return run_task, run, tuple(item.name for item in runs if item is not run)
    for writer in list_task_agents(db, run_task.id):
        remote_name = get_writer_name(writer)
        if (named_task or remote_name == name) and not writer.startswith(f"{replica}/"):
            raise WaggleError(
                "not_found",
                f"{format_writer(writer)} ran on another device, which has its transcript",
                f"Run `waggle transcript {shorten_id(run_task.id)} {shlex.quote(remote_name)}` on "
                "that device.",
            )
    raise WaggleError(
        "not_found",
        f"no agent{'' if named_task else f' {name!r}'} has run on this device"
        + (f" for task {shorten_id(run_task.id)}" if task or named_task else ""),
        "`waggle show TASK` lists a task's agents.",
    )


def _list_running_slots(context: Context, task: str) -> set[int]:
    return {item.slot for item in list_running_agents(context.space, task) if item.is_local}


def _find_task(context: Context, prefix: str) -> Task | None:
    try:
        return context.resolve_task(prefix)
    except (NotFoundError, InvalidError):  # the prefix does not name a task
        return None
