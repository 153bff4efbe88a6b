"""What is checked before agents start: that they can start, and what they will not see."""

from __future__ import annotations

import os
import shlex
import shutil
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from difflib import get_close_matches

from msgspec import Struct

from waggle.agents import command_lines
from waggle.agents.client_config.project_files import list_untracked_settings
from waggle.base.errors import NoRepositoryError, WaggleError
from waggle.base.git.locate import Repository, find_repository
from waggle.core.state.tasks import Task
from waggle.isolation.clients import CLIENTS
from waggle.isolation.clients.endpoints import requests
from waggle.isolation.sandbox.secret_files import classify_name
from waggle.isolation.sandbox.symlinks import is_package_environment
from waggle.isolation.worktree import commits


class ProgramSearch(Struct, frozen=True, kw_only=True):
    """The places in which an agent's program may be."""

    environ: Mapping[str, str]
    cwd: str
    repository: Repository
    base: str | None
    """The commit of `repository` that the agent starts from."""

    def is_available(self, program: str) -> bool:
        """Return whether `program` is executable on this machine, or is part of `base`."""
        if os.sep not in program:
            return shutil.which(program, path=self.environ.get("PATH")) is not None
        if path := self.find_file(program):
            return os.access(path, os.X_OK)
        return commits.commit_has_path(self.repository, self.base, program)

    def find_file(self, program: str) -> str | None:
        """Return the file at `program`, relative to `cwd` or the root of its working tree."""
        root = self.cwd
        with suppress(NoRepositoryError):  # a table needs none
            root = find_repository(self.cwd, self.environ).work_tree or self.cwd
        paths = (os.path.join(parent, program) for parent in (self.cwd, root))
        return next(filter(os.path.isfile, paths), None)


def check_agent_programs(specs: Sequence[str], search: ProgramSearch) -> list[str]:
    """Return the programs of `specs` that cannot start. Raise `environment` if none can."""
    commands = [command_lines.resolve_agent_spec(spec) for spec in specs]
    programs = dict.fromkeys(command.argv[0] for command in commands if not command.endpoint)
    missing = [program for program in programs if not search.is_available(program)]
    if len(missing) < len(programs) or any(command.endpoint for command in commands):
        return missing
    if not_executable := next(filter(None, map(search.find_file, programs)), None):
        path = shlex.quote(os.path.join(os.curdir, os.path.relpath(not_executable, search.cwd)))
        raise WaggleError(
            "environment",
            f"no agent can start: {path} is not an executable program",
            f"Nothing was started. Name the program that runs it, as in --agent 'sh {path}', or "
            f"run `chmod +x {path}` and pass it as {path}.",
        )
    client_names = [item.name for item in CLIENTS]
    similar = [
        match
        for item in programs
        for match in get_close_matches(item, client_names, 1)
        if match != item
    ]
    suggestion = f"Did you mean {similar[0]}? " if similar else ""
    raise WaggleError(
        "environment",
        f"no agent can start: {', '.join(programs)} not found on this machine",
        f"{suggestion}Install it, or give its full path. `waggle race --list-agents` lists the "
        "known clients. Nothing was started.",
    )


def list_endpoint_warnings(specs: Iterable[str], environ: Mapping[str, str]) -> list[str]:
    """Return which endpoints among `specs` cannot start, and what is doubtful about the others."""
    warnings = []
    for command in map(command_lines.resolve_logged_spec, specs):
        if error := _find_endpoint_error(command, environ):
            warnings.append(
                f"waggle cannot start {command.name}: {error.message}. {error.next_step}"
            )
        elif command.endpoint:
            warnings += requests.list_warnings(command.endpoint)
    return list(dict.fromkeys(warnings))


def _find_endpoint_error(
    command: command_lines.AgentCommand, environ: Mapping[str, str]
) -> WaggleError | None:
    if command.endpoint:
        try:
            requests.find_server(command.endpoint, environ)
        except WaggleError as error:
            return error
    return None


def starts_programs(task: Task, specs: Iterable[str]) -> bool:
    """Return whether a race on `task` with the agents and judges `specs` needs a sandbox."""
    if task.body.check or not task.body.wants_answer:
        return True
    return not all(map(command_lines.is_endpoint, specs))


def list_unseen_changes(repository: Repository, cwd: str, specs: Sequence[str]) -> list[str]:
    """Return the uncommitted paths in `repository` that the agents `specs` will not get."""
    agent_paths = {
        os.path.realpath(word) for spec in specs for word in spec.split() if os.path.isabs(word)
    }
    root = os.path.realpath(repository.work_tree or cwd)
    settings = list_untracked_settings(repository, specs)
    return [
        path
        for path in commits.list_uncommitted_paths(repository)
        if (full_path := os.path.join(root, path.rstrip(os.sep))) not in agent_paths
        and not is_package_environment(full_path)  # Agents do get virtual environments.
        and not _is_covered_by(settings, root, path)
        and not classify_name(path)  # Nobody should be advised to commit secrets.
    ]


def _is_covered_by(files: set[str], root: str, path: str) -> bool:
    """Return whether `path` is one of `files`, or a directory that holds nothing else."""
    if not any(file.startswith(path) for file in files):
        return False
    if not path.endswith("/"):
        return path in files
    return all(
        os.path.relpath(os.path.join(directory, name), root) in files
        for directory, _, names in os.walk(os.path.join(root, path))
        for name in names
    )
