"""Run scenarios, and shrink a failing one to a minimal list of steps."""

from __future__ import annotations

import shutil
import tempfile
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

from msgspec import Struct
from tests.support.fleet.actions import perform
from tests.support.fleet.backends import Backend, MemoryBackend
from tests.support.fleet.fleet import Fleet, InvariantError, Step

from waggle.base.errors import WaggleError


class ScenarioResult(Struct, frozen=True):
    """The outcome of a scenario."""

    steps: tuple[Step, ...]
    descriptions: tuple[str, ...]
    """A description of each step that ran."""
    law: str
    """The invariant that was violated, or "" if all held."""
    error: str
    count: Counter[str]

    def script(self) -> str:
        """Return the scenario as text that a person can read and a test can replay."""
        rows = [
            f"{step!s:<24} # {description}"
            for step, description in zip(
                self.steps, (*self.descriptions, "breaks it"), strict=False
            )
        ]
        return "\n".join([*rows, f"# {self.error}"])


def run_scenario(
    steps: Sequence[Step], directory: Path, backend: Backend | None = None
) -> ScenarioResult:
    """Run the steps on a fleet, let it settle, and check the invariants."""
    run_dir = Path(tempfile.mkdtemp(dir=directory))
    fleet = Fleet(run_dir, backend or MemoryBackend())
    descriptions: list[str] = []
    law = message = ""
    try:
        descriptions.extend(perform(fleet, step).replace(str(run_dir), ".") for step in steps)
        fleet.settle()
        fleet.check()
    except Exception as error:  # noqa: BLE001 - any error that stops a device is a violation
        law, message = _classify_failure(error), f"{type(error).__name__}: {error}"
    finally:
        fleet.close()
        shutil.rmtree(run_dir)
    return ScenarioResult(tuple(steps), tuple(descriptions), law, message, fleet.count)


def _classify_failure(error: Exception) -> str:
    if isinstance(error, InvariantError):
        return error.law
    return error.code if isinstance(error, WaggleError) else type(error).__name__


def shrink(
    result: ScenarioResult, rerun: Callable[[Sequence[Step]], ScenarioResult]
) -> ScenarioResult:
    """Remove steps while the same invariant fails (Zeller and Hildebrandt 2002, ddmin).

    Chunks are removed from the end first, because steps after the fault are the least likely to be
    needed.
    """
    size = max(1, len(result.steps) // 2)
    while True:
        start = len(result.steps)
        shorter = False
        while start > 0:
            first = max(0, start - size)
            reduced = rerun([*result.steps[:first], *result.steps[start:]])
            if reduced.law == result.law:
                result, shorter = reduced, True
            start = first
        if size > 1:
            size //= 2
        elif not shorter:
            return result
