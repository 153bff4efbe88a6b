"""Decides whether a task's effect may start now, and if not, why. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason, format_actions, format_reason
from waggle.base.utils.text import format_truncated_list, join_sentences, quote_title, shorten_id
from waggle.core.ledger.effects import Effect
from waggle.core.state.effects import TaskEffectState
from waggle.core.state.start_gate import StartBlock
from waggle.core.task_actions import build_drop_action
from waggle.workqueue.effects.obstacles import Obstacle, list_request_actions
from waggle.workqueue.integration.goal_failures import explain_goal_failure

DependencyState = Literal[
    "met", "unfinished", "gone", "kept", "unlanded", "removed", "reverted", "foreign_state",
    "foreign_depends", "outdated", "answer_changed", "answer_missing", "answer_empty",
    "answer_disputed", "goal_unmet",
]  # fmt: skip
_DEPENDENCY_RULES: dict[DependencyState, tuple[Obstacle, str]] = {
    "gone": (
        "dependency_gone",
        (
            "This effect cannot run, because it depends on the task {other}, which was dropped, "
            "removed or replaced."
        ),
    ),
    "kept": (
        "dependency_kept",
        (
            "This effect depends on the task {other}, which a person dropped or removed. That "
            "task is still here only because it was also edited by someone who did not know."
        ),
    ),
    "removed": (
        "dependency_gone",
        (
            "This effect needs the change of the task {other}. That change landed, but is no "
            "longer on {onto}."
        ),
    ),
    "reverted": (
        "dependency_gone",
        (
            "This effect needs the change of the task {other}, which was reverted on {onto}. The "
            "effect can run if you restore that change."
        ),
    ),
    "foreign_state": (
        "foreign_state",
        (
            "This effect depends on the task {other}, which was marked as done by {foreign}. You "
            "have to confirm that before the effect can run."
        ),
    ),
    "foreign_depends": (
        "unsettled_depends",
        (
            "This effect depends on the task {other}, whose own dependencies were set by "
            "{foreign}. You have to confirm them, so that the effect does not run too early."
        ),
    ),
    "outdated": (
        "outdated",
        (
            "This effect needs the change of the task {other}, which was based on the answer to an "
            "earlier question. That answer has since changed."
        ),
    ),
    "answer_disputed": (
        "answer_disputed",
        (
            "This effect depends on the answer to the question {other}, which is disputed: the "
            "decisions that people have made on it conflict. You have to say which answer is right."
        ),
    ),
    "answer_empty": (
        "answer_empty",
        "This effect needs the answer to the question {other}, but the chosen answer is empty.",
    ),
    "answer_missing": (
        "",
        (
            "This effect is waiting for the text of the answer to the question {other}, which "
            "has not arrived on the device that runs the effect. Run `waggle sync` on the device "
            "that wrote the answer, and then on the one that runs the effect."
        ),
    ),
    "answer_changed": (
        "",
        (
            "The answer to the question {other} has just changed. waggle will check this effect "
            "again with the new answer."
        ),
    ),
    "goal_unmet": ("", "This effect is waiting until the goal of the task {other} is met."),
    "unfinished": ("", "This effect is waiting for the task {other} to finish."),
    "unlanded": (
        "",
        "This effect is waiting for the change of the task {other} to land on {onto}.",
    ),
}
"""What each state of a dependency means for the effect. The first that applies is reported.

With an obstacle, the effect is on hold. Without one, it only waits.
"""

FOREIGN_WRITER = "an agent, an invited worker or an untrusted device"


class Dependency(Struct, frozen=True):
    """A direct or indirect dependency of an effect's task."""

    task: str
    state: DependencyState
    change: str = ""
    answer: str = ""
    """The candidates that completed it, if any."""


class EffectAnswer(Struct, frozen=True):
    """The answer of a direct dependency, which the effect gets as a file."""

    task: str
    title: str
    candidate: str
    text: str | None
    """The file's content, or None if the answer's text has not arrived."""
    question: str = ""
    """The task that it answers. For a goal, that is the question of its last round."""
    whole_reply: str = ""
    """The reply, if it has several answers and `text` is only the last of them."""


class CommitRequest(Struct, frozen=True, kw_only=True):
    """A request to run the effect on one commit."""

    id: str
    commit: str
    answers: tuple[str, ...] = ()
    """The answers that it is for."""
    is_approved: bool | None = None
    is_approved_unread: bool = False
    """Whether its approval does not apply, because it was given without seeing `answers`."""
    denier: str = "A person"
    """Who has denied it, if anyone has, as the subject of a sentence."""
    follows_refusal: bool = False
    """Whether the operator has refused a request for the same task."""
    follows_approval: bool = False
    """Whether the operator had approved an earlier request for it."""
    due_ms: int = 0
    """When other devices have had their time to go first."""

    @property
    def unapproved_state(self) -> TaskEffectState:
        """The state of its task, given that no approval applies."""
        return "refused" if self.is_approved is False else "needs approval"


class GoalGuard(Struct, frozen=True, kw_only=True):
    """A goal whose test has not been seen to pass on the effect's commit."""

    question: str
    failure: str | None
    """None if the test has not run there."""


class EffectFacts(Struct, frozen=True, kw_only=True):
    """Everything that decides whether the effect of one task starts."""

    task: str
    key: str
    onto: str
    tip: str
    """The commit of the target `onto`."""
    order_problem: EffectDecision | None = None
    """Why the task is not a valid order."""
    record: Effect | None = None
    """What the ledger says about `key`."""
    can_resolve_doubt: bool = False
    """Whether `once` has a probe, or may repeat the command."""
    dependencies: tuple[Dependency, ...] = ()
    titles: Mapping[str, str] = {}
    """The titles of those that are not met, by task."""
    answers: tuple[EffectAnswer, ...] = ()
    """Their texts are there if all `dependencies` are met."""
    dependency_problem: EffectDecision | None = None
    """Why `dependencies` may be incomplete."""
    goal_guards: tuple[GoalGuard, ...] = ()
    is_target_stale: bool = False
    has_pending_revert: bool = False
    block: StartBlock | None = None
    """Why neither agents nor effects start."""
    is_stopped: bool = False
    routine_hold: EffectDecision | None = None
    """Why the period of a routine that the task belongs to is no longer wanted."""
    failure: str = ""
    """Why the ledger cannot be read, or why a try failed too recently for another."""
    running_key: str = ""
    """The key of a task of the same effect that is running."""
    terms: str = ""
    """A digest of the circumstances. A request lapses when they change."""
    request: CommitRequest | None = None
    needs_approval: bool = True
    warning: Reason = Reason("")
    """What a person should know before approving."""

    @property
    def commit(self) -> str:
        """The commit to run on. An approval covers only the one in its request."""
        if self.needs_approval and self.request is not None:
            return self.request.commit
        return self.tip


class EffectDecision(Struct, frozen=True):
    """The state of an effect's task, and what this device does next."""

    state: TaskEffectState
    reason: str = ""
    action: Literal["", "request", "delay", "start"] = ""
    obstacle: Obstacle = ""
    """What a person has to remove. `reason` is then only the cause, without the remedies."""
    other: str = ""
    """The other task that `obstacle` concerns."""


def hold_effect(obstacle: Obstacle, cause: str, other: str = "") -> EffectDecision:
    """Return the decision that an effect is on hold until a person removes `obstacle`."""
    return EffectDecision("on hold", cause, obstacle=obstacle, other=other)


def decide_effect(facts: EffectFacts, now_ms: int) -> EffectDecision:
    """Return whether the effect that `facts` describe starts at `now_ms`, or what it waits for."""
    record = facts.record
    if facts.order_problem:
        return facts.order_problem
    if record is not None and record.state == "done":
        return EffectDecision(
            "done",
            f"This effect has run, under the key {facts.key}, and never runs again for this task. "
            "To run it again, add a new task with `waggle task add`.",
        )
    if record is not None and record.state == "running":
        return EffectDecision(
            "running", f"This effect was started on device {shorten_id(record.runner)}."
        )
    decision = (
        _check_denial(facts)
        or _check_dependencies(facts)
        or facts.routine_hold
        or _check_queue(facts)
        or _check_goal_tests(facts)
        or _check_request(facts, now_ms)
    )
    if record is None or record.state == "open":
        return decision
    if facts.can_resolve_doubt and decision.action == "start":
        return decision
    cause = join_sentences(
        "waggle started this effect, but cannot tell whether it happened.",
        _describe_end(record),
        "Check whether it happened before you let it run again.",
    )
    return EffectDecision("in doubt", cause, obstacle="doubt")


def _describe_end(record: Effect) -> str:
    """Return how the last attempt in `record` ended."""
    sentences = []
    if record.exit is not None:
        sentences.append(f"Its command ended with exit status {record.exit}.")
    if lines := record.said.strip().splitlines():
        sentences.append(f"The last report on it says: {lines[-1][-200:]}")
    return join_sentences(*sentences) or "No outcome was recorded."


def explain_unmet_dependency(
    dependencies: Sequence[Dependency], onto: str, titles: Mapping[str, str]
) -> EffectDecision | None:
    """Return how `dependencies` keep an effect from running on `onto`, if they do."""
    for state, (obstacle, template) in _DEPENDENCY_RULES.items():
        for dependency in dependencies:
            if dependency.state != state:
                continue
            other = shorten_id(dependency.task)
            if dependency.task in titles:
                other = f"{quote_title(titles[dependency.task])} ({other})"
            cause = template.format(other=other, onto=onto, foreign=FOREIGN_WRITER)
            if obstacle:
                return hold_effect(obstacle, cause, dependency.task)
            return EffectDecision("waiting", cause)
    return None


def _check_denial(facts: EffectFacts) -> EffectDecision | None:
    """Return that the effect is refused, if it is. No other obstacle matters then."""
    request = facts.request
    if not facts.needs_approval or request is None or request.is_approved is not False:
        return None
    reason = explain_missing_approval(facts.task, request, facts.warning)
    return EffectDecision("refused", format_reason(reason))


def _check_dependencies(facts: EffectFacts) -> EffectDecision | None:
    if facts.dependency_problem:
        return facts.dependency_problem
    if decision := explain_unmet_dependency(facts.dependencies, facts.onto, facts.titles):
        return decision
    if facts.is_target_stale:
        return EffectDecision(
            "failed",
            f"This effect was not started, because waggle could not fetch the latest {facts.onto} "
            "from its remote.",
        )
    return None


def _check_queue(facts: EffectFacts) -> EffectDecision | None:
    if facts.has_pending_revert:
        return EffectDecision(
            "waiting",
            f"This effect is waiting until a rejected change has been reverted on {facts.onto}, "
            "so that it does not run with that change.",
        )
    if facts.block is not None:
        return _explain_block(facts.block)
    if facts.is_stopped:
        return hold_effect(
            "stopped",
            "This effect's task was stopped, so the effect will not run until you let it continue.",
        )
    if facts.failure:
        return EffectDecision("failed", facts.failure)
    if facts.running_key:
        return EffectDecision(
            "waiting",
            f"This effect is waiting for its run for another task ({facts.running_key}) to end.",
        )
    return None


def _check_goal_tests(facts: EffectFacts) -> EffectDecision | None:
    """Hold the effect, and any request for it, unless its commit passes its goals' tests."""
    commit = facts.commit[:12]
    for guard in sorted(facts.goal_guards, key=lambda guard: guard.failure is None):
        goal = shorten_id(guard.question)
        if guard.failure is None:
            return EffectDecision(
                "waiting",
                f"This effect is waiting for `waggle work` to run the test of the goal {goal} on "
                f"commit {commit}, which the effect would use.",
            )
        cause = join_sentences(
            f"This effect would use commit {commit}, which fails the test of the goal {goal}.",
            explain_goal_failure(guard.failure),
            f"The effect can run once {facts.onto} passes that test.",
        )
        return hold_effect("goal_test", cause, guard.question)
    return None


def _explain_block(block: StartBlock) -> EffectDecision:
    if block.is_pause:
        return EffectDecision("waiting", block.reason)
    # Nobody asked for this delay, so `work` must not exit with 0.
    return EffectDecision("failed", f"This effect was not started. {block.reason}")


def _check_request(facts: EffectFacts, now_ms: int) -> EffectDecision:
    request = facts.request
    if request is None:
        return EffectDecision("waiting", action="request")
    if facts.needs_approval and (not request.is_approved or request.is_approved_unread):
        reason = explain_missing_approval(facts.task, request, facts.warning)
        return EffectDecision(request.unapproved_state, format_effect_reason(reason))
    if now_ms < request.due_ms:
        return EffectDecision(
            "waiting",
            "This device is waiting to let other devices run the effect first, as its setting "
            "`after` asks.",
            "delay",
        )
    inputs = _describe_inputs(facts.commit, [answer.candidate for answer in facts.answers])
    return EffectDecision("running", f"This effect is starting {inputs}.", "start")


def _describe_inputs(commit: str, answers: Sequence[str]) -> str:
    if not answers:
        return f"on commit {commit[:12]}"
    noun = "answer" if len(answers) == 1 else "answers"
    names = format_truncated_list([shorten_id(answer) for answer in answers], 3)
    return f"on commit {commit[:12]} with {noun} {names}"


def describe_denial(request: CommitRequest) -> str:
    """Return the sentence that says who has denied `request`."""
    return f"{request.denier} denied this effect, so it will not run."


def explain_missing_approval(task: str, request: CommitRequest, warning: Reason) -> Reason:
    """Return why `task` waits, whose `request` is undecided, refused or approved unread.

    The cause is empty if there is nothing to add to the state `needs approval`.
    """
    outcome = f"let it run {_describe_inputs(request.commit, request.answers)}"
    approve, deny = list_request_actions(request.id, outcome)
    actions = (approve, *warning.actions, deny)
    cause = ""
    if request.is_approved_unread:
        cause = (
            "The earlier approval does not count, because it was given with an older version of "
            "waggle, which does not show the text that the effect gets. Approve it again on an "
            "upgraded device."
        )
    elif request.is_approved is False:
        cause = describe_denial(request)
        approve = replace(approve, label="Approve after all", outcome=f"{outcome} after all")
        actions = (build_drop_action(task), approve)
        actions += warning.actions
    elif request.follows_refusal and not request.follows_approval:
        cause = (
            "An earlier request to run this effect was denied. That request no longer applies, so "
            "waggle is asking again."
        )
    elif request.follows_approval:
        cause = (
            "An earlier approval no longer applies. That happens when the same effect has since "
            "run for another task, or when what this one would act on has changed."
        )
    return Reason(join_sentences(cause, warning.cause), actions)


def format_effect_reason(reason: Reason) -> str:
    """Return `reason`, whose cause may be empty, as the text that follows an effect's state."""
    return format_reason(reason) if reason.cause else format_actions(reason.actions)
