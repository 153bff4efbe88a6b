"""The chain that every system runs, and its meter. The peers' Python imports this too."""

from __future__ import annotations

import resource
import sys
import time
from collections import Counter
from collections.abc import Sequence
from hashlib import blake2b
from pathlib import Path

QUESTION = "Apply step {step} to {value}."
LEAD = 5
RIGHT_SHARE = 0.85
START_VALUE = 1
MODULUS = 1_000_003
EARLY_STEP = 10
"""The step with which the end of a long chain is compared."""


def compute_next_value(value: int, step: int) -> int:
    """Return the right answer to `step`, which depends on the `value` of the step before."""
    return (value * 17 + step) % MODULUS


def count_lacking_votes(answers: Sequence[int]) -> int:
    """Return how many more votes the leading answer needs."""
    counts = [*sorted(Counter(answers).values(), reverse=True), 0, 0]
    return LEAD - (counts[0] - counts[1])


def find_winner(answers: Sequence[int]) -> int | None:
    """Return the answer that is ahead by the lead, if one is. The peers count with this."""
    if count_lacking_votes(answers) > 0:
        return None
    return Counter(answers).most_common(1)[0][0]


class ScriptedModel:
    """Gives every system the same samples. Its wrong answers agree, the worst case for a vote."""

    def __init__(self) -> None:
        self.samples = 0

    def answer(self, value: int, step: int, sample: int) -> int:
        self.samples += 1
        digest = blake2b(f"{step}/{sample}".encode(), digest_size=8).digest()
        right = compute_next_value(value, step)
        if int.from_bytes(digest) < RIGHT_SHARE * 2**64:
            return right
        return right + 1


def compute_expected_outcome(steps: int) -> tuple[int, int]:
    """Return the last value and the number of samples of a chain, from a plain loop."""
    model = ScriptedModel()
    value = START_VALUE
    for step in range(steps):
        answers: list[int] = []
        while (winner := find_winner(answers)) is None:
            answers.append(model.answer(value, step, len(answers)))
        value = winner
    return value, model.samples


def read_children_cpu_s() -> float:
    """Return the user and system time of the children that this process has waited for."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def read_cpu_s() -> float:
    """Return the CPU time of all threads of this process, and of its finished children."""
    return time.process_time() + read_children_cpu_s()


def read_peak_memory_bytes() -> int:
    """Return the largest resident size that this process has had."""
    if sys.platform == "linux":
        # `ru_maxrss` starts at the size of the parent there, which would hide growth.
        for line in Path("/proc/self/status").read_text().splitlines():
            if line.startswith("VmHWM:"):
                return int(line.split()[1]) * 1024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
