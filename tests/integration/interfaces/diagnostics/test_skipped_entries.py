"""An entry that breaks a fold is skipped, and `doctor` reports it."""

from __future__ import annotations

import os

from tests.conftest import World

from waggle.core.log.audit import verify_logs
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.registry import Registry
from waggle.core.state.tasks import TASK_FOLD, TaskFold, list_visible_tasks
from waggle.interfaces.diagnostics.device import run_checks
from waggle.interfaces.registry import REGISTRY


def list_titles(space: LocalSpace) -> set[str]:
    return {task.body.title for task in list_visible_tasks(space.refresh_view())}


class FaultyFold(TaskFold):
    """A buggy fold that fails on some entries."""

    version = TASK_FOLD.version

    def apply(self, tables, entries) -> None:  # type: ignore[no-untyped-def]
        super().apply(tables, entries)
        for entry in entries:
            tables.db.execute("SELECT ?", (2**63 if "bad" in entry.body.title else 0,))


def test_entries_that_break_a_fold_are_skipped(world: World) -> None:
    """Every device accepts the same entries, however they are batched."""
    folds = Registry([FaultyFold() if fold.name == "tasks" else fold for fold in REGISTRY])
    source = world.open_space()
    for n in range(20):
        world.add_task(source, f"bad {n}" if n in {0, 7, 8, 19} else f"good {n}")
    with LocalSpace(source.repository, "main", folds, world.runtime) as single_batch:
        expected_digest = single_batch.compute_digest()
        assert len(list_titles(single_batch)) == 16
        assert list(single_batch.view.get_skip_reasons_by_seq(source.replica)) == [1, 8, 9, 20]
        reported = [
            item for item in verify_logs(single_batch).problems if "OverflowError" in item.reason
        ]
        assert [item.seq for item in reported] == [1, 8, 9, 20]
        diagnoses = run_checks(source.repository, os.environ, world.runtime)
        assert any(item.code == "aside" and "4 entries" in item.what for item in diagnoses)
    other = world.open_space("other")
    with LocalSpace(other.repository, "main", folds, world.runtime) as incremental:
        for n in range(20):
            source.commit_journal() if n else None
            world.fetch_logs(incremental, source)
            incremental.refresh_view()
        assert incremental.compute_digest() == expected_digest
