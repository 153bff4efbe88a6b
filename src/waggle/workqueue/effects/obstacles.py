"""What a person can do about an effect's task that does not run. Pure.

Another device reports the obstacle, and may have another version. Its entry only selects among the
remedies here, and never supplies a command or a label.
"""

from __future__ import annotations

from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import UserAction
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.state.effects import TaskEffectState
from waggle.core.task_actions import (
    SUPERSEDE_ALL,
    build_continue_action,
    build_depends_action,
    build_done_action,
    build_drop_action,
    build_edit_action,
    build_goal_test_action,
    build_remark_action,
    build_remove_action,
    build_reopen_action,
    build_rewire_action,
    list_dispute_actions,
    list_doubt_actions,
)

Obstacle = Literal[
    "", "doubt", "stopped", "late", "overtaken", "routine_disputed", "unordered",
    "unsettled_depends", "unsettled_review", "unsettled_state", "unknown_depends", "lost_depends",
    "rival_copy", "done_copy", "dependency_gone", "foreign_state", "outdated", "answer_disputed",
    "answer_empty", "goal_test", "dependency_kept",
]  # fmt: skip
"""These are stored in reports. If the remedy of one changes its meaning, add a new one."""
DEPENDS_SHOWN_MAX = 3


class HeldEffect(Struct, frozen=True, kw_only=True):
    """What this device knows about an effect's task, as far as a remedy needs it."""

    task: str
    offer: str
    key: str
    other: str = ""
    """The other task that the obstacle concerns, if any."""
    depends: tuple[str, ...] | None = None
    """What `other` depends on, or None if that task has not arrived."""


def list_remedies(obstacle: str, effect: HeldEffect) -> tuple[UserAction, ...]:
    """Return the actions that remove `obstacle`, or none if this version does not know it."""
    if obstacle == "doubt":  # giving it up would not say whether it has happened
        return list_doubt_actions(effect.key)
    drop = build_drop_action(effect.task)
    if obstacle == "routine_disputed":
        return (drop,)
    if obstacle == "dependency_gone":  # what it was meant to act on is gone
        return drop, build_rewire_action(effect.task)
    remedies = _map_own_remedies(effect)
    if effect.other:
        remedies |= _map_dependency_remedies(effect)
    if effect.depends is not None:
        remedies |= _map_confirmations(effect.other, effect.depends)
    if obstacle not in remedies:
        return ()
    return (*remedies[obstacle], drop)


def list_generic_remedies(
    state: TaskEffectState, task: str, key: str, device: str
) -> tuple[UserAction, ...]:
    """Return what can be done about an effect in `state`, if `device` has reported only a text."""
    if state == "in doubt":
        return list_doubt_actions(key)
    # A failure may concern that device's copy of the ledger, or its own files.
    label = f"Fix this problem on device {device}. The worker there will then try the effect again"
    if state == "on hold":
        label = f"Fix this problem. A worker on device {device} will then check the effect again"
    return UserAction(label=label), build_drop_action(task)


def list_request_actions(
    request: str, outcome: str = "let it run"
) -> tuple[UserAction, UserAction]:
    """Return the actions that approve and that deny `request`."""
    operands = (shorten_id(request),)
    approve = UserAction(label="Approve", command="effects approve", operands=operands)
    deny = replace(approve, label="Deny", options=(("refuse", ""),), outcome="deny it")
    return replace(approve, outcome=outcome), deny


def _map_own_remedies(effect: HeldEffect) -> dict[str, list[UserAction]]:
    task = effect.task

    def edit(label: str, option: str, value: str, outcome: str) -> UserAction:
        return build_edit_action(task, label, SUPERSEDE_ALL, (option, value), outcome=outcome)

    return {
        "stopped": [build_continue_action(task)],
        "late": [build_remark_action(task, "Run it anyway", "Why?", "run it anyway and say why")],
        "overtaken": [
            build_remark_action(task, "Allow one attempt", "Why?", "allow one attempt and say why")
        ],
        "unordered": [edit("Order it", "assignee", effect.offer, "order the effect yourself")],
        "unsettled_review": [
            edit("Require approval", "review", "", "make the effect wait for your approval"),
            edit(
                "Do not require approval",
                "no-review",
                "",
                "let the effect's own settings decide whether it needs approval",
            ),
        ],
        "unsettled_state": [
            edit("Keep it open", "state", "open", "keep the task open, so that the effect can run")
        ],
    }


def _map_dependency_remedies(effect: HeldEffect) -> dict[str, list[UserAction]]:
    other, name = effect.other, shorten_id(effect.other)
    rewire = build_rewire_action(effect.task)
    confirm = build_done_action(
        other, f"Confirm that {name} is done", f"confirm that task {name} is done"
    )

    def reject(label: str, reason: str, outcome: str) -> UserAction:
        options = (("reason", reason),)
        return UserAction(
            label=label, command="reject", operands=(name,), options=options, outcome=outcome
        )

    return {
        "dependency_kept": [build_reopen_action(other)],
        "foreign_state": [replace(confirm, options=(SUPERSEDE_ALL,))],
        "outdated": [
            reject(
                f"Have {name} made again",
                "outdated",
                f"have the change of task {name} made again with the current answer",
            ),
            rewire,
        ],
        "answer_disputed": list(list_dispute_actions(other)),
        "answer_empty": [reject("Ask again", "empty", "reject the empty answer and ask again")],
        "goal_test": [
            build_goal_test_action(other),
            build_done_action(
                other,
                "Waive the test",
                "close the goal, so that the effect no longer waits for its test",
            ),
        ],
        "rival_copy": [
            build_remove_action(
                other, "Keep only this one", "remove the duplicate and keep this task"
            )
        ],
        "done_copy": [
            build_remove_action(
                effect.task,
                "Remove this copy",
                "remove this task, so that the effect does not run again",
            ),
            build_remove_action(
                other,
                "Let it run again",
                "remove the finished duplicate and let the effect run again",
            ),
        ],
    }


def _map_confirmations(task: str, depends: tuple[str, ...]) -> dict[str, list[UserAction]]:
    """Return the remedies for the doubts about `depends`, which are the dependencies of `task`."""
    # The button says what it confirms, since a missing dependency lets the effect run too early.
    needs = format_truncated_list([*map(shorten_id, depends)], DEPENDS_SHOWN_MAX) or "nothing"
    claim = f"that {shorten_id(task)} needs {needs}"
    confirm = build_depends_action(task, depends, f"Confirm {claim}", f"confirm {claim}")
    return {
        "unsettled_depends": [confirm, build_rewire_action(task)],
        "lost_depends": [
            UserAction(label="Import the current version of the task file with `waggle import`"),
            confirm,
        ],
        "unknown_depends": [
            UserAction(
                label=(
                    "Import the missing task, or correct this effect's line in the task file and "
                    "import the file again"
                )
            ),
            confirm,
        ],
    }
