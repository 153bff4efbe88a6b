"""What a person reads after a form: the command's own lines, without advice that has a button."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, cast

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import UserAction, format_lines
from waggle.base.utils.text import join_sentences
from waggle.interfaces.commands.landing.landed import Landed, format_landing_outcome
from waggle.interfaces.commands.operation import AnyOperation
from waggle.interfaces.commands.tasks.edit_text import TaskWritten, format_edited_task
from waggle.interfaces.web.item_forms import FORM_COMMANDS

if TYPE_CHECKING:
    from waggle.interfaces.commands.device.sync import SpaceSynced, Synced
    from waggle.interfaces.commands.race.output import RaceResult


def list_result_lines(
    operation: AnyOperation, result: Struct, *, is_retry: bool = False
) -> list[str]:
    """Return the lines that show the `result` of `operation`. The first says what happened."""
    if summary := _summarize_long_report(operation.name, result):
        return summary
    if is_retry:  # that its note outdates the earlier work is its purpose, and no warning
        result = replace(result, effect="")
    lines = operation.show(result)
    if isinstance(result, Landed):  # the Markdown for a pull request would bury the outcome
        lines = format_landing_outcome(result)
    elif operation.name == "task edit":
        lines = format_edited_task(cast("TaskWritten", result), with_details=False)
    return list(format_lines(line for line in lines if not _is_on_a_page(line)))


def _is_on_a_page(line: str | UserAction) -> bool:
    """Return whether `line` advises a command for which the web UI has a button or a page."""
    if not isinstance(line, UserAction):
        return False
    return line.is_reading or line.command in FORM_COMMANDS


def _summarize_long_report(command: str, result: Struct) -> list[str]:
    """Return a summary in place of a report of many lines, if that has nothing to warn of."""
    if command == "race":
        return list(_summarize_race(cast("RaceResult", result)))
    if command == "sync":
        return list(_summarize_sync(cast("Synced", result)))
    return []


def _summarize_race(result: RaceResult) -> Iterator[str]:
    # Answers, landings and repairs have details that only the full report gives.
    is_unusual = result.answers or result.landed or result.not_landed
    if is_unusual or result.touched or result.kept or result.unfinished:
        return
    if any(run.status == "paused" for run in result.runs):
        yield "The race has ended early again, because an agent is paused."
    elif result.finding.line:
        yield join_sentences("The race has ended.", result.finding.line)
        yield from result.untested
    else:
        yield "The race has ended. The task's page has its results."


def _summarize_sync(result: Synced) -> Iterator[str]:
    names = [remote.remote for space in result.spaces for remote in space.report.remotes]
    if names and result.whole and all(map(_is_routine_sync, result.spaces)):
        yield f"Synced with {', '.join(dict.fromkeys(names))}."


def _is_routine_sync(space: SpaceSynced) -> bool:
    """Return whether the report on `space` has nothing but counts."""
    news = (space.begun, space.held_back, space.waiting, space.doubles, space.conflicts)
    if space.report.was or any(news):
        return False
    return all(
        remote.takes and not (remote.findings or remote.beats.refused or remote.beats.trouble)
        for remote in space.report.remotes
    )
