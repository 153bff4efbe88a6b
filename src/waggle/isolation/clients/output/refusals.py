"""The tool calls that a client refused to run, which its output mentions only in passing."""

from __future__ import annotations

import re

from waggle.base.utils.text import format_count, format_truncated_list

CALLS_MAX = 256
"""How many recent calls, and how many refusals, are remembered."""
NAMED_MAX = 5
"""The most refusals that a candidate names, and that are shown one by one."""
_PLAIN_START = re.compile(r"[\w.-]{1,20}(?: [a-z][a-z-]{0,11}(?= |$))?")
"""Matches a program and its subcommand. Further arguments may be secrets, and the log is shared."""


class Refusals:
    """Matches a client's refusals with the tool calls that it announced before."""

    def __init__(self) -> None:
        self._recent_calls: dict[str, str] = {}
        self._refused: dict[str, str] = {}
        self._reported_count = 0

    def add_call(self, call_id: str, description: str) -> None:
        """Remember the `description` of a call, such as "runs make"."""
        self._recent_calls[call_id[:200]] = description
        if len(self._recent_calls) > CALLS_MAX:
            del self._recent_calls[next(iter(self._recent_calls))]

    def add_refusal(self, call_id: str) -> str:
        """Record that a call was refused, and return what it was. A repeated report counts once."""
        call_id = call_id[:200]
        subject = self._recent_calls.get(call_id, "a tool call").removeprefix("runs ")
        if len(self._refused) < CALLS_MAX:
            self._refused.setdefault(call_id, subject)
        return subject

    def take_warnings(self, agent: str) -> list[str]:
        """Return a message for each of the first refusals that has not been reported yet."""
        subjects = list(dict.fromkeys(self._refused.values()))[:NAMED_MAX]
        unreported, self._reported_count = subjects[self._reported_count :], len(subjects)
        return [
            f"{agent} was not permitted to use `{subject}`, so its work may be incomplete or "
            "untested. To allow that, use a sandbox (see `waggle doctor`) or change the agent's "
            "own permission settings."
            for subject in unreported
        ]

    def build_flags(self) -> list[str]:
        """Return the warning for the candidate, if any call was refused."""
        if not self._refused:
            return []
        starts = (_PLAIN_START.match(subject) for subject in self._refused.values())
        names = list(dict.fromkeys(match[0] for match in starts if match))
        calls = format_count(len(self._refused), "tool call")
        listed = f" ({format_truncated_list(names, NAMED_MAX)})" if names else ""
        return [f"The agent was refused {calls}{listed}, so its work may be incomplete."]
