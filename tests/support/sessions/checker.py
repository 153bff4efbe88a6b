"""A checker of session guarantees that sees only what the clients recorded.

See Terry et al. 1994, sections 2 and 3. A record says which session did what, in that session's
order: it `wrote` one item or `read` a set of items. The checker knows nothing else: no clocks, no
replicas and none of the code under test.

    read your writes   a read includes everything that its session wrote before
    monotonic reads    a read includes everything that an earlier read of its session did
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Literal


@dataclass(frozen=True)
class Record:
    """One operation of one session."""

    session: str
    kind: Literal["wrote", "read"]
    items: frozenset[str]


@dataclass
class _Session:
    wrote: set[str] = field(default_factory=set)
    saw: set[str] = field(default_factory=set)


def find_violations(history: Iterable[Record]) -> list[str]:
    """Describe each violation of the two guarantees in a history."""
    sessions: dict[str, _Session] = {}
    violations = []
    for number, record in enumerate(history):
        session = sessions.setdefault(record.session, _Session())
        if record.kind == "wrote":
            session.wrote |= record.items
            continue
        for name, required in (
            ("read your writes", session.wrote),
            ("monotonic reads", session.saw),
        ):
            if lost := required - record.items:
                missing = ", ".join(sorted(lost))
                violations.append(f"{name}: operation {number} of {record.session} lacks {missing}")
        session.saw |= record.items
    return violations
