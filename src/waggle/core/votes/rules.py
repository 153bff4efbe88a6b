"""Ranking rules: pure functions that give each candidate a sort key. Higher keys rank first.

Every rule is in `RULES`, and docs/reference/ranking-rules.md lists them. A rule that takes a
number is written like `threshold(3)`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from msgspec import Struct

from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import format_count
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.evidence import (
    describe_test_result,
    get_test_result_sort_key,
    has_failed,
    index_passing,
)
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


class Scores(Struct, frozen=True):
    """A rule's sort key for each candidate id, and a function that describes a score."""

    keys: Mapping[str, SortKey]
    describe: DescribeScore
    advantage: str = ""
    """What the better of two candidates has done, if that says more than their scores."""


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


def _make_order_scorer(key: Callable[[BallotCandidate], SortKey], advantage: str) -> ScoreFunction:
    """Return a scorer for a rule whose scores, such as times, mean nothing by themselves."""

    def score(contenders: Sequence[BallotCandidate], _number: int, _: TrackRecords) -> Scores:
        keys = {candidate.id: key(candidate) for candidate in contenders}
        return Scores(keys, lambda _: advantage, advantage)

    return score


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


# --- evidence ----------------------------------------------------------------------------------


def _is_verified(candidate: BallotCandidate) -> bool:
    return candidate.verdict is not None and candidate.verdict.kind == "verified"


def _describe_warnings(candidate: BallotCandidate) -> str:
    warnings = "no warnings"
    if candidate.flags:
        warnings = format_count(len(candidate.flags), "warning")
    if candidate.verdict is None:
        return warnings
    if _is_verified(candidate):
        return f"verified with {warnings}"
    return f"not verified with {warnings}"


def _get_earliest_pass_sort_key(candidate: BallotCandidate) -> int:
    checks = candidate.checks
    if checks.passed and not has_failed(candidate):
        return -checks.passed_at
    return -(2**63)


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

    def describe(candidate: BallotCandidate) -> str:
        noun = "change" if candidate.commit else "content"
        text = f"{format_count(counts[candidate.id], 'candidate')} with this {noun}"
        if similarity.keys[candidate.id]:
            text += f", {similarity.describe(candidate)}"
        return text

    return Scores(keys, describe)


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
    supporters: set[str] = set()
    for group in group_by(contenders, lambda candidate: candidate.result).values():
        pro, con = collect_groups_for_and_against(
            group, competing_groups, count_authors=count_authors
        )
        support_by_digest[group[0].result] = group, pro, con
        approvals = list_trusted_group_strengths(pro)
        rejections = list_trusted_group_strengths(con)
        weight = track_records.weights.weigh_approvals(approvals)
        weight += track_records.weights.weigh_rejections(rejections)
        # Ties are broken by rejections that carry no weight, and then by untrusted votes. In
        # `support` those would outrank warnings and tests, so they are left out.
        rejected = sum([strength for _, strength in rejections])
        untrusted = 0
        if count_authors and UNTRUSTED_GROUP in pro:
            untrusted = combine_group_strength(*pro[UNTRUSTED_GROUP])
        for candidate in group:
            keys[candidate.id] = (weight, -rejected, untrusted)
        supporters.update(pro)

    def describe(candidate: BallotCandidate) -> str:
        group, pro, con = support_by_digest[candidate.result]
        authors = group if count_authors else ()
        return describe_support(authors, pro, con, len(supporters), track_records)

    return Scores(keys, describe)


def _score_by_support(
    contenders: Sequence[BallotCandidate], number: int, track_records: TrackRecords
) -> Scores:
    """Score by a reviewer's choices between pairs, and then by the votes of others."""
    votes = _score_by_weighted_votes(contenders, number, track_records, count_authors=False)
    passing = index_passing(contenders)
    lost = {item.id: count_lost_reviews(item, passing) for item in contenders}
    keys = {item.id: (-lost[item.id], votes.keys[item.id]) for item in contenders}

    def describe(item: BallotCandidate) -> str:
        text = votes.describe(item)
        if lost[item.id]:
            text += f", but was passed over in {format_count(lost[item.id], 'side-by-side review')}"
        return text

    return Scores(keys, describe)


def _score_by_advice(contenders: Sequence[BallotCandidate], _: int, __: TrackRecords) -> Scores:
    passing = index_passing(contenders)
    keys = {item.id: -count_lost_reviews(item, passing, by_adviser=True) for item in contenders}
    return Scores(
        keys, lambda item: f"passed over in {format_count(-keys[item.id], 'side-by-side review')}"
    )


def _estimate_accuracy(group: VoterGroup) -> int:
    """Return how often `group` was right, times 2**16, by Laplace's rule of succession."""
    return (group.right + 1) * ONE // (group.judged + 2)


def _score_by_track_record(
    contenders: Sequence[BallotCandidate], _: int, track_records: TrackRecords
) -> Scores:
    """Score by accuracy. A new name is no better than the average, so it hides no poor record."""
    known = [_estimate_accuracy(group) for group in track_records.groups.values() if group.judged]
    newcomer = ONE // 2
    if known:
        newcomer = min(newcomer, sum(known) // len(known))

    def estimate(item: BallotCandidate) -> int:
        if item.group.judged:
            return _estimate_accuracy(item.group)
        return newcomer

    keys = {item.id: estimate(item) for item in contenders}
    return Scores(keys, lambda item: format_group_name(item.group, (item.name,)))


def _score_by_untrusted_votes(
    contenders: Sequence[BallotCandidate], _: int, __: TrackRecords
) -> Scores:
    """Score by untrusted approvals, which never lift an invented name above a race agent."""
    has_verified_rival = not all(item.group.unverified for item in contenders)

    def count(item: BallotCandidate) -> int:
        if item.group.unverified and has_verified_rival:
            return 0
        tallies = (*item.votes, *item.opinions)
        return sum(tally.ups for tally in tallies if tally.group.key == UNTRUSTED_GROUP)

    keys = {item.id: count(item) for item in contenders}
    return Scores(keys, lambda item: format_count(count(item), "counted approval"))


# --- counting votes ----------------------------------------------------------------------------


def _score_by_threshold(contenders: Sequence[BallotCandidate], k: int, _: TrackRecords) -> Scores:
    keys = {item.id: int(count_approvals(item) >= k) for item in contenders}
    required = format_count(k, "required approval")
    return Scores(keys, lambda item: f"{count_approvals(item)} of {required}")


def _score_by_lead(contenders: Sequence[BallotCandidate], k: int, _: TrackRecords) -> Scores:
    counts = sorted((count_approvals(candidate) for candidate in contenders), reverse=True)

    def get_lead(candidate: BallotCandidate) -> int:
        own = count_approvals(candidate)
        if len(counts) == 1:
            return own
        if own == counts[0]:
            return own - counts[1]
        return own - counts[0]

    def describe(candidate: BallotCandidate) -> str:
        lead = get_lead(candidate)
        if lead < 0:
            return f"{format_count(-lead, 'approval')} behind"
        return f"{format_count(lead, 'approval')} ahead ({k} required)"

    keys = {item.id: int(get_lead(item) >= k) for item in contenders}
    return Scores(keys, describe)


def _get_confidence_sort_key(candidate: BallotCandidate) -> int:
    if candidate.confidence is None:
        return -1
    return candidate.confidence


def _describe_confidence(candidate: BallotCandidate) -> str:
    if candidate.confidence is None:
        return "no confidence stated"
    return f"{candidate.confidence}% stated confidence"


def _describe_trust(candidate: BallotCandidate) -> str:
    if candidate.group.key == UNTRUSTED_GROUP:
        return "from an untrusted device"
    return "from a trusted device"


def _count_net_votes(candidate: BallotCandidate) -> int:
    return count_approvals(candidate) - count_rejections(candidate)


_ALL_RULES = (
    Rule(
        name="newest",
        label="publication time",
        prefers="the newest; useful for superseding your own, but no evidence of quality",
        score=_make_order_scorer(lambda candidate: candidate.at, "published later"),
    ),
    Rule(
        name="earliest",
        label="publication time",
        prefers="the earliest; breaks ties without rewarding late submissions",
        score=_make_order_scorer(lambda candidate: -candidate.at, "published earlier"),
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
        score=_make_order_scorer(_get_earliest_pass_sort_key, "passed its checks first"),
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
        prefers=(
            "what `similarity` prefers, and then the change that the most independent authors "
            "made identically"
        ),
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
        prefers="the candidate that fails the added tests of fewer other passing candidates",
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
        score=_make_scorer(_get_confidence_sort_key, _describe_confidence),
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
            _describe_trust,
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
"""The rule for tasks that name none. docs/reference/ranking-rules.md explains each criterion."""


def count_effective_voters(candidate: BallotCandidate) -> int:
    """Return the effective number of independent voters on a candidate, times 2**16."""
    return sum(count_effective_family_voters(tally.ups + tally.downs) for tally in candidate.votes)


def format_fixed_point(value: int) -> str:
    """Format a fixed-point number of voters or authors with one decimal place."""
    tenths = (value * 10 + ONE // 2) >> SCALE_BITS
    return f"{tenths // 10}.{tenths % 10}"
