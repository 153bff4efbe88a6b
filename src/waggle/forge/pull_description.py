"""The title and text of a pull request.

waggle's text lies between two hidden markers, and is rewritten when the offer or its evidence
changes. Further markers hold hashes of the title and of each part, which reveal a person's edits.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

import msgspec

from waggle.forge.model import PullRequest
from waggle.forge.pull_model import BATCH_BRANCH, Offer, OutdatedOffer
from waggle.forge.round import Round
from waggle.ranking.finding_text import list_choices
from waggle.ranking.findings import RankingFinding
from waggle.space import LocalSpace
from waggle.utils.markdown import disarm_plain_text, escape_markdown
from waggle.utils.text import format_count, shorten_id
from waggle.workqueue.integration.commit_message import format_subject
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.landing.pull_request_text import (
    describe_change,
    describe_evidence,
    format_fact_list,
    list_candidate_facts,
    load_findings_by_risk,
    split_message,
)
from waggle.workqueue.scheduling.snapshot import Snapshot

Findings = Sequence[tuple[QueuedCandidate, RankingFinding]]
EVIDENCE_CHARS_MAX = 40_000
"""The evidence is cut off here, because GitHub refuses a text of more than 65,536 characters."""
_FEEDBACK_HINT = (
    "An AI agent made this change. To have it revised, request changes in a review, or "
    "write `/waggle` and what you want in a comment."
)
_KEPT_NOTICE = (
    "\n\n*The text above was edited by hand, so waggle kept it. The current text follows.*\n\n"
)
_OUTDATED = (
    "**Out of date: do not merge this yet.** The task's text was edited after this change was "
    "made. waggle updates this pull request once an agent has revised it for the new text."
)
_END_MARKER = "<!-- waggle:end -->"
_BLOCK = re.compile(
    rf"<!-- waggle:offer (?P<digest>\w+)(?P<candidates>[ 0-9a-f]*) -->.*?(?:{_END_MARKER}|\Z)",
    re.DOTALL,
)
_STATE = re.compile(r"<!-- waggle:state (?P<title>\w+) (?P<evidence>\w+) -->")
_PART = re.compile(
    r"<!-- waggle:part (?P<hash>\w+) -->(?P<text>.*?)(?=<!-- waggle:(?:part|end) |\Z)", re.DOTALL
)
_BEFORE_PARTS = re.compile(r"(?P<text>.*?)<!-- waggle:part ", re.DOTALL)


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


def has_old_evidence(space: LocalSpace, snapshot: Snapshot, body: str) -> bool:
    """Return whether a verdict, approval or comparison has changed since `body` was written."""
    state, described = _STATE.search(body), tuple(list_described_candidates(body))
    candidates = [item for item in snapshot.queue.candidates if item.startswith(described)]
    if state is None or len(candidates) != len(described):
        return False
    findings = load_findings_by_risk(space, snapshot.queue, candidates)
    return state["evidence"] != _hash_evidence(findings)


def _hash_evidence(findings: Findings) -> str:
    return _hash_text(
        " ".join(sorted(line for pair in findings for line in describe_evidence(*pair)))
    )


def _hash_text(text: str) -> str:
    """Return a hash that ignores white space, which forges and their editors change."""
    return hashlib.sha256("".join(text.split()).encode()).hexdigest()[:12]


def describe_offer(
    round_: Round, offer: Offer, issue_by_task: Mapping[str, int], pull: PullRequest | None = None
) -> tuple[str, str]:
    """Return the title and the text for `offer`, with whatever people have edited in `pull`."""
    snapshot = round_.take_snapshot()
    title = build_title(snapshot, offer)
    offered = [change.candidate for change in offer.changes]
    findings = load_findings_by_risk(round_.space, snapshot.queue, offered)
    parts = (
        _describe_effects(offer, issue_by_task),
        *_describe_changes(round_.space, snapshot.queue, findings),
        _FEEDBACK_HINT,
    )
    state = f"<!-- waggle:state {_hash_text(title)} {_hash_evidence(findings)} -->"
    marked = (f"<!-- waggle:part {_hash_text(part)} -->\n\n{part}" for part in parts if part)
    text = wrap_text(offer, "\n\n".join([state, *marked]))
    if pull is None:
        return title, text
    # Earlier versions recorded no title, and always replaced that of the batch.
    old = _STATE.search(pull.body)
    is_own = old["title"] == _hash_text(pull.title) if old else pull.branch == BATCH_BRANCH
    return title if is_own else pull.title, replace_text(pull.body, text, issue_by_task.values())


def replace_text(body: str, text: str, issues: Iterable[int] = ()) -> str:
    """Return `body` with `text` in the place of waggle's, without losing a person's edit.

    An edited part stays in place while waggle has nothing new to say in it. Otherwise it moves in
    front of waggle's text, where it belongs to the person, but without waggle's lines about its
    `issues`, which might close one that the pull request no longer solves.
    """
    block = _BLOCK.search(body)
    if block is None:
        return body
    edited = {
        part["hash"]: part
        for part in _PART.finditer(block[0])
        if _hash_text(part["text"]) != part["hash"]
    }
    text = _PART.sub(lambda part: edited.pop(part["hash"], part)[0], text)
    inserted = _BEFORE_PARTS.match(block[0])
    kept = "".join(part["text"] for part in (inserted, *edited.values()) if part)
    numbers = "|".join(map(str, issues))
    own_lines = rf"(?m)<!-- waggle:.*?-->|{re.escape(_OUTDATED)}|^(Closes|For) #({numbers})\r?$"
    kept = re.sub(own_lines, "", kept).strip()
    return f"{body[: block.start()]}{kept and kept + _KEPT_NOTICE}{text}{body[block.end() :]}"


def build_title(snapshot: Snapshot, offer: Offer) -> str:
    """Return the title, which a squash merge turns into a commit's subject."""
    title, _ = split_message(snapshot.queue, snapshot.queue.candidates[offer.changes[0].candidate])
    if more := len(offer.changes) - 1:
        title = f"{format_subject(title)}, and {format_count(more, 'more change')}"
    return disarm_plain_text(format_subject(title)) or "(no title)"


def _describe_effects(offer: Offer, issue_by_task: Mapping[str, int]) -> str:
    """Return what a merge closes and reverts. An out-of-date change closes no issue."""
    verb, paragraphs = ("For", [_OUTDATED]) if isinstance(offer, OutdatedOffer) else ("Closes", [])
    issues = [issue_by_task[item.task] for item in offer.changes if item.task in issue_by_task]
    paragraphs += ["\n".join(f"{verb} #{number}" for number in issues)] if issues else []
    paragraphs += [f"Reverts candidate {shorten_id(item)}." for item in offer.reverted]
    return "\n\n".join(paragraphs)


def _describe_changes(space: LocalSpace, queue: QueueState, findings: Findings) -> Iterator[str]:
    """Yield the agent's text, the evidence and the details of as many changes as fit."""
    remaining, is_batch = EVIDENCE_CHARS_MAX, len(findings) > 1
    for index, (candidate, finding) in enumerate(findings):
        facts = format_fact_list(list_candidate_facts(space, queue, candidate, finding))
        evidence = [*describe_evidence(candidate, finding), *_explain_draft(candidate, finding)]
        parts = (
            "\n\n".join(describe_change(queue, candidate, has_heading=is_batch)),
            "\n\n".join(["## How it was tested", *evidence]),
            f"<details><summary>Ids and cost</summary>\n\n{facts}\n\n</details>",
        )
        remaining -= sum(map(len, parts))
        if remaining < 0:
            omitted = format_count(len(findings) - index, "change")
            yield f"The description of {omitted} does not fit here. See `waggle status`."
            return
        yield from parts


def _explain_draft(candidate: QueuedCandidate, finding: RankingFinding) -> Iterator[str]:
    if candidate.awaits_review:
        yield (
            f"This is a draft because it needs review: {escape_markdown(candidate.review)}. "
            f"If it is right, mark it as ready, or run `waggle approve {shorten_id(candidate.id)}`."
        )
    for rival, agent in list_choices(finding).items():
        if rival != candidate.id:
            yield (
                f"To take {escape_markdown(agent)}'s solution instead, "
                f"run `waggle approve {shorten_id(rival)}`."
            )
