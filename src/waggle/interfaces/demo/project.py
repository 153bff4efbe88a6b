"""The demo's sample project: a repository with real bugs, and its visible and hidden tests."""

from __future__ import annotations

import importlib.util
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping
from importlib.resources import files
from pathlib import Path

from waggle.base.errors import WaggleError
from waggle.base.git.subprocess_git import Git

CLONES_DIR = "ferry-clones"
"""The directory for the clones, next to the project."""
QUEUE_DIR = "ferry-queue"
"""The directory for the queue's own project, next to the other one."""
PYTEST_ENV = {"PYTHONDONTWRITEBYTECODE": "1", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
"""Speeds up the roughly one thousand short pytest runs. The project needs no plugins."""


def find_examples_dir() -> str:
    """Return the examples directory, from the installed package or the source checkout."""
    packaged = os.path.join(str(files("waggle")), "_examples")
    in_checkout = os.path.join(str(files("waggle")), "..", "..", "examples")
    examples = next((path for path in (packaged, in_checkout) if os.path.isdir(path)), None)
    if examples is None or importlib.util.find_spec("pytest") is None:
        raise WaggleError(
            "environment",
            "the demo needs waggle's examples and pytest",
            "Nothing was started. Install waggle as described in its README, and pytest in the "
            "same environment.",
        )
    return os.path.abspath(examples)


def create_project(examples: str, directory: str | None) -> str:
    """Create the buggy repository in `directory`, or in a temporary one, and return its path."""
    directory = os.path.abspath(directory or tempfile.mkdtemp(prefix="waggle-demo-"))
    os.makedirs(directory, exist_ok=True)
    project = os.path.join(directory, "ferry")
    for path in (project, os.path.join(directory, CLONES_DIR), os.path.join(directory, QUEUE_DIR)):
        if os.path.lexists(path):
            raise WaggleError(
                "would_lose",
                f"the demo did not start, because {path} already exists",
                "Name another directory with --folder, or omit --folder to use a temporary one.",
            )
    shutil.copytree(
        os.path.join(examples, "bugs"), project, ignore=shutil.ignore_patterns("__pycache__", ".*")
    )
    shutil.copy(os.path.join(examples, "scripted", "test_ferry.py"), project)
    create_repository(project, "Add the ferry booking code")
    return project


def create_repository(project: str | Path, message: str) -> None:
    """Make the directory `project` a repository, and commit its files with `message`."""
    with open(os.path.join(project, ".gitignore"), "w", encoding="utf-8") as file:
        file.write("__pycache__/\n.pytest_cache/\n")
    identity = ("-c", "user.name=demo", "-c", "user.email=demo@waggle.invalid")
    for arguments in (
        ("init", "-q", "--object-format=sha1"),
        ("add", "-A"),
        ("commit", "-q", "--no-gpg-sign", "-m", message),
    ):
        run_git(project, os.environ, *identity, "-c", "init.defaultBranch=main", *arguments)


def run_git(directory: str | Path, environ: Mapping[str, str], *arguments: str) -> None:
    """Run git in `directory` without the user's hooks."""
    # `init` and `clone` have no repository yet, so git must find it without `--git-dir`.
    git = Git(os.path.join(directory, ".git"), os.fspath(directory), environ)
    argv = ["git", *git.build_overrides(), *arguments]
    subprocess.run(argv, cwd=directory, env=git.environ, check=True)


def write_script(path: Path, *lines: str) -> None:
    """Write an executable shell script of `lines` to `path`."""
    path.write_text("\n".join(["#!/bin/sh", *lines, ""]), encoding="utf-8")
    path.chmod(0o755)


def install_agents(
    directory: Path, script: str, names: Iterable[str], environ: Mapping[str, str]
) -> dict[str, str]:
    """Create `directory`, with a command for each of `names` that runs the example `script`.

    Return the variables that put these commands and waggle's Python on the PATH of `environ`, also
    in a sandbox. That keeps the printed commands short.
    """
    examples = find_examples_dir()
    directory.mkdir()
    for name in names:
        argv = [sys.executable, os.path.join(examples, script), name]
        write_script(directory / name, f"exec {shlex.join(argv)}")
    programs = [str(directory), os.path.dirname(sys.executable), *os.get_exec_path(environ)]
    readable = [str(directory), examples, sys.prefix, sys.base_prefix]
    return {"PATH": os.pathsep.join(programs), "WAGGLE_READABLE": os.pathsep.join(readable)}


def build_demo_environ(project: str, environ: Mapping[str, str]) -> dict[str, str]:
    """Return `environ` with settings that keep waggle's own files next to `project`."""
    directory = os.path.dirname(project)
    return {
        **environ,
        "WAGGLE_REMOTE": "",  # the demo's log must not go to the user's own remote
        "WAGGLE_OPERATOR_KEY": os.path.join(directory, "operator.key"),
        "WAGGLE_WORKTREES": os.path.join(directory, "worktrees"),
        **PYTEST_ENV,
    }


def build_test_commands(examples: str) -> tuple[str, str]:
    """Return the commands that run the visible and the hidden tests."""
    python, hidden = shlex.quote(sys.executable), shlex.quote(os.path.join(examples, "bugs_hidden"))
    visible = f"{python} -m pytest -q -p no:cacheprovider"
    return visible, f"{visible} --assert=plain -c {os.devnull} --rootdir {hidden} {hidden}"


def build_quick_test_command() -> str:
    """Return the scripted race's test command. A race runs it twenty times, so it avoids pytest."""
    return f"{shlex.quote(sys.executable)} -m unittest"


def is_repaired(project: str, visible_test: str | None = None) -> bool:
    """Return whether the working tree of `project` passes the visible and the hidden tests."""
    full_suite, hidden = build_test_commands(find_examples_dir())
    return all(_passes_test(test, project) for test in (visible_test or full_suite, hidden))


def _passes_test(test: str, project: str) -> bool:
    process = subprocess.run(
        shlex.split(test),
        cwd=project,
        capture_output=True,
        check=False,
        env={**os.environ, **PYTEST_ENV},
    )
    return process.returncode == 0
