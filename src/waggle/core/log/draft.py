"""An entry that a caller wants to append, before it has an author and a place in the log."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.core.log.format.entry import Body


class Draft(Struct, frozen=True, kw_only=True, gc=False):
    """An entry to append: its body, idempotency key, and attached files and commits."""

    body: Body
    key: str | None = None
    content: Mapping[str, bytes] = {}
    commits: Sequence[str] = ()
    diff: str = ""
    """The diff of the commits against their base. It is scanned for secrets but not stored."""
    with_past: bool = False
    """Whether to publish the commits even if their ancestors have not been pushed."""


def build_draft_id(index: int) -> str:
    """Return the id that stands for the draft at `index` in a call of `append_linked`."""
    return f"{index:064x}"
