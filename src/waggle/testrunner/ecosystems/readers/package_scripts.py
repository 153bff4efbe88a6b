"""Read a package.json: its scripts, and those that a command can reach."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase

from waggle.base.utils.parsing import (
    get_table,
    parse_json,
)

PROGRAM = re.compile(
    r"(?:\b(?:npm(?:-run-all2?)?|pnpm|yarn|bun|run-[sp]|concurrently|turbo|lerna|nx)\b|--run\b"
    r"|\$[({]?(?:npm_execpath|NPM|YARN|PNPM)[)}]?)([^;&|\n]*)"
)
FILE = re.compile(r"(?:.*/)?package\.json")
WORKSPACES = re.compile(
    r"\b(?:turbo|lerna|nx)\b|\b(?:npm|pnpm|yarn|bun)\b.*\s"
    r"(?:-r|-ws?|-F|--recursive|--filter|(?:--)?workspaces?)\b"
)
"""A command that runs scripts of other packages."""

_RUNNER_KEYS = ("jest", "mocha", "ava", "tap", "vitest", "wireit")
"""The keys besides `scripts` that specify something to run."""
_INSTALL = ("install", "prepare")
_ALIASES = {
    "t": ("test",), "tst": ("test",), "ci": _INSTALL, "i": _INSTALL, "install": _INSTALL,
    "it": ("test", *_INSTALL), "cit": ("test", *_INSTALL), "install-test": ("test", *_INSTALL),
}  # fmt: skip


def read_scripts(text: str) -> dict[str, str]:
    """Return the scripts of the manifest `text` by name."""
    scripts = get_table(_parse_manifest(text), "scripts")
    return {name: script for name, script in scripts.items() if isinstance(script, str)}


def list_script_commands(scripts: Mapping[str, str], name: str, arguments: str = "") -> list[str]:
    """Return what running the script `name` with `arguments` runs, including its hooks."""
    commands = (
        scripts.get(f"pre{name}"),
        f"{scripts[name]} {arguments}",
        scripts.get(f"post{name}"),
    )
    return list(filter(None, commands))


def list_named_scripts(arguments: str) -> list[str]:
    """Return globs of the scripts that the `arguments` of a package manager may name."""
    names = []
    for word in re.findall(r"[\w:*./@-]+", arguments):
        names += [re.sub(r"^(?:npm|pnpm|yarn|bun):", "", word), *_ALIASES.get(word, ())]
    return names


def read_commands(text: str) -> str:
    """Return all scripts and runner settings of the manifest `text`, one value to a line."""
    sections = map(_parse_manifest(text).get, ("scripts", *_RUNNER_KEYS))
    return "\n".join(_iterate_strings(list(sections)))


def _iterate_strings(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _iterate_strings(item)


def strip_unreachable_scripts(packages: Mapping[str, str], script: str) -> dict[str, str]:
    """Return each of `packages` with only the scripts and runners that `script` can reach."""
    manifests = {path: _parse_manifest(text) for path, text in packages.items()}
    reached: dict[str, dict[str, object]] = {}
    while True:
        text = "\n".join(
            [script, *(str(line) for scripts in reached.values() for line in scripts.values())]
        )
        patterns = _list_script_patterns(text)
        now_reached = {
            path: _select_scripts(manifest, patterns) for path, manifest in manifests.items()
        }
        if now_reached == reached:
            break
        reached = now_reached
    keys = [key for key in _RUNNER_KEYS if re.search(rf"\b{key}\b", text)]
    keys += ["config"] if "npm_package_config" in text else []
    return {
        path: json.dumps(
            {"scripts": reached[path], **{key: manifest.get(key) for key in keys}}, sort_keys=True
        )
        for path, manifest in manifests.items()
    }


def _parse_manifest(text: str) -> dict[str, object]:
    try:
        return get_table(parse_json(text))
    except ValueError:  # npm runs none of its scripts either
        return {}


def _list_script_patterns(script: str) -> set[str]:
    """Return globs of the script names that the command lines in `script` may run."""
    patterns = set()
    for arguments in PROGRAM.findall(script):
        named = arguments.partition(" -- ")[0]
        if re.search(r"[$`{]|\s['\"]?/\^?\w", named):  # computed, or a regular expression
            return {"*"}
        patterns.update(list_named_scripts(named))
    return {f"{hook}{pattern}" for pattern in patterns for hook in ("", "pre", "post")}


def _select_scripts(manifest: Mapping[str, object], patterns: set[str]) -> dict[str, object]:
    return {
        name: command
        for name, command in get_table(manifest, "scripts").items()
        if any(fnmatchcase(name, pattern) for pattern in patterns)
    }
