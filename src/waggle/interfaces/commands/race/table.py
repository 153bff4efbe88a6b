"""One run of a table, from its input to its output. `race --rows` and `decide_rows` share it."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import closing, contextmanager
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.agent_prices import describe_list_prices, require_countable
from waggle.agents.races.preflight import list_endpoint_warnings
from waggle.agents.steps.step_agents import is_program
from waggle.agents.steps.step_request import StepRequest
from waggle.agents.tables import input_rows, output_file, output_history, output_rows, table_store
from waggle.agents.tables.input_rows import InputTable
from waggle.agents.tables.listing import load_listing, save_listing
from waggle.agents.tables.recorded_input import record_input
from waggle.agents.tables.table_file import parse_file
from waggle.agents.tables.table_plan import TablePlan, TableRequest
from waggle.agents.tables.table_result import DecidedTable
from waggle.agents.tables.table_run import TableHooks, TableRun
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.space_repositories import list_table_homes
from waggle.base.git.table_dirs import find_table_dir
from waggle.base.utils.text import format_count, join_sentences
from waggle.core.events import Event, RowProgress
from waggle.core.state.tasks import Task
from waggle.interfaces.commands.cancellable import CancellableThread, bind_stop_future
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.output.table_status import (
    describe_uncovered_rows,
    list_earlier_input_warnings,
)
from waggle.interfaces.commands.race import table_sharing
from waggle.interfaces.commands.race.options import (
    RaceRequest,
    anchor_agent_specs,
    require_runnable_agent,
    select_program_options,
)
from waggle.interfaces.commands.race.table_labels import (
    TableOutput,
    drop_agents_answers,
    drop_pasted_answers,
)
from waggle.interfaces.commands.race.table_output import format_labels_option
from waggle.interfaces.commands.table_lookup import find_output_writers
from waggle.isolation.clients.pricing import SpendingLimits

RACE_WARNINGS_MAX = 5
"""A failing judge or program would otherwise be reported for each row."""


class TableFiles(Struct, frozen=True, kw_only=True):
    """Where the rows of a run come from, and where they go."""

    rows: str | Iterable[object]
    """The path of a file, or mappings."""
    out: str | None
    share: str | None
    """The remote with which the table is exchanged."""
    format_labels_option: Callable[[str], str] = format_labels_option
    """Returns `--labels-from` with a value, as the caller would write it."""


class TableJob:
    """A run that has passed every check which costs nothing. Call its three steps in order."""

    repository: Repository
    """The table's own."""

    def __init__(
        self, context: Context, step: StepRequest, files: TableFiles, options: RaceRequest
    ) -> None:
        """Read the rows, and create the table if it is new.

        `step` has the question, and `options` the rest of what `race --rows` takes.
        """
        request = _build_table_request(step, options)
        self._context = context
        self._files = files
        self._options = select_program_options(options)
        self._warned: set[str] = set()
        self._race_warnings = 0
        context.may_use_personal_store = True
        self.plan = self._build_plan(request, options.sheet)
        self.name = self.plan.listing.name
        if files.out is not None:
            self._check_output(os.path.join(context.cwd, files.out))
        homes = list_table_homes(context.cwd, context.environ)
        self._project = homes[0]
        table_store.ensure_private_repository(self._project.git_dir)  # the user's own may be new
        ensure_store(context)
        self._check_agents()
        self._remotes = []
        if files.share is not None:
            self._remotes = table_sharing.resolve_share_remotes(context, files.share)
        self._output = TableOutput(
            context, self.plan, files.out, self._warn, files.format_labels_option
        )
        self._labels_from = options.labels_from
        owners = (home for home in homes if find_table_dir(home.store_dir, self.name))
        home = next(owners, self._project)
        self.repository = table_store.ensure_table_store(home, self.name, context.runtime)
        output_history.record_directory(self.repository.store_dir, context.cwd)

    def _build_plan(self, request: TableRequest, sheet: str | None) -> TablePlan:
        try:
            table = _load_rows(self._context, self._files, request.list_needed_columns(), sheet)
        except input_rows.UnreadableRowsError as error:
            if error.missing_column != request.known:
                raise
            advice = "If this file has no known answers, run the command without `--known`."
            next_step = join_sentences(error.next_step, advice)
            raise input_rows.UnreadableRowsError(error.problem, next_step) from error
        if sheet is not None and table.origin is None:
            raise WaggleError(
                "usage",
                "--sheet chooses a sheet of an Excel workbook, but the rows do not come from an "
                ".xlsx or .xlsm workbook; no model was asked",
                "Run the command without --sheet.",
            )
        for warning in table.warnings:
            self._warn(warning)
        known_rows, dropped = drop_agents_answers(self._context, table, request.known)
        if dropped:
            self._warn(
                f"waggle ignores {format_count(dropped, 'answer')} in the `--known` column of "
                f"{table.source}. That file is an output of waggle, so a model may have given "
                "them. Only answers that you edited, and rows marked `approved` or `known`, "
                "count as known rows. To use an ignored answer, check it, write `approved` in "
                "its row's answer_status column, and run the command again."
            )
        plan = TablePlan(request, table, known_rows)
        known_rows, pasted = drop_pasted_answers(self._context, plan)
        if pasted:
            self._warn(
                f"waggle ignores {format_count(pasted, 'cell')} in the `--known` column of "
                f"{table.source}. That file is an output of waggle, and each of those cells only "
                "repeats the models' answer, so it may have been pasted. If you did check those "
                "rows, write `approved` in their answer_status column, and run the command again. "
                "Until then, the models' scores leave out those rows, and may be too low."
            )
            plan = TablePlan(request, table, known_rows)
        if isinstance(self._files.rows, str):
            path = os.path.join(self._context.cwd, self._files.rows)
            recorded = record_input(path, plan, self._files.out or "")
            plan.listing = replace(plan.listing, input=recorded)
        for warning in plan.list_warnings():
            self._warn(warning)
        return plan

    def _check_output(self, path: str) -> None:
        rows = self._files.rows
        body = self.plan.body
        warnings = output_rows.check_output_format(
            path, self.plan.table, body.schema, explains=body.wants_reasoning
        )
        source = os.path.join(self._context.cwd, rows) if isinstance(rows, str) else None
        output_file.require_writable_output(path, source)
        for warning in warnings:
            self._warn(warning)

    def _check_agents(self) -> None:
        context = self._context
        specs = [agent for agent in self.plan.agents.values() if isinstance(agent, str)]
        if any(map(is_program, specs)):
            anchored = anchor_agent_specs(context, "HEAD", RaceRequest(agent=tuple(specs)))
            require_runnable_agent(context, anchored, "HEAD")
        if self._options.judge:
            require_runnable_agent(context, [self._options.judge])
        for warning in list_endpoint_warnings(specs, context.environ):
            self._warn(warning)
        payees = [*specs, self._options.judge] if self._options.judge else specs
        for notice in describe_list_prices(payees, context.environ):
            self._warn(notice)
        if self.plan.request.budget_microusd is None:
            return
        if len(specs) < len(self.plan.agents):
            self._warn(
                "The budget does not cover the Python functions among your agents, because waggle "
                "cannot see what they spend. To limit their cost, limit the number of rows with "
                "`--limit`."
            )

    def _require_countable(self, names: Sequence[str]) -> None:
        agents = (*map(self.plan.agents.get, names), self._options.judge)
        specs = [agent for agent in agents if isinstance(agent, str)]
        limits = SpendingLimits(table=self.plan.request.budget_microusd)
        require_countable(specs, limits, self._context.environ)

    def _warn(self, message: str) -> None:
        if message not in self._warned:  # each row's race would repeat it
            self._warned.add(message)
            self._context.emit("warning", message)

    def _report_progress(self, progress: RowProgress) -> None:
        self._context.on_event(Event(event="doing", task="", rows=progress))

    @contextmanager
    def _open_table(self) -> Iterator[Context]:
        with (
            table_store.keep_table(self.repository.git_dir),
            closing(self._create_context()) as context,
        ):
            yield context

    async def receive_rows(self) -> None:
        """Exchange the table, if it is shared. Labels are then compared with the others' work."""
        if self._remotes:
            with table_store.keep_table(self.repository.git_dir):
                await self._run_in_thread(self._receive_rows)

    def take_labels(self) -> None:
        """Take and offer labels. This can prompt, which Ctrl-C ends only outside an event loop."""
        rows = self._files.rows
        with self._open_table() as context:
            self._output.find_labels(self._labels_from, rows if isinstance(rows, str) else None)
            self._output.take_labels(context)

    async def ask_rows(self) -> DecidedTable:
        """Ask about the rows, and write the output, also after an error or a cancellation."""
        with self._open_table() as context:
            writers = find_output_writers(context)
            if outdated := writers.describe_outdated_input(self.plan.listing):
                self._warn(outdated)
            hooks = TableHooks(
                space=context.space,
                run_programs=self._race_row,
                warn=self._warn,
                on_progress=self._report_progress,
                require_countable=self._require_countable,
                out=self._output.real_path,
                replaced_outputs=writers.list_replaced_outputs(self.name),
            )
            run = TableRun(self.plan, hooks)
            try:
                await run.ask_rows()
            finally:
                table = self._write_output(run.build_report(), context)
            for sentence in _iter_warnings(table):
                self._warn(sentence)
            if self._remotes:
                return await self._send_rows(table)
            return table

    def _write_output(self, table: DecidedTable, context: Context) -> DecidedTable:
        try:
            return self._output.write(table, context.space)
        except WaggleError as error:
            next_step = (
                f"{error.next_step} The models' answers are saved, so you will not pay for them "
                "again when you repeat the command."
            )
            raise WaggleError(error.code, error.message, next_step) from error

    def _create_context(self) -> Context:
        context = self._context.create_child(self.name)
        context.key = None  # it names the table, and is no key for the writes to it
        context.on_event = self._forward_warning
        context.table_budget_microusd = self.plan.request.budget_microusd
        return context

    def _forward_warning(self, event: Event) -> None:
        if event.event != "warning" or not event.message or event.message in self._warned:
            return
        self._race_warnings += 1
        if self._race_warnings <= RACE_WARNINGS_MAX:
            self._warn(event.message)
        else:
            self._warn(
                f"More than {RACE_WARNINGS_MAX} warnings about single rows have come up, and "
                "waggle does not show the rest. The run continues."
            )

    async def _race_row(self, task: Task, programs: Sequence[str], attempts: int) -> Sequence[str]:
        from waggle.interfaces.commands.race.step_programs import race_step

        table_store.share_project_objects(self.repository, self._project)
        return await race_step(self._create_context, self._options, task, programs, attempts)

    # --- sharing ---------------------------------------------------------------------------------

    async def _run_in_thread(self, work: Callable[[Context], None]) -> None:
        def run_work(stopped: Future[None]) -> None:
            with closing(self._create_context()) as context:
                bind_stop_future(context, stopped)
                work(context)

        await CancellableThread().run_job(run_work)

    def _receive_rows(self, context: Context) -> None:
        steps = {row.step for row in self.plan.listing.rows}
        for remote in self._remotes:
            table_sharing.refuse_earlier_rows(context.space, steps, remote)
        table_sharing.exchange_table(context, self._remotes)
        table_sharing.refuse_unknown_devices(context.space)
        # The received rows of a table that is new here can be read only with its prompt.
        if load_listing(context.space.store_dir) is None:
            save_listing(context.space.store_dir, self.plan.listing)

    async def _send_rows(self, table: DecidedTable) -> DecidedTable:
        try:
            await self._run_in_thread(partial(table_sharing.exchange_table, remotes=self._remotes))
        except WaggleError as error:  # the answers are there, so the caller must get them
            return replace(table, not_shared=join_sentences(error.message, error.next_step))
        return replace(table, shared_with=self._remotes[0].name)


def _iter_warnings(table: DecidedTable) -> Iterator[str]:
    yield from table.ignored_decisions
    yield from list_earlier_input_warnings(table)
    for agent in table.agents:
        if agent.unusable_replies:
            yield join_sentences(
                f"waggle could not use {format_count(agent.unusable_replies, 'reply')} from "
                f"{agent.name}, and did not count such replies as votes.",
                agent.problem,
                "If that is a model that waggle calls directly, such as openai:MODEL, you can "
                "have it asked again: change one of its options, such as "
                "`--max-tokens`, and run the command again. It is then asked only about the rows "
                "that still need its vote.",
            )
    if table.estimate and table.decided_otherwise:
        yield describe_uncovered_rows(table)
    if rows := table.overruled_approvals:
        yield (
            "The answer that you approved differs from the answer in the `--known` column on "
            f"{format_count(len(rows), 'row')}, starting with row {rows[0]}. The output has the "
            "known answer, not the one that you approved. Either correct the known answer in the "
            "input, or approve the same answer with `waggle approve ID --text ANSWER`, where ID "
            "is in the row's answer_task column."
        )


def _build_table_request(step: StepRequest, options: RaceRequest) -> TableRequest:
    request = TableRequest(step=step, known=options.known, limit=options.limit, jobs=options.jobs)
    if options.budget is None:
        return request
    return replace(request, budget_microusd=round(options.budget * 1_000_000))


def _load_rows(
    context: Context, files: TableFiles, needed: Sequence[str], sheet: str | None
) -> InputTable:
    if not isinstance(files.rows, str):
        return input_rows.convert_mappings(files.rows)
    data = context.read_file(files.rows, input_rows.TABLE_BYTES_MAX)
    return parse_file(os.path.basename(files.rows), data, needed, sheet)
