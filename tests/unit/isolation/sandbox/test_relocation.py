"""Paths in a copy lead to the copy, and other text stays as it is."""

from __future__ import annotations

from pathlib import Path

import pytest

from waggle.isolation.sandbox import relocation
from waggle.isolation.sandbox.file_trees import contains_any, list_tree
from waggle.isolation.sandbox.relocation import MentionScanner, replace_paths


@pytest.mark.parametrize(
    "text",
    [
        "{}",
        "#!{}/bin/python",
        "cc -I{}/include",
        "file://{}",
        "${{ROOT:-{}}}",
        "a:{0}:{0}/b",
        "'{}'",
    ],
)
def test_path_is_replaced_once(text: str) -> None:
    path_map = {"/app": "/app/.cache/run"}
    replaced = replace_paths(text.format("/app"), path_map)
    assert replaced == replace_paths(replaced, path_map) == text.format("/app/.cache/run")


@pytest.mark.parametrize(
    "text", ["/apple", "/app.js", "./app", "src/app", "https://host/app", "${HOME}/app", "@/app"]
)
def test_part_of_another_path_is_not_replaced(text: str) -> None:
    assert replace_paths(text, {"/app": "/run"}) == text


def test_url_path_in_source_code_is_not_mistaken_for_a_top_level_project() -> None:
    text = "get('/usr'); get('/usr/profile'); open('/usr/bin/env')"
    replaced = replace_paths(text, {"/usr": "/run"}, is_source_code=True)
    assert replaced == "get('/usr'); get('/usr/profile'); open('/run/bin/env')"


def test_file_is_scanned_again_only_after_a_change(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    read = []

    def record_read(path: str, needles: list[bytes], *, text_only: bool) -> bool:
        read.append(Path(path).name)
        return contains_any(path, needles, text_only=text_only)

    monkeypatch.setattr(relocation, "contains_any", record_read)
    scanner, root = MentionScanner(), str(tmp_path)
    (tmp_path / "a").write_text("/project")
    (tmp_path / "b").write_text("")
    for _ in range(3):
        assert scanner.find_mentions(root, list_tree(root), ["/project"]) == ["/a"]
    (tmp_path / "b").write_text("/project")
    assert sorted(scanner.find_mentions(root, list_tree(root), ["/project"])) == ["/a", "/b"]
    assert sorted(read) == ["a", "b", "b"]
