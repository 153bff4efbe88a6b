"""What a client has cost so far, including what it has written only to its session files."""

from __future__ import annotations

import asyncio
import contextlib
import copy
from collections.abc import AsyncIterator, Mapping
from datetime import UTC, datetime
from typing import IO

from msgspec.structs import replace

from waggle.agents.agent_prices import find_agent_model, price_transcript
from waggle.agents.budget import BudgetUsedError
from waggle.agents.command_lines import AgentCommand, resolve_agent_spec
from waggle.agents.runs.budget_shares import BudgetShare
from waggle.agents.runs.session_files import read_session_files
from waggle.isolation.clients import get_client
from waggle.isolation.clients.output.transcript_parser import TranscriptReader
from waggle.isolation.sandbox import process
from waggle.isolation.sandbox.process import ProcessEnd

SPENDING_POLL_S = 1.0
"""How often the session files of a client with a share of the budget are read."""


def _get_no_time() -> datetime:
    """Stand in for the clock, which a reader needs only for errors that are not used here."""
    return datetime.fromtimestamp(0, UTC)


def peek_at_usage(reader: TranscriptReader, command: AgentCommand, home: str) -> TranscriptReader:
    """Return a reader with the usage of a running client, as if it were killed now.

    `reader` itself stays as it is, because the client may still print the same usage.
    """
    counts_for_itself = get_client(command.client).reports_cost and not command.price
    if reader.has_final_usage or counts_for_itself:
        return reader
    peek = TranscriptReader(None, _get_no_time, previous=reader.summary)
    peek.usage = copy.deepcopy(reader.usage)
    read_session_files(peek, command.client, home)
    return peek


def excuse_cost_limit(reader: TranscriptReader, process_end: ProcessEnd) -> ProcessEnd | None:
    """Return the end of a client that has reached its share, or None if it has work left.

    The client reports an error even if only its final reply has crossed the limit.
    """
    reader.update_summary(error=None)
    return replace(process_end, exit=0) if reader.reply.has_ended_turn else None


class QueryMeter:
    """Prices the query to the client `spec`, and stops it if the budget does not cover it."""

    def __init__(
        self, share: BudgetShare, spec: str, environ: Mapping[str, str], stdout_path: str
    ) -> None:
        self.spec = spec
        command = resolve_agent_spec(spec)
        self._limit_args = share.limit_args
        self.command = replace(command, argv=(*command.argv, *self._limit_args))
        """The agent's command, with its share if the client can keep to one."""
        self._model = find_agent_model(command, environ)
        self._share = share
        self._stdout_path = stdout_path
        self._is_over_share = False

    @contextlib.asynccontextmanager
    async def watch(
        self, agent_process: asyncio.subprocess.Process, home: str
    ) -> AsyncIterator[None]:
        """Follow the spending of `agent_process`, whose home directory is `home`."""
        watcher = asyncio.create_task(self._stop_at_share(agent_process, home))
        try:
            yield
        finally:
            watcher.cancel()

    async def _stop_at_share(self, agent_process: asyncio.subprocess.Process, home: str) -> None:
        if not (self._share.is_limited and self.command.output_format):
            return
        reader = TranscriptReader(self.command.output_format, _get_no_time)

        def read_cost(file: IO[bytes]) -> int | None:
            reader.read_new_output(file)
            peek = peek_at_usage(reader, self.command, home)
            return price_transcript(self.command, self._model, peek).microusd

        with open(self._stdout_path, "rb") as file:  # noqa: ASYNC230 - a local file
            while agent_process.returncode is None and not reader.has_final_usage:
                await asyncio.sleep(SPENDING_POLL_S)
                cost = await asyncio.to_thread(read_cost, file)
                is_ending = reader.has_final_usage or agent_process.returncode is not None
                if not (is_ending or self._share.covers(cost)):
                    self._is_over_share = True
                    await process.stop_process(agent_process)
                    return

    def settle(self, reader: TranscriptReader, process_end: ProcessEnd) -> ProcessEnd:
        """Put the cost into `reader`, which has all the output, and return how the query ended."""
        price = price_transcript(self.command, self._model, reader)
        reader.update_summary(cost_microusd=price.microusd, priced_as=price.priced_as)
        if self._limit_args and reader.has_reached_cost_limit:
            finished = excuse_cost_limit(reader, process_end)
            self._is_over_share = finished is None
            return finished or process_end
        return process_end

    def raise_if_stopped(self) -> None:
        """Raise BudgetUsedError if the agent did not finish because of the budget."""
        if self._is_over_share:
            budget = self._share.describe_tightest_budget()
            raise BudgetUsedError(
                "limit",
                f"{self.command.name} was stopped before it had answered, because it had used up "
                f"its share of {budget.where}",
                f"To give it more, {budget.remedy}.",
            )
