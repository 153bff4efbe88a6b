"""The title and text of a pull request.

waggle's text lies between two hidden markers, and is rewritten when the offer or its evidence
changes. Further markers hold hashes of the title and of each part, which reveal a person's edits.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence

import msgspec

from waggle.base.utils.markdown import disarm_plain_text
from waggle.base.utils.text import format_count, shorten_id, truncate_at_word
from waggle.core.log.space import LocalSpace
from waggle.forge.model import PullRequest
from waggle.forge.pull_model import BATCH_BRANCH, Offer, OutdatedOffer
from waggle.forge.round import Round
from waggle.workqueue.integration.commit_message import SUBJECT_CHARS_MAX, format_subject
from waggle.workqueue.landing.pull_request_text import (
    DescribedChange,
    describe_briefing,
    describe_changes,
    describe_evidence,
    load_changes_by_risk,
    split_message,
)
from waggle.workqueue.scheduling.snapshot import Snapshot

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
    """Return whether a verdict, review, approval or comparison changed since `body` was written."""
    state, described = _STATE.search(body), tuple(list_described_candidates(body))
    candidates = [item for item in snapshot.queue.candidates if item.startswith(described)]
    if state is None or len(candidates) != len(described):
        return False
    changes = _load_changes(space, snapshot, candidates)
    return state["evidence"] != _hash_evidence(changes)


def _load_changes(
    space: LocalSpace, snapshot: Snapshot, candidates: Sequence[str]
) -> list[DescribedChange]:
    doubts = snapshot.for_review_branch().change_doubts
    return load_changes_by_risk(space, snapshot.queue, candidates, doubts)


def _hash_evidence(changes: Sequence[DescribedChange]) -> str:
    lines: list[str] = []
    for change in changes:
        lines += [
            *describe_briefing(change),
            *describe_evidence(change.candidate, change.finding, set()),
        ]
    return _hash_text(" ".join(sorted(lines)))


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
    changes = _load_changes(round_.space, snapshot, offered)
    parts = describe_changes(round_.space, snapshot.queue, changes)
    # The issues of a batch follow its overview, but a warning always comes first.
    has_warning = offer.reverted or isinstance(offer, OutdatedOffer)
    position = 1 if len(changes) > 1 and not has_warning else 0
    parts.insert(position, _describe_effects(offer, issue_by_task))
    parts.append(_FEEDBACK_HINT)
    state = f"<!-- waggle:state {_hash_text(title)} {_hash_evidence(changes)} -->"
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
    more = len(offer.changes) - 1
    suffix = f", and {format_count(more, 'more change')}" if more else ""
    title = truncate_at_word(title, SUBJECT_CHARS_MAX - len(suffix)) + suffix
    return disarm_plain_text(format_subject(title)) or "(no title)"


def _describe_effects(offer: Offer, issue_by_task: Mapping[str, int]) -> str:
    """Return what a merge closes and reverts. An out-of-date change closes no issue."""
    verb, paragraphs = ("For", [_OUTDATED]) if isinstance(offer, OutdatedOffer) else ("Closes", [])
    issues = [issue_by_task[item.task] for item in offer.changes if item.task in issue_by_task]
    paragraphs += ["\n".join(f"{verb} #{number}" for number in issues)] if issues else []
    paragraphs += [f"Reverts candidate {shorten_id(item)}." for item in offer.reverted]
    return "\n\n".join(paragraphs)
