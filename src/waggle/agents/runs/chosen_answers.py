"""Read the answers to tasks from the log. ranking/answer_choice.py says which one is chosen."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from waggle.agents.runs.prompts import read_entry_file
from waggle.agents.runs.text_versions import TextVersion
from waggle.errors import WaggleError
from waggle.ranking import answer_choice, outcome
from waggle.ranking.answer_choice import ANSWER_FILE, AnswerDecision, AnswerEvidence, is_answer
from waggle.ranking.ballot import Ballot, BallotCandidate, read_ballot
from waggle.state import voters
from waggle.state.answers import list_relying_tasks
from waggle.state.branch import read_first_choices
from waggle.state.fields import get_task_state_candidate, is_bookkeeping
from waggle.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.utils.clock import timestamp_to_millis
from waggle.utils.ids import get_writer_replica
from waggle.utils.text import shorten_id
from waggle.view.pools import is_enrolled
from waggle.view.trust import get_trusted_replicas

if TYPE_CHECKING:
    from waggle.space import LocalSpace

__all__ = ["AnswerDecision", "AnswerReader", "read_answer_text"]


def read_answer_text(space: LocalSpace, candidate: BallotCandidate) -> str:
    """Return the whole text of `candidate`, which is untrusted, or "" if it is not an answer.

    Raise `not_found` if it is attached as a file that has not arrived.
    """
    if not is_answer(candidate):
        return ""
    content = msgspec.json.decode(candidate.content)
    if isinstance(content, str):
        return content
    data = read_entry_file(space, candidate.author, candidate.at, ANSWER_FILE)
    if not data:
        raise WaggleError(
            "not_found",
            f"the text of answer {shorten_id(candidate.id)} has not been synced yet",
            "Run `waggle sync` on its author's device, and then here.",
        )
    return data.decode(errors="replace")


class AnswerReader:
    """Reads decisions and remembers them, so use a new one after the log has changed."""

    def __init__(self, space: LocalSpace) -> None:
        self._space = space
        self._db = space.refresh_view()
        self._trusted = get_trusted_replicas(self._db, space.replica)
        self._decisions: dict[str, AnswerDecision] = {}

    def read_decision(self, task: Task) -> AnswerDecision:
        """Return the state of the answers to `task`. It is empty if the task wants a change."""
        for question in self._list_in_dependency_order(task, self._is_unread_question):
            self._decisions[question.id] = answer_choice.decide_answer(
                self._read_evidence(question)
            )
        return self._decisions.get(task.id, AnswerDecision())

    def list_given_answers(self, task: Task) -> list[tuple[Task, BallotCandidate]]:
        """Return each dependency of `task` that a text has completed, with that text."""
        given = []
        for dependency in list_tasks_by_id(self._db, task.body.depends):
            answer = self.read_decision(dependency).chosen
            if not dependency.body.wants_answer and (named := self._find_named_result(dependency)):
                texts = filter(is_answer, self._read_ballot(dependency).candidates)
                answer = next((text for text in texts if text.id == named), None)
            if answer is not None:
                given.append((dependency, answer))
        return given

    def list_underlying_answers(self, task: Task) -> list[str]:
        """Return the chosen answers of the direct and indirect dependencies of `task`."""
        dependencies = self._list_in_dependency_order(task, lambda _task: True)[:-1]
        decisions = map(self.read_decision, dependencies)
        return [decision.chosen.id for decision in decisions if decision.chosen]

    def read_text_version(self, task: Task) -> TextVersion:
        """Return the current version of the text of `task`."""
        for dependency in list_tasks_by_id(self._db, task.body.depends):
            self.read_decision(dependency)
        return self._get_text_version(task)

    def _get_text_version(self, task: Task) -> TextVersion:
        decisions = filter(None, map(self._decisions.get, task.body.depends))
        digests = tuple(decision.chosen.result for decision in decisions if decision.chosen)
        return TextVersion(self._space, task, digests)

    def _is_unread_question(self, task: Task) -> bool:
        return task.body.wants_answer and task.id not in self._decisions

    def _list_in_dependency_order(self, task: Task, follows: Callable[[Task], bool]) -> list[Task]:
        """Return `task` after its dependencies, leaving out what `follows` refuses.

        This does not recurse, because a chain can be long, and dependencies can form a cycle.
        """
        ordered: list[Task] = []
        visited: set[str] = set()
        stack = [(task, False)]
        while stack:
            current, is_expanded = stack.pop()
            if is_expanded:
                ordered.append(current)
            elif current.id not in visited and follows(current):
                visited.add(current.id)
                stack.append((current, True))
                stack += [
                    (item, False) for item in list_tasks_by_id(self._db, current.body.depends)
                ]
        return ordered

    def _read_ballot(self, task: Task) -> Ballot:
        return read_ballot(
            self._db, task.id, self._trusted, self._space.replica, with_track_records=False
        )

    def _read_evidence(self, task: Task) -> AnswerEvidence:
        ballot = self._read_ballot(task)
        outdated = self._get_text_version(task).find_outdated_candidates()
        texts = [item for item in ballot.candidates if is_answer(item) and item.id not in outdated]
        texts = answer_choice.drop_rejected_answers(ballot, texts)
        ruling = next(iter(ballot.rulings), None)
        approved = self._find_named_result(task, ruling.made if ruling else 0)
        if ruling and approved is None:
            approved = ruling.candidate
        elected = self._find_elected_answers(task, ballot)
        chosen_at = read_first_choices(self._db, [item.id for item in texts], self._trusted)
        choices = {*elected, *chosen_at}
        # An author cannot replace an answer once it is chosen.
        standing = choices.union(item.id for item in ballot.current)
        relied_on_by = {}
        if len(choices) > 1:
            for choice in choices:
                if relying := list_relying_tasks(self._db, choice, self._trusted):
                    relied_on_by[choice] = relying[0]
        return AnswerEvidence(
            answers=tuple(
                item
                for item in texts
                if item.id in {approved, *elected}
                or (item.id in standing and get_writer_replica(item.author) in self._trusted)
            ),
            approved=approved,
            elected=elected,
            chosen_at=chosen_at,
            relied_on_by=relied_on_by,
            needs_approval=task.body.review,
            has_named_voters=bool(task.body.electorate),
        )

    def _find_elected_answers(self, task: Task, ballot: Ballot) -> frozenset[str]:
        stages = voters.parse_task_rule(task.body)
        approvals = voters.count_deciding_votes(self._space, task)
        return outcome.find_decided_candidates(ballot, stages, approvals)

    def _find_named_result(self, task: Task, since_ms: int = 0) -> str | None:
        """Return what `task done --result` has named for `task` on a person's trusted device."""
        fields = read_task_fields(self._db, task.id)
        state = fields["state"].latest_head
        device = get_writer_replica(state.by)
        if is_bookkeeping("state", state) or timestamp_to_millis(state.at) < since_ms:
            return None
        if device not in self._trusted or is_enrolled(self._db, device):
            return None
        return get_task_state_candidate(fields)
