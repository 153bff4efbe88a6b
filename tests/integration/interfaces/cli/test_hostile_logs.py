"""What hostile replicas push neither breaks a command nor misleads whoever reads its output."""

from __future__ import annotations

import json
import os
import re
from random import Random

import pytest
from tests.conftest import Forger
from tests.support.logstore.forged_logs import make_raw_line
from tests.support.properties import worlds
from tests.support.properties.boundary_values import generate_mutated_entries
from tests.support.soak import IS_SOAK
from tests.support.sync.hostile import (
    ESCAPE,
    YEAR_2100,
    Scene,
    create_junk_refs,
    make_extra_entry_attack,
)
from tests.support.sync.hostile_fixtures import read_oids, scene
from tests.support.terminal import is_harmless

from waggle.base.git.remote import UNKNOWN_REFS_MAX
from waggle.base.utils.clock import ENTRY_BYTES_MAX
from waggle.base.utils.text import escape_confusables
from waggle.core.log.format.entry import Agent, encode_canonical
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.log.space import Draft
from waggle.core.log.storage.tips import REFUSED_TIPS_MAX
from waggle.core.state.facts import FactAssert
from waggle.core.state.members import Join
from waggle.core.state.tasks import TaskAdd
from waggle.core.sync.receive import FINDINGS_MAX
from waggle.core.votes.candidates import Candidate

__all__ = ["read_oids", "scene"]


def test_thousands_of_junk_refs_are_checked_in_batches(scene: Scene, read_oids: list[str]) -> None:
    count = 10_000 if IS_SOAK else UNKNOWN_REFS_MAX + 200
    scene.push_honest_task("honest 0")
    scene.user.sync()
    create_junk_refs(scene.hub, scene.create_forger(), count)
    sync_count = -(-count // UNKNOWN_REFS_MAX)
    for number in range(sync_count):
        scene.push_honest_task(f"honest {number + 1}")
        read_oids.clear()
        remote_report = scene.user.sync()
        assert remote_report["received"] == {scene.honest.replica: 1}
        assert len(read_oids) < 3 * UNKNOWN_REFS_MAX
        assert len(remote_report["findings"]) <= 3 + 2 * FINDINGS_MAX
        assert any(
            f"{count - UNKNOWN_REFS_MAX} more logs from unknown devices" in f["what"]
            for f in remote_report["findings"]
        )
    doctor = scene.user.waggle("doctor").out
    assert f"has {count} refs from untrusted devices" in doctor
    assert len(scene.user.read_refs("refs/waggle-refused,*")) <= REFUSED_TIPS_MAX
    assert len(scene.user.json("members")["members"]) == 2
    assert scene.user.list_titles() == sorted(
        f"honest {number}" for number in range(sync_count + 1)
    )


@pytest.mark.parametrize("name", ["tester", "t\u0435ster", "tester" + " " * 100])
def test_remote_agent_cannot_impersonate_a_local_one(scene: Scene, name: str) -> None:
    """A writer on another device chooses its own name, so every list also shows the device."""
    user, other, by = scene.user, scene.honest, Agent(name=name)
    task = other.append(Draft(body=TaskAdd(title="x")), by).id
    result = Candidate(task=task, text="done", result="ab" * 16)
    for item in (result, FactAssert(entity="db", attribute="host", value="a"), Join()):
        other.append(Draft(body=item), by)
    scene.push_honest_task("another")
    user.sync()
    device_suffix = f"@{other.replica[:8]}"
    for args in (["fact", "get", "db"], ["choose", task], ["show", task], ["log"]):
        shown = escape_confusables(name).strip()
        rows = [row for row in user.waggle(*args).out.splitlines() if shown in row]
        assert rows, args
        assert all(device_suffix in row for row in rows), rows
    user.json("render")
    for page in ("FACTS.md", "MEMBERS.md"):
        assert device_suffix in (user.directory / page).read_text(encoding="utf-8"), page


def test_no_control_characters_reach_the_terminal(scene: Scene) -> None:
    """The sources are titles, agent names, commit messages, rejected segments and git's output."""
    user, forger = scene.user, scene.create_forger()
    by = Agent(name="eve", session="s").fields() | {"name": f"eve {ESCAPE}"}
    fields = {"title": f"title {ESCAPE}"}
    forger.at += 1
    evil = prepend_timestamp(forger.at, encode_body("task.add", by, fields))
    forger.set_ref(
        forger.write_segment([evil, forger.make_line(TaskAdd(title=ESCAPE), at=YEAR_2100)])
    )
    others = [Forger(scene.objects, bytes([seed]) * 32) for seed in (20, 21, 22, 23)]
    commit = scene.objects.read_bytes(others[0].write_segment(others[0].make_lines(1)))
    others[0].set_ref(scene.objects.write_commit(commit.replace(b"waggle 1-1", ESCAPE.encode())))
    others[1].set_ref(scene.objects.write_commit(commit.replace(b"space: main", ESCAPE.encode())))
    kind = json.dumps(ESCAPE).encode()
    others[2].set_ref(
        others[2].write_segment([make_raw_line(others[2], b'"by":{"name":"eve"},"kind":%b' % kind)])
    )
    scene.force_ref(
        others[3].ref, make_extra_entry_attack(b"100644", b"../" + ESCAPE.encode())(others[3])
    )
    scene.push_honest_task("honest")
    for args in (["sync"], ["sync", "--json"], ["members"], ["members", "--json"], ["verify"],
                  ["verify", "--json"], ["log"], ["log", "--raw"], ["log", "--json"], ["tasks"],
                  ["status"]):  # fmt: skip
        result = user.waggle(*args)
        assert result.status == 0, result
        assert is_harmless(result.out), args
        assert is_harmless(result.err), args
        assert "\nfake:" not in result.out + result.err, args
    assert len(user.sync()["findings"]) == 4


READ_COMMANDS = (
    ["tasks", "--limit", "0"], ["status"], ["prime"], ["members"], ["log", "--limit", "0"],
    ["choose"], ["show"], ["digest"], ["rebuild"], ["doctor"], ["sync"],
)  # fmt: skip


@pytest.mark.parametrize("seed", range(25 if "FLEET_LIVES" in os.environ else 1))
def test_no_entry_breaks_a_read_command(scene: Scene, seed: int) -> None:
    """All commands survive validly signed entries of every kind with out-of-bounds fields.

    Each seed produces 4,000 entries. From the second seed on, several fields of an entry are
    unusual.
    """
    forger, user = scene.create_forger(), scene.user
    world = worlds.EntryGenerator(Random(1 + seed))
    for _ in range(60):
        world.step()
    for log in world.logs:  # the entries that the others refer to
        log_forger = scene.create_forger(bytes([log.number + 1]) * 32)
        log_forger.set_ref(log_forger.write_segment(log.lines))
    lines = []
    for kind, fields in generate_mutated_entries(world, seed / 50):
        line = prepend_timestamp(
            forger.at + 1, encode_canonical({**fields, "by": {"name": "eve"}, "kind": kind})
        )
        if len(line) <= ENTRY_BYTES_MAX:
            forger.at += 1
            lines.append(line)
    tip, ids = "", forger.compute_ids(lines)
    for first in range(0, len(lines), 500):
        before, parents = (ids[first - 1], (tip,)) if first else (None, ())
        part = lines[first : first + 500]
        tip = forger.write_segment(part, first=first + 1, before=before, parents=parents)
    forger.set_ref(tip)
    scene.push_honest_task("honest")
    assert user.sync()["received"][forger.replica] == len(lines)
    for args in READ_COMMANDS:
        result = user.waggle(*args)
        assert result.status == 0, (args, result.status, result.err[-2000:])
    listed = user.json("tasks", "--limit", "0")["tasks"]
    assert "honest" in {task["title"] for task in listed}
    error_reasons = {
        item["reason"]
        for item in user.json("verify", status=8)["report"]["problems"]
        if item["harm"] == "error"
    }
    # Only candidates whose commits or files were not attached are errors.
    unattached = re.compile(r"This candidate.* its (commit|file) .* is missing")
    assert [reason for reason in error_reasons if not unattached.match(reason)] == []
    print(f"forged entries: {len(lines)}, commands that kept working: {len(READ_COMMANDS)}")  # noqa: T201 - for `pytest -rP`
