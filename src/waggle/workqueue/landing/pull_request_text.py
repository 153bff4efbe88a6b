"""The Markdown text for a pull request: what each candidate does, and the evidence for it.

Titles, prompts, test names and reasons are other people's and agents' text, so they are escaped.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from waggle.log.entry import format_writer
from waggle.ranking import finding_text
from waggle.ranking.findings import RankingFinding, RivalFailure
from waggle.ranking.verdicts import NAMES_MAX, NO_PROOF_REASON, Verdict, format_verdict_label
from waggle.space import LocalSpace
from waggle.state.runs import list_run_usage
from waggle.state.tasks import find_task
from waggle.utils.inert_markdown import format_code_span, render_inert_markdown
from waggle.utils.markdown import escape_markdown
from waggle.utils.text import format_count, format_test_name, format_test_names, shorten_id
from waggle.workqueue.integration.commit_message import clean_message
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.scheduling import leaderboard

FAILURES_SHOWN = 3
"""A table has at most this many candidates, and this many failing tests of each."""
NAMES_SHOWN = 10
CANDIDATES_SHOWN = 10
_VERDICT_SENTENCES = {
    "unverified": "**No test shows that it works**, because none fails without it",
    "no_code_change": "No test shows that it works",
    "needs_review": "**The tests cannot vouch for it**",
    "needs_input": "**The agent has an open question**",
    "failed": "**It failed waggle's checks**",
}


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
        paragraphs += [
            *describe_change(queue, queued, has_heading=True),
            *_quote_prompt(space, queued),
            *describe_evidence(queued, finding),
            f"Details:\n\n{format_fact_list(list_candidate_facts(space, queue, queued, finding))}",
        ]
    return "\n\n".join(paragraphs) + "\n"


def _quote_prompt(space: LocalSpace, candidate: QueuedCandidate) -> list[str]:
    lines = (find_task(space.refresh_view(), candidate.task).body.prompt or "").splitlines()
    return ["\n".join(f"> {escape_markdown(line)}" for line in lines)] if lines else []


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
    """Yield the reviewer's reason, and a table of the assertions side by side."""
    if finding.review_reason:
        yield f"The reviewing agent's reason: {escape_markdown(finding.review_reason)}"
    if groups := finding_text.group_failures_by_candidate(finding)[:FAILURES_SHOWN]:
        rows = (
            [escape_markdown(f"{first.agent}'s solution") for first, *_ in groups],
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


def describe_change(
    queue: QueueState, candidate: QueuedCandidate, *, has_heading: bool
) -> Iterator[str]:
    """Yield the subject of the agent's commit message as a heading, if wanted, and its body."""
    subject, body = split_message(queue, candidate)
    yield from [f"## {escape_markdown(subject)}"] if has_heading else ()
    yield from filter(None, [render_inert_markdown(body)])


def split_message(queue: QueueState, candidate: QueuedCandidate) -> tuple[str, str]:
    """Return the subject and the body of the agent's commit message, or else the task's title."""
    subject, _, body = clean_message(candidate.message).partition("\n")
    return subject or queue.tasks[candidate.task].title, body


def describe_evidence(candidate: QueuedCandidate, finding: RankingFinding) -> Iterator[str]:
    """Yield what the tests and other agents show about `candidate`, for any reader."""
    verdict = candidate.verdict
    lines = [*_describe_verdict(verdict)] if verdict else ["No test result is recorded for it."]
    if candidate.approved:
        lines.append("The person who runs waggle has approved it.")
    if finding.kind != "none":
        lines.append(f"Several agents tried this task. {escape_markdown(finding.line)}.")
    else:
        lines.append("No other agent's solution confirms it.")
    yield "\n".join(f"- {line}" for line in lines)
    yield from describe_finding(finding)


def _describe_verdict(verdict: Verdict) -> Iterator[str]:
    commands = " and ".join(map(format_code_span, verdict.commands))
    if commands and not verdict.is_untested:
        is_clean = verdict.kind in {"verified", "unverified", "no_code_change"}
        yield f"waggle ran {commands}{' and found no new failure' if is_clean else ''}."
    if verdict.proving_tests:
        outcome = "Does not build" if verdict.proves_only_build else "Fails"
        tests = _format_names(verdict.proving_tests)
        yield f"{outcome} without this change, and passes with it: {tests}."
    if verdict.kind != "verified":
        # The reason of an unverified change may only repeat what the sentence says.
        reason = verdict.reason.removeprefix(NO_PROOF_REASON).lstrip("; ")
        yield _VERDICT_SENTENCES[verdict.kind] + (
            f": {escape_markdown(reason)}." if reason else "."
        )
    for sentence, names in (
        ("Tests that fail with this change", verdict.failing_tests),
        ("Existing tests whose expectations it changes", verdict.changed_expectations),
        ("Tests that fail with and without it", verdict.already_failing),
        ("Tests that failed once and then passed", verdict.flaky_tests),
        ("It edits existing test files", verdict.edited_tests),
        ("It adds dependencies", verdict.added_packages),
        ("It adds files that may be leftovers", verdict.stray_files),
    ):
        yield from [f"{sentence}: {_format_names(names)}."] if names else ()
    for caveat in verdict.caveats:
        plain = re.sub("canar(ies|y tests)", "waggle's deliberately failing tests", caveat)
        yield render_inert_markdown(f"Limit of these tests: {' '.join(plain.split())}.")


def _format_names(names: Sequence[str]) -> str:
    spans = [format_code_span(format_test_name(name)) for name in names[:NAMES_SHOWN]]
    return ", ".join(spans) + (" and more" if len(names) > NAMES_SHOWN else "")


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


def list_candidate_facts(
    space: LocalSpace, queue: QueueState, candidate: QueuedCandidate, finding: RankingFinding
) -> list[str]:
    """Return the ids, the verdicts and the cost, which matter to waggle's users, unescaped."""
    others = [item for item in queue.candidates.values() if item.task == candidate.task]
    others.sort(key=lambda item: (item.id != candidate.id, -item.at))
    facts = [
        f"task {shorten_id(candidate.task)}: {queue.tasks[candidate.task].title}",
        *(_summarize_candidate(space, item) for item in others[:CANDIDATES_SHOWN]),
        f"and {len(others) - CANDIDATES_SHOWN} more" if len(others) > CANDIDATES_SHOWN else "",
        finding.line if finding.kind == "none" and len(others) > 1 else "",
        finding_text.format_agreement(finding),
        f"tested on top of commit {candidate.base[:12]}",
        describe_task_cost(space, candidate.task),
    ]
    return [*filter(None, facts)]


def _summarize_candidate(space: LocalSpace, candidate: QueuedCandidate) -> str:
    verdict = candidate.verdict
    notes = (
        format_verdict_label(verdict) if verdict else "no verdict",
        f"approved by {verdict.approved_by}" if verdict and verdict.approved_by else "",
        "replaced by a revision" if candidate.is_superseded else "",
        "rejected" if candidate.rejected else "",
        "still awaiting review" if candidate.awaits_review else "",
    )
    author = format_writer(candidate.author, space.replica)
    return f"candidate {shorten_id(candidate.id)} by {author}: {', '.join(filter(None, notes))}"
