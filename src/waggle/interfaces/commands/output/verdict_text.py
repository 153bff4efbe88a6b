"""Formats verdicts, findings, questions and excused test failures consistently for all commands."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from waggle.base.utils.text import (
    format_count,
    format_test_names,
    join_sentences,
    quote_untrusted,
    sanitize_line,
    shorten_id,
)
from waggle.core.log.format.device_labels import label_sentence
from waggle.core.votes import finding_text
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.skipped_tests import format_skipped_count, format_skipped_files
from waggle.core.votes.stored_reasons import explain_caveat, explain_verdict
from waggle.core.votes.verdicts import (
    NAMES_MAX,
    NO_PROOF_REASON,
    OPENED_BY_TASK,
    Verdict,
    explain_approval,
    format_verdict_label,
    iter_evidence_lines,
)
from waggle.interfaces.commands.output.briefing_lines import quote_text

NAMES_SHOWN = 3
"""Summaries name this many tests of each kind; `waggle show` names all of them."""
REVIEW_BYTES_SHOWN = 300
ASSERTION_LINES_SHOWN = 3
"""Summaries show this much of one assertion for each candidate; `waggle choose` shows all."""
_LABEL_ORDER = ("verified", "approved", "unverified", "no code change", "no verdict")
_CAVEATS = {
    "unverified": "No test proves that this change works.",
    "no_code_change": (
        "This change only edits comments, docs, tests or settings, so no test proves that it works."
    ),
}
_NAME_FIELDS = (
    "proving_tests",
    "changed_expectations",
    "failing_tests",
    "flaky_tests",
    "added_packages",
    "stray_files",
)


def format_label(
    verdict: Verdict | None, *, accepted: bool = False, by_person: bool = False
) -> str:
    """Return the label of `verdict`, and who approved it if it needed that; see `get_label_key`.

    `by_person` means that a person has approved it, which counts for more than an agent's approval.
    """
    label = get_label_key(verdict, accepted=accepted or by_person)
    if verdict is None or not _needs_approval(verdict):
        return label
    if verdict.kind == "needs_review" and verdict.approved_by and not by_person:
        approver = OPENED_BY_TASK if verdict.approved_by == OPENED_BY_TASK else "an agent"
        return f"{label} by {approver}"
    if accepted or by_person:
        return f"{label} by a person"
    return label


def _needs_approval(verdict: Verdict) -> bool:
    """Return whether the tests alone do not let a candidate with `verdict` land."""
    return verdict.kind == "needs_review" or not verdict.is_accepted


def get_label_key(verdict: Verdict | None, *, accepted: bool = False) -> str:
    """Return the label of `verdict` in JSON. `accepted` means that it is no longer in review.

    A verdict never changes, so an approved candidate would otherwise ask for review forever.
    """
    if verdict is None:
        return "no verdict"
    if verdict.kind == "needs_review":
        return "approved" if accepted or verdict.approved_by else "needs review"
    label = format_verdict_label(verdict)
    return f"{label} but approved" if accepted and not verdict.is_accepted else label


def format_unverified_warning(verdict: Verdict | None) -> str:
    """Return a warning if no test and no approval vouches for the candidate, or else ""."""
    return _CAVEATS.get(verdict.kind, "") if verdict else ""


def format_reason(verdict: Verdict | None) -> str:
    """Return the sentences that explain `verdict`, safe to print."""
    if verdict is None or (verdict.kind == "verified" and verdict.proving_tests):
        return ""  # The evidence already explains it.
    if verdict.reason.startswith(f"{NO_PROOF_REASON};"):  # It says more than the warning does.
        return explain_verdict(verdict)
    return format_unverified_warning(verdict) or explain_verdict(verdict)


def format_verdict_sentences(verdict: Verdict) -> str:
    """Return the name of `verdict`, its reason, and how many tests an accepted one has skipped."""
    sentences = [
        f"The verdict is “{format_verdict_label(verdict)}”.",
        explain_verdict(verdict),
    ]
    if verdict.is_accepted and verdict.skipped_tests:
        sentences.append(format_skipped_count(verdict.skipped_tests))
    return join_sentences(*sentences)


def explain_caveats(verdict: Verdict) -> Verdict:
    """Return `verdict` with its caveats as people read them. It must not be stored."""
    return replace(verdict, caveats=tuple(map(explain_caveat, verdict.caveats)))


def format_verdict_lines(
    verdict: Verdict | None, *, accepted: bool = False, brief: bool = False
) -> Iterator[str]:
    """Yield the name and reason of `verdict`, then its evidence; nothing if there is none.

    `accepted` means that a person has approved the candidate, which is then said first.
    """
    if verdict is None:
        return
    if accepted and not _needs_approval(verdict):
        yield "approved by a person"
    label, reason = format_label(verdict, by_person=accepted), format_reason(verdict)
    evidence = list(format_evidence(verdict, brief=brief, reason=reason))
    if verdict.kind == "verified" and evidence and verdict.proving_tests:
        yield f"verified, {evidence.pop(0)}"
    else:
        yield f"{label}: {reason}" if reason else label
    yield from evidence


def format_evidence(
    verdict: Verdict | None, *, brief: bool = False, reason: str = ""
) -> Iterator[str]:
    """Yield the evidence of `verdict`, safe to print.

    The `brief` form is for lists. It names few tests, does not repeat the `reason` printed above
    it, and leaves skipped tests and those that already fail to the lines about the whole branch.
    """
    if verdict is None:
        return
    if brief:
        verdict = replace(_drop_named(verdict, reason), already_failing=(), skipped_tests=None)
    shown = replace(explain_caveats(verdict), approved_by="")
    lines = list(iter_evidence_lines(shown, NAMES_SHOWN if brief else NAMES_MAX))
    if verdict.approved_by:
        lines.append(explain_approval(verdict))
    for line in lines:
        yield sanitize_line(line, len(line))
    if verdict.is_review_owed:
        yield "the reviewer has not seen this change yet"


def _drop_named(verdict: Verdict, reason: str) -> Verdict:
    """Return `verdict` without the lists of tests, files and packages that `reason` has in full."""

    def is_named(names: Sequence[str]) -> bool:
        listed = re.escape(format_test_names(names, NAMES_SHOWN))
        return bool(names and re.search(rf"(?<!\S){listed}\.?(?!\S)", reason))

    emptied = {field: () for field in _NAME_FIELDS if is_named(getattr(verdict, field))}
    if is_named(verdict.rewritten_tests):
        verdict = replace(verdict, edited_tests=verdict.extended_tests)
    return replace(verdict, **emptied)


def format_idle_files(verdict: Verdict | None) -> Iterator[str]:
    """Yield a line that names the test files which `verdict` found wholly skipped, if any."""
    skipped = verdict.skipped_tests if verdict else None
    if skipped and skipped.files:
        yield (
            f"Every test in {format_skipped_files(skipped)} was skipped, so those tests did not "
            "check this change."
        )


def count_labels(verdicts: Iterable[Verdict | None]) -> dict[str, int]:
    """Count accepted candidates by verdict label, starting with the strongest."""
    counts = Counter(get_label_key(verdict, accepted=True) for verdict in verdicts)
    return {label: counts[label] for label in (*_LABEL_ORDER, *counts) if counts[label]}


def format_counts(counts: Mapping[str, int]) -> str:
    """Return `counts` as in `3 verified, 1 unverified`."""
    return ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in counts.items())


def format_label_counts(verdicts: Iterable[Verdict | None], by_person: Iterable[bool] = ()) -> str:
    """Count accepted candidates by their labels, and say what it means that some are unproven.

    `by_person` says for each of `verdicts` whether a person has approved its candidate.
    """
    approvals = iter(by_person)
    listed = [(verdict, next(approvals, False)) for verdict in verdicts]
    order = list(count_labels(verdict for verdict, _ in listed))
    listed.sort(key=lambda item: order.index(get_label_key(item[0], accepted=True)))
    labels = Counter(
        format_label(verdict, accepted=True, by_person=is_approved)
        for verdict, is_approved in listed
    )
    counts = format_counts(labels)
    if unproven := sum(bool(format_unverified_warning(verdict)) for verdict, _ in listed):
        return f"{counts}; no test proves {format_count(unproven, 'change')}"
    return counts


def format_already_failing(tests: Sequence[str], target: str) -> str:
    """Describe the `tests` that are excused because they also fail on `target`."""
    return (
        f"Ignored, because already failing on {sanitize_line(target)}: "
        f"{format_test_names(tests, 10)}"
    )


def quote_lines(text: str) -> Iterator[str]:
    """Yield an agent's `text` with a margin, so that it cannot be mistaken for our output."""
    for line in text.strip().splitlines():
        yield f"  | {sanitize_line(line, len(line))}".rstrip()


def format_heading_with_reason(heading: str, reason: str) -> Iterator[str]:
    """Yield `heading` and the whole `reason`, which is quoted below it if it has several lines.

    The `heading` is a label, or a sentence with its period.
    """
    reason = reason.strip()
    if reason and not heading.endswith("."):
        heading += ":"
    if len(reason.splitlines()) > 1:
        yield heading
        yield from quote_lines(reason)
    else:
        line = label_sentence(sanitize_line(reason, len(reason)))
        yield f"{heading} {line}" if line else heading


def format_question(task: str, question: str) -> Iterator[str]:
    """Yield an agent's whole `question`, and the command that answers it."""
    yield from quote_lines(question)
    yield f'  To reply to the agent, run `waggle answer {shorten_id(task)} "TEXT"`.'


def format_finding(
    finding: RankingFinding, *, above: str = "", brief: bool = True
) -> Iterator[str]:
    """Yield the line of `finding` unless the text `above` has it, the level and the assertions."""
    if finding.line not in above:
        yield label_sentence(sanitize_line(finding.line, len(finding.line)))
    if agreement := finding_text.format_agreement(finding):
        yield agreement
    if finding.question:
        yield "The reviewer asks you to decide:"
        yield from quote_text(finding.question)
    if finding.defect:
        yield "The reviewer saw this defect:"
        yield from quote_text(finding.defect, brief=brief)
    if reason := finding.review_reason:
        bytes_max = REVIEW_BYTES_SHOWN if brief else len(reason.encode())
        yield f"The reviewer's reason: {quote_untrusted(reason, bytes_max)}"
    for failures in finding_text.group_failures_by_candidate(finding):
        shown = failures[:1] if brief else failures
        more = f" and {len(failures) - 1} more" if len(shown) < len(failures) else ""
        for failure in shown:
            sentence = sanitize_line(finding_text.format_failure(failure), 400)
            yield f"{label_sentence(sentence)}{more}"
            lines = list(quote_lines(failure.assertion))
            is_cut = brief and len(lines) > ASSERTION_LINES_SHOWN
            yield from [*lines[:ASSERTION_LINES_SHOWN], "  | …"] if is_cut else lines


def format_approve_command(candidates: Iterable[str]) -> str:
    """Return the one command that approves all `candidates`."""
    return " ".join(("waggle approve", *map(shorten_id, candidates)))
