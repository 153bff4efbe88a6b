"""Runs forms as commands, with the same names and arguments as on the command line.

The result of a quick command appears on the next page. A slower command continues in the background
while the page shows its progress.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, closing
from typing import TYPE_CHECKING, Any, TypeAlias, cast

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.unexpected import wrap_unexpected_error
from waggle.base.utils.parsing import prepare_type
from waggle.base.utils.text import describe_validation_error, end_sentence, start_sentence
from waggle.core.log.journal import operator_key
from waggle.core.votes.answer_schemas import compact_schema
from waggle.interfaces import system
from waggle.interfaces.commands.cancellable import CancellableThread, bind_stop_future
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.after_write import execute_for_person
from waggle.interfaces.commands.named_output import prepare_report
from waggle.interfaces.commands.operation import AnyOperation, build_validation_type, load_command
from waggle.interfaces.commands.parameters import list_request_parameters
from waggle.interfaces.commands.table_lookup import require_table
from waggle.interfaces.commands.worker.pause import Paused
from waggle.interfaces.web import answer_form, new_task_form, table_form
from waggle.interfaces.web.change_buttons import (
    CHANGE_FIELD,
    bind_change_request,
    finish_change_request,
)
from waggle.interfaces.web.item_forms import (
    FORM_COMMANDS,
    ITEM_COMMANDS,
    ITEM_FIELD,
    RESERVED_FIELDS,
    require_offered_action,
    strip_typed_text,
)
from waggle.interfaces.web.question_view import describe_own_answer, join_record_answer
from waggle.interfaces.web.result_lines import list_result_lines
from waggle.interfaces.web.shown import bind_to_shown, require_shown_row
from waggle.interfaces.web.task_form import keep_edited_fields

if TYPE_CHECKING:
    from waggle.core.events import Event
    from waggle.interfaces.commands.results.approve import Approvals
    from waggle.interfaces.commands.tasks.add import TaskAddRequest

OpenContext: TypeAlias = Callable[[str | None], AbstractContextManager[Context]]
"""Opens a context, with an optional idempotency key."""
STOP_TRIAL_FORM = "try/stop"
"""The form that does for a running `try` what Ctrl-C does in a terminal."""
RESPONSE_WAIT_S = 1.5
HISTORY_MAX = 100
"""How many actions are remembered, so that a form that is submitted twice runs once."""
_FREE_ATTEMPTS = 2
_BACKOFF_S_MAX = 60.0


class FormAction(Struct, kw_only=True):
    """A command that the user started from the web UI."""

    key: str
    name: str
    started_ms: int
    label: str = ""
    """The words on its button, if an item has offered it."""
    progress: str = ""
    """The latest progress message."""
    output: tuple[str, ...] = ()
    """What happened, and then any warnings."""
    is_partial: bool = False
    """Whether the command ran, but would exit with another status than 0."""
    next_step: str = ""
    """The hint to show if it failed."""
    error_code: str = ""
    """The code of the error with which it failed."""
    is_for_row: bool = False
    """Whether it answers a table's row, which only the page that has sent it reports."""
    status: str = "running"
    """One of `running`, `done` and `failed`."""
    ended: threading.Event = msgspec.field(default_factory=threading.Event)
    events: Mapping[str | None, Event] = {}
    """For `try`: its warnings, and the latest event of each candidate."""
    stop: Callable[[], object] = lambda: None
    """Asks the command to stop."""
    unsent: str = ""
    """The text that a person wrote for an agent, to show it again if the form is refused."""
    typed: Mapping[str, str] = {}
    """For `task add` and an answer: the submitted fields, to fill the form again if it fails."""


class ActionRunner:
    """Runs actions and remembers those since the server started, oldest first."""

    def __init__(self, open_context: OpenContext) -> None:
        self._open_context = open_context
        self._actions: dict[str, FormAction] = {}
        self._lock = threading.Lock()
        self._threads = CancellableThread()
        self._failed_attempts = 0
        """The number of consecutive wrong passphrases."""
        self._attempt_lock = threading.Lock()

    def close(self) -> None:
        """Stop the running actions and wait for them to end."""
        self._threads.stop_all()

    @property
    def running(self) -> list[FormAction]:
        """The actions that are still running."""
        with self._lock:
            return [action for action in self._actions.values() if action.status == "running"]

    def compute_trials_version(self) -> str:
        """Return a value that changes whenever a page would show the runs of `try` differently."""
        trials = [(item.key, item.events) for item in self.running if item.name == "try"]
        return str(hash(repr(trials)))

    def list_running_and_recent(self, recent_key: str) -> list[FormAction]:
        """Return copies of the running actions and of the action whose key is `recent_key`."""
        with self._lock:
            return [
                msgspec.structs.replace(action)
                for key, action in self._actions.items()
                if (action.status == "running" and not action.is_for_row) or key == recent_key
            ]

    def submit_form(self, name: str, fields: Mapping[str, Sequence[str]]) -> FormAction:
        """Run a form's command, and return when it ends or after RESPONSE_WAIT_S.

        Raises `usage` if the web UI has no form for `name`.
        """
        if name == STOP_TRIAL_FORM and (trial := self._actions.get(fields.get("action", [""])[0])):
            trial.stop()
            trial.ended.wait(RESPONSE_WAIT_S)
            return trial
        has_item = ITEM_FIELD in fields
        if name not in FORM_COMMANDS and not (has_item and name in ITEM_COMMANDS):
            raise WaggleError("usage", f"the web UI has no form for {name!r}", "Nothing was done.")
        operation, key = load_command(name), (fields.get("key") or [""])[0]
        if not key:
            raise WaggleError(
                "usage",
                "the form was submitted without the hidden key that every page gives it",
                "Reload the page; nothing was done.",
            )
        passphrase = (fields.get("passphrase") or [""])[0]
        typed = answer_form.read_typed_answer(fields)
        fields = table_form.join_answer_fields(self._open_context, name, fields)
        fields = join_record_answer(self._open_context, fields)
        request = parse_form(operation, new_task_form.convert_details(fields))
        table = (fields.get("table") or [""])[0]

        def run_row_command(context: Context) -> Sequence[str]:
            require_table(context, table)
            task = (fields.get("result") or [""])[0]
            with closing(context.create_child(table)) as child:
                require_shown_row(child.space, task, fields)
                _, *lines = run_command(child)  # the first line names ids, and not the row
                return [table_form.describe_saved_row(child.space, task), *lines]

        def run_command(context: Context) -> Sequence[str]:
            context.ask_secret = self._create_passphrase_prompt(context, passphrase)

            if has_item:
                offered = require_offered_action(context, name, fields)
                self._actions[key].label = offered.label
                arguments = parse_form(operation, strip_typed_text(offered, fields))
            else:
                arguments = _apply_form_rules(context, name, request, fields)
            bind_to_shown(context, name, fields)
            result, last_notices = execute_for_person(context, operation, _inline_schema(arguments))
            if passphrase:
                self._failed_attempts = 0
            self._actions[key].is_partial = operation.status(result) != 0
            with prepare_report(context):
                return [*_finish_form(context, operation, result, fields), *last_notices]

        work = run_row_command if table and name == "approve" and not has_item else run_command
        action = self.start_action(key, name, work, writes=operation.writes)
        action.is_for_row = work is run_row_command
        action.unsent = "".join([*fields.get("note", ()), *fields.get("reason", ())])
        action.typed = typed
        if name == "task add":
            action.typed = {field: fields.get(field, [""])[0] for field in new_task_form.FIELDS}
        action.ended.wait(RESPONSE_WAIT_S)
        return action

    def start_action(
        self, key: str, name: str, work: Callable[[Context], Sequence[str]], *, writes: bool = False
    ) -> FormAction:
        """Start `work` in the background, once for each key. `work` returns the output lines."""
        with self._lock:
            earlier = self._actions.get(key)
            # A follow-up always has the same key, and the journal keeps a retry from adding two.
            if earlier and (earlier.name, earlier.status) != ("task add", "failed"):
                return earlier
            action = self._actions[key] = FormAction(key=key, name=name, started_ms=system.now_ms())
            finished = [other for other in self._actions.values() if other.status != "running"]
            for expired in finished[:-HISTORY_MAX]:
                del self._actions[expired.key]

        notices: list[str] = []

        def record_progress(event: Event) -> None:
            if event.event == "page":  # a link to this web UI, which contains the local secret
                return
            if event.event == "notice":
                notices.append(event.message or "")
            action.progress = _describe_progress(event)
            if name == "try":  # a new mapping, because another thread may be rendering the old one
                action.events = {**action.events, event.candidate or event.message: event}

        def run_action(stopped: Future[None]) -> None:
            try:
                with self._open_context(key if writes else None) as context:
                    context.on_event = record_progress
                    context.expands_file_arguments = False
                    bind_stop_future(context, stopped)
                    action.output = (*work(context), *notices)
                action.status = "done"
            except BaseException as error:  # noqa: BLE001 - show every error to the user
                hint = "Please report this bug: run `waggle bug` in a terminal."
                reported = (
                    error if isinstance(error, WaggleError) else wrap_unexpected_error(error, hint)
                )
                problem = end_sentence(start_sentence(reported.message))
                action.output = (problem + reported.doubt, *notices)
                action.next_step = explain_options(reported.next_step, name)
                action.error_code = reported.code
                action.status = "failed"
            finally:
                action.ended.set()

        action.stop = self._threads.start_job(run_action)[1].cancel
        return action

    def _create_passphrase_prompt(self, context: Context, passphrase: str) -> Callable[[str], str]:
        """Return a prompt that supplies `passphrase` once, with backoff after 3 wrong ones."""
        supplied: list[str] = []

        def supply_passphrase(_question: str) -> str:
            if not needs_passphrase(context.environ):
                return ""  # declines the offer to set one, which is made only on a terminal
            if not passphrase:
                raise WaggleError(
                    "not_allowed",
                    "this action requires your passphrase",
                    "Enter it; nothing was written.",
                )
            if supplied:
                self._failed_attempts += 1
                raise WaggleError(
                    "not_allowed",
                    "wrong passphrase for the operator key",
                    "Try again; nothing was written.",
                )
            with self._attempt_lock:
                if self._failed_attempts > _FREE_ATTEMPTS:
                    system.sleep_s(
                        min(2.0 ** (self._failed_attempts - _FREE_ATTEMPTS), _BACKOFF_S_MAX)
                    )
            supplied.append(passphrase)
            return passphrase

        return supply_passphrase


_LIST_FIELDS = frozenset({"vote_on"})
"""Form fields that have one value of a repeatable option on each line."""
_CANDIDATE_PARAMETERS = ("result", "results", "candidate", "candidates")
"""The parameters that the `of` field can map to, because one form serves several commands."""


def _describe_progress(event: Event) -> str:
    if event.agent:
        return f"{event.agent} {event.message or event.event}"
    if event.event == "testing" and event.message:  # its message only names what is tested
        return f"waggle is testing {event.message}"
    return start_sentence(event.message or event.event)


def find_refused_answer(actions: Sequence[FormAction], result: str) -> FormAction | None:
    """Return the one of `actions` that has failed to give an answer for `result`, if any."""
    failed = (
        action for action in actions if action.name == "approve" and action.status == "failed"
    )
    return next((action for action in failed if action.typed.get("result") == result), None)


def needs_passphrase(environ: Mapping[str, str]) -> bool:
    """Return whether a decision needs a passphrase. Its command reports a missing or broken key."""
    try:
        return operator_key.has_passphrase(environ)
    except WaggleError:  # the command itself reports that
        return False


def explain_options(next_step: str, command: str) -> str:
    """Return `next_step`, and where to pass an option that it names without its command."""
    without_commands = re.sub(r"`[^`]+ [^`]+`", "", next_step)
    if re.search(r"(?<![\w-])--[a-z]", without_commands):
        return f"{next_step} To pass an option, run `waggle {command}` in a terminal."
    return next_step


def parse_form(operation: AnyOperation, fields: Mapping[str, Sequence[str]]) -> Struct:
    """Convert form fields to a command's request, skipping empty ones. Raise `invalid`."""
    parameters = {parameter.name: parameter for parameter in list_request_parameters(operation)}
    request_fields: dict[str, Any] = {}
    if "of" in fields:
        fields = _map_decision_fields(parameters, fields)
    for name, values in fields.items():
        texts = [text.replace("\r\n", "\n") for text in values if text]
        if name in _LIST_FIELDS:
            texts = [line.strip() for line in "\n".join(texts).split("\n") if line.strip()]
        if name in RESERVED_FIELDS or not texts:
            continue
        if name not in parameters:
            raise WaggleError(
                "invalid",
                f"nothing was done: the form has a field {name!r}, which `waggle "
                f"{operation.name}` does not accept",
                "Reload the page, and submit the form again.",
            )
        parameter = parameters[name]
        try:
            value = texts if parameter.multiple else texts[0]
            request_fields[name] = msgspec.convert(
                value, prepare_type(build_validation_type(parameter.annotation)), strict=False
            )
        except msgspec.ValidationError as error:
            message = f"{name.replace('_', ' ')}: {describe_validation_error(error)}"
            raise WaggleError("invalid", message, "Nothing was done.") from error
    for field in msgspec.structs.fields(operation.request_type):
        if field.required and field.name not in request_fields:
            message = f"{field.name.replace('_', ' ')}: a value is required"
            raise WaggleError("invalid", message, "Fill it in; nothing was done.")
    return operation.request_type(**request_fields)


def _apply_form_rules(
    context: Context, command: str, request: Struct, fields: Mapping[str, Sequence[str]]
) -> Struct:
    """Return the request to run, after the rules that only the form for `command` has."""
    if CHANGE_FIELD in fields:
        return bind_change_request(context, command, request, fields)
    if command == "task edit" and "shown" in fields:
        return keep_edited_fields(context.space, request, fields)
    if command == "task add":
        new_task_form.require_valid_task(context, cast("TaskAddRequest", request), fields)
    return request


def _finish_form(
    context: Context, operation: AnyOperation, result: Struct, fields: Mapping[str, Sequence[str]]
) -> list[str]:
    """Return what a person reads after the form with `fields` has produced `result`."""
    if CHANGE_FIELD in fields:
        return finish_change_request(context, operation.name, result, fields)
    is_retry = ITEM_FIELD in fields and operation.name == "task edit" and "note" in fields
    is_bound = ITEM_FIELD in fields or "shown" in fields
    if is_bound and isinstance(result, Paused) and len(result.lifted) == 1:
        result = msgspec.structs.replace(result, lifted=())  # the page has shown that pause
    lines = list_result_lines(operation, result, is_retry=is_retry)
    if operation.name == "approve" and any(fields.get("text", ())):
        # After a No, the command's “Approved …” would read like the opposite.
        decision = cast("Approvals", result).approved[0]
        lines[0] = describe_own_answer(context.space, decision.task, decision.candidate) or lines[0]
    return lines


def _inline_schema(request: Struct) -> Struct:
    """Return `request` with its schema as a JSON object. Raise `invalid` if it is not one.

    The command would take any other text for the name of a file, and read it.
    """
    schema = getattr(request, "schema", None)
    if schema is None:
        return request
    inline = compact_schema(schema) if schema.strip() else None
    return msgspec.structs.replace(request, schema=inline)


def _map_decision_fields(
    parameters: Mapping[str, object], fields: Mapping[str, Sequence[str]]
) -> Mapping[str, Sequence[str]]:
    """Rename the `of` field for the command. Raise `invalid` if no candidate is selected."""
    if not any(fields["of"]):
        raise WaggleError("invalid", "no candidate is selected", "Select one; nothing was done.")
    name = next(
        parameter_name for parameter_name in _CANDIDATE_PARAMETERS if parameter_name in parameters
    )
    accepted = {
        key: values for key, values in fields.items() if key in {*parameters, *RESERVED_FIELDS}
    }
    return {**accepted, name: fields["of"]}
