"""The simulated queue runs that the article describes, and the figures that it quotes."""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import mean, stdev

from msgspec import Struct, structs

from bench.coordination.attempts import AttemptPool
from bench.coordination.protocols import (
    APPEND,
    ASLEEP,
    PAXOS,
    PBFT,
    PEOPLE,
    RAFT,
    SERVER,
    THREE_PHASE,
    TWO_PHASE,
)
from bench.coordination.simulation import Outcome, RandomInputs, Setting, Simulation, draw_inputs
from bench.coordination.view import Checks

NIGHTS = 100
CUTS = (0.0, 0.05, 0.2, 0.5)
MORE_CUTS = (0.0, 0.05, 0.1, 0.2, 0.35, 0.5)
"""The offline shares that are plotted."""
FULL = Setting(chains=100, steps=4)
"""More work than five agents can finish in one run, so that time matters."""
ROWS = (
    (SERVER,),
    (RAFT, PAXOS),
    (PBFT,),
    (TWO_PHASE, THREE_PHASE),
    (PEOPLE,),
    (ASLEEP,),
    (APPEND,),
)
"""Protocols that must reach the same devices have the same results."""
FAST_AGENT_FACTOR = 100.0
"""Agents that are this many times faster see others' entries this many times later, relatively."""
CHECKS = {
    "none": Checks(missed=1.0, voters=0),
    "tests": Checks(voters=0),
    "tests, a vote": Checks(),
    "tests, three votes": Checks(voters=3),
    "perfect tests": Checks(missed=0.0, voters=0),
}


class Estimate(Struct, frozen=True):
    """The mean over several runs, with its 95 % confidence interval."""

    mean: float
    half: float = 0.0
    digits: int = 0

    @property
    def low(self) -> float:
        return self.mean - self.half

    @property
    def high(self) -> float:
        return self.mean + self.half

    def __str__(self) -> str:
        text = f"{self.mean:,.{self.digits}f}".replace("-", "−")  # noqa: RUF001 - a minus sign
        return "0" if text.strip("−0.") == "" else text  # noqa: RUF001 - likewise

    def format_with_interval(self) -> str:
        """Return the mean and its interval as text."""
        return f"{self} ± {self.half:.{self.digits}f}"


def estimate_mean(samples: Sequence[float], digits: int = 0) -> Estimate:
    """Return the mean of `samples` with its confidence interval."""
    half = 1.96 * stdev(samples) / math.sqrt(len(samples)) if len(samples) > 1 else 0.0
    return Estimate(mean(samples), half, digits)


class Simulations:
    """Simulated runs for any setting, all with the same random inputs. Each is computed once."""

    def __init__(self, pool: AttemptPool, count: int) -> None:
        self.count, self.pool = count, pool
        self._inputs = dict[tuple[int, int], list[RandomInputs]]()
        self._outcomes = dict[str, list[Outcome]]()

    def simulate(self, setting: Setting) -> list[Outcome]:
        """Return the outcomes of all runs with `setting`."""
        if setting.protocol.has_shared_state and not (
            setting.cut or setting.server_cut or setting.protocol.merge_s
        ):
            setting = structs.replace(setting, protocol=SERVER)  # every device is always reachable
        key = repr(setting)
        if key not in self._outcomes:
            size = (setting.chains * setting.steps, setting.devices)
            if size not in self._inputs:
                self._inputs[size] = [
                    draw_inputs(seed, self.pool, *size) for seed in range(self.count)
                ]
            self._outcomes[key] = [
                Simulation(setting, inputs).run() for inputs in self._inputs[size]
            ]
        return self._outcomes[key]

    def estimate_correct(self, **changes: object) -> Estimate:
        """Return the number of correct candidates in a full run, with `changes` to the setting."""
        return estimate_mean(
            [outcome.right for outcome in self.simulate(structs.replace(FULL, **changes))]
        )

    def estimate_wrong(self, **changes: object) -> Estimate:
        """Return the number of accepted wrong candidates, with `changes` to the setting."""
        return estimate_mean(
            [outcome.wrong for outcome in self.simulate(structs.replace(FULL, **changes))]
        )

    def estimate_gain(self, setting: Setting, reference: Setting, digits: int = 0) -> Estimate:
        """Return the paired difference in correct candidates between `setting` and `reference`."""
        pairs = zip(self.simulate(setting), self.simulate(reference), strict=True)
        return estimate_mean(
            [outcome.right - reference_outcome.right for outcome, reference_outcome in pairs],
            digits,
        )


def _vary_setting(**changes: object) -> Setting:
    return structs.replace(FULL, **changes)


def compute_figures(nights: Simulations) -> dict[str, Estimate]:
    """Return every figure from the model that the article quotes."""
    values = {
        "append_0": nights.estimate_correct(),
        "append_20": nights.estimate_correct(cut=0.2),
        "server_0": nights.estimate_correct(protocol=SERVER),
        "server_20": nights.estimate_correct(protocol=SERVER, cut=0.2),
        "all_20": nights.estimate_correct(protocol=TWO_PHASE, cut=0.2),
    }
    for name, cut in (("0", 0.0), ("20", 0.2), ("50", 0.5)):
        values[f"gain_{name}"] = nights.estimate_gain(
            _vary_setting(cut=cut), _vary_setting(protocol=SERVER, cut=cut), 1
        )
    hosted = {"cut": 0.2, "hosted": True}
    values["gain_hosted"] = nights.estimate_gain(
        _vary_setting(**hosted), _vary_setting(protocol=SERVER, **hosted), 1
    )
    away = _vary_setting(protocol=SERVER, server_cut=0.1)
    values["gain_away"] = nights.estimate_gain(_vary_setting(), away, 1)
    values["gain_away_raft"] = nights.estimate_gain(_vary_setting(protocol=RAFT), away, 1)
    few = {"chains": 30, "cut": 0.2}
    values["gain_few"] = nights.estimate_gain(
        _vary_setting(**few), _vary_setting(protocol=SERVER, **few), 1
    )
    values["asleep"] = nights.estimate_correct(protocol=ASLEEP)
    values["raced"] = nights.estimate_correct(race=3)
    late = _vary_setting(hear_s=600.0)
    values["late_lost"] = nights.estimate_gain(_vary_setting(protocol=SERVER), late)
    values["quick_lost"] = nights.estimate_gain(
        _vary_setting(protocol=SERVER), _vary_setting(hear_s=FAST_AGENT_FACTOR * 60.0)
    )
    perfect, tested = (_vary_setting(checks=CHECKS[name]) for name in ("perfect tests", "tests"))
    values["perfect_gain"] = nights.estimate_gain(perfect, tested)
    values |= (
        _estimate_duplicate_work(nights)
        | _estimate_joining(nights)
        | _summarize_durations(nights.pool)
    )
    for key, name in {"none": "none", "tests": "tests", "vote": "tests, a vote"}.items():
        values[f"wrong_{key}"] = nights.estimate_wrong(checks=CHECKS[name])
    return values


def _estimate_duplicate_work(nights: Simulations) -> dict[str, Estimate]:
    """Return how many of 1,000 attempts duplicate what another device is working on."""
    values = {}
    for name, cut, digits in (("online", 0.0, 1), ("cut", 0.2, 0)):
        shares = [
            1000 * outcome.doubled / outcome.attempts
            for outcome in nights.simulate(_vary_setting(cut=cut))
        ]
        values[f"doubled_{name}"] = estimate_mean(shares, digits)
    return values


def _estimate_joining(nights: Simulations) -> dict[str, Estimate]:
    """Return the effect of letting idle agents join others when there are few tasks."""
    few = {"chains": 3, "steps": 6}
    alone, joined = (nights.simulate(_vary_setting(join=join, **few)) for join in (False, True))
    both = [
        (outcome, other)
        for outcome, other in zip(alone, joined, strict=True)
        if outcome.right and other.right
    ]
    before, after = (mean(pair[index].last_s for pair in both) for index in (0, 1))
    more = mean(outcome.attempts for outcome in joined) / mean(
        outcome.attempts for outcome in alone
    )
    return {
        "join_saved": Estimate(100 * (1 - after / before)),
        "join_more": Estimate(100 * (more - 1)),
        "gain_join": nights.estimate_gain(
            _vary_setting(**few), _vary_setting(join=False, **few), 1
        ),
    }


def _summarize_durations(pool: AttemptPool) -> dict[str, Estimate]:
    """Return how many attempts, and how many correct ones, a 10-minute limit would cut off."""
    samples = [sample for task in pool for sample in task]
    right = [seconds for is_right, seconds in samples if is_right]
    return {
        "slow": Estimate(100 * mean(seconds > 600 for _, seconds in samples)),
        "slow_right": Estimate(100 * mean(seconds > 600 for seconds in right)),
        "half_right": Estimate(100 * len(right) / len(samples)),
        "minutes": Estimate(sorted(seconds for _, seconds in samples)[len(samples) // 2] / 60),
    }
