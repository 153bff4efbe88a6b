"""The share of the budget that one running agent holds. agents/budget.py has the rule.

A share is a file that its holder keeps locked, so all processes in a clone see it immediately, and
it ends with a process that is killed. Other devices learn a run's share from the log.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import tempfile
from collections.abc import Callable, Mapping

import msgspec
from msgspec.structs import replace

from waggle.agents import agent_prices, budget, command_lines
from waggle.agents.records.charges import HeldShare, list_remote_shares
from waggle.base.utils import local_files
from waggle.base.utils.files import (
    read_cache_file,
    remove_if_present,
    translate_write_errors,
    try_lock,
)
from waggle.base.utils.sqlite import hold_lock
from waggle.core.log.space import LocalSpace
from waggle.isolation.clients import get_client
from waggle.isolation.clients.pricing import FREE, LimitSource, SpendingLimits

WAIT_POLL_S = 0.5
"""How often an agent looks again while others hold all that remains."""
_LOCK_NAME = "budget"


class BudgetShare:
    """What one agent may spend before it has to ask again. Without a budget, it does nothing."""

    def __init__(
        self, space: LocalSpace, limits: SpendingLimits, request: budget.ShareRequest
    ) -> None:
        self._space = space
        self._limits = limits
        self._request = request
        self._command = command_lines.resolve_logged_spec(request.agent)
        if request.task is None:
            self._limits = limits = replace(limits, task=None)
        self.is_limited = limits.has_limit and self._command.price != FREE
        self._amount = 0
        self._start = 0
        """The agent's cost when it got this amount."""
        self._logged = 0
        """The part of its cost that the log has."""
        self._file: tuple[int, str] | None = None

    @property
    def limit_args(self) -> tuple[str, ...]:
        """The arguments that make the client stop by itself at its share, if it can."""
        command = self._command
        flag = get_client(command.client).cost_limit_flag
        # The client applies the limit to its own prices, and the user's own limit stays in force.
        has_own_terms = command.price or any(arg.startswith(flag) for arg in command.argv)
        if not (self._file and flag and command.preset) or has_own_terms:
            return ()
        return flag, f"{self._amount / 1_000_000:.6f}"

    def describe_tightest_budget(self) -> LimitSource:
        """Return the budget that has least left for this agent, and how to raise it."""
        view, now_ms = self._space.read_snapshot(), self._space.runtime.now_ms()
        states = budget.read_budgets(view, self._limits, self._request, now_ms)
        tightest = min(states, key=lambda state: state.limit - state.spent)
        return budget.describe_budget(self._limits, tightest.kind)

    def compute_rest(self, cost_microusd: int | None) -> int:
        """Return how much more an agent at this cost may spend."""
        return max(0, self._start + self._amount - (cost_microusd or 0)) if self._file else 0

    async def take(
        self, environ: Mapping[str, str], is_wanted: Callable[[], bool] = lambda: True
    ) -> None:
        """Take a share, and wait if other agents hold all that remains, as long as it `is_wanted`.

        Raise BudgetUsedError if nothing remains, and `usage` if the agent cannot be counted.
        """
        if not self.is_limited:
            return
        agent_prices.require_countable([self._request.agent], self._limits, environ)
        self._start = self._logged
        while not self._try_to_take() and is_wanted():  # noqa: ASYNC110 - other processes hold them
            await asyncio.sleep(WAIT_POLL_S)

    def count_from(self, cost_microusd: int | None) -> None:
        """Begin the share at the cost that the run had before this start."""
        self._start = self._logged = cost_microusd or 0

    def covers(self, cost_microusd: int | None) -> bool:
        """Return whether an agent at this cost may go on. Renew its share if that is used up."""
        cost = cost_microusd or 0
        if self._file is None or cost < self._start + self._amount:
            return True
        self._start, self._amount = cost, 0
        try:
            return self._try_to_take()
        except (
            budget.BudgetUsedError
        ):  # the caller stops the agent, and its next start reports this
            return False

    def note_logged(self, cost_microusd: int | None) -> None:
        """Hold less, because the log now counts `cost_microusd`."""
        self._logged = cost_microusd or 0
        if self._file:
            with hold_lock(self._space.store_dir, _LOCK_NAME):
                self._write_file()

    def release(self) -> None:
        """Give back the rest. The agent's cost must be in the log by now."""
        if self._file:
            descriptor, path = self._file
            self._file = None
            remove_if_present(path)
            os.close(descriptor)

    def _try_to_take(self) -> bool:
        space = self._space
        with hold_lock(space.store_dir, _LOCK_NAME):
            # An agent logs its cost before it gives back its share, so the shares are read first.
            held = self._list_local_shares()
            view, now_ms = space.read_snapshot(), space.runtime.now_ms()
            held += list_remote_shares(view, now_ms)
            request = replace(self._request, unlogged=max(0, self._start - self._logged))
            self._amount = budget.grant_share(view, self._limits, request, held, now_ms)
            # A script reports nothing, so it holds nothing.
            if self._amount and self._command.output_format:
                self._write_file()
        return self._amount > 0

    def _get_directory(self) -> str:
        return local_files.BUDGET_SHARES.get_path(self._space.store_dir, self._space.name)

    def _write_file(self) -> None:
        directory = self._get_directory()
        with translate_write_errors(directory):
            if self._file is None:
                os.makedirs(directory, exist_ok=True)
                self._file = tempfile.mkstemp(dir=directory)
                try_lock(self._file[0])
            share = HeldShare(self._request.task, self.compute_rest(self._logged))
            content = msgspec.json.encode(share)
            os.pwrite(self._file[0], content, 0)
            os.ftruncate(self._file[0], len(content))

    def _list_local_shares(self) -> list[HeldShare]:
        """Return the shares of the other agents in this clone, and remove those of killed ones."""
        directory = self._get_directory()
        shares = []
        for name in os.listdir(directory) if os.path.isdir(directory) else ():
            path = os.path.join(directory, name)
            if self._file and name == os.path.basename(self._file[1]):
                continue
            # Its agent may give it back meanwhile.
            with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
                if try_lock(file.fileno()):
                    os.remove(path)
                elif share := read_cache_file(path, HeldShare):
                    shares.append(share)
        return shares
