"""The shared loader and saver, and the rule that no module builds a path in the store itself."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest
from tests.support.source_tree import SOURCE, list_nodes_by_module

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files

JOINERS = {"os.path.join", "Path", "PurePath"}


def is_store(node: ast.AST) -> bool:
    """Return whether `node` is the directory of a store or of a target in it."""
    if isinstance(node, ast.Call):
        name = ast.unparse(node.func)
        if name in {*JOINERS, "escape", "glob.escape"}:
            return any(map(is_store, node.args))
        return name.endswith("get_target_dir")
    return isinstance(node, ast.Name | ast.Attribute) and ast.unparse(node).endswith("store_dir")


def builds_store_path(node: ast.AST) -> bool:
    if isinstance(node, ast.Call):
        if isinstance(node.func, ast.Attribute) and node.func.attr == "joinpath":
            return is_store(node.func.value)
        return len(node.args) > 1 and is_store(node.args[0]) and ast.unparse(node.func) in JOINERS
    if isinstance(node, ast.keyword):
        return node.arg == "dir" and is_store(node.value)
    if isinstance(node, ast.BinOp):
        return is_store(node.left)
    if isinstance(node, ast.JoinedStr):
        return "store_dir}/" in ast.unparse(node)
    return False


def test_no_module_builds_a_path_in_the_store() -> None:
    offenders = [
        f"{path.relative_to(SOURCE)}:{node.lineno}"
        for path, nodes in list_nodes_by_module().items()
        for node in nodes
        if builds_store_path(node)
    ]
    assert offenders == [], "declare the file in base/utils/local_files.py, and use its path"


@pytest.mark.parametrize(
    "code",
    [
        "os.path.join(space.store_dir, NAME)",
        "os.path.join(get_target_dir(store_dir, onto), NAME)",
        "Path(self._store_dir, NAME)",
        "Path(store_dir) / NAME",
        "Path(store_dir).joinpath(NAME)",
        "tempfile.mkdtemp(dir=store_dir)",
        "store_dir + '/new.json'",
        "f'{store_dir}/new.json'",
    ],
)
def test_an_undeclared_path_is_noticed(code: str) -> None:
    assert any(map(builds_store_path, ast.walk(ast.parse(code))))


def test_each_declaration_is_used_and_has_a_path_of_its_own() -> None:
    used = {
        node.attr
        for nodes in list_nodes_by_module().values()
        for node in nodes
        if isinstance(node, ast.Attribute) and getattr(node.value, "id", "") == "local_files"
    }
    files = local_files.list_local_files()
    assert {name for name, value in vars(local_files).items() if value in files} <= used
    assert len({file.pattern for file in files}) == len(files)


def test_a_durable_file_is_private_and_its_directory_is_created(tmp_path: Path) -> None:
    local_files.GOAL_PATHS.save(str(tmp_path), ["/data"], "goal")
    assert (tmp_path / "goal-paths/goal").stat().st_mode & 0o777 == 0o600
    assert local_files.GOAL_PATHS.load(str(tmp_path), list[str], "goal") == ["/data"]


def test_only_a_durable_file_reports_that_it_was_not_saved(tmp_path: Path) -> None:
    blocked = tmp_path / "file"
    blocked.touch()
    local_files.SIGHTINGS.save(str(blocked), {}, "main")
    with pytest.raises(WaggleError, match="cannot write"):
        local_files.GOAL_PATHS.save(str(blocked), [], "goal")
