"""The parts of a finding's presentation that the terminal, the web UI and pull requests share.

Nothing here is escaped, because each interface has its own way to do that.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from waggle.base.actions import UserAction, format_action
from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import (
    format_count,
    format_test_name,
    sanitize_line,
    shorten_id,
)
from waggle.core.log.format.device_labels import label_agent
from waggle.core.votes.findings import RankingFinding, RivalFailure


def format_agreement(finding: RankingFinding) -> str:
    """Return the agreement level and the size of the change, or "" if there is no level."""
    if finding.level is None:
        return ""
    return f"agreement: {finding.level} ({format_count(finding.source_lines, 'source line')})"


def group_failures_by_candidate(finding: RankingFinding) -> list[list[RivalFailure]]:
    """Return the failures of each candidate, in the order of `finding`. No group is empty."""
    # The line says all that is known about an existing test.
    failures = (failure for failure in finding.failures if failure.test_candidate)
    return list(group_by(failures, lambda failure: failure.candidate).values())


def format_failure(failure: RivalFailure) -> str:
    """Return who fails whose test, without the assertion."""
    return f"{failure.agent} fails {failure.test_author}'s test {format_test_name(failure.test)}"


def list_choices(finding: RankingFinding) -> dict[str, str]:
    """Return the agents that a person has to choose between, by candidate id."""
    if finding.kind != "disagree" or not finding.needs_person:
        return {}
    failing = {failure.candidate: failure.agent for failure in finding.failures}
    return failing | {failure.test_candidate: failure.test_author for failure in finding.failures}


def list_choice_actions(
    finding: RankingFinding, *, queued: bool, label: str = "Take {}"
) -> tuple[UserAction, ...]:
    """Return the action that makes each possible decision, in the queue or else in a race.

    `label` has a placeholder for the candidate.
    """
    command = "approve" if queued else "apply"
    actions = []
    for candidate, agent in list_choices(finding).items():
        name = shorten_id(candidate)
        text = label.format(f"{name} by {label_agent(sanitize_line(agent, 40))}")
        actions.append(UserAction(label=text, command=command, operands=(name,)))
    if finding.kind == "outdated_test" and finding.needs_person:
        name = shorten_id(finding.candidates[0])
        take = UserAction(label=label.format(name), command=command, operands=(name,))
        actions.append(replace(take, outcome="take the change anyway, if the test is outdated"))
        actions.append(replace(take, label="See the change", command="diff", is_reading=True))
    return tuple(actions)


def format_choices(finding: RankingFinding, *, queued: bool) -> Iterator[str]:
    """Yield a line for each of `list_choice_actions`."""
    actions = list_choice_actions(finding, queued=queued)
    yield from map(format_action, sorted(actions, key=lambda action: not action.is_reading))
