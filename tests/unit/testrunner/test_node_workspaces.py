"""Which packages belong to a pnpm workspace."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.testrunner.sample_projects import write_project

from waggle.testrunner.ecosystems.node.detect import list_workspace_members
from waggle.testrunner.ecosystems.project_files import Project


@pytest.mark.parametrize(
    ("text", "members"),
    [
        ("packages:\n  - app # not old\n  # - my lib\n", ["app"]),
        ("packages:\n  - 'my lib'\n'catalog':\n  old: app\n", ["my lib"]),
        ('{"packages": ["*", "!./old"]}', ["app", "my lib"]),
        ("shared: &all [app]\npackages: *all", ["app"]),
        ("packages: ['**', '!**/sample/**', '']", ["app", "my lib", "old"]),
        ("packages: [app", []),
    ],
)
def test_workspace_file_is_read_as_yaml(text: str, members: list[str], tmp_path: Path) -> None:
    files = {f"{name}/package.json": "{}" for name in ("app", "my lib", "old", "old/sample")}
    root = write_project(tmp_path, {**files, "pnpm-workspace.yaml": text})
    assert list_workspace_members(Project(root, {})) == members
