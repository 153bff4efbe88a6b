"""Spectrum-based fault localization.

A line is suspicious if failing tests execute it and passing tests do not. The measure is the Ochiai
coefficient, which R. Abreu, P. Zoeteweij and A. van Gemund found to be better than earlier ones
("On the accuracy of spectrum-based fault localization", TAIC PART 2007):

    suspicion = failing(line) / sqrt(all failing * (failing(line) + passing(line)))
"""

from __future__ import annotations

import math
import os
from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pathlib import Path

    from evaluate import Texts

Location = tuple[str, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspects:
    """How suspicious each line is, and which failing tests execute it.

    A line that no test appears to execute (a module or class body, which runs at import time) gets
    its suspicion from all the tests that use its file.
    """

    lines: dict[Location, float]
    files: dict[str, float]
    failing_by_line: dict[Location, frozenset[str]]
    failing: frozenset[str]

    def get_suspicion(self, path: str, first: int, last: int) -> float:
        """Return the suspicion of the most suspicious line of a statement."""
        scores = [self.lines[path, n] for n in range(first, last + 1) if (path, n) in self.lines]
        return max(scores, default=0.0)

    def get_failing_tests(self, path: str, first: int, last: int) -> frozenset[str]:
        """Return the failing tests that an edit to these lines could fix."""
        test_sets = [
            self.failing_by_line.get((path, n), frozenset()) for n in range(first, last + 1)
        ]
        return frozenset().union(*test_sets) or self.failing


def compute_ochiai(failing_here: int, passing_here: int, failing: int) -> float:
    """Return the Ochiai coefficient of one line."""
    if failing_here == 0:
        return 0.0
    return failing_here / math.sqrt(failing * (failing_here + passing_here))


def locate_faults(records: list[dict[str, Any]], root: Path, texts: Texts) -> Suspects:
    """Score every line, given the records of a test run that traced lines."""
    names = {os.path.realpath(root / path): path for path in texts}
    hits: dict[Location, tuple[set[str], set[str]]] = defaultdict(lambda: (set(), set()))
    files: dict[str, tuple[set[str], set[str]]] = defaultdict(lambda: (set(), set()))
    failing = frozenset(record["test"] for record in records if record["outcome"] == "failed")
    for record in records:
        test = record["test"]
        side = 0 if test in failing else 1
        for file, numbers in record.get("lines", {}).items():
            path = names[os.path.realpath(file)]
            files[path][side].add(test)
            for number in numbers:
                hits[path, number][side].add(test)

    def score(tests_by_outcome: tuple[set[str], set[str]]) -> float:
        return compute_ochiai(len(tests_by_outcome[0]), len(tests_by_outcome[1]), len(failing))

    lines = {location: score(tests_by_outcome) for location, tests_by_outcome in hits.items()}
    file_scores = {path: score(tests_by_outcome) for path, tests_by_outcome in files.items()}
    if not any(
        file_scores.values()
    ):  # nothing could be imported, so all files are equally suspicious
        file_scores = dict.fromkeys(texts, 1.0)
    return Suspects(
        lines=lines,
        files=file_scores,
        failing_by_line={
            location: frozenset(tests_by_outcome[0]) for location, tests_by_outcome in hits.items()
        },
        failing=failing,
    )
