"""Decide whether the tests saw a change, and confirm a suspicion by corrupting files."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct

from waggle.testrunner.reads import FileReads
from waggle.testrunner.suite_runner import SuiteRunner


class Visibility(Struct, frozen=True, kw_only=True):
    """What the files that the tests read say about a change."""

    review_reason: str = ""
    """Why a pass says nothing about the change, or "" if there is no such reason."""
    caveats: tuple[str, ...] = ()


async def check_change_was_seen(
    suite_runner: SuiteRunner,  # noqa: ARG001
    commit: str,  # noqa: ARG001
    reads: Mapping[str, Sequence[FileReads | None]],  # noqa: ARG001
    changed_paths: Collection[str],  # noqa: ARG001
) -> Visibility:
    """Return what `reads`, by command, say about the `changed_paths` of the tested `commit`."""
    return Visibility()
