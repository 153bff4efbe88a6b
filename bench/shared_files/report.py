"""The table of the results, and the conditions under which a run fails."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from bench.decide.tables import format_table
from bench.shared_files.notes import EditRecord, Verdict

PERSON = "person"
AGENTS = ("one", "two")
LOST_PER_THOUSAND_MAX = 2
"""The limit without a stamp."""


def format_run(title: str, minutes: float, account: EditRecord, verdict: Verdict) -> str:
    """Return a Markdown table with one row, which begins with `title`."""
    outcomes = account.outcomes
    cells = {
        "Run": title,
        "Minutes": f"{minutes:g}",
        "Edits by Claude Code": sum(account.edits[writer] for writer in AGENTS),
        "Of those, after a renewal": outcomes["after_renewal"],
        "Refused: another writer": outcomes["refused_after_change"],
        "Refused: other cause": outcomes["refused_without_change"],
        "Failed turns": outcomes["failed_turn"],
        "Edits in editors": account.edits[PERSON],
        "Lines lost": f"{len(verdict.lost)} of {verdict.written}",
        "Doubled": len(verdict.doubled),
        "Removals undone": f"{len(verdict.back)} of {len(account.deleted)}",
    }
    return format_table([*cells], [[*cells.values()]])


def find_failures_with_stamp(account: EditRecord, verdict: Verdict) -> Iterator[str]:
    """Yield the reasons for which a run with a stamp has failed."""
    if verdict.lost:
        yield f"Lost lines: {len(verdict.lost)}."
    if count := account.outcomes["refused_without_change"]:
        yield f"Edits that were refused although no other writer had changed a line: {count}."
    if count := account.outcomes["failed_turn"]:
        yield f"Turns that were not completed: {count}."
    if not account.outcomes["after_renewal"]:
        yield "No edit succeeded after a renewal of the stamp, so the run shows nothing about that."


def find_failures_without_stamp(verdict: Verdict, histories: Mapping[str, str]) -> Iterator[str]:
    """Yield the reasons for which a run has failed. `histories` is from `trace_lines`."""
    for mark in verdict.lost:
        if not histories[mark].startswith("went"):
            yield f"No save accounts for the loss of {mark}."
    if 1000 * len(verdict.lost) > LOST_PER_THOUSAND_MAX * verdict.written:
        yield f"More than {LOST_PER_THOUSAND_MAX} in 1,000 lines were lost."
