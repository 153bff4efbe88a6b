"""Expand `make TARGET`, `npm run SCRIPT` and install hooks into the shell commands they run."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Callable, Collection, Iterator, Sequence

from waggle.testrunner.ecosystems.packages.installers import NODE_INSTALL
from waggle.utils.parsing import (
    get_nested,
    parse_json,
)

_INSTALL_HOOKS = ("preinstall", "install", "postinstall", "prepublish", "prepare")
MAKEFILES = ("GNUmakefile", "makefile", "Makefile")
_VARIABLE_DEPTH_MAX = 5
_EXPANDED_CHARS_MAX = 1_000_000
_Read = Callable[[str], str]


def expand_task_runner_command(
    argv: Sequence[str], directory: str, paths: Collection[str], read: _Read
) -> str | None:
    """Return the shell commands behind a task runner's command, or None if they are unknown."""
    if argv[0] == "make":
        names = (posixpath.join(directory, name) for name in MAKEFILES)
        makefile = next((path for path in names if path in paths), None)
        return _expand_make(argv[1:], makefile, paths, read) if makefile else None
    match = re.fullmatch(r"(?:npm|pnpm|yarn|bun)(?: run(?:-script)?)? ([\w:.-]+)", " ".join(argv))
    scripts = read_scripts(read(posixpath.join(directory, "package.json"))) if match else {}
    if match is None or match[1] not in scripts:
        return None
    return "\n".join(scripts.get(prefix + match[1], "") for prefix in ("pre", "", "post"))


def list_install_hooks(
    argv: Sequence[str], directory: str, paths: Collection[str], read: _Read
) -> Iterator[tuple[str, str]]:
    """Yield the project's own scripts that an install command runs, each with its directory."""
    if not re.match(NODE_INSTALL, " ".join(argv)) or "--ignore-scripts" in argv:
        return
    prefix = posixpath.join(directory, "")
    manifests = [f"{prefix}package.json"]
    if '"workspaces"' in read(manifests[0]) or f"{prefix}pnpm-workspace.yaml" in paths:
        manifests += [p for p in paths if p.startswith(prefix) and p.endswith("/package.json")]
    for manifest in manifests:
        scripts = read_scripts(read(manifest))
        for hook in _INSTALL_HOOKS:
            if hook in scripts:
                yield posixpath.dirname(manifest), scripts[hook]


def read_scripts(manifest: str) -> dict[str, str]:
    try:
        scripts = get_nested(parse_json(manifest), "scripts")
    except ValueError:  # the package manager will report it
        return {}
    return {name: str(text) for name, text in scripts.items()} if isinstance(scripts, dict) else {}


def _expand_make(
    targets: Sequence[str], makefile: str, paths: Collection[str], read: _Read
) -> str | None:
    """Return the recipes of the targets and their prerequisites, if the Makefile is simple."""
    text = substitute_variables(read(makefile).replace("\\\n", " "))
    if text is None or re.search(r"(?m)^(?:-?include|define)\b|^[^\t#\n]*%[^=\n]*:", text):
        return None
    rules = parse_rules(text)
    default = [name for name in rules if not name.startswith(".") or "/" in name][:1]
    if not targets and ".DEFAULT_GOAL" in text:
        return None
    pending = [word for word in targets if word not in {"-s", "--silent"}] or default
    commands, seen = [f"test -f {posixpath.basename(makefile)}"], set()
    while pending:
        target = pending.pop()
        if target in seen:
            continue
        seen.add(target)
        prerequisites, recipe = rules.get(target, ([], []))
        if posixpath.normpath(posixpath.join(posixpath.dirname(makefile), target)) in paths:
            commands.append(f"test -f {shlex.quote(target)}")
        elif not recipe and (target not in rules or set(prerequisites) - rules.keys()):
            return None  # an option, or a built-in rule that compiles something
        pending += prerequisites
        commands += recipe
    return "\n".join(commands)


def parse_rules(text: str) -> dict[str, tuple[list[str], list[str]]]:
    """Return the prerequisites and the recipe of each target."""
    rules: dict[str, tuple[list[str], list[str]]] = {}
    current: list[str] = []
    for line in text.splitlines():
        if line.startswith("\t"):
            for target in current:
                rules[target][1].append(line.lstrip("\t @+-").replace("$$", "$"))
        elif rule := re.match(r"([^:=#]+)::?(?![:=])([^;#]*)(?:;(.*))?", line):
            current = rule[1].split()
            for target in current:
                prerequisites, recipe = rules.setdefault(target, ([], []))
                prerequisites += rule[2].replace("|", " ").split()
                recipe += filter(None, [rule[3]])
    return rules


def substitute_variables(text: str) -> str | None:
    assignment = r"(?m)^(?:export +)?(\w+) *[:?+]*= *([^#\n]*)"
    values = {"MAKE": "make", "CURDIR": "."}
    for name, value in re.findall(assignment, text):
        values[name] = f"{values.get(name, '')} {value}".strip()
    reference = re.compile(r"(?<!\$)\$[({](\w+)[)}]")
    for _ in range(_VARIABLE_DEPTH_MAX):
        if sum(len(values.get(name, "")) for name in reference.findall(text)) > _EXPANDED_CHARS_MAX:
            return None
        text = reference.sub(lambda match: values.get(match[1], match[0]), text)
    return text
