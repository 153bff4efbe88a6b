"""Chooses the actions that `status` prints below an item. No command is ever cut."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from waggle.base.actions import UserAction, format_actions, format_command_line
from waggle.base.utils.text import ELLIPSIS, count_columns, sanitize_line, shorten_id
from waggle.core.task_actions import build_show_action
from waggle.core.votes.finding_text import list_choices
from waggle.interfaces.commands.output.briefing_lines import shorten_outside_commands
from waggle.workqueue.attention.items import AttentionItem

_READ_IN_FULL = UserAction(
    label="Read all of it", command="status", options=(("verbose", ""),), is_reading=True
)
_READ_EFFECT = UserAction(label="Read first", command="effects", is_reading=True)
FULL_STATUS_COMMAND = format_command_line(_READ_IN_FULL)


def list_actions(item: AttentionItem) -> list[UserAction]:
    """Return the actions of `item`, with one that shows what an approval would cover."""
    actions = list(item.actions)
    if item.kind == "effect" or (item.effect and (item.effect.answers or item.effect.warning)):
        if not any(action.command == _READ_EFFECT.command for action in actions):
            actions.insert(0, _READ_EFFECT)
    elif item.task and _is_about_candidates(item) and not _has_reading(actions):
        actions.append(build_show_action(item.task, "Read"))
    return actions


def _has_reading(actions: Sequence[UserAction]) -> bool:
    return any(action.is_reading for action in actions)


def _is_about_candidates(item: AttentionItem) -> bool:
    if item.kind == "question":  # its candidate is unfinished work
        return False
    return bool(item.candidate or item.finding.needs_person or item.options)


def format_hint_lines(
    item: AttentionItem, columns: int, lines_max: int, *, has_more_notes: bool
) -> list[str]:
    """Return the required actions of `item`, and as many others as fit on the same line.

    `has_more_notes` means that not all of what to know before deciding is printed above them.
    """
    actions = list_actions(item)
    if has_more_notes and not _has_reading(actions):
        actions.append(_READ_IN_FULL)
    if not actions:
        return []
    required = _select_required_actions(item, actions)
    line = _fill_line(required, actions, columns)
    # Trust is never advised without its condition and its consequence, even if the line wraps.
    if _fits(line, columns) or required[0].command == "members trust":
        return [line]
    # A label is shorter than the sentence about a command's outcome.
    labeled = [replace(action, outcome="") for action in required]
    line = _format_chosen(labeled, has_others=_has_other_remedies(required, actions))
    if _fits(line, columns):
        return [line]
    if len(required) <= lines_max:
        lines = [_fit_action(action, columns) for action in required]
        if all(_fits(line, columns) for line in lines):
            return lines
    if item.task and list_choices(item.finding):
        return [f"`waggle choose {shorten_id(item.task)}` shows both sides, and how to take one"]
    return [f"`{FULL_STATUS_COMMAND}` shows it, and what you can do"]


def _has_sides(item: AttentionItem) -> bool:
    """Return whether to show only the first action of `item` would be to advise one side."""
    return item.kind == "in doubt" or bool(list_choices(item.finding))


def _select_required_actions(
    item: AttentionItem, actions: Sequence[UserAction]
) -> list[UserAction]:
    """Return the first remedy with its opposites. A decision starts with what to read for it."""
    readings = [action for action in actions if action.is_reading]
    remedies = [action for action in actions if not action.is_reading]
    if not remedies:
        return readings[:1]
    required = remedies[:1]
    if _has_sides(item):
        required = [action for action in remedies if action.command == remedies[0].command]
    if item.is_problem:
        return required
    return readings[:1] + required


def _fill_line(required: Sequence[UserAction], actions: Sequence[UserAction], columns: int) -> str:
    """Return `required` as one line, with those of the other `actions` that fit into `columns`."""

    def format_line(chosen: Sequence[UserAction]) -> str:
        return _format_chosen(chosen, has_others=_has_other_remedies(chosen, actions))

    chosen = list(required)
    for action in actions:
        if action not in chosen and _fits(format_line([*chosen, action]), columns):
            chosen.append(action)
    return format_line(chosen)


def _has_other_remedies(chosen: Sequence[UserAction], actions: Sequence[UserAction]) -> bool:
    return any(action not in chosen and not action.is_reading for action in actions)


def _format_chosen(chosen: Sequence[UserAction], *, has_others: bool = False) -> str:
    text = format_actions(chosen)
    if has_others:
        text += f"; {ELLIPSIS}"
    return sanitize_line(text, len(text))


def _fit_action(action: UserAction, columns: int) -> str:
    """Return `action` on one line, with the most words that fit beside its whole command."""
    if not action.command:
        return shorten_outside_commands(_format_chosen([action]), columns)
    for form in (action, replace(action, outcome="")):
        line = _format_chosen([form])
        if _fits(line, columns):
            return line
    command = f"`{format_command_line(action)}`"
    return sanitize_line(command, len(command))


def _fits(line: str, columns: int) -> bool:
    return count_columns(line) <= columns
