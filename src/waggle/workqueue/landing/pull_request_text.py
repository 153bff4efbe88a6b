"""The Markdown text for a pull request: what each candidate does, and the evidence for it.

Titles, prompts, test names and reasons are other people's and agents' text, so they are escaped.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from waggle.log.entry import format_writer
from waggle.ranking import finding_text
from waggle.ranking.findings import RankingFinding, RivalFailure
from waggle.ranking.verdicts import NAMES_MAX, format_verdict, iter_evidence_lines
from waggle.space import LocalSpace
from waggle.state.runs import list_run_usage
from waggle.state.tasks import find_task
from waggle.utils.markdown import escape_markdown
from waggle.utils.text import format_count, format_test_names, shorten_id
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.scheduling import leaderboard

FAILURES_SHOWN = 3
"""A table has at most this many candidates, and this many failing tests of each."""


def build_pull_request_text(
    space: LocalSpace,
    queue: QueueState,
    candidates: Sequence[str],
    reverted: Sequence[str],
    test_summary: str,
) -> str:
    """Return the text for a branch that adds `candidates` and reverts the ones in `reverted`."""
    paragraphs = [escape_markdown(test_summary)]
    for candidate in reverted:
        task = queue.tasks.get(queue.candidates[candidate].task)
        title = escape_markdown(task.title if task else "")
        paragraphs.append(f"## Revert {shorten_id(candidate)}: {title}")
    for queued, finding in load_findings_by_risk(space, queue, candidates):
        paragraphs += _describe_candidate(space, queued, finding)
    return "\n\n".join(paragraphs) + "\n"


def load_findings_by_risk(
    space: LocalSpace, queue: QueueState, candidates: Iterable[str]
) -> list[tuple[QueuedCandidate, RankingFinding]]:
    """Return `candidates` with the findings of their tasks, the riskiest first."""
    pairs = [
        (item, queue.findings.get(item.task) or leaderboard.load_finding(space, item.task, item.id))
        for item in map(queue.candidates.__getitem__, candidates)
    ]
    return sorted(pairs, key=lambda pair: pair[1].sort_key)


def describe_finding(finding: RankingFinding) -> Iterator[str]:
    """Yield paragraphs with the line, the level and a table of the assertions side by side."""
    reason = finding.review_reason and f"the reviewer's reason: {finding.review_reason}"
    lines = (finding.line, finding_text.format_agreement(finding), reason)
    yield from (escape_markdown(line) for line in lines if line)
    if groups := finding_text.group_failures_by_candidate(finding)[:FAILURES_SHOWN]:
        rows = (
            [
                escape_markdown(f"{shorten_id(first.candidate)} by {first.agent}")
                for first, *_ in groups
            ],
            ["---" for _ in groups],
            ["<br><br>".join(map(_format_failure, group[:FAILURES_SHOWN])) for group in groups],
        )
        yield "\n".join(f"| {' | '.join(cells)} |" for cells in rows)


def _format_failure(failure: RivalFailure) -> str:
    # A forge would join a closing keyword to a reference on the next line, so this is one line.
    assertion = " ".join(failure.assertion.split())
    return escape_markdown(
        ": ".join(filter(None, (finding_text.format_failure(failure), assertion)))
    )


def summarize_tests(already_failing: Sequence[str], *, tested: bool) -> str:
    """Return one sentence about the tests of a tree that was accepted for landing."""
    if not tested:
        return "No tests were run because the project has no test command."
    if already_failing:
        return (
            "No new test failures. Already failing: "
            f"{format_test_names(already_failing, NAMES_MAX)}."
        )
    return "All tests pass."


def _describe_candidate(
    space: LocalSpace, candidate: QueuedCandidate, finding: RankingFinding
) -> Iterator[str]:
    task = find_task(space.refresh_view(), candidate.task)
    yield f"## {escape_markdown(task.body.title)}"
    if task.body.prompt:
        yield "\n".join(f"> {escape_markdown(line)}" for line in task.body.prompt.splitlines())
    yield from describe_finding(finding)
    facts = list_candidate_facts(space, candidate)
    outcome = leaderboard.rank_candidates(space, task.id)
    if others := len(outcome.places) - 1:
        reason = "" if finding.line else f"; {outcome.said}"
        facts.append(f"{format_count(others, 'other candidate')}{reason}")
    yield format_fact_list(facts)


def format_fact_list(facts: Iterable[str]) -> str:
    """Return `facts` as a Markdown list, escaped."""
    return "\n".join(f"- {escape_markdown(fact)}" for fact in facts)


def describe_task_cost(space: LocalSpace, task: str) -> str:
    """Return what all runs on `task` have cost, as far as their clients reported it."""
    usages = list_run_usage(space.refresh_view(), task=task)
    costs = [usage.cost_microusd for usage in usages if usage.cost_microusd is not None]
    if not costs:
        return "cost: not reported"
    cost = f"cost: ${sum(costs) / 1_000_000:,.2f} for {format_count(len(costs), 'run')}"
    unpriced = len(usages) - len(costs)
    return f"{cost}, and {unpriced} more without a reported cost" if unpriced else cost


def list_candidate_facts(space: LocalSpace, candidate: QueuedCandidate) -> list[str]:
    """Return the verdict, evidence and author of `candidate` as lines of unescaped text."""
    facts = ["verdict: none recorded"]
    if candidate.verdict is not None:
        facts = [
            f"verdict: {format_verdict(candidate.verdict)}",
            *iter_evidence_lines(candidate.verdict),
        ]
    if candidate.approved or candidate.rejected:
        facts.append(f"{'approved' if candidate.approved else 'rejected'} by the operator")
    elif candidate.awaits_review:
        facts.append("still awaiting review")
    author = format_writer(candidate.author, space.replica)
    return [*facts, f"candidate {shorten_id(candidate.id)} by {author}"]
