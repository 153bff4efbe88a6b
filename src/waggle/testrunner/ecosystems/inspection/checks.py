"""Which test runner, type checker or linter a command line runs."""

from __future__ import annotations

import functools
import re

from waggle.testrunner.ecosystems import TOOLS
from waggle.testrunner.ecosystems.check_tools import Linter, RunnerTool
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.python.detect import find_venv_program

TEST_RUNNERS = {tool.program: tool for tool in TOOLS if isinstance(tool, RunnerTool)}
LINTERS = {tool.program: tool for tool in TOOLS if isinstance(tool, Linter)}
KNOWN_CHECKS = TEST_RUNNERS | LINTERS
VARIANT = re.compile(
    r"(?<!\S)(?:-tags|--features|-P)[= ]?[\w,\"']+|--(?:all|no-default)-features"
    r"|(?<!\S)(?:-[pc]|--project|--config)[= ]\S+\.[cm]?(?:json|[jt]s)\b"
    r"|(?<= )verify\b"
)
"""The parts of a command line that make a tool check something else."""
NO_CHECK = re.compile(
    r"(?:echo|printf|set|export|exit|true|rm|rimraf|mkdir|cp|mv|cat|ls|chmod|touch|sleep|which|for"
    r"|command|esac|source|wait|git (?!diff)|(?:go|cargo) build|docker\S* (?:build|pull))\b"
    r"|\w+=\S*$|(?!\S*mvn).* (?:install|add|get)(?!\S)"
    r"|.*(?:\b(?:npm|pnpm|bun) (?:i|ci)\b"
    r"| --(?:version|exit-zero|if-present)\b|\|\| *(?:true|:|echo))"
)
"""A command that cannot find a fault in the project, or whose result is ignored."""
STOPS_EARLY = re.compile(
    r" --?(?:bail|fail-?fast|stop-on-failure)(?![= ](?:0|false))\b"
    + "".join(rf"|\b(?:{tool.stops_early})" for tool in TOOLS if tool.stops_early)
)
"""A command that skips the remaining tests after a failure."""
KEEPS_GOING = re.compile(r"--no-bail|--continue|--maxfail=0|/mvnw\b")
"""A test command that overrides that. Maven's wrapper keeps going unless a script calls it."""
BAIL_SETTING = re.compile(r"""\bbail["']?\s*[:=]\s*(?:true|[1-9])""")
_LOCAL_FORMS = (
    (r"^(?:\./mvnw|mvn)(?!.* (?:-o|--offline)\b)", "mvn -o", "mvn"),
    (r"^(\./gradlew|gradle)(?!.*--offline)", r"\1 --offline --continue", "java"),
    (r"^cargo test(?!.*--no-fail-fast)", "cargo test --no-fail-fast", "cargo"),
    (r"^python(?= )", "python3", "python3"),
)
"""How to make a command work offline and keep going, and the program that this needs."""
_LAUNCHER = re.compile(
    r"^(?:\w+=\S* +|npx +|\S*/bin/"
    r"|(?:uv|poetry|pdm|pipenv) run +(?:--(?:group|extra|with\S*|python) \S+ +|-\S+ +)*)+"
)


def identify_tool(command: str) -> tuple[str, str]:
    """Return the key in `KNOWN_CHECKS` of what `command` runs and its arguments, or "" twice."""
    for name in KNOWN_CHECKS:
        if match := _compile_command_pattern(name).search(command):
            return name, command[match.end() :]
    return "", ""


@functools.cache
def _compile_command_pattern(name: str) -> re.Pattern[str]:
    """Compile on first use, because every race and worker imports this module."""
    return re.compile(rf"(?<![\w.=-])(?:{KNOWN_CHECKS[name].command or name})(?![\w./=-])")


def strip_launcher(command: str) -> str:
    """Return `command` without the variables and wrappers that only select its environment."""
    return re.sub(r"^python3\b", "python", _LAUNCHER.sub("", command))


def localize_command(project: Project, command: str) -> str:
    """Return a command from CI in a form that uses what is installed in `project`, if it can."""
    program, space, arguments = strip_launcher(command).partition(" ")
    if local := find_venv_program(project, program):
        variables = re.match(r"(?:\w+=\S* +)*", command)
        return f"{variables[0] if variables else ''}{local}{space}{arguments}"
    for pattern, replacement, required in _LOCAL_FORMS:
        if project.is_program_installed(required):
            command = re.sub(pattern, replacement, command)
    return command
