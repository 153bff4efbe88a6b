"""Which tasks' answers count for a question: its own, and for a step those of its twins too."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import shorten_id
from waggle.core.log.view.digest_cache import CachedDigest
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import prompts, steps
from waggle.core.state.tasks import Task, read_added_body, read_task_fields
from waggle.core.votes import candidates
from waggle.core.votes.ballot import Ballot, BallotCandidate, read_ballot
from waggle.core.votes.rulings import RulingInForce, get_rejections
from waggle.core.winners.text_versions import OUTDATED_REASON, TextVersion

_PREMISE_CHANGED = (
    "It builds on the answer to an earlier step, and that answer is no longer chosen. The next "
    "run of its program asks a new step in its place."
)
WITHDRAWN_REASON = (
    "withdrawn: its task was dropped or removed, and the step was asked again as another task"
)


class AnswerSources(Struct, frozen=True, kw_only=True):
    """The tasks whose candidates are read for one question."""

    version: TextVersion
    twins: Sequence[Task] = ()
    withdrawn: Sequence[Task] = ()
    """The twins that were dropped or removed. Only their rejections still apply."""
    defers_to_twins: bool = False
    """Whether the question is withdrawn itself, while its step goes on in `twins`."""
    premises: Mapping[str, str] = {}
    """The digest of each dependency's answer."""
    has_premises: bool = True
    """False for a step whose dependencies do not have the answers that it was asked with."""
    replacement: str = ""
    """Why the step is no longer asked, if that does not just wait for an answer."""

    @property
    def tasks(self) -> list[Task]:
        """The tasks whose answers can win."""
        if self.defers_to_twins:
            return list(self.twins)
        return [self.version.task, *self.twins]

    def find_outdated_candidates(self) -> dict[str, str]:
        """Return the candidates of all its tasks that do not count, each with its text's hash."""
        outdated = self.find_candidates_for_other_texts()
        if self.defers_to_twins:
            outdated |= self._find_withdrawn_candidates()
        return outdated

    def find_candidates_for_other_texts(self) -> dict[str, str]:
        """Do as `find_outdated_candidates`, but leave out those that are merely withdrawn."""
        version = self.version
        db = version.space.view.db
        if not self.has_premises:
            return candidates.read_text_hashes(db, version.task.id)
        outdated = version.find_outdated_candidates()
        for twin in (*self.twins, *self.withdrawn):
            orders = steps.list_premise_orders(db, twin, self.premises)
            first, *others = (
                self._reorder(order).find_outdated_candidates(twin) for order in orders
            )
            for candidate, text_hash in first.items():
                if all(candidate in other for other in others):
                    outdated[candidate] = text_hash
        return outdated

    def _find_withdrawn_candidates(self) -> dict[str, str]:
        """Return its own candidates, except the rejected ones, which cover those that agree."""
        db = self.version.space.view.db
        task = self.version.task.id
        rejected = get_rejections(db, task)
        hashes = candidates.read_text_hashes(db, task)
        own = candidates.read_stated_digests(db, task)
        return {item: hashes.get(item, "") for item in own if item not in rejected}

    def explain_outdated(self, candidate: str) -> str:
        """Return why `candidate` is among `find_outdated_candidates`."""
        if self.defers_to_twins and candidate in self._find_withdrawn_candidates():
            return WITHDRAWN_REASON
        return OUTDATED_REASON

    def _reorder(self, answers: tuple[str, ...]) -> TextVersion:
        if answers == self.version.answers:
            return self.version  # it has already loaded its prompt
        return replace(self.version, answers=answers)

    def read_ballot(
        self, view: ViewSnapshot, *, with_track_records: bool, with_tests: bool
    ) -> Ballot:
        """Return one ballot with the candidates and rulings of all its tasks."""
        task = self.version.task.id
        own = read_ballot(view, task, with_track_records=with_track_records, with_tests=with_tests)
        if not (self.twins or self.withdrawn):
            return own
        pooled = list(own.candidates)
        rulings = list(own.rulings)
        if self.defers_to_twins:
            rulings = _list_rulings_for_none(own)
        for twin in self.twins:
            other = read_ballot(view, twin.id, with_track_records=False, with_tests=with_tests)
            pooled += other.candidates
            rulings += other.rulings
        for twin in self.withdrawn:
            other = read_ballot(view, twin.id, with_track_records=False, with_tests=False)
            pooled += [item for item in other.candidates if item.rejected is not None]
            rulings += _list_rulings_for_none(other)
        pooled.sort(key=lambda candidate: candidate.id)
        rulings.sort(
            key=lambda item: (item.made, item.operator, item.candidate or ""), reverse=True
        )
        return replace(own, candidates=tuple(pooled), rulings=tuple(rulings))

    def find_restart_ms(self) -> int:
        """Return when the step was asked again after it had been withdrawn, or 0."""
        db = self.version.space.view.db
        withdrawn = list(self.withdrawn)
        if self.defers_to_twins:
            withdrawn.append(self.version.task)
        # A removal records no time, but it is later than the task's last state.
        states = [read_task_fields(db, task.id, "state")["state"] for task in withdrawn]
        asked_at = min(task.at for task in self.tasks)
        if states and all(state.latest_head.at < asked_at for state in states):
            return timestamp_to_millis(asked_at)
        return 0

    def list_withdrawn_answers(self, view: ViewSnapshot) -> list[BallotCandidate]:
        """Return the answers of its withdrawn twins, which an effect may have used before."""
        answers: list[BallotCandidate] = []
        for twin in self.withdrawn:
            ballot = read_ballot(view, twin.id, with_track_records=False, with_tests=False)
            answers += ballot.candidates
        return answers


def _list_rulings_for_none(ballot: Ballot) -> list[RulingInForce]:
    """Return the rulings of `ballot` that reject all earlier answers, also those of its twins."""
    return [ruling for ruling in ballot.rulings if ruling.candidate is None]


def find_sources(
    view: ViewSnapshot, version: TextVersion, dependencies: Mapping[str, CachedDigest]
) -> AnswerSources:
    """Return the sources of the question `version`, given what is known of its `dependencies`."""
    task = version.task
    if not task.body.step:
        return AnswerSources(version=version)
    has_corrections = steps.has_seen_corrections(task, dependencies.values())
    if not (has_corrections and has_premises(view, version)):
        # An answer that is open or has not arrived may yet turn out to be the expected one.
        is_final = len(version.answers) >= len(task.body.depends)
        is_final = is_final or any(item.is_replaced for item in dependencies.values())
        replacement = _PREMISE_CHANGED if is_final else ""
        return AnswerSources(version=version, has_premises=False, replacement=replacement)
    twins = []
    withdrawn = []
    for twin in steps.list_twins(view, task):
        if steps.is_withdrawn(view.db, twin):
            withdrawn.append(twin)
        else:
            twins.append(twin)
    if twins and (edited := steps.find_edited_twin(view, task, twins)):
        replacement = (
            f"Task {shorten_id(edited.id)} has replaced it, because that task has a newer text "
            "for the same step."
        )
        return AnswerSources(version=version, has_premises=False, replacement=replacement)
    premises = {item: known.digest for item, known in dependencies.items() if known.digest}
    return AnswerSources(
        version=version,
        twins=twins,
        withdrawn=withdrawn,
        # Until its step is asked again, it keeps its answer for the steps that build on it.
        defers_to_twins=bool(twins) and steps.is_withdrawn(view.db, task),
        premises=premises,
    )


def has_premises(view: ViewSnapshot, version: TextVersion) -> bool:
    """Return whether the identity of the step `version` follows from its dependencies' answers."""
    task = version.task
    if not task.body.depends:
        return True
    if steps.hash_step(task.body, version.prompt, version.answers) == task.body.step:
        return True
    # The identity is that of the first prompt, which may have been edited since.
    added = read_added_body(view.db, task.id)
    prompt = prompts.complete_prompt(version.space, added.prompt, task.by, task.at)
    return steps.hash_step(added, prompt, version.answers) == task.body.step
