"""Ranking rules: pure functions that give each candidate a sort key. Higher keys rank first.

Every rule is an entry of `RULES`, and docs/concepts/ranking.md lists them. A rule that takes a
number is written like `threshold(3)`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from waggle.ranking.ballot import UNTESTED, BallotCandidate
from waggle.ranking.track_records import UNTRUSTED_GROUP, TrackRecords, VoterGroup
from waggle.ranking.voter_weights import ONE, SCALE_BITS, count_effective_family_voters
from waggle.utils.text import format_count, format_test_name, sanitize_line

SortKey = int | tuple[int, ...]
DescribeScore = Callable[[BallotCandidate], str]
REASON_CHARS_SHOWN = 100
LISTED_GROUPS_MAX = 3
"""The number of voter groups that are named for a candidate. The rest are only counted."""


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
    if verdict is not None and verdict.awaits_review and not checks.wrong_answers:
        return 2 if checks.failed else 4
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
    order = (tier, -checks.breaks, checks.fixes, checks.passed, -checks.failed)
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


def _group_identical_candidates(
    contenders: Sequence[BallotCandidate],
) -> list[list[BallotCandidate]]:
    groups: dict[str, list[BallotCandidate]] = {}
    for candidate in contenders:
        groups.setdefault(candidate.result, []).append(candidate)
    return list(groups.values())


def _count_authors_by_group(group: Sequence[BallotCandidate]) -> dict[str, tuple[VoterGroup, int]]:
    """Count the distinct authors that each voter group has among identical candidates."""
    if len(group) == 1:
        return {group[0].group.key: (group[0].group, 1)}
    authors_by_group: dict[str, tuple[VoterGroup, set[str]]] = {}
    for candidate in group:
        authors_by_group.setdefault(candidate.group.key, (candidate.group, set()))[1].add(
            candidate.author
        )
    return {
        key: (voter_group, len(authors)) for key, (voter_group, authors) in authors_by_group.items()
    }


def count_effective_authors(group: Sequence[BallotCandidate]) -> int:
    """Return the effective number of independent authors of identical candidates, times 2**16."""
    return sum(count_effective_family_voters(n) for _, n in _count_authors_by_group(group).values())


def _score_by_identical_changes(
    contenders: Sequence[BallotCandidate], _: int, __: TrackRecords
) -> Scores:
    keys: dict[str, SortKey] = {}
    counts: dict[str, int] = {}
    for group in _group_identical_candidates(contenders):
        author_count = count_effective_authors(group)
        for candidate in group:
            keys[candidate.id], counts[candidate.id] = author_count, len(group)
    return Scores(
        keys,
        lambda candidate: f"{format_count(counts[candidate.id], 'candidate')} with this change",
    )


GroupSupport = dict[str, tuple[VoterGroup, int, int]]
"""For each voter group: its number of voters and their total strength, times 2**16."""


def _collect_groups_for_and_against(
    group: Sequence[BallotCandidate], competing_groups: frozenset[str]
) -> tuple[GroupSupport, GroupSupport]:
    """Return the voter groups for and against a set of identical candidates.

    Approving a candidate is equivalent to authoring it. A group is counted for only one of the
    identical candidates, because the same voters may vote on each. `competing_groups` have a
    candidate of their own for the task, so their rejections are ignored, unless the group stands
    for many unverified names.
    """
    pro: GroupSupport = {
        key: (voter_group, n, n * ONE)
        for key, (voter_group, n) in _count_authors_by_group(group).items()
    }
    con: GroupSupport = {}
    for candidate in group:
        for tally in (*candidate.votes, *candidate.opinions):
            voter_group = tally.group
            if tally.ups:
                own = voter_group.key == candidate.group.key
                _keep_strongest_group_support(
                    pro, voter_group, own + tally.ups, own * ONE + tally.pro * ONE // 50
                )
            if tally.downs and (voter_group.unverified or voter_group.key not in competing_groups):
                _keep_strongest_group_support(con, voter_group, tally.downs, tally.con * ONE // 50)
    return pro, con


def _keep_strongest_group_support(
    support: GroupSupport, voter_group: VoterGroup, n: int, strength: int
) -> None:
    """Record a group's support, unless it already gave more to an identical candidate."""
    before = support.get(voter_group.key)
    if before is None or _combine_group_strength(
        voter_group, n, strength
    ) > _combine_group_strength(*before):
        support[voter_group.key] = voter_group, n, strength


def _list_trusted_group_strengths(support: GroupSupport) -> list[tuple[int, int]]:
    """Return (weight index, combined strength) for each trusted voter group."""
    return [
        (voter_group.number, _combine_group_strength(voter_group, n, strength))
        for key, (voter_group, n, strength) in support.items()
        if key != UNTRUSTED_GROUP
    ]


def _combine_group_strength(voter_group: VoterGroup, n: int, strength: int) -> int:
    """Return the combined strength of `n` voters of a group. It stays below 1 if unverified."""
    if n == 1 and not voter_group.unverified:
        return strength
    effective_voters = (
        ONE - (ONE >> min(n + 2, SCALE_BITS))
        if voter_group.unverified
        else count_effective_family_voters(n)
    )
    return effective_voters * (strength // n) >> 16


def _score_by_weighted_votes(
    contenders: Sequence[BallotCandidate], _: int, track_records: TrackRecords
) -> Scores:
    keys: dict[str, SortKey] = {}
    competing_groups = frozenset([candidate.group.key for candidate in contenders])
    support_by_digest: dict[str, tuple[Sequence[BallotCandidate], GroupSupport, GroupSupport]] = {}
    for group in _group_identical_candidates(contenders):
        pro, con = _collect_groups_for_and_against(group, competing_groups)
        support_by_digest[group[0].result] = group, pro, con
        weight = track_records.weights.weigh_approvals(
            _list_trusted_group_strengths(pro)
        ) + track_records.weights.weigh_rejections(_list_trusted_group_strengths(con))
        # Ties are broken by rejections that carry no weight, and then by untrusted votes.
        rejected = sum([strength for _, strength in _list_trusted_group_strengths(con)])
        untrusted = _combine_group_strength(*pro[UNTRUSTED_GROUP]) if UNTRUSTED_GROUP in pro else 0
        keys.update(
            dict.fromkeys([candidate.id for candidate in group], (weight, -rejected, untrusted))
        )
    group_count = len(set[str]().union(*[pro for _, pro, _ in support_by_digest.values()]))
    descriptions: dict[str, str] = {}

    def describe(candidate: BallotCandidate) -> str:
        if candidate.result not in descriptions:
            descriptions[candidate.result] = _describe_support(
                *support_by_digest[candidate.result], group_count, track_records
            )
        return descriptions[candidate.result]

    return Scores(keys, describe)


def _describe_support(
    group: Sequence[BallotCandidate],
    pro: GroupSupport,
    con: GroupSupport,
    group_count: int,
    track_records: TrackRecords,
) -> str:
    """Describe which of the task's voter groups support a candidate, and how many reject it."""
    weights = track_records.weights.approvals
    order = sorted(pro.values(), key=lambda item: (-weights[item[0].number], item[0].key))
    names: dict[str, list[str]] = {}
    for item in group:
        names.setdefault(item.group.key, []).append(item.name)
    named = [
        _format_group_name(voter_group, names.get(voter_group.key, ()), n)
        for voter_group, n, _ in order[:LISTED_GROUPS_MAX]
    ]
    more = f" and {len(order) - LISTED_GROUPS_MAX} more" if len(order) > LISTED_GROUPS_MAX else ""
    against = sum([n for key, (_, n, _) in con.items() if key != UNTRUSTED_GROUP])
    rejected = f", with {format_count(against, 'vote')} against" if against else ""
    participants = format_count(group_count, "participant")
    return f"backed by {len(pro)} of {participants}: {', '.join(named)}{more}{rejected}"


def _format_group_name(voter_group: VoterGroup, authors: Sequence[str], n: int = 1) -> str:
    """Return a voter group's name with its track record, or a note that it is unverified."""
    if voter_group.key == UNTRUSTED_GROUP:
        return "untrusted devices"
    # A family's key ends with its kind and name. A device's key is only its id.
    name = authors[0] if authors else voter_group.key.partition(":")[2] or "a voter"
    if voter_group.unverified and n > 1:
        return f"{name} and {format_count(n - 1, 'other unverified name')}"
    if not voter_group.judged:
        return f"{name} (no track record)"
    return f"{name} (right {voter_group.right} of {format_count(voter_group.judged, 'time')})"


def _score_by_track_record(
    contenders: Sequence[BallotCandidate], _: int, track_records: TrackRecords
) -> Scores:
    weights = track_records.weights.approvals
    return Scores(
        {candidate.id: weights[candidate.group.number] for candidate in contenders},
        lambda candidate: _format_group_name(candidate.group, (candidate.name,)),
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
        prefers="the identical change produced by the most independent authors",
        score=_score_by_identical_changes,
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
        label="support",
        prefers=(
            "more support from votes and identical changes, weighted by track record; correlated "
            "voters count once"
        ),
        score=_score_by_weighted_votes,
    ),
    Rule(
        name="record",
        label="track record",
        prefers="the author with the better track record",
        score=_score_by_track_record,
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
ALIASES: Mapping[str, str] = {"calibrated": "voices"}
"""Former rule names that are still accepted."""
DEFAULT_RULE = "checks > voices > record > unflagged > agreement"
"""The rule for tasks that name none. docs/benchmarks/ranking.md compares it with the others."""


def count_effective_voters(candidate: BallotCandidate) -> int:
    """Return the effective number of independent voters on a candidate, times 2**16."""
    return sum(count_effective_family_voters(tally.ups + tally.downs) for tally in candidate.votes)


def format_fixed_point(value: int) -> str:
    """Format a fixed-point number of voters or authors with one decimal place."""
    tenths = (value * 10 + ONE // 2) >> SCALE_BITS
    return f"{tenths // 10}.{tenths % 10}"
