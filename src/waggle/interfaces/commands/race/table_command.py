"""`race --rows`: turns the options of a race into the run of a table."""

from __future__ import annotations

import asyncio

from waggle.agents.steps.step_request import StepRequest
from waggle.agents.steps.value_types import ValueType
from waggle.agents.tables.table_reader import summarize_table
from waggle.agents.tables.table_result import TableSummary
from waggle.base.errors import WaggleError
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.race.options import RaceRequest, list_given_options
from waggle.interfaces.commands.race.table import TableFiles, TableJob
from waggle.interfaces.commands.tasks.terms import read_schema

_OTHER_FIELDS = (
    "n", "test", "exam", "exam_files", "work", "protect", "results", "rule", "base", "task",
    "resume", "land",
)  # fmt: skip
"""The options of a race that have no meaning for a table."""


def race_rows(context: Context, request: RaceRequest) -> TableSummary:
    """Ask the question of `request` about each of its rows."""
    files = TableFiles(rows=request.rows or "", out=request.out, share=request.share)
    job = TableJob(context, _build_step_request(context, request), files, request)
    try:
        context.run_async(job.receive_rows())
        job.take_labels()
        table = context.run_async(job.ask_rows())
    except (KeyboardInterrupt, asyncio.CancelledError) as error:
        raise WaggleError(
            "interrupted",
            "the run was interrupted before it had finished the table; the answers so far are "
            "saved",
            "To continue, run the same command again. You will not pay for those answers again.",
        ) from error
    return summarize_table(table)


def _build_step_request(context: Context, request: RaceRequest) -> StepRequest:
    if others := list_given_options(request, _OTHER_FIELDS):
        raise WaggleError(
            "usage",
            f"{', '.join(others)} cannot be combined with --rows; no model was asked",
            "Run the command without what cannot be combined. To resume a table, just repeat its "
            "command. To allow more answers for each row, use --attempts.",
        )
    if not request.prompt:
        raise WaggleError(
            "usage",
            "--rows needs a prompt to ask about each row, and none was given; no model was asked",
            'Give the prompt as the first argument, for example: `waggle race "Is this spam? '
            '{{text}}" --rows mail.csv --out labels.csv --agent openai:MODEL`',
        )
    context.may_use_personal_store = True
    return StepRequest(
        prompt=context.expand_file_argument(request.prompt),
        agents=request.agent,
        key=context.key or "",
        lead=request.lead,
        attempts=request.attempts,
        value_type=ValueType(read_schema(context, request.schema)),
        check=request.check and context.make_cwd_command_portable(request.check),
        has_judge=request.judge is not None,
        explain=request.explain,
        vote_on=request.vote_on,
        timeout_s=request.timeout,
        silence_s=request.silence_timeout,
    )
