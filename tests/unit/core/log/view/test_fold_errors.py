"""An entry is skipped for what its data causes, and never for an error of the program."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from waggle.base import unexpected
from waggle.base.errors import InternalError
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.folds import Decoders, LazyFold, hash_fold_schema
from waggle.core.log.view.registry import Registry
from waggle.core.state.tasks import TASK_FOLD, TaskFold, list_visible_tasks
from waggle.interfaces.registry import REGISTRY

if TYPE_CHECKING:
    from tests.conftest import World

DATA_FAULTS = {
    "a large number": ("SELECT ?", (2**63,)),
    "a large sum": ("SELECT sum(value) FROM json_each(?)", (f"[{2**63 - 1},1]",)),
    "a surrogate": ("SELECT ?", ("\ud800",)),
    "deep JSON": ("SELECT json_extract(?, '$.a')", ("[" * 5000 + "]" * 5000,)),
    "a constraint": ("INSERT INTO meta VALUES('a', ?)", (None,)),
}
PROGRAM_FAULTS = {
    "another number of columns": ("INSERT INTO meta VALUES(1, 2, 3)", ()),
    "an unknown column": ("INSERT INTO meta(more) VALUES(1)", ()),
    "an unknown table": ("SELECT 1 FROM more", ()),
    "a missing parameter": ("SELECT ?", ()),
    "import": ImportError("more"),
    "attribute": AttributeError("more"),
    "type": TypeError("more"),
    "key": KeyError("more"),
}


def open_failing_space(world: World, space: LocalSpace, fault) -> LocalSpace:
    """Return the space with two tasks, and with a fold that has `fault` for one of them."""

    class Failing(TaskFold):
        def apply(self, tables, entries) -> None:
            super().apply(tables, entries)
            if any(entry.body.title == "bad" for entry in entries):
                if isinstance(fault, Exception):
                    raise fault
                tables.db.execute(*fault).fetchall()

    world.add_task(space, "good")
    world.add_task(space, "bad")
    folds = Registry([Failing() if fold.name == "tasks" else fold for fold in REGISTRY])
    return LocalSpace(space.repository, "main", folds, world.runtime)


def list_titles(space: LocalSpace) -> set[str]:
    return {task.body.title for task in list_visible_tasks(space.refresh_view())}


@pytest.mark.parametrize("name", DATA_FAULTS)
def test_an_entry_is_skipped_for_its_data(world: World, space: LocalSpace, name: str) -> None:
    with open_failing_space(world, space, DATA_FAULTS[name]) as failing:
        assert list_titles(failing) == {"good"}


@pytest.mark.parametrize("name", PROGRAM_FAULTS)
def test_an_error_of_the_program_skips_nothing(world: World, space: LocalSpace, name: str) -> None:
    with open_failing_space(world, space, PROGRAM_FAULTS[name]) as failing:
        for _ in range(2):
            with pytest.raises(InternalError, match="No entry was lost or skipped"):
                failing.refresh_view()
    assert list_titles(space) == {"good", "bad"}


def test_an_error_after_an_upgrade_asks_for_a_restart(
    world: World, space: LocalSpace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unexpected, "_INSTALLATION_AT_START", (0, 0))
    with (
        open_failing_space(world, space, ImportError("more")) as failing,
        pytest.raises(InternalError, match="Restart this process"),
    ):
        failing.refresh_view()


def test_a_fold_of_another_version_is_refused_every_time() -> None:
    older = LazyFold(
        "tasks",
        TASK_FOLD.version - 1,
        hash_fold_schema(TASK_FOLD),
        "task.add",
        "core.state.tasks:TASK_FOLD",
        lambda _name: "CREATE TABLE newer(id);",
    )
    decoders = Decoders([older])
    for _ in range(2):
        with pytest.raises(ImportError, match="differs from the registered one"):
            decoders.get("task.add")
    with pytest.raises(ImportError, match="differs from the registered one"):
        _ = older.schema
