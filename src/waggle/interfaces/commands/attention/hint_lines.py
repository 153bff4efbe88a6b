"""Chooses the actions that `status` prints below an item. No command is ever cut."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.actions import UserAction, format_actions, format_command_line
from waggle.base.utils.text import ELLIPSIS, count_columns, sanitize_line, shorten_id
from waggle.core.votes.finding_text import list_choices
from waggle.interfaces.commands.output.briefing_lines import shorten_outside_commands
from waggle.workqueue.attention.items import AttentionItem

_READ_IN_FULL = UserAction(
    label="Read all of it", command="status", options=(("verbose", ""),), is_reading=True
)
_READ_EFFECT = UserAction(label="Read first", command="effects", is_reading=True)
FULL_STATUS_COMMAND = format_command_line(_READ_IN_FULL)
_MORE_ACTIONS = f"; {ELLIPSIS}"


def list_actions(item: AttentionItem) -> list[UserAction]:
    """Return the actions of `item`, with one that shows what an approval would cover."""
    actions = list(item.actions)
    if item.kind == "effect" or (item.effect and (item.effect.answers or item.effect.warning)):
        if not any(action.command == _READ_EFFECT.command for action in actions):
            actions.insert(0, _READ_EFFECT)
    elif item.task and _is_about_candidates(item) and not _has_reading(actions):
        operands = (shorten_id(item.task),)
        actions.append(UserAction(label="Read", command="show", operands=operands, is_reading=True))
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
    if _fits(_format_chosen(required, actions), columns):
        return [_fill_line(required, actions, columns)]
    bare_line = "; ".join(map(_format_without_label, required))
    if len(required) > 1 and not _has_sides(item) and _fits(bare_line, columns):
        return [bare_line]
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
    chosen = list(required)
    for action in actions:
        if action not in chosen and _fits(_format_chosen([*chosen, action], actions), columns):
            chosen.append(action)
    return _format_chosen(chosen, actions)


def _format_chosen(chosen: Sequence[UserAction], actions: Sequence[UserAction]) -> str:
    """Return `chosen` as one line, which ends in an ellipsis if `actions` has other remedies."""
    text = format_actions(chosen)
    if any(action not in chosen and not action.is_reading for action in actions):
        text += _MORE_ACTIONS
    return sanitize_line(text, len(text))


def _fit_action(action: UserAction, columns: int) -> str:
    """Return `action` on one line. Only a command that is longer than `columns` exceeds them."""
    text = _format_chosen([action], [action])
    if not action.command:
        return shorten_outside_commands(text, columns)
    if _fits(text, columns):
        return text
    return _format_without_label(action)


def _format_without_label(action: UserAction) -> str:
    text = f"`{format_command_line(action)}`" if action.command else action.label
    return sanitize_line(text, len(text))


def _fits(line: str, columns: int) -> bool:
    return count_columns(line) <= columns
