"""Repeats the log entries and the ledger's records of a routine's only period."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from bench.routine_cost.project import HOUR_MS, RoutineProject
from bench.speed.fixtures import open_space
from waggle.core.ledger.factory import open_ledger
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace, Runtime

BATCH_PERIODS = 24
Row = dict[str, Any]


def add_copied_periods(project: RoutineProject, count: int) -> None:
    """Add `count` finished periods to `project`, a day at a time, and move its clock past them."""
    first_hour = project.hour
    runtime = Runtime(now_ms=lambda: project.hour * HOUR_MS + HOUR_MS // 4, entropy=os.urandom)
    with open_space(project.root, runtime) as space:
        links = space.get_accepted_entries().iter_links(space.replica)
        rows = {link.id: json.loads(link.line) for link in links}
        rows = {name: row for name, row in rows.items() if row["kind"] != "routine.define"}
        ledger = open_ledger(space)
        records = ledger.fetch_values("")
        for done in range(0, count, BATCH_PERIODS):
            hours = range(project.hour + 1, first_hour + min(done + BATCH_PERIODS, count) + 1)
            project.hour = hours[-1]
            copies = [_choose_new_names(rows, first_hour, hour) for hour in hours]
            _append_copies(space, rows, copies)
            ledger.initialize(
                {
                    _rename(key, names): _rename(value.decode(), names).encode()
                    for names in copies
                    for key, value in records.items()
                }
            )
            space.commit_journal()


def _choose_new_names(rows: Mapping[str, Row], old_hour: int, hour: int) -> dict[str, str]:
    """Return what replaces the times, effect keys and attempt ids of `rows` in a copy."""
    tokens = {row[name] for row in rows.values() for name in ("line_key", "run") if name in row}
    return {
        **{token: os.urandom(8).hex() for token in tokens},
        str(old_hour * HOUR_MS): str(hour * HOUR_MS),
        _format_hour(old_hour): _format_hour(hour),
    }


def _format_hour(hour: int) -> str:
    return datetime.fromtimestamp(hour * 3600, UTC).strftime("%Y-%m-%dT%H:00")


def _rename(text: str, names: Mapping[str, str]) -> str:
    pattern = r"[0-9a-f]{13,}|[0-9-]{10}T[0-9]{2}:00"
    return re.sub(pattern, lambda old: names.get(old[0], old[0]), text)


def _append_copies(
    space: LocalSpace, rows: Mapping[str, Row], copies: list[dict[str, str]]
) -> None:
    """Append each of `rows` once for each of `copies`, to which this adds the new entries' ids."""
    for old_id, row in rows.items():
        body = json.dumps({name: row[name] for name in row.keys() - {"at", "by", "kind", "key"}})
        decode = space.updater.decoders[row["kind"]]
        drafts = [Draft(body=decode(_rename(body, names).encode())) for names in copies]
        for names, entry in zip(copies, space.append_all(drafts, Agent(**row["by"])), strict=True):
            names[old_id] = entry.id
