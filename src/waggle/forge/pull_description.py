"""The title and text of a pull request.

waggle's text lies between two hidden markers. It is replaced only when the offer changes, and what
people write around it is kept.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping

import msgspec

from waggle.forge.pull_model import Offer, OutdatedOffer
from waggle.forge.untrusted_text import format_quote
from waggle.ranking.finding_text import list_choices
from waggle.ranking.findings import RankingFinding
from waggle.ranking.verdicts import format_verdict_label
from waggle.space import LocalSpace
from waggle.utils.markdown import disarm_plain_text, escape_markdown
from waggle.utils.text import format_count, shorten_id
from waggle.workqueue.integration.commit_message import clean_message, format_subject
from waggle.workqueue.integration.model import QueuedCandidate
from waggle.workqueue.landing.pull_request_text import (
    describe_finding,
    describe_task_cost,
    format_fact_list,
    list_candidate_facts,
    load_findings_by_risk,
)
from waggle.workqueue.scheduling.snapshot import Snapshot

EVIDENCE_CHARS_MAX = 40_000
"""The evidence is cut off here, because GitHub refuses a text of more than 65,536 characters."""
_OTHER_CANDIDATES_MAX = 10
_MESSAGE_CHARS_MAX = 4000
_OUTDATED = (
    "**Out of date: do not merge this yet.** The task's text was edited after this change was "
    "made. waggle updates this pull request once an agent has revised it for the new text."
)
_END_MARKER = "<!-- waggle:end -->"
_BLOCK = re.compile(
    rf"<!-- waggle:offer (?P<digest>\w+)(?P<candidates>[ 0-9a-f]*) -->.*?(?:{_END_MARKER}|\Z)",
    re.DOTALL,
)


def compute_offer_digest(offer: Offer) -> str:
    """Return a short value that changes whenever the text or the draft state has to."""
    return hashlib.sha256(msgspec.json.encode(offer)).hexdigest()[:16]


def is_text_outdated(body: str, offer: Offer) -> bool:
    """Return whether waggle's part of `body` describes another offer. It may have been removed."""
    block = _BLOCK.search(body)
    return block is not None and block["digest"] != compute_offer_digest(offer)


def list_described_candidates(body: str) -> list[str]:
    """Return the short ids of the candidates that waggle's part of `body` describes."""
    block = _BLOCK.search(body)
    return block["candidates"].split() if block else []


def wrap_text(offer: Offer, text: str) -> str:
    """Put the markers for `offer` around `text`."""
    names = " ".join(shorten_id(change.candidate) for change in offer.changes)
    return f"<!-- waggle:offer {compute_offer_digest(offer)} {names} -->\n\n{text}\n\n{_END_MARKER}"


def replace_text(body: str, text: str) -> str:
    """Return `body` with `text` in the place of waggle's part."""
    return _BLOCK.sub(lambda _: text, body, count=1)


def build_title(snapshot: Snapshot, offer: Offer) -> str:
    """Return the title, which a squash merge turns into a commit's subject."""
    title = snapshot.queue.tasks[offer.changes[0].task].title
    if more := len(offer.changes) - 1:
        title = f"{format_subject(title)}, and {format_count(more, 'more change')}"
    return disarm_plain_text(format_subject(title)) or "(no title)"


def build_text(
    space: LocalSpace, snapshot: Snapshot, offer: Offer, issue_by_task: Mapping[str, int]
) -> str:
    """Return waggle's part of the text: the issues that it closes, and the evidence."""
    issues = [issue_by_task[item.task] for item in offer.changes if item.task in issue_by_task]
    paragraphs = [_OUTDATED] if isinstance(offer, OutdatedOffer) else []
    paragraphs += ["\n".join(f"Closes #{number}" for number in issues)] if issues else []
    paragraphs += [f"Reverts candidate {shorten_id(item)}." for item in offer.reverted]
    remaining = EVIDENCE_CHARS_MAX
    offered = [change.candidate for change in offer.changes]
    findings = load_findings_by_risk(space, snapshot.queue, offered)
    for index, (candidate, finding) in enumerate(findings):
        section = "\n\n".join(_describe_change(space, snapshot, candidate, finding))
        remaining -= len(section)
        if remaining < 0:
            omitted = format_count(len(offer.changes) - index, "candidate")
            paragraphs.append(f"The evidence for {omitted} does not fit here. See `waggle status`.")
            break
        paragraphs.append(section)
    return wrap_text(offer, "\n\n".join(paragraphs))


def _describe_change(
    space: LocalSpace, snapshot: Snapshot, candidate: QueuedCandidate, finding: RankingFinding
) -> Iterator[str]:
    queue, name = snapshot.queue, shorten_id(candidate.id)
    yield f"## {escape_markdown(queue.tasks[candidate.task].title)}"
    yield from describe_finding(finding)
    if message := clean_message(candidate.message):
        yield f"The agent's description:\n\n{format_quote(message, _MESSAGE_CHARS_MAX)}"
    if candidate.awaits_review:
        yield (
            f"This is a draft because it needs review: {escape_markdown(candidate.review)}. Mark "
            f"it as ready yourself, or run `waggle approve {name}`."
        )
    for rival, agent in list_choices(finding).items():
        if rival != candidate.id:
            command = f"waggle approve {shorten_id(rival)}"
            yield f"To take {escape_markdown(agent)}'s candidate instead, run `{command}`."
    yield format_fact_list(
        [
            *list_candidate_facts(space, candidate),
            f"the verdict was reached on top of commit {candidate.base[:12]}",
            describe_task_cost(space, candidate.task),
        ]
    )
    others = sorted(
        (item for item in queue.candidates.values() if item.task == candidate.task),
        key=lambda item: -item.at,
    )
    others.remove(candidate)
    if others:
        facts = [_summarize_candidate(item) for item in others[:_OTHER_CANDIDATES_MAX]]
        if omitted := len(others) - len(facts):
            facts.append(f"and {omitted} more")
        yield f"Other candidates:\n\n{format_fact_list(facts)}"


def _summarize_candidate(candidate: QueuedCandidate) -> str:
    verdict = format_verdict_label(candidate.verdict) if candidate.verdict else "no verdict"
    summary = f"{shorten_id(candidate.id)} by {candidate.author.partition('/')[2]}: {verdict}"
    if candidate.is_superseded:
        return f"{summary}, replaced by a revision"
    return f"{summary}, rejected" if candidate.rejected else summary
