"""Asks about the rows of a table: first the known ones, and then the others, within a budget."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from itertools import islice

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.budget import compute_budget_use
from waggle.agents.command_lines import resolve_logged_spec
from waggle.agents.records.query_costs import AgentUsage, sum_usage_by_agent
from waggle.agents.steps.decide import RunPrograms
from waggle.agents.steps.step_agents import is_program
from waggle.agents.tables.agent_changes import describe_changed_agents
from waggle.agents.tables.answer_classes import list_answer_classes, list_classes
from waggle.agents.tables.left_out_agents import update_left_out
from waggle.agents.tables.listing import (
    ListedRow,
    TableListing,
    forget_inputs,
    load_listing,
    remember_inputs,
    remember_known_rows,
    save_listing,
)
from waggle.agents.tables.near_misses import FIRST_ROWS, describe_near_misses
from waggle.agents.tables.other_files import describe_shared_approvals, find_other_files
from waggle.agents.tables.panel import find_agent_name
from waggle.agents.tables.row_records import RowRecord, RowRecords
from waggle.agents.tables.row_sampler import NoAgentLeftError, RowRound, RowSampler
from waggle.agents.tables.run_costs import ROWS_MEASURED_MAX, estimate_remaining, measure_run
from waggle.agents.tables.table_plan import TablePlan
from waggle.agents.tables.table_report import TableStanding, read_usage_name
from waggle.agents.tables.table_result import CostEstimate, DecidedTable
from waggle.agents.tables.unusable_replies import FIRST_REPLIES, count_first_replies
from waggle.base.errors import WaggleError
from waggle.base.utils.text import (
    end_sentence,
    format_count,
    format_dollars,
    format_truncated_list,
    join_sentences,
    sanitize_line,
)
from waggle.core.events import RowProgress
from waggle.core.log.space import LocalSpace
from waggle.core.state.ignored_decisions import describe_ignored_decisions
from waggle.core.winners.step_result import OpenQuestionError

DEFAULT_JOBS = 64
DEFAULT_PROGRAM_JOBS = 8
PROGRESS_INTERVAL_S = 1
OUTAGE_ROWS_MAX = 32
"""A run stops once its agents have given no usable answer to this many rows in succession."""
PROBLEM_CHARS_MAX = 800
CLASSES_SHOWN_MAX = 10
ROWS_SHOWN_MAX = 10
_ROW_ERROR_CODES = frozenset({"held", "invalid", "limit", "failed"})
"""The errors that a row's own content can cause. Any other would also hit the next row."""
_QUARANTINED = (
    "waggle did not record the row, or a reply to it, because that text seems to contain a "
    "secret, such as a password or a key. If the row contains one, remove it."
)

_OPEN_AFTER_OUTAGE = (
    "Some rows stay open because the other models disagreed while one gave no answer. waggle asks "
    "that model again only where its vote alone can still decide the row. To have the models vote "
    "again on the other open rows, run the command with `--attempts {attempts}`. A model can then "
    "vote more than once, and confirm its own answer."
)
_TO_RETRY = "Once you have fixed the cause, run the command again to retry such rows."


class TableHooks(Struct, frozen=True, kw_only=True):
    """What the interface provides to a run."""

    space: LocalSpace
    run_programs: RunPrograms
    warn: Callable[[str], object]
    on_progress: Callable[[RowProgress], object]
    require_countable: Callable[[Sequence[str]], None] = lambda _names: None
    """Raises an error if the budget cannot count one of the agents with these names."""
    out: str = ""
    """The real path of the output, or else of the current directory."""
    replaced_outputs: Sequence[str] = ()
    """The table's outputs that another table has since written."""


class TableRun:
    """One run of `plan`."""

    def __init__(self, plan: TablePlan, hooks: TableHooks) -> None:
        self._plan = plan
        self._hooks = hooks
        space = hooks.space
        self._store_dir = space.store_dir
        self._earlier = load_listing(self._store_dir)
        listing = remember_inputs(replace(plan.listing, out=hooks.out), self._earlier)
        listing = forget_inputs(listing, hooks.replaced_outputs)
        self._listing = remember_known_rows(listing, self._earlier)
        self._now_ms = space.runtime.now_ms
        known_before = self._earlier.list_known_steps() if self._earlier else []
        self._records = RowRecords(space.store_dir, [*self._listing.list_steps(), *known_before])
        self._records.refresh(space)
        if self._earlier:  # that run may have been killed before it could store its scores
            before = TableStanding(self._earlier, self._records.by_step)
            left_out = update_left_out(self._earlier, before.names, before.outcomes)
            self._listing = replace(self._listing, left_out=left_out)
        self._usages = sum_usage_by_agent(space.view.db)
        self._records.added_cost_microusd = self._records.added_unpriced = 0
        has_programs = any(map(is_program, plan.agents.values()))
        self._jobs = plan.request.jobs or (DEFAULT_PROGRAM_JOBS if has_programs else DEFAULT_JOBS)
        self._problems: dict[str, str] = {}
        """Why each step could not be asked as far as the rule wanted."""
        self._warned: set[str] = set()
        self._on_trial = set(self._listing.options)
        """The endpoints whose first replies have not shown whether any can count."""
        self._hopeless: list[str] = []
        self._stopped = ""
        self._error: WaggleError | None = None
        self._outage_rows = 0
        self._started: set[str] = set()
        """The steps that this run has begun to ask about."""
        self._asked: set[str] = set()
        """Those that it has finished without an outage."""
        self._near_misses_due: int | None = FIRST_ROWS - len(self._list_answered_rows())
        """How many of those it takes to look for near misses, or None once it has looked."""
        self._running: set[str] = set()
        """The steps that are being asked."""
        self._row_cost_microusd: int | None = None
        """The highest cost of a row in this run, once one has been answered."""
        self._row_has_ended = asyncio.Condition()
        self._progress = _ProgressCounter(self._now_ms())

    async def ask_rows(self) -> None:
        """Ask about the rows that need it. Raise an error that is not specific to a row."""
        self._drop_hopeless_agents(self._listing.options)
        save_listing(self._store_dir, self._listing)
        steps = self._listing.list_present_steps()
        records = [record for step, record in self._records.by_step.items() if step in steps]
        if changes := describe_changed_agents(self._listing, self._earlier, records, self._usages):
            self._hooks.warn(changes)
        ticker = asyncio.create_task(self._report_regularly())
        try:
            for is_scoring in (True, False):
                asked_with = None
                while asked_with is not self._listing:  # a round ends when an agent is dropped
                    asked_with = self._listing
                    await self._ask_round(is_scoring=is_scoring)
        finally:
            ticker.cancel()
            await asyncio.wait({ticker})
        if error := self._error or (None if ticker.cancelled() else ticker.exception()):
            raise error
        self._warn_about_earlier_known_rows()
        self._warn_about_open_outage()
        # An early warning has long scrolled away, and a short table has had none.
        if advice := self._describe_near_misses():
            statuses = map(self._read_standing().get_status, self._listing.rows)
            if not {"open", "pending"}.isdisjoint(statuses):
                self._warn_once(advice)

    def build_report(self) -> DecidedTable:
        """Return the table as it is now, also after an error or a cancellation."""
        standing = self._read_standing()
        if self._problems or self._listing.dropped:
            save_listing(self._store_dir, self._add_problems())
        self._records.save()
        usages = sum_usage_by_agent(self._hooks.space.view.db)
        ignored = describe_ignored_decisions(self._hooks.space)
        table = standing.build_report(usages, ignored)
        other_files = find_other_files(self._store_dir, self._listing)
        return replace(
            table,
            shared_approvals=describe_shared_approvals(table.rows, other_files),
            stopped=self._stopped,
            this_run=measure_run(self._usages, usages, len(self._started)),
            remaining=self._estimate_remaining(standing),
        )

    def _add_problems(self) -> TableListing:
        rows = list(self._listing.rows)
        for index, row in enumerate(rows):
            if row.step in self._problems:
                rows[index] = replace(row, problem=self._problems[row.step])
        return replace(self._listing, rows=rows)

    def _read_standing(self) -> TableStanding:
        self._refresh_records()
        return TableStanding(self._add_problems(), self._records.by_step)

    def _refresh_records(self) -> None:
        self._records.refresh(self._hooks.space, deferred=self._running)

    def _warn_once(self, message: str, subject: str = "") -> None:
        if (subject or message) not in self._warned:
            self._warned.add(subject or message)
            self._hooks.warn(message)

    # --- which rows ------------------------------------------------------------------------------

    def _needs_vote(self, standing: TableStanding, row: ListedRow) -> bool:
        if not row.step:
            return False
        status = standing.get_status(row)
        return status == "pending" or (status == "open" and self._plan.request.step.has_judge)

    def _select_rows(self, standing: TableStanding, *, is_scoring: bool) -> list[int]:
        """Return the indexes of the rows of a round, and count what is left of the whole run."""
        rows = self._listing.rows[: self._listing.limit]
        waiting = [index for index, row in enumerate(rows) if self._needs_vote(standing, row)]
        idle = set(range(len(rows))).difference(waiting)
        if is_scoring:
            waiting = [index for index, row in enumerate(rows) if standing.needs_scoring(row)]
            idle.difference_update(waiting)
        open_rows = sum(standing.get_status(rows[index]) == "open" for index in idle)
        steps = Counter(rows[index].step for index in waiting)
        self._progress.start_round(len(rows), len(idle), open_rows, steps)
        distinct = {rows[index].step: index for index in waiting}
        # Rows that fail each time must not end every run before it has reached the others.
        failed = {row.step for row in self._earlier.rows if row.problem} if self._earlier else ()
        return sorted(distinct.values(), key=lambda index: rows[index].step in failed)

    async def _ask_round(self, *, is_scoring: bool) -> None:
        if self._stopped:
            return
        standing = self._read_standing()
        indexes = self._select_rows(standing, is_scoring=is_scoring)
        if indexes:
            self._warn_about_scores(standing)
        order = standing.names if is_scoring else standing.order
        if indexes:
            self._stop_at_budget()
        if indexes and not self._stopped:
            self._hooks.require_countable(order)
        row_round = RowRound(
            plan=self._plan,
            listing=self._listing,
            order=order,
            attempts=standing.count_attempts(order),
            is_scoring=is_scoring,
            open_space=lambda: nullcontext(self._hooks.space),
            run_programs=self._hooks.run_programs,
            slots=asyncio.Semaphore(self._jobs),
            warn=self._warn_once,
        )
        samples_at_once = len(row_round.order) if is_scoring else self._listing.lead
        waiting = iter(indexes)
        async with asyncio.TaskGroup() as group:
            for _ in range(min(len(indexes), max(1, self._jobs // samples_at_once))):
                group.create_task(self._ask_in_turn(row_round, waiting))

    async def _ask_in_turn(self, row_round: RowRound, waiting: Iterator[int]) -> None:
        for index in waiting:
            async with self._row_has_ended:
                await self._row_has_ended.wait_for(self._has_room)
            self._stop_at_budget()
            self._stop_without_agents()
            if self._stopped or row_round.listing is not self._listing:
                return
            self._warn_early_about_near_misses()
            try:
                await self._ask_row(row_round, index)
            except WaggleError as error:  # the rows in progress are paid for, so they may finish
                self._error = self._error or error
                self._stopped = error.message
            async with self._row_has_ended:
                self._row_has_ended.notify_all()

    def _warn_about_scores(self, standing: TableStanding) -> None:
        """Say what the known rows cannot show, while the user can still save the money."""
        listing = self._listing
        if listing.remembered and not standing.is_scored:
            self._warn_once(
                "waggle cannot rank the models, because not all of them have answered the known "
                f"rows of {sanitize_line(listing.remembered_source)}. It asks them in the order "
                "in which you gave them, but a model that it has left out before stays out. To "
                "have the best models asked first, run the command on that file again, with "
                "`--known COLUMN`."
            )
        known = {row.known for row in listing.rows if row.known is not None}
        present = {name for answer in known for name in list_answer_classes(answer)}
        classes = list_classes(listing.schema, listing.compared_fields) if known else []
        if missing := [name for name in classes if name not in present]:
            names = format_truncated_list(missing, CLASSES_SHOWN_MAX)
            self._warn_once(
                "waggle will not be able to estimate the accuracy, because some answers that the "
                f"schema allows do not occur among the known rows: {names}. The run continues. To "
                "get an estimate, fill in the right answers for more random rows, until every "
                "possible answer occurs."
            )

    def _warn_about_earlier_known_rows(self) -> None:
        """Say so if the vote contradicts what the user knew about the same row in another file."""
        earlier = self._earlier
        if earlier is None or earlier.compared_fields != self._listing.compared_fields:
            return
        known = [row for row in (*earlier.remembered, *earlier.rows) if row.known is not None]
        if known and (numbers := self._read_standing().list_contradicted_rows(known)):
            listed = format_truncated_list(list(map(str, numbers)), ROWS_SHOWN_MAX)
            self._warn_once(
                f"On {format_count(len(numbers), 'row')}, the models' answer differs from the "
                f"known answer that an earlier run had for the same text (row numbers: {listed}). "
                "waggle uses a known answer only in the file that has it. If the known answer is "
                "right, correct those rows in the output or in `waggle web`."
            )

    def _warn_early_about_near_misses(self) -> None:
        if self._near_misses_due is None or len(self._asked) < self._near_misses_due:
            return
        self._near_misses_due = None
        if advice := self._describe_near_misses():
            self._warn_once(f"{advice} This run continues unless you stop it with Ctrl-C.")

    def _describe_near_misses(self) -> str:
        self._refresh_records()
        records = self._list_answered_rows()
        return describe_near_misses(records, self._plan.body, self._listing.known_field)

    def _list_answered_rows(self) -> list[RowRecord]:
        records = map(self._records.by_step.get, {row.step for row in self._listing.rows})
        return [record for record in records if record and record.authors]

    # --- replies that cannot count ---------------------------------------------------------------

    def _drop_hopeless_agents(self, names: Iterable[str]) -> None:
        """Stop asking those of `names` whose first replies have all failed to count."""
        for name in sorted(self._on_trial.intersection(names)):
            options = self._listing.options[name]
            replies, unusable = count_first_replies(self._hooks.space, name, options)
            if unusable < replies or replies == FIRST_REPLIES:
                self._on_trial.remove(name)
            if unusable == FIRST_REPLIES:
                self._hopeless.append(name)
                if self._has_enough_agents():
                    self._listing = replace(self._listing, dropped=tuple(self._hopeless))

    def _has_enough_agents(self) -> bool:
        left = len(self._listing.agents) - len(self._hopeless)
        needed = 1 if self._listing.attempts else self._listing.lead
        return not self._hopeless or left >= needed

    def _stop_without_agents(self) -> None:
        if not (self._stopped or self._has_enough_agents()):
            self._stopped = (
                "waggle stopped early, because too few working models are left to decide a row. "
                f"It could not use any of the first {FIRST_REPLIES} replies from "
                f"{', '.join(self._hopeless)}. Change the options of each such model, such as "
                "`--max-tokens`, or give another model with `--agent`. Then run the command "
                "again."
            )

    # --- one row ---------------------------------------------------------------------------------

    async def _ask_row(self, row_round: RowRound, index: int) -> None:
        step = self._listing.rows[index].step
        sampler = RowSampler(row_round, self._plan.build_prompt(self._plan.table.rows[index]))
        is_open = False
        outage = ""
        try:
            await self._run_sampler(sampler, step)
        except OpenQuestionError as error:
            is_open = bool(error.tally)
            if not is_open:  # such as a program that crashes, or a schema that nothing fits
                outage = error.message
            self._note_stalled_row(step, row_round, error)
        except NoAgentLeftError:
            outage = _describe_outage(sampler.agent_errors)
        except WaggleError as error:
            if error.code not in _ROW_ERROR_CODES:
                raise
            self._note_refused_row(step, error)
        except Exception as error:  # noqa: BLE001 - the caller's function may raise anything
            outage = f"a Python function of yours raised {type(error).__name__}: {error}"
            self._note_error(step, outage)
        self._note_agent_errors(step, sampler.agent_errors)
        if len(sampler.agent_errors) == len(row_round.order):
            outage = _describe_outage(sampler.agent_errors)
        if step in self._problems and self._is_budget_used_up():
            del self._problems[step]  # its agent was only paused, so the row stays pending
        self._count_outage(outage)
        agents = self._listing.agents
        self._drop_hopeless_agents(
            find_agent_name(item.author, agents) for item in sampler.unusable
        )
        if not outage:
            self._asked.add(step)
        self._progress.end_row(step, is_open=is_open)
        self._measure_row_cost(step)

    async def _run_sampler(self, sampler: RowSampler, step: str) -> None:
        self._started.add(step)
        self._running.add(step)
        try:
            await sampler.run()
        finally:
            self._running.remove(step)

    def _note_stalled_row(self, step: str, row_round: RowRound, error: OpenQuestionError) -> None:
        """Keep the reason if the rule could go on, which means that a program gave no result."""
        self._refresh_records()
        record = self._records.by_step.get(step)
        if record and record.attempts_needed <= row_round.attempts:
            self._note_error(step, error.message)
            warning = (
                "waggle could not finish a row, because a program gave no result. The error was: "
                f"{error.message}"
            )
            self._warn_once(join_sentences(warning, _TO_RETRY), "stalled")

    def _note_agent_errors(self, step: str, errors: Mapping[str, WaggleError]) -> None:
        for name, failure in errors.items():
            self._warn_once(_describe_agent_error(name, failure), name)
            self._note_error(step, failure.message)

    def _warn_about_open_outage(self) -> None:
        """Say why rows are open on which an agent has failed, in this run or the one before."""
        earlier = self._earlier.rows if self._earlier else ()
        failed = {row.step for row in earlier if row.problem} - self._started
        failed.update(self._problems)
        if rows := [row for row in self._listing.rows if row.step and row.step in failed]:
            standing = self._read_standing()
            if "open" in map(standing.get_status, rows):
                attempts = standing.attempts + len(standing.order)
                self._warn_once(_OPEN_AFTER_OUTAGE.format(attempts=attempts))

    def _note_refused_row(self, step: str, error: WaggleError) -> None:
        if error.code == "held":
            self._problems.setdefault(step, _QUARANTINED)
        else:
            self._note_error(step, error.message)

    def _note_error(self, step: str, message: str) -> None:
        problem = f"The error was: {sanitize_line(message, PROBLEM_CHARS_MAX)}"
        self._problems.setdefault(step, end_sentence(problem))

    def _count_outage(self, outage: str) -> None:
        self._outage_rows = self._outage_rows + 1 if outage else 0
        if self._outage_rows >= OUTAGE_ROWS_MAX and not self._stopped:
            self._stopped = (
                f"waggle stopped early, because {OUTAGE_ROWS_MAX} rows failed one after another. "
                f"The last error was: {end_sentence(sanitize_line(outage, PROBLEM_CHARS_MAX))} "
                "Fix that problem or leave out the model that fails, and run the command again "
                "to continue."
            )

    # --- the budget and the progress -------------------------------------------------------------

    @property
    def _spent_microusd(self) -> int:
        earlier = sum(usage.cost_microusd or 0 for usage in self._usages)
        return earlier + self._records.added_cost_microusd

    def _is_budget_used_up(self) -> bool:
        """Return whether it is, counting the rows in progress too."""
        budget = self._plan.request.budget_microusd
        return (
            budget is not None and compute_budget_use(self._hooks.space.read_snapshot()) >= budget
        )

    def _measure_row_cost(self, step: str) -> None:
        if self._plan.request.budget_microusd is None:
            return
        self._refresh_records()
        record = self._records.by_step.get(step)
        if record and record.authors:
            self._row_cost_microusd = max(self._row_cost_microusd or 0, record.cost_microusd)
            self._warn_about_missing_costs(record.task)

    def _warn_about_missing_costs(self, task: str) -> None:
        """Name the endpoints whose price has had no tokens to count in their reply to `task`."""
        for usage in sum_usage_by_agent(self._hooks.space.view.db, task):
            agent = resolve_logged_spec(usage.command)
            if usage.tokens is None and usage.cost_microusd is None and agent.endpoint:
                self._warn_once(
                    f"{agent.name} did not report how many tokens a reply used, so the budget "
                    "does not count that reply, and you may spend more than the budget. To cap "
                    "the cost, limit the number of rows with `--limit`."
                )

    def _has_room(self) -> bool:
        """Return whether the budget covers one more row beside those in progress, if any."""
        budget = self._plan.request.budget_microusd
        if budget is None or self._stopped or not self._running:
            return True
        if self._row_cost_microusd is None:
            return False
        return self._spent_microusd + (len(self._running) + 1) * self._row_cost_microusd <= budget

    def _stop_at_budget(self) -> None:
        budget = self._plan.request.budget_microusd
        if budget is not None and self._spent_microusd >= budget and not self._stopped:
            self._stopped = (
                "waggle stopped early, because the table has used up its budget of "
                f"{format_dollars(budget)}. All of its runs together have cost "
                f"{format_dollars(self._spent_microusd)}. To ask about the remaining rows, run "
                "the command again with a higher `--budget`."
            )

    def _estimate_remaining(self, standing: TableStanding) -> CostEstimate | None:
        """Return what the rows would cost that a limit or a stop has left."""
        if self._listing.limit is None and not self._stopped:
            return None
        rows = {row.step: row for row in self._listing.rows if row.step}
        known = {step for step, row in rows.items() if standing.needs_scoring(row)}
        left = known | {step for step, row in rows.items() if standing.get_status(row) == "pending"}
        if not left:
            return None
        # Earlier runs may have had other models or prices.
        measured = (self._asked or rows.keys()) - left
        outcomes = [item for item in standing.outcomes if item.step in measured]
        scorings = []
        votes = []
        for outcome in outcomes[:ROWS_MEASURED_MAX]:
            usages = self._read_row_usages(outcome.step)
            scorings.append(usages)
            # Every agent has answered a known row, but another row needs only some of them.
            voters = standing.list_voters(outcome)
            votes.append([usage for usage in usages if read_usage_name(usage) in voters])
        others = (step for step, row in rows.items() if step in measured and row.known is None)
        records = self._records.by_step
        answered = (step for step in others if step in records and records[step].authors)
        votes += map(self._read_row_usages, islice(answered, ROWS_MEASURED_MAX))
        return estimate_remaining(votes, scorings, len(left), len(known))

    def _read_row_usages(self, step: str) -> list[AgentUsage]:
        return sum_usage_by_agent(self._hooks.space.view.db, self._records.by_step[step].task)

    async def _report_regularly(self) -> None:
        while True:
            await asyncio.sleep(PROGRESS_INTERVAL_S)
            self._refresh_records()  # the view remembers only so many changes
            progress = self._progress.build(self._now_ms(), self._spent_microusd)
            unpriced = sum(usage.unpriced for usage in self._usages) + self._records.added_unpriced
            self._hooks.on_progress(replace(progress, unpriced=unpriced))


def _describe_agent_error(name: str, error: WaggleError) -> str:
    """Return the warning for the first `error` of the agent `name`."""
    if isinstance(error, OpenQuestionError):  # its next step is meant for a caller of `decide`
        failure = f"{name} gave no answer for a row. The error was: {error.message}"
        return join_sentences(failure, _TO_RETRY)
    return join_sentences(error.message, error.next_step)


def _describe_outage(errors: Mapping[str, WaggleError]) -> str:
    """Return why agents were unavailable, or "" if they have only refused this row."""
    outages = [
        error.message
        for error in errors.values()
        if isinstance(error, OpenQuestionError) or error.code not in _ROW_ERROR_CODES
    ]
    return "; ".join(outages)


class _ProgressCounter:
    """Counts the rows of a run. Equal rows are asked once, and counted each."""

    def __init__(self, started_ms: int) -> None:
        self._started_ms = started_ms
        self._asked = 0
        self.start_round(0, 0, 0, {})

    def start_round(self, total: int, done: int, open_rows: int, steps: Mapping[str, int]) -> None:
        self._total = total
        self._done = done
        self._open = open_rows
        self._rows_by_step = steps

    def end_row(self, step: str, *, is_open: bool) -> None:
        rows = self._rows_by_step[step]
        self._asked += rows
        self._done += rows
        if is_open:
            self._open += rows

    def build(self, now_ms: int, cost_microusd: int) -> RowProgress:
        elapsed_ms = now_ms - self._started_ms
        left_ms = None
        if self._asked:
            left_ms = elapsed_ms * (self._total - self._done) // self._asked
        return RowProgress(
            done=self._done,
            total=self._total,
            open=self._open,
            cost_microusd=cost_microusd,
            elapsed_ms=elapsed_ms,
            left_ms=left_ms,
        )
