"""An item that needs a person, and the kinds of items."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import blake2b
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction, format_actions, format_reason
from waggle.base.shared_types import OfferedAnswer
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_local_time, shorten_id
from waggle.core.state.effect_shapes import EffectTask
from waggle.core.votes.briefings import Briefing
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.verdicts import Verdict
from waggle.workqueue.goals.goal_state import GoalStatus

AttentionKind = Literal[
    "paused", "blocked", "worker", "no worker", "agent", "sync", "forge",
    "pull request", "goal", "routine", "question",
    "tie-break", "tie", "failed", "stopped", "review", "answer", "on hold", "answer conflict",
    "dependency", "effect", "in doubt", "stopped saga", "landing", "objection", "winner",
    "file conflict", "task conflict", "fact conflict", "unresponsive", "fork", "invalid log",
    "untrusted", "ignored decision", "decision conflict", "too late", "secret", "unpushed",
    "upgrade",
]  # fmt: skip


class KindTraits(Struct, frozen=True):
    """How the items of one kind are presented."""

    label: str
    is_problem: bool = False
    """Whether something has gone wrong. Otherwise a decision is wanted."""
    has_moving_time: bool = False
    """Whether `since_ms` can differ after another attempt or a restart, or on another device."""


KINDS: dict[str, KindTraits] = {
    "paused": KindTraits("Paused"),
    "blocked": KindTraits("Blocked", is_problem=True),
    "worker": KindTraits("Worker blocked", is_problem=True, has_moving_time=True),
    "no worker": KindTraits("Worker lost", is_problem=True),
    "agent": KindTraits("Agent unavailable", is_problem=True),
    "sync": KindTraits("Sync failed", is_problem=True),
    "forge": KindTraits("Forge", is_problem=True),
    "pull request": KindTraits("Issue or pull request", has_moving_time=True),
    "goal": KindTraits("Goal", is_problem=True),
    "routine": KindTraits("Routine", is_problem=True),
    "question": KindTraits("Needs input"),
    "tie-break": KindTraits("Tie-break"),
    "tie": KindTraits("Tie"),
    "failed": KindTraits("Failed", is_problem=True),
    "stopped": KindTraits("Stopped"),
    "review": KindTraits("In review", has_moving_time=True),
    "answer": KindTraits("Open question"),
    "on hold": KindTraits("On hold"),
    "answer conflict": KindTraits("Answer conflict"),
    "dependency": KindTraits("Missing dependency"),
    "effect": KindTraits("Effect request", has_moving_time=True),
    "in doubt": KindTraits("Effect in doubt", is_problem=True),
    "stopped saga": KindTraits("Saga stopped", is_problem=True),
    "landing": KindTraits("Not landed"),
    "objection": KindTraits("Objection", has_moving_time=True),
    "winner": KindTraits("Winner", has_moving_time=True),
    "file conflict": KindTraits("Shared file"),
    "task conflict": KindTraits("Edit conflict"),
    "fact conflict": KindTraits("Fact conflict"),
    "unresponsive": KindTraits("Unresponsive", is_problem=True),
    "fork": KindTraits("Forked log", is_problem=True),
    "invalid log": KindTraits("Invalid log", is_problem=True),
    "untrusted": KindTraits("Untrusted device"),
    "ignored decision": KindTraits("Ignored decision"),
    "decision conflict": KindTraits("Decision conflict"),
    "too late": KindTraits("Decided too late", is_problem=True),
    "secret": KindTraits("Possible secret"),
    "unpushed": KindTraits("Not sent"),
    "upgrade": KindTraits("Older version"),
}
"""Every kind."""
ID_BYTES = 6


class PossibleAnswer(Model, frozen=True, kw_only=True):
    """One possible answer, and who gave it."""

    value: str | None
    """None for a fact that was retracted."""
    by: str
    """Who gave it."""


class AttentionItem(Model, frozen=True, kw_only=True, omit_defaults=True):
    """Something that waits for a person. Its texts can quote agents, and are untrusted."""

    id: str
    """The same on every device, for as long as the same decision or remedy is wanted."""
    kind: str
    """Such as `review` or `effect`. Later versions can add kinds."""
    subject: str
    """What it is about: a task, a candidate, a request, a key, a device, a file or a name."""
    title: str
    """The title under which it is listed."""
    cause: str
    """Why it waits for a person, in whole sentences."""
    action: str
    """`actions` as one text, with their commands in backticks."""
    summary: str
    """The cause and the action as one text."""
    since_ms: int | None
    """Since when it has waited, in milliseconds since the epoch; None if that is not recorded."""
    blocks: int
    """How many other tasks, or periods of a routine, wait directly for it."""
    actions: tuple[UserAction, ...] = ()
    """What a person can do about it. The first one removes the cause."""
    task: str | None = None
    """The id of the task that it is about, if any."""
    candidate: str | None = None
    """The id of the candidate that it is about, if any."""
    device: str | None = None
    """The device on which it arose."""
    routine: str | None = None
    """The routine that has failed, is skipped or is invalid."""
    notice_id: str | None = None
    """Items that share this get one notification, such as a routine's failures in a row."""
    verdict: Verdict | None = None
    """The verdict on `candidate`."""
    flags: tuple[str, ...] = ()
    """The warnings that `candidate` was published with."""
    kept_both: tuple[str, ...] = ()
    """The files in which merging `candidate` kept both its lines and those of another change."""
    doubts: tuple[Doubt, ...] = ()
    """What keeps `candidate` from landing by itself."""
    finding: RankingFinding = RankingFinding()
    """What the task's candidates show about each other."""
    briefing: Briefing = Briefing()
    """What the author and the reviewer wrote about the task's first candidate."""
    offered_answers: tuple[OfferedAnswer, ...] = ()
    """What its agents answered instead of changing files, if that is what it waits with."""
    effect: EffectTask | None = None
    """The effect's state, with the texts that an approval covers."""
    goal: GoalStatus | None = None
    """The goal that it is about, if any."""
    is_race: bool = False
    """Whether its candidates come from a race and are not in the merge queue."""
    call: str = ""
    """The function call that a tie-break asks about."""
    options: tuple[PossibleAnswer, ...] = ()
    """The answers to choose from."""
    ignored_candidates: int = 0
    """How many passing candidates an untrusted device has made."""
    fields: tuple[str, ...] = ()
    """The fields of a task that have conflicting values."""
    seen: str = ""
    """The value for `--supersedes` that replaces exactly these `options`."""
    to_land: tuple[str, ...] = ()
    """The candidates that a landing would include."""
    has_revert: bool = False
    """Whether it would also revert changes that have landed."""
    forge_url: str | None = None
    """The address of the issue or pull request that it is about."""
    is_own_decision: bool = False
    """Whether a person, not an agent, has decided this, so that it is no news to them."""

    @property
    def label(self) -> str:
        """The name of its kind, for people."""
        return KINDS[self.kind].label

    @property
    def is_problem(self) -> bool:
        """Whether something has gone wrong. Otherwise a decision is wanted."""
        return KINDS[self.kind].is_problem


def format_full_title(item: AttentionItem) -> str:
    """Return the title of `item` for a place that does not show its subject."""
    if item.kind == "fact conflict":  # its title is only the attribute
        return f"{item.subject}: {item.title}"
    return item.title


def format_hinted_candidate(candidate: str | None, hint: str) -> str:
    """Return the end of a task's heading that introduces `candidate`, if `hint` names it."""
    if candidate and shorten_id(candidate) in hint:
        return f" (candidate {shorten_id(candidate)})"
    return ""


def format_item_time(epoch_ms: int) -> str:
    """Format a time for an item's cause, with its date, since a notification is read later."""
    return format_local_time(epoch_ms, now_ms=0)


def build_item_id(*parts: object) -> str:
    """Return the id of the item that `parts` identify."""
    text = "\0".join(map(str, parts))
    return blake2b(text.encode(errors="surrogatepass"), digest_size=ID_BYTES).hexdigest()


def build_item(kind: AttentionKind, subject: str, title: str, reason: Reason) -> AttentionItem:
    """Return an item with the common fields."""
    return AttentionItem(
        id=build_item_id(kind, subject, ""),  # as in earlier versions, whose notices count
        kind=kind,
        subject=subject,
        title=title,
        cause=reason.cause,
        action=format_actions(reason.actions),
        summary=format_reason(reason),
        since_ms=None,
        blocks=0,
        actions=reason.actions,
    )


def add_onset_to_id(item: AttentionItem) -> AttentionItem:
    """Return `item` with an id that tells it from earlier items about the same thing."""
    if item.since_ms is None or KINDS[item.kind].has_moving_time:
        return item
    parts = [item.id]
    if item.id == build_item_id(item.kind, item.subject, ""):
        parts = [item.kind, item.subject]  # as earlier versions identify a failed task
    return replace(item, id=build_item_id(*parts, item.since_ms))


def sort_for_inbox(items: Iterable[AttentionItem]) -> list[AttentionItem]:
    """Return `items` as people are shown them: problems first, and otherwise in their order."""
    return sorted(items, key=lambda item: not item.is_problem)
