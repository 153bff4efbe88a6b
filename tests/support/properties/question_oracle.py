"""When a question may be completed, and by which answer, recomputed from a list of entries.

This shares no code with the rule. It knows what each sample says from the script that made it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from msgspec import UNSET, Struct

from waggle.core.log.format.entry import Entry
from waggle.core.state.task_entries import TaskAdd, TaskEdit
from waggle.core.votes.checks import Check
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.question_records import BallotRequest
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.votes.votes import Vote

Wording = tuple[str, ...]
"""A question's prompt, followed by the conclusions of the questions before it."""


class Sample(Struct, frozen=True):
    """What a scripted agent was asked, and what it concluded."""

    task: str
    wording: Wording
    conclusion: str | None
    """None for a malformed reply or a failed run."""


class UnmetConditionError(AssertionError):
    """A question was completed without its condition."""


def get_chosen_sample(entry: Entry) -> str | None:
    """Return the sample that `entry` chooses, if it records a choice."""
    if isinstance(entry.body, ResultChosen):
        return entry.body.candidate
    if isinstance(entry.body, Vote) and entry.by.name == "waggle-count":
        return entry.body.candidate
    return None


class QuestionOracle:
    """Judges the questions of one device. All devices must be trusted, and no cycle may exist."""

    def __init__(
        self,
        entries: Iterable[Entry],
        tasks: Mapping[str, TaskAdd],
        samples: Mapping[str, Sample],
        premises: Mapping[str, tuple[str | None, ...]],
    ) -> None:
        """Store what is known. `premises` are the conclusions that each step was added after."""
        self._premises = premises
        self._entries = sorted(entries, key=lambda entry: (entry.at, entry.replica))
        self._tasks = tasks
        self._samples = {item.id: samples[item.id] for item in self._entries if item.id in samples}

    def get_wording(self, task: str) -> Wording:
        """Return what an agent would now be asked for `task`."""
        body = self._tasks[task]
        earlier = [self.find_answer(item) for item in body.depends if item in self._tasks]
        return (body.prompt, *filter(None, earlier))

    def list_sources(self, task: str) -> list[str]:
        """Return the tasks whose samples count for `task`. A replaced step has none."""
        body = self._tasks[task]
        if not body.step:
            return [task]
        if self.get_wording(task)[1:] != self._premises[task]:
            return []
        twins = [name for name, other in self._tasks.items() if other.step == body.step]
        edits = [entry.body for entry in self._entries if isinstance(entry.body, TaskEdit)]
        edited = [edit.task for edit in edits if edit.task in twins and edit.prompt is not UNSET]
        if edited and self._tasks[edited[-1]].prompt != body.prompt:
            return []
        return twins

    def list_current_samples(self, task: str) -> dict[str, str | None]:
        """Return the conclusion of each sample that was made for the present wording of `task`."""
        wording = self.get_wording(task)
        sources = self.list_sources(task)
        return {
            name: sample.conclusion
            for name, sample in self._samples.items()
            if sample.task in sources and sample.wording == wording
        }

    def find_answer(self, task: str) -> str | None:
        """Return the conclusion that a person has approved, or else the one chosen first."""
        return self.find_approved(task) or next(iter(self.list_chosen(task)), None)

    def find_approved(self, task: str) -> str | None:
        """Return the conclusion of the latest approval, unless it is outdated or was undone."""
        sources = self.list_sources(task)
        rulings = [item for item in self._list_rulings() if isinstance(item, Ruling)]
        latest = {item.task: item for item in rulings if item.task in sources}
        rejected = self._list_rejected()
        approvals = [item for item in latest.values() if item.candidate not in rejected]
        approvals.sort(key=lambda item: item.made)
        if not approvals:
            return None
        return self.list_current_samples(task).get(approvals[-1].candidate or "")

    def list_chosen(self, task: str) -> list[str]:
        """Return the conclusions of the choices that still apply to `task`, earliest first."""
        eligible = self._list_eligible(task)
        chosen = [(entry.at, get_chosen_sample(entry) or "") for entry in self._entries]
        return [eligible[sample] for _, sample in sorted(chosen) if sample in eligible]

    def justify_choice(self, sample: str) -> str:
        """Return the condition that allows choosing `sample` now, or raise UnmetConditionError."""
        task = self._samples[sample].task
        body = self._tasks[task]
        if body.step:  # the sample may belong to a twin that is replaced itself
            twins = [name for name, other in self._tasks.items() if other.step == body.step]
            task = next(filter(self.list_sources, twins), task)
        eligible = self._list_eligible(task)
        _require(sample in eligible, "it is malformed, outdated or rejected")
        _require(self.find_answer(task) is None, "the question has an answer already")
        _require(not self.is_ballot_owed(task), "a requested ballot is owed")
        conclusion = eligible[sample]
        balances = self._compute_vote_balances(eligible)
        _require(balances[conclusion] >= 0, "it was voted out")
        has_check = bool(body.check or body.has_check_function)
        if has_check:
            _require(conclusion in self._list_checked(eligible, passed=True), "it has not passed")
        failed = self._list_checked(eligible, passed=False)
        _require(conclusion not in failed, "it has failed the check")
        if not body.lead:
            return "the ranking"
        if has_check and body.lead == 1:
            return "the check"

        counts = Counter(item for item in eligible.values() if item not in failed)
        judged = self._list_judged(eligible, score=0)
        # A judge's rejection must not hand the lead to the last conclusion that remains.
        rivals = [
            count
            for item, count in counts.items()
            if item != conclusion and (balances[item] >= 0 or item in judged)
        ]
        if counts[conclusion] - max(rivals, default=0) >= body.lead:
            return "the lead and the check" if has_check else "the lead"
        approved = self._list_judged(eligible, score=100) - failed
        approved = {item for item in approved if balances[item] > 0}
        _require(approved == {conclusion}, f"the count is {counts}, and judges approved {approved}")
        return "the judge"

    def is_ballot_owed(self, task: str) -> bool:
        """Return whether a judge of the latest request has yet to vote on one of its answers."""
        current = self.list_current_samples(task)
        requests = [
            (entry.replica, entry.body)
            for entry in self._entries
            if isinstance(entry.body, BallotRequest) and current.keys() & set(entry.body.candidates)
        ]
        if not requests:
            return False
        replica, request = requests[-1]
        eligible = self._list_eligible(task)
        shown = {eligible[sample] for sample in request.candidates if sample in eligible}
        shown -= self._list_checked(eligible, passed=False)
        heard = {(voter, eligible[sample]) for voter, sample in self._list_votes(eligible)}
        owed = {(f"{replica}/{judge}", item) for judge in request.judges for item in shown}
        return not owed <= heard

    def _list_rulings(self) -> list[Ruling | Rejection]:
        bodies = [item.body for item in self._entries if isinstance(item.body, Ruling | Rejection)]
        return sorted(bodies, key=lambda body: body.made)

    def _list_rejected(self) -> set[str | None]:
        latest = {ruling.candidate: ruling for ruling in self._list_rulings()}
        return {sample for sample, ruling in latest.items() if isinstance(ruling, Rejection)}

    def _list_eligible(self, task: str) -> dict[str, str]:
        """Return the well-formed current samples whose conclusion no person has rejected."""
        current = self.list_current_samples(task)
        rejected = {current.get(sample or "") for sample in self._list_rejected()}
        return {name: item for name, item in current.items() if item and item not in rejected}

    def _list_checked(self, eligible: Mapping[str, str], *, passed: bool) -> set[str]:
        checks = [entry.body for entry in self._entries if isinstance(entry.body, Check)]
        return {
            eligible[check.candidate]
            for check in checks
            if check.candidate in eligible and (check.exit == 0) == passed
        }

    def _list_votes(self, eligible: Mapping[str, str]) -> dict[tuple[str, str], int]:
        """Return the latest score by voter and sample."""
        scores = {}
        for entry in self._entries:
            is_choice = get_chosen_sample(entry) is not None
            if isinstance(entry.body, Vote) and entry.body.candidate in eligible and not is_choice:
                scores[entry.writer, entry.body.candidate] = entry.body.score
        return scores

    def _list_judged(self, eligible: Mapping[str, str], *, score: int) -> set[str]:
        return {
            eligible[sample]
            for (voter, sample), given in self._list_votes(eligible).items()
            if voter.endswith("-judge") and given == score
        }

    def _compute_vote_balances(self, eligible: Mapping[str, str]) -> Counter[str]:
        """Return how many more voters approve than reject each conclusion."""
        opinions = {
            (voter, eligible[sample], score)
            for (voter, sample), score in self._list_votes(eligible).items()
        }
        balances: Counter[str] = Counter()
        for _, conclusion, score in opinions:
            balances[conclusion] += (score > 50) - (score < 50)
        return balances


def _require(condition: bool, problem: str) -> None:  # noqa: FBT001 - like `assert`
    if not condition:
        raise UnmetConditionError(f"an answer was chosen although {problem}")
