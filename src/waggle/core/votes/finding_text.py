"""The parts of a finding's presentation that the terminal, the web UI and pull requests share.

Nothing here is escaped, because each interface has its own way to do that.
"""

from __future__ import annotations

from collections.abc import Iterator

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


def format_choices(finding: RankingFinding, *, queued: bool) -> Iterator[str]:
    """Yield the command that makes each possible decision, in the queue or else in a race."""
    command = "approve" if queued else "apply"
    for candidate, agent in list_choices(finding).items():
        author = label_agent(sanitize_line(agent, 40))
        name = shorten_id(candidate)
        yield f"if {name} by {author} is right: `waggle {command} {name}`"
    if finding.kind == "outdated_test" and finding.needs_person:
        name = shorten_id(finding.candidates[0])
        steps = f"`waggle diff {name}`, then `waggle {command} {name}`"
        yield f"if the test is outdated, take {name}: {steps}"
