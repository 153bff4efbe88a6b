"""Ask git what the log does not say about targets: renames, and the targets of older candidates."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import cache, partial

from waggle.agents.records.runs import list_race_tasks
from waggle.base.git.locate import Repository
from waggle.base.utils.grouping import group_by
from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration import refs, remote_branches
from waggle.workqueue.integration.history import list_shallow_commits
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.integration.target import Target, find_default_branch
from waggle.workqueue.integration.target_files import list_further_targets
from waggle.workqueue.integration.work_settings import load_settings
from waggle.workqueue.records.targets import TargetAssign, Targets, TargetSeen


def observe_target(
    repository: Repository, target: Target, targets: Targets, environ: Mapping[str, str]
) -> list[TargetSeen]:
    """Return the entries that say whether `target` is the default branch, and its former names.

    The default branch was renamed if its old name is gone and the new one contains its commit.
    """
    git = open_common_git(repository)
    others = sorted({*targets.by_task.values()} - {target.name, ""})
    if target.remote is None:
        reflog = git.run_text("reflog", "--format=%gs", target.ref, "--") if others else ""
        return [
            TargetSeen(onto=target.name, renamed_from=name)
            for name in others
            if f"renamed refs/heads/{name} to " in reflog
            and not git.find_commit(f"refs/heads/{name}")
        ]
    if target.is_stale or not needs_branch_listing(target, targets):
        return []
    former_defaults = [name for name in others if targets.default_commits.get(name)]
    is_new = target.name not in targets.default_commits
    branches = remote_branches.list_remote_branches(repository, target.remote, environ)
    if branches.likely_target != target.name:
        return [TargetSeen(onto=target.name)] if is_new and branches.names else []
    old_names = [
        name
        for name in former_defaults
        if name not in branches.names
        and git.is_ancestor(targets.default_commits[name], target.commit)
    ]
    if not (old_names or targets.default_commits.get(target.name)):
        return [TargetSeen(onto=target.name, default_at=target.commit)]
    return [
        TargetSeen(onto=target.name, default_at=target.commit, renamed_from=name)
        for name in old_names
    ]


def needs_branch_listing(target: Target, targets: Targets) -> bool:
    """Return whether `target` is new to the log, or tasks are for a former default branch."""
    others = {*targets.by_task.values()} - {target.name}
    has_former_default = any(targets.default_commits.get(name) for name in others)
    return has_former_default or target.name not in targets.default_commits


def derive_targets(
    space: LocalSpace,
    target: Target,
    queue: QueueState,
    candidates: Sequence[QueuedCandidate],
    environ: Mapping[str, str],
) -> list[TargetAssign]:
    """Return a target for each task of `candidates`: the only branch that contains their bases.

    A worker may have built on any branch, so a person must settle a tie. For an issue or a race,
    the default branch wins it. Return nothing if the remote's branches cannot be fetched.
    """
    repository = space.repository
    if target.remote and not target.is_stale:
        options = ["--unshallow"] if list_shallow_commits(repository) else []
        outcome = remote_branches.fetch_branch(repository, target.remote, "*", environ, *options)
        if outcome != "fetched":
            return []
    list_branches = cache(partial(_list_branches, repository, target))
    skip_queue_commits = cache(partial(_skip_queue_commits, repository))
    existing = list_branches("")
    if target.remote and not target.is_stale:  # git keeps the tracking refs of deleted branches
        listed = remote_branches.list_remote_branches(repository, target.remote, environ)
        existing = existing & {*listed.names}
    default = find_default_branch(repository, target.remote)
    attempted = {attempt.task for attempt in queue.attempts}
    races = list_race_tasks(space.read_snapshot().db)
    entries = []
    for task, group in group_by(candidates, lambda candidate: candidate.task).items():
        bases = {item.base for item in group}
        if task not in races:  # a worker builds on commits of the queue that may never land
            bases = {skip_queue_commits(base) for base in bases}
        fitting = existing.intersection(*map(list_branches, bases))
        is_workers_choice = task in attempted and not queue.tasks[task].is_from_forge
        if not (fitting or is_workers_choice or task in races):  # its base may be unpushed
            fitting = existing
        is_own = all(get_writer_replica(item.author) == space.replica for item in group)
        if is_workers_choice and is_own and target.remote:
            used = list_used_targets(space.store_dir, target.remote)
            # A branch that was deleted since may have contained the base too.
            fitting = (fitting & used) | (used - existing)
        onto = _choose_branch(fitting, "" if is_workers_choice else default)
        entries.append(TargetAssign(task=task, onto=onto))
    return entries


def list_used_targets(store_dir: str, remote: str) -> set[str]:
    """Return the branches of `remote` that any command in this clone has had as its target."""
    seen = remote_branches.load_seen_branches(store_dir)
    names = {ref.removeprefix(f"refs/remotes/{remote}/") for ref in seen}
    if (primary := load_settings(store_dir)) and primary.onto:
        names.add(primary.onto)
    return names.union(list_further_targets(store_dir))


def _choose_branch(names: Collection[str], preferred: str) -> str:
    if len(names) == 1:
        return min(names)
    return preferred if preferred in names else ""


def _skip_queue_commits(repository: Repository, base: str) -> str:
    if not open_common_git(repository).find_commit(base):
        return base
    return refs.find_latest_non_queue_commit(repository, base)


def _list_branches(repository: Repository, target: Target, base: str) -> set[str]:
    """Return the branches beside `target` that could be targets, and that fit `base` if given."""
    git = open_common_git(repository)
    if base and not git.find_commit(base):
        return set()
    filters = ["--contains", base] if base else []
    prefix = target.ref.removesuffix(target.name)
    rows = git.run_text("for-each-ref", "--format=%(refname)", *filters, prefix).split()
    names = {row.removeprefix(prefix) for row in rows}
    names -= {"HEAD", *refs.read_pull_request_commits(repository)}
    return {name for name in names if not name.startswith("waggle")}
