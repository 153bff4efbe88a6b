"""Turns the actions of an item into forms, and checks that a submitted form is one of them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.base.actions import UserAction, format_action_lines
from waggle.base.errors import WaggleError
from waggle.core.task_actions import build_own_answer_action
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.commands.parameters import list_request_parameters
from waggle.interfaces.web import shown
from waggle.interfaces.web.goal_item import iter_goal_items

if TYPE_CHECKING:
    from waggle.core.log.space import LocalSpace
    from waggle.interfaces.commands.context import Context
    from waggle.workqueue.attention.items import AttentionItem

ITEM_FIELD = "item"
"""The field with which a form names its item, as the page showed it."""
FORM_COMMANDS = frozenset(
    {
        "answer", "apply", "approve", "combine", "effects approve", "effects resolve", "fact add",
        "fact retract", "land", "members admit", "members distrust", "members trust", "pause",
        "question", "reject", "release", "remark", "resume", "stop", "task add", "task done",
        "task edit", "task release", "task remove", "try", "vote",
    }
)  # fmt: skip
"""The commands that the web UI has forms for."""
ITEM_COMMANDS = frozenset({"files restore", "race", "sync", "task take"})
"""The commands that it runs only with the arguments that an item offers."""
RESERVED_FIELDS = frozenset(
    {
        "key", "passphrase", "back", "retry", "shown", "table", "change", "also_drop",
        "copy_title", ITEM_FIELD,
    }
)  # fmt: skip
"""Form fields that are not command arguments."""
_SIGNING_COMMANDS = frozenset(
    {
        "approve", "effects approve", "members admit", "members distrust", "members trust",
        "question", "reject", "release", "resume",
    }
)  # fmt: skip


class ItemForm(Struct, frozen=True, kw_only=True):
    """The form that runs one action of an item."""

    action: UserAction
    arguments: dict[str, list[str]]
    """The values that the action gives, by the name of the command's parameter."""
    text_field: str
    """The parameter that takes the person's text, or ""."""
    signs: bool
    """Whether the command needs the operator's key."""

    @property
    def is_own_answer(self) -> bool:
        """Whether it answers a question, whose schema then decides about the controls."""
        return self.action.command == "approve" and self.text_field == "text"


def build_form(action: UserAction) -> ItemForm | None:
    """Return the form for `action`, or None if only a terminal can run it."""
    if action.is_reading or action.command not in FORM_COMMANDS | ITEM_COMMANDS:
        return None
    if action.command == "race" and action.text:  # no page may name a program to run as an agent
        return None
    parameters = list_request_parameters(load_command(action.command))
    positionals = [parameter.name for parameter in parameters if not parameter.flag]
    by_flag = {flag: parameter.name for parameter in parameters for flag in parameter.flags}
    arguments: dict[str, list[str]] = {}
    for index, operand in enumerate(action.operands):
        # The last parameter takes all further operands.
        name = positionals[min(index, len(positionals) - 1)]
        arguments.setdefault(name, []).append(operand)
    for option, value in action.options:
        if option != "space":  # a form always runs in its page's space
            arguments.setdefault(by_flag[f"--{option}"], []).append(value or "true")
    text_field = ""
    if action.text and action.text.option:
        text_field = by_flag[f"--{action.text.option}"]
    elif action.text:
        text_field = positionals[len(action.operands)]
    signs = action.command in _SIGNING_COMMANDS
    return ItemForm(action=action, arguments=arguments, text_field=text_field, signs=signs)


def list_forms(item: AttentionItem) -> list[ItemForm]:
    """Return a form for each action of `item` that the web UI can run."""
    return [form for form in map(build_form, item.actions) if form]


def list_instructions(item: AttentionItem) -> list[str]:
    """Return a sentence for each remedy of `item` that has no button."""
    remedies = [action for action in item.actions if not (action.is_reading and action.command)]
    return format_action_lines([action for action in remedies if build_form(action) is None])


def build_binding(space: LocalSpace, item: AttentionItem, action: UserAction) -> dict[str, str]:
    """Return the fields that let the form of `action` act only on what its page shows."""
    fields = {ITEM_FIELD: shown.digest_item(item)}
    # These commands work out their subject themselves, later than the item is checked.
    if action.command == "answer" and item.task:
        questions = shown.list_answerable_questions(space, item.task)
        fields["shown"] = shown.digest_subject(question.id for question in questions)
    elif action.command == "question" and item.call:
        fields["shown"] = shown.digest_tie_break(item)
    elif action.command == "land":
        fields["shown"] = shown.digest_item_landing(item)
    return fields


def require_offered_action(
    context: Context, command: str, fields: Mapping[str, Sequence[str]]
) -> UserAction:
    """Return the action that `fields` run with `command`, among those of the item that they name.

    Raises `busy` if the item has changed, and `not_allowed` if it offers no such action.
    """
    if action := _find_reserved_answer(context, command, fields):
        return action
    item = _require_item(context, command, fields[ITEM_FIELD][0])
    submitted = {
        name: [value.replace("\r\n", "\n") for value in values]
        for name, values in fields.items()
        if name not in RESERVED_FIELDS
    }
    for form in list_forms(item):
        if form.action.command == command and _is_submission_of(form, submitted):
            _require_text(form, submitted)
            return form.action
    raise WaggleError(
        "not_allowed",
        "nothing was done, because this inbox item does not offer the action that the form asked "
        "for",
        "Use one of the buttons that the item has now.",
    )


def _require_item(context: Context, command: str, digest: str) -> AttentionItem:
    for item in iter_goal_items(context.space):
        if shown.digest_item(item) == digest:
            return item
    return shown.require_shown_item(context, command, digest)


def _find_reserved_answer(
    context: Context, command: str, fields: Mapping[str, Sequence[str]]
) -> UserAction | None:
    """Return the action of `fields`, if they answer a question that is reserved for a person.

    A colleague's answer ends the item, but a no must still count. `approve` has the rule for that.
    """
    names = fields.get("result", ())
    has_text = bool("".join(fields.get("text", ())).strip())
    if command != "approve" or len(names) != 1 or not has_text or "shown" not in fields:
        return None
    task, _ = context.resolve_task_or_candidate(names[0])
    return build_own_answer_action(task.id) if task.body.needs_person else None


def strip_typed_text(
    action: UserAction, fields: Mapping[str, Sequence[str]]
) -> Mapping[str, Sequence[str]]:
    """Return `fields` without the line breaks that a phone's keyboard leaves after a text."""
    form = build_form(action)
    if form is None or action.text is None or action.text.choices:
        return fields
    texts = [text.rstrip("\r\n") for text in fields.get(form.text_field, ())]
    return {**fields, form.text_field: texts}


def _is_submission_of(form: ItemForm, submitted: Mapping[str, list[str]]) -> bool:
    fixed = {name: values for name, values in submitted.items() if name != form.text_field}
    if fixed != form.arguments:
        return False
    text = form.action.text
    if text and text.choices:
        return submitted.get(form.text_field) in [[choice.value] for choice in text.choices]
    return True


def _require_text(form: ItemForm, submitted: Mapping[str, list[str]]) -> None:
    """Raise `invalid` without a required text, since the rest could be another command."""
    text = form.action.text
    if text and not text.is_optional and not "".join(submitted.get(form.text_field, ())).strip():
        raise WaggleError("invalid", "nothing was done: the text is empty", "Fill it in.")
