"""A device that imports a task file and reads the resulting tasks."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from tests.conftest import World

from waggle.base.git.locate import Repository
from waggle.core.state import tasks
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.taskfile.import_tasks import Imported, import_queue


class Device:
    """A clone that imports files."""

    def __init__(self, world: World, location: Repository | str) -> None:
        self.space = world.open_space(location)
        self.root = Path(self.space.repository.work_tree or "")
        self.context = Context(cwd=str(self.root), environ={}, runtime=self.space.runtime)
        self.context.use_already_open_space(self.space)

    def import_text(self, text: str, name: str = "TODO.md", **options: Any) -> Imported:
        (self.root / name).write_text(text)
        result = import_queue(self.context, name, **options)
        assert result.rewritten or (self.root / name).read_text() == text, result
        return result

    def count_changes(self, text: str, name: str = "TODO.md") -> tuple[int, int, int]:
        result = self.import_text(text, name)
        assert result.not_read == [], result.not_read
        return len(result.added), len(result.edited), len(result.removed)

    def list_tasks(self) -> list[str]:
        visible = tasks.list_visible_tasks(self.space.refresh_view())
        assert not any(task.conflicts for task in visible), visible
        return sorted(f"{task.body.title}: {task.state}" for task in visible)


@pytest.fixture
def device(world: World) -> Device:
    return Device(world, "one")
