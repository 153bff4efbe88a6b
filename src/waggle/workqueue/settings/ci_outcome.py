"""What became of each step of CI in a project that names no tests, and the doubt that follows."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.votes.doubts import Doubt, make_doubt
from waggle.testrunner.runs.settings import TestSettings


class CiStepOutcome(Struct, frozen=True, kw_only=True):
    """One step of CI on this device."""

    keys: tuple[str, ...]
    """The `[skipped]` keys that match it: its file's, its job's and lastly its own."""
    commands: tuple[str, ...] = ()
    """The commands that were added to the detected tests for it, even if they are only a part."""
    problem: str = ""
    """Why it does not run, or "" if all of it does."""
    has_found_fault: bool = False
    """Whether it can run here, and its `problem` is that it fails on the unchanged code."""
    needs_sandbox: bool = False
    """Whether it starts a program that waggle does not know."""
    is_tried: bool = True
    """False until this device has had a reason to run tests."""


def list_ci_commands(steps: Iterable[CiStepOutcome] | None) -> tuple[str, ...]:
    """Return the commands that `steps` add to the detected tests."""
    return tuple(dict.fromkeys(command for step in steps or () for command in step.commands))


def add_ci_commands(settings: TestSettings, steps: Sequence[CiStepOutcome] | None) -> TestSettings:
    """Return `settings` with the commands of `steps` after its own."""
    added = list_ci_commands(steps)
    return replace(
        settings,
        commands=tuple(dict.fromkeys((*settings.commands, *added))),
        ci_commands=added,
        sandbox_only_commands=tuple(
            command for step in steps or () if step.needs_sandbox for command in step.commands
        ),
    )


def list_missing_steps(
    steps: Sequence[CiStepOutcome], skipped: Collection[str]
) -> list[CiStepOutcome]:
    """Return the `steps` that do not run, unless one of the keys `skipped` names them."""
    return [step for step in steps if step.problem and not any(key in skipped for key in step.keys)]


def find_missing_steps(steps: Sequence[CiStepOutcome], skipped: Collection[str]) -> Doubt | None:
    """Return the doubt about the `steps` that do not run, unless the keys `skipped` name them."""
    ran = [step for step in steps if not step.problem]
    missing = list_missing_steps(steps, skipped)
    if not missing:
        return None
    keys = [step.keys[-1] for step in missing]
    doubt = make_doubt("missing_ci_steps", keys, len(ran) + len(missing))
    named = zip(doubt.names, missing, strict=False)  # a doubt holds only the first names
    return replace(doubt, failing=tuple(name for name, step in named if step.has_found_fault))
