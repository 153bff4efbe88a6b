"""What a user would write without waggle. It shares no code with `decide`."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

Reply = str | None
"""None is a reply that was cut off."""


def read_number(reply: Reply) -> int | None:
    """Return the integer that `reply` consists of, if it does."""
    if reply is None or not re.fullmatch(r"-?(0|[1-9][0-9]*)", reply.strip()):
        return None
    return int(reply)


def find_first_to_lead(replies: Sequence[Reply], lead: int) -> tuple[int, int] | None:
    """Return the first number that gets `lead` ahead, and how many of `replies` that takes."""
    votes: Counter[int] = Counter()
    for used, reply in enumerate(replies, 1):
        number = read_number(reply)
        if number is None:
            continue
        votes[number] += 1
        others = [count for other, count in votes.items() if other != number]
        if votes[number] - max(others, default=0) >= lead:
            return number, used
    return None


def find_leader(replies: Sequence[Reply]) -> int | None:
    """Return the most frequent number in `replies`. The earliest wins a tie."""
    votes = Counter(number for number in map(read_number, replies) if number is not None)
    return max(votes, key=votes.__getitem__, default=None)
