"""Which candidates of a task remain to be compared. It only reads, and is cheap to import."""

from __future__ import annotations

from collections.abc import Collection
from itertools import combinations

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task
from waggle.core.votes import ballot, candidates, comparisons
from waggle.core.votes.verdicts import Verdict

COMPARED_MAX = 12
"""Maximum number of candidates that are compared. The work grows with its square."""


class Contender(Struct, frozen=True, kw_only=True):
    """A candidate that passed its tests."""

    id: str
    name: str
    base: str
    commit: str
    verdict: Verdict


def list_uncompared_pairs(
    space: LocalSpace,
    task_id: str,
    among: Collection[str] | None = None,
    *,
    requires_files: bool = True,
) -> list[tuple[Contender, Contender]]:
    """Return the pairs of a task's passing candidates that no trusted device has compared.

    `among` limits them to the candidates with these ids. Unless it `requires_files`, the result
    also has the candidates whose commits this clone lacks, and so is the same on all devices.
    """
    view = space.read_snapshot()
    task_base = find_task(view.db, task_id).body.base
    task_ballot = ballot.read_ballot(view, task_id, with_track_records=False)
    contenders = []
    for entry in task_ballot.current:
        if entry.rejected is not None or not (among is None or entry.id in among):
            continue
        # Only a worker's candidate has a base of its own, because it builds on other tasks.
        base = (
            entry.base
            if candidates.get_origin(view.db, entry.id).is_from_worker
            else task_base or entry.base
        )
        verdict, commit = entry.verdict, entry.commit
        if not (base and commit and verdict) or verdict.kind == "failed":
            continue
        if not requires_files or all(map(space.objects.is_object_readable, (base, commit))):
            contenders.append(
                Contender(id=entry.id, name=entry.name, base=base, commit=commit, verdict=verdict)
            )
    compared = comparisons.read_comparisons(view, [entry.id for entry in contenders])
    return [
        (first, second)
        for first, second in combinations(contenders[:COMPARED_MAX], 2)
        if frozenset((first.id, second.id)) not in compared
    ]
