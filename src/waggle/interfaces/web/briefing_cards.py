"""What agents wrote about a task's candidates: reviews, reports, follow-ups and other votes."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b

from msgspec import Struct

from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import escape_invisible, shorten_id, truncate_at_word
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_entries import TITLE_CHARS_MAX
from waggle.core.state.tasks import Task, list_removed_tasks, list_visible_tasks
from waggle.core.votes import votes
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.briefing_text import list_follow_ups
from waggle.core.votes.briefings import Briefing
from waggle.core.winners.leaderboard import load_briefing

OPINIONS_MAX = 6


class FollowUpOffer(Struct, frozen=True, kw_only=True):
    """Work that an agent suggests, with the arguments of the `task add` that accepts it."""

    text: str
    suggested_by: str
    title: str
    prompt: str
    key: str
    """The form's idempotency key. It never changes, so a click on a stale page adds nothing."""
    task: str | None
    """The task that already exists for it."""


class BriefingCard(Struct, frozen=True):
    """What the agents wrote about one candidate."""

    candidate: BallotCandidate
    briefing: Briefing
    follow_ups: Sequence[FollowUpOffer]


def build_briefing_cards(
    space: LocalSpace, task: Task, candidates: Sequence[BallotCandidate]
) -> list[BriefingCard]:
    """Return a card for each of the `candidates` of `task` that an agent wrote about."""
    briefings = [load_briefing(space, candidate.id) for candidate in candidates]
    existing: list[Task] = []
    if any(map(list_follow_ups, briefings)):
        db = space.refresh_view()
        existing = [*list_visible_tasks(db), *list_removed_tasks(db)]
    cards = []
    for candidate, briefing in zip(candidates, briefings, strict=True):
        offers = [_build_offer(task, text, by, existing) for text, by in list_follow_ups(briefing)]
        if briefing.report or briefing.review or offers:
            cards.append(BriefingCard(candidate, briefing, offers))
    return cards


def _build_offer(origin: Task, text: str, by: str, existing: Sequence[Task]) -> FollowUpOffer:
    text = escape_invisible(" ".join(text.split()))  # the task gets only what the page shows
    title = truncate_at_word(text, TITLE_CHARS_MAX)
    prompt = f"{text}\n\nAn agent suggested this as a follow-up to task {shorten_id(origin.id)}."
    matches = (
        task.id
        for task in existing
        if task.prompt == prompt or (task.body.title == title and task.at > origin.at)
    )
    return FollowUpOffer(
        text=text,
        suggested_by=by,
        title=title,
        prompt=prompt,
        key=blake2b(prompt.encode(), digest_size=12).hexdigest(),
        task=next(matches, None),
    )


class OpinionRow(Struct, frozen=True, kw_only=True):
    """A voter's reason for or against a candidate."""

    candidate: str
    voter: str
    is_for: bool
    reason: str


def list_opinions(
    space: LocalSpace, ranked: Sequence[BallotCandidate], cards: Sequence[BriefingCard]
) -> list[OpinionRow]:
    """Return the votes on the `ranked` candidates, except the reviews that `cards` show."""
    names = {candidate.id: candidate.name for candidate in ranked}
    shown = {
        (card.candidate.id, review.reviewer, review.reason)
        for card in cards
        if (review := card.briefing.review)
    }
    return [
        OpinionRow(
            candidate=names[opinion.candidate],
            voter=label_writer(opinion.voter, space.replica),
            is_for=opinion.score > 50,
            reason=opinion.reason,
        )
        for opinion in votes.list_votes_with_reasons(space.refresh_view(), names)
        if (opinion.candidate, get_writer_name(opinion.voter), opinion.reason) not in shown
    ][:OPINIONS_MAX]
