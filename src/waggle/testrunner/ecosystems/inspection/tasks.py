"""The shell commands behind package scripts, make targets, tox, nox and pre-commit.

Unlike `packages.scripts`, which gives up on anything uncertain, this returns its best reading.
"""

from __future__ import annotations

import configparser
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

from msgspec import Struct

from waggle.testrunner.ecosystems.inspection.package_scripts import WORKSPACES
from waggle.testrunner.ecosystems.node.detect import detect_package_manager, list_workspace_members
from waggle.testrunner.ecosystems.packages import scripts
from waggle.testrunner.ecosystems.project_files import Project
from waggle.utils.parsing import get_nested, get_table

ENVIRONMENT_BUILDER = re.compile(
    r"(?<![\w-])(?:tox|nox)(?![\w.-])(?!.*\b(?:tox|nox)(?![\w.-]))(.*)"
)
"""A task runner that needs the network, so that its tasks' commands are used in its place."""
_RUNS_MANY = re.compile(r"(?<![\w-])(?:turbo|nx|lerna|run-[sp]|npm-run-all2?|concurrently) (.*)")
_RUNS_ONE = re.compile(r"(?<![\w-])(?:npm|pnpm|yarn|bun|node(?= --run)) (?!exec|dlx|x )(.*)")
_DIRECTORY = re.compile(r"(?<!\S)(?:-C|--(?:prefix|cwd|dir|directory))[= ]*(\S+)")
_FILTER = re.compile(r"(?<!\S)(?:-F|-w|--filter|(?:--)?workspace)[= ]['\"]?(?!run\b)([^\s'\"]+)")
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
    if match := ENVIRONMENT_BUILDER.search(command):
        return _expand_environments(project, match[0].startswith("tox"), match[1])
    if re.search(r"\b(?:pre-commit|prek) run\b", command):
        hooks = re.findall(r"\bid: *([\w-]+)", project.read_text(".pre-commit-config.yaml"))
        return [ScriptTask("", hook) for hook in hooks]
    if match := re.match(r"g?make\b(.*)", command):
        return list(_expand_make(project, match[1]))
    if match := _RUNS_MANY.search(command) or _RUNS_ONE.search(command):
        return list(_expand_scripts(project, command, match))
    if (match := _SCRIPT_FILE.match(command)) and (text := project.read_text(match[1])):
        is_shell = match[1].endswith(".sh") or re.match(r"#!.*sh\b", text)
        return [ScriptTask(match[1].rpartition("/")[2], text if is_shell else "")]
    return []


def list_declared_tasks(project: Project) -> Iterator[tuple[str, str, str]]:
    """Yield the file, name and command of each package script, tox environment and nox session."""
    for name in scripts.read_scripts(project.read_text("package.json")):
        if re.fullmatch(r"(?!pre|post)[\w:-]+", name):
            yield "package.json", name, f"{detect_package_manager(project)[0]} run {name}"
    yield from (("tox", name or "test", f"tox -e {name or 'py'}") for name in _read_tox(project))
    yield from (("noxfile.py", name, f"nox -s {name}") for name in _read_nox(project))


def _expand_scripts(project: Project, command: str, match: re.Match[str]) -> Iterator[ScriptTask]:
    arguments, _, forwarded = match[1].partition(" -- ")
    directories = _DIRECTORY.findall(arguments)[:1] or [""]
    if WORKSPACES.search(command) and (members := list_workspace_members(project)):
        filters = [word.strip("./") for word in _FILTER.findall(arguments)]
        directories = [item for item in members if _is_selected(project, item, filters)]
    arguments = _FILTER.sub("", _DIRECTORY.sub("", arguments))
    words = re.findall(r"(?<![\w-])(?:\w+:(?=\w)(?<=npm:))?(\w[\w:*.-]*)", arguments)
    if match.re is _RUNS_ONE:
        names = [word for word in words if not re.fullmatch(r"run\S*|workspaces|foreach", word)]
        words = ["test" if word == "t" else word for word in names[:1]]
    for directory in directories:
        declared = scripts.read_scripts(project.enter(directory).read_text("package.json"))
        for name, script in declared.items():
            if any(fnmatchcase(name, word) for word in words):
                before, after = (declared.get(f"{hook}{name}") for hook in ("pre", "post"))
                parts = filter(None, (before, f"{script} {forwarded}", after))
                yield ScriptTask(name, " && ".join(parts), directory)


def _is_selected(project: Project, member: str, filters: list[str]) -> bool:
    name = str(project.read_toml_or_json(f"{member}/package.json").get("name"))
    wanted = [word for word in filters if not word.startswith("!")] or ["*"]
    return any(fnmatchcase(item, f"*{word}") for item in (member, name) for word in wanted)


def _expand_make(project: Project, arguments: str) -> Iterator[ScriptTask]:
    directory = "".join(_DIRECTORY.findall(arguments)[:1])
    project = project.enter(directory)
    text = project.read_text(project.find_existing(*scripts.MAKEFILES) or "").replace("\\\n", " ")
    rules = scripts.parse_rules(scripts.substitute_variables(text) or "")
    targets = [word for word in _DIRECTORY.sub("", arguments).split() if word in rules]
    for target in targets or [name for name in rules if not name.startswith(".")][:1]:
        prerequisites, recipe = rules[target]
        lines = [*(f"make {name}" for name in prerequisites if name in rules), *recipe]
        yield ScriptTask(target, " && ".join(f"({line})" for line in lines), directory)


def _expand_environments(project: Project, is_tox: bool, arguments: str) -> list[ScriptTask]:  # noqa: FBT001
    declared = _read_tox(project) if is_tox else _read_nox(project)
    selected = ",".join(re.findall(r"(?<!\S)(?:-[es]|--sessions?)[= ]?([\w,.-]+)", arguments))
    if is_tox and not selected:
        listed = re.search(r"(?ms)^env_?list\s*=(.*?)(?:^\S|\Z)", project.read_text("tox.ini"))
        selected = ",".join(["py", *re.findall(r"[\w-]+", listed[1] if listed else "")])
    names = selected.split(",") if selected else declared
    return [ScriptTask(name, declared.get(name) or declared.get("", "")) for name in names]


def _read_tox(project: Project) -> dict[str, str]:
    """Return the commands of each tox environment. The default environment's name is ""."""
    parser = configparser.ConfigParser(interpolation=None, strict=False)
    try:
        parser.read_string(project.read_text("tox.ini"))
    except configparser.Error:  # tox will report it
        return {}
    declared = {
        name.partition(":")[2]: re.sub(r"\{posargs:?([^{}]*)\}", r"\1", parser[name]["commands"])
        for name in parser.sections()
        if name.startswith("testenv") and "commands" in parser[name]
    }
    settings = project.read_toml_or_json("tox.toml") or get_nested(
        project.read_toml_or_json("pyproject.toml"), "tool", "tox"
    )
    tables = {"": get_nested(settings, "env_run_base"), **get_table(settings, "env")}
    for name, table in tables.items():
        if isinstance(commands := get_nested(table, "commands"), list):
            argvs = (argv for argv in commands if isinstance(argv, list))
            lines = (" ".join(word for word in argv if isinstance(word, str)) for argv in argvs)
            declared[name] = "\n".join(lines)
    return {name: re.sub(r"\{env_?python\}", "python", text) for name, text in declared.items()}


def _read_nox(project: Project) -> dict[str, str]:
    """Return the commands of each nox session, as far as they consist of literal words."""
    functions = re.split(r"(?m)^def (\w+)\(\s*session\b", project.read_text("noxfile.py"))
    return {
        name: "\n".join(
            " ".join(re.findall(r"""["']([^"']*)["']""", call))
            for call in re.findall(r"""session\.run\(((?:\s*(?:"[^"]*"|'[^']*'),?)+)""", body)
        )
        for name, body in zip(functions[1::2], functions[2::2], strict=True)
    }
