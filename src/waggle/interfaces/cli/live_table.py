"""The progress of a race or a queue run: a live table on a terminal, and plain lines otherwise."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator

from rich.console import Console
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from waggle.agents.races.running import PHASE_LABELS, format_usage
from waggle.base.utils.text import (
    format_cost,
    format_duration,
    replace_control_chars,
    sanitize_line,
    shorten_id,
    wrap_line,
)
from waggle.core.events import PHASE_BY_EVENT, Event, RowProgress, format_run_status
from waggle.core.votes.stored_reasons import explain_reason
from waggle.interfaces.system import print_line

_STYLES = {
    "running": "cyan",
    "testing": "cyan",
    "done": "green",
    "crashed": "red",
    "timeout": "red",
    "paused": "yellow",
    "unfinished": "yellow",
    "held": "magenta",
    "limit": "magenta",
    "warning": "yellow",
    "output": "dim",
}

NOTE_CHARS_MAX = 600
"""Room for waggle's sentences about a run, and the start of the output that follows them."""
PROGRESS_BAR_COLUMNS = 20
PROGRESS_LINE_INTERVAL_MS = 30_000
"""How often redirected output gets a line with the progress of a table, after the first."""
_PHASES = {
    "set_up": "setup",
    "rehearsal": "baseline tests",
    "finals": "final checks",
    "asking": "comparing candidates",
}
"""The titles of the slow phases that apply to the whole race, by event."""


class RunRow:
    """A table row for one run or one phase of the race."""

    def __init__(self, agent: str) -> None:
        self.agent = agent
        self.state = "waiting"
        self.end_state = "done"
        """How the run ended. It is shown again after the run's candidate has been tested."""
        self.started_s: float | None = None
        self.duration_s: float | None = None
        self.checks: list[Event] = []
        self.activity = ""
        """What the agent is doing, or why it ended."""
        self.usage = ""
        self.task = ""
        """The task's id and title, if agents are working on several tasks."""

    def apply_event(self, event: Event, now: float) -> None:
        """Update the row for an event at `now`, in monotonic seconds."""
        if event.event == "started":
            self.state, self.started_s = "running", now
        elif event.event == "doing":
            self.activity = event.message or ""
            self.usage = format_usage(event.tokens, event.cost_microusd)
        elif event.event == "ended":
            self.state = self.end_state = event.status or "done"
            self.duration_s = (event.duration_ms or 0) / 1000
            self.activity = event.message or ""
        elif event.event == "checking":
            self.state, self.activity = "testing", ""
        elif event.event == "check":
            self.checks.append(event)
            self.state = self.end_state
            is_explained = event.exit == 0 or bool(event.fails)
            self.activity = "" if is_explained else f"failed: {event.command}"
        elif event.event == "unfinished":
            self.state, self.activity = "unfinished", event.message or ""

    def format_elapsed(self, now: float) -> str:
        """Return how long the agent has been working."""
        if self.duration_s is not None:
            return format_duration(self.duration_s)
        return "" if self.started_s is None else format_duration(now - self.started_s)

    @property
    def test_summary(self) -> str:
        if not self.checks:
            return ""
        failed = [check for check in self.checks if check.exit]
        failed_count = sum(check.fails or 0 for check in failed)
        if failed_count:
            total = sum(check.tests or 0 for check in self.checks)
            return f"{total - failed_count}/{total} passed"
        if failed:
            return "failed"
        skipped_count = sum(check.skipped or 0 for check in self.checks)
        return f"passed, {skipped_count} skipped" if skipped_count else "passed"


class LiveTable:
    """A live terminal table of a race, with one row for each agent."""

    headings: tuple[str, ...] = ("agent", "state", "time", "tests", "cost")

    def __init__(self, console: Console) -> None:
        self.rows: dict[tuple[str, int], RunRow] = {}
        self.phases: list[RunRow] = []
        self.console = console
        self.wants_answer = False
        self.row_progress: RowProgress | None = None
        # The table is transient because the final report repeats what matters on one screen.
        self.live = Live(
            get_renderable=self.render_table, console=console, refresh_per_second=4, transient=True
        )
        self._is_finished = False

    def handle_event(self, event: Event) -> None:
        """Update the table. Events that belong to no agent are printed above it."""
        # It would hide a question, which only warnings precede.
        if event.event != "warning" and not self._is_finished:
            self.live.start()
        if event.rows:
            self.row_progress = event.rows
            return
        self.wants_answer = event.wants_answer or self.wants_answer
        if event.event in {*_PHASES, "started"}:
            self._advance_phase(event, time.monotonic())
        if event.event in _PHASES:
            return
        if event.slot is None:
            for line in _format_event_lines(event):
                self.console.print(Text(line, style=_STYLES.get(event.event, "")))
            return
        row = self.rows.setdefault((event.task, event.slot), RunRow(event.agent or ""))
        if event.event == "planned" and event.status:
            row.state = event.status
        row.apply_event(event, time.monotonic())

    def _advance_phase(self, event: Event, now: float) -> None:
        """End the current phase, and start the one that `event` announces."""
        title = _PHASES.get(event.event)
        if event.event == "asking" and self.wants_answer:
            title = "vote"
        last = self.phases[-1] if self.phases else None
        if last is not None and last.duration_s is None and last.agent != title:
            last.state, last.duration_s, last.activity = "done", now - (last.started_s or now), ""
        if title is not None and (last is None or last.agent != title):
            last = RunRow(title)
            last.state, last.started_s = "running", now
            self.phases.append(last)
        if title is not None and last is not None:
            last.activity = event.command or event.message or ""

    def render_table(self) -> Table:
        if self.row_progress:
            return _render_row_progress(self.row_progress)
        # Leave room for the `^C` that the terminal echoes, or a stale row stays on the screen.
        width = self.console.width - len("^C")
        # A heading that is drawn while the first message is printed would end up on its line.
        has_rows = bool(self.phases or self.rows)
        table = Table(box=None, pad_edge=False, width=width, show_header=has_rows)
        headings = [name for name in self.headings if name != "tests" or not self.wants_answer]
        for heading in headings:
            table.add_column(heading, no_wrap=True)
        table.add_column("activity", no_wrap=True, overflow="ellipsis", ratio=1)
        now = time.monotonic()
        for row in (*self.phases, *(row for _, row in sorted(self.rows.items()))):
            cells = {  # Text keeps brackets from being read as markup
                "task": Text(sanitize_line(row.task, width // 3)),
                "agent": Text(sanitize_line(row.agent, 24)),
                "state": Text(
                    format_run_status(row.state, wants_answer=self.wants_answer),
                    style=_STYLES.get(row.state, ""),
                ),
                "time": Text(row.format_elapsed(now)),
                "tests": Text(row.test_summary),
                "cost": Text(row.usage),
            }
            table.add_row(*(cells[name] for name in headings), Text(sanitize_line(row.activity)))
        return table

    def finish(self) -> None:
        """Stop the live display and release the terminal."""
        self._is_finished = True
        self.live.stop()


class QueueTable(LiveTable):
    """A live table of a worker's running agents, below a line for each event."""

    headings = ("task", "agent", "state", "time", "cost")

    def __init__(self, print_event: Callable[[Event, Callable[[str], None]], None]) -> None:
        self._print_event = print_event
        super().__init__(Console())
        self.live.start()

    def handle_event(self, event: Event) -> None:
        """Print `event`, and add, update or remove the row of its run."""
        self._print_event(event, self._print_wrapped)
        key = event.task, event.slot or 0
        if event.event in {"ended", "reviewed"}:
            self.rows.pop(key, None)
        elif event.event == "stopped":
            self.rows = {other: row for other, row in self.rows.items() if other[0] != event.task}
        elif event.slot and (phase := PHASE_BY_EVENT.get(event.event)):
            row = self.rows.setdefault(key, RunRow(event.agent or ""))
            row.task = f"{shorten_id(event.task)} {event.title}"
            row.state, row.activity = PHASE_LABELS[phase], ""
            row.started_s = row.started_s or time.monotonic()
        elif event.event == "doing" and key in self.rows:
            self.rows[key].apply_event(event, time.monotonic())

    def _print_wrapped(self, line: str) -> None:
        self.console.print(Text("\n".join(wrap_line(line, self.console.width))), soft_wrap=True)


def format_row_progress(progress: RowProgress) -> str:
    """Return the rows, the open rows, the cost and the time left."""
    parts = [f"{progress.done:,} of {progress.total:,} rows", f"{progress.open:,} open"]
    if progress.cost_microusd:
        parts.append(format_cost(progress.cost_microusd, progress.unpriced))
    if progress.left_ms is not None:
        parts.append(f"about {format_duration(progress.left_ms / 1000)} left")
    return ", ".join(parts)


def _render_row_progress(progress: RowProgress) -> Table:
    grid = Table.grid(padding=(0, 1))
    bar = ProgressBar(total=progress.total, completed=progress.done, width=PROGRESS_BAR_COLUMNS)
    grid.add_row(bar, Text(format_row_progress(progress), no_wrap=True))
    return grid


def _format_event_lines(event: Event) -> Iterator[str]:
    message, command = event.message or "", sanitize_line(event.command or "", 100)
    if event.event == "tests":
        yield f"tests: {command} ({sanitize_line(message)})"
    elif event.event == "set_up":
        yield f"setup: {command}"
    elif event.event == "output":
        yield from (f"    {sanitize_line(row)}" for row in message.splitlines())
        yield f"full output: {event.log}"
    elif event.event == "testing" and event.slot is None:  # its message names what is tested
        yield f"testing: {sanitize_line(message, len(message))}"
    elif event.event == "page":
        yield f"watch in the browser: {message}"
    elif event.event == "warning":
        yield f"note: {sanitize_line(message, len(message))}"
    elif event.slot is None:
        yield sanitize_line(message, len(message)) or event.event
    else:
        yield f"{event.agent}: {_describe_agent_event(event)}"


def _describe_agent_event(event: Event) -> str:
    if event.event == "check":
        command = sanitize_line(event.command or "", 100)
        verb = "passes" if event.exit == 0 else "fails"
        skipped = f" ({event.skipped} skipped)" if event.skipped else ""
        return f"{verb} the existing tests{skipped}: {command}"
    if event.event == "planned" and event.status:
        return f"previously {event.status}"
    if event.event == "doing":
        return sanitize_line(event.message or "")
    if event.event == "checkpoint":
        return f"saved a checkpoint ({event.size} bytes)"
    label = _format_end_status(event) if event.event == "ended" else event.event
    label = {"planned": "queued", "checking": "running tests"}.get(label, label)
    message = event.message or ""
    if event.status == "crashed":  # The last line of its output usually has the cause.
        message = message.strip().rpartition("\n")[2]
    elif event.event == "ended":  # its message is the note that the log stores
        message = explain_reason(message)
    return f"{label}: {sanitize_line(message, NOTE_CHARS_MAX)}" if message else label


def _format_end_status(event: Event) -> str:
    return format_run_status(event.status or "ended", wants_answer=event.wants_answer)


def print_plain_event(event: Event) -> None:
    """Print the log lines of `event`."""
    for row in _format_event_lines(event):
        print_line(replace_control_chars(row))


class PlainEventPrinter:
    """Prints every event, but the progress of a table only now and then."""

    def __init__(self) -> None:
        self._next_progress_ms = 0

    def handle_event(self, event: Event) -> None:
        """Print `event` if it is due."""
        if event.rows is None:
            print_plain_event(event)
        elif event.rows.elapsed_ms >= self._next_progress_ms:
            self._next_progress_ms = event.rows.elapsed_ms + PROGRESS_LINE_INTERVAL_MS
            print_line(format_row_progress(event.rows))


def print_event_if_important(event: Event) -> None:
    """Print `event` to stderr if it is a heading, a problem or the end of an agent's run."""
    lines: list[str] = []
    if event.event == "ended":
        seconds = (event.duration_ms or 0) / 1000
        agent = sanitize_line(event.agent or "")
        lines = [f"      {agent}: {_format_end_status(event)} after {seconds:.0f} s"]
    elif event.event in {"demo", "warning", "output", "unfinished"}:
        lines = list(_format_event_lines(event))
    for line in lines:
        sys.stderr.write(replace_control_chars(line) + "\n")


def create_race_listener(
    *, brief: bool = False
) -> tuple[Callable[[Event], None], Callable[[], None]]:
    """Return an event listener suited to stdout, and the function that finishes it.

    With `brief`, a pipe or file gets no events, and stderr gets a short log of them.
    """
    console = Console()
    if not console.is_terminal:
        return (
            print_event_if_important if brief else PlainEventPrinter().handle_event
        ), lambda: None
    table = LiveTable(console)
    return table.handle_event, table.finish
