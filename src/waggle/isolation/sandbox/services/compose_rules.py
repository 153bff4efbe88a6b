"""Which uses of Compose could reach the developer's own containers or data, or another run's.

These rules prevent accidents. Against a hostile command or image, only consent protects.
"""

from __future__ import annotations

import itertools
import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, NamedTuple

from waggle.base.utils.parsing import InputLimitError, parse_nested, parse_yaml_documents

VALUES_MAX = 20_000
"""The maximum number of values in a file, including those that aliases repeat."""
_INVOCATION = re.compile(
    r"(?<![\w.])compose[\"']?(?![\w./-])((?:\s+--?\w[\w-]*(?:[=\s]+(?!--?\w)\S+|\S*))*)"
)
"""A Compose command, with the options before its subcommand."""
_OPTION = re.compile(r"\s(-[fp]|--file|--project-name|--project-directory|--env-file)[=\s]*(\S+)")
_COMPOSE_NAME = re.compile(r"compose[^/]*\.ya?ml\Z")
_COMPOSE_KEY = re.compile(r"""^["']?(?:services|include)["']?[ \t]*:""", re.MULTILINE)
_VARIABLE_SETTING = re.compile(r"\bCOMPOSE_(?:FILE|PROJECT_NAME|ENV_FILES)[ \t]*[=:](?!\S*\{id\})")
_LEAVES_DIRECTORY = re.compile(r"""\b(?:cd|pushd)\s+["']?(?:[/~$]|\.\.)""")
_LISTED_FILE = "a path in `files`"


class _Rule(NamedTuple):
    """Restricts the values at some keys. A value with a `${VARIABLE}` never counts as allowed."""

    keys: str
    """A pattern for the keys from the top, joined with slashes. `*` is any one key."""
    problem: str
    allowed: str = "(?!)"
    """A pattern for the harmless values, or _LISTED_FILE."""


_NAMED_VOLUME = (
    "a named or external volume could contain your own data, which `down -v` would delete. Remove "
    "the volume"
)
_MOUNT = (
    "a named volume or a bind mount could contain your own data, which agents could then change. "
    "Remove it"
)
_FIXED_PORT = (
    "several runs cannot use the same fixed port on this machine. Write it as `127.0.0.1::PORT`"
)
_SHARED = (
    "agents and tests would share that resource with your other containers. Remove the setting"
)
_MACHINE = (
    "it gives the container access to this machine or its other containers. Remove the setting"
)
_UNLISTED = (
    "it reads a file that waggle has not checked. Add that file to the service's `files` in "
    ".waggle.toml"
)
_RULES = (
    _Rule(
        "(include|services/*/extends)(/.*)?",
        "waggle does not check the settings that it includes. Copy those settings into this file",
    ),
    _Rule("volumes/.*", _NAMED_VOLUME),
    _Rule("services/*/volumes", _MOUNT, "(/[^:$]*)?"),
    _Rule("services/*/volumes/source", _MOUNT, ""),
    _Rule("services/*/volumes/type", _MOUNT, "volume|tmpfs"),
    _Rule("services/*/ports", _FIXED_PORT, r"((([\d.]+|\[[\da-f:]+\]):)?0?:)?[\d-]*(/\w+)?"),
    _Rule("services/*/ports/published", _FIXED_PORT, "0?"),
    _Rule(
        "services/*/container_name",
        "`container_name` gives the container a fixed name, which could be the name of a "
        "container that you already use. Remove `container_name`",
    ),
    _Rule("(networks|configs|secrets)/*/external(/.*)?", _SHARED, "false"),
    _Rule("(networks|configs|secrets)/*/name", _SHARED),
    _Rule("networks/*/driver", _SHARED, "bridge"),
    _Rule(
        "services/*/(network_mode|pid|ipc)",
        _MACHINE,
        r"bridge|default|none|private|shareable|service:[\w.-]+",
    ),
    _Rule("services/*/(volumes_from|external_links|devices|provider)(/.*)?", _MACHINE),
    _Rule("services/*/(privileged|use_api_socket)", _MACHINE, "false"),
    _Rule("services/*/(env_file(/path)?|label_file)", _UNLISTED, _LISTED_FILE),
    _Rule("(configs|secrets)/*/file", _UNLISTED, _LISTED_FILE),
)


def iter_problems(commands: Mapping[str, str], files: Mapping[str, bytes]) -> Iterator[str]:
    """Yield the reasons to refuse a service, given its `commands` and `files` by name."""
    texts = {path: data.decode(errors="replace") for path, data in files.items()}
    compose_files = {path for path, text in texts.items() if _is_compose_file(path, text)}
    if compose_files or any(map(_INVOCATION.search, commands.values())):
        for name, command in commands.items():
            yield from (f"`{name}` {problem}" for problem in _iter_command_problems(command, texts))
            compose_files |= {
                value for option, value in _list_options(command) if option in {"-f", "--file"}
            }
    for name, text in (*commands.items(), *texts.items()):
        if _VARIABLE_SETTING.search(text):
            yield (
                f"`{name}` selects a Compose file or project with a COMPOSE_ variable, which "
                "waggle cannot check. Use -f and -p instead"
            )
    for path in sorted(compose_files.intersection(texts)):
        yield from (f"{path}: {problem}" for problem in _iter_file_problems(path, texts))


def _iter_command_problems(command: str, paths: Collection[str]) -> Iterator[str]:
    if "{id}" not in command:
        yield (
            "does not give each run its own Compose project, so it could affect your own "
            "containers. Add `-p {id}`"
        )
    if _LEAVES_DIRECTORY.search(command):
        yield (
            "changes to another directory, where Compose could find a file that is not listed in "
            "the service's `files`"
        )
    for option, value in _list_options(command):
        if option in {"-p", "--project-name"}:
            if "{id}" not in value:
                yield (
                    f"uses the fixed project name {value}, so it could affect your own containers. "
                    f"Use `-p {{id}}`"
                )
        elif value not in {*paths, "."}:
            yield f"uses {value}, which is not listed in the service's `files` in .waggle.toml"


def _is_compose_file(path: str, text: str) -> bool:
    is_yaml = path.endswith((".yaml", ".yml"))
    return bool(_COMPOSE_NAME.search(path) or (is_yaml and _COMPOSE_KEY.search(text)))


def _list_options(command: str) -> list[tuple[str, str]]:
    """Return the options that select Compose's files and project, with their values."""
    options = "".join(_INVOCATION.findall(command.replace("\\\n", " ")))
    return [
        (option, posixpath.normpath(value.strip("\"'")))
        for option, value in _OPTION.findall(options)
    ]


def _iter_file_problems(path: str, texts: Mapping[str, str]) -> Iterator[str]:
    try:
        documents = parse_nested(
            lambda text: _apply_merge_keys(parse_yaml_documents(text), itertools.count()),
            texts[path],
        )
    except ValueError as error:
        yield f"waggle cannot check the file, because {error}"
        return
    for (keys, value), rule in itertools.product(_iter_values(documents, ()), _RULES):
        if re.fullmatch(rule.keys.replace("/*", "/[^/]*"), "/".join(keys)):
            if rule.allowed == _LISTED_FILE:
                is_allowed = posixpath.normpath(posixpath.join(path, "..", value)) in texts
            else:
                is_allowed = bool(re.fullmatch(rule.allowed, value))
            if not is_allowed:
                yield f"`{'.'.join(keys)}: {value}` is refused, because {rule.problem}"


def _apply_merge_keys(node: Any, counter: Iterator[int]) -> Any:  # noqa: ANN401 - any YAML value
    """Return a copy of `node` without `<<` keys. Raise ValueError if it is too large."""
    if next(counter) > VALUES_MAX:
        raise InputLimitError(f"it has more than {VALUES_MAX:,} values")
    if isinstance(node, list):
        return [_apply_merge_keys(item, counter) for item in node]
    if not isinstance(node, dict):
        return node
    table = {key: _apply_merge_keys(value, counter) for key, value in node.items()}
    bases = table.pop("<<", [])
    for base in bases if isinstance(bases, list) else [bases]:
        table = (base if isinstance(base, dict) else {}) | table
    return table


def _iter_values(node: object, keys: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield every string in `node` with the keys that lead to it. List positions are left out."""
    if isinstance(node, dict):
        for key, value in node.items():
            yield from _iter_values(value, (*keys, key.replace("/", "_")))
    elif isinstance(node, list):
        for item in node:
            yield from _iter_values(item, keys)
    else:
        yield keys, str(node)
