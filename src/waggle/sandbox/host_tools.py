"""What a sandbox exposes of the host: automatically detected tools, and variables without secrets.

A home directory holds tools and secrets side by side. Only what programs on PATH and well-known
variables lead to is exposed, read-only, and never all of ~/.local, ~/.cargo or ~/.config.
"""

from __future__ import annotations

import itertools
import os
import re
import shlex
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

SYSTEM_DIRS = frozenset(
    {"usr", "etc", "opt", "var", "sys", "bin", "sbin", "lib", "lib32", "lib64", "libx32", "nix",
     "gnu", "snap"}
)  # fmt: skip
"""The top-level directories that a sandbox exposes entirely."""
_HOME_TOOL_PATHS = (
    ".cargo/bin", ".cargo/env", ".rustup", ".pyenv", ".nvm", ".volta", ".asdf", ".sdkman",
    ".rbenv", ".bun/bin", ".deno/bin", "go/bin", "sdk", ".local/bin", ".local/lib",
    ".local/share/uv", ".local/share/pipx", ".local/share/pnpm", ".local/share/mise",
    ".local/share/fnm", "miniconda3", "anaconda3", ".opam", ".ghcup", ".juliaup",
)  # fmt: skip
"""Well-known locations of tools in the home directory."""
SETTINGS_FILES = (
    ".cargo/config.toml", ".npmrc", ".yarnrc.yml", ".config/pip/pip.conf", ".pip/pip.conf",
    ".config/uv/uv.toml", ".config/go/env", ".m2/settings.xml", ".gradle/gradle.properties",
    ".profile", ".bash_profile", ".bashrc",
)  # fmt: skip
"""Settings files of package managers and shells. They are exposed unless they contain a secret."""
CACHE_DIRS = (
    ".cargo/registry", ".cargo/git", "go/pkg", ".cache/go-build", ".cache/pip", ".cache/uv",
    ".npm", ".m2/repository", ".gradle/caches", ".cache/pypoetry", ".local/share/virtualenvs",
    ".local/share/hatch",
)  # fmt: skip
"""Package manager caches in the home directory. A run can use them without modifying them."""
_TOOL_PATH_VARIABLES = (
    "VIRTUAL_ENV", "CONDA_PREFIX", "PYENV_ROOT", "RUSTUP_HOME", "NVM_DIR", "VOLTA_HOME",
    "SDKMAN_DIR", "JAVA_HOME", "GOROOT", "BUN_INSTALL", "PNPM_HOME", "PYTHONPATH", "NODE_PATH",
    "SSL_CERT_DIR", "SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE",
    "NODE_EXTRA_CA_CERTS", "PIP_CERT",
)  # fmt: skip
"""Variables that point to directories and files of tools."""
LINKS_MAX = 40
"""The maximum length of a symlink chain, as in Linux."""
_SECRET_VARIABLE = re.compile(
    r"TOKEN|SECRET|PASSW|_KEY|CREDENTIAL|COOKIE|SSH_AUTH_SOCK|DBUS_|XAUTHORITY|WAYLAND"
    r"|^DISPLAY$|^DOCKER_|^XDG_RUNTIME_DIR$",
    re.IGNORECASE,
)
_URL_PASSWORD = re.compile(r"://[^/@\s]*:[^/@\s]+@")
"""Matches a password in a URL."""
_LOCAL_URL = re.compile(r"@(localhost|127\.0\.0\.1|\[::1\])[:/]")
"""Matches a URL on this machine. The URL of a local test database is not a secret."""
_SECRET_SETTING = re.compile(
    r"token|passw|secret|_auth|_key|credential|://[^/@\s]+@", re.IGNORECASE
)
"""Matches text that suggests a secret in a settings file."""


def strip_secret_env_vars(
    environ: Mapping[str, str], is_key_allowed: Callable[[str], bool]
) -> dict[str, str]:
    """Return `environ` without the variables that look like secrets, unless they are allowed.

    Git's variables are dropped too, because they would point the run at another repository.
    """
    return {
        name: value
        for name, value in environ.items()
        if not name.startswith("GIT_")
        and (is_key_allowed(name) or not _looks_like_secret(name, value))
    }


def _looks_like_secret(name: str, value: str) -> bool:
    if _SECRET_VARIABLE.search(name):
        return True
    return bool(_URL_PASSWORD.search(value)) and not _LOCAL_URL.search(value)


def find_secret_free_settings_files(home: str) -> list[str]:
    """Return the settings files in `home` that contain no secret."""
    paths = []
    for name in SETTINGS_FILES:
        path = os.path.join(home, name)
        try:
            with open(path, encoding="utf-8", errors="replace") as file:
                if not _SECRET_SETTING.search(file.read()):
                    paths.append(path)
        except OSError:  # missing or unreadable
            continue
    return paths


def get_waggle_install_paths() -> list[str]:
    """Return the paths of the running waggle installation, so that agents can call it."""
    package = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    return [sys.prefix, sys.base_prefix, package]


def find_tool_paths(
    home: str, environ: Mapping[str, str], environments: Iterable[str]
) -> list[str]:
    """Return the paths outside the system directories that the user's tools need.

    `environments` are directories that may be virtual environments, whose Python is elsewhere.
    """
    paths = {os.path.join(home, name) for name in _HOME_TOOL_PATHS}
    paths.update(
        part for name in _TOOL_PATH_VARIABLES for part in environ.get(name, "").split(os.pathsep)
    )
    paths.update(get_waggle_install_paths())
    for entry in environ.get("PATH", "").split(os.pathsep):
        if os.path.isabs(entry) and os.path.isdir(entry) and _is_outside_system_dirs(entry):
            paths.update(_iter_path_entry_installations(os.path.normpath(entry), home))
    for directory in (*environments, *paths):
        if os.path.exists(os.path.join(directory, "pyvenv.cfg")):
            python = os.path.realpath(os.path.join(directory, "bin", "python"))
            paths = paths | {_find_installation_root(python)}
    existing = (path for path in paths if os.path.isabs(path) and os.path.exists(path))
    return sorted(
        path
        for path in existing
        if _is_outside_system_dirs(path) and not is_too_broad_to_expose(path, home)
    )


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


def _is_outside_system_dirs(path: str) -> bool:
    """Return whether `path` is missing from a sandbox unless it is exposed explicitly."""
    return path.split(os.sep)[1] not in SYSTEM_DIRS


def is_too_broad_to_expose(path: str, home: str) -> bool:
    """Return whether `path` holds much besides tools, like the home directory and its parents."""
    mixed_dirs = {os.path.join(home, name) for name in (".cargo", ".local", "go", ".config")}
    real = os.path.realpath(path)
    return real in mixed_dirs or f"{home}{os.sep}".startswith(f"{real.rstrip(os.sep)}{os.sep}")


def _iter_path_entry_installations(entry: str, home: str) -> Iterator[str]:
    """Yield the installations that the programs in the PATH directory `entry` need."""
    links = [
        target
        for link in os.scandir(entry)
        if link.is_symlink()
        for target in _follow_symlink_chain(link.path)
    ]
    for program, fallback in (
        (os.path.join(entry, "program"), entry),
        *zip(links, links, strict=True),
    ):
        yield _find_exposable_installation(program, fallback, home)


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
