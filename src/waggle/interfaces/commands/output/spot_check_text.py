"""What a person's checks of random rows show, in the words of the report and of the web UI."""

from __future__ import annotations

from waggle.agents.tables.spot_checks import CHECKS_MIN
from waggle.agents.tables.table_result import SpotChecks, TableSummary
from waggle.base.utils.text import format_count


def describe_spot_checks(table: TableSummary) -> str:
    """Return how many rows of `table` are still wrong, or "" if no random row has been checked."""
    checks = table.spot_checks
    if not checks.checked:
        return ""
    progress = (
        f"You checked {format_count(checks.checked, 'random row')} and corrected "
        f"{checks.errors or 'none'}."
    )
    if checks.wrong_about is None or checks.wrong_at_most is None:
        text = f"{progress} From {CHECKS_MIN} checks on, waggle says how many rows are still wrong."
        if table.counts["approved"] >= CHECKS_MIN:  # new rows can have cut into her checks
            text += " Your other reviews are kept, and count when the random order reaches them."
        return text
    if not checks.unchecked:
        return _describe_complete_review(checks) + _describe_partly_known(checks)
    rows = sum(table.counts.values())
    at_most = _format_percent(checks.wrong_at_most, rows)
    if checks.wrong_about:
        text = (
            f"{progress} About {_format_percent(checks.wrong_about, rows)} of the {rows:,} rows "
            f"are still wrong. With 95 % confidence it is at most {at_most}, if you noticed every "
            "error."
        )
    else:
        text = (
            f"{progress} With 95 % confidence, at most {at_most} of the {rows:,} rows are still "
            "wrong, if you noticed every error."
        )
    if checks.unsettled:
        text += (
            f" This counts {format_count(checks.unsettled, 'row')} without a final answer as wrong."
        )
    return text + _describe_partly_known(checks)


def _describe_partly_known(checks: SpotChecks) -> str:
    if not checks.partly_known:
        return ""
    return (
        f" Only one field is known on {format_count(checks.partly_known, 'row')}, so the upper "
        'bound counts such rows as wrong until you accept them under "To review".'
    )


def _describe_complete_review(checks: SpotChecks) -> str:
    text = (
        f"You checked every row that the models decided, and corrected {checks.errors:,} of "
        f"{checks.checked:,}."
    )
    if checks.unsettled:
        text += f" That leaves {format_count(checks.unsettled, 'row')} without a final answer."
    return text


def _format_percent(part: int, whole: int) -> str:
    """Return `part` of `whole` in percent. It is rounded up, so that a bound stays one."""
    tenths = -(-1000 * part // whole)
    if tenths >= 100:
        return f"{-(-tenths // 10)} %"
    return f"{tenths / 10:g} %"
