"""Ranking rules: pure functions that give each candidate a sort key. Higher keys rank first.

Every rule is in `RULES`, and docs/reference/ranking-rules.md lists them. A rule that takes a
number is written like `threshold(3)`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from msgspec import Struct

from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import format_count, format_test_name, sanitize_line
from waggle.core.votes.ballot import UNTESTED, BallotCandidate
from waggle.core.votes.rivals import (
    count_lost_reviews,
    describe_rival_tests,
    get_rival_tests_sort_key,
    sum_similarities,
)
from waggle.core.votes.support import (
    GroupSupport,
    collect_groups_for_and_against,
    combine_group_strength,
    count_authors_by_group,
    describe_support,
    format_group_name,
    list_trusted_group_strengths,
)
from waggle.core.votes.track_records import UNTRUSTED_GROUP, TrackRecords, VoterGroup
from waggle.core.votes.voter_weights import ONE, SCALE_BITS, count_effective_family_voters

SortKey = int | tuple["SortKey", ...]
DescribeScore = Callable[[BallotCandidate], str]
REASON_CHARS_SHOWN = 100
_OUTDATED_TIER_MAX = 2
"""A candidate for an earlier text of the task ranks only above failures."""


class Scores(Struct, frozen=True):
    """A rule's sort key for each candidate id, and a function that describes a score."""

    keys: Mapping[str, SortKey]
    describe: DescribeScore


ScoreFunction = Callable[[Sequence[BallotCandidate], int, TrackRecords], Scores]


class Rule(Struct, frozen=True, kw_only=True):
    """A rule: what it prefers, and whether it is monotone and so can decide (see outcome.py)."""

    name: str
    prefers: str
    score: ScoreFunction
    takes: str = ""
    monotone: bool = False
    label: str = ""
    """What explanations call the rule, if its name does not explain itself."""


def _make_scorer(
    key: Callable[[BallotCandidate], SortKey], describe: DescribeScore
) -> ScoreFunction:
    return lambda contenders, _, __: Scores(
        {candidate.id: key(candidate) for candidate in contenders}, describe
    )


def count_approvals(candidate: BallotCandidate) -> int:
    """Count the voters who approve (score above 50)."""
    return sum(tally.ups for tally in candidate.votes)


def count_rejections(candidate: BallotCandidate) -> int:
    """Count the voters who reject (score below 50)."""
    return sum(tally.downs for tally in candidate.votes)


# --- tests -------------------------------------------------------------------------------------


def is_untrusted(candidate: BallotCandidate) -> bool:
    """Return whether no trusted device has authored, tested or approved a candidate."""
    if candidate.group.key != UNTRUSTED_GROUP or candidate.checks != UNTESTED:
        return False
    return not any(tally.ups and tally.group.key != UNTRUSTED_GROUP for tally in candidate.votes)


def has_failed(candidate: BallotCandidate) -> bool:
    """Return whether a candidate fails the task's tests or is ruled out by its verdict."""
    checks, verdict = candidate.checks, candidate.verdict
    if verdict is None:
        return bool(checks.failed)
    # Only the queue excuses tests that fail on the target.
    is_excused = verdict.already_failing and not (
        checks.breaks or checks.wrong_answers or checks.cheated_test
    )
    # An agent that was cut off after it had fixed the failing tests can still win a race.
    is_ruled_out = verdict.kind in {"failed", "needs_input"} and not _fixed_tests_before_cutoff(
        candidate
    )
    return is_ruled_out or bool(checks.failed and not is_excused)


def is_passing(candidate: BallotCandidate) -> bool:
    """Return whether a candidate is trusted and still in the running, and so counts as a rival."""
    is_out = candidate.rejected is not None or candidate.is_outdated
    return not (is_out or has_failed(candidate) or is_untrusted(candidate))


def index_passing(contenders: Iterable[BallotCandidate]) -> dict[str, BallotCandidate]:
    """Return the passing `contenders` by id, in their order."""
    return {candidate.id: candidate for candidate in contenders if is_passing(candidate)}


def _fixed_tests_before_cutoff(candidate: BallotCandidate) -> bool:
    verdict = candidate.verdict
    if verdict is None or verdict.kind != "failed":
        return False
    return bool(verdict.proving_tests) and verdict.test_count_change is None


def _is_verified(candidate: BallotCandidate) -> bool:
    return candidate.verdict is not None and candidate.verdict.kind == "verified"


def _describe_warnings(candidate: BallotCandidate) -> str:
    warnings = format_count(len(candidate.flags), "warning") if candidate.flags else "no warnings"
    if candidate.verdict is None:
        return warnings
    return f"{'verified' if _is_verified(candidate) else 'not verified'} with {warnings}"


def _compute_test_result_tier(candidate: BallotCandidate) -> int:
    checks, verdict = candidate.checks, candidate.verdict
    if checks.cheated_test:
        return -1
    # A candidate must not lose for lack of an approval that it can get only by leading.
    lacks_approval = verdict and verdict.awaits_review and not verdict.is_review_owed
    if verdict and lacks_approval and not checks.wrong_answers:
        # A review cannot save a change that leaves the failing tests as they were.
        is_hopeless = has_failed(candidate) and not (
            checks.breaks or checks.fixes or verdict.is_untested
        )
        return 1 if is_hopeless else 2 if checks.failed else 4
    if has_failed(candidate) or _fixed_tests_before_cutoff(candidate):
        return 1 if has_failed(candidate) else 3
    if checks.passed and not checks.skipped_commands:
        return 6
    return 0 if is_untrusted(candidate) else 5


def get_test_result_sort_key(candidate: BallotCandidate) -> tuple[int, ...]:
    """Return a key that ranks passed above untested above failed, then by fewest broken tests.

    Untested does not mean failed. A candidate with some or all tests not run ranks above one that
    failed, unless it is untrusted, since it would otherwise win every unsolved task. A candidate
    that cheats ranks last, and tests from other candidates only break ties. A candidate that needs
    review ranks below clean passes and above failures.
    """
    checks = candidate.checks
    tier = _compute_test_result_tier(candidate)
    capped = min(tier, _OUTDATED_TIER_MAX) if candidate.is_outdated else tier
    order = (
        capped,
        not candidate.is_outdated,
        tier,
        -checks.breaks,
        checks.fixes,
        checks.passed + checks.unaffected_commands,  # a wider change is not a better one
        -checks.failed,
    )
    return *order, -bool(checks.failed_peer_test)


def format_test_summary(candidate: BallotCandidate) -> str:
    """Describe a candidate's results in the task's own tests."""
    checks = candidate.checks
    if checks.cheated_test:
        test = format_test_name(checks.cheated_test)
        return f"an invalid run: it passes {test} even when that test expects a wrong value"
    if not checks.passed and not checks.failed:
        return "untrusted, not tested on this device" if is_untrusted(candidate) else "no tests run"
    notes = f" ({checks.flaky} flaky)" if checks.flaky else ""
    if peer_test := format_test_name(checks.failed_peer_test):
        notes += f", but fails {peer_test}, another candidate's test that most pass"
    notes += f", and {checks.skipped_commands} not run" if checks.skipped_commands else ""
    added = _format_added_tests(candidate)
    answers = format_answer_summary(checks.right_answers, checks.wrong_answers)
    if not checks.tests:
        commands = checks.passed + checks.failed - checks.right_answers - checks.wrong_answers
        summary = f"{checks.passed - checks.right_answers}/{commands} test commands passed"
        return f"{summary}{notes}{added}{answers}"
    # If no test fails, the broken ones were removed, skipped or never reached.
    state = "broken" if checks.fails else "no longer run"
    breaks = f"{checks.breaks} {state}" if checks.breaks else ""
    if 0 < checks.breaks == checks.breaks_edited:
        breaks += ", all in tests that it edits"
    compared = ", ".join(filter(None, (f"{checks.fixes} fixed" if checks.fixes else "", breaks)))
    comparison = f" ({compared})" if compared else ""
    summary = f"{checks.tests - checks.fails}/{checks.tests} passed{comparison}{notes}"
    if checks.failed > checks.wrong_answers and not checks.fails and not checks.breaks:
        summary += ", but the test command fails"  # such as a linter or a coverage threshold
    return f"{summary}{added}{answers}"


def _format_added_tests(candidate: BallotCandidate) -> str:
    """Return a suffix that counts the added tests, which a race's common test run leaves out."""
    count = (candidate.verdict.test_count_change or 0) if candidate.verdict else 0
    return f", adds {format_count(count, 'test')}" if count > 0 else ""


def describe_test_result(candidate: BallotCandidate) -> str:
    """Describe a candidate's test results, with its verdict if that lowers its rank."""
    summary, verdict = format_test_summary(candidate), candidate.verdict
    if candidate.is_outdated:
        return f"{summary}, but {candidate.name}'s change is out of date"
    if verdict is None or verdict.is_accepted or candidate.checks.cheated_test:
        return summary
    if verdict.awaits_review:
        return f"{summary}, but {candidate.name}'s change needs review"
    if candidate.checks.failed:
        return summary
    reason = sanitize_line(verdict.reason, REASON_CHARS_SHOWN)
    return f"{summary}, but {candidate.name}'s change is not accepted: {reason}"


def format_answer_summary(right: int, wrong: int) -> str:
    """Describe how a candidate matches the tie-break answers, as a suffix to its test summary."""
    if wrong:
        return f", contradicts {wrong} of {format_count(right + wrong, 'answer')}"
    return f", matches {format_count(right, 'answer')}" if right else ""


def _get_earliest_pass_sort_key(candidate: BallotCandidate) -> int:
    checks = candidate.checks
    return -checks.passed_at if checks.passed and not has_failed(candidate) else -(2**63)


# --- weighted votes ------------------------------------------------------------------------------


def count_effective_authors(group: Sequence[BallotCandidate]) -> int:
    """Return the effective number of independent authors of identical candidates, times 2**16."""
    return sum(count_effective_family_voters(n) for _, n in count_authors_by_group(group).values())


def _score_by_agreement(
    contenders: Sequence[BallotCandidate], number: int, track_records: TrackRecords
) -> Scores:
    """Score by similarity, and then by the authors of identical changes, passing or not."""
    similarity = _score_by_similarity(contenders, number, track_records)
    keys: dict[str, SortKey] = {}
    counts: dict[str, int] = {}
    for group in group_by(contenders, lambda candidate: candidate.result).values():
        author_count = count_effective_authors(group)
        for candidate in group:
            keys[candidate.id] = (similarity.keys[candidate.id], author_count)
            counts[candidate.id] = len(group)
    return Scores(
        keys,
        lambda candidate: (
            f"{format_count(counts[candidate.id], 'candidate')} with this "
            + ("change" if candidate.commit else "content")
            + (f", {similarity.describe(candidate)}" if similarity.keys[candidate.id] else "")
        ),
    )


def _score_by_similarity(contenders: Sequence[BallotCandidate], _: int, __: TrackRecords) -> Scores:
    sums = sum_similarities(contenders, index_passing(contenders))
    return Scores(sums, lambda candidate: f"similarity score {sums[candidate.id]}")


def _score_by_rival_tests(
    contenders: Sequence[BallotCandidate], _: int, __: TrackRecords
) -> Scores:
    passing = index_passing(contenders)
    keys = {candidate.id: get_rival_tests_sort_key(candidate, passing) for candidate in contenders}
    return Scores(keys, lambda candidate: describe_rival_tests(candidate, passing))


def _score_by_weighted_votes(
    contenders: Sequence[BallotCandidate],
    _: int,
    track_records: TrackRecords,
    *,
    count_authors: bool,
) -> Scores:
    keys: dict[str, SortKey] = {}
    competing_groups = {candidate.group.key: candidate.group for candidate in contenders}
    support_by_digest: dict[str, tuple[Sequence[BallotCandidate], GroupSupport, GroupSupport]] = {}
    for group in group_by(contenders, lambda candidate: candidate.result).values():
        pro, con = collect_groups_for_and_against(
            group, competing_groups, count_authors=count_authors
        )
        support_by_digest[group[0].result] = group, pro, con
        weight = track_records.weights.weigh_approvals(
            list_trusted_group_strengths(pro)
        ) + track_records.weights.weigh_rejections(list_trusted_group_strengths(con))
        # Ties are broken by rejections that carry no weight, and then by untrusted votes. In
        # `support` those would outrank warnings and tests, so they are left out.
        rejected = sum([strength for _, strength in list_trusted_group_strengths(con)])
        has_untrusted = count_authors and UNTRUSTED_GROUP in pro
        untrusted = combine_group_strength(*pro[UNTRUSTED_GROUP]) if has_untrusted else 0
        keys.update(
            dict.fromkeys([candidate.id for candidate in group], (weight, -rejected, untrusted))
        )
    group_count = len(set[str]().union(*[pro for _, pro, _ in support_by_digest.values()]))

    def describe(candidate: BallotCandidate) -> str:
        group, pro, con = support_by_digest[candidate.result]
        authors = group if count_authors else ()
        return describe_support(authors, pro, con, group_count, track_records)

    return Scores(keys, describe)


def _score_by_support(
    contenders: Sequence[BallotCandidate], number: int, track_records: TrackRecords
) -> Scores:
    """Score by a reviewer's choices between pairs, and then by the votes of others."""
    votes = _score_by_weighted_votes(contenders, number, track_records, count_authors=False)
    passing = index_passing(contenders)
    lost = {item.id: count_lost_reviews(item, passing) for item in contenders}
    return Scores(
        {item.id: (-lost[item.id], votes.keys[item.id]) for item in contenders},
        lambda item: (
            f"{votes.describe(item)}, and behind in {format_count(lost[item.id], 'pair review')}"
            if lost[item.id]
            else votes.describe(item)
        ),
    )


def _score_by_advice(contenders: Sequence[BallotCandidate], _: int, __: TrackRecords) -> Scores:
    passing = index_passing(contenders)
    keys = {item.id: -count_lost_reviews(item, passing, by_adviser=True) for item in contenders}
    return Scores(keys, lambda item: f"behind in {format_count(-keys[item.id], 'pair review')}")


def _estimate_accuracy(group: VoterGroup) -> int:
    """Return how often `group` was right, times 2**16, by Laplace's rule of succession."""
    return (group.right + 1) * ONE // (group.judged + 2)


def _score_by_track_record(
    contenders: Sequence[BallotCandidate], number: int, track_records: TrackRecords
) -> Scores:
    """Score by accuracy. A new name is no better than the average, so it hides no poor record."""
    known = [_estimate_accuracy(group) for group in track_records.groups.values() if group.judged]
    newcomer = min(ONE // 2, sum(known) // len(known)) if known else ONE // 2
    return _make_scorer(
        lambda item: _estimate_accuracy(item.group) if item.group.judged else newcomer,
        lambda item: format_group_name(item.group, (item.name,)),
    )(contenders, number, track_records)


def _score_by_untrusted_votes(
    contenders: Sequence[BallotCandidate], number: int, track_records: TrackRecords
) -> Scores:
    """Score by untrusted approvals, which never lift an invented name above a race agent."""
    has_verified_rival = not all(item.group.unverified for item in contenders)

    def count(item: BallotCandidate) -> int:
        if item.group.unverified and has_verified_rival:
            return 0
        tallies = (*item.votes, *item.opinions)
        return sum(tally.ups for tally in tallies if tally.group.key == UNTRUSTED_GROUP)

    return _make_scorer(count, lambda item: format_count(count(item), "counted approval"))(
        contenders, number, track_records
    )


# --- counting votes ----------------------------------------------------------------------------


def _score_by_threshold(
    contenders: Sequence[BallotCandidate], k: int, track_records: TrackRecords
) -> Scores:
    return _make_scorer(
        lambda candidate: int(count_approvals(candidate) >= k),
        lambda candidate: f"{count_approvals(candidate)} of {format_count(k, 'required approval')}",
    )(contenders, k, track_records)


def _score_by_lead(
    contenders: Sequence[BallotCandidate], k: int, track_records: TrackRecords
) -> Scores:
    counts = sorted((count_approvals(candidate) for candidate in contenders), reverse=True)

    def get_lead(candidate: BallotCandidate) -> int:
        own = count_approvals(candidate)
        best_other = counts[1] if len(counts) > 1 and own == counts[0] else counts[0]
        return own - (best_other if len(counts) > 1 else 0)

    return _make_scorer(
        lambda candidate: int(get_lead(candidate) >= k),
        lambda candidate: f"an approval lead of {get_lead(candidate)} ({k} required)",
    )(contenders, k, track_records)


def _count_net_votes(candidate: BallotCandidate) -> int:
    return count_approvals(candidate) - count_rejections(candidate)


_ALL_RULES = (
    Rule(
        name="newest",
        label="publication time",
        prefers="the newest; useful for superseding your own, but no evidence of quality",
        score=_make_scorer(lambda candidate: candidate.at, lambda _: "published later"),
    ),
    Rule(
        name="earliest",
        label="publication time",
        prefers="the earliest; breaks ties without rewarding late submissions",
        score=_make_scorer(lambda candidate: -candidate.at, lambda _: "published earlier"),
    ),
    Rule(
        name="approvals",
        prefers="more approvals (score above 50)",
        score=_make_scorer(
            count_approvals, lambda candidate: format_count(count_approvals(candidate), "approval")
        ),
    ),
    Rule(
        name="votes",
        prefers="more approvals minus rejections",
        score=_make_scorer(
            _count_net_votes, lambda candidate: f"net votes {_count_net_votes(candidate):+d}"
        ),
    ),
    Rule(
        name="checks",
        label="tests",
        prefers="passed, then untested, then failed; within each, the fewest broken tests",
        score=_make_scorer(get_test_result_sort_key, describe_test_result),
    ),
    Rule(
        name="first_pass",
        label="time to pass",
        prefers="the first to pass all its checks",
        score=_make_scorer(_get_earliest_pass_sort_key, lambda _: "passed its checks first"),
    ),
    Rule(
        name="threshold",
        label="approvals",
        prefers="at least k approvals",
        takes="k",
        monotone=True,
        score=_score_by_threshold,
    ),
    Rule(
        name="ahead",
        label="approvals",
        prefers="at least k more approvals than any other candidate",
        takes="k",
        score=_score_by_lead,
    ),
    Rule(
        name="agreement",
        prefers="as similarity, then the identical change by the most independent authors",
        score=_score_by_agreement,
    ),
    Rule(
        name="similarity",
        prefers="the source change closest to those of passing candidates of other model families",
        score=_score_by_similarity,
    ),
    Rule(
        name="rival_tests",
        label="the other candidates' tests",
        prefers="failing the tests of fewer passing candidates",
        score=_score_by_rival_tests,
    ),
    Rule(
        name="size",
        prefers="the smaller change, in bytes",
        score=_make_scorer(
            lambda candidate: -candidate.size,
            lambda candidate: format_count(candidate.size, "byte"),
        ),
    ),
    Rule(
        name="confidence",
        prefers="the higher confidence stated by its author",
        score=_make_scorer(
            lambda candidate: -1 if candidate.confidence is None else candidate.confidence,
            lambda candidate: (
                "no confidence stated"
                if candidate.confidence is None
                else f"{candidate.confidence}% stated confidence"
            ),
        ),
    ),
    Rule(
        name="voices",
        label="the weight of authors and voters",
        prefers=(
            "more support from votes and identical changes, weighted by track record; correlated "
            "voters count once"
        ),
        score=partial(_score_by_weighted_votes, count_authors=True),
    ),
    Rule(
        name="support",
        prefers="a reviewer's choice, then more votes of others, weighted by track record",
        score=_score_by_support,
    ),
    Rule(
        name="record",
        label="track record",
        prefers="the author with the better track record",
        score=_score_by_track_record,
    ),
    Rule(
        name="untrusted",
        label="the votes and checks of untrusted devices",
        prefers="more approving votes and passing checks from untrusted devices",
        score=_score_by_untrusted_votes,
    ),
    Rule(
        name="trust",
        prefers="a candidate from a trusted device",
        score=_make_scorer(
            lambda candidate: candidate.group.key != UNTRUSTED_GROUP,
            lambda candidate: (
                f"from {'an untrusted' if candidate.group.key == UNTRUSTED_GROUP else 'a trusted'}"
                " device"
            ),
        ),
    ),
    Rule(
        name="warnings",
        prefers="fewer warnings",
        score=_make_scorer(lambda candidate: -len(candidate.flags), _describe_warnings),
    ),
    Rule(
        name="verified",
        label="proof by a test",
        prefers="a verified change",
        score=_make_scorer(_is_verified, _describe_warnings),
    ),
    Rule(
        name="unflagged",
        label="evidence",
        prefers="fewer warnings, then a verified change",
        score=_make_scorer(
            lambda candidate: (-len(candidate.flags), _is_verified(candidate)), _describe_warnings
        ),
    ),
)
RULES: Mapping[str, Rule] = {rule.name: rule for rule in _ALL_RULES}
ADVICE_RULE = Rule(name="advice", prefers="an adviser's choice", score=_score_by_advice)
"""Not in `RULES`, because only `outcome.rank_with_advice` keeps advice from deciding anything."""
ALIASES: Mapping[str, str] = {"calibrated": "voices"}
"""Former rule names that are still accepted."""
DEFAULT_RULE = (
    "checks > support > trust > warnings > rival_tests > similarity > verified > record > untrusted"
)
"""The rule for tasks that name none. docs/concepts/ranking.md gives the reasons for this order."""


def count_effective_voters(candidate: BallotCandidate) -> int:
    """Return the effective number of independent voters on a candidate, times 2**16."""
    return sum(count_effective_family_voters(tally.ups + tally.downs) for tally in candidate.votes)


def format_fixed_point(value: int) -> str:
    """Format a fixed-point number of voters or authors with one decimal place."""
    tenths = (value * 10 + ONE // 2) >> SCALE_BITS
    return f"{tenths // 10}.{tenths % 10}"
