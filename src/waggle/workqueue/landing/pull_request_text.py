"""The Markdown text for a pull request: what each candidate does, and the evidence for it.

Titles, prompts, test names and reasons are other people's and agents' text, so they are escaped.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from waggle.log.entry import format_writer
from waggle.ranking.verdicts import NAMES_MAX, format_verdict, iter_evidence_lines
from waggle.space import LocalSpace
from waggle.state.runs import list_run_usage
from waggle.state.tasks import find_task
from waggle.utils.markdown import escape_markdown
from waggle.utils.text import format_count, format_test_names, shorten_id
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.scheduling import leaderboard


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
    for candidate in candidates:
        paragraphs += _describe_candidate(space, queue.candidates[candidate])
    return "\n\n".join(paragraphs) + "\n"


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


def _describe_candidate(space: LocalSpace, candidate: QueuedCandidate) -> Iterator[str]:
    task = find_task(space.refresh_view(), candidate.task)
    yield f"## {escape_markdown(task.body.title)}"
    if task.body.prompt:
        yield "\n".join(f"> {escape_markdown(line)}" for line in task.body.prompt.splitlines())
    facts = list_candidate_facts(space, candidate)
    outcome = leaderboard.rank_candidates(space, task.id)
    if others := len(outcome.places) - 1:
        facts.append(f"{format_count(others, 'other candidate')}; {outcome.said}")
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
