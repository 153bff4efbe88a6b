"""The commands as a click application, used for help, completion and usage errors.

Simple command lines are parsed without click; see commands/parameters.py.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any

import click

from waggle import __version__, compat
from waggle.commands.operation import COMMAND_NAMES, AnyOperation, load_command
from waggle.commands.parameters import Parameter, ParsedCommand, list_parameters
from waggle.errors import ERROR_KINDS, OUTCOME_DESCRIPTIONS, WaggleError
from waggle.system import print_line

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

_RELEASED_AS_SINGLE = {"approve": "result"}
"""Repeatable arguments, by command, whose first value must remain an argument of its own."""


def _complete_parameter(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem[str]]:
    """Return the shell completions for a parameter's value."""
    from waggle.cli.completion import complete_value

    return complete_value(ctx, param, incomplete)


def _make_range_parser(
    number_type: type[int | float], minimum: float | None, maximum: float | None
) -> Callable[[str], int | float]:
    """Return a parser for numbers within the given bounds. It always rejects `nan`."""
    low = -math.inf if minimum is None else minimum
    high = math.inf if maximum is None else maximum

    def parse_number(text: str) -> int | float:
        try:
            value = number_type(text)
        except ValueError as error:
            raise click.BadParameter(
                f"{text!r} is not a valid {'integer' if number_type is int else 'number'}."
            ) from error
        if not low <= value <= high:
            upper_bound = "" if high == math.inf else f" and at most {high}"
            raise click.BadParameter(
                f"{text} is out of range: it must be at least {low}{upper_bound}."
            )
        return value

    return parse_number


def _to_click_parameter(parameter: Parameter) -> click.Parameter:
    # Click treats any default as a value, even None, so a required parameter must not have one.
    default_kwargs: dict[str, Any] = {} if parameter.required else {"default": parameter.default}
    if not parameter.flag:
        return click.Argument(
            [parameter.name],
            required=parameter.required,
            metavar=parameter.metavar,
            shell_complete=_complete_parameter,
            **({"nargs": -1} if parameter.multiple else default_kwargs),
        )
    if parameter.value_type is bool:
        return click.Option(
            [parameter.flag, parameter.name], is_flag=True, help=parameter.help, **default_kwargs
        )
    click_type: Any = parameter.value_type
    if isinstance(click_type, tuple):
        click_type = click.Choice(click_type)
    elif parameter.minimum is not None or parameter.maximum is not None:
        click_type = _make_range_parser(click_type, parameter.minimum, parameter.maximum)
    return click.Option(
        [parameter.flag, parameter.name],
        type=click_type,
        multiple=parameter.multiple,
        required=parameter.required,
        metavar=parameter.metavar,
        **default_kwargs,
        show_default=isinstance(parameter.default, int | float | str) and parameter.default != "",
        help=parameter.help,
        shell_complete=_complete_parameter,
    )


def build_click_parameters(operation: AnyOperation) -> list[click.Parameter]:
    """Return the click parameters of a command, starting with its request fields."""
    return [_to_click_parameter(parameter) for parameter in list_parameters(operation)]


def _build_legacy_options(operation: AnyOperation) -> list[click.Parameter]:
    """Return the hidden options that are still accepted for compatibility."""
    return [
        click.Option(
            [flag], type=click.Choice(values), default=values[0], hidden=True, expose_value=False
        )
        for flag, values in compat.LEGACY_OPTIONS.get(operation.name, {}).items()
    ]


def _reject_group_options(ctx: click.Context) -> None:
    """Raise a usage error for options placed before a subcommand, where they would be lost."""
    command_line = click.core.ParameterSource.COMMANDLINE
    if any(ctx.get_parameter_source(name) is command_line for name in ctx.params):
        full_name = f"{ctx.info_name} {ctx.invoked_subcommand}"
        raise click.UsageError(f"options must come after `{full_name}`", ctx)


def _split_repeated_argument(name: str) -> list[click.Parameter]:
    """Return a required single argument, and an optional one for further values."""
    metavar = name.upper()
    return [
        click.Argument([name], metavar=metavar, shell_complete=_complete_parameter),
        click.Argument(
            ["more"], nargs=-1, metavar=f"[{metavar}]...", shell_complete=_complete_parameter
        ),
    ]


def build_click_command(operation: AnyOperation) -> click.Command:
    params = [*build_click_parameters(operation), *_build_legacy_options(operation)]
    if repeated := _RELEASED_AS_SINGLE.get(operation.name):
        others = [param for param in params if param.name != repeated]
        params = [*_split_repeated_argument(repeated), *others]

    def callback(**values: Any) -> ParsedCommand:  # noqa: ANN401 - the values that click parsed
        context = click.get_current_context()
        if context.invoked_subcommand is not None:
            _reject_group_options(context)  # the subcommand returns its own ParsedCommand
        if repeated:
            values[repeated] = (values[repeated], *values.pop("more"))
        return ParsedCommand(operation, values)

    settings: dict[str, Any] = {
        "name": operation.name.rpartition(" ")[2],
        "callback": callback,
        "params": params,
        "help": f"{operation.description}\n\nExample:\n\n\b\n  {operation.example}",
        "short_help": operation.description.partition(". ")[0].rstrip("."),
    }
    if any(name.startswith(f"{operation.name} ") for name in COMMAND_NAMES):
        return CommandGroup(f"{operation.name} ", invoke_without_command=True, **settings)
    return click.Command(**settings)


def _convert_usage_error(error: click.UsageError, arguments: Sequence[str]) -> WaggleError:
    """Convert a click usage error to a WaggleError.

    The hint gives an example or suggests similar commands, so the user need not open the help.
    """
    prefixes = [" ".join(arguments[:count]) for count in (2, 1)]
    name = next((prefix for prefix in prefixes if prefix in COMMAND_NAMES), None)
    if name is not None:
        next_step = (
            f"Example: `{load_command(name).example}`. Run `waggle {name} --help` for all options."
        )
        next_step = f"{next_step} {compat.RENAMED_COMMAND_HINTS.get(name, '')}".rstrip()
    else:
        next_step = f"{_suggest_commands(arguments[0])}See `waggle --help`."
    message = error.format_message()
    if isinstance(error, click.NoSuchOption):  # click would append its own "Did you mean"
        message = error.message
        if error.possibilities:
            next_step = f"Did you mean `{error.possibilities[0]}`? {next_step}"
    return WaggleError("usage", message.rstrip("."), next_step)


def _suggest_commands(word: str) -> str:
    """Return a hint with the commands that resemble `word`, or an empty string."""
    if word.startswith("-"):
        return "Options must come after the command. "
    groups = {name.partition(" ")[0] for name in COMMAND_NAMES if " " in name}
    for group in get_close_matches(word, groups, n=1, cutoff=0.8):
        subcommands = [
            name.partition(" ")[2] for name in COMMAND_NAMES if name.startswith(f"{group} ")
        ]
        return f"`waggle {group}` takes one of these subcommands: {', '.join(subcommands)}. "
    matches = get_close_matches(word, {name.split()[-1] for name in COMMAND_NAMES}, n=1, cutoff=0.7)
    suggestions = [f"`waggle {name}`" for name in COMMAND_NAMES if name.split()[-1] in matches]
    return f"Did you mean {' or '.join(suggestions)}? " if suggestions else ""


ABOUT = """\
Run several AI coding agents on one git repository and keep the best change.

Start with `waggle demo` or `waggle race`. To set up a repository for agents that work together,
run `waggle init --agent`.
"""


SECTIONS = (
    ("Begin", "race web stop demo init status doctor bug"),
    ("Review candidates", "choose show diff transcript question check vote approve reject ruling"),
    ("Accept or revise", "apply remark combine"),
    ("Task queue", "plan task tasks work answer next land cost pause resume render import"),
    ("Agents and shared knowledge", "prime publish checkpoint fact join beat leave members mcp"),
    ("Sync between devices", "sync up share files held release"),
    ("Locks and run-once effects", "once lock ask effects ledger"),
    ("Logs and maintenance", "log stats verify seal rebuild digest clean completion"),
)
"""The command sections of `waggle --help`."""


class CommandGroup(click.Group):
    """A group of the commands whose names start with the same words.

    The group can be a command itself, as `members` is for `members trust`.
    """

    def __init__(self, prefix: str, **settings: Any) -> None:  # noqa: ANN401 - passed to click
        super().__init__(**settings)
        self.prefix = prefix

    def list_commands(self, ctx: click.Context) -> list[str]:
        del ctx
        suffixes = [
            name.removeprefix(self.prefix) for name in COMMAND_NAMES if name.startswith(self.prefix)
        ]
        return list(dict.fromkeys(name.partition(" ")[0] for name in suffixes))

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the top-level commands in sections, because there are too many for one list."""
        if self.prefix:
            super().format_commands(ctx, formatter)
            return
        for title, names in SECTIONS:
            with formatter.section(title):
                commands = {name: self.get_command(ctx, name) for name in names.split()}
                rows = [
                    (name, command.get_short_help_str(60))
                    for name, command in commands.items()
                    if command
                ]
                formatter.write_dl(rows)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Load the command or subgroup named `cmd_name`, or return None if there is none."""
        full_name = f"{self.prefix}{cmd_name}"
        if full_name in COMMAND_NAMES:
            return build_click_command(load_command(full_name))
        if cmd_name in self.list_commands(ctx):
            return CommandGroup(f"{full_name} ", name=cmd_name, help=f"Manage {cmd_name}s.")
        return None

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem[str]]:
        """Complete top-level names without help text, which would import every command."""
        if self.prefix:
            return super().shell_complete(ctx, incomplete)
        from click.shell_completion import CompletionItem

        names = [name for name in self.list_commands(ctx) if name.startswith(incomplete)]
        options = click.Command.shell_complete(self, ctx, incomplete)
        return [*map(CompletionItem, names), *options]

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the exit statuses and their meanings."""
        del ctx
        if self.prefix:
            return  # they are the same for all commands, so only the root lists them
        by_status: dict[int, list[str]] = {}
        for code, kind in ERROR_KINDS.items():
            by_status.setdefault(kind.status, []).append(code)
        for status, description in OUTCOME_DESCRIPTIONS.items():
            by_status.setdefault(status, []).append(description)
        rows = [(str(status), ", ".join(codes)) for status, codes in sorted(by_status.items())]
        with formatter.section("Exit status"):
            formatter.write_dl([("0", "done"), *rows])


def build_root_group() -> CommandGroup:
    """Return the root `waggle` command group."""
    group = CommandGroup("", name="waggle", help=ABOUT)
    # see cli/chdir.py
    help_text = "Run as if started in DIR (default: WAGGLE_REPO, or the current directory)."
    click.option("-C", "folder", metavar="DIR", expose_value=False, help=help_text)(group)
    click.version_option(__version__, prog_name="waggle", message="%(prog)s %(version)s")(group)
    return group


def parse_with_click(arguments: Sequence[str]) -> ParsedCommand | int:
    """Parse a command line, or raise `usage`. For a help request, return the exit status."""
    group = build_root_group()
    try:
        with group.make_context("waggle", list(arguments)) as context:
            parsed: ParsedCommand = group.invoke(context)
            return parsed
    except click.exceptions.Exit as exit_request:
        return exit_request.exit_code
    except click.exceptions.NoArgsIsHelpError as error:
        print_line(error.format_message())
        return 0
    except click.UsageError as error:
        raise _convert_usage_error(error, arguments) from error
