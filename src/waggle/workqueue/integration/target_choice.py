"""Which branch a task's `--onto` or `--base` names, and whether the task may move there."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.base.errors import NotFoundError, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import shorten_id
from waggle.core.log.journal.identity import is_race_agent
from waggle.core.log.space import LocalSpace
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration import target
from waggle.workqueue.integration.task_targets import format_onto_option, map_tasks_to_landings
from waggle.workqueue.records.targets import TargetMove


def resolve_target(repository: Repository, onto: str, environ: Mapping[str, str]) -> target.Target:
    """Fetch the branch that `--onto` names. Raise `not_found`, or `not_allowed` for an agent."""
    if is_race_agent(environ):
        raise WaggleError(
            "not_allowed",
            "nothing was changed, because an agent that waggle runs may not choose the branch of "
            "a task",
            "Run the command again without --onto. A task that you add is for the same branch as "
            "your own task.",
        )
    try:
        return target.fetch_target_branch(repository, onto, environ)
    except NotFoundError as error:
        raise WaggleError(
            "not_found",
            f"there is no branch {onto!r}; nothing was changed",
            "Name a branch that `git branch --all` lists, or create and push the branch first.",
        ) from error


def find_named_branch(repository: Repository, revision: str) -> tuple[str, str]:
    """Return the target that `revision` names or "", and a revision that git can resolve.

    If the repository has a remote, only that remote's branches count.
    """
    git = open_common_git(repository)
    remote = target.choose_remote(git)
    prefix = f"refs/remotes/{remote}/" if remote else "refs/heads/"
    name = revision.removeprefix("refs/heads/").removeprefix(prefix).removeprefix(f"{remote}/")
    branches = git.list_refs(prefix)
    if name == "HEAD" or prefix + name not in branches:
        return "", revision
    return name, revision if git.find_commit(revision) else prefix + name


def build_move(space: LocalSpace, task: str, onto: str) -> TargetMove:
    """Return the entry that moves `task` to `onto`. Raise `invalid` if it has landed elsewhere."""
    landed_on = map_tasks_to_landings(space).get(task)
    if landed_on and onto not in landed_on:
        raise WaggleError(
            "invalid",
            f"task {shorten_id(task)} was not moved to {onto}, because its change has already "
            f"landed on {min(landed_on)}",
            "To have the same work done there, add a new task with `waggle task add "
            f"TITLE{format_onto_option(onto)}`.",
        )
    return TargetMove(task=task, onto=onto)
