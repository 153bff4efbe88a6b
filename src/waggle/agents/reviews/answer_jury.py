"""Do what the rule asks for a question, short of sampling: check, ask judges, and choose.

Each step is recorded before the next, so any device can continue after an interruption.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from msgspec import Struct

from waggle.agents import command_lines
from waggle.agents.reviews.answer_check import ConclusionChecker
from waggle.agents.reviews.answer_vote import BallotCollector, JudgeFailure
from waggle.base.errors import WaggleError
from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import shorten_id
from waggle.core.events import EventName
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.question_terms import is_counted
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_rule import QuestionAction, RuleProposal
from waggle.core.votes.answer_tally import JUDGE_SUFFIX
from waggle.core.votes.question_records import (
    BALLOT_ANSWERS_MAX,
    JUDGES_MAX,
    BallotRequest,
    JudgeAnnouncement,
)
from waggle.core.votes.votes import identify_voter
from waggle.core.winners.answer_states import choose_answer, record_state_after_evidence
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.testrunner.setup.environments import EnvironmentCache


class QuestionStalledError(WaggleError):
    """A judge or a check has given no result, so the question stays open."""

    outage_until_ms: int | None = None
    """If a judge's service is unavailable, when it expects to be back, or 0 if that is unknown."""
    paused_judges: tuple[str, ...] = ()
    """The names of the judges whose services are unavailable."""


def _name_judge(agent: str, decision: AnswerDecision | None) -> str:
    """Return the name under which `agent` votes. Avoid `judge-judge` where nothing relies on it."""
    with_suffix = agent[: NAME_CHARS_MAX - len(JUDGE_SUFFIX)] + JUDGE_SUFFIX
    if not agent.endswith("judge"):
        return with_suffix
    if decision is None:
        return agent
    is_author = agent in map(get_writer_name, decision.tally.authors)
    expected_voters = [*decision.electorate, *decision.tally.judges]
    if is_author or with_suffix in map(get_writer_name, expected_voters):
        return with_suffix
    return agent


class Judges(Struct, frozen=True, kw_only=True):
    """The agents that can vote on this device."""

    named: str | None = None
    """The one that the user has named."""
    agents: Sequence[str] = ()
    """Without one, the known clients among these vote."""

    def list_specs(self, decision: AnswerDecision | None = None) -> dict[str, str]:
        """Return each judge's command, by the name that it votes under in `decision`."""
        specs = {}
        for spec in [self.named] if self.named else self.agents:
            command = command_lines.resolve_agent_spec(spec)
            if self.named or command.judges_unasked:
                specs[_name_judge(command.name, decision)] = spec
        return dict(list(specs.items())[:JUDGES_MAX])

    def select(self, decision: AnswerDecision, replica: str) -> dict[str, str]:
        """Return those of `list_specs` that should vote now, on the device `replica`."""
        tally = decision.tally
        action = decision.propose(is_sampling_over=True).action
        if decision.chosen or action in {QuestionAction.SAMPLE, QuestionAction.CHECK}:
            return {}
        if not self.named and tally.list_owing(tally.named_request):
            return {}
        unheard = {
            name: spec
            for name, spec in self.list_specs(decision).items()
            if not tally.has_voted_on_all(f"{replica}/{name}")
        }
        electors = {
            name: spec
            for name, spec in unheard.items()
            if identify_voter(f"{replica}/{name}", decision.electorate) in decision.electorate
        }
        if not (self.named or decision.terms.lead) and tally.needs_named_judge:
            return electors
        # A count needs no judge. Without one, only agreement makes an unnamed judge unnecessary.
        is_wanted = not decision.terms.lead and (self.named or len(tally.standing) > 1)
        if action is QuestionAction.ASK_JUDGE and tally.owing_judges and not unheard:
            # Their request replaces that of a device which may never give the votes that it owes.
            return self.list_specs(decision)
        is_needed = action is QuestionAction.ASK_JUDGE
        if decision.terms.margin and not (is_wanted or tally.owing_judges):
            is_needed = False  # agents that agree must not make up the margin as their own judges
        if is_needed or (action is QuestionAction.CHOOSE and is_wanted):
            return unheard
        return electors


def may_decide(space: LocalSpace, task: Task) -> bool:
    """Return whether a race or a worker on this device may do more for `task` than add samples."""
    if task.body.has_check_function:  # only the caller of `decide` has that function
        return False
    return not (is_counted(task.body) and space.is_enrolled)


def announce_named_judge(space: LocalSpace, task: Task, named: str | None, by: Agent) -> None:
    """Record that the judge `named`, if any, must be heard on `task`. Call this before sampling."""
    if not (named and task.body.wants_answer) or task.body.lead:
        return
    reader = AnswerReader(space)
    version = reader.read_text_version(task)
    (name,) = Judges(named=named).list_specs()
    if f"{space.replica}/{name}" not in reader.list_announced_judges(version):
        body = JudgeAnnouncement(task=task.id, judge=name, text_hash=version.hash_with_note())
        space.append(Draft(body=body), by)


class AnswerJury(Struct, frozen=True, kw_only=True):
    """What decides one question in a race or a worker, and where its programs run."""

    space: LocalSpace
    task: str
    judges: Judges
    by: Agent
    """The writer of the choice."""
    base: str
    """The commit that judges and the check can read."""
    environments: EnvironmentCache
    directory: str
    check_timeout_s: float
    report: Callable[[EventName, str], object]
    attempts: int | None = None
    """The most samples that the caller allows a lead, in place of the task's own number."""
    may_ask: Callable[[str], bool] = lambda _judge: True
    """Whether a judge, given as its command, may be asked now. If not, the question stays open."""

    async def decide(self) -> RuleProposal:
        """Take the question as far as its samples allow, and return what it needs next.

        Raise QuestionStalledError if the check or a judge gives no result.
        """
        task, decision = self._read_question()
        proposal = decision.propose(is_sampling_over=True)
        if is_counted(task.body) and self.space.is_enrolled:
            return proposal
        if proposal.action is QuestionAction.CHECK and task.body.check:
            error = await self._check_conclusions(task, proposal)
            task, decision = self._read_question()
            proposal = decision.propose(is_sampling_over=True)
            if (
                error and proposal.action is QuestionAction.CHECK
            ):  # no other conclusion has won without it
                raise QuestionStalledError(error.code, error.message, error.next_step)
        if judges := self.judges.select(decision, self.space.replica):
            if not all(map(self.may_ask, judges.values())):
                return proposal
            await self._hold_ballot(decision, judges)
            task, decision = self._read_question()
            proposal = decision.propose(is_sampling_over=True)
        if proposal.action is QuestionAction.CHOOSE and may_decide(self.space, task):
            self._choose(task, proposal)
        else:
            record_state_after_evidence(self.space, task.id)  # named voters may have decided
        return proposal

    def _read_question(self) -> tuple[Task, AnswerDecision]:
        task = find_task(self.space.refresh_view(), self.task)
        return task, AnswerReader(self.space).read_decision(task).with_attempts(self.attempts)

    def _choose(self, task: Task, proposal: RuleProposal) -> None:
        winner = choose_answer(self.space, task, proposal, self.by)
        contenders = proposal.conclusions
        if len(contenders) > 1 and not any(item.approvers for item in contenders):
            self.report(
                "warning",
                f"The answers differ, and no agent voted for any of them. {winner.name}'s answer "
                "won without a vote, so read it before you rely on it.",
            )

    async def _check_conclusions(self, task: Task, proposal: RuleProposal) -> WaggleError | None:
        """Check each conclusion in `proposal`, and return the first error of a check."""
        checker = ConclusionChecker(
            space=self.space,
            task=task,
            base=self.base,
            environments=self.environments,
            directory=self.directory,
            timeout_s=self.check_timeout_s,
        )
        errors = []
        for conclusion in proposal.conclusions:
            answer = conclusion.first
            try:
                run = await checker.check(answer)
            except WaggleError as error:  # another conclusion may still pass
                errors.append(error)
                continue
            self.report("tested", f"{answer.name}'s answer {run.describe_outcome()}")
        return next(iter(errors), None)

    async def _hold_ballot(self, decision: AnswerDecision, judges: dict[str, str]) -> None:
        shown = decision.tally.standing[:BALLOT_ANSWERS_MAX]
        # Without this record, the next worker would decide as if nobody had wanted a judge.
        request = BallotRequest(
            task=self.task,
            candidates=tuple(item.first.id for item in shown),
            judges=tuple(judges),
            is_named=bool(self.judges.named),
        )
        self.space.append(Draft(body=request), self.by)
        collector = BallotCollector(
            space=self.space,
            task=self.task,
            by=self.by,
            base=self.base,
            environments=self.environments,
            directory=self.directory,
            report=self.report,
            asks_both_orders=len(self.judges.list_specs()) == 1,
        )
        async with asyncio.TaskGroup() as group:
            jobs = [
                group.create_task(collector.collect_votes(name, spec, shown))
                for name, spec in judges.items()
                if not decision.tally.has_voted_on_all(f"{self.space.replica}/{name}")
            ]
        if failures := [failure for job in jobs if (failure := job.result())]:
            raise self._build_stalled_error(failures)

    def _build_stalled_error(self, failures: Sequence[JudgeFailure]) -> QuestionStalledError:
        problems = "; ".join(f"{item.name} did not vote: {item.problem}" for item in failures)
        error = QuestionStalledError(
            "failed",
            f"no answer was chosen, because {problems}",
            f"{failures[0].next_step} All answers are kept, and the question stays open until a "
            "judge has voted on them. To pick one yourself, list them with `waggle choose "
            f"{shorten_id(self.task)}`, and run `waggle approve` with its id.",
        )
        paused = [item for item in failures if item.outage_until_ms is not None]
        error.outage_until_ms = max((item.outage_until_ms or 0 for item in paused), default=None)
        error.paused_judges = tuple(item.name for item in paused)
        return error
