"""Connects the queue's effects to `waggle work` and `waggle up`."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.commands.context import Context
from waggle.commands.landing.background_sync import build_background_sync
from waggle.space import LocalSpace
from waggle.state.tasks import Task
from waggle.utils.text import sanitize_line, shorten_id
from waggle.utils.user_dirs import get_worktrees_dir
from waggle.workqueue.effects.service import EffectContext


def build_effect_context(
    context: Context,
    *,
    onto: str = "",
    labels: tuple[str, ...] = (),
    remotes: Sequence[str] = (),
    offline: bool = False,
) -> EffectContext:
    """Return what effects need from a command with these options."""

    def sync(space: LocalSpace) -> bool:
        if offline:
            return True
        chosen = (
            space.resolve_remotes(remotes, context.cwd) if remotes else space.list_log_remotes()
        )
        return build_background_sync(context).try_sync(space, chosen)

    def notify(task: Task, message: str) -> None:
        context.emit("effect", sanitize_line(f"task {shorten_id(task.id)}: {message}", 2000))

    return EffectContext(
        environ=context.environ,
        worktrees_dir=get_worktrees_dir(context.environ),
        sync=sync,
        notify=notify,
        onto=onto,
        labels=labels,
    )
