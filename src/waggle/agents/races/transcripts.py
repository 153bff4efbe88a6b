"""Finds, reads and follows the output of the agents that ran on this device."""

from __future__ import annotations

import shlex
import sys
import threading
from collections.abc import Callable
from datetime import datetime

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.races.event_log import read_events
from waggle.agents.races.race_status import is_race_running
from waggle.agents.races.running import list_running_agents
from waggle.agents.races.timeline import build_timeline
from waggle.agents.records.runs import Run, list_planned_tasks, list_runs, list_task_agents
from waggle.base.errors import WaggleError
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import format_size, shorten_id
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.isolation.clients.output.transcript_parser import TranscriptReader
from waggle.isolation.clients.output.transcript_render import (
    Passage,
    RawPassage,
    parse_passages,
    select_transcript_page,
)
from waggle.isolation.sandbox import capped_log

END_BYTES_MAX = 1 << 20
"""How much of the end of a log is parsed, unless all of it is asked for."""
FOLLOW_INTERVAL_S = 0.3


def list_running_slots(space: LocalSpace, task: str) -> set[int]:
    """Return the runs of `task` that are in progress on this device."""
    return {item.slot for item in list_running_agents(space, task) if item.is_local}


def hide_earlier_end(space: LocalSpace, run: Run) -> Run:
    """Return `run` without a status if it was stopped or paused, and has been resumed since."""
    may_resume = run.status in {"paused", "stopped"}
    is_resumed = may_resume and run.slot in list_running_slots(space, run.task)
    return replace(run, status=None) if is_resumed else run


def get_log_path(space: LocalSpace, run: Run) -> str:
    """Return the file with the output of a local `run`."""
    return space.get_run_path(run.task, f"{run.label}.log")


def parse_output(
    space: LocalSpace, run: Run, output: bytes, work_tree: str | None
) -> tuple[list[RawPassage], TranscriptReader]:
    """Parse the `output` of `run` in the format of its client."""
    return parse_passages(
        output,
        command_lines.resolve_logged_spec(run.command).output_format,
        lambda: datetime.fromtimestamp(space.runtime.now_ms() / 1000).astimezone(),
        work_tree or "",
    )


def read_new_passages(
    space: LocalSpace, run: Run, offset: int, bytes_max: int, *, is_growing: bool
) -> tuple[list[RawPassage], int]:
    """Return what `run` has printed after `offset`, and the next offset; see `read_new_lines`."""
    log = get_log_path(space, run)
    part = capped_log.read_new_lines(log, offset, bytes_max, is_growing=is_growing)
    passages = parse_output(space, run, part.data, space.repository.work_tree)[0]
    if part.skipped:
        passages.insert(0, ("prints", f"[waggle skipped {format_size(part.skipped)} of output]"))
    return passages, part.end


def follow_run(
    space: LocalSpace,
    run: Run,
    find: str,
    on_passage: Callable[[Passage], None],
    stopped: threading.Event,
) -> Run:
    """Call `on_passage` with each passage that contains `find`, and return the last state of `run`.

    This continues until the run ends or `stopped` is set.
    """
    offset = 0
    is_growing = True
    while is_growing and not stopped.is_set():
        runs = list_runs(space.refresh_view(), run.task, space.replica)
        run = hide_earlier_end(space, next(item for item in runs if item.slot == run.slot))
        # A run that was killed never ends, and one that awaits its turn is not running yet.
        is_growing = not run.status and (
            is_race_running(space, run.task) or bool(list_running_slots(space, run.task))
        )
        new, offset = read_new_passages(space, run, offset, END_BYTES_MAX, is_growing=is_growing)
        for passage in select_transcript_page(new, sys.maxsize, 1, find).passages:
            on_passage(passage)
        stopped.wait(FOLLOW_INTERVAL_S if is_growing else 0)
    return run


def measure_elapsed_ms(space: LocalSpace, run: Run, now_ms: int) -> int | None:
    """Return how long an unfinished run has been working, or None if that was not recorded."""
    events = [event for event in read_events(space, run.task) if event.slot == run.slot]
    timeline = build_timeline(events, now_ms)
    intervals = timeline.lanes[0].agent_running_phases if timeline and timeline.lanes else ()
    if not intervals:
        return None
    return sum((phase.end_ms or now_ms) - phase.begin_ms for phase in intervals)


def find_agent_run(space: LocalSpace, agent: str, task: Task | None) -> tuple[Task, Run] | None:
    """Return the local run with the name or number `agent`, in `task` or else its newest task."""
    db = space.refresh_view()
    tasks = [task] if task else list_tasks_by_id(db, list_planned_tasks(db, space.replica))
    for searched in sorted(tasks, key=lambda item: (-item.at, item.id)):
        for run in list_runs(db, searched.id, space.replica):
            if agent in {run.name, str(run.slot)}:
                return searched, run
    return None


def select_task_run(space: LocalSpace, task: str) -> tuple[Run, tuple[str, ...]]:
    """Return a running or else the last local run of `task`, and the names of the others.

    Raise `not_found` if no agent has worked on it here.
    """
    runs = list_runs(space.refresh_view(), task, space.replica)
    if not runs:
        raise build_missing_run_error(space, task, None, names_task=True)
    running = list_running_slots(space, task)
    run = next((item for item in runs if item.slot in running), runs[-1])
    return run, tuple(item.name for item in runs if item is not run)


def build_missing_run_error(
    space: LocalSpace, task: str, agent: str | None, *, names_task: bool
) -> WaggleError:
    """Return the error for a `task` without a local run of `agent`, or of any agent."""
    for writer in list_task_agents(space.refresh_view(), task):
        name = get_writer_name(writer)
        if agent in {None, name} and not writer.startswith(f"{space.replica}/"):
            return WaggleError(
                "not_found",
                f"{label_writer(writer)} ran on another device, which has its transcript",
                f"Run `waggle transcript {shorten_id(task)} {shlex.quote(name)}` on that device.",
            )
    subject = "no agent" if agent is None else f"no agent {agent!r}"
    message = f"there is no transcript, because {subject} has run on this device"
    if names_task:
        message += f" for task {shorten_id(task)}"
        return WaggleError(
            "not_found", message, f"To see the task's agents, run `waggle show {shorten_id(task)}`."
        )
    return WaggleError("not_found", message, "To see the agents of a task, run `waggle show TASK`.")
