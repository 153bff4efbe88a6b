"""What a sandbox exposes of the host: automatically detected tools and their caches.

A home directory holds tools and secrets side by side. Only what programs on PATH and well-known
variables lead to is exposed, read-only, and never all of ~/.local, ~/.config or ~/Library.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
import re
import shlex
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

from waggle.base.utils.files import read_first_bytes
from waggle.isolation.catalog.tools import TOOLS

SYSTEM_DIRS = (
    "/usr", "/etc", "/opt", "/sys", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/nix",
    "/gnu", "/snap",
)  # fmt: skip
"""The top-level directories that a sandbox exposes. `is_system_path` knows the exceptions."""
_VAR_PATHS = (
    # What is installed
    "/var/lib/dpkg", "/var/lib/apt", "/var/lib/rpm", "/var/lib/pacman", "/var/db/pkg",
    "/var/lib/alternatives",
    # Programs and libraries
    "/var/lib/gems", "/var/lib/php/modules", "/var/lib/ghc", "/var/lib/snapd/snap",
    "/var/lib/flatpak", "/var/guix/profiles", "/var/usrlocal",
    # Certificates, fonts, dictionaries and catalogs, which packages generate
    "/var/lib/ca-certificates", "/var/lib/ca-certificates-java", "/var/cache/fontconfig",
    "/var/lib/ghostscript", "/var/lib/texmf", "/var/cache/man", "/var/lib/locales",
    "/var/lib/aspell", "/var/lib/ispell", "/var/lib/mecab", "/var/cache/postgresql",
    "/var/lib/sgml-base", "/var/lib/xml-core",
    # The names of the machine and its users. SSSD's socket only looks up users and groups.
    "/var/lib/dbus/machine-id", "/var/lib/extrausers", "/var/lib/sss/mc", "/var/lib/sss/pipes/nss",
    "/var/empty",
)  # fmt: skip
"""The parts of /var that tools need. The rest holds servers' data, logs, mail and other homes."""
SYSTEM_PATHS = (*SYSTEM_DIRS, *_VAR_PATHS)
_SHARED_VAR_DIRS = ("/var", "/var/lib", "/var/cache")
_RUNTIME_DIRS = ("/run", "/var/run", "/dev", "/proc", "/sys")
_REMOVABLE_MEDIA_DIR = "/run/media"
TEMPORARY_DIRS = ("/tmp", "/var/tmp")  # noqa: S108 - a sandbox replaces them with its own
CACHE_DIRS = tuple(name for tool in TOOLS.values() for name in (*tool.caches, *tool.package_dirs))
STORE_DIRS = tuple(name for tool in TOOLS.values() for name in tool.stores)
_CERTIFICATE_VARIABLE = re.compile(
    r"(?:^|_)(?:CA_?(?:BUNDLE|CERTS?|FILE|INFO|PATH)|SSL_(?:CERT_(?:FILE|DIR)|ROOTS|VERIFY)"
    r"|PIP_CERT|DENO_CERT)(?:$|_)",
    re.IGNORECASE,
)
"""Matches the variables that name certificate authorities. Nearly every tool has its own."""
_MOVING_VARIABLES = dict(item for tool in TOOLS.values() for item in tool.moving_variables.items())
LINKS_MAX = 40
"""The maximum length of a symlink chain, as in Linux."""
CERTIFICATE_BYTES_MAX = 4 * 1024 * 1024
"""How much of a certificate file is searched for a private key."""


class Location(Struct, frozen=True):
    """A place where a tool keeps something that by default is in the home directory."""

    path: str
    variable: str = ""
    """The variable that moved it here from `default`, if any."""
    default: str = ""

    def get_sibling(self, name: str) -> Location:
        """Return the location of the file `name` in the same directory."""
        path, default = (
            item and os.path.join(os.path.dirname(item), name) for item in (self.path, self.default)
        )
        return Location(path, self.variable, default)

    def get_path_for(self, env: Mapping[str, str]) -> str:
        """Return where a program with the variables `env` looks for it."""
        return self.default if self.variable and self.variable not in env else self.path


def list_locations(name: str, home: str, environ: Mapping[str, str]) -> list[Location]:
    """Return the path `name` in `home`, and then the places to which variables have moved it."""
    default = os.path.join(home, name)
    locations = [Location(default)]
    for variable, moved in _find_moving_variables(name):
        directory = environ.get(variable, "").partition(os.pathsep)[0]
        if os.path.isabs(directory):
            path = os.path.normpath(directory + name.removeprefix(moved))
            if path != default:
                locations.append(Location(path, variable, default))
    return locations


@functools.cache
def _find_moving_variables(name: str) -> tuple[tuple[str, str], ...]:
    """Return the variables that can move `name`, each with the directory that it moves."""
    return tuple(
        (variable, moved)
        for variable, moved in _MOVING_VARIABLES.items()
        if name == moved or name.startswith(f"{moved}/")
    )


def list_moved_dirs(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the directories that tools write to instead of the home directory, by variable."""
    paths = {name: environ.get(name, "").partition(os.pathsep)[0] for name in _MOVING_VARIABLES}
    return {name: path for name, path in paths.items() if os.path.isabs(path)}


def list_cache_dirs(
    home: str, environ: Mapping[str, str], names: Iterable[str] = CACHE_DIRS
) -> dict[str, str]:
    """Return the paths of the package caches in `names`, by the name of each one's overlay."""
    return {
        get_overlay_name(name, location): location.path
        for name in names
        for location in list_locations(name, home, environ)
        if _is_unused_default(location) or not is_too_broad_to_expose(location.path, home)
    }


def _is_unused_default(location: Location) -> bool:
    """Return whether nothing is at a tool's default `location`, which is quick to find out."""
    return not location.variable and not os.path.lexists(location.path)


def build_store_variables(home: str, environ: Mapping[str, str], run_home: str) -> dict[str, str]:
    """Return the variables that make pnpm use a store in `run_home` instead of the user's."""
    paths = list_cache_dirs(home, environ, TOOLS["pnpm"].installations).values()
    names = ("npm_config_store_dir", "pnpm_config_store_dir")  # before and since version 11
    is_needed = "PNPM_HOME" in environ or any(map(os.path.isdir, paths))
    return dict.fromkeys(names if is_needed else (), os.path.join(run_home, ".pnpm-store"))


def build_home_variables(run_home: str, env: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that lead Maven to `run_home`. Java ignores HOME."""
    if re.search(r"\s", run_home):  # Maven splits its options at spaces
        return {}
    return {"MAVEN_OPTS": f"-Duser.home={run_home} {env.get('MAVEN_OPTS', '')}".rstrip()}


def get_overlay_name(name: str, location: Location) -> str:
    """Return the name of the overlay for the cache `name` at `location`."""
    return name.replace("/", "-") + location.variable


def is_within(path: str, directories: Iterable[str]) -> bool:
    """Return whether `path` is one of `directories` or lies below one."""
    return any(f"{path}/".startswith(f"{directory.rstrip('/')}/") for directory in directories)


def is_special_file(path: str) -> bool:
    """Return whether `path` leads to a socket, a pipe or a device."""
    return os.path.exists(path) and not (os.path.isfile(path) or os.path.isdir(path))


def list_runtime_dirs(environ: Mapping[str, str]) -> list[str]:
    """Return the real paths of the directories that exist to hold sockets and devices."""
    paths = (*_RUNTIME_DIRS, environ.get("XDG_RUNTIME_DIR", ""))
    return [os.path.realpath(path) for path in paths if os.path.isabs(path)]


def is_runtime_path(path: str, environ: Mapping[str, str]) -> bool:
    """Return whether `path` is in one of the runtime directories."""
    real = os.path.realpath(path)
    is_removable = real.startswith(f"{_REMOVABLE_MEDIA_DIR}/")
    return is_within(real, list_runtime_dirs(environ)) and not is_removable


def has_private_key(path: str) -> bool:
    """Return whether `path` is a file with a private key, as a client certificate may be."""
    if not os.path.isfile(path) or not os.access(path, os.R_OK):
        return False
    return b"PRIVATE KEY-----" in read_first_bytes(path, CERTIFICATE_BYTES_MAX)


def get_waggle_install_paths() -> list[str]:
    """Return the paths of the running waggle installation, so that agents can call it."""
    package = os.path.abspath(os.path.join(__file__, "..", "..", ".."))
    return [sys.prefix, sys.base_prefix, package]


def find_tool_paths(
    home: str, environ: Mapping[str, str], environments: Iterable[str]
) -> list[str]:
    """Return the paths outside the system directories that the user's tools need.

    `environments` are directories that may be virtual environments, whose Python is elsewhere.
    """
    paths = {
        item.path
        for tool in TOOLS.values()
        for name in tool.installations
        for item in list_locations(name, home, environ)
    }
    certificates = {  # a set, because many variables name the same large file
        part
        for name, value in environ.items()
        if _CERTIFICATE_VARIABLE.search(name)
        for part in value.split(os.pathsep)
    }
    paths.update(path for path in certificates if not has_private_key(path))
    paths.update(
        part
        for tool in TOOLS.values()
        for name in tool.path_variables
        for part in environ.get(name, "").split(os.pathsep)
    )
    paths.update(get_waggle_install_paths())
    for entry in environ.get("PATH", "").split(os.pathsep):
        if os.path.isabs(entry) and os.path.isdir(entry) and not is_system_path(entry, home):
            paths.update(_iter_path_entry_installations(os.path.normpath(entry), home))
    for directory in (*environments, *paths):
        if os.path.exists(os.path.join(directory, "pyvenv.cfg")):
            python = os.path.realpath(os.path.join(directory, "bin", "python"))
            paths = paths | {_find_installation_root(python)}
    existing = (path for path in paths if os.path.isabs(path) and os.path.exists(path))
    return sorted(
        path
        for path in existing
        if not is_system_path(path, home) and not is_too_broad_to_expose(path, home)
    )


def find_linked_var_tools(home: str, search_path: str) -> tuple[str, ...]:
    """Return the installations in /var to which links in the system's PATH directories lead."""
    entries = [entry for entry in search_path.split(os.pathsep) if is_system_path(entry, home)]
    programs = _find_linked_var_files(frozenset(map(os.path.realpath, entries)))
    paths = {_find_exposable_installation(program, program, home) for program in programs}
    return tuple(sorted(paths))


@functools.lru_cache(maxsize=1)
def _find_linked_var_files(directories: frozenset[str]) -> frozenset[str]:
    """Return the files in /var to which the links in the real `directories` lead."""
    links = []
    for directory in filter(os.path.isdir, directories):
        with contextlib.suppress(PermissionError):  # what cannot be listed stays hidden
            links += _list_outward_links(directory)
    targets = itertools.chain.from_iterable(map(_follow_symlink_chain, links))
    return frozenset(path for path in targets if path.startswith("/var/") and os.path.isfile(path))


def find_command_installations(argv: Sequence[str], directory: str, home: str) -> list[str]:
    """Return the installations of the programs that `argv` names by path.

    Relative paths are resolved from `directory`. The command line of `sh -c` is searched too.
    """
    lines = [line for option, line in itertools.pairwise(argv) if option == "-c"]
    tokens = [*argv, *(token for line in lines for token in _tokenize_shell_line(line))]
    values = [token.partition("=")[2] for token in tokens]  # PYTHON=/venv/bin/python make test
    paths = [os.path.join(directory, token) for token in (*tokens, *values) if os.sep in token]
    programs = [
        program
        for path in filter(_is_program, paths)
        for program in (path, *_follow_symlink_chain(path))
    ]
    return [_find_exposable_installation(program, program, home) for program in programs]


def _tokenize_shell_line(line: str) -> list[str]:
    lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
    lexer.whitespace_split, lexer.commenters = True, ""
    try:
        return list(lexer)
    except ValueError:  # an unclosed quote, which the shell will report
        return []


def _is_program(path: str) -> bool:
    """Return whether `path` is executable or, like bin/activate, is in a bin directory."""
    is_in_bin = os.path.basename(os.path.dirname(path)) == "bin"
    return os.path.isfile(path) and (is_in_bin or os.access(path, os.X_OK))


def is_system_path(path: str, home: str) -> bool:
    """Return whether a sandbox has the absolute `path` without exposing it explicitly."""
    system_paths = _list_real_system_paths()
    if not is_within(path, system_paths) or not is_within(os.path.realpath(path), system_paths):
        return False
    # A run has its own home and temporary directories, even in a place such as /opt/home.
    covered = {os.path.realpath(directory) for directory in (home, *TEMPORARY_DIRS)}
    covered.discard(os.sep)  # a user without a home directory
    return not is_within(os.path.realpath(path), covered)


@functools.cache
def _list_real_system_paths() -> frozenset[str]:
    """Return the system's paths and where they lead, as /opt does to /var/opt on some systems."""
    return frozenset((*SYSTEM_PATHS, *map(os.path.realpath, SYSTEM_PATHS)))


def is_too_broad_to_expose(path: str, home: str) -> bool:
    """Return whether `path` holds much besides tools, like the home directory and its parents."""
    real = os.path.realpath(path)
    return real in _SHARED_VAR_DIRS or real in _list_mixed_dirs(home) or is_within(home, [real])


@functools.lru_cache(maxsize=1)
def _list_mixed_dirs(home: str) -> frozenset[str]:
    names = (name for tool in TOOLS.values() for name in tool.mixed_dirs)
    return frozenset(os.path.join(home, name) for name in names)


def _iter_path_entry_installations(entry: str, home: str) -> Iterator[str]:
    """Yield the installations that the programs in the PATH directory `entry` need."""
    yield _find_exposable_installation(os.path.join(entry, "program"), entry, home)
    # A directory can have thousands of links, but they lead to few installations.
    targets_by_installation: dict[str, list[str]] = {}
    for link in os.scandir(entry):
        if link.is_symlink():
            for target in _follow_symlink_chain(link.path):
                installation = _find_installation_root(target)
                targets_by_installation.setdefault(installation, []).append(target)
    for installation, targets in targets_by_installation.items():
        if is_too_broad_to_expose(installation, home):
            yield from targets
        else:
            yield installation


def _list_outward_links(directory: str) -> list[str]:
    """Return the symlinks in `directory` that do more than name a neighbor.

    Most links name a neighbor, which is returned itself if it leads further.
    """
    links = [item.path for item in os.scandir(directory) if item.is_symlink()]
    return [link for link in links if os.sep in os.readlink(link)]


def _find_exposable_installation(program: str, fallback: str, home: str) -> str:
    """Return the installation of `program`, or `fallback` if that is too broad to expose."""
    installation = _find_installation_root(program)
    return fallback if is_too_broad_to_expose(installation, home) else installation


def _follow_symlink_chain(link: str) -> Iterator[str]:
    """Yield each path in the symlink chain that starts at `link`. All of them must be exposed."""
    path, final_target = link, os.path.realpath(link)
    for _ in range(LINKS_MAX):
        if not os.path.islink(path):
            break
        path = os.path.normpath(os.path.join(os.path.dirname(path), os.readlink(path)))
        yield path
    yield final_target


def _find_installation_root(program: str) -> str:
    """Return the directory that `program` needs: its whole installation, or its own directory."""
    project_dir, modules, _ = program.partition("/node_modules/")
    if modules:
        return f"{project_dir}/node_modules"
    directory = os.path.dirname(program)
    parent, name = os.path.split(directory)
    if name == "shims":
        return parent
    parts = ("lib", "lib64", "libexec", "pyvenv.cfg")
    is_installation = name in {"bin", "libexec"} and any(
        os.path.exists(os.path.join(parent, part)) for part in parts
    )
    return parent if is_installation else directory
