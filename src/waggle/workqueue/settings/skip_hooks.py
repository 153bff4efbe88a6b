"""Apply the setting `skip_hooks` to the hooks of one change."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git import lookups
from waggle.base.git.locate import Repository
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.hooks import CommitHooks
from waggle.isolation.worktree.tracked_hooks import find_tracked_hook
from waggle.workqueue.settings.policy import read_policy


def read_skip_hooks(repository: Repository, target: str) -> tuple[str, ...]:
    """Return the hooks that the settings in the commit `target` skip."""
    try:
        return read_policy(repository, target).skip_hooks or ()
    except WaggleError:  # invalid settings permit nothing, and are reported elsewhere
        return ()


def apply_skip_hooks(
    repository: Repository, hooks: CommitHooks, target: str, base: str, commit: str
) -> CommitHooks:
    """Return `hooks` without the files that `target` skips for a change from `base` to `commit`."""
    listed = read_skip_hooks(repository, target)
    git = open_common_git(repository)
    skipped = []
    for name in hooks.names:
        tracked = find_tracked_hook(repository, hooks, name, target) if name in listed else None
        if tracked is None:
            continue
        # The setting vouches only for the hook as the target has it.
        versions = {lookups.find_tree_entry(git, at, tracked.path) for at in (target, base, commit)}
        if len(versions) == 1:
            skipped.append(name)
    personal = {hooks.startup_hook, *(hook.event for hook in hooks.configured)}
    names = tuple(name for name in hooks.names if name not in skipped or name in personal)
    return replace(hooks, names=names, skipped=tuple(skipped))
