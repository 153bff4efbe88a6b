"""What the log says about each row of a table."""

from __future__ import annotations

from collections.abc import Iterable
from collections.abc import Set as AbstractSet

from msgspec import Struct

from waggle.agents.records.query_costs import sum_usage_by_agent
from waggle.agents.steps.step_tasks import find_task_to_continue
from waggle.agents.tables.listing import RULES_VERSION
from waggle.agents.tables.unusable_replies import UnusableReply, list_all_answers, read_uncounted
from waggle.base.errors import NotFoundError
from waggle.base.utils import local_files
from waggle.base.utils.clock import SAMPLES_MAX
from waggle.base.utils.ids import get_writer_name
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.mentions import MentionCursor, get_mention_cursor
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes import answer_schemas, conclusions, json_values
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.votes.answer_tally import Conclusion, find_self_agreeing_model
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.explanations import split_explanation
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text
from waggle.core.winners.chosen_digests import read_mentioned_tasks
from waggle.core.winners.ignored_order import explain_ignored_order
from waggle.core.winners.samples import extract_conclusion

NEVER = SAMPLES_MAX + 1
"""The `attempts_needed` of a row that only a judge or a person can decide."""
_STEPS_PER_READER = 256
"""A reader remembers each decision, which would add up over a large table."""


class RecordedAnswer(Struct, frozen=True, array_like=True, gc=False):
    """The samples of a row that agree."""

    candidate: str
    value: str
    """As JSON."""
    authors: tuple[str, ...]
    """The agents' names in the log. A person's answer has none."""
    confidences: tuple[int, ...]
    is_viable: bool
    """Whether it has neither failed the check nor been voted out."""
    explanation: str = ""


class RowRecord(Struct, frozen=True, array_like=True, gc=False):
    """The decision on one row, as far as a report needs it."""

    task: str
    authors: tuple[str, ...]
    """The agents that have used an attempt, even for an answer that cannot count."""
    answers: tuple[RecordedAnswer, ...]
    chosen: str
    """The candidate of one of `answers`, or ""."""
    is_approved: bool
    attempts_needed: int
    """The least limit on its samples with which the rule goes on by itself."""
    unusable: tuple[UnusableReply, ...]
    cost_microusd: int
    unpriced: int = 0
    """How many answers that cost leaves out."""
    dispute: str = ""
    """Why its approval may be against another person's decision."""
    has_self_agreement: bool = False
    """Whether several samples have reached the chosen answer, and all are from one model."""
    has_ignored_order: bool = False
    """Whether the votes for the chosen answer list its items in different orders."""
    was_decided: bool = False
    """Whether the agents have ever decided it, whatever a person has done since."""
    is_overruled: bool = False
    """Whether a person has replaced or rejected the first answer that they decided on."""
    approved_ms: int = 0


def read_row_record(space: LocalSpace, reader: AnswerReader, step: str) -> RowRecord | None:
    """Return the record of `step`, or None if it has no task. Raise `not_found` for a lost text."""
    task = find_task_to_continue(space, reader, step)
    if task is None:
        return None
    decision = reader.read_decision(task)
    uncounted = read_uncounted(space, reader, task, decision)
    usages = sum_usage_by_agent(space.view.db, task.id)
    was_decided, is_overruled = _compare_with_first_choice(space, reader, task, decision)
    return RowRecord(
        task=task.id,
        authors=tuple(sorted(map(get_writer_name, decision.tally.authors - uncounted.people))),
        answers=tuple(
            _read_answer(space, task, decision, item) for item in decision.tally.conclusions
        ),
        chosen=decision.chosen.id if decision.chosen else "",
        is_approved=bool(decision.approved_ms),
        attempts_needed=_count_attempts_needed(decision, uncounted.rejected_people),
        unusable=uncounted.unusable,
        cost_microusd=sum(usage.cost_microusd or 0 for usage in usages),
        unpriced=sum(usage.unpriced for usage in usages),
        dispute=decision.conflict if decision.approved_ms else "",
        has_self_agreement=bool(find_self_agreeing_model(decision.tally, decision.chosen)),
        has_ignored_order=bool(explain_ignored_order(space, task, decision)),
        was_decided=was_decided,
        is_overruled=is_overruled,
        approved_ms=decision.approved_ms,
    )


def _compare_with_first_choice(
    space: LocalSpace, reader: AnswerReader, task: Task, decision: AnswerDecision
) -> tuple[bool, bool]:
    """Return `was_decided` and `is_overruled` for the row `task`."""
    if not (decision.approved_ms or reader.list_past_decisions(task)):
        return decision.chosen is not None, False
    answers = list_all_answers(space, reader, task)
    chosen_at, _ = reader.read_choices(task, [answer.id for answer in answers])
    if not chosen_at:
        return False, False
    first = min(chosen_at, key=lambda answer: (chosen_at[answer], answer))
    for conclusion in decision.tally.conclusions:
        agreeing = {answer.id for answer in conclusion.answers}
        if decision.chosen and agreeing.issuperset({first, decision.chosen.id}):
            return True, bool(decision.correction)
    return True, True


def _count_attempts_needed(decision: AnswerDecision, rejected_people: int) -> int:
    if decision.has_choice:
        return NEVER
    proposal = decision.with_attempts(SAMPLES_MAX).propose()
    if proposal.action is QuestionAction.SAMPLE:
        return len(decision.tally.authors) - rejected_people + proposal.count
    if proposal.action in {QuestionAction.CHOOSE, QuestionAction.CHECK}:
        return 0
    return NEVER


def _read_answer(
    space: LocalSpace, task: Task, decision: AnswerDecision, conclusion: Conclusion
) -> RecordedAnswer:
    chosen_id = decision.chosen.id if decision.chosen else None
    shown = next((item for item in conclusion.answers if item.id == chosen_id), conclusion.first)
    counted = decision.tally.authors
    samples = [item for item in conclusion.answers if item.raced and item.author in counted]
    explanation = ""
    if task.body.wants_reasoning and samples:
        author = shown if shown.raced else samples[0]  # a person gives no explanation
        explanation, _ = split_explanation(read_answer_text(space, author), author.conclusion)
    return RecordedAnswer(
        candidate=shown.id,
        value=json_values.format_json(read_answer_value(space, task, shown)),
        authors=tuple(get_writer_name(sample.author) for sample in samples),
        confidences=tuple(item.confidence for item in samples if item.confidence is not None),
        is_viable=conclusion.has_passed is not False and not conclusion.is_voted_out,
        explanation=explanation,
    )


def read_answer_value(space: LocalSpace, task: Task, answer: BallotCandidate) -> object:
    """Return the JSON value of `answer`. Raise `not_found` if its text has not arrived."""
    text = extract_conclusion(answer, read_answer_text(space, answer))
    if not task.body.schema:
        return conclusions.remove_decoration(text)
    try:
        return answer_schemas.read_recorded_value(text, task.body.schema)
    except ValueError:  # a caller's type has accepted it, and can be more lenient than its schema
        return conclusions.list_readings(text)[0]


class _SavedRecords(Struct, frozen=True):
    premises: str
    cursor: MentionCursor
    records: dict[str, RowRecord]


class RowRecords:
    """The results of `read_row_record` for `steps`. It reads only those that entries have named."""

    def __init__(self, store_dir: str, steps: Iterable[str]) -> None:
        self._store_dir = store_dir
        self._steps = set(steps) - {""}
        saved = local_files.TABLE_ROWS.load(store_dir, _SavedRecords)
        if saved is None:
            saved = _SavedRecords("", (0, 0), {})
        self._premises = saved.premises
        self._cursor = saved.cursor
        self.by_step = {step: item for step, item in saved.records.items() if step in self._steps}
        self._unread = self._steps - self.by_step.keys()
        self._is_saved = True
        self.added_cost_microusd = 0
        """By how much the cost of all records has grown. The caller may reset it."""
        self.added_unpriced = 0
        """The same for the number of answers that it leaves out."""

    @property
    def has_unread(self) -> bool:
        """Whether a record can still change without a new entry in the log."""
        return bool(self._unread)

    def refresh(self, space: LocalSpace, deferred: AbstractSet[str] = frozenset()) -> None:
        """Bring `by_step` up to date with the log, but leave the `deferred` steps for later."""
        with space.hold_snapshot():
            view = space.read_snapshot()
            premises = f"{view.trust_digest} {RULES_VERSION}"
            cursor = get_mention_cursor(view.db)
            outdated = self._steps
            if premises == self._premises:
                outdated = self._unread | self._find_named_steps(space, cursor)
            self._unread = outdated & deferred
            for index, step in enumerate(outdated - deferred):
                if index % _STEPS_PER_READER == 0:
                    reader = AnswerReader(space)
                self._read_again(space, reader, step)
        if (premises, cursor) != (self._premises, self._cursor):
            self._is_saved = False
        self._premises = premises
        self._cursor = cursor

    def _find_named_steps(self, space: LocalSpace, cursor: MentionCursor) -> set[str]:
        if cursor == self._cursor:  # also in an empty log, where the view cannot tell what is new
            return set()
        db = space.view.db
        named = read_mentioned_tasks(db, self._cursor)
        if named is None:
            return self._steps
        return self._steps.intersection(task.body.step for task in list_tasks_by_id(db, named))

    def _read_again(self, space: LocalSpace, reader: AnswerReader, step: str) -> None:
        before = self.by_step.pop(step, None)
        try:
            record = read_row_record(space, reader, step)
        except NotFoundError:  # no entry says when the file of a long answer arrives
            self._unread.add(step)
            return
        if record is None:
            return
        self.by_step[step] = record
        self.added_cost_microusd += record.cost_microusd - (before.cost_microusd if before else 0)
        self.added_unpriced += record.unpriced - (before.unpriced if before else 0)
        self._is_saved = self._is_saved and record == before

    def save(self) -> None:
        """Store the records for the next reader, unless they are stored already."""
        if not self._is_saved:
            current = {key: item for key, item in self.by_step.items() if key not in self._unread}
            saved = _SavedRecords(self._premises, self._cursor, current)
            local_files.TABLE_ROWS.save(self._store_dir, saved)
            self._is_saved = True
