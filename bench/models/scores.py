"""Scores the records of each arm, and compares them with those of the greedy arm."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import comb
from statistics import mean

from bench.decide.tables import format_table
from bench.models.arms import ARMS, MODELS
from bench.models.plain_loop import find_leader
from bench.models.records import ChainRecord, StepRecord
from bench.models.workload import STEPS, build_chain
from bench.pages import VERSION_COLUMN

BASELINE = "greedy"
HEADER = (
    "Arm", "Right", "Open", "Length", "Whole", "Calls", "Tokens", "Cost", "Fixed", "Broken", "p",
    VERSION_COLUMN,
)  # fmt: skip


def format_scores(records: Sequence[ChainRecord]) -> str:
    """Return a table with a row for each arm. Raise ValueError if the baseline lacks a chain."""
    ordered = sorted(records, key=lambda record: record.seed)
    baseline_by_seed = {record.seed: record for record in ordered if record.arm == BASELINE}
    rows = []
    for name, arm in ARMS.items():
        chains = [record for record in ordered if record.arm == name]
        if not chains:
            continue
        if any(chain.seed not in baseline_by_seed for chain in chains):
            raise ValueError(f"the arm {name} has a chain on which {BASELINE} was not measured")
        baseline = [baseline_by_seed[chain.seed] for chain in chains]
        cells = [*_format_accuracy(chains), *_format_cost(chains, baseline)]
        if name == BASELINE:
            cells += ["", "", ""]
        else:
            cells += _format_changes(chains, baseline)
        versions = sorted({chain.version for chain in chains})
        rows.append([arm.title, *cells, ", ".join(versions)])
    return format_table(HEADER, rows)


def compute_sign_test(fixed: int, broken: int) -> float:
    """Return the chance of a split at least this uneven, if both are equally likely."""
    changed = fixed + broken
    tail = sum(comb(changed, count) for count in range(min(fixed, broken) + 1))
    return min(1.0, 2 * tail / (1 << changed))


def _iter_steps(chains: Sequence[ChainRecord]) -> Iterator[tuple[StepRecord, int]]:
    """Yield each step of `chains` with its right answer."""
    for chain in chains:
        for record, step in zip(chain.steps, build_chain(chain.seed), strict=True):
            yield record, step.total


def _mark_steps(chains: Sequence[ChainRecord]) -> list[bool]:
    return [record.chosen == total for record, total in _iter_steps(chains)]


def _measure_length(chain: ChainRecord) -> int:
    marks = _mark_steps([chain])
    return STEPS if all(marks) else marks.index(False)


def _format_accuracy(chains: Sequence[ChainRecord]) -> list[str]:
    marks = _mark_steps(chains)
    leaders_right = []
    for record, total in _iter_steps(chains):
        if record.chosen is None:
            leaders_right.append(find_leader(record.replies) == total)
    lengths = [_measure_length(chain) for chain in chains]
    return [
        f"{sum(marks)}/{len(marks)}",
        f"{len(leaders_right)} ({sum(leaders_right)})" if leaders_right else "0",
        f"{mean(lengths):.1f}",
        f"{lengths.count(STEPS)}/{len(chains)}",
    ]


def _sum_cost(chains: Sequence[ChainRecord]) -> int:
    cost = 0
    for chain in chains:
        for model in MODELS:
            cost += model.million_parameters * chain.tokens.get(model.name, 0)
    return cost


def _format_cost(chains: Sequence[ChainRecord], baseline: Sequence[ChainRecord]) -> list[str]:
    steps = len(chains) * STEPS
    calls = sum(chain.calls for chain in chains)
    tokens = sum(sum(chain.tokens.values()) for chain in chains)
    cost = _sum_cost(chains) / _sum_cost(baseline)
    return [f"{calls / steps:.1f}", f"{tokens / steps:.0f}", f"{cost:.1f}"]


def _format_changes(chains: Sequence[ChainRecord], baseline: Sequence[ChainRecord]) -> list[str]:
    pairs = list(zip(_mark_steps(baseline), _mark_steps(chains), strict=True))
    fixed = pairs.count((False, True))
    broken = pairs.count((True, False))
    chance = compute_sign_test(fixed, broken)
    return [str(fixed), str(broken), "< 0.001" if chance < 0.001 else f"{chance:.2g}"]
