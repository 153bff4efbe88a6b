"""Compares the schedules on the target with the versions that the log has of them."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from waggle.core.log.space import LocalSpace
from waggle.core.state.task_entries import SUPERSEDED_MAX
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration.target import Target
from waggle.workqueue.records.routines import (
    RoutineDefine,
    RoutineVersion,
)
from waggle.workqueue.routines import history
from waggle.workqueue.routines.rule import RoutineListing
from waggle.workqueue.routines.schedules import (
    Schedule,
    Schedules,
)


def add_mistyped_schedules(
    target: Target, schedules: Schedules, versions: Sequence[RoutineVersion]
) -> Schedules:
    """Return `schedules`, with each routine that a typo hides as invalid and not as removed."""
    if not schedules.typo:
        return schedules
    absent = {version.body.name for version in versions} - schedules.valid.keys()
    hidden = {
        name: schedules.typo
        for name in sorted(absent)
        if any(
            item.body.digest for item in history.list_current_versions(versions, target.name, name)
        )
    }
    return replace(schedules, problems={**hidden, **schedules.problems})


def find_changed_schedules(
    target: Target, schedules: Schedules, versions: Sequence[RoutineVersion]
) -> dict[str, list[RoutineVersion]]:
    """Return the current versions of each schedule that differs from them on `target`."""
    names = {*schedules.valid, *(version.body.name for version in versions)}
    changed = {}
    # Whether a schedule is valid can depend on the device, which must not end it for the others.
    for name in sorted(names - schedules.problems.keys()):
        current = history.list_current_versions(versions, target.name, name)
        digest = schedules.valid[name].digest if name in schedules.valid else ""
        recorded = {version.body.digest for version in current} or {""}
        if recorded != {digest}:
            changed[name] = current
    return changed


def is_target_newer(space: LocalSpace, target: Target, current: Sequence[RoutineVersion]) -> bool:
    """Return whether `target` has the commits of all `current` versions, and more than one."""
    git = open_common_git(space.repository)
    commits = {version.body.commit for version in current}
    if commits == {target.commit}:
        return False
    return all(git.find_commit(item) and git.is_ancestor(item, target.commit) for item in commits)


def may_target_be_behind(
    space: LocalSpace, target: Target, current: Sequence[RoutineVersion]
) -> bool:
    """Return whether `target`, which is not newer than `current`, may be old and not rewritten."""
    others = [version.body.commit for version in current if version.replica != space.replica]
    if not others:
        return False
    # A branch without a remote moves only when someone updates it in this clone.
    git = open_common_git(space.repository)
    return target.remote is None or not all(map(git.find_commit, others))


def read_listing(
    space: LocalSpace, target: Target, current: Sequence[RoutineVersion], *, is_on_target: bool
) -> RoutineListing:
    """Return whether the routine with the `current` versions exists, given the target's file."""
    live = [version for version in current if version.body.digest]
    if is_on_target:
        return "listed" if live else "disputed"
    if not live or is_target_newer(space, target, live):
        return "removed"
    if target.remote is None and may_target_be_behind(space, target, live):
        return "listed"
    return "disputed"


def build_version(
    target: Target,
    name: str,
    schedule: Schedule | None,
    current: Sequence[RoutineVersion],
    now_ms: int,
) -> RoutineDefine:
    """Return the entry that replaces the `current` versions with `schedule`, or with none."""
    over = tuple(version.id for version in current)[:SUPERSEDED_MAX]
    gone = RoutineDefine(name=name, onto=target.name, commit=target.commit, over=over)
    if schedule is None:
        return gone
    since_ms = history.find_start_ms(current, schedule)
    return replace(
        gone,
        digest=schedule.digest,
        timing=schedule.timing_digest,
        since_ms=now_ms if since_ms is None else since_ms,
    )
