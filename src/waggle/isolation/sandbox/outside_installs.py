"""Installations outside the project that lead back to the user's working tree.

A virtual environment is copied. Any other Python environment is redirected through PYTHONPATH
(python_redirect.py). Where neither applies, the tests would pass or fail by the user's code instead
of the candidate's, so they are refused.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from waggle.base.errors import WaggleError
from waggle.base.utils.files import read_first_bytes
from waggle.isolation.catalog.tools import TOOLS
from waggle.isolation.sandbox.file_trees import UNAVAILABLE, contains_any, translate_read_errors
from waggle.isolation.sandbox.host_tools import is_within
from waggle.isolation.sandbox.search_paths import list_absolute_paths

SCRIPT_BYTES_MAX = 256 * 1024
"""How much of a script that a test command runs is searched for the way it starts Python."""
_INSTALL_SUFFIXES = (".pth", ".egg-link", ".py")
_DROPS_PYTHONPATH = re.compile(
    r"(?:python[\d.]*|\$[({]?PYTHON\w*[)}]?)\"?(?:\s+-[A-Za-z]+)*?\s+-[bBdOqsSuvP]*[IE]\w*"
    r"|\benv\s+(?:-i|-|--ignore-environment|-u\s*PYTHONPATH)(?=\s)"
    r"|\bunset\s[^\n;&|]*\bPYTHONPATH\b"
    r"|\bPYTHONPATH\s*:?=(?![^\n;&|]*(?:PYTHONPATH|WAGGLE_REDIRECT))[^\n;&|]*"
)
_RUNNER_FILES = {name: tool.task_files for name, tool in TOOLS.items() if tool.task_files}


def list_path_prefixes(search_path: str) -> list[str]:
    """Return the installation prefix of each absolute entry in `search_path`."""
    entries = filter(os.path.isabs, search_path.split(os.pathsep))
    return list(dict.fromkeys(os.path.dirname(os.path.normpath(entry)) for entry in entries))


def list_named_prefixes(texts: Iterable[str]) -> list[str]:
    """Return the installation prefix of each program that `texts` name by its absolute path."""
    paths = (path for text in texts for path in list_absolute_paths(text))
    return list(dict.fromkeys(path.rpartition("/bin/")[0] for path in paths if "/bin/" in path))


def is_virtual_environment(prefix: str) -> bool:
    """Return whether `prefix` is a Python virtual environment."""
    return os.path.exists(os.path.join(prefix, "pyvenv.cfg"))


def find_editable_install(prefix: str, roots: Sequence[str]) -> str | None:
    """Return the file that makes the Python environment `prefix` import from `roots`, or None."""
    if is_within(prefix, roots):
        return None
    needles = [os.fsencode(root + end) for root in roots for end in ("/", "\n", "'", '"')]
    for path in glob.glob(f"{glob.escape(prefix)}/lib*/py*/*-packages/*"):
        if os.path.islink(path) and is_within(os.path.realpath(path), roots):
            return path
        if path.endswith(_INSTALL_SUFFIXES) and os.path.isfile(path):
            with translate_read_errors(path):
                if contains_any(path, needles) or _read_script(path).endswith(tuple(roots)):
                    return path
    return None


def read_command_scripts(command: str, tree: str) -> dict[str, str]:
    """Return `command` and the scripts in `tree` that it runs, each by a name for messages."""
    scripts, real_tree = {"the test command": command}, os.path.realpath(tree)
    pending = [command]
    for text in pending:
        for word in dict.fromkeys(re.findall(r"[\w./-]+", text)):
            is_script = word.endswith((".sh", ".bash", ".mk")) or (
                "/" in word and not os.path.splitext(word)[1]
            )
            for name in _RUNNER_FILES.get(os.path.basename(word), (word,) if is_script else ()):
                path = os.path.realpath(os.path.join(tree, name))
                name_in_tree = os.path.relpath(path, real_tree)
                is_new = is_within(path, [real_tree]) and name_in_tree not in scripts
                if is_new and os.path.isfile(path):
                    scripts[name_in_tree] = _read_script(path)
                    pending.append(scripts[name_in_tree])
    return scripts


def _read_script(path: str) -> str:
    try:
        return os.fsdecode(read_first_bytes(path, SCRIPT_BYTES_MAX))
    except UNAVAILABLE:  # the tests could not read it either
        return ""


def require_python_redirect(
    scripts: Mapping[str, str], roots: Sequence[str], home: str, environ: Mapping[str, str]
) -> None:
    """Raise `environment` if `scripts` drop PYTHONPATH, and Python would then import `roots`."""
    for name, text in scripts.items():
        match = _DROPS_PYTHONPATH.search(re.sub(r"(?m)^\s*#.*", "", text))
        # tox has environments of its own, which see no other packages unless it is told so.
        if match is None or (name.startswith("tox.") and not re.search("site_?packages", text)):
            continue
        for prefix in _iter_uncopied_prefixes(scripts.values(), home, environ):
            if install := find_editable_install(prefix, roots):
                raise WaggleError(
                    "environment",
                    "the tests were not run, because they could test your working tree instead of "
                    f"the candidate: {install} makes Python import from it, and {name} bypasses "
                    f"waggle's redirection with `{match[0].strip()}`",
                    "Install the project in a virtual environment and activate that, or change "
                    f"{name} so that Python still gets the inherited PYTHONPATH.",
                )


def _iter_uncopied_prefixes(
    texts: Iterable[str], home: str, environ: Mapping[str, str]
) -> Iterator[str]:
    """Yield the Python environments that `texts` may use and of which a run has no copy."""
    text = "\n".join(texts)
    on_path = list_path_prefixes(environ.get("PATH", ""))
    prefixes = [*on_path, *list_named_prefixes([text])]
    if on_path and _is_isolated_environment(on_path[0]):
        prefixes = list_named_prefixes([text])  # it is active, so its Python shadows all others
    else:
        prefixes.append(environ.get("PYTHONUSERBASE") or os.path.join(home, ".local"))
        prefixes += glob.glob(f"{glob.escape(home)}/Library/Python/*")
        for prefix in on_path:  # the shims of pyenv
            prefixes += glob.glob(f"{glob.escape(prefix)}/versions/*")
    conda_envs = _read_script(os.path.join(home, ".conda", "environments.txt")).splitlines()
    words = set(re.findall(r"[\w.-]+", text))
    prefixes += [prefix for prefix in conda_envs if os.path.basename(prefix) in words]
    return (prefix for prefix in prefixes if not is_virtual_environment(prefix))


def _is_isolated_environment(prefix: str) -> bool:
    settings = _read_script(os.path.join(prefix, "pyvenv.cfg"))
    return bool(re.search(r"include-system-site-packages\s*=\s*false", settings))


def require_no_build_overrides(
    tree: str, roots: Sequence[str], home: str, environ: Mapping[str, str]
) -> None:
    """Raise `environment` if the user's own settings make Cargo or Go build from `roots`."""
    cargo_home = environ.get("CARGO_HOME") or os.path.join(home, ".cargo")
    config_home = environ.get("XDG_CONFIG_HOME") or os.path.join(home, ".config")
    go_settings = (
        environ.get("GOWORK", ""),
        environ.get("GOENV") or f"{config_home}/go/env",
        f"{home}/Library/Application Support/go/env",
    )
    settings = {
        "Cargo.toml": (f"{cargo_home}/config.toml", f"{cargo_home}/config"),
        "go.mod": go_settings,
    }
    for manifest, paths in settings.items():
        for path in filter(os.path.isfile, paths if os.path.exists(f"{tree}/{manifest}") else ()):
            named = _list_named_paths(path)
            if not is_within(path, roots) and any(is_within(other, roots) for other in named):
                raise WaggleError(
                    "environment",
                    "the tests were not run, because they could test your working tree instead of "
                    f"the candidate: {path} refers to it",
                    "Move that setting into the project (.cargo/config.toml or go.work), where "
                    "waggle can redirect it, or comment it out for this race.",
                )


def _list_named_paths(settings_file: str) -> list[str]:
    """Return the real path of everything in a settings file that looks like a path."""
    text = re.sub(r"(?m)^\s*(?:#|//).*", "", _read_script(settings_file))
    words = re.findall(r'(?<=")[./][^"\n]*(?=")|(?<![^\s=(])[./][^\s")]*', text)
    return [os.path.realpath(os.path.join(os.path.dirname(settings_file), word)) for word in words]
