"""Commands as click has them: for help, for completion, and for every word that is out of place.

What is plain is read without it (faces/arguments.py).
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any

import click

from waggle import __version__
from waggle.base.errors import KINDS, OUTCOMES, WaggleError
from waggle.faces import earlier
from waggle.faces.arguments import Parameter, ParsedCommand, words_of
from waggle.faces.machine import say
from waggle.ops.operation import NAMES, AnyOperation, find

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

_RELEASED_AS_SINGLE = {"approve": "result"}
"""Repeatable arguments, by command, whose first value must remain an argument of its own."""


def _complete(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem[str]]:
    """What a shell can complete a value to."""
    from waggle.faces.completion import words

    return words(ctx, param, incomplete)


def _between(
    kind: type[int | float], least: float | None, most: float | None
) -> Callable[[str], int | float]:
    """What reads a number between two bounds; `nan` lies between none."""
    low = -math.inf if least is None else least
    high = math.inf if most is None else most

    def number(text: str) -> int | float:
        try:
            value = kind(text)
        except ValueError as error:
            raise click.BadParameter(f"{text!r} is no number of this kind.") from error
        if not low <= value <= high:
            most = "" if high == math.inf else f" and at most {high}"
            raise click.BadParameter(f"{text} is out of bounds: give at least {low}{most}.")
        return value

    return number


def _parameter(word: Parameter) -> click.Parameter:
    # Click takes any default for a value, None too: then nothing would be required.
    fallback: dict[str, Any] = {} if word.required else {"default": word.default}
    if not word.flag:
        return click.Argument(
            [word.name],
            required=word.required,
            metavar=word.metavar,
            shell_complete=_complete,
            **({"nargs": -1} if word.many else fallback),
        )
    if word.kind is bool:
        return click.Option([word.flag, word.name], is_flag=True, help=word.about, **fallback)
    kind: Any = word.kind
    if isinstance(kind, tuple):
        kind = click.Choice(kind)
    elif word.least is not None or word.most is not None:
        kind = _between(kind, word.least, word.most)
    return click.Option(
        [word.flag, word.name],
        type=kind,
        multiple=word.many,
        required=word.required,
        metavar=word.metavar,
        **fallback,
        show_default=isinstance(word.default, int | float | str) and word.default != "",
        help=word.about,
        shell_complete=_complete,
    )


def parameters(operation: AnyOperation) -> list[click.Parameter]:
    """The command's parameters, the request's first."""
    return [_parameter(word) for word in words_of(operation)]


def _earlier(operation: AnyOperation) -> list[click.Parameter]:
    """Options that are still taken, and shown to nobody."""
    return [
        click.Option(
            [flag], type=click.Choice(values), default=values[0], hidden=True, expose_value=False
        )
        for flag, values in earlier.OPTIONS.get(operation.name, {}).items()
    ]


def _refuse_options(ctx: click.Context) -> None:
    """Raise where options stand between the two words of a command: they would be lost."""
    given = click.core.ParameterSource.COMMANDLINE
    if any(ctx.get_parameter_source(name) is given for name in ctx.params):
        whole = f"{ctx.info_name} {ctx.invoked_subcommand}"
        raise click.UsageError(f"options of `{whole}` stand after these words", ctx)


def _split_repeated_argument(name: str) -> list[click.Parameter]:
    """Return a required single argument, and an optional one for further values."""
    metavar = name.upper()
    return [
        click.Argument([name], metavar=metavar, shell_complete=_complete),
        click.Argument(["more"], nargs=-1, metavar=f"[{metavar}]...", shell_complete=_complete),
    ]


def command(operation: AnyOperation) -> click.Command:
    params = [*parameters(operation), *_earlier(operation)]
    if repeated := _RELEASED_AS_SINGLE.get(operation.name):
        others = [param for param in params if param.name != repeated]
        params = [*_split_repeated_argument(repeated), *others]

    def callback(**values: Any) -> ParsedCommand:  # noqa: ANN401 - whatever click read
        context = click.get_current_context()
        if context.invoked_subcommand is not None:
            _refuse_options(context)  # the command that follows gives its own line
        if repeated:
            values[repeated] = (values[repeated], *values.pop("more"))
        return ParsedCommand(operation, values)

    settings: dict[str, Any] = {
        "name": operation.name.rpartition(" ")[2],
        "callback": callback,
        "params": params,
        "help": f"{operation.about}\n\nExample:\n\n\b\n  {operation.example}",
        "short_help": operation.about.partition(". ")[0].rstrip("."),
    }
    if any(name.startswith(f"{operation.name} ") for name in NAMES):
        return CommandGroup(f"{operation.name} ", invoke_without_command=True, **settings)
    return click.Command(**settings)


def _usage(error: click.UsageError, arguments: Sequence[str]) -> WaggleError:
    """Error for words that click could not read, in waggle's own form.

    The next step saves a look at the help: an example, or the commands that may be meant.
    """
    said = [" ".join(arguments[:count]) for count in (2, 1)]
    name = next((one for one in said if one in NAMES), None)
    if name is not None:
        next_step = f"As in `{find(name).example}`; `waggle {name} --help` lists all options."
        next_step = f"{next_step} {earlier.MEANT.get(name, '')}".rstrip()
    else:
        next_step = f"{_meant(arguments[0])}See `waggle --help`."
    message = error.format_message()
    if isinstance(error, click.NoSuchOption):  # it would ask a question within our sentence
        message = error.message
        if error.possibilities:
            next_step = f"Perhaps `{error.possibilities[0]}` is meant. {next_step}"
    return WaggleError("usage", message.rstrip("."), next_step)


def _meant(word: str) -> str:
    """Name the commands that may be meant by an unknown one that begins with a word."""
    if word.startswith("-"):
        return "Options stand after the command. "
    firsts = {name.partition(" ")[0] for name in NAMES if " " in name}
    for first in get_close_matches(word, firsts, n=1, cutoff=0.8):
        rest = [name.partition(" ")[2] for name in NAMES if name.startswith(f"{first} ")]
        return f"After `waggle {first}` comes one of: {', '.join(rest)}. "
    close = get_close_matches(word, {name.split()[-1] for name in NAMES}, n=1, cutoff=0.7)
    found = [f"`waggle {name}`" for name in NAMES if name.split()[-1] in close]
    return f"Perhaps {' or '.join(found)} is meant. " if found else ""


ABOUT = """waggle: many agents, one git repository, nothing lost.

Every device appends to its own log in git; a vote is a write; every reader computes the choice
from what it has. Start with `waggle race`; `waggle init --agent` readies a repository for agents
that work together.
"""


SECTIONS = (
    ("Begin", "race web stop demo init status doctor bug"),
    ("Judge results", "choose show diff transcript question check vote approve reject ruling"),
    ("Take them, or send them back", "apply remark combine"),
    ("Many tasks", "plan task tasks work answer next land cost pause resume render import"),
    ("Agents, and what they know", "prime publish checkpoint fact join beat leave members mcp"),
    ("Other devices", "sync up share files held release"),
    ("Once, on all devices together", "once lock ask effects ledger"),
    ("Logs and upkeep", "log stats verify seal rebuild digest clean completion"),
)
"""The commands as `waggle --help` groups them."""


class CommandGroup(click.Group):
    """A group whose commands are operations that begin with the same words.

    It may be one itself, as `members` is of `members trust`.
    """

    def __init__(self, prefix: str, **settings: Any) -> None:  # noqa: ANN401 - click's own
        super().__init__(**settings)
        self.prefix = prefix

    def list_commands(self, ctx: click.Context) -> list[str]:
        del ctx
        own = [name.removeprefix(self.prefix) for name in NAMES if name.startswith(self.prefix)]
        return list(dict.fromkeys(name.partition(" ")[0] for name in own))

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List a command where its subject is; there are too many for one list."""
        if self.prefix:
            super().format_commands(ctx, formatter)
            return
        for title, names in SECTIONS:
            with formatter.section(title):
                found = {name: self.get_command(ctx, name) for name in names.split()}
                rows = [(name, one.get_short_help_str(60)) for name, one in found.items() if one]
                formatter.write_dl(rows)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Load a command."""
        whole = f"{self.prefix}{cmd_name}"
        if whole in NAMES:
            return command(find(whole))
        if cmd_name in self.list_commands(ctx):
            return CommandGroup(f"{whole} ", name=cmd_name, help=f"Commands on a {cmd_name}.")
        return None

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem[str]]:
        """The first words alone: for more than names all operations would be loaded."""
        if self.prefix:
            return super().shell_complete(ctx, incomplete)
        from click.shell_completion import CompletionItem

        names = [name for name in self.list_commands(ctx) if name.startswith(incomplete)]
        options = click.Command.shell_complete(self, ctx, incomplete)
        return [*map(CompletionItem, names), *options]

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Say what the exit statuses mean."""
        del ctx
        if self.prefix:
            return  # the same for all commands: once is enough
        by_status: dict[int, list[str]] = {}
        for code, kind in KINDS.items():
            by_status.setdefault(kind.status, []).append(code)
        for status, words in OUTCOMES.items():
            by_status.setdefault(status, []).append(words)
        rows = [(str(status), ", ".join(codes)) for status, codes in sorted(by_status.items())]
        with formatter.section("Exit status"):
            formatter.write_dl([("0", "done"), *rows])


def whole() -> CommandGroup:
    """The command that all others belong to."""
    group = CommandGroup("", name="waggle", help=ABOUT)
    about = "Do it as if called in DIR; default WAGGLE_REPO, else here."  # see faces/elsewhere.py
    click.option("-C", "folder", metavar="DIR", expose_value=False, help=about)(group)
    click.version_option(__version__, prog_name="waggle", message="%(prog)s %(version)s")(group)
    return group


def read(arguments: Sequence[str]) -> ParsedCommand | int:
    """Read a command line; raise `usage`. Where it only asks for help, give the exit status."""
    group = whole()
    try:
        with group.make_context("waggle", list(arguments)) as context:
            line: ParsedCommand = group.invoke(context)
            return line
    except click.exceptions.Exit as done:
        return done.exit_code
    except click.exceptions.NoArgsIsHelpError as error:
        say(error.format_message())
        return 0
    except click.UsageError as error:
        raise _usage(error, arguments) from error
