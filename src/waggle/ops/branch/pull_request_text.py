"""The Markdown text for a pull request: what each candidate does, and the evidence for it.

Titles, prompts, test names and reasons are other people's and agents' text, so they are escaped.
"""

from __future__ import annotations

import html
import re
from collections.abc import Iterator, Sequence

from waggle.base.words import counted, few, printable, short
from waggle.choice.verdicts import NAMES_MAX, format_verdict, list_evidence
from waggle.log.entry import called
from waggle.ops.call import Call
from waggle.ops.choice import ranking
from waggle.work.model import TaskResult, Work

_MARKDOWN_SYNTAX = re.compile(r"[\\`*\[\]~|$]|(?<![^\W_])_|_(?![^\W_])|#(?!\d)")
"""Underscores within a word and references such as #12 have no effect on the layout."""


def build_pull_request_text(
    call: Call, work: Work, candidates: Sequence[str], reverted: Sequence[str], test_summary: str
) -> str:
    """Return the text for a branch that adds `candidates` and reverts the ones in `reverted`."""
    paragraphs = [escape_markdown(test_summary)]
    for candidate in reverted:
        task = work.tasks.get(work.results[candidate].task)
        title = escape_markdown(task.title if task else "")
        paragraphs.append(f"## Revert {short(candidate)}: {title}")
    for candidate in candidates:
        paragraphs += _describe_candidate(call, work.results[candidate])
    return "\n\n".join(paragraphs) + "\n"


def summarize_tests(already_failing: Sequence[str], *, tested: bool) -> str:
    """Return one sentence about the tests of a tree that was accepted for landing."""
    if not tested:
        return "No tests were run because the project has no test command."
    if already_failing:
        return f"No new test failures. Already failing: {few(already_failing, NAMES_MAX)}."
    return "All tests pass."


def escape_markdown(text: str) -> str:
    """Return `text` as one line without live HTML, images, link labels or mentions."""
    line = html.escape(printable(text, len(text) + 1), quote=False)
    return re.sub(r"(?<!\w)@(?=\w)", "@&#8203;", _MARKDOWN_SYNTAX.sub(r"\\\g<0>", line))


def _describe_candidate(call: Call, candidate: TaskResult) -> Iterator[str]:
    task = call.task(candidate.task)
    yield f"## {escape_markdown(task.body.title)}"
    if task.body.prompt:
        yield "\n".join(f"> {escape_markdown(line)}" for line in task.body.prompt.splitlines())
    facts = ["verdict: none recorded"]
    if candidate.verdict is not None:
        facts = [f"verdict: {format_verdict(candidate.verdict)}", *list_evidence(candidate.verdict)]
    if candidate.approved or candidate.rejected:
        facts.append(f"{'approved' if candidate.approved else 'rejected'} by the operator")
    elif candidate.awaits_review:
        facts.append("still waits for review")
    facts.append(
        f"candidate {short(candidate.id)} by {called(candidate.author, call.space.replica)}"
    )
    outcome = ranking.outcome_of(call.space, task.id)
    if others := len(outcome.places) - 1:
        facts.append(f"{counted(others, 'other candidate')}; {outcome.said}")
    yield "\n".join(f"- {escape_markdown(fact)}" for fact in facts)
