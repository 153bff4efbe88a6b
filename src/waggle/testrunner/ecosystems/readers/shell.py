"""Split a shell script into simple commands, without running it. Pure."""

from __future__ import annotations

import posixpath
import re

from msgspec import Struct

SCRIPT_CHARS_MAX = 200_000
"""The rest of a longer script is not read."""
SUBSTITUTION = "$()"
"""Stands in a word for the output of other commands."""
_BLANK = re.compile(r"(?:[ \t\r]|\\\n)*(?:#.*)?")
_KEYWORD = re.compile(r"(?:if|then|elif|else|fi|while|until|do|done|time|[!{}])(?![^\s;&|()<>])")
_OPERATOR = re.compile(r"&&|\|[|&]?|&(?!>)|[;\n()]|\Z")
_REDIRECTION = re.compile(r"(?:\d*[<>]|&>)[<>&|]*+(?!\()[ \t]*")
_ASSIGNMENT = re.compile(r"\w+=")
_EXPANSION = r"\$\(|`[^`]*`|\$\{\{[^{}]*\}\}|\$\{[^{}`(]*\}"
_UNQUOTED_PART = re.compile(rf"(?s){_EXPANSION}|[<>]\(|'[^']*'|\\.|[\w./-]+|[^ \t\r\n;&|()<>]")
_QUOTED_PART = re.compile(rf'(?s){_EXPANSION}|\\[$`"\\\n]|[^$`"\\]+|.')


class SimpleCommand(Struct, frozen=True, kw_only=True):
    """One program with its arguments. Quotes are removed from words, and variables are left in."""

    text: str
    """The command as it is written, without `keywords` and `operator`."""
    argv: tuple[str, ...]
    """Empty if there are only keywords, assignments or redirections."""
    assignments: tuple[str, ...]
    """The `NAME=value` words before the program."""
    redirections: tuple[str, ...]
    """The files and descriptors that its input and output are redirected to."""
    keywords: tuple[str, ...]
    """The reserved words before it, such as `if` and `!`."""
    operator: str
    """What ends it: `&&`, `||`, `|`, `|&`, `&`, `;`, a parenthesis, a newline, or "" at the end."""
    directory: str
    """Where it runs if every earlier `cd` did. It contains `$` if only a run can tell."""


class ShellScript(Struct, frozen=True, kw_only=True):
    """The simple commands of a script, in order. A substitution precedes the command around it."""

    commands: tuple[SimpleCommand, ...]
    is_complete: bool
    """Whether all of it was understood. Otherwise `commands` is only a guess.

    Here-documents, functions, `case` and unbalanced quotes or parentheses are not understood.
    """
    is_sequence: bool
    """Whether it is complete, and only joins commands with `&&`, `;`, newlines and parentheses."""


def parse_script(text: str, directory: str = "") -> ShellScript:
    """Return the commands of the script `text`, which starts in `directory`."""
    parser = _ScriptParser(text)
    try:
        parser.read_commands(directory, closer="")
    except RecursionError:
        parser.is_complete = False
    return ShellScript(
        commands=tuple(parser.commands),
        is_complete=parser.is_complete,
        is_sequence=parser.is_complete and parser.is_sequence,
    )


def join_path(directory: str, path: str) -> str:
    """Return `path`, which is relative to `directory`, from the root. The root itself is ""."""
    joined = posixpath.normpath(posixpath.join(directory, path))
    return "" if joined == "." else joined


def _find_next_directory(command: SimpleCommand) -> str:
    match command.argv:
        case ("cd",) | ("cd", "-") | ("popd", *_):
            return SUBSTITUTION
        case ("cd" | "pushd", *_, target):
            return join_path(command.directory, target)
    return command.directory


class _ScriptParser:
    def __init__(self, text: str) -> None:
        self._text = text[:SCRIPT_CHARS_MAX]
        self._position = 0
        self.commands: list[SimpleCommand] = []
        self.is_complete = len(text) <= SCRIPT_CHARS_MAX
        self.is_sequence = True

    def _consume(self, pattern: re.Pattern[str]) -> str | None:
        """Return and move past what `pattern` matches at the current position, if anything."""
        match = pattern.match(self._text, self._position)
        if match is None:
            return None
        self._position = match.end()
        return match[0]

    def read_commands(self, directory: str, closer: str) -> None:
        """Read one shell's commands, up to the operator `closer`."""
        while True:
            command = self._read_command(directory)
            operator = command.operator
            if command.text or command.keywords:
                self.commands.append(command)
            if command.keywords or operator in {"||", "|", "|&", "&"}:
                self.is_sequence = False
            directory = _find_next_directory(command)
            if operator == closer:
                return
            if operator == "(":
                self.is_complete &= not command.text  # a function or an array
                self.read_commands(directory, closer=")")
            elif operator == ")":
                self.is_complete = False
            elif not operator:
                self.is_complete = False
                return

    def _read_command(self, directory: str) -> SimpleCommand:
        keywords = []
        self._consume(_BLANK)
        while keyword := self._consume(_KEYWORD):
            keywords.append(keyword)
            self._consume(_BLANK)
        argv: list[str] = []
        assignments = []
        redirections = []
        start = end = self._position
        while (operator := self._consume(_OPERATOR)) is None:
            if redirection := self._consume(_REDIRECTION):
                self.is_complete &= "<<" not in redirection
                redirections.append(self._read_word(directory))
            elif not argv and _ASSIGNMENT.match(self._text, self._position):
                assignments.append(self._read_word(directory))
            else:
                argv.append(self._read_word(directory))
            if self._position == end:  # a syntax error, such as `>>(`
                self.is_complete = False
                self._position += 1
            end = self._position
            self._consume(_BLANK)
        return SimpleCommand(
            text=self._text[start:end],
            argv=tuple(argv),
            assignments=tuple(assignments),
            redirections=tuple(redirections),
            keywords=tuple(keywords),
            operator=operator,
            directory=directory,
        )

    def _read_word(self, directory: str) -> str:
        word = ""
        is_quoted = False
        while part := self._consume(_QUOTED_PART if is_quoted else _UNQUOTED_PART):
            if part == '"':
                is_quoted = not is_quoted
            elif is_quoted and not part.startswith(("$", "`", "\\")):
                word += part
            else:
                word += self._read_part(part, directory)
        self.is_complete &= not is_quoted
        return word

    def _read_part(self, part: str, directory: str) -> str:
        """Return what `part` adds to its word, and read the commands that it substitutes."""
        if len(part) == 1:
            self.is_complete &= part not in "'`"
            return part
        if part.startswith("\\"):
            return part[1].strip("\n")
        if part.startswith("'"):
            return part.strip("'")
        if part.startswith("`"):
            inner = parse_script(part.strip("`"), directory)
            self.commands += inner.commands
            self.is_complete &= inner.is_complete
        elif part.endswith("("):
            self.read_commands(directory, closer=")")
        else:
            return part
        self.is_sequence = False
        return SUBSTITUTION
