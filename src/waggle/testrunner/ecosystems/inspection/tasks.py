"""The shell commands behind package scripts, make targets and script files.

Unlike `packages.scripts`, which gives up on anything uncertain, this returns its best reading.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

from msgspec import Struct

from waggle.testrunner.ecosystems.node.detect import detect_package_manager, list_workspace_members
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.readers.makefiles import (
    MAKEFILES,
    find_default_goal,
    read_rules,
)
from waggle.testrunner.ecosystems.readers.package_scripts import (
    WORKSPACES,
    list_named_scripts,
    list_script_commands,
    read_scripts,
)
from waggle.testrunner.ecosystems.readers.shell import parse_script

_RUNS_MANY = re.compile(r"(?<![\w-])(?:turbo|nx|lerna|run-[sp]|npm-run-all2?|concurrently) (.*)")
_RUNS_ONE = re.compile(
    r"(?<![\w-])(?:npm|pnpm|yarn|bun(?! test(?!\S))|node(?= --run)) (?!exec|dlx|x )(.*)"
)
_DIRECTORY = re.compile(r"(?<!\S)(?:-C|--(?:prefix|cwd|dir|directory))[= ]*(\S+)")
_FILTER = re.compile(r"(?<!\S)(?:-F|-w|--filter|(?:--)?workspace)[= ]['\"]?(?!run\b)([^\s'\"]+)")
_NO_SCRIPT = re.compile(r"\W.*|run\S*|workspaces|foreach")
_CHECK_SCRIPT = re.compile(r"lint|check|type-?check|types|test:(?:unit|integration|e2e|types)")
_SCRIPT_FILE = re.compile(
    r"(?:(?:ba)?sh(?: -\w+)* |python |node |tsx |(?=[\w.-]+/))"
    r"(?!\S*(?:mvnw|gradlew|node_modules))([\w./-]+)"
)


class ScriptTask(Struct, frozen=True):
    """A named shell script, and its directory relative to the command that runs it."""

    name: str
    script: str
    directory: str = ""


def expand_tasks(project: Project, command: str) -> list[ScriptTask]:
    """Return the project's tasks that `command` runs, or none if it runs a program directly."""
    if re.match(r"(?:ba)?sh -e[\w -]*c ", command):  # the form of a whole step of CI
        script = parse_script(command).commands[0].argv[-1:]
        return [ScriptTask("", "\n".join(("set -e", *script)))]
    if match := re.match(r"g?make\b(.*)", command):
        return list(_expand_make(project, match[1]))
    if match := _RUNS_MANY.search(command) or _RUNS_ONE.search(command):
        return list(_expand_scripts(project, command, match))
    if (match := _SCRIPT_FILE.match(command)) and (text := project.read_text(match[1])):
        is_shell = match[1].endswith(".sh") or re.match(r"#!.*sh\b", text)
        return [ScriptTask(match[1].rpartition("/")[2], text if is_shell else "")]
    return []


def list_check_scripts(project: Project) -> Iterator[str]:
    """Yield the command of each script in package.json that has the usual name of a check."""
    for name in read_scripts(project.read_text("package.json")):
        if _CHECK_SCRIPT.fullmatch(name):
            yield f"{detect_package_manager(project)[0]} run {name}"


def _expand_scripts(project: Project, command: str, match: re.Match[str]) -> Iterator[ScriptTask]:
    arguments, _, forwarded = match[1].partition(" -- ")
    directories = _DIRECTORY.findall(arguments)[:1] or [""]
    if WORKSPACES.search(command) and (members := list_workspace_members(project)):
        filters = [word.strip("./") for word in _FILTER.findall(arguments)]
        directories = [item for item in members if _is_selected(project, item, filters)]
    arguments = _FILTER.sub("", _DIRECTORY.sub("", arguments))
    words = [word for word in list_named_scripts(arguments) if not _NO_SCRIPT.fullmatch(word)]
    if match.re is _RUNS_ONE:
        words = list_named_scripts("".join(words[:1]))
    for directory in directories:
        declared = read_scripts(project.enter(directory).read_text("package.json"))
        for name in declared:
            if any(fnmatchcase(name, word) for word in words):
                commands = list_script_commands(declared, name, forwarded)
                yield ScriptTask(name, " && ".join(commands), directory)


def _is_selected(project: Project, member: str, filters: list[str]) -> bool:
    name = str(project.read_toml_or_json(f"{member}/package.json").get("name"))
    wanted = [word for word in filters if not word.startswith("!")] or ["*"]
    return any(fnmatchcase(item, f"*{word}") for item in (member, name) for word in wanted)


def _expand_make(project: Project, arguments: str) -> Iterator[ScriptTask]:
    directory = "".join(_DIRECTORY.findall(arguments)[:1])
    project = project.enter(directory)
    rules = read_rules(project.read_text(project.find_existing(*MAKEFILES) or ""))
    targets = [word for word in _DIRECTORY.sub("", arguments).split() if word in rules]
    for target in targets or filter(None, [find_default_goal(rules)]):
        prerequisites, recipe = rules[target]
        lines = [*(f"make {name}" for name in prerequisites if name in rules), *recipe]
        yield ScriptTask(target, " && ".join(f"({line}\n)" for line in lines), directory)
