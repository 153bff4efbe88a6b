"""Measure the choice between two recorded patches when waggle asks a reviewer.

bench/ranking/reviewer.md describes the method.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import combinations
from pathlib import Path
from random import Random

from msgspec import Struct

from bench.errors import BenchmarkError
from bench.ranking.recorded_tasks import RecordedTask, Team, estimate_percent, list_leaders
from bench.ranking.reviewer_replies import ReviewRequest, collect_replies
from waggle.agents.reviews import pair_review
from waggle.agents.reviews.prompt_diff import DIFF_CHARS_MAX, format_diff_tests_first
from waggle.agents.reviews.reviewer import format_review_prompt, parse_review
from waggle.agents.runs.query import NO_ACCESS
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.comparisons import Comparison
from waggle.core.votes.review_order import Pair, find_pair_to_review

SEED = 1
MIXED_PAIRS = 100
"""How many pairs with one right patch are sampled. Only there does the choice matter."""
OTHER_PAIRS = 20
_KINDS = ("Both are wrong", "One is right", "Both are right")


class PatchPair(Struct, frozen=True):
    """Two agents' patches for one task."""

    task: RecordedTask
    names: tuple[str, str]

    @property
    def right_count(self) -> int:
        return len(self.task.right.intersection(self.names))

    def find_candidates_to_compare(self) -> Pair | None:
        """Return the candidates as waggle would show them first, or None if it would not ask."""
        return find_pair_to_review(self.task.rank(self.names))


class ReviewedPair(Struct, frozen=True):
    """What the reviewer made of a pair."""

    pair: PatchPair
    comparison: Comparison | None
    """None if waggle would not ask, as for two patches with the same change."""
    rejected: frozenset[str]
    """The agents whose patches it rejected when it saw them alone."""


Chooser = Callable[[ReviewedPair], Sequence[str]]
"""Returns the agents between whom a way of choosing leaves a tie, or the one that it chooses."""


def measure_reviewer(
    agents: Team, tasks: Sequence[RecordedTask], texts: Mapping[str, str], spec: str, replies: Path
) -> list[str]:
    """Ask the agent `spec` about a sample of pairs, and return the lines of the results."""
    pairs = list_pairs(agents, [task for task in tasks if task.id in texts])
    sample = draw_sample(pairs)
    requests = [build_requests(pair, agents, texts[pair.task.id]) for pair in sample]
    answers = collect_replies(spec, [item for group in requests for item in group], replies)
    reviewed = []
    for pair, group in zip(sample, requests, strict=True):
        reviewed.append(read_replies(pair, {item.shown: answers[item] for item in group}))
    return [
        *format_choices(agents, pairs, reviewed),
        *format_comparisons(reviewed),
        *format_rejections(reviewed),
    ]


def list_pairs(agents: Team, tasks: Sequence[RecordedTask]) -> list[PatchPair]:
    """Return every pair of patches for the same task."""
    return [
        PatchPair(task, names)
        for task in tasks
        for names in combinations(task.list_names(agents), 2)
    ]


def draw_sample(pairs: Sequence[PatchPair]) -> list[PatchPair]:
    """Return the sample in a random order, so that a pair's position says nothing of its labels."""
    random = Random(SEED)
    shuffled = random.sample(pairs, len(pairs))
    mixed = [pair for pair in shuffled if pair.right_count == 1]
    others = [pair for pair in shuffled if pair.right_count != 1]
    if not mixed:
        raise BenchmarkError("no task with a text has both a right and a wrong patch")
    sample = mixed[:MIXED_PAIRS] + others[:OTHER_PAIRS]
    random.shuffle(sample)
    return sample


def build_requests(pair: PatchPair, agents: Team, text: str) -> list[ReviewRequest]:
    """Return waggle's prompts for `pair`: a review of each patch, and both comparisons."""
    task = pair.task
    authors = {agent.name: agent for agent in agents}

    def format_diff(candidate: BallotCandidate, chars_max: int) -> str:
        patch = authors[candidate.id].patches[task.id].encode(errors="replace")
        return format_diff_tests_first(patch, (), chars_max)

    requests = []
    for name in pair.names:
        candidate = task.candidates[name]
        assert candidate.verdict
        prompt = format_review_prompt(
            text,
            candidate.verdict,
            base="unknown",
            files=[edit.path for edit in authors[name].edits[task.id]],
            diff=format_diff(candidate, DIFF_CHARS_MAX),
            access=NO_ACCESS,
        )
        requests.append(ReviewRequest(task.id, (name,), prompt))
    if candidates := pair.find_candidates_to_compare():
        leader, rival = candidates
        for order in ((leader, rival), (rival, leader)):
            diffs = [format_diff(item, pair_review.PAIR_DIFF_CHARS_MAX) for item in order]
            prompt = pair_review.format_pair_prompt(text, order, diffs, NO_ACCESS)
            requests.append(ReviewRequest(task.id, (order[0].id, order[1].id), prompt))
    return requests


def read_replies(pair: PatchPair, replies: Mapping[tuple[str, ...], str]) -> ReviewedPair:
    """Return what waggle reads in `replies`, whose keys are the agents in the order shown."""
    rejected = frozenset(name for name in pair.names if parse_review(replies[name,]).rejects)
    candidates = pair.find_candidates_to_compare()
    if candidates is None:
        return ReviewedPair(pair, None, rejected)
    names = (candidates[0].id, candidates[1].id)
    answer = pair_review.parse_pair_answer(replies[names], names)
    swapped = pair_review.parse_pair_answer(replies[names[::-1]], names[::-1])
    if answer is None or swapped is None:
        raise BenchmarkError(f"a saved comparison for {pair.task.id} does not end with a choice")
    combined = pair_review.combine_answers(candidates, answer, swapped, "bench", is_adviser=False)
    return ReviewedPair(pair, combined, rejected)


def choose_without_reviewer(item: ReviewedPair) -> list[str]:
    """Return the leaders by the patches alone."""
    return list_leaders(item.pair.task.rank(item.pair.names))


def choose_by_comparison(item: ReviewedPair) -> list[str]:
    """Return the leaders once the reviewer has compared the pair."""
    return list_leaders(item.pair.task.rank(item.pair.names, item.comparison))


def choose_by_all_reviews(item: ReviewedPair) -> list[str]:
    """Return the only patch that was approved, or else the leaders of the comparison."""
    approved = [name for name in item.pair.names if name not in item.rejected]
    if len(approved) == 1:
        return approved
    return choose_by_comparison(item)


def _build_stronger_agent_chooser(pairs: Sequence[PatchPair]) -> Chooser:
    """Return the choice of the agent that wins more of these two agents' `pairs`."""
    wins: Counter[tuple[tuple[str, str], str]] = Counter()
    for pair in pairs:
        wins.update((pair.names, name) for name in pair.task.right.intersection(pair.names))

    def choose(item: ReviewedPair) -> list[str]:
        names = item.pair.names
        most = max(wins[names, name] for name in names)
        return [name for name in names if wins[names, name] == most]

    return choose


def _estimate_mean(values: Iterable[tuple[str, float]]) -> tuple[float, float, float]:
    """Return the mean of `values` in percent and its interval. Each comes with its task."""
    by_task: dict[str, list[float]] = defaultdict(list)
    for task, value in values:
        by_task[task].append(value)
    return estimate_percent([(sum(group), len(group)) for group in by_task.values()])


def _estimate_right_choices(
    reviewed: Sequence[ReviewedPair], choose: Chooser
) -> tuple[float, float, float]:
    chances = []
    for item in reviewed:
        chosen = choose(item)
        task = item.pair.task
        chances.append((task.id, len(task.right.intersection(chosen)) / len(chosen)))
    return _estimate_mean(chances)


def _format_estimate(estimate: Iterable[float], form: str) -> str:
    value, low, high = estimate
    return f"{value:{form}} ({low:{form}} to {high:{form}})"


def format_choices(
    agents: Team, pairs: Sequence[PatchPair], reviewed: Sequence[ReviewedPair]
) -> Iterator[str]:
    """Yield the table of the gains over a random pick."""
    mixed = [item for item in reviewed if item.pair.right_count == 1]
    mixed_count = sum(pair.right_count == 1 for pair in pairs)
    at_random = 100 * sum(pair.right_count for pair in pairs) / (2 * len(pairs))
    gap = 100 * mixed_count / (2 * len(pairs))
    yield "## The choice\n"
    yield (
        f"{len(agents)} submissions have {len(pairs)} pairs, and in {mixed_count} one patch is"
        f" right. A random pick is right in {at_random:.1f} % of all pairs, and a perfect one"
        f" {gap:.1f} points more often. The sample has {len(mixed)} pairs with one right patch,"
        f" from {len({item.pair.task.id for item in mixed})} tasks.\n"
    )
    yield (
        "| Choice | Right in those pairs, in percent | Points over a random pick, in all pairs |"
        " Share of the gap, in percent |\n|---|---|---|---|"
    )
    choose_stronger_agent = _build_stronger_agent_chooser(pairs)
    choosers: dict[str, Chooser] = {
        "Without a reviewer": choose_without_reviewer,
        "After the comparison": choose_by_comparison,
        "After the comparison and both reviews": choose_by_all_reviews,
        "Always the stronger agent, known in hindsight": choose_stronger_agent,
    }
    for label, choose in choosers.items():
        right = _estimate_right_choices(mixed, choose)
        shares = [2 * percent - 100 for percent in right]
        points = [share * gap / 100 for share in shares]
        yield (
            f"| {label} | {_format_estimate(right, '.0f')} | {_format_estimate(points, '+.1f')} |"
            f" {_format_estimate(shares, '.0f')} |"
        )
    upsets = [
        item for item in mixed if item.pair.task.right.isdisjoint(choose_stronger_agent(item))
    ]
    if upsets:
        right = _estimate_right_choices(upsets, choose_by_comparison)
        yield (
            f"\nIn {len(upsets)} of those pairs the weaker agent was right. There, the choice after"
            f" the comparison was right in {_format_estimate(right, '.0f')} percent."
        )


def _describe_comparison(item: ReviewedPair) -> str:
    if item.comparison is None:
        return "Not asked"
    if item.comparison.favored in item.pair.task.right:
        return "Prefers a right one"
    if item.comparison.favored:
        return "Prefers a wrong one"
    if item.comparison.prefers_neither:
        return "Prefers neither"
    return "The orders differ"


def format_comparisons(reviewed: Sequence[ReviewedPair]) -> Iterator[str]:
    """Yield the table of what the two orders of each comparison came to."""
    counts = Counter((_describe_comparison(item), item.pair.right_count) for item in reviewed)
    yield "\n## The comparisons\n"
    yield f"| Result | {' | '.join(_KINDS)} |\n|---|---|---|---|"
    for result in sorted({result for result, _ in counts}):
        cells = [str(counts[result, right_count]) for right_count in range(len(_KINDS))]
        yield f"| {result} | {' | '.join(cells)} |"


def format_rejections(reviewed: Sequence[ReviewedPair]) -> Iterator[str]:
    """Yield the table of how often a right and a wrong patch are rejected."""
    rejections: dict[bool, dict[tuple[str, str], bool]] = {True: {}, False: {}}
    for item in reviewed:
        task = item.pair.task
        for name in item.pair.names:
            rejections[name in task.right][task.id, name] = name in item.rejected
    yield "\n## The reviews of one patch\n"
    yield "| Patches | Reviewed | Rejected, in percent |\n|---|---|---|"
    for label, is_right in (("Right", True), ("Wrong", False)):
        patches = rejections[is_right]
        estimate = _estimate_mean((task, rejects) for (task, _), rejects in patches.items())
        yield f"| {label} | {len(patches)} | {_format_estimate(estimate, '.0f')} |"
