"""The decisions that do not count on this device, because it does not trust their operators."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from msgspec import Struct

from waggle.base.actions import Reason, UserAction, format_reason
from waggle.base.utils.grouping import group_by
from waggle.base.utils.ids import DEFAULT_SPACE
from waggle.base.utils.text import format_count, shorten_id
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import trust
from waggle.core.log.view.delegation import read_delegations
from waggle.core.log.view.statement_log import IgnoredDecision, list_ignored_statements
from waggle.core.state.replicas import is_distrusted
from waggle.core.state.task_lists import add_twins
from waggle.core.votes import rulings
from waggle.core.votes.rulings import SignedRuling

DECISIONS_SHOWN_MAX = 3
OPERATORS_SHOWN_MAX = 5
_OPERATOR_CONSEQUENCE = "so that its approvals and other decisions count"


class IgnoredOperator(Struct, frozen=True):
    """An operator with ignored decisions."""

    device: str
    reason: Reason
    """Names the newest of those decisions, and how to make them count."""
    latest_ms: int


def describe_ignored_decisions(
    space: LocalSpace, subjects: Collection[str] | None = None
) -> tuple[str, ...]:
    """Return a sentence for each operator whose decisions are ignored, with the remedy.

    `subjects` limits this to some tasks or requests. The view of `space` must be up to date.
    """
    operators = _group_by_operator(space, _list_ignored_decisions(space, subjects))
    sentences = [format_reason(item.reason) for item in operators[:OPERATORS_SHOWN_MAX]]
    if omitted := len(operators) - len(sentences):
        sentences.append(
            f"This device also ignores the decisions of {format_count(omitted, 'more operator')}."
        )
    return tuple(sentences)


def summarize_ignored_decisions(space: LocalSpace, subject: str) -> str:
    """Return what the people of trusted devices have decided on a task or request in vain."""
    view = space.read_snapshot()
    decisions = [
        item for item in _list_ignored_decisions(space, [subject]) if view.trusts(item.replica)
    ]
    operators = _group_by_operator(space, decisions)[:OPERATORS_SHOWN_MAX]
    return " ".join(operator.reason.cause for operator in operators)


def list_missed_operators(space: LocalSpace, questions: Collection[str]) -> list[IgnoredOperator]:
    """Return the operators whose ignored decisions the user probably expects to count.

    They were passed on, or have answered one of the `questions` that wait for a person.
    """
    delegations = read_delegations(space.refresh_view(), frozenset(space.config.operators))
    keys = {grant.key for grant in delegations.passed_on.values() if grant.is_active}
    if questions:
        keys.update(item.operator for item in _list_ignored_decisions(space, questions))
    if not keys:
        return []
    decisions = _list_ignored_decisions(space, None)
    return _group_by_operator(space, [item for item in decisions if item.operator in keys])


def list_trust_actions(device: str) -> tuple[UserAction, UserAction]:
    """Return the actions that trust `device` with its operator, and without."""
    name = device[:12]
    own = UserAction(
        label=f"If {name} is yours, trust it, {_OPERATOR_CONSEQUENCE}",
        command="members trust",
        operands=(name,),
        options=(("operator", ""), ("reason", "mine")),
        outcome=(
            f"trust {name} fully, including its approvals and other decisions, if it is your own "
            "device"
        ),
    )
    colleague = UserAction(
        label=f"If {name} is a colleague's, trust only its tasks, changes and test results",
        command="members trust",
        operands=(name,),
        options=(("reason", "colleague"),),
        outcome=(
            f"trust only the tasks, changes and test results of {name}, if it is a colleague's "
            "device"
        ),
    )
    return own, colleague


def _list_ignored_decisions(
    space: LocalSpace, subjects: Collection[str] | None
) -> list[IgnoredDecision]:
    decisions = list_ignored_statements(space.view.db, space.replica, subjects)
    if not rulings.has_ignored_rulings(space.view.db):  # `decide` gets here for every step
        return decisions
    db = space.refresh_view()  # this hides from an agent in a race what it may not see
    unread = rulings.list_tasks_with_ignored_rulings(db) if subjects is None else set(subjects)
    while unread:
        # All tasks of a step have one decision.
        tasks = add_twins(db, [unread.pop()])
        unread -= tasks
        for ruling in rulings.list_ignored_rulings(db, tasks):
            summary = _summarize_ruling(ruling)
            decisions.append(IgnoredDecision(ruling.made, ruling.replica, ruling.operator, summary))
    return decisions


def _summarize_ruling(ruling: SignedRuling) -> str:
    if ruling.candidate is None:
        return f"rejected every candidate of task {shorten_id(ruling.task)}"
    verb = "rejected" if ruling.rejects else "approved"
    return f"{verb} {shorten_id(ruling.candidate)} for task {shorten_id(ruling.task)}"


def _group_by_operator(
    space: LocalSpace, decisions: Iterable[IgnoredDecision]
) -> list[IgnoredOperator]:
    # Nobody must be advised to trust a device again that was distrusted on purpose.
    wanted = [item for item in decisions if not is_distrusted(space, item.replica)]
    newest_first = sorted(wanted, key=lambda item: (item.made, item.summary), reverse=True)
    groups = group_by(newest_first, lambda item: item.operator).values()
    return [describe_operator(group, _build_trust_action(space, group[0])) for group in groups]


def describe_operator(decisions: Sequence[IgnoredDecision], remedy: UserAction) -> IgnoredOperator:
    """Return the operator who has made the ignored `decisions`, of which the newest is first."""
    latest = decisions[0]
    summaries = ", ".join(item.summary for item in decisions[:DECISIONS_SHOWN_MAX])
    if omitted := len(decisions[DECISIONS_SHOWN_MAX:]):
        summaries += f" and made {format_count(omitted, 'other decision')}"
    cause = (
        f"This device ignores the decisions of a person on device {format_device(latest.replica)}, "
        "because it does not trust that person as an operator (someone who may approve and reject "
        f"work). That person {summaries}."
    )
    reason = Reason(cause, (remedy,))
    return IgnoredOperator(latest.replica, reason, latest.made)


def _build_trust_action(space: LocalSpace, decision: IgnoredDecision) -> UserAction:
    # The command trusts the first key that has signed in that log, and no other.
    if trust.get_device_operator_key(space.view.db, decision.replica) != decision.operator:
        step = f'add "{decision.operator}" to `operators` in .git/waggle/config.toml'
        return UserAction(label=f"If that is you, {step}")
    return build_operator_trust_action(decision, space.name)


def build_operator_trust_action(decision: IgnoredDecision, space_name: str) -> UserAction:
    """Return the action that trusts the device of `decision`, together with its operator."""
    options = [("operator", "")]
    if space_name != DEFAULT_SPACE:  # trust holds only within a space
        options.append(("space", space_name))
    return UserAction(
        label=f"If that is you, trust {decision.replica[:12]}, {_OPERATOR_CONSEQUENCE}",
        command="members trust",
        operands=(decision.replica,),
        options=tuple(options),
        outcome="make those decisions count, if that person is you",
    )
