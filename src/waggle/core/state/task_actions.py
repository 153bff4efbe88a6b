"""The actions that many reasons offer for a task or a candidate. Pure."""

from __future__ import annotations

from waggle.base.actions import TextInput, UserAction
from waggle.base.utils.text import shorten_id


def build_drop_action(task: str) -> UserAction:
    """Return the action that gives `task` up."""
    return UserAction(
        label="Give up",
        command="task edit",
        operands=(shorten_id(task),),
        options=(("state", "dropped"),),
        outcome="gives it up",
    )


def build_retry_action(task: str) -> UserAction:
    """Return the action that queues the failed `task` again."""
    return UserAction(
        label="Retry with a note",
        command="task edit",
        operands=(shorten_id(task),),
        text=TextInput(caption="What should the next agent know?", option="note"),
    )


def build_show_action(subject: str, label: str) -> UserAction:
    """Return the action that shows the task or candidate `subject`."""
    return UserAction(label=label, command="show", operands=(shorten_id(subject),), is_reading=True)


def build_approve_action(candidate: str, label: str = "Approve", outcome: str = "") -> UserAction:
    """Return the action that approves `candidate`."""
    operands = (shorten_id(candidate),)
    return UserAction(label=label, command="approve", operands=operands, outcome=outcome)


def build_reject_action(candidate: str) -> UserAction:
    """Return the action that rejects `candidate`, so that its task is attempted again."""
    return UserAction(
        label="Reject",
        command="reject",
        operands=(shorten_id(candidate),),
        text=TextInput(caption="Why? The next agent reads this.", option="reason"),
    )


def build_continue_action(task: str) -> UserAction:
    """Return the action that continues the stopped `task`."""
    return UserAction(
        label="Continue",
        command="remark",
        operands=(shorten_id(task),),
        text=TextInput(caption="What should the agent do now?"),
        outcome="continues it",
    )
