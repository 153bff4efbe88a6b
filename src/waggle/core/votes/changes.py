"""What identifies the change that a candidate makes, so that identical ones can be found."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import build_name_join_sql, encode_json_array


class ProposedChange(Struct, frozen=True):
    """A candidate that is a commit."""

    id: str
    task: str
    at: int
    base: str
    commit: str
    result: str
    """Its tree."""
    repeats: str | None
    """The candidate that it rebases without changing any line."""

    def is_copy_of(self, other: ProposedChange) -> bool:
        """Return whether the entries show that both make the same change."""
        return self.result == other.result or self.id == other.repeats or other.id == self.repeats


def list_changes(view: ViewSnapshot, tasks: Iterable[str]) -> list[ProposedChange]:
    """Return the candidates of `tasks` that are commits, oldest first.

    As in `candidates.list_for_task`, an untrusted one cannot claim to be identical to another.
    """
    rows = view.db.execute(
        f"""SELECT a.text, c.id, c.task, c.at, coalesce(c.base, ''), c.commit_id, c.result,
        c.repeats FROM json_each(?) j CROSS JOIN candidate c ON c.task = j.value
        {build_name_join_sql("a", "c.author")} WHERE c.commit_id IS NOT NULL ORDER BY c.at, c.id""",
        (encode_json_array(tasks),),
    )
    changes = []
    for writer, *fields in rows:
        change = ProposedChange(*fields)
        if not view.trusts(writer, change.at):
            change = replace(change, result=change.id, repeats=None)
        changes.append(change)
    return changes
