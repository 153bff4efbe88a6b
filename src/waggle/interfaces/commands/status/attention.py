"""Collects what needs the user's attention: problems and pending decisions.

Nothing is stored. An item exists while its condition holds, on every device that has the data.
The riskiest candidates come first, and then the items that block the most tasks.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Literal

from msgspec.structs import replace

from waggle.agents.races.undecided import list_open_races
from waggle.base.errors import WaggleError
from waggle.base.utils.files import read_cache_file
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_epoch_ms, format_truncated_list, shorten_id
from waggle.core.ledger import requests
from waggle.core.log.format.device_labels import format_device, label_agent, label_writer
from waggle.core.log.format.entry import format_writer
from waggle.core.log.journal.quarantine import list_quarantined
from waggle.core.state import task_lists
from waggle.core.state.effect_tasks import TASK_PREFIX
from waggle.core.state.facts import FACTS, Fact
from waggle.core.state.registers import Register
from waggle.core.state.replicas import list_replicas
from waggle.core.state.tasks import read_task_fields
from waggle.core.votes import rulings, tiebreak, votes
from waggle.core.votes.briefing_text import sort_riskiest_first
from waggle.core.votes.briefings import Briefing
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.verdicts import Verdict
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.effect_answers import CoveredAnswer
from waggle.interfaces.commands.effect_status import list_effect_tasks
from waggle.interfaces.commands.effects.effects import effects
from waggle.interfaces.commands.members.output import list_agents
from waggle.interfaces.commands.offered_answers import (
    OfferedAnswer,
)
from waggle.interfaces.commands.queue_notices import (
    load_cached_notices,
)
from waggle.interfaces.commands.status.race_questions import list_tasks_awaiting_answer
from waggle.interfaces.commands.worker.summary import QueueSummary, WaitingTask, build_queue_summary
from waggle.testrunner.comparison.differential import OpenQuestion
from waggle.workqueue.decisions.tie_breaks import QUESTION_FILE

Kind = Literal[
    "failed", "in doubt", "forked", "silent", "review", "question", "tied", "objection", "leads",
    "effect", "fact", "task", "secret", "input", "on hold", "answers",
]  # fmt: skip
PROBLEM_KINDS = frozenset[Kind]({"failed", "in doubt", "forked", "silent"})
"""The kinds that are problems. All other kinds wait for a decision."""
MAX_ITEMS_PER_KIND = 50
"""How many items of each kind are listed."""


class PossibleAnswer(Model, frozen=True, kw_only=True):
    """One possible answer, and who gave it."""

    value: str
    by: str


class Need(Model, frozen=True, kw_only=True):
    """An item that needs the user's attention."""

    kind: Kind
    of: str
    """The argument for commands: a task, candidate or request id, a key, a device or an entity."""
    title: str
    why: str = ""
    task: str | None = None
    asks: str = ""
    """The function call that a question is about."""
    values: tuple[PossibleAnswer, ...] = ()
    """The answers from which the user chooses by number."""
    seen: str = ""
    """The ids that an answer supersedes, if there are conflicting values."""
    holds_up: int = 0
    """The number of tasks that it blocks."""
    verdict: Verdict | None = None
    """The verdict of the candidate that `of` names."""
    finding: RankingFinding = RankingFinding()
    """What the task's candidates show about each other."""
    briefing: Briefing = Briefing()
    """What the author and the reviewer wrote about the task's first candidate."""
    answers: tuple[CoveredAnswer, ...] = ()
    """The texts that approving an effect lets it have."""
    offered_answers: tuple[OfferedAnswer, ...] = ()
    """What its agents answered instead of changing files, if that is what it waits with."""


class Needs(Model, frozen=True, kw_only=True):
    """All items that need the user's attention, the riskiest and most blocking first."""

    wrong: tuple[Need, ...]
    waits: tuple[Need, ...]


def collect_attention_items(context: Context, effects_in_doubt: Iterable[Need] = ()) -> Needs:
    """Collect all items. The caller passes `effects_in_doubt`, since finding them can be slow."""
    summary = build_queue_summary(context)
    race_questions = list_tasks_awaiting_answer(context)
    listed_tasks = {task.task for task in (*race_questions, *(summary.for_you if summary else ()))}
    items = [
        *effects_in_doubt,
        *(
            Need(
                kind="input",
                of=task.task,
                title=task.title,
                why=task.why,
                task=task.task,
                offered_answers=task.offered_answers,
            )
            for task in race_questions
        ),
        *_list_queue_items(summary),
        *(
            Need(
                kind="answers" if item.done else "on hold",
                of=item.task,
                title=item.title,
                why=item.why,
                task=item.task,
            )
            for item in load_cached_notices(context.space)[:MAX_ITEMS_PER_KIND]
        ),
        *_list_race_items(context, listed_tasks),
        *_list_effect_requests(context),
        *_list_effect_task_items(context),
        *_list_fact_conflicts(context),
        *_list_task_conflicts(context),
        *_list_member_problems(context),
        *_list_quarantined_items(context),
    ]
    items = sort_riskiest_first(sorted(items, key=lambda item: -item.holds_up))
    return Needs(
        wrong=tuple(item for item in items if item.kind in PROBLEM_KINDS),
        waits=tuple(item for item in items if item.kind not in PROBLEM_KINDS),
    )


def list_effects_in_doubt(context: Context) -> tuple[Need, ...]:
    """Return an item for each effect whose outcome the ledger does not know."""
    try:
        rows = effects(context).effects
    except WaggleError:  # The ledger is missing or unreachable; `waggle effects` reports that.
        return ()
    return tuple(
        Need(
            kind="in doubt",
            of=effect.key,
            title=effect.key,
            why=f"{effect.by} started it, and its outcome is unknown. {effect.said.strip()[-200:]}",
        )
        for effect in rows
        if effect.state == "in doubt"
    )


def _list_queue_items(summary: QueueSummary | None) -> Iterator[Need]:
    if summary is None:
        return
    groups: dict[Kind, list[WaitingTask]] = {
        "failed": summary.failed[:MAX_ITEMS_PER_KIND],
        "input": summary.questions,
        "review": summary.for_you,
    }
    for kind, tasks in groups.items():
        for task in tasks:
            yield Need(
                kind=kind,
                of=task.result or task.task,
                title=task.title,
                why=task.why,
                task=task.task,
                holds_up=task.holds_up,
                verdict=task.verdict,
                finding=task.finding,
                briefing=task.briefing,
                offered_answers=task.offered_answers,
            )


def _list_race_items(context: Context, reviewed: set[str]) -> Iterator[Need]:
    """Yield items for tasks whose candidates are not handled by the queue."""
    titles = list_open_races(context.space, reviewed)
    with_rulings = rulings.filter_tasks_with_rulings(context.space.refresh_view(), titles)
    for task, title in titles.items():
        outcome = leaderboard.rank_candidates(context.space, task)
        has_ruling = task in with_rulings
        for need in _list_items_for_race_outcome(context, title, outcome, has_ruling=has_ruling):
            first = outcome.winner or outcome.places[0].candidate
            briefing = leaderboard.load_briefing(context.space, first.id)
            yield replace(need, finding=outcome.finding, briefing=briefing)


def _list_items_for_race_outcome(
    context: Context, title: str, outcome: Outcome, *, has_ruling: bool
) -> Iterator[Need]:
    leader, task = outcome.winner, outcome.task
    if leader is None:
        best = outcome.places[0].candidate if outcome.places and not has_ruling else None
        verdict = best.verdict if best and best.rejected is None else None
        if best and verdict and verdict.awaits_review:
            reason = verdict.reason
            yield Need(
                kind="review", of=best.id, title=title, why=reason, task=task, verdict=verdict
            )
        elif best:
            yield Need(kind="failed", of=task, title=title, why=outcome.said, task=task)
        return
    if (outcome.equals or outcome.finding.needs_person) and not has_ruling:
        question_item = _find_open_question(context, title, outcome)
        yield question_item or Need(kind="tied", of=task, title=title, why=outcome.said, task=task)
        return
    downvotes = () if has_ruling else votes.list_rejections(context.space.refresh_view(), leader.id)
    if downvotes:
        objections = [
            f"{label_writer(voter, context.space.replica)}: {reason}"
            for voter, reason in downvotes
            if reason
        ]
        reason = format_truncated_list(objections, 2) or f"{len(downvotes)} voted against it"
        yield Need(
            kind="objection",
            of=leader.id,
            title=title,
            why=reason,
            task=task,
            verdict=leader.verdict,
        )
        return
    yield Need(
        kind="leads", of=leader.id, title=title, why=outcome.said, task=task, verdict=leader.verdict
    )


def _find_open_question(context: Context, title: str, outcome: Outcome) -> Need | None:
    """Return the item for an unanswered question about tied candidates, if there is one."""
    pending = read_cache_file(context.space.get_run_path(outcome.task, QUESTION_FILE), OpenQuestion)
    if pending is None or tiebreak.is_answered(
        context.space.refresh_view(), outcome.task, pending.call.serialized, context.space.replica
    ):
        return None
    names = {item.id: item.name for item in outcome.equals}
    values = tuple(
        PossibleAnswer(
            value=side.value,
            by=format_truncated_list(
                [names[candidate_id] for candidate_id in side.candidates if candidate_id in names],
                4,
            ),
        )
        for side in pending.question.sides
    )
    if sum(bool(item.by) for item in values) < 2:
        return None  # The question was about other candidates.
    reason = (
        f"{len(names)} candidates pass the same tests but differ on this input. Your answer "
        "becomes a test."
    )
    return Need(
        kind="question",
        of=outcome.task,
        title=title,
        asks=pending.question.call,
        why=reason,
        task=outcome.task,
        values=values,
    )


def _list_effect_requests(context: Context) -> Iterator[Need]:
    for request in requests.iter_open_requests(context.space):
        is_for_task = request.body.offer.startswith(TASK_PREFIX)
        if not is_for_task and requests.is_approved(context.space, request.id) is None:
            command_line = " ".join((request.body.offer, *request.body.values))
            reason = (
                f"{label_writer(request.by, context.space.replica)} requests {command_line}, "
                f"valid until {format_epoch_ms(request.until_ms)}"
            )
            yield Need(kind="effect", of=request.id, title=request.body.effect, why=reason)


def _list_effect_task_items(context: Context) -> Iterator[Need]:
    """Yield the effect tasks that need a person. Those in doubt are listed from the ledger."""
    for row in list_effect_tasks(context.space):
        why = f"effect {row.offer}: {row.why}"
        if row.state == "needs approval" and row.request:
            yield Need(
                kind="effect",
                of=row.request,
                title=row.title,
                why=why,
                task=row.task,
                answers=row.answers,
            )
        elif row.state in {"on hold", "failed"}:
            yield Need(kind="on hold", of=row.task, title=row.title, why=why, task=row.task)


def _list_fact_conflicts(context: Context) -> Iterator[Need]:
    for register in FACTS.list_conflicts(context.space.refresh_view(), MAX_ITEMS_PER_KIND):
        current = register.latest_head
        yield Need(
            kind="fact",
            of=current.entity,
            title=current.attribute,
            values=tuple(_list_fact_conflict_answers(context, register)),
            seen=",".join(head.id[:12] for head in register.heads),
        )


def _list_fact_conflict_answers(
    context: Context, register: Register[Fact]
) -> Iterable[PossibleAnswer]:
    for head in register.heads:
        source = f", from {head.source}" if head.source else ""
        by = f"{label_writer(head.writer, context.space.replica)}{source}"
        yield PossibleAnswer(value="(retracted)" if head.value is None else head.value, by=by)


def _list_task_conflicts(context: Context) -> Iterator[Need]:
    db = context.space.refresh_view()
    for task in task_lists.list_tasks(db, MAX_ITEMS_PER_KIND, conflicts=True):
        names = format_truncated_list(
            [name for name, field in read_task_fields(db, task.id).items() if field.has_conflict], 5
        )
        reason = f"two devices changed its {names}"
        yield Need(kind="task", of=task.id, title=task.body.title, why=reason, task=task.id)


def _list_member_problems(context: Context) -> Iterator[Need]:
    for member in list_replicas(context.space):
        if member.forked == "open":
            reason = "its log has forked, because a copy of its store was used"
            yield Need(
                kind="forked", of=member.replica, title=format_device(member.replica), why=reason
            )
    for agent in list_agents(context):
        if agent.state in {"suspect", "lapsed"} and agent.doing:
            reason = f"no heartbeat since {agent.seen or agent.since}, while working on a task"
            name = format_writer(f"{agent.replica}/{agent.name}", context.space.replica)
            yield Need(
                kind="silent", of=name, title=label_agent(name), why=reason, task=agent.doing
            )


def _list_quarantined_items(context: Context) -> Iterator[Need]:
    with suppress(WaggleError):  # `waggle held` reports unreadable entries.
        for entry in list_quarantined(context.space.objects, context.space.name)[
            :MAX_ITEMS_PER_KIND
        ]:
            locations = [
                f"{finding.rule} in {finding.place}:{finding.line}"
                for finding in entry.draft.findings
            ]
            yield Need(
                kind="secret",
                of=entry.id,
                title=shorten_id(entry.id),
                why=format_truncated_list(locations, 3),
            )
