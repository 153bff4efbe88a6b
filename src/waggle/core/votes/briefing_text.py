"""The order and the wording of briefings that the terminal, the web UI and pull requests share.

Nothing here is escaped, because each interface has its own way to do that.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from waggle.core.votes.briefings import Briefing
from waggle.core.votes.findings import RankingFinding

LEAD_CHARS_MIN = 40
"""A shorter first paragraph, such as "Done.", is shown with the next one."""


class BriefedChange(Protocol):
    """A row of a list of changes."""

    @property
    def finding(self) -> RankingFinding: ...

    @property
    def briefing(self) -> Briefing: ...


def get_reading_key(finding: RankingFinding, briefing: Briefing) -> tuple[int, ...]:
    """Return a key that sorts by open decisions, then the grade, the agreement and the size."""
    is_settled, *agreement, source_size = finding.sort_key
    lines = (briefing.lines_added or 0) + (briefing.lines_removed or 0)
    return is_settled, briefing.risk_rank, *agreement, source_size or -lines


def sort_riskiest_first[Row: BriefedChange](rows: Iterable[Row]) -> list[Row]:
    """Return `rows` in the order in which a person should read them."""
    return sorted(rows, key=lambda row: get_reading_key(row.finding, row.briefing))


def format_line_counts(briefing: Briefing) -> str:
    """Return the size of the change, as in `+96 -4`, or "" if it was not recorded."""
    if briefing.lines_added is None:
        return ""
    return f"+{briefing.lines_added} -{briefing.lines_removed or 0}"


def get_lead(briefing: Briefing) -> tuple[str, str]:
    """Return the label and the text that a change's row leads with; both are "" if it has none."""
    review = briefing.review
    if review and review.check:
        return "Check", review.check
    if review and review.reason and review.risk in {"medium", "high"}:
        return "Reviewer", " ".join(review.reason.split())
    if briefing.report:
        start = briefing.report
        end = start.find("\n\n", LEAD_CHARS_MIN)
        if end > 0:
            start = start[:end]
        return "Author", " ".join(start.split())
    return "", ""


def list_follow_ups(briefing: Briefing) -> list[tuple[str, str]]:
    """Return the text of each follow-up once, with who suggested it: "author" or "reviewer"."""
    suggested = dict.fromkeys(briefing.follow_ups, "author")
    if briefing.review:
        for text in briefing.review.follow_ups:
            suggested.setdefault(text, "reviewer")
    return list(suggested.items())
