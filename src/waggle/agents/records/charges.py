"""What runs and queries were charged to the budget: in which window, and at which list price."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.budget_windows import (
    BudgetDay,
    BudgetWindow,
    choose_budget_day,
    count_begun,
    find_local_window,
)
from waggle.agents.records.query_costs import AskEnd
from waggle.agents.records.runs import RunEnd, RunUsage
from waggle.base.utils.clock import make_timestamp, timestamp_to_millis
from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import Tables, build_upsert_sql

SHARE_LIFETIME_MS = 15 * 60_000
"""The share of another device's run lapses if it reports nothing for this long. It may be dead."""


class HeldShare(Struct, frozen=True):
    """What a running agent may spend beyond the cost that the log has."""

    task: str | None
    microusd: int


class ChargeFold:
    """The fold of windows, shares and list prices. See view/folds.py for the contract."""

    name = "charges"
    version = 2
    kinds: tuple[type[Body], ...] = (AskEnd, RunEnd, RunUsage)
    schema = """
CREATE TABLE budget_window(start_ms INTEGER, end_ms INTEGER, replica TEXT,
  PRIMARY KEY(start_ms, end_ms, replica)) WITHOUT ROWID;
CREATE TABLE run_charge(task TEXT, replica TEXT, slot INTEGER, start_ms INTEGER,
  cost_microusd INTEGER NOT NULL, share_microusd INTEGER NOT NULL, at INTEGER NOT NULL,
  PRIMARY KEY(task, replica, slot, start_ms)) WITHOUT ROWID;
CREATE INDEX run_charge_at ON run_charge(at);
CREATE TABLE list_price(model TEXT, task TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(model, task)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "budget_window": "SELECT * FROM budget_window ORDER BY start_ms, end_ms, replica",
        "run_charge": "SELECT * FROM run_charge ORDER BY task, replica, slot, start_ms",
        "list_price": "SELECT * FROM list_price ORDER BY model, task",
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        rows = set()
        for entry in entries:
            body = entry.body
            if not isinstance(body, AskEnd | RunEnd | RunUsage):
                continue
            if body.priced_as:
                tables.db.execute(_UPSERT_LIST_PRICE, (body.priced_as, body.task or "", entry.at))
            window = body.window
            if not (window and window.is_plausible(timestamp_to_millis(entry.at))):
                continue
            rows.add((window.start_ms, window.end_ms, entry.replica))
            if not isinstance(body, AskEnd):
                key = body.task, entry.replica, body.slot, window.start_ms
                share = body.share_microusd if isinstance(body, RunUsage) else 0
                tables.db.execute(_UPSERT_CHARGE, (*key, body.cost_microusd or 0, share, entry.at))
        tables.db.executemany("INSERT OR IGNORE INTO budget_window VALUES(?,?,?)", rows)


_UPSERT_CHARGE = build_upsert_sql(
    "run_charge", "task, replica, slot, start_ms", "cost_microusd, share_microusd, at"
)
_UPSERT_LIST_PRICE = build_upsert_sql("list_price", "model, task", "at")
CHARGE_FOLD = ChargeFold()


def sum_carried_costs(view: ViewSnapshot, since_ms: int) -> int:
    """Return what the runs that went on after `since_ms` had cost before, in microdollars.

    Each record of a run has its whole cost, but yesterday's part must not count again today.
    """
    rows = view.db.execute(
        """SELECT replica, max(cost_microusd) FROM run_charge WHERE at < ?1
          AND (task, replica, slot) IN (SELECT task, replica, slot FROM run_charge WHERE at >= ?1)
        GROUP BY task, replica, slot""",
        (make_timestamp(since_ms),),
    )
    return sum(cost for replica, cost in rows if view.trusts(replica))


def list_remote_shares(view: ViewSnapshot, now_ms: int) -> list[HeldShare]:
    """Return the shares that the runs on other trusted devices hold, as of the last sync."""
    rows = view.db.execute(
        """SELECT task, replica, share_microusd, max(at) FROM run_charge
        WHERE at >= ? AND replica <> ? GROUP BY task, replica, slot""",
        (make_timestamp(max(0, now_ms - SHARE_LIFETIME_MS)), view.replica),
    )
    return [
        HeldShare(task, share) for task, replica, share, _ in rows if share and view.trusts(replica)
    ]


def list_priced_models(view: ViewSnapshot, since_ms: int, task: str | None) -> list[str]:
    """Return the models whose list prices were used since `since_ms`, for `task` or for any."""
    rows = view.db.execute(
        "SELECT DISTINCT model FROM list_price WHERE at >= ?1 AND (?2 IS NULL OR task = ?2)"
        " ORDER BY model",
        (make_timestamp(since_ms), task),
    )
    return [model for (model,) in rows]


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
