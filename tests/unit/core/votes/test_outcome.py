"""Ranking rules and outcomes on small ballots: order, explanations, statuses and errors."""

from __future__ import annotations

import msgspec
import pytest
from tests.support.votes.ballots import PASSED, make_candidate, make_ruling, make_tally

from waggle.base.errors import WaggleError
from waggle.core.votes.ballot import Ballot, BallotCandidate, CheckSummary, VoteTally
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.evidence import format_test_summary
from waggle.core.votes.outcome import RULED_OUT, parse_rule_expression, rank_candidates
from waggle.core.votes.rules import (
    DEFAULT_RULE,
    RULES,
    count_effective_authors,
    count_effective_voters,
    format_fixed_point,
)
from waggle.core.votes.rulings import RulingInForce
from waggle.core.votes.skipped_tests import SkippedTests
from waggle.core.votes.track_records import EMPTY_TRACK_RECORDS, TrackRecords, VoterGroup
from waggle.core.votes.verdicts import NAMES_MAX, Verdict, iter_evidence_lines
from waggle.core.votes.voter_weights import ONE, OutcomeTotals, VoterHistory, compute_weights

A, B, C = ("aa" * 32, "bb" * 32, "cc" * 32)


def rank_ids(
    rule: str,
    *candidates: BallotCandidate,
    rulings: tuple[RulingInForce, ...] = (),
    task: str = "t",
) -> list[str]:
    outcome = rank_candidates(Ballot(task, candidates, rulings), parse_rule_expression(rule))
    return [place.candidate.id for place in outcome.places]


PREFERENCES: list[tuple[str, dict[str, object], dict[str, object], str]] = [
    ("newest", {"at": 2}, {"at": 1}, "published later"),
    ("earliest", {"at": 1}, {"at": 2}, "published earlier"),
    (
        "approvals",
        {"votes": (make_tally(2, 2),)},
        {"votes": (make_tally(1),)},
        "2 approvals vs. 1 approval",
    ),
    (
        "votes",
        {"votes": (make_tally(1),)},
        {"votes": (make_tally(2, 2),)},
        "net votes +1 vs. net votes +0",
    ),
    ("checks", {"checks": PASSED}, {}, "1/1 test commands passed vs. no tests run"),
    ("checks", {}, {"checks": CheckSummary(5, 1, 1)}, "vs. 5/6 test commands passed (1 flaky)"),
    (
        "checks",
        {"checks": CheckSummary(failed=1, tests=44, fails=3, fixes=1)},
        {"checks": CheckSummary(failed=1, tests=44, fails=2, fixes=9, breaks=1)},
        "41/44 passed (1 fixed) vs. 42/44 passed (9 fixed, 1 broken)",
    ),
    (
        "checks",
        {"checks": CheckSummary(failed=9, breaks=9)},
        {"checks": CheckSummary(9, 1, cheated_test="test_a")},
        "vs. an invalid run: the change may be cheating, because it passes test_a",
    ),
    (
        "checks",
        {"checks": PASSED},
        {"checks": CheckSummary(1, failed_peer_test="test_a")},
        "vs. 1/1 test commands passed, but fails test_a, a test that another candidate added",
    ),
    (
        "first_pass",
        {"checks": CheckSummary(1, passed_at=5)},
        {"checks": CheckSummary(1, passed_at=6)},
        "first",
    ),
    (
        "first_pass",
        {"checks": CheckSummary(1, passed_at=9)},
        {"checks": CheckSummary(1, 1)},
        "first",
    ),
    (
        "threshold(2)",
        {"votes": (make_tally(2, 9),)},
        {"votes": (make_tally(1),)},
        "2 of 2 required approvals",
    ),
    (
        "ahead(2)",
        {"votes": (make_tally(3),)},
        {"votes": (make_tally(1),)},
        "2 approvals ahead (2 required) vs. 2 approvals behind",
    ),
    ("size", {"size": 9}, {"size": 10}, "9 bytes vs. 10 bytes"),
    ("confidence", {"confidence": 0}, {}, "0% stated confidence vs. no confidence stated"),
    ("voices", {"votes": (make_tally(1),)}, {}, "backed by 2 of 3 participants: "),
    (
        "support",
        {"votes": (make_tally(1),)},
        {},
        "1 of 1 participant: v (no record of earlier results) vs. ",
    ),
    ("untrusted", {"opinions": (make_tally(1, family="strangers"),)}, {}, "1 counted approval"),
    ("trust", {}, {"group": VoterGroup("strangers")}, "vs. from an untrusted device"),
    ("warnings", {}, {"flags": ("edits a test",)}, "no warnings vs. 1 warning"),
    ("verified", {"verdict": Verdict(kind="verified")}, {}, "verified with no warnings vs. "),
    ("unflagged", {}, {"flags": ("edits a test",)}, "no warnings vs. 1 warning"),
    (
        "record",
        {"group": VoterGroup("model:good", 0, 20, 20)},
        {"group": VoterGroup("model:bad", 1, 0, 20)},
        "(right 20 of 20 times) vs. ",
    ),
]


@pytest.mark.parametrize(("rule", "better", "worse", "reason"), PREFERENCES)
def test_each_rule_ranks_the_better_candidate_first_and_explains_why(
    rule: str, better: dict[str, object], worse: dict[str, object], reason: str
) -> None:
    for first, second in ((A, B), (B, A)):
        winner, loser = make_candidate(first, **better), make_candidate(second, **worse)
        track_records = (
            make_track_records("1" * 20, "0" * 20) if rule == "record" else EMPTY_TRACK_RECORDS
        )
        outcome = rank_candidates(
            Ballot("t", (winner, loser), track_records=track_records), parse_rule_expression(rule)
        )
        assert [place.candidate.id for place in outcome.places] == [first, second]
        assert outcome.places[0].by == rule
        assert reason in outcome.places[0].reason
        assert outcome.status == ("failing" if winner.checks.failed else "leading")


def test_preference_table_covers_every_rule() -> None:
    """The exceptions compare candidates with each other, and are tested on their own."""
    assert {str(parse_rule_expression(rule)[0]).partition("(")[0] for rule, *_ in PREFERENCES} == (
        set(RULES) - {"agreement", "similarity", "rival_tests"}
    )


def test_agreement_counts_independent_authors() -> None:
    same = {"result": "ab" * 16}
    assert (
        rank_ids(
            "agreement", make_candidate(A), make_candidate(B, **same), make_candidate(C, **same)
        )[-1]
        == A
    )
    same_family = {**same, "group": VoterGroup("model:x")}
    alone, twins = (
        make_candidate(A),
        [make_candidate(B, **same_family), make_candidate(C, **same_family)],
    )
    assert count_effective_authors(twins) == ONE + ONE // 2
    assert (
        count_effective_authors([make_candidate(B, **same), make_candidate(C, **same)]) == 2 * ONE
    )
    one_author = [
        make_candidate(B, **same_family, author="r/x"),
        make_candidate(C, **same_family, author="r/x"),
    ]
    assert count_effective_authors(one_author) == count_effective_authors([alone]) == ONE


def test_abstentions_do_not_count_as_voters() -> None:
    plain, abstained = (
        make_candidate(A, votes=(make_tally(1),)),
        make_candidate(A, votes=(make_tally(1, abstain=3),)),
    )
    assert count_effective_voters(abstained) == count_effective_voters(plain) == ONE
    assert abstained.vote_count == 4
    item, other = (
        rank_candidates(Ballot("t", (it, make_candidate(B))), parse_rule_expression("voices"))
        for it in (plain, abstained)
    )
    assert item.said == other.said


def make_track_records(*records: str) -> TrackRecords:
    """Return track records for the voter groups `0`, `1`, ... with the given outcomes."""
    sources = [VoterHistory(judged=[item == "1" for item in record]) for record in records]
    groups = {
        str(number): VoterGroup(str(number), number, sum(item.judged), len(item.judged))
        for number, item in enumerate(sources)
    }
    return TrackRecords(
        frozenset(), compute_weights([*sources, VoterHistory()], OutcomeTotals(9, 9, 18)), groups
    )


def test_good_track_record_beats_two_bad_ones() -> None:
    track_records = make_track_records("1" * 20, "0" * 20, "0" * 20)
    good, bad, worse = (track_records.groups[name] for name in "012")
    same = {"result": "ab" * 16}
    ballot = Ballot(
        "t",
        (
            make_candidate(A, group=bad, **same),
            make_candidate(B, group=worse, **same),
            make_candidate(C, group=good),
        ),
        track_records=track_records,
    )
    outcome = rank_candidates(ballot, parse_rule_expression("voices"))
    assert outcome.places[0].candidate.id == C
    assert outcome.said == "cc leads, backed by 1 of 3 participants: cc (right 20 of 20 times)."


def test_unverified_names_share_one_voter_group() -> None:
    """They share their device's group, so ten of them weigh less than one race agent."""
    track_records = make_track_records("1" * 5)
    honest = make_candidate(A, group=track_records.groups["0"])
    keys = []
    for n in (1, 10):
        crowd = VoteTally(VoterGroup("device", 1, unverified=True), n, n, 0, 50 * n, 0)
        ballot = Ballot(
            "t", (honest, make_candidate(B, votes=(crowd,))), track_records=track_records
        )
        keys.append(RULES["voices"].score(ballot.candidates, 0, track_records).keys[B])
    item, ten = keys
    assert isinstance(item, tuple)
    assert isinstance(ten, tuple)
    assert item < ten


def test_no_candidate_leads_when_all_fail() -> None:
    near = make_candidate(A, checks=CheckSummary(failed=1, tests=9, fails=1, fixes=2))
    far = make_candidate(B, checks=CheckSummary(failed=1, tests=9, fails=3))
    outcome = rank_candidates(Ballot("t", (far, near)), parse_rule_expression(DEFAULT_RULE))
    assert (outcome.status, outcome.winner) == ("failing", None)
    assert outcome.said == "No candidate passes the tests. The best is aa's: 8/9 passed (2 fixed)."
    outcome = rank_candidates(
        Ballot("t", (far, make_candidate(C, checks=far.checks))),
        parse_rule_expression(DEFAULT_RULE),
    )
    assert outcome.said.endswith("are tied for best: 6/9 passed."), "a tie-break is not evidence"
    untested = rank_candidates(
        Ballot("t", (far, make_candidate(C))), parse_rule_expression(DEFAULT_RULE)
    )
    assert untested.status == "leading"
    linted = make_candidate(A, checks=CheckSummary(failed=1, tests=9))
    outcome = rank_candidates(Ballot("t", (linted,)), parse_rule_expression(DEFAULT_RULE))
    assert "The best is aa's: 9/9 passed, but the test command itself exits" in outcome.said


def test_effective_voters_are_shown_with_one_decimal() -> None:
    item = make_candidate(A, votes=(make_tally(2), make_tally(1, 1, family="model:w")))
    assert format_fixed_point(count_effective_voters(item)) == "3.0"
    assert format_fixed_point(ONE + ONE // 2) == "1.5"


def test_stages_break_ties_in_order_and_random_tie_break_comes_last() -> None:
    item, two = make_candidate(A, checks=PASSED, size=9), make_candidate(B, checks=PASSED, size=8)
    outcome = rank_candidates(Ballot("t", (item, two)), parse_rule_expression("checks > size"))
    assert outcome.rule == "checks > size"
    assert [(place.candidate.id, place.by) for place in outcome.places] == [
        (B, "size"),
        (A, "last"),
    ]
    equal = rank_candidates(
        Ballot("t", (make_candidate(B), make_candidate(A))), parse_rule_expression("checks")
    )
    assert [place.by for place in equal.places] == ["lot", "last"]
    assert (
        rank_candidates(Ballot("t", (item,)), parse_rule_expression("size")).places[0].by == "only"
    )


def test_candidate_on_the_branch_stays_ahead_of_better_ones() -> None:
    item, two = make_candidate(A, size=9), make_candidate(B, size=8)
    outcome = rank_candidates(Ballot("t", (item, two)), parse_rule_expression("size"), on_branch=A)
    assert [(place.candidate.id, place.by) for place in outcome.places] == [
        (A, "branch"),
        (B, "last"),
    ]
    alone = rank_candidates(Ballot("t", (item,)), parse_rule_expression("size"), on_branch=A)
    assert alone.said.startswith("The only candidate is aa's: ")


def test_republishing_does_not_change_the_random_tie_break() -> None:
    winners = set()
    for n in range(20):
        both = (
            make_candidate(f"{n:02x}" * 32, author="r/a"),
            make_candidate("99" * 32, author="r/b"),
        )
        outcome = rank_candidates(Ballot("t", both), parse_rule_expression(DEFAULT_RULE))
        winners.add(outcome.places[0].candidate.author)
        assert outcome.said.endswith(
            "'s candidate is just as good, so the tie was broken at random."
        )
    assert len(winners) == 1
    drawn = {
        rank_ids("size", make_candidate(A), make_candidate(B), task=f"t{n}")[0] for n in range(20)
    }
    assert drawn == {A, B}, "each task has its own random order"


def test_identical_candidate_is_not_described_as_runner_up() -> None:
    same = {"result": "ab" * 16}
    twins = (make_candidate(A, **same), make_candidate(B, **same))
    outcome = rank_candidates(
        Ballot("t", (*twins, make_candidate(C))), parse_rule_expression(DEFAULT_RULE)
    )
    assert outcome.places[0].reason == "identical to the next candidate"
    assert outcome.said == "aa and bb agree: they made the same change."
    assert "'s candidate" not in outcome.said
    assert (
        "'s candidate"
        not in rank_candidates(Ballot("t", twins), parse_rule_expression(DEFAULT_RULE)).said
    )


def test_authors_voting_for_their_identical_candidates_count_once() -> None:
    """Two authors who also vote for each other do not outweigh two who only agree."""
    item, other = {"result": "ab" * 16}, {"result": "cd" * 16}
    quiet = (make_candidate(A, **item), make_candidate(B, **item))
    loud = (make_candidate(C, **other), make_candidate("dd" * 32, **other))
    praised = (
        msgspec.structs.replace(loud[0], votes=(make_tally(1, family="model:dd"),)),
        msgspec.structs.replace(loud[1], votes=(make_tally(1, family="model:cc"),)),
    )
    for twins in (loud, praised):
        outcome = rank_candidates(Ballot("t", (*quiet, *twins)), parse_rule_expression("voices"))
        assert [place.by for place in outcome.places] == ["lot", "lot", "lot", "last"]
    reader = make_tally(1, family="model:v")
    twice = [msgspec.structs.replace(each, votes=(reader,)) for each in quiet]
    once = (twice[0], quiet[1])
    scores = [RULES["voices"].score(who, 0, EMPTY_TRACK_RECORDS).keys[A] for who in (once, twice)]
    assert scores[0] == scores[1], "approving identical candidates counts once"


def test_newcomer_rejections_have_no_weight_but_break_ties() -> None:
    crowd = VoteTally(VoterGroup("device", unverified=True), 3, 0, 3, 0, 150)
    for rejected in (A, B):
        both = [make_candidate(A), make_candidate(B)]
        both = [
            msgspec.structs.replace(item, votes=(crowd,)) if item.id == rejected else item
            for item in both
        ]
        outcome = rank_candidates(Ballot("t", tuple(both)), parse_rule_expression(DEFAULT_RULE))
        assert outcome.places[1].candidate.id == rejected
        assert outcome.places[0].reason.endswith(" vs. opposed by 3 votes")
    liked = make_candidate(C, votes=(make_tally(1), crowd))
    assert rank_ids(DEFAULT_RULE, liked, make_candidate(B))[0] == C


@pytest.mark.parametrize(
    "expression",
    ["", "best", "checks >", "threshold", "threshold()", "size(2)", "ahead(-1)", "checks, size"],
)
def test_invalid_rule_expression_is_rejected_with_the_available_rules(expression: str) -> None:
    with pytest.raises(WaggleError) as caught:
        parse_rule_expression(expression)
    assert caught.value.code == "invalid"
    assert "threshold(k)" in caught.value.next_step
    assert DEFAULT_RULE in caught.value.next_step


def test_rule_expression_round_trips() -> None:
    assert " > ".join(map(str, parse_rule_expression(" threshold(3)>ahead(2) >  size "))) == (
        "threshold(3) > ahead(2) > size"
    )
    assert " > ".join(map(str, parse_rule_expression(DEFAULT_RULE))) == DEFAULT_RULE
    assert [*map(str, parse_rule_expression("calibrated"))] == ["voices"], "the rule's former name"


def test_author_can_supersede_only_its_own_candidate() -> None:
    own = make_candidate(B, author="r/aa", supersedes=A)
    outcome = rank_candidates(Ballot("t", (make_candidate(A), own)), parse_rule_expression("size"))
    assert [place.candidate.id for place in outcome.places] == [B]
    assert [item.id for item in outcome.superseded] == [A]
    foreign = make_candidate(B, supersedes=A)
    assert (
        len(
            rank_candidates(
                Ballot("t", (make_candidate(A), foreign)), parse_rule_expression("size")
            ).places
        )
        == 2
    )


def test_task_without_candidates_is_open() -> None:
    outcome = rank_candidates(Ballot("t", ()), parse_rule_expression(DEFAULT_RULE))
    assert (outcome.status, outcome.winner, outcome.places) == ("open", None, ())


def test_a_threshold_of_first_votes_decides() -> None:
    both = (make_candidate(A, votes=(make_tally(0, 2),)), make_candidate(B, votes=(make_tally(2),)))
    ballot, stages = Ballot("t", both), parse_rule_expression("threshold(2) > size")
    leading = rank_candidates(ballot, stages, first_approvals={A: 1})
    assert leading.status == "leading"
    assert leading.winner is both[1]
    decided = rank_candidates(ballot, stages, first_approvals={A: 2})
    assert decided.status == "decided"
    assert decided.winner is both[0]
    assert decided.said.startswith("aa's candidate has won: the voters that the task names")
    assert rank_candidates(ballot, stages, first_approvals={A: 2, B: 2}).status == "contested"
    assert (
        rank_candidates(ballot, stages, first_approvals={A: 2}, forked=True).status == "contested"
    )
    assert (
        rank_candidates(ballot, parse_rule_expression("ahead(1)"), first_approvals={A: 9}).status
        == "leading"
    )
    assert (
        rank_candidates(ballot, parse_rule_expression("threshold(0)"), first_approvals={}).status
        == "leading"
    )


def test_superseding_a_decided_candidate_does_not_undo_the_decision() -> None:
    newer = make_candidate(B, author="r/aa", supersedes=A)
    outcome = rank_candidates(
        Ballot("t", (make_candidate(A), newer)),
        parse_rule_expression("threshold(1)"),
        first_approvals={A: 1},
    )
    assert outcome.status == "decided"
    assert outcome.winner is not None
    assert outcome.winner.id == A


def test_a_ruling_overrides_every_rule() -> None:
    item, two = (
        make_candidate(A, ruling_effect=RulingEffect.CHOSEN),
        make_candidate(B, ruling_effect=RulingEffect.RULED_OUT, checks=PASSED),
    )
    outcome = rank_candidates(
        Ballot("t", (item, two), (make_ruling(A),)), parse_rule_expression("checks")
    )
    assert outcome.status == "decided"
    assert outcome.winner is item
    assert (outcome.places[0].by, outcome.places[0].reason) == (
        "ruling",
        "A person chose aa's candidate. Their reason: because.",
    )


def test_ruling_for_a_superseded_candidate_still_applies() -> None:
    newer = make_candidate(B, author="r/aa", supersedes=A)
    outcome = rank_candidates(
        Ballot(
            "t", (make_candidate(A, ruling_effect=RulingEffect.CHOSEN), newer), (make_ruling(A),)
        ),
        parse_rule_expression("size"),
    )
    assert outcome.winner is not None
    assert outcome.winner.id == A


def test_identical_then_newer_candidates_rank_above_ruled_out_ones() -> None:
    other = "dd" * 32
    candidates = (
        make_candidate(A, ruling_effect=RulingEffect.RULED_OUT, checks=PASSED),
        make_candidate(B, ruling_effect=RulingEffect.CHOSEN, result="ab" * 16),
        make_candidate(C, ruling_effect=RulingEffect.NONE),
        make_candidate(other, ruling_effect=RulingEffect.CHOSEN, result="ab" * 16, checks=PASSED),
    )
    assert rank_ids("checks", *candidates, rulings=(make_ruling(B),)) == [B, other, C, A]


def test_ruling_for_none_applies_only_to_earlier_candidates() -> None:
    old = make_candidate(A, ruling_effect=RulingEffect.RULED_OUT, checks=PASSED)
    outcome = rank_candidates(
        Ballot("t", (old,), (make_ruling(None),)), parse_rule_expression("checks")
    )
    assert (outcome.status, outcome.winner) == ("decided", None)
    assert outcome.places[0].by == RULED_OUT
    fresh = make_candidate(B)
    outcome = rank_candidates(
        Ballot("t", (old, fresh), (make_ruling(None),)), parse_rule_expression("checks")
    )
    assert outcome.status == "leading"
    assert outcome.winner is fresh
    assert "ruling" in outcome.places[0].by


def test_ruling_for_an_unknown_candidate_leaves_no_winner() -> None:
    outcome = rank_candidates(
        Ballot("t", (make_candidate(A, ruling_effect=RulingEffect.RULED_OUT),), (make_ruling(B),)),
        parse_rule_expression("checks"),
    )
    assert (outcome.status, outcome.winner) == ("decided", None)
    assert "not on this device" in outcome.places[0].reason


def test_conflicting_operators_contest_the_task_and_the_latest_leads() -> None:
    both = (
        make_candidate(A, ruling_effect=RulingEffect.RULED_OUT),
        make_candidate(B, ruling_effect=RulingEffect.CHOSEN),
    )
    rulings = (make_ruling(B, "op2", 9), make_ruling(A, "op1", 5))
    outcome = rank_candidates(Ballot("t", both, rulings), parse_rule_expression("size"))
    assert outcome.status == "contested"
    assert outcome.winner is both[1]
    agreed = (make_ruling(B, "op2", 9), make_ruling(B, "op1", 5))
    assert (
        rank_candidates(Ballot("t", both, agreed), parse_rule_expression("size")).status
        == "decided"
    )


def test_equal_test_counts_are_explained_by_the_verdict() -> None:
    checks = CheckSummary(passed=1, tests=9)
    good = make_candidate(A, checks=checks, verdict=Verdict(kind="verified"))
    hasty = make_candidate(B, checks=checks, verdict=Verdict(kind="failed", reason="test_b fails"))
    outcome = rank_candidates(Ballot("t", (hasty, good)), parse_rule_expression(DEFAULT_RULE))
    explanation = "9/9 passed, but bb's change is not accepted: 1 test fails: test_b"
    assert outcome.said.endswith(f"{explanation}.")
    assert outcome.places[0].reason == f"9/9 passed vs. {explanation}"


def test_evidence_claims_no_total_once_the_stored_names_are_cut() -> None:
    names = tuple(f"t{n}" for n in range(NAMES_MAX))
    full = Verdict(kind="failed", failing_tests=names)
    assert list(iter_evidence_lines(full, 1)) == ["failing tests: t0 and at least 19 more"]
    assert next(iter_evidence_lines(full)).endswith("t19 and possibly more")
    whole = Verdict(kind="failed", failing_tests=names[:3])
    assert list(iter_evidence_lines(whole, 1)) == ["failing tests: t0 and 2 more"]


def describe_ranking(*candidates: BallotCandidate) -> tuple[str, str]:
    """Return the headline of the default ranking, and why its leader is ahead."""
    outcome = rank_candidates(Ballot("t", candidates), parse_rule_expression(DEFAULT_RULE))
    return outcome.said, outcome.places[0].reason


def test_tie_break_names_the_proof_unless_warnings_decided() -> None:
    proven = make_candidate(A, checks=PASSED, verdict=Verdict(kind="verified"))
    unproven = make_candidate(B, checks=PASSED, verdict=Verdict(kind="unverified"))
    headline, reason = describe_ranking(unproven, proven)
    assert headline.endswith("aa ranks first because a test proves that its change works.")
    assert reason == "verified with no warnings vs. not verified with no warnings"
    flagged = msgspec.structs.replace(proven, flags=("edits a test",))
    assert describe_ranking(unproven, flagged)[0].endswith(
        "bb ranks first because it has fewer warnings."
    )


@pytest.mark.parametrize(
    ("checks", "test_count_change", "summary"),
    [
        (CheckSummary(passed=1, tests=9), 2, "9/9 passed, adds 2 tests"),
        (PASSED, 1, "1/1 test commands passed, adds 1 test"),
        (CheckSummary(passed=1, tests=9), None, "9/9 passed"),
        (CheckSummary(passed=1, tests=8, breaks=1), -1, "8/8 passed (1 no longer run)"),
    ],
)
def test_summary_accounts_for_added_and_removed_tests(
    checks: CheckSummary, test_count_change: int | None, summary: str
) -> None:
    verdict = Verdict(kind="verified", test_count_change=test_count_change)
    assert format_test_summary(make_candidate(A, checks=checks, verdict=verdict)) == summary


def test_evidence_names_tests_of_the_root_go_package_without_a_directory() -> None:
    verdict = Verdict(kind="verified", proving_tests=(".::TestA", "more::TestB", "./a.py::test"))
    assert list(iter_evidence_lines(verdict)) == ["proven by: TestA, more::TestB, ./a.py::test"]


def test_a_summary_explains_the_tests_that_did_not_pass() -> None:
    skipping = make_candidate(
        A,
        checks=CheckSummary(1, tests=468),
        verdict=Verdict(kind="verified", skipped_tests=SkippedTests(count=2)),
    )
    assert format_test_summary(skipping) == "468/468 passed, 2 skipped"
    excused = make_candidate(
        A,
        checks=CheckSummary(failed=1, tests=470, fails=2),
        verdict=Verdict(kind="verified", already_failing=("test_a", "test_b")),
    )
    assert format_test_summary(excused) == "468/470 passed, 2 already failed without this change"


def test_a_ranking_without_a_winner_explains_the_stored_reason() -> None:
    verdict = Verdict(kind="failed", reason="hidden tests fail")
    candidate = make_candidate(A, checks=PASSED, verdict=verdict)
    outcome = rank_candidates(Ballot("t", (candidate,)), parse_rule_expression(DEFAULT_RULE))
    assert outcome.winner is None
    assert "“failed”. The change fails the hidden tests" in outcome.said
