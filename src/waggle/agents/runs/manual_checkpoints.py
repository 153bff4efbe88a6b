"""Checkpoints that an agent asks for. checkpointer.py takes the automatic ones."""

from __future__ import annotations

from waggle.agents.records.runs import Checkpoint, get_checkpoint_ref, list_latest_checkpoints
from waggle.base.git.locate import Repository
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.isolation.worktree import commits


def derive_run_name(agent: str) -> str:
    """Return a run name, valid in a ref, for an `agent` that waggle did not start."""
    safe_name = "".join(char if char.isalnum() and char.isascii() else "-" for char in agent)
    return safe_name.lower().strip("-")[:64] or "agent"


def prepare_checkpoint(
    space: LocalSpace,
    repository: Repository,
    task: Task,
    tree: str,
    *,
    writer: str,
    run: str,
    note: str | None,
    repeated: Checkpoint | None,
) -> Checkpoint:
    """Store `tree` as the next checkpoint of `run`, and return the entry to append.

    `repeated` is the checkpoint that an earlier call with the same idempotency key recorded.
    """
    base = task.body.base
    commit = commits.commit_tree(repository, tree, base, "candidate")
    if repeated is not None and commits.get_tree_id(repository, repeated.commit) == tree:
        commit = repeated.commit  # The same tree gets a different commit id every second.
    size = commits.measure_change_size(repository, base, commit)
    earlier_numbers = [
        earlier.n
        for earlier in list_latest_checkpoints(space.refresh_view(), task.id)
        if earlier.run == run and earlier.writer == writer
    ]
    number = max(earlier_numbers, default=0) + 1
    body = Checkpoint(task=task.id, run=run, commit=commit, n=number, size=size, note=note)
    if repeated is None:  # Set the ref first, so that an entry never refers to missing content.
        space.objects.refs.set_ref(get_checkpoint_ref(space.name, task.id, run), commit)
    return body
