"""Write all advice that widens a sandbox. A test keeps those options out of other messages.

Users and agents follow advice literally, and a test's output can name any path. A granted socket
works, on some machines even in a read-only directory, and a container engine's gives control of the
machine. Sockets can have any name, so a path is offered only if it was seen to hold only files.
"""

from __future__ import annotations

import os
import re
import shlex
import tempfile
from collections.abc import Mapping
from types import MappingProxyType
from typing import Literal

from msgspec import Struct

from waggle.base.utils.text import format_truncated_list
from waggle.base.utils.user_dirs import get_home_dir
from waggle.isolation.sandbox import host_tools, variables
from waggle.isolation.sandbox.host_tools import TEMPORARY_DIRS, is_too_broad_to_expose, is_within

ENTRIES_INSPECTED_MAX = 100_000
"""A directory with more entries is not known to be harmless."""
REFUSED_NAMED_MAX = 6
"""The most refused items that one message names."""

GrantKind = Literal["read", "write", "socket", "variable", "port", "host"]
_OPTIONS: dict[GrantKind, tuple[str, str]] = {
    "read": ("--readable", "PATH"),
    "write": ("--writable", "PATH"),
    "variable": ("--env", "NAME"),
    "port": ("--port", "N"),
    "host": ("--network", "HOST"),
}
"""The option for each kind, and its placeholder. No option is offered for a socket."""
_STANDING_VARIABLES: dict[GrantKind, str] = {
    "read": "WAGGLE_READABLE=PATH",
    "variable": "WAGGLE_ENV=NAME",
}
"""What takes the place of an option for a command that has none."""
_PLAIN_HIDDEN_DIRS = (".cache", ".ssh")
"""The hidden directories of a home in which no container engine is known to put its socket."""
_ENGINE_PORTS = ("2375", "2376")
"""The ports that IANA assigns to Docker's API."""
_PATH_CAUTION = (
    "PATH must contain only ordinary files: a socket, or a shared directory such as /run, /tmp or "
    "your home, can let code leave the sandbox."
)
_SERVICES_HINT = (
    "If a server or a container is needed, give every run its own with a [services] table in "
    ".waggle.toml, and use that one; see docs/how-to/test-an-application.md."
)


class Grant(Struct, frozen=True):
    """Access to something outside a sandbox, which a program may need."""

    kind: GrantKind
    target: str = ""
    """The absolute path, the variable's name, the port or the host; or "" if it is not known."""


def advise_access(
    lead: str, *needs: Grant, environ: Mapping[str, str] = MappingProxyType({})
) -> str:
    """Return `lead` and the options that grant `needs`, and what to do about those that none may.

    `lead` is the start of a sentence, such as "To pass it, add". It is left out if no option is
    offered. `environ` holds the user's variables. The result must end its message, because a final
    option has no period after it.
    """
    offered = []
    refused = []
    for need in needs:
        if is_refused(need, environ):
            refused.append(_format_target(need, environ))
        elif need.kind in {"read", "write"} and not _holds_only_files(need.target, environ):
            offered.append(Grant(need.kind))  # the user has to look, and choose a path
        else:
            offered.append(need)
    sentences = []
    if offered:
        sentences.append(f"{lead} {_format_options(offered, environ)}")
    if Grant("read") in offered or Grant("write") in offered:
        sentences.append(_PATH_CAUTION)
    if refused:
        names = format_truncated_list(list(dict.fromkeys(refused)), REFUSED_NAMED_MAX)
        sentences.append(f"Do not share {names}: that can let code leave the sandbox")
        sentences.append(_SERVICES_HINT)
    return ". ".join([*(text.removesuffix(".") for text in sentences[:-1]), *sentences[-1:]])


def advise_standing_access(lead: str, *kinds: GrantKind) -> str:
    """Return `lead` and the environment variables that grant `kinds`, with placeholders."""
    advice = f"{lead} {' or '.join(_STANDING_VARIABLES[kind] for kind in kinds)}."
    return f"{advice} {_PATH_CAUTION}" if "read" in kinds else advice


def format_path(path: str, home: str) -> str:
    """Return `path` as a word for the shell, with `~` for `home`."""
    if path.startswith(f"{home}/"):
        return f"~/{shlex.quote(path.removeprefix(f'{home}/'))}"
    return shlex.quote(path)


def _format_target(need: Grant, environ: Mapping[str, str]) -> str:
    if need.kind == "port":
        return f"port {need.target}"
    return format_path(need.target, get_home_dir(environ))


def _format_options(needs: list[Grant], environ: Mapping[str, str]) -> str:
    """Return the options for the known targets, and then the placeholders as alternatives."""
    exact = []
    placeholders = []
    for need in dict.fromkeys(needs):
        option, placeholder = _OPTIONS[need.kind]
        if not need.target:
            placeholders.append(f"{option} {placeholder}")
        else:
            exact.append(f"{option} {format_path(need.target, get_home_dir(environ))}")
    return " ".join(filter(None, (" ".join(exact), " or ".join(placeholders))))


# --- what is never offered ---------------------------------------------------------------------


def is_refused(need: Grant, environ: Mapping[str, str] = MappingProxyType({})) -> bool:
    """Return whether `need` may lead to a program that runs commands outside the sandbox."""
    if need.kind == "socket":
        return True
    if not need.target:
        return False
    if need.kind == "variable":
        is_address = "unix:" in environ.get(need.target, "")
        is_engine = need.target in variables.ENGINE_VARIABLES
        return is_address or is_engine or variables.is_session_variable(need.target)
    if need.kind in {"port", "host"}:
        return need.target.rpartition(":")[2] in _list_engine_ports(environ)
    return _is_shared_path(need.target, environ) or _is_special_file(need.target)


def _list_engine_ports(environ: Mapping[str, str]) -> list[str]:
    addresses = "\n".join(environ.get(name, "") for name in variables.ENGINE_VARIABLES)
    return [*_ENGINE_PORTS, *re.findall(r"(?m)^tcp://.*:(\d+)", addresses)]


def _is_shared_path(path: str, environ: Mapping[str, str]) -> bool:
    """Return whether `path` is in a runtime directory, or holds one that many programs use."""
    real = os.path.realpath(path)
    if host_tools.is_runtime_path(path, environ):
        return True
    runtime_dirs = host_tools.list_runtime_dirs(environ)
    temporary_dirs = _resolve_paths(
        *TEMPORARY_DIRS, tempfile.gettempdir(), environ.get("TMPDIR", "")
    )
    addresses = (environ.get(name, "") for name in variables.ENGINE_VARIABLES)
    engine_sockets = _resolve_paths(*(address.removeprefix("unix://") for address in addresses))
    if any(is_within(item, [real]) for item in (*runtime_dirs, *temporary_dirs, *engine_sockets)):
        return True
    return is_too_broad_to_expose(real, os.path.realpath(get_home_dir(environ)))


def _resolve_paths(*paths: str) -> list[str]:
    """Return the real paths of those `paths` that are absolute."""
    return [os.path.realpath(path) for path in paths if os.path.isabs(path)]


def _is_special_file(path: str) -> bool:
    """Return whether `path` leads to a socket, a pipe or a device, or is named like a socket."""
    if path.endswith(".sock"):  # it is missing while its server is stopped
        return True
    if os.path.isfile(path) or os.path.isdir(path):
        return False
    return host_tools.is_special_file(path) or os.path.realpath(path).endswith(".sock")


# --- what is known to be harmless --------------------------------------------------------------


def _holds_only_files(path: str, environ: Mapping[str, str]) -> bool:
    """Return whether `path` is an ordinary file, or a directory of such files."""
    if not os.path.isdir(path):
        return os.path.isfile(path)
    real = os.path.realpath(path)
    home = os.path.realpath(get_home_dir(environ))
    # A stopped engine has no socket to find. It creates one among the state that programs keep in
    # the home directory, as in ~/.docker, ~/.colima and ~/Library.
    for form in (real, os.path.normpath(path)):
        name = os.path.relpath(form, home).split(os.sep)[0]
        is_state = is_within(form, [home]) and (name.startswith(".") or name == "Library")
        if is_state and name not in _PLAIN_HIDDEN_DIRS:
            return False
    try:
        return _inspect_directory(real)
    except OSError:  # a part that cannot be listed may hold a socket
        return False


def _inspect_directory(root: str) -> bool:
    """Return whether `root` has no special files. Raise OSError if it is unreadable."""
    directories = [root]
    count = 0
    for directory in directories:  # the list grows during the loop
        with os.scandir(directory) as entries:
            for entry in entries:
                count += 1
                if count > ENTRIES_INSPECTED_MAX:
                    return False
                if entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
                elif _is_special_file(entry.path):
                    return False
    return True
