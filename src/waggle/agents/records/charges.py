"""The budget windows that runs and queries were charged to: recording, folding and reading them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from waggle.agents.records.budget_windows import (
    BudgetDay,
    BudgetWindow,
    ChargedBody,
    choose_budget_day,
    count_begun,
    find_local_window,
)
from waggle.agents.records.query_costs import AskEnd
from waggle.agents.records.runs import RunEnd, RunUsage
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import Tables


class ChargeFold:
    """The fold of the windows that each device has recorded. See view/folds.py for the contract."""

    name = "charges"
    version = 1
    kinds: tuple[type[Body], ...] = (AskEnd, RunEnd, RunUsage)
    schema = """
CREATE TABLE budget_window(start_ms INTEGER, end_ms INTEGER, replica TEXT,
  PRIMARY KEY(start_ms, end_ms, replica)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "budget_window": "SELECT * FROM budget_window ORDER BY start_ms, end_ms, replica"
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        rows = set()
        for entry in entries:
            window = entry.body.window if isinstance(entry.body, ChargedBody) else None
            if window and window.is_plausible(timestamp_to_millis(entry.at)):
                rows.add((window.start_ms, window.end_ms, entry.replica))
        tables.db.executemany("INSERT OR IGNORE INTO budget_window VALUES(?,?,?)", rows)


CHARGE_FOLD = ChargeFold()


def build_charged_draft(space: LocalSpace, body: AskEnd | RunEnd | RunUsage) -> Draft:
    """Return the draft of `body`, with the window in force if it counts against the budget."""
    # A run in progress counts before it has a price.
    if body.cost_microusd or isinstance(body, RunUsage):
        day = read_budget_day(space.read_snapshot(), space.runtime.now_ms())
        if day.window.start_ms >= 0:  # a clock that was reset to 1970 must not lose the cost
            body = replace(body, window=day.window)
    return Draft(body=body)


def read_budget_day(view: ViewSnapshot, now_ms: int) -> BudgetDay:
    """Return the window of the daily budget that is in force at `now_ms`."""
    return next(iter_budget_days(view, [now_ms]))


def iter_budget_days(view: ViewSnapshot, times_ms: Iterable[int]) -> Iterator[BudgetDay]:
    """Yield the window that is in force at each of the ascending `times_ms`."""
    rows = view.db.execute("SELECT start_ms, end_ms, replica FROM budget_window ORDER BY 1, 2")
    recorded = [BudgetWindow(start, end) for start, end, replica in rows if view.trusts(replica)]
    day = None
    last_begun = 0
    for at_ms in times_ms:
        begun = count_begun(recorded, at_ms)
        if day is None or at_ms >= day.window.end_ms or begun != last_begun:
            day = choose_budget_day(recorded, at_ms, find_local_window)
        last_begun = begun
        yield day
