"""The scripts of a package.json that a command can reach."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from fnmatch import fnmatchcase

from waggle.utils.parsing import (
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

_RUNNER_KEYS = ("jest", "mocha", "ava", "tap", "vitest")
_INSTALL = ("install", "prepare")
_ALIASES = {
    "t": ("test",), "tst": ("test",), "ci": _INSTALL, "i": _INSTALL, "install": _INSTALL,
    "it": ("test", *_INSTALL), "cit": ("test", *_INSTALL), "install-test": ("test", *_INSTALL),
}  # fmt: skip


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
    keys = [key for key in (*_RUNNER_KEYS, "wireit") if re.search(rf"\b{key}\b", text)]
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
        for word in re.findall(r"[\w:*./@-]+", named):
            patterns.add(re.sub(r"^(?:npm|pnpm|yarn|bun):", "", word))
            patterns.update(_ALIASES.get(word, ()))
    return {f"{hook}{pattern}" for pattern in patterns for hook in ("", "pre", "post")}


def _select_scripts(manifest: Mapping[str, object], patterns: set[str]) -> dict[str, object]:
    return {
        name: command
        for name, command in get_table(manifest, "scripts").items()
        if any(fnmatchcase(name, pattern) for pattern in patterns)
    }
