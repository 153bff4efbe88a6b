"""The actions that many reasons offer for a task or a candidate. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason, TextInput, UserAction
from waggle.base.utils.text import shorten_id

SUPERSEDE_ALL = ("supersedes", "all")
"""Without this option, an edit conflicts with a value that someone else has written."""


class TaskNotice(Struct, frozen=True, omit_defaults=True):
    """Why a task does not start or land until a person acts."""

    reason: Reason
    since_ms: int = 0
    """When that began, if the log has a better time than the task's last activity."""
    candidate: str = ""
    """The candidate that the first action decides on, if any."""
    is_own_decision: bool = False
    """Whether a person has brought it about."""
    landing_device: str = ""
    """The device whose landing of its change has no outcome yet, if that is the reason."""


def build_edit_action(
    task: str, label: str, *options: tuple[str, str], outcome: str, text: TextInput | None = None
) -> UserAction:
    """Return the action that edits `task` with `options`, and with the person's `text`."""
    return UserAction(
        label=label,
        command="task edit",
        operands=(shorten_id(task),),
        options=options,
        text=text,
        outcome=outcome,
    )


def build_drop_action(task: str) -> UserAction:
    """Return the action that gives `task` up."""
    return build_edit_action(task, "Give up", ("state", "dropped"), outcome="give up the task")


def build_note_action(
    task: str, label: str, outcome: str = "", *, replaces_note: bool = False
) -> UserAction:
    """Return the action that gives `task` a note, with which it is attempted again."""
    note = TextInput(caption="What should the next agent know?", option="note")
    options = [SUPERSEDE_ALL] if replaces_note else []
    return build_edit_action(task, label, *options, outcome=outcome, text=note)


def list_failure_actions(task: str) -> tuple[UserAction, ...]:
    """Return the ways out for the failed `task`."""
    retry = build_note_action(
        task, "Retry with a note", "let an agent try again with a hint from you"
    )
    show = build_show_action(task, "See why", "see what went wrong")
    return retry, build_drop_action(task), show


def build_depends_action(task: str, depends: Iterable[str], label: str, outcome: str) -> UserAction:
    """Return the action that gives `task` exactly the dependencies `depends`."""
    options = [("depends", shorten_id(other)) for other in depends] or [("no-depends", "")]
    return build_edit_action(task, label, SUPERSEDE_ALL, *options, outcome=outcome)


def build_rewire_action(task: str) -> UserAction:
    """Return the action for an effect that has lost a dependency. It must not run without one."""
    caption = "The id of the only task that it should need"
    other = TextInput(caption=caption, option="depends", placeholder="TASK")
    outcome = f"make task {shorten_id(task)} depend on one task of your choice instead"
    return build_edit_action(
        task, "Change what it needs", SUPERSEDE_ALL, outcome=outcome, text=other
    )


def build_reopen_action(task: str) -> UserAction:
    """Return the action that takes back the drop or the removal of `task`."""
    name = shorten_id(task)
    options = (SUPERSEDE_ALL, ("state", "open"))
    return build_edit_action(task, f"Reopen {name}", *options, outcome=f"reopen task {name}")


def build_remove_action(task: str, label: str, outcome: str) -> UserAction:
    """Return the action that removes `task`."""
    return UserAction(
        label=label,
        command="task remove",
        operands=(shorten_id(task),),
        options=(SUPERSEDE_ALL,),
        outcome=outcome,
    )


def build_done_action(task: str, label: str, outcome: str = "") -> UserAction:
    """Return the action that marks `task` as done."""
    operands = (shorten_id(task),)
    return UserAction(label=label, command="task done", operands=operands, outcome=outcome)


def build_accept_action(task: str, result: str | None) -> UserAction:
    """Return the action that completes `task` with the reply `result`, or without any."""
    action = build_done_action(task, "Accept the answer", "accept the reply and finish the task")
    if result:
        return replace(action, options=(("result", shorten_id(result)),))
    return action


def build_show_action(subject: str, label: str, outcome: str = "") -> UserAction:
    """Return the action that shows the task or candidate `subject`."""
    operands = (shorten_id(subject),)
    return UserAction(
        label=label, command="show", operands=operands, outcome=outcome, is_reading=True
    )


def build_choose_action(task: str, outcome: str = "compare the candidates") -> UserAction:
    """Return the action that lists and ranks the candidates of `task`."""
    return replace(build_show_action(task, "Compare them", outcome), command="choose")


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
        outcome="reject the candidate and say why",
    )


def build_remark_action(subject: str, label: str, caption: str, outcome: str = "") -> UserAction:
    """Return the action that sends a message to the agent of the task or candidate `subject`."""
    return UserAction(
        label=label,
        command="remark",
        operands=(shorten_id(subject),),
        text=TextInput(caption=caption),
        outcome=outcome,
    )


def build_continue_action(task: str) -> UserAction:
    """Return the action that continues the stopped `task`."""
    caption = "What should the agent do now?"
    return build_remark_action(
        task, "Continue", caption, "let the task continue, with a message from you"
    )


def build_own_answer_action(question: str) -> UserAction:
    """Return the action with which a person answers `question` themselves."""
    answer = TextInput(caption="Your answer", option="text", placeholder="ANSWER")
    action = build_approve_action(question, "Answer", "answer the question yourself")
    return replace(action, text=answer)


def list_own_answer_actions(question: str) -> tuple[UserAction, ...]:
    """Return the actions for a `question` that is left to a person, who may first read it."""
    return build_own_answer_action(question), build_task_show_action(question, "read the question")


def build_task_show_action(task: str, outcome: str) -> UserAction:
    return UserAction(
        label="See the task",
        command="task show",
        operands=(shorten_id(task),),
        outcome=outcome,
        is_reading=True,
    )


def list_dispute_actions(question: str) -> tuple[UserAction, ...]:
    """Return the actions with which a person picks any answer to the disputed `question`."""
    decide = UserAction(
        label="Choose an answer",
        command="approve",
        text=TextInput(caption="The id of the right answer", placeholder="ANSWER"),
        outcome="choose the right answer by its id",
    )
    return decide, build_show_action(question, "See the answers", "see the answers and their ids")


def build_goal_test_action(goal: str, outcome: str = "correct the goal's test") -> UserAction:
    """Return the action that sets the test of `goal`."""
    test = TextInput(caption="The test's command", option="goal-test", placeholder="CMD")
    return build_edit_action(goal, "Correct the test", outcome=outcome, text=test)


def list_doubt_actions(key: str) -> tuple[UserAction, UserAction]:
    """Return the actions that record that the effect `key` has happened, and that it has not."""
    happened = UserAction(
        label="It happened",
        command="effects resolve",
        operands=(key,),
        options=(("done", ""),),
        text=TextInput(caption="How did you check?", option="reason", is_optional=True),
        # Agents follow a hint literally, and a wrong guess repeats or loses the effect.
        outcome="record that it happened, once you have checked that",
    )
    did_not_happen = replace(
        happened,
        label="It did not happen",
        options=(("not-done", ""),),
        outcome="record that it did not happen and may run again, once you have checked that",
    )
    return happened, did_not_happen
