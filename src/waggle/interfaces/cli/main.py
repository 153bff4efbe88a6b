"""The `waggle` command: parse the command line, run the command and print its result."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from typing import TYPE_CHECKING, Any

import click
import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.unexpected import wrap_unexpected_error
from waggle.base.utils.debug import is_debug_enabled
from waggle.base.utils.signals import get_termination_signals, reset_signals_for_children
from waggle.base.utils.sqlite import is_unwritable_error
from waggle.base.utils.text import (
    end_sentence,
    escape_json_controls,
    replace_control_chars,
    sanitize_line,
    wrap_line,
)
from waggle.core.log.journal.config import format_unknown_settings
from waggle.interfaces import system
from waggle.interfaces.cli import click_app
from waggle.interfaces.commands.operation import COMPLETION_VARIABLE, AnyOperation, encode_result
from waggle.interfaces.commands.parameters import ParsedCommand
from waggle.interfaces.system import forward_output, print_line

if TYPE_CHECKING:
    from waggle.core.events import Event
    from waggle.interfaces.commands.context import Context

ContextFactory = Callable[..., "Context"]
"""Creates a command's context from the common options (`space`, `key`, `acting` and so on)."""


def _create_local_context(**options: Any) -> Context:  # noqa: ANN401 - passed on to Context
    """Create a context in the current directory."""
    # The version and most usage errors need no space, whose modules are slow to import.
    from waggle.interfaces.commands.context import Context

    context = Context(
        cwd=system.get_cwd(), environ=os.environ, runtime=system.create_runtime(), **options
    )
    context.stdin_fd = 0
    context.is_command_line = True
    return context


def main(argv: Sequence[str]) -> int:
    for signal_number in get_termination_signals():
        signal.signal(signal_number, signal.default_int_handler)
    reset_signals_for_children()
    system.raise_open_files_limit()
    if COMPLETION_VARIABLE in os.environ:
        from waggle.interfaces.cli import completion

        return completion.handle_completion_request(click_app.build_root_group(), os.environ)
    return run_command_line(argv, may_log=True)


def run_command_line(
    argv: Sequence[str],
    open_context: ContextFactory = _create_local_context,
    *,
    may_log: bool = False,
) -> int:
    """Run a command line in a context from `open_context`, and return the exit status.

    `--verbose` is ignored unless `may_log` is set, because the broker must not show a sandboxed
    agent what runs outside its sandbox.
    """
    takes_key = False
    try:
        parsed = click_app.parse_with_click(argv)
        if isinstance(parsed, int):
            return parsed
        takes_key = parsed.operation.writes
        if may_log and parsed.values["verbose"]:
            from waggle.interfaces.cli.verbose import enable_debug_log

            enable_debug_log()
        return run_command(parsed, open_context)
    except WaggleError as error:
        return report_error(error, as_json="--json" in argv)
    except KeyboardInterrupt:
        message = (
            "the command was interrupted, and waggle cannot tell whether it had already completed"
        )
        next_step = "Run it again."
        if takes_key:
            next_step += (
                " If you give it the same --key each time, repeating it never records anything "
                "twice."
            )
        interrupted = WaggleError("interrupted", message, next_step)
        return report_error(interrupted, as_json="--json" in argv)
    except BrokenPipeError:
        # The reader closed the pipe (`| head`). That is not an error, and nobody is reading.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    except Exception as error:  # noqa: BLE001 - report a bug like any other error
        reported = wrap_unexpected_error(
            error,
            "Please report this bug: run `waggle bug` and include its report and this output.",
        )
        if reported.code == "internal":
            import traceback

            traceback.print_exc()
        return report_error(reported, as_json="--json" in argv)


class SessionOptions(Struct, frozen=True, kw_only=True):
    """The session consistency options of one command; see format/session_token.py."""

    after: tuple[str, ...] = ()
    """Tokens whose entries must be in the view before the command reads it."""
    wait: float = 0.0
    """The maximum time to wait for them, in seconds."""
    wants_token: bool = False

    def wait_for_tokens(self, context: Context) -> None:
        """Wait for all tokens. Raise `invalid` for a malformed one and `behind` on timeout."""
        deadline = system.monotonic_s() + min(self.wait, context.max_wait_s)
        for token in self.after:
            remaining_s = max(0.0, deadline - system.monotonic_s())
            from waggle.core.sync import session_wait

            session_wait.wait_for_token(
                context.space, token, remaining_s, system.monotonic_s, system.sleep_s
            )

    def create_token(self, context: Context, operation: AnyOperation) -> str | None:
        """Return the session token to print: always for a write, and on request for a read.

        A write command that opened no space, such as `race --list-agents`, wrote nothing.
        """
        from waggle.core.sync import session_wait

        if self.wants_token:
            return session_wait.get_view_token(context.space)
        if operation.writes and context.has_open_space:
            return session_wait.get_own_log_session_token(context.space)
        return None


def run_command(parsed: ParsedCommand, open_context: ContextFactory) -> int:
    # `--version` and `--help` do not need these.
    from waggle.interfaces.commands import named_output
    from waggle.interfaces.commands.device.after_write import execute_for_person

    operation, values = parsed.operation, dict(parsed.values)
    as_json = bool(values.pop("as_json"))
    del values["verbose"]
    request_fields = operation.request_type.__struct_fields__
    names = {"space", "key", "acting", "model", "vendor"}.difference(request_fields)
    common = {name: values.pop(name, None) for name in names}
    session_values = {
        name: values.pop(name) for name in SessionOptions.__struct_fields__ if operation.reads
    }
    session = SessionOptions(**session_values)
    on_event, finish = _create_event_listener(operation, as_json=as_json)
    context = open_context(on_event=on_event, **common)
    if not as_json:
        context.on_output = forward_output
    if not as_json and sys.stdin.isatty() and sys.stderr.isatty():
        _enable_prompts(context, finish)

    last_notices: list[str] = []

    def execute_command() -> tuple[Struct, str | None]:
        session.wait_for_tokens(context)
        with nullcontext() if as_json else named_output.use_current_names(context):
            request = operation.request_type(**values)
            result, last_notices[:] = execute_for_person(context, operation, request)
        if not (as_json or session.wants_token):  # plain output shows no token of a write
            return result, None
        return result, session.create_token(context, operation)

    try:
        try:
            result, token = execute_command()
        except WaggleError as error:
            if not (operation.reads and is_unwritable_error(error)):
                raise
            context.switch_to_memory_copy()
            result, token = execute_command()
            sys.stderr.write(
                "waggle: the command succeeded, but waggle cannot write to its files in "
                ".git/waggle, so commands that record something will fail. Check whether the "
                "disk is full or read-only.\n"
            )
        rows = [] if as_json else named_output.format_result(context, operation, result)
    except WaggleError as error:
        finish()
        return report_error(error, as_json=as_json)
    except UnicodeEncodeError as error:
        finish()
        return report_error(_build_encoding_error(error), as_json=as_json)
    finally:
        unknown_settings = context.space.config.ignored if context.has_open_space else ()
        context.close()
    finish()
    if unknown_settings and not as_json:
        warning = f"waggle: config.toml: {format_unknown_settings(unknown_settings)}"
        sys.stderr.write(replace_control_chars(warning) + "\n")

    _print_result(operation, result, rows, token, as_json=as_json)
    _print_last_notices(last_notices)
    return operation.status(result)


def _print_last_notices(notices: Iterable[str]) -> None:
    for notice in notices:
        sys.stdout.flush()  # both streams may go to one pipe
        sys.stderr.write(replace_control_chars(notice) + "\n")


def _enable_prompts(context: Context, stop_live_display: Callable[[], None]) -> None:
    """Let the command ask the user questions on the terminal."""

    def prompt_choice(question: str, maximum: int) -> int | None:
        stop_live_display()  # it would hide the question
        return _prompt_digit(question, maximum)

    context.interactive = True
    context.confirm = _prompt_confirmation
    context.prompt_choice = prompt_choice


def _prompt_confirmation(question: str) -> bool:
    """Ask a yes/no question on the terminal. The default is no."""
    rows = "\n".join(map(replace_control_chars, question.splitlines()))
    try:
        return click.confirm(rows, default=False, err=True)
    except click.Abort as error:
        raise KeyboardInterrupt from error


def _prompt_digit(question: str, maximum: int) -> int | None:
    """Read one key from the terminal. Return its digit if in range, and None otherwise."""
    for row in question.splitlines():
        click.echo(replace_control_chars(row), err=True)
    key = click.getchar(echo=False)
    return int(key) if key.isdecimal() and 1 <= int(key) <= maximum else None


def _build_encoding_error(error: UnicodeEncodeError) -> WaggleError:
    """Return the error for an argument with invalid UTF-8, which Python passes as surrogates."""
    preceding_text = error.object[max(0, error.start - 20) : error.start]
    return WaggleError(
        "invalid",
        f"the text contains invalid UTF-8 after {preceding_text!r}",
        "Pass the text as UTF-8; nothing was written.",
    )


def _print_result(
    operation: AnyOperation, result: Struct, rows: list[str], token: str | None, *, as_json: bool
) -> None:
    if as_json:
        print_line(escape_json_controls(encode_result(result, token).decode()))
        return
    if is_debug_enabled() and rows and sys.stderr.isatty():
        # On a terminal, both streams look alike.
        sys.stderr.write("--- The debug log ends here. The command's output follows. ---\n")
    _print_rows(operation, map(replace_control_chars, rows))
    if token is not None and not operation.writes:
        print_line(token)


def _print_rows(operation: AnyOperation, rows: Iterable[str]) -> None:
    """Print `rows`. On a terminal, page a diff as git does and wrap other output to fit."""
    if not sys.stdout.isatty() or operation.output_style == "as it is":
        for row in rows:
            print_line(row)
    elif operation.output_style == "diff":
        from waggle.interfaces.cli.pager import (
            page_diff,  # imported lazily because it loads `subprocess`
        )

        page_diff(rows)
    else:
        import shutil  # imported lazily because it loads every compression module

        columns = shutil.get_terminal_size().columns
        for row in rows:
            print_line("\n".join(wrap_line(row, columns)))


def _create_event_listener(
    operation: AnyOperation, *, as_json: bool
) -> tuple[Callable[[Event], None], Callable[[], None]]:
    """Return an event listener (JSON lines, live table or plain lines) and its finalizer."""
    if operation.name == "work" and not as_json and sys.stdout.isatty():
        from waggle.interfaces.cli.live_table import QueueTable

        table = QueueTable(_print_daemon_or_queue_event)
        return table.handle_event, table.finish
    line_printers = {
        "events": _print_link_or_event if operation.name == "web" else _print_daemon_or_queue_event,
        "text": _print_text,
        "progress": _print_progress,
        "nothing": _print_notice,
    }
    if operation.progress_style in line_printers and not as_json:
        return line_printers[operation.progress_style], lambda: None
    if operation.progress_style in {"nothing", "progress"}:
        return _print_notice, lambda: None
    if as_json:

        def print_json_event(event: Event) -> None:
            print_line(escape_json_controls(msgspec.json.encode(event).decode()))

        return print_json_event, lambda: None
    from waggle.interfaces.cli.live_table import create_race_listener

    return create_race_listener(brief=operation.name == "demo")


_NOISY_EVENTS = frozenset({"doing", "checkpoint", "check", "planned"})
"""Step-by-step agent activity, which is too verbose to print for a whole queue run."""
_ALWAYS_SHOWN_EVENTS = frozenset({"notice", "warning"})
"""Unlike progress, these reach stderr without a terminal too, because agents must see them."""
_EVENT_LABELS = {
    "checking": "testing",
    "reviewing": "review",
    "going_on": "resumed",
    "page": "web UI",
}


def _print_link_or_event(event: Event) -> None:
    """Print an event of `waggle web`, whose URL has a line of its own for scripts to read."""
    if event.event == "page":
        print_line(event.message or "")
    else:
        _print_daemon_or_queue_event(event)


def _print_daemon_or_queue_event(event: Event, write: Callable[[str], None] = print_line) -> None:
    """Print one line for an event of the sync daemon or a queue run."""
    if event.event in _NOISY_EVENTS:
        return
    if event.event == "sign_in" and event.url:
        from waggle.interfaces.cli.qr_code import format_qr_code  # imported lazily: rarely needed

        code = format_qr_code(event.url, color=sys.stdout.isatty())
        write("\n".join([event.message or "", *code, event.url]))
        return
    label = _get_run_outcome_label(event) if event.event == "ended" else event.event
    label = _EVENT_LABELS.get(label, label)
    # The test output below a failure's first line is meant for the next agent.
    message = (
        (event.message or "").partition("\n")[0] if event.verdict == "failed" else event.message
    )
    if event.event == "tests" and event.command:
        message = f"{sanitize_line(event.command)} ({message})"
    parts = (
        event.agent,
        event.title and sanitize_line(event.title, 60),
        message,
    )
    details = ": ".join(filter(None, parts))
    write(
        replace_control_chars(
            f"{system.format_current_time()}  {label.replace('_', ' '):<8} {details}"
        )
    )


def _get_run_outcome_label(event: Event) -> str:
    """Return a one-word label for how an agent's run ended."""
    if event.question:
        return "answer" if event.is_answer else "input"
    if event.status in {"paused", "stopped"}:
        return event.status
    if event.is_shared_only:  # a later event says whether that finishes the task
        return "ended"
    is_good = event.verdict != "failed" if event.verdict else not event.message
    return "done" if event.status == "done" and is_good else "failed"


def _print_text(event: Event) -> None:
    """Print an agent's text with a margin, so that it cannot be mistaken for waggle's output."""
    for line in (event.message or "").split("\n"):
        print_line(f"  {replace_control_chars(line)}")


def _print_notice(event: Event) -> None:
    if event.event in _ALWAYS_SHOWN_EVENTS:
        _print_progress(event)


def _print_progress(event: Event) -> None:
    """Print a progress message to stderr, leaving stdout for output that programs read."""
    if event.event in _ALWAYS_SHOWN_EVENTS or sys.stderr.isatty():
        message = event.message or ""
        if event.event == "testing":  # its message only names what is tested
            message = f"testing: {message}"
        sys.stderr.write(replace_control_chars(message) + "\n")


def report_error(error: WaggleError, *, as_json: bool) -> int:
    """Print `error` as JSON on stdout or as text on stderr, and return its exit status."""
    if as_json:
        body = {"ok": False, "error": error.to_dict()}
        print_line(escape_json_controls(msgspec.json.encode(body).decode()))
    else:
        lines = (
            replace_control_chars(f"waggle: {end_sentence(error.message)}{error.doubt}"),
            replace_control_chars(error.next_step),
        )
        sys.stderr.write("\n".join(lines) + "\n")
    return error.kind.status
