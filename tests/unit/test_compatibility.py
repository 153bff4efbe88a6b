"""Backward compatibility of the released interface and of data written by earlier versions."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from tests.conftest import git
from tests.support.race.workspace import CommandOutcome
from tools import behavior

import waggle
from waggle.core.log.view.trust import DECISION_KINDS
from waggle.interfaces import system
from waggle.interfaces.cli.main import main
from waggle.interfaces.commands.context import Context
from waggle.interfaces.mcp.dispatch import Dispatcher
from waggle.interfaces.registry import REGISTRY

ENTRY_DEFAULTS = Path(__file__).parents[1] / "entry_defaults.txt"
"""The kind, name and default of every entry field that has a default."""


@pytest.mark.parametrize(
    ("changes", "is_compatible"),
    [
        ({"added": 1}, True),
        ({"id": "8c1d22aa", "duration_ms": 9}, True),
        ({"id": 7}, False),
        ({"ok": False}, False),
        ({"state": "done"}, False),
        ({"total": 2}, False),
        ({"tasks": [{"name": "bees"}]}, False),
        ({"tasks": [{"title": "wasps"}]}, False),
    ],
)
def test_changed_output_is_distinguished_from_additions(
    changes: dict[str, object], *, is_compatible: bool
) -> None:
    output = {
        "ok": True, "id": "3fa2b1c0", "duration_ms": 5, "state": "open", "total": 1,
        "tasks": [{"title": "bees"}],
    }  # fmt: skip
    before, current = (set(behavior.describe_json(o, {"bees"})) for o in (output, output | changes))
    assert (before <= current) == is_compatible


def test_entry_field_defaults_never_change() -> None:
    """Entries omit default values, so changing a default would change the meaning of old logs."""
    current = {
        f"{kind.KIND} {field.encode_name} {field.default!r}"
        for kind in {*DECISION_KINDS, *(kind for fold in REGISTRY for kind in fold.kinds)}
        for field in msgspec.structs.fields(kind)
        if field.default is not msgspec.NODEFAULT
    }
    before = set(ENTRY_DEFAULTS.read_text(encoding="utf-8").splitlines())
    assert before - current == set()
    assert sorted(current - before) == [], f"new fields: add these lines to {ENTRY_DEFAULTS.name}"


# --- features of earlier versions that have since changed ----------------------------------------


@pytest.fixture
def space(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[waggle.Space]:
    git(tmp_path, "init", "-q", "-b", "main")
    monkeypatch.chdir(tmp_path)
    with waggle.open(tmp_path, init=True) as opened:
        yield opened


def test_programs_that_append_entries_themselves_still_run(space: waggle.Space) -> None:
    ann, bob = waggle.Agent(name="ann", model="m1"), waggle.Agent(name="bob")
    task = space.append(waggle.Draft(body=waggle.TaskAdd(title="name the bees")), ann)
    bodies = [
        waggle.Candidate(task=task.id, text=name, result=digit * 32, size=3)
        for name, digit in (("Bea", "b"), ("Ida", "1"))
    ]
    bea, ida = space.append_all([waggle.Draft(body=body) for body in bodies], ann)
    vote = waggle.Draft(body=waggle.Vote(candidate=ida.id, score=100), key="k")
    assert (space.append(vote, bob).fresh, space.append(vote, bob).fresh) == (True, False)
    outcome = waggle.choose(space, task.id[:12])
    assert outcome.winner is not None
    assert outcome.winner.id == ida.id != bea.id
    assert space.db.execute("SELECT count(*) FROM candidate").fetchone() == (2,)
    assert space.replica == space.status().replica
    with pytest.raises(waggle.WaggleError) as caught:
        space.fact.add("cloud", "key", "AKIAIOSFODNN7EXAMPLQ")
    assert caught.value.code == "held"


def run_cli(capfd: pytest.CaptureFixture[str], *argv: str) -> CommandOutcome:
    capfd.readouterr()
    return CommandOutcome(main(argv), *capfd.readouterr())


def test_old_use_of_a_renamed_command_points_to_the_new_name(
    space: waggle.Space, capfd: pytest.CaptureFixture[str]
) -> None:
    task = space.task.add("name the bees").task.id
    for argv in (["ask"], ["ask", task[:8]], ["ask", task[:8], "--answer", "3"]):
        outcome = run_cli(capfd, *argv)
        assert outcome.status == 2
        assert "waggle question" in outcome.err


def test_unlisted_options_and_tools_still_work(
    space: waggle.Space, capfd: pytest.CaptureFixture[str]
) -> None:
    assert run_cli(capfd, "race", "--isolate", "clone", "--list-agents").status == 0
    context = Context(cwd=os.getcwd(), environ=os.environ, runtime=system.create_runtime())
    dispatcher = Dispatcher(context)
    try:
        answer = dispatcher.call_tool("fact_conflicts", {"limit": 3}, None)
    finally:
        dispatcher.close()
    assert answer.fields["total"] == 0 == space.fact.conflicts().total


@pytest.mark.parametrize(
    ("settings", "status", "expected"),
    [
        (b'later = "on"\n', 0, "does not recognize 'later'"),
        (b'\xef\xbb\xbftrust = "listed"\n', 0, ""),
        (b'trust = "lsted"\n', 2, '"first_use" or "listed"'),
        (b'mcp_commands = "yes"\n', 2, "true or false"),
    ],
)
def test_unknown_settings_warn_and_invalid_ones_fail(
    space: waggle.Space,
    capfd: pytest.CaptureFixture[str],
    settings: bytes,
    status: int,
    expected: str,
) -> None:
    Path(space.store_dir, "config.toml").write_bytes(settings)
    outcome = run_cli(capfd, "tasks")
    assert (outcome.status, expected in outcome.err) == (status, True)
    assert bool(outcome.err) == bool(expected)
