"""Decides whether an agent may start a task now, for workers and for agents that take tasks."""

from __future__ import annotations

from typing import Literal

StartObstacle = Literal["assigned", "blocked", "claimed"]
"""The task is assigned to another agent, waits for a dependency, or is held by someone else."""


def matches_assignee(name: str, assignee: str | None) -> bool:
    """Return whether the agent `name` is the one that `assignee` asks for, if there is one.

    `claude` includes every model (`claude:opus`) and the later runs on a task (`claude.2`).
    """
    if not assignee or name == assignee or name.startswith(f"{assignee}:"):
        return True
    if ":" in assignee and assignee[-1].isdigit():
        return False  # `codex:gpt-5.2` is another model than `codex:gpt-5`
    stem, _, run_number = name.rpartition(".")
    return stem == assignee and run_number.isdigit()


def find_start_obstacle(
    name: str, assignee: str | None, *, is_blocked: bool = False, is_claimed: bool = False
) -> StartObstacle | None:
    """Return why the agent `name` may not start an open task now, or None if it may.

    `is_claimed` says that someone else holds it. A `Claim.placeholder` does not count.
    """
    if not matches_assignee(name, assignee):
        return "assigned"
    if is_blocked:
        return "blocked"
    if is_claimed:
        return "claimed"
    return None
