"""Which shell commands a client may run without a sandbox.

Nobody is there to approve a command, so whatever is not allowed is refused. An agent needs the test
commands, their runner with other arguments, git for its own copy, and waggle's commands for agents.
These rules keep a well-meaning agent from doing damage. They are no boundary, because an agent that
can edit a test can run anything.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

GIT_SUBCOMMANDS = ("add", "commit", "diff", "log", "mv", "restore", "rm", "show", "status")
"""What an agent needs to inspect and commit its work. None of them reaches a remote."""
WAGGLE_SUBCOMMANDS = (
    "prime", "fact", "task", "checkpoint", "publish", "choose", "diff", "show", "transcript",
    "vote", "join", "heartbeat", "leave",
)  # fmt: skip
"""The commands that the broker runs for an agent, except those that start another program."""

_SIMPLE_COMMAND = re.compile(
    r"""(?: \\. | '[^']*' | "(?:\\.|[^"\\])*" | [0-9]?>&[0-9-]? | &> | [^\\'"&|;\n] | ['"\\] )+""",
    re.DOTALL | re.VERBOSE,
)
"""Matches one command between unquoted `&&`, `||`, `;` and `|` operators."""
_ASSIGNMENTS = re.compile(r"\A(?:\s*\w+=(?:'[^']*'|\"[^\"]*\"|\S)*\s)+")
_RUNNER = re.compile(
    r"""
    (?: (?:[\w./-]*/)?  # a program that starts the runner, with its plain arguments
        (?: python[\d.]* | node | deno | bun | bunx | npm | npx | pnpm | yarn | uv | uvx | poetry
          | pdm | hatch | pipenv | go | cargo | make | just | mvnw? | gradlew? | dotnet | swift
          | mix | bundle | rake | ruby | php | composer | sh | bash )
        (?: [ ][\w./:=-]+ )*? [ ]
    )?
    (?: [\w./:-]* (?: test | spec ) [\w.:-]*
      | (?:[\w./-]*/)? (?: jest | mocha | phpunit | [nt]ox ) )
    (?= \s | $ )
    """,
    re.VERBOSE,
)
"""Matches a command up to the word that starts the tests, such as `uv run pytest` or `go test`."""


def split_shell_commands(line: str) -> list[str]:
    """Split a shell command line into its simple commands, each as it was written."""
    return [part for match in _SIMPLE_COMMAND.findall(line) if (part := match.strip())]


def get_program_name(command: str) -> str:
    """Return the program that `command` runs: its first word that is not a variable assignment."""
    args = _ASSIGNMENTS.sub("", command).split(maxsplit=1)
    return args[0] if args else ""


def list_exact_commands(tests: Sequence[str]) -> list[str]:
    """Return `tests` and each of their simple commands, which clients check separately."""
    parts = (part for test in tests for part in (test, *split_shell_commands(test)))
    return list(dict.fromkeys(parts))


def list_command_prefixes(tests: Sequence[str]) -> list[str]:
    """Return the commands that may run with any further arguments."""
    prefixes = (
        *(prefix for test in tests for prefix in _iter_runner_prefixes(test)),
        *(f"git {name}" for name in GIT_SUBCOMMANDS),
        *(f"waggle {name}" for name in WAGGLE_SUBCOMMANDS),
    )
    return list(dict.fromkeys(prefixes))


def _iter_runner_prefixes(test: str) -> Iterator[str]:
    """Yield the ways to start the runners in `test`. Its other commands may be destructive."""
    for command in split_shell_commands(test):
        if match := _RUNNER.match(_ASSIGNMENTS.sub("", command)):
            yield match[0]
            if re.fullmatch(r"(\S*python[\d.]* -m |\S*/)?pytest", match[0]):
                yield from ("pytest", "python -m pytest", "python3 -m pytest")
