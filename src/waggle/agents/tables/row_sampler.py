"""Asks the agents of a table about one row."""

from __future__ import annotations

import asyncio
import itertools
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.steps.decide import RunPrograms, StepSampler
from waggle.agents.steps.step_agents import SampleTurn, takes_sample_number
from waggle.agents.steps.step_outages import find_pauses
from waggle.agents.steps.step_waits import OpenSpace
from waggle.agents.tables.listing import TableListing
from waggle.agents.tables.panel import find_agent_name, iter_turns
from waggle.agents.tables.renamed_agents import find_present_names
from waggle.agents.tables.table_plan import TablePlan
from waggle.agents.tables.unusable_replies import UnusableReply, list_unspent, read_uncounted
from waggle.base.errors import WaggleError
from waggle.base.utils.clock import SAMPLES_MAX
from waggle.base.utils.ids import get_writer_name
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.winners.chosen_answers import AnswerReader


class NoAgentLeftError(Exception):
    """A row needs a sample, and each agent that could give it has failed."""


class RowRound(Struct, frozen=True, kw_only=True):
    """How the known rows of one run are asked, or the others."""

    plan: TablePlan
    listing: TableListing
    order: Sequence[str]
    """The names of the agents that take turns."""
    attempts: int
    is_scoring: bool
    """Whether every agent answers, although the rule could choose with fewer."""
    open_space: OpenSpace
    run_programs: RunPrograms
    slots: asyncio.Semaphore
    """Limits the samples that functions and endpoints are asked for concurrently."""
    warn: Callable[[str], object]


class RowSampler(StepSampler):
    """Takes the row with `prompt` as far as the rule can. `run` raises what keeps it from that."""

    _reads_own_choice = False

    def __init__(self, row_round: RowRound, prompt: str) -> None:
        plan = row_round.plan
        self._round = row_round
        self._agents = {name: plan.agents[name] for name in row_round.order}
        request = replace(
            plan.request.step,
            prompt=prompt,
            agents=list(self._agents.values()),
            warn=row_round.warn,
            log_warning=row_round.warn,
        )
        self.unusable: Sequence[UnusableReply] = ()
        """The row's replies that cannot count, as last read."""
        self._present_names: dict[str, str] = {}
        body = plan.build_row_body(prompt, row_round.attempts)
        super().__init__(request, body, row_round.open_space, self._race_programs)

    @property
    def agent_errors(self) -> dict[str, WaggleError]:
        """Why each endpoint or program that has failed on this row gave no sample, by its name."""
        errors = self._outages.errors
        return {
            name: errors[str(item)] for name, item in self._agents.items() if str(item) in errors
        }

    def _race_programs(
        self, task: Task, programs: Sequence[str], attempts: int
    ) -> Awaitable[Sequence[str]]:
        # At its limit, a race would pay the agents to vote, although nobody has named a judge.
        is_judging = self._request.has_judge and not programs
        return self._round.run_programs(task, programs, attempts if is_judging else SAMPLES_MAX)

    def _has_judges(self) -> bool:
        return self._request.has_judge

    def _read_decision(self, space: LocalSpace, reader: AnswerReader, task: Task) -> AnswerDecision:
        decision = reader.read_decision(task)
        uncounted = read_uncounted(space, reader, task, decision)
        self.unusable = uncounted.unusable
        agents = self._round.plan.agents
        self._present_names = find_present_names(space, task.id, decision.answers, agents)
        unspent = len(list_unspent(self.unusable, self._round.listing)) + uncounted.rejected_people
        return decision.with_attempts(min(self._round.attempts + unspent, SAMPLES_MAX))

    def _name_turn(self, author: str) -> str:
        if self._round.is_scoring:  # a score belongs to an agent with its name and options
            return get_writer_name(author)
        return self._present_names.get(author) or get_writer_name(author)

    def _count_samples(self, decision: AnswerDecision) -> Counter[str]:
        listing = self._round.listing
        unspent = list_unspent(self.unusable, listing)
        spent = (item for item in decision.tally.authors if get_writer_name(item) not in unspent)
        return Counter(find_agent_name(self._name_turn(item), listing.agents) for item in spent)

    def _list_unheard(self, decision: AnswerDecision) -> list[str]:
        """Return the agents that have yet to be scored on this row, and have not failed."""
        if not self._round.is_scoring:
            return []
        used = self._count_samples(decision)
        return [name for name in self._agents if not used[name] and name not in self.agent_errors]

    def _is_finished(self, decision: AnswerDecision) -> bool:
        if not self._round.is_scoring:
            return decision.chosen is not None
        if self._list_unheard(decision):
            return False
        # The estimate needs the samples that a vote would take, but no choice, check or judge.
        needs_samples = decision.propose().action is QuestionAction.SAMPLE
        return not (needs_samples and self._list_next_agents(decision))

    def _finish(
        self, space: LocalSpace, reader: AnswerReader, task: Task, decision: AnswerDecision
    ) -> None:
        """Do nothing, since every reader of a table gets its rows from row_records.py."""

    def _start_work(
        self, space: LocalSpace, reader: AnswerReader, task: Task, decision: AnswerDecision
    ) -> Awaitable[Sequence[str]] | None:
        if unheard := self._list_unheard(decision):
            return self._start_samples(space, reader, task, decision, len(unheard))
        return super()._start_work(space, reader, task, decision)

    def _list_next_agents(self, decision: AnswerDecision) -> list[str]:
        turns = iter_turns(self._round.order, self._count_samples(decision), self._round.attempts)
        failed = self.agent_errors
        return [name for name in turns if name not in failed]

    def _select_turns(self, decision: AnswerDecision, count: int) -> list[SampleTurn]:
        names = self._list_unheard(decision) or self._list_next_agents(decision)
        if not names:
            raise NoAgentLeftError
        # The other agents matter only if one of the next is paused, which is rare.
        if len(names) > count and find_pauses([self._agents[name] for name in names[:count]]):
            paused = find_pauses(self._request.agents)
            names.sort(key=lambda name: str(self._agents[name]) in paused)
        authors = {*decision.tally.authors, *(answer.author for answer in decision.answers)}
        taken = {*map(get_writer_name, authors), *self._present_names.values()}
        turns = []
        for name in names[:count]:
            agent = self._agents[name]
            takes_number = takes_sample_number(agent)
            # A kill can have lost an earlier sample than the last one.
            options = (SampleTurn(agent, n, takes_number, name) for n in itertools.count())
            turn = next(option for option in options if option.author not in taken)
            taken.add(turn.author)
            turns.append(turn)
        return turns

    async def _call_agent(self, task: Task, text_hash: str, turn: SampleTurn) -> None:
        async with self._round.slots:
            await super()._call_agent(task, text_hash, turn)
