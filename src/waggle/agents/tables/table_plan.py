"""Checks a request for a table, and turns its rows into steps. Nothing here pays or writes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.command_lines import is_endpoint
from waggle.agents.steps.step_agents import StepAgent
from waggle.agents.steps.step_origins import format_logged_spec, identify_agent
from waggle.agents.steps.step_request import (
    DEFAULT_LEAD,
    StepRequest,
    build_step_body,
    set_step_text,
)
from waggle.agents.tables.input_rows import InputRow, InputTable, read_cell_text
from waggle.agents.tables.known_answers import find_known_format
from waggle.agents.tables.listing import ListedRow, TableListing
from waggle.agents.tables.panel import name_agents
from waggle.agents.tables.template import RowTemplate, normalize_column
from waggle.agents.tables.unusable_replies import identify_options
from waggle.base.errors import WaggleError
from waggle.base.git.table_dirs import TABLE_HASH_CHARS, TABLE_PREFIX
from waggle.base.utils.grouping import group_pairs
from waggle.base.utils.text import quote_untrusted, sanitize_line
from waggle.core.state.steps import hash_step
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.record_fields import list_record_fields

FUNCTION_IDENTITY = "function"
"""Stands for what shapes the answers of a function, of which waggle knows only the name."""


class TableRequest(Struct, frozen=True, kw_only=True):
    """The arguments of `Space.decide_rows`, which documents them."""

    step: StepRequest
    """What all rows share. Its prompt has the placeholders."""
    known: str | None = None
    limit: int | None = None
    budget_microusd: int | None = None
    jobs: int | None = None

    def list_needed_columns(self) -> list[str]:
        """Return the columns that the rows must have. Raise `usage` for an unusable question."""
        columns = RowTemplate(self.step.prompt).columns
        if self.known is None:
            return columns
        if normalize_column(self.known) in columns:
            raise _refuse(
                f"the prompt uses the column {self.known!r}, which would show the models the "
                "known answers that they are tested on",
                f"Remove {{{{{self.known}}}}} from the prompt.",
            )
        return [*columns, self.known]


class TablePlan:
    """A request that can be run on `table`."""

    def __init__(self, request: TableRequest, table: InputTable, known_rows: InputTable) -> None:
        """Check `request` and the rows. Raise `usage` or `invalid`.

        `known_rows` is `table` without those cells of the known column that are not a person's.
        """
        step = request.step
        lead = DEFAULT_LEAD if step.lead is None else step.lead
        self.request = replace(request, step=replace(step, lead=lead, wants_confidence=True))
        _require_usable_numbers(self.request)
        self.body: TaskAdd = build_step_body(self.request.step)
        self.agents = name_agents(step.agents)
        self.table = table
        self.template = RowTemplate(step.prompt)
        if not table.rows:
            raise _refuse(f"there is no row in {table.source}", "Add at least one row of data.")
        request.list_needed_columns()
        self._indexes = {name: table.find_column(name) for name in self.template.columns}
        self.listing = self._build_listing(known_rows.rows)

    def build_prompt(self, row: InputRow) -> str:
        """Return the question for `row`."""
        return self.template.fill(self._read_cells(row))

    def build_row_body(self, prompt: str, attempts: int) -> TaskAdd:
        """Return the task for the row with `prompt`, which allows so many `attempts`."""
        # The start of the prompt is the same for all rows.
        title = " ".join(self.template.extract_row_text(prompt)[:1000].split())
        return set_step_text(replace(self.body, attempts=attempts), prompt, title)

    def _read_cells(self, row: InputRow) -> dict[str, str]:
        return {name: read_cell_text(row.cells[index]) for name, index in self._indexes.items()}

    def _build_listing(self, known_rows: Sequence[InputRow]) -> TableListing:
        request = self.request
        known, field = self._read_known_answers(known_rows)
        identity = hash_step(self.body, self.template.normal_form, ())
        counted_fields = []
        if field:
            counted_fields = list(self.body.vote_on) or list_record_fields(self.body.schema)
        return TableListing(
            name=TABLE_PREFIX + identity[:TABLE_HASH_CHARS],
            question=request.step.prompt,
            source=self.table.source.encode(errors="replace").decode(),
            schema=self.body.schema,
            lead=self.body.lead,
            attempts=request.step.attempts,
            limit=request.limit,
            compared_fields=(field,) if field else self.body.vote_on,
            has_other_evidence=request.step.check is not None or request.step.has_judge,
            agents=_identify_agents(self.agents),
            rows=_settle_equal_rows(list(map(self._list_row, self.table.rows, known, strict=True))),
            options=_identify_endpoints(self.agents),
            known_field=field,
            voted_fields=tuple(name for name in counted_fields if name != field),
        )

    def _list_row(self, row: InputRow, known: str | None) -> ListedRow:
        cells = self._read_cells(row)
        if row.problem:
            return ListedRow("", None, row.problem)
        if not any(cells.values()):
            return ListedRow(
                "",
                known,
                "All cells that the prompt uses are empty, so there is nothing to ask. If the row "
                "needs an answer, fill them in.",
            )
        return ListedRow(hash_step(self.body, self.template.fill(cells), ()), known)

    def _read_known_answers(self, rows: Sequence[InputRow]) -> tuple[Sequence[str | None], str]:
        """Return each row's known answer, and the field of a record that they are limited to."""
        column = self.request.known
        if column is None:
            return [None] * len(rows), ""
        index = self.table.find_column(column)
        cells = ["" if row.problem else read_cell_text(row.cells[index]) for row in rows]
        first = next(filter(None, cells), "")
        known_format = find_known_format(self.body.schema, self.body.vote_on, column, first)
        read_answer = cache(known_format.read_answer)
        answers: list[str | None] = []
        for row, cell in zip(rows, cells, strict=True):
            try:
                answers.append(read_answer(cell) if cell else None)
            except ValueError as error:
                raise WaggleError(
                    "invalid",
                    f"the known answer {quote_untrusted(cell, 80)} on {row.place} of "
                    f"{self.table.source} does not fit the schema ({sanitize_line(str(error))}); "
                    "no model was asked",
                    "Correct that cell, or leave it empty.",
                ) from error
        return answers, known_format.field


def _settle_equal_rows(rows: list[ListedRow]) -> list[ListedRow]:
    """Give each row the known answer of the rows that equal it, unless those disagree."""
    known = group_pairs((row.step, row.known) for row in rows if row.step and row.known is not None)
    agreed = {step: answers[0] for step, answers in known.items() if len(set(answers)) == 1}
    for index, row in enumerate(rows):
        if row.step in agreed:
            rows[index] = replace(row, known=agreed[row.step])
    return rows


def _identify_endpoints(agents: Mapping[str, StepAgent]) -> dict[str, str]:
    specs = {name: agent for name, agent in agents.items() if isinstance(agent, str)}
    return {
        name: identify_options(format_logged_spec(spec))[1]
        for name, spec in specs.items()
        if is_endpoint(spec)
    }


def _identify_agents(agents: Mapping[str, StepAgent]) -> dict[str, str]:
    identities = dict.fromkeys(agents, FUNCTION_IDENTITY)
    for name, agent in agents.items():
        if isinstance(agent, str):
            identities[name] = identify_agent(format_logged_spec(agent))
    return identities


def _require_usable_numbers(request: TableRequest) -> None:
    step = request.step
    count = len(step.agents)
    if not count:
        raise _refuse(
            "a table needs at least one agent", "Name a model with --agent, such as openai:MODEL."
        )
    if step.attempts is None and 1 < count < (step.lead or 0):
        raise _refuse(
            f"no row could be decided, because an answer must be {step.lead} votes ahead to win "
            f"(`--lead {step.lead}`), and the {count} models have only one vote each",
            "Add a model with --agent, lower --lead, or let the models vote more than once with "
            "--attempts. With either of the last two, a single model may decide a row alone.",
        )


def _refuse(problem: str, next_step: str) -> WaggleError:
    return WaggleError("usage", f"{problem}; no model was asked", next_step)
