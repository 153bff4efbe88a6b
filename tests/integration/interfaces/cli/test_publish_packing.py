"""Answers that are published without a worker do not pile up as loose objects."""

from __future__ import annotations

import pytest
from tests.support.race.workspace import Workspace

from waggle.interfaces.commands.results import publish


def test_publishing_answers_packs_loose_objects(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(publish, "PACKING_INTERVAL_CANDIDATES", 2)
    workspace.git("config", "gc.auto", "1")
    workspace.json("init")
    workspace.json("task", "add", "Why?", "--answer")
    packs = workspace.repo_root / ".git/objects/pack"
    workspace.json("publish", "--text", "Because.", "--as", "ann")
    assert not any(packs.glob("*.pack"))
    workspace.json("publish", "--text", "Why not?", "--as", "bob")
    assert any(packs.glob("*.pack"))
