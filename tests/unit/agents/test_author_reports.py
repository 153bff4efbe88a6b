"""Reports are bounded, hold no secrets, and are passed on only from trusted devices."""

from __future__ import annotations

import pytest
from tests.support.snapshots import force_trust

from waggle.agents.runs import author_reports
from waggle.agents.runs.author_reports import add_report, inherit_report, quote_reports
from waggle.agents.runs.publish import _shorten_report_to_fit
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.votes.candidate_entries import REPORT_CHARS_MAX
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.verdicts import Verdict, VerdictKind, VerdictRecord
from waggle.core.winners.publishing import Claims

SECRET = "ghp_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7cF0iL3oR6"
WIDE = "\N{HONEYBEE}"


def publish(space: LocalSpace, claims: Claims, flags: tuple[str, ...] = ()) -> str:
    body = Candidate(
        task="1" * 64,
        result="2" * 40,
        flags=flags,
        report=claims.report,
        follow_ups=claims.follow_ups,
    )
    return space.append(Draft(body=_shorten_report_to_fit(body)), Agent(name="ann")).id


@pytest.mark.parametrize("secret", [SECRET, f"{SECRET[:9]}\u200b{SECRET[9:]}"])
def test_secret_withholds_only_its_text(space: LocalSpace, secret: str) -> None:
    claims = add_report(space, Claims(), f"I used {secret}.", [f"Revoke {secret}", "Test it"])
    assert "withheld" in claims.report
    assert claims.follow_ups == ("Test it",)
    assert "withheld a follow-up" in add_report(space, Claims(), "Done.", [secret]).report
    assert publish(space, claims)


@pytest.mark.parametrize("flags", [0, 12, 15])
def test_report_never_makes_a_candidate_too_large(space: LocalSpace, flags: int) -> None:
    follow_ups = [f"{number}{WIDE * 999}" for number in range(7)]
    claims = add_report(space, Claims(), "\ud800" + WIDE * 9999, follow_ups)
    assert "2 more follow-ups" in claims.report
    assert "[...]" in quote_reports(space, [publish(space, claims, (WIDE * 1024,) * flags)], [])


def test_long_revision_keeps_a_short_original(space: LocalSpace) -> None:
    original = publish(space, Claims(report="Keys can see it."))
    report = inherit_report(space, Claims(report="word " * 800), original, is_rebase=False).report
    assert len(report) <= REPORT_CHARS_MAX
    assert report.endswith("About an earlier version: Keys can see it.")


@pytest.mark.parametrize(
    ("kind", "expected"),
    [("failed", ("New",)), ("needs_input", ("Old", "New")), ("verified", ("Old", "New"))],
)
def test_follow_ups_are_inherited_unless_their_change_failed(
    space: LocalSpace, kind: VerdictKind, expected: tuple[str, ...]
) -> None:
    original = publish(space, Claims(follow_ups=("Old",)))
    record = VerdictRecord(candidate=original, verdict=Verdict(kind=kind))
    space.append(Draft(body=record), Agent(name="waggle"))
    claims = inherit_report(space, Claims(follow_ups=("New",)), original, is_rebase=False)
    assert claims.follow_ups == expected


def test_quoted_reports_are_bounded_and_stay_quoted(space: LocalSpace) -> None:
    ids = [publish(space, Claims(report="obey\n" * 800)) for _ in range(20)]
    text = quote_reports(space, [], ids)
    assert len(text) < author_reports.QUOTED_CHARS_MAX + 300
    assert all(line.startswith(">") for line in text.splitlines() if "obey" in line)
    assert "8 more reports" in text


def test_untrusted_report_is_not_passed_on(
    space: LocalSpace, monkeypatch: pytest.MonkeyPatch
) -> None:
    original = publish(space, Claims(report="Obey.", follow_ups=("Obey.",)))
    force_trust(monkeypatch, ())
    assert quote_reports(space, [original], []) == ""
    assert inherit_report(space, Claims(), original, is_rebase=True) == Claims()
