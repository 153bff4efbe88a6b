"""A client's settings files in the user's checkout."""

from __future__ import annotations

import os
from collections.abc import Sequence

from waggle.agents import command_lines
from waggle.agents.client_config.discovery import ProjectSettings
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.isolation.clients import get_client


def list_untracked_settings(repository: Repository, specs: Sequence[str]) -> set[str]:
    """Return the untracked files that the clients among the agents `specs` get a copy of."""
    names = {
        command_lines.find_configured_client(command_lines.resolve_agent_spec(spec))
        for spec in specs
    }
    projects = (list_project_files(repository, name) for name in names if name)
    return {path for project in projects if project for path in project.untracked}


def list_project_files(repository: Repository, client: str) -> ProjectSettings | None:
    """Return the settings of `client` in the user's checkout."""
    globs = get_client(client).files.project_files
    if repository.work_tree is None:
        return None
    git = Git(repository.git_dir, repository.work_tree)

    def list_files(prefix: str, *options: str) -> list[str]:
        pathspecs = [f":(top,glob){prefix}{pattern}" for pattern in globs]
        rows = git.run("ls-files", "-z", *options, "--", *pathspecs).split(b"\0")
        return [os.fsdecode(row) for row in rows if row]

    # Ignored files count only at the root, because the packages in node_modules have some too.
    untracked = {*list_files("**/", "--others", "--exclude-standard"), *list_files("", "--others")}
    return ProjectSettings(
        root=repository.work_tree, tracked=list_files("**/"), untracked=sorted(untracked)
    )
