"""Find the linters inside the steps of CI that first download them: actions, tox and pre-commit.

Such a step cannot run without a network, but its linter can if the user has installed it.
"""

from __future__ import annotations

import configparser
import re
from collections.abc import Iterator, Mapping

from waggle.base.utils.parsing import get_table, parse_yaml
from waggle.testrunner.ecosystems.inspection import checks
from waggle.testrunner.ecosystems.project_files import Project

_ACTIONS = {
    "golangci/golangci-lint-action": ("golangci-lint run {args}", {"args": ""}),
    "astral-sh/ruff-action": ("ruff {args} {src}", {"args": "check", "src": "."}),
    "psf/black": ("black {options} {src}", {"options": "--check --diff", "src": "."}),
    "pre-commit/action": ("pre-commit run {extra_args}", {"extra_args": "--all-files"}),
}
"""The command of each action, and the defaults of the inputs that go into it."""
_INSTALLATION_INPUT = re.compile(r"version(?:-file)?|install-mode|skip-.*cache|github-token")
_HOOKS = {
    "ruff": "ruff check .",
    "ruff-check": "ruff check .",
    "ruff-format": "ruff format --check .",
    "black": "black --check .",
    "isort": "isort --check .",
    "flake8": "flake8",
}
"""The hooks of pre-commit that take all their rules from the project's settings."""
_FIXING_OPTIONS = frozenset({"--fix", "--exit-non-zero-on-fix", "--show-fixes"})
_TOX = re.compile(r"(?<![\w./-])tox(?![\w./-])(?:.* -e ?([\w,.-]+))?")


def find_action_command(action: str, inputs: Mapping[str, str]) -> str:
    """Return the command of the linter that `action` runs, or "" unless all `inputs` are known."""
    if action not in _ACTIONS:
        return ""
    template, defaults = _ACTIONS[action]
    others = inputs.keys() - defaults.keys() - {"working-directory"}
    if not all(map(_INSTALLATION_INPUT.fullmatch, others)):
        return ""
    return " ".join(template.format_map({**defaults, **inputs}).split())


def list_wrapped_linters(project: Project, script: str) -> Iterator[str]:
    """Yield the commands of the linters that `script` runs through tox or pre-commit."""
    if re.search(r"\b(?:pre-commit|prek) run\b", script):
        yield from _list_hook_commands(project)
    if match := _TOX.search(script):
        yield from _list_tox_linters(project, match[1] or "")


def _list_hook_commands(project: Project) -> Iterator[str]:
    try:
        config = parse_yaml(project.read_text(".pre-commit-config.yaml"))
    except ValueError:  # pre-commit will report it
        return
    for source in _get_list(get_table(config), "repos"):
        for hook in map(get_table, _get_list(get_table(source), "hooks")):
            has_own_rules = not _FIXING_OPTIONS.issuperset(map(str, _get_list(hook, "args")))
            is_limited = hook.keys() & {"files", "exclude", "stages", "entry"}
            if not (has_own_rules or is_limited) and (command := _HOOKS.get(str(hook.get("id")))):
                yield command


def _get_list(table: dict[str, object], key: str) -> list[object]:
    value = table.get(key)
    return value if isinstance(value, list) else []


def _list_tox_linters(project: Project, selection: str) -> Iterator[str]:
    """Yield the linters of the environments in `selection`, or else of the default ones."""
    parser = configparser.ConfigParser(interpolation=None)
    try:
        parser.read_string(project.read_text("tox.ini"))
    except configparser.Error:  # tox will report it
        return
    defaults = [parser.get("tox", key, fallback="") for key in ("envlist", "env_list")]
    linters = {}
    for name in re.findall(r"[\w.-]+", selection or " ".join(defaults)):
        commands = parser.get(f"testenv:{name}", "commands", fallback="").replace("\\\n", " ")
        for line in re.sub(r" *\{posargs(?::([^{}]*))?\}", r" \1", commands).splitlines():
            is_literal = re.fullmatch(r"\w[\w ./=,-]*", line)
            if is_literal and checks.identify_tool(line)[0] in checks.LINTERS:
                # One run of a type checker is enough, where tox has one for each Python.
                linters[re.sub(r" --python-?version[= ]\S+", "", line)] = line.strip()
    yield from linters.values()
