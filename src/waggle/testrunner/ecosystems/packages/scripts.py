"""Expand `make TARGET`, `npm run SCRIPT` and install hooks into the shell commands they run."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Callable, Collection, Iterator, Sequence

from waggle.testrunner.ecosystems.packages.installers import NODE_INSTALL
from waggle.testrunner.ecosystems.readers.makefiles import (
    MAKEFILES,
    find_default_goal,
    read_rules,
)
from waggle.testrunner.ecosystems.readers.package_scripts import (
    list_script_commands,
    read_scripts,
)
from waggle.testrunner.ecosystems.readers.shell import (
    join_path,
)

_INSTALL_HOOKS = ("preinstall", "install", "postinstall", "prepublish", "prepare")
_Read = Callable[[str], str]


def expand_task_runner_command(
    argv: Sequence[str], directory: str, paths: Collection[str], read: _Read
) -> str | None:
    """Return the shell commands behind a task runner's command, or None if they are unknown."""
    if argv[0] == "make":
        names = (posixpath.join(directory, name) for name in MAKEFILES)
        makefile = next((path for path in names if path in paths), None)
        return _expand_make(argv[1:], makefile, paths, read) if makefile else None
    match = re.fullmatch(
        r"(?:npm|pnpm|yarn|bun(?! test$))(?: run(?:-script)?)? ([\w:.-]+)", " ".join(argv)
    )
    scripts = read_scripts(read(posixpath.join(directory, "package.json"))) if match else {}
    if match is None or match[1] not in scripts:
        return None
    return "\n".join(list_script_commands(scripts, match[1]))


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


def _expand_make(
    targets: Sequence[str], makefile: str, paths: Collection[str], read: _Read
) -> str | None:
    """Return the recipes of the targets and their prerequisites, if the Makefile is simple."""
    text = read(makefile)
    rules = read_rules(text)
    if (
        not rules
        or "%" in "".join(rules)
        or re.search(r"(?m)^(?:-?include|define)\b|^[^\t#\n]*%[^=\n]*:", text)
    ):
        return None
    if not targets and ".DEFAULT_GOAL" in text:
        return None
    pending = [word for word in targets if word not in {"-s", "--silent"}] or [
        find_default_goal(rules)
    ]
    commands, seen = [f"test -f {posixpath.basename(makefile)}"], set()
    while pending:
        target = pending.pop()
        if target in seen:
            continue
        seen.add(target)
        prerequisites, recipe = rules.get(target, ([], []))
        if join_path(posixpath.dirname(makefile), target) in paths:
            commands.append(f"test -f {shlex.quote(target)}")
        elif not recipe and (target not in rules or set(prerequisites) - rules.keys()):
            return None  # an option, or a built-in rule that compiles something
        pending += prerequisites
        commands += recipe
    return "\n".join(commands)
