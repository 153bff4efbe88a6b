"""Whether a clone has routines at all. Most have none, and should not load what runs them."""

from __future__ import annotations

from waggle.base.git import lookups
from waggle.base.git.locate import Repository
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration.target import Target, read_primary_target
from waggle.workqueue.settings.policy_file import POLICY_FILE, may_have_schedules


def find_target_with_schedules(repository: Repository) -> Target | None:
    """Return the primary target as it was last fetched, if its settings may have schedules."""
    target = read_primary_target(repository)
    if target is None:
        return None
    data = lookups.read_committed_file(open_common_git(repository), target.commit, POLICY_FILE)
    return target if may_have_schedules(data) else None
