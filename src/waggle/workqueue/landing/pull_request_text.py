"""The Markdown text for a pull request: what to check in each change, and then the evidence.

Titles, prompts, test names and reports are other people's and agents' text, so they are escaped.
A hash of the briefing and the evidence is stored in each pull request. If their wording changes,
devices with different versions rewrite the description in turn.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from textwrap import indent

from msgspec import Struct

from waggle.agents.records.costs import describe_spending
from waggle.base.utils.inert_markdown import format_code_span, quote_as_text, render_inert_markdown
from waggle.base.utils.markdown import escape_markdown
from waggle.base.utils.text import (
    end_sentence,
    format_test_names,
    join_sentences,
    shorten_id,
    shorten_test_name,
    truncate_at_word,
)
from waggle.core.log.format.entry import format_writer
from waggle.core.log.space import LocalSpace
from waggle.core.state.prompts import remove_notes_separator
from waggle.core.state.tasks import find_task
from waggle.core.votes import finding_text
from waggle.core.votes.briefing_text import format_line_counts, list_follow_ups, sort_riskiest_first
from waggle.core.votes.briefings import Briefing
from waggle.core.votes.candidate_entries import REPORT_CHARS_MAX
from waggle.core.votes.doubts import Doubt, describe_doubt
from waggle.core.votes.findings import RankingFinding, RivalFailure
from waggle.core.votes.skipped_tests import (
    SkippedFile,
    SkippedTests,
    describe_skipped_tests,
    format_skipped_count,
)
from waggle.core.votes.stored_reasons import explain_reason
from waggle.core.votes.verdicts import (
    NAMES_MAX,
    NO_PROOF_REASON,
    OPENED_BY_TASK,
    Verdict,
    format_verdict_label,
)
from waggle.core.votes.warning_list import list_warnings, read_flags
from waggle.core.winners import leaderboard
from waggle.workqueue.integration.commit_message import clean_message
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.scheduling.queue_findings import load_finding

FAILURES_SHOWN = 3
"""A table has at most this many candidates, and this many failing tests of each."""
NAMES_SHOWN = 10
TEST_NAME_CHARS_MAX = 160
DESCRIPTION_CHARS_MAX = 45_000
"""GitHub refuses more than 65,536 characters, and markers and people's edits need room too."""
QUOTE_CHARS_STEPS = (REPORT_CHARS_MAX, 1500, 500)
"""Quotations are shortened to each of these lengths before a change is left out."""
_CUT_NOTICE = "The rest does not fit here. `waggle next` lists every change."
CANDIDATES_SHOWN = 10
_VERDICT_SENTENCES = {
    "unverified": "**No test shows that it works**, because none fails without it",
    "no_code_change": "No test shows that it works",
    "needs_review": "**The tests cannot vouch for it**",
    "needs_input": "**The agent needs input**",
    "failed": "**It failed waggle's checks**",
}


class DescribedChange(Struct, frozen=True):
    """A candidate in a pull request, with what is known about it."""

    candidate: QueuedCandidate
    finding: RankingFinding
    briefing: Briefing
    flags: Sequence[str] = ()
    merge_doubts: Sequence[Doubt] = ()
    """The doubts about it that its verdict does not have."""


def build_pull_request_text(
    space: LocalSpace,
    queue: QueueState,
    candidates: Sequence[str],
    reverted: Sequence[str],
    test_summary: str,
    doubts: Mapping[str, Sequence[Doubt]],
) -> str:
    """Return the text for a branch that adds `candidates` and reverts the ones in `reverted`."""
    changes = load_changes_by_risk(space, queue, candidates, doubts)
    paragraphs = [*describe_changes(space, queue, changes, is_printed=True)]
    # Above the list of changes, a revert's heading would seem to apply to all of them.
    for candidate in reverted:
        task = queue.tasks.get(queue.candidates[candidate].task)
        title = escape_markdown(task.title if task else "")
        paragraphs.append(f"## Revert {shorten_id(candidate)}: {title}")
    paragraphs += ["## The whole branch", escape_markdown(test_summary)]
    return "\n\n".join(paragraphs) + "\n"


def load_changes_by_risk(
    space: LocalSpace,
    queue: QueueState,
    candidates: Iterable[str],
    doubts: Mapping[str, Sequence[Doubt]],
) -> list[DescribedChange]:
    """Return `candidates` with their findings and briefings, the riskiest first."""
    return sort_riskiest_first(
        DescribedChange(
            item,
            queue.findings.get(item.task) or load_finding(space, item.task, item.id),
            leaderboard.load_briefing(space, item.id),
            read_flags(space.read_snapshot(), item.id),
            [
                doubt
                for doubt in doubts.get(item.id, ())
                if not (item.verdict and doubt in item.verdict.doubts)
            ],
        )
        for item in map(queue.candidates.__getitem__, candidates)
    )


def describe_changes(
    space: LocalSpace,
    queue: QueueState,
    changes: Sequence[DescribedChange],
    *,
    is_printed: bool = False,
) -> list[str]:
    """Return the parts of the description of `changes`, as far as they fit.

    A text that `is_printed` for the person to paste has no title or issue, so it quotes the tasks.
    """
    is_batch = len(changes) > 1
    overview = _take_fitting(_list_overview(queue, changes), DESCRIPTION_CHARS_MAX // 2)

    def iter_parts(chars_max: int) -> Iterator[str]:
        if is_batch:
            yield "\n\n".join(overview)
        # A printed text ends with the whole branch's tests, and names the skipped files there.
        named = None if is_printed else set[SkippedFile]()
        for change in changes:
            candidate, finding = change.candidate, change.finding
            subject, body = split_message(queue, candidate)
            lead = [f"## {escape_markdown(subject)}"] if is_batch or is_printed else []
            lead += describe_briefing(change, chars_max)
            if is_printed:
                prompt = find_task(space.refresh_view(), candidate.task).body.prompt
                lead += _quote("The task", remove_notes_separator(prompt), chars_max)
            else:
                lead += _explain_draft(candidate, finding)
            yield "\n\n".join(lead)
            if message := render_inert_markdown(body):
                yield f"**The authoring agent's commit message:**\n\n{message}"
            heading = "### How it was tested" if is_batch or is_printed else "## How it was tested"
            yield "\n\n".join([heading, *describe_evidence(candidate, finding, named)])
            facts = format_fact_list(list_candidate_facts(space, queue, candidate, finding))
            if is_printed:
                yield f"Details:\n\n{facts}"
            else:
                yield f"<details><summary>Ids and cost</summary>\n\n{facts}\n\n</details>"

    for chars_max in QUOTE_CHARS_STEPS:
        parts = _take_fitting(iter_parts(chars_max), DESCRIPTION_CHARS_MAX)
        if _CUT_NOTICE not in parts:
            break
    return parts


def _take_fitting(parts: Iterable[str], chars_max: int) -> list[str]:
    """Return the first `parts` that fit into `chars_max`, with a notice if there are more."""
    taken: list[str] = []
    for part in parts:
        chars_max -= len(part)
        if chars_max < 0:
            return [*taken, _CUT_NOTICE]
        taken.append(part)
    return taken


def _list_overview(queue: QueueState, changes: Sequence[DescribedChange]) -> Iterator[str]:
    yield f"{len(changes)} changes, riskiest first. Grades and quotations are AI agents' own words."
    for change in changes:
        subject, _ = split_message(queue, change.candidate)
        row = f"- {_format_grade(change.briefing)} · {escape_markdown(subject)}"
        review = change.briefing.review
        asked = {
            "Check": review.check if review else "",
            "Decide": change.finding.question,
            "Defect": change.finding.own_defect,
        }
        if text := "\n".join(f"{label}: {words}" for label, words in asked.items() if words):
            row += "\n" + indent(quote_as_text(text), "  ")
        yield row


def _format_grade(briefing: Briefing) -> str:
    return f"**Risk: {briefing.risk or 'not graded'}**"


def describe_briefing(change: DescribedChange, chars_max: int = REPORT_CHARS_MAX) -> Iterator[str]:
    """Yield the grade and the approvals, and up to `chars_max` of each text that agents wrote."""
    briefing, review = change.briefing, change.briefing.review
    grade = _format_grade(briefing) + (", says the reviewing agent" if briefing.risk else "")
    size = format_line_counts(briefing).replace(" ", "\N{NO-BREAK SPACE}")
    yield f"{grade} · {size}" if size else grade
    yield escape_markdown(" ".join(_list_approvals(change)))
    # The verdict's own warnings are part of the evidence.
    for warning in list_warnings(None, change.flags, change.merge_doubts):
        yield f"**Warning:** {escape_markdown(warning)}"
    follow_ups = "\n".join(f"- {text} ({who})" for text, who in list_follow_ups(briefing))
    for label, text in (
        ("The reviewing agent asks you to check", review.check if review else ""),
        ("The reviewing agent asks you to decide", change.finding.question),
        ("The authoring agent's report", briefing.report),
        ("The reviewing agent's reason", review.reason if review else ""),
        ("Follow-ups that the agents suggest", follow_ups),
    ):
        yield from _quote(label, text, chars_max)


def _list_approvals(change: DescribedChange) -> Iterator[str]:
    verdict, review = change.candidate.verdict, change.briefing.review
    if review and review.decision != "graded":
        yield f"A model ({review.reviewer}) {review.decision} it."
    elif verdict and verdict.approved_by not in {"", OPENED_BY_TASK}:
        yield f"A model ({verdict.approved_by}) approved it."
    elif change.candidate.is_review_owed:
        yield "The reviewing agent has not seen it."
    if change.candidate.published_change:
        yield (
            "People have pushed commits since, which the description, the size and the review do "
            "not cover."
        )
    if change.candidate.approved:
        yield "The person who runs waggle has approved it."
    else:
        yield "No person has approved it in waggle."


def _quote(label: str, text: str, chars_max: int = REPORT_CHARS_MAX) -> Iterator[str]:
    if text.strip():
        note = " (shortened)" if len(text) > chars_max else ""
        yield f"**{label}{note}:**\n\n{quote_as_text(truncate_at_word(text, chars_max))}"


def _explain_draft(candidate: QueuedCandidate, finding: RankingFinding) -> Iterator[str]:
    if candidate.awaits_review:
        yield (
            "This is a draft because it needs review. "
            f"{end_sentence(escape_markdown(explain_reason(candidate.review)))} If the change is "
            "right, mark this pull request as ready, or run `waggle approve "
            f"{shorten_id(candidate.id)}`."
        )
    for rival, agent in finding_text.list_choices(finding).items():
        if rival != candidate.id:
            yield (
                f"To take {escape_markdown(agent)}'s solution instead, "
                f"run `waggle approve {shorten_id(rival)}`."
            )


def describe_finding(finding: RankingFinding) -> Iterator[str]:
    """Yield the reviewer's comparison, and a table of the assertions side by side."""
    yield from _quote("The reviewing agent's comparison", finding.review_reason)
    yield from _quote(
        "A defect that the reviewing agent saw when it compared the solutions",
        finding.defect,
    )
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


def summarize_tests(
    already_failing: Sequence[str],
    skipped: SkippedTests | None,
    missing_ci_steps: Doubt | None = None,
    *,
    tested: bool,
) -> str:
    """Say how the tests did on a tree that was accepted for landing, and which were `skipped`."""
    if not tested:
        return "No tests were run because the project has no test command."
    if already_failing:
        names = format_test_names(already_failing, NAMES_MAX)
        summary = (
            "The changes break no test. These tests fail, but also failed without the changes: "
            f"{names}."
        )
    elif skipped or missing_ci_steps:
        summary = "The tests that ran pass."
    else:
        summary = "All tests pass."
    if skipped:
        summary = join_sentences(summary, describe_skipped_tests(skipped))
    if missing_ci_steps:
        summary = join_sentences(summary, describe_doubt(missing_ci_steps))
    return summary


def split_message(queue: QueueState, candidate: QueuedCandidate) -> tuple[str, str]:
    """Return the subject and the body of the agent's commit message, or else the task's title."""
    subject, _, body = clean_message(candidate.message).partition("\n")
    return subject or queue.tasks[candidate.task].title, body


def describe_evidence(
    candidate: QueuedCandidate, finding: RankingFinding, named: set[SkippedFile] | None
) -> Iterator[str]:
    """Yield what the tests and other agents show about `candidate`, for any reader.

    `named` collects the wholly skipped files that the text has named, so that it does not repeat
    them for each change. With None, skipped tests are only counted.
    """
    verdict = candidate.verdict
    lines = [*_describe_verdict(verdict)] if verdict else ["No test result is recorded for it."]
    if skipped := verdict.skipped_tests if verdict else None:
        text = format_skipped_count(skipped)
        if named is not None and not named.issuperset(skipped.files):
            text = describe_skipped_tests(skipped)
            named.update(skipped.files)
        lines.append(end_sentence(escape_markdown(text)))
    if finding.kind != "none":
        lines.append(
            f"Several agents tried this task. {end_sentence(escape_markdown(finding.line))}"
        )
    else:
        lines.append("No other agent's solution confirms it.")
    yield "\n".join(f"- {line}" for line in lines)
    yield from describe_finding(finding)


def _explain_verdict_reason(verdict: Verdict) -> str:
    """Return the reason of `verdict` in Markdown, or "" if it only repeats the verdict."""
    if verdict.reason.startswith(NO_PROOF_REASON):
        detail = verdict.reason.removeprefix(NO_PROOF_REASON).lstrip("; ")
        return f"Note that {escape_markdown(detail)}" if detail else ""
    explanation = explain_reason(verdict.reason)
    if verdict.kind == "needs_input" or explanation == verdict.reason:
        return f"Reason: {escape_markdown(verdict.reason)}" if verdict.reason else ""
    return escape_markdown(explanation)


def _describe_verdict(verdict: Verdict) -> Iterator[str]:
    commands = " and ".join(map(format_code_span, verdict.commands))
    if commands and not verdict.is_untested:
        is_clean = verdict.kind in {"verified", "unverified", "no_code_change"}
        yield f"waggle ran {commands}{' and found no new failure' if is_clean else ''}."
    if verdict.proving_tests:
        outcome = "Does not build" if verdict.proves_only_build else "Fails"
        tests = _format_names(verdict.proving_tests)
        yield f"{outcome} without this change, and passes with it:{tests}"
    if verdict.kind != "verified":
        yield join_sentences(_VERDICT_SENTENCES[verdict.kind], _explain_verdict_reason(verdict))
    for sentence, names in (
        ("Tests that fail with this change", verdict.failing_tests),
        ("Existing tests whose expectations it changes", verdict.changed_expectations),
        ("Tests that fail with and without it", verdict.already_failing),
        ("Tests that failed once and then passed", verdict.flaky_tests),
        ("It edits existing test files", verdict.rewritten_tests),
        ("It adds dependencies", verdict.added_packages),
        ("It adds files that may be leftovers", verdict.stray_files),
    ):
        yield from [f"{sentence}:{_format_names(names)}"] if names else ()
    for caveat in verdict.caveats:
        plain = re.sub("canar(ies|y tests)", "waggle's deliberately failing tests", caveat)
        yield render_inert_markdown(f"Limit of these tests: {' '.join(plain.split())}.")


def _format_names(names: Sequence[str]) -> str:
    spans = [
        format_code_span(shorten_test_name(name, TEST_NAME_CHARS_MAX))
        for name in names[:NAMES_SHOWN]
    ]
    if len(spans) == 1:
        return f" {spans[0]}"
    if len(names) > NAMES_SHOWN:
        spans.append("and more")
    return "".join(f"\n  - {span}" for span in spans)


def format_fact_list(facts: Iterable[str]) -> str:
    """Return `facts` as a Markdown list, escaped."""
    return "\n".join(f"- {escape_markdown(fact)}" for fact in facts)


def describe_task_cost(space: LocalSpace, task: str) -> str:
    """Return what all attempts and reviews of `task` have cost, as far as that is known."""
    return f"cost: {describe_spending(space.refresh_view(), task) or 'not reported'}"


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


def _describe_approver(approver: str) -> str:
    if approver == OPENED_BY_TASK:
        return f"its edits to tests needed no review because the task allows them ({approver})"
    return f"approved by {approver}"


def _summarize_candidate(space: LocalSpace, candidate: QueuedCandidate) -> str:
    verdict = candidate.verdict
    notes = (
        format_verdict_label(verdict) if verdict else "no verdict",
        _describe_approver(verdict.approved_by) if verdict and verdict.approved_by else "",
        "replaced by a revision" if candidate.is_superseded else "",
        "rejected" if candidate.rejected else "",
        "still awaiting review" if candidate.awaits_review else "",
    )
    author = format_writer(candidate.author, space.replica)
    return f"candidate {shorten_id(candidate.id)} by {author}: {', '.join(filter(None, notes))}"
