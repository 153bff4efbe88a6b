"""The `waggle` command: a line is read, its operation is run, and what came of it is shown.

What is plain is read without click, which takes longer to load than most operations take.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec import Struct

from waggle import space
from waggle.base.errors import WaggleError, unforeseen
from waggle.base.files import is_unwritable
from waggle.base.process import default_for_children, ending
from waggle.base.words import escaped, fitted, printable, visible
from waggle.faces import arguments, machine
from waggle.faces.arguments import ParsedCommand
from waggle.faces.machine import hand_on, say
from waggle.ops.call import Call
from waggle.ops.operation import COMPLETING, AnyOperation, to_json
from waggle.store.config import no_effect

if TYPE_CHECKING:
    from waggle.agents.events import Event

Opening = Callable[..., Call]
"""Gives the context of a call: its own words (`space`, `key`, `acting` ...) are the arguments."""


def _here(**words: Any) -> Call:  # noqa: ANN401 - the context's own
    """Open a call where this process stands, which ends with it."""
    call = Call(cwd=machine.folder(), environ=os.environ, outside=machine.outside(), **words)
    call.last = True
    return call


def main(words: Sequence[str]) -> int:
    for number in ending():
        signal.signal(number, signal.default_int_handler)
    default_for_children()
    if COMPLETING in os.environ:
        from waggle.faces import commands, completion

        return completion.answer(commands.whole(), os.environ)
    return carry_out(words)


def carry_out(words: Sequence[str], opening: Opening = _here) -> int:
    """Do what a command line says, in the context that `opening` gives; give the exit status."""
    try:
        line: ParsedCommand | int | None = arguments.read(words)
        if line is None:
            from waggle.faces import commands

            line = commands.read(words)
        return line if isinstance(line, int) else run(line, opening)
    except WaggleError as error:
        return report(error, as_json="--json" in words)
    except KeyboardInterrupt:
        what = "stopped, perhaps after it was done"
        stopped = WaggleError("interrupted", what, "Repeat the command; writes take --key.")
        return report(stopped, as_json="--json" in words)
    except BrokenPipeError:
        # The reader went away (`| head`): nothing is wrong, and nobody is left to tell.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    except Exception as error:  # noqa: BLE001 - a defect is told in the form of every error
        told = unforeseen(
            error, "Please report it: `waggle bug` writes down what is needed; add these lines."
        )
        if told.code == "internal":
            import traceback

            traceback.print_exc()
        return report(told, as_json="--json" in words)


class SessionOptions(Struct, frozen=True, kw_only=True):
    """What one call was told of the session that it belongs to: see log/vector.py."""

    after: tuple[str, ...] = ()
    """Tokens that the view has to hold before anything is read."""
    wait: float = 0.0
    """How many seconds to wait for them at most."""
    wants_token: bool = False

    def begin(self, ctx: Call) -> None:
        """Wait for all tokens; raise `invalid` for a bad one, `behind` when the time is over."""
        end = machine.monotonic_s() + min(self.wait, ctx.patience_s)
        for token in self.after:
            left = max(0.0, end - machine.monotonic_s())
            space.wait_for(ctx.space, token, left, machine.monotonic_s, machine.sleep_s)

    def end(self, ctx: Call, operation: AnyOperation) -> str | None:
        """The token that this call hands on: every write does, a read where it was asked.

        A call of a writing operation that opened no space wrote nothing (`race --list-agents`).
        """
        if self.wants_token:
            return space.token(ctx.space)
        return space.own_token(ctx.space) if operation.writes and ctx.opened else None


def run(line: ParsedCommand, opening: Opening) -> int:
    operation, values = line.operation, dict(line.values)
    as_json = bool(values.pop("as_json"))
    own = operation.request.__struct_fields__
    names = {"space", "key", "acting", "model", "vendor"}.difference(own)
    common = {name: values.pop(name, None) for name in names}
    told = {name: values.pop(name) for name in SessionOptions.__struct_fields__ if operation.reads}
    session = SessionOptions(**told)
    listen, finish = _listener(operation, as_json=as_json)
    context = opening(listen=listen, **common)
    if not as_json:
        context.show = hand_on
    if not as_json and sys.stdin.isatty() and sys.stderr.isatty():

        def pick(question: str, most: int) -> int | None:
            finish()  # what a live display shows would hide the question
            return _pick(question, most)

        context.attended, context.agree, context.pick = True, _agree, pick

    def work() -> tuple[Struct, str | None]:
        session.begin(context)
        return context.do(operation, operation.request(**values)), session.end(context, operation)

    try:
        try:
            result, token = work()
        except WaggleError as error:
            if not (operation.reads and is_unwritable(error)):
                raise
            context.read_copy()
            result, token = work()
            sys.stderr.write(
                "waggle: this was read, but nothing can be written: is the disk full?\n"
            )
    except WaggleError as error:
        finish()
        return report(error, as_json=as_json)
    except UnicodeEncodeError as error:
        finish()
        return report(_no_text(error), as_json=as_json)
    finally:
        odd = context.space.config.unknown if context.opened else ()
        context.close()
    finish()
    if odd and not as_json:
        sys.stderr.write(visible(f"waggle: config.toml: {no_effect(odd)}") + "\n")
    _print(operation, result, token, as_json=as_json)
    return operation.status(result)


def _agree(question: str) -> bool:
    """Ask the person at the terminal; only a yes is one."""
    import click  # here, and where it asks: few commands ask anything

    rows = "\n".join(map(visible, question.splitlines()))
    try:
        return click.confirm(rows, default=False, err=True)
    except click.Abort as error:
        raise KeyboardInterrupt from error


def _pick(question: str, most: int) -> int | None:
    """Let the person at the terminal press a digit; any other key chooses nothing."""
    import click

    for row in question.splitlines():
        click.echo(visible(row), err=True)
    key = click.getchar(echo=False)
    return int(key) if key.isdecimal() and 1 <= int(key) <= most else None


def _no_text(error: UnicodeEncodeError) -> WaggleError:
    """Error for an argument with bytes that are no UTF-8, which Python brings so far."""
    words = error.object[max(0, error.start - 20) : error.start]
    return WaggleError(
        "invalid",
        f"a text holds bytes that are no UTF-8, after {words!r}",
        "Give the text as UTF-8; nothing was written.",
    )


def _print(operation: AnyOperation, result: Struct, token: str | None, *, as_json: bool) -> None:
    if as_json:
        say(escaped(to_json(result, token).decode()))
        return
    _show(operation, map(visible, operation.show(result)))
    if token is not None and not operation.writes:
        say(token)


def _show(operation: AnyOperation, rows: Iterable[str]) -> None:
    """Print lines; at a terminal a diff as git does, and others so that they fit."""
    if not sys.stdout.isatty() or operation.prints == "as it is":
        for row in rows:
            say(row)
    elif operation.prints == "diff":
        page(rows)
    else:
        import shutil  # here: it loads every way to pack a file

        columns = shutil.get_terminal_size().columns
        for row in rows:
            say("\n".join(fitted(row, columns)))


def _listener(
    operation: AnyOperation, *, as_json: bool
) -> tuple[Callable[[Event], None], Callable[[], None]]:
    """Who listens to long work: JSON lines, a live table, or plain lines."""
    if operation.tells == "events" and not as_json:
        return _print_event, lambda: None
    if operation.tells == "progress" and not as_json and sys.stderr.isatty():
        return _print_progress, lambda: None
    if operation.tells in {"nothing", "progress"}:
        return (lambda _event: None), (lambda: None)
    if as_json:

        def line(event: Event) -> None:
            say(escaped(msgspec.json.encode(event).decode()))

        return line, lambda: None
    from waggle.faces.table import plain_or_live

    return plain_or_live()


_MOMENTS = frozenset({"doing", "checkpoint", "checking", "check"})
"""What an agent does from one moment to the next: too much to read of a whole night."""


def _print_event(event: Event) -> None:
    """Print what happens in a node or while agents work off tasks, one line each."""
    if event.event in _MOMENTS:
        return
    if event.event == "page":
        say(event.message or "")
        return
    what = _name_outcome(event) if event.event == "ended" else event.event
    # The test output below a failure's first line is meant for the next agent.
    message = (
        (event.message or "").partition("\n")[0] if event.verdict == "failed" else event.message
    )
    parts = (event.agent, event.title and printable(event.title, 60), message)
    said = ": ".join(filter(None, parts))
    say(visible(f"{machine.clock_time()}  {what.replace('_', ' '):<8} {said}"))


def _name_outcome(event: Event) -> str:
    """Return the word for how an agent's run ended."""
    if event.question:
        return "question"
    if event.status == "paused":
        return "paused"
    is_good = event.verdict != "failed" if event.verdict else not event.message
    return "done" if event.status == "done" and is_good else "failed"


def _print_progress(event: Event) -> None:
    """Tell a person who waits how far it is; what a program reads is on standard output."""
    sys.stderr.write(visible(f"{event.message or ''}") + "\n")


def report(error: WaggleError, *, as_json: bool) -> int:
    """Print an error where its reader looks, and give its exit status."""
    if as_json:
        body = {"ok": False, "error": error.to_dict()}
        say(escaped(msgspec.json.encode(body).decode()))
    else:
        words = visible(f"waggle: {error.message}.{error.doubt}"), visible(error.next_step)
        sys.stderr.write("\n".join(words) + "\n")
    return error.kind.status


# A diff at a terminal is coloured and paged as the user has it from git. The settings are git's
# own: GIT_PAGER, `pager.diff`, `core.pager`, PAGER; `color.diff`, `color.ui`.

_COLOURS = {"meta": "bold", "frag": "cyan", "old": "red", "new": "green"}
"""Parts of a diff, by git's names, with git's defaults."""
_RESET = "\x1b[m"


def page(rows: Iterable[str]) -> None:
    """Show the rows of a diff through the user's pager; end when they leave it."""
    if _git("config", "--get-colorbool", "color.diff", "true") == "true":
        rows = _coloured(rows)
    pager = _pager()
    if not pager:
        for row in rows:
            say(row)
        return
    import subprocess  # a vote prints, too, and starts no program

    # As git starts it: the setting is a line for the shell.
    environ = {"LESS": "FRX", "LV": "-c", **os.environ}
    with subprocess.Popen(["sh", "-c", pager], stdin=subprocess.PIPE, env=environ) as process:
        before = signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is the pager's
        try:
            process.communicate("".join(f"{row}\n" for row in rows).encode(errors="replace"))
        finally:
            signal.signal(signal.SIGINT, before)


def _git(*words: str) -> str:
    """Ask git for a setting; nothing where there is none."""
    import subprocess  # as above

    done = subprocess.run(["git", *words], capture_output=True, text=True, check=False)
    return done.stdout.strip("\n")


def _pager() -> str:
    """The command to page with; nothing where the user wants none."""
    own = _git("config", "--get", "pager.diff")
    if own.lower() in {"false", "no", "off", "0"}:
        return ""
    set_apart = own.lower() not in {"", "true", "yes", "on", "1"}
    pager = own if set_apart and "GIT_PAGER" not in os.environ else _git("var", "GIT_PAGER")
    return "" if pager == "cat" else pager


def _coloured(rows: Iterable[str]) -> Iterator[str]:
    colours = {
        part: _git("config", "--get-color", f"color.diff.{part}", usual)
        for part, usual in _COLOURS.items()
    }
    inside = False
    for row in rows:
        if row.startswith("diff --git "):
            inside = False
        inside = inside or row.startswith("@@ ")
        part = {"@": "frag", "-": "old", "+": "new"}.get(row[:1], "") if inside else "meta"
        colour = colours.get(part, "")
        yield f"{colour}{row}{_RESET}" if colour else row
