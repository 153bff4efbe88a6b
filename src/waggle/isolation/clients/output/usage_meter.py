"""Adding up the tokens and cost that a client reports for single steps and as running totals."""

from __future__ import annotations

from waggle.isolation.clients.output.token_counts import TokenCounts

AMOUNT_MAX = 2**53
"""The largest amount that the log can store."""


class UsageCounter:
    """Counts one quantity, such as tokens, over all the conversations of a run."""

    def __init__(self, reported: int | None) -> None:
        """Start from `reported`, the total of a conversation that is being resumed."""
        self._is_known = reported is not None
        self._closed = 0
        """What the client's running total no longer includes."""
        self._reported = reported or 0
        """The client's latest running total."""
        self._steps: dict[str, int] = {}
        """The steps since that total."""
        self._steps_sum = 0
        self._missed = 0
        """The earlier steps that no running total has included, because the client was killed."""

    @property
    def outside_totals(self) -> int:
        """The sum of the steps that no running total includes."""
        return min(self._missed + self._steps_sum, AMOUNT_MAX)

    @property
    def total(self) -> int | None:
        """The sum of everything, or None if the client has reported nothing."""
        total = self._closed + self._reported + self._steps_sum
        return min(total, AMOUNT_MAX) if self._is_known else None

    def has_step(self, step: str | None) -> bool:
        """Return whether `step` was added after the latest running total."""
        return step in self._steps

    def add_step(self, step: str | None, amount: int) -> None:
        """Add one step. A step that is reported again under the same ID is counted once."""
        step, amount = step or f"step {len(self._steps)}", max(0, amount)
        self._steps_sum += amount - self._steps.get(step, 0)
        self._steps[step], self._is_known = amount, True

    def set_running_total(self, amount: int) -> None:
        """Record the conversation's total so far, which includes the steps that were added."""
        self._is_known = True
        if amount <= 0:  # a client that fails to start reports zero
            return
        if amount < self._reported:  # the client restarted its count when it resumed
            self._closed += self._reported
            self._reported = 0
        missed = max(0, self._reported + self._steps_sum - amount)
        self._closed += missed
        self._missed += missed
        self._reported, self._steps, self._steps_sum = amount, {}, 0

    def raise_running_total(self, amount: int) -> None:
        """Record a total from a source that may be out of date, unless a higher one is known."""
        if amount > self._reported:
            self.set_running_total(amount)

    def close_conversation(self) -> None:
        """Keep what was counted, and expect the client's running total to start from zero."""
        self._closed += self._reported + self._steps_sum
        self._missed += self._steps_sum
        self._reported, self._steps, self._steps_sum = 0, {}, 0


class UsageMeter:
    """The tokens and cost of a run."""

    def __init__(self, tokens: int | None, microusd: int | None) -> None:
        self.tokens = UsageCounter(tokens)
        self.microusd = UsageCounter(microusd)
        self.kinds = TokenCounts()
        """The latest total and the steps since. Only its proportions hold for the whole run."""
        self._kinds_by_step: dict[str, TokenCounts] = {}

    def add_step(self, step: str | None, tokens: TokenCounts) -> None:
        """Add the `tokens` of one step. One that is reported again under its ID is counted once."""
        self.tokens.add_step(step, tokens.total)
        self.kinds += tokens
        if step:
            self.kinds -= self._kinds_by_step.get(step, TokenCounts())
            self._kinds_by_step[step] = tokens

    def set_kinds(self, tokens: TokenCounts) -> None:
        """Take the proportions from a running total, unless it is empty."""
        if tokens.total > 0:
            self.kinds, self._kinds_by_step = tokens, {}

    def close_conversation(self) -> None:
        """Keep what was counted when the client starts a new conversation."""
        self.tokens.close_conversation()
        self.microusd.close_conversation()
