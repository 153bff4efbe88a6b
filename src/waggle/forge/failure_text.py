"""Word what a round could not do, for its output and for the inbox."""

from __future__ import annotations

from waggle.base.utils.text import end_sentence
from waggle.workqueue.attention.forge_waits import ROUND_SUBJECT


def describe_failure(subject: str, action: str, message: str) -> str:
    """Return a sentence about the error `message`. `action` is empty if reading has failed."""
    if action:
        return end_sentence(f"waggle could not {action}: {message}")
    if subject == ROUND_SUBJECT:
        return end_sentence(f"waggle could not sync the issues and pull requests: {message}")
    return end_sentence(f"waggle had to skip {subject} in this sync: {message}")
