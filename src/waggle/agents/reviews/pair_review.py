"""Ask the reviewer which of two candidates is better, when their tests do not settle it.

Models favour a position in the prompt, so each pair is shown in both orders, to separate
conversations, and only an answer that is the same in both counts.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from waggle.log.entry import Agent
from waggle.testrunner.environments import EnvironmentCache


class PairReviewer(Struct, frozen=True, kw_only=True):
    """The agent that compares candidates, and where it runs."""

    spec: str
    by: Agent
    """The writer of the log entries."""
    environments: EnvironmentCache
    directory: str
    warn: Callable[[str], object]
