"""`status` fits on one screen, and its JSON has the same information."""

from __future__ import annotations

import os
import re
import shlex
import shutil
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.conftest import World
from tests.support.race.workspace import Workspace

from waggle.base.actions import Reason
from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.remote_choice import choose_remotes
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.claims import TaskClaim
from waggle.core.state.facts import FactAssert
from waggle.core.state.members import Join, Leave
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.task_lists import Counts
from waggle.core.state.tasks import TaskAdd
from waggle.core.sync.git_sync import GitSync
from waggle.core.sync.replication_status import (
    REMOTE_EXPIRY_MS,
    Part,
    RemoteStatus,
    merge_statuses,
    read_raw_remote_statuses,
    save_remote_statuses,
)
from waggle.core.task_actions import build_drop_action, build_show_action
from waggle.core.votes.candidates import RECENT_CANDIDATES, Candidate
from waggle.core.votes.votes import Vote
from waggle.interfaces.cli import click_app
from waggle.interfaces.commands import operation
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import AnyOperation
from waggle.interfaces.commands.status.prime import prime
from waggle.interfaces.commands.status.status import (
    CandidateCount,
    LatestRace,
    RemoteShape,
    StatusShape,
    status,
)
from waggle.workqueue.attention.items import build_item

ANN, BOB = Agent(name="ann"), Agent(name="bob")
SCREEN = 24


def append_entry(space: LocalSpace, body: Body, by: Agent = ANN) -> str:
    return space.append(Draft(body=body), by).id


def run_status(world: World, space: LocalSpace) -> StatusShape:
    context = Context(
        cwd=str(space.repository.work_tree), environ={}, runtime=world.runtime, acting="ann"
    )
    try:
        result = status(context)
    finally:
        context.close()
    assert isinstance(result, StatusShape)
    return result


def test_work_is_counted(world: World, space: LocalSpace) -> None:
    tasks = [append_entry(space, TaskAdd(title=f"task {n}")) for n in range(5)]
    append_entry(space, TaskAdd(title="waits", depends=(tasks[0],)))
    append_entry(space, TaskClaim(task=tasks[0], lease_s=60), BOB)
    append_entry(space, TaskClaim(task=tasks[1], lease_s=1), BOB)
    append_entry(space, TaskEdit(task=tasks[2], over=(tasks[2],), state="done"))
    for title, by in (("left", ANN), ("right", BOB)):
        append_entry(space, TaskEdit(task=tasks[3], over=(tasks[3],), title=title), by)
        append_entry(space, FactAssert(entity="e", attribute="a", value=title), by)
    candidates = [
        append_entry(space, Candidate(task=task, result="0" * 64, size=1, text="x"), by)
        for task, by in ((tasks[2], BOB), (tasks[3], BOB), (tasks[3], BOB), (tasks[4], ANN))
    ]
    append_entry(space, Vote(candidate=candidates[1], score=0))
    append_entry(space, Join(lease=600))
    append_entry(space, Join(lease=600), BOB)
    append_entry(space, Leave(), BOB)
    world.clock.advance_ms(5000)
    result = run_status(world, space)
    assert result.tasks == Counts(open=5, ready=3, claimed=1, done=1, conflicts=1)
    assert result.candidates == CandidateCount(unvoted=1, open=3, tasks=2, older=False)
    assert result.fact_conflicts == 1
    assert result.agents == {"alive": 1, "left": 1}
    text = "\n".join(status.show(result))
    totals = "5 open (1 waiting, 1 ready, 1 claimed, 2 has a winner), 1 done"
    for fragment in (totals, "3 for 2 open tasks", "fact conflict"):
        assert fragment in text


def test_truncated_candidate_count_is_mentioned(world: World, space: LocalSpace) -> None:
    task = append_entry(space, TaskAdd(title="one"))
    candidates = [
        Candidate(task=task, result="0" * 64, size=n, text="x")
        for n in range(RECENT_CANDIDATES + 1)
    ]
    space.append_all([Draft(body=body) for body in candidates], BOB)
    result = run_status(world, space)
    assert result.candidates == CandidateCount(
        unvoted=RECENT_CANDIDATES, open=RECENT_CANDIDATES, tasks=1, older=True
    )
    assert f"of the newest {RECENT_CANDIDATES}" in "\n".join(status.show(result))


@pytest.mark.parametrize("command", [status, prime])
def test_lookups_by_id_do_not_scan_tables(
    command: AnyOperation, world: World, space: LocalSpace
) -> None:
    task = append_entry(space, TaskAdd(title="one"))
    append_entry(space, TaskClaim(task=task, lease_s=60), BOB)
    append_entry(space, Candidate(task=task, result="0" * 64, size=1, text="x"), BOB)
    db, statements = space.refresh_view(), list[str]()
    call = Context(cwd=str(space.repository.work_tree), environ={}, runtime=world.runtime)
    call.use_already_open_space(space)
    db.set_trace_callback(statements.append)
    command(call)
    db.set_trace_callback(None)
    lists = [item for item in statements if " json_each('[" in item and " JOIN " in item]
    assert lists
    for item in lists:
        plan = [row[3] for row in db.execute(f"EXPLAIN QUERY PLAN {item}")]
        scans = [step for step in plan if step.startswith("SCAN") and "VIRTUAL TABLE" not in step]
        assert not scans, (item, plan)


NUMBERS = st.integers(0, 10**9)
TEXTS = st.text(max_size=100)


@st.composite
def status_results(draw: st.DrawFn) -> StatusShape:
    """Generate any status that a store could have."""
    ids = st.text("0123456789abcdef", min_size=32, max_size=32)
    counts = st.dictionaries(ids, NUMBERS, max_size=30)
    return StatusShape(
        replica=draw(ids),
        space=draw(st.text("abc", min_size=1, max_size=64)),
        entries=draw(NUMBERS),
        unsealed=draw(NUMBERS),
        admitted=draw(counts),
        node=draw(st.booleans()),
        remotes=draw(
            st.lists(
                st.builds(
                    RemoteShape,
                    name=TEXTS,
                    own=NUMBERS,
                    logs=NUMBERS,
                    synced=st.just("2026-01-01 00:00:00Z"),
                    trouble=st.none() | TEXTS,
                ),
                max_size=20,
            )
        ),
        replicas=draw(counts),
        spread=draw(
            st.lists(
                st.builds(Part, first=NUMBERS, last=NUMBERS, remotes=NUMBERS, replicas=NUMBERS)
            )
        ),
        held_back=draw(counts),
        tasks=draw(st.builds(Counts, **dict.fromkeys(Counts.__struct_fields__, NUMBERS))),
        candidates=draw(
            st.builds(
                CandidateCount, unvoted=NUMBERS, open=NUMBERS, tasks=NUMBERS, older=st.booleans()
            )
        ),
        fact_conflicts=draw(NUMBERS),
        race=draw(
            st.none()
            | st.builds(
                LatestRace,
                task=ids,
                title=TEXTS,
                state=st.just("open"),
                leads=st.none() | TEXTS,
                taken=st.none() | TEXTS,
            )
        ),
        agents=dict.fromkeys(("alive", "lapsed", "left", "suspect"), draw(NUMBERS)),
        held=draw(NUMBERS),
        unpushed=draw(NUMBERS),
        refused=draw(NUMBERS),
    )


@given(status_results())
def test_status_fits_on_one_screen(result: StatusShape) -> None:
    text = list(status.show(result))
    assert len(text) <= SCREEN
    assert not any(line.endswith("…") for line in text), "no explanation is cut to fit"


def test_only_a_failing_remote_takes_a_line(world: World, space: LocalSpace) -> None:
    def count_lines(trouble: str | None) -> int:
        remote = RemoteShape(name="origin", own=9, takes=True, logs=1, synced=None, trouble=trouble)
        result = msgspec.structs.replace(run_status(world, space), remotes=[remote])
        return len(list(status.show(result)))

    assert count_lines("unreachable") == count_lines(None) + 1


def test_suggested_commands_are_valid(world: World, space: LocalSpace) -> None:
    reason = Reason("", (build_drop_action("a" * 64), build_show_action("a" * 64, "See why")))
    full_status = msgspec.structs.replace(
        run_status(world, space),
        attention=(build_item("failed", "a" * 64, "", reason),),
        unsealed=1,
        held_back={"a": 1},
        candidates=CandidateCount(unvoted=1, open=1, tasks=1, older=True),
        tasks=Counts(open=1, ready=1, claimed=1, done=1, conflicts=1),
        agents={"alive": 1},
    )
    suggested = re.findall(r"`waggle ([^`]*)`", "\n".join(status.show(full_status)))
    assert len(suggested) > 6
    for command_line in suggested:
        name = max(
            (item for item in operation.COMMAND_NAMES if f"{command_line} ".startswith(f"{item} ")),
            key=len,
        )
        rest = shlex.split(command_line)[len(name.split()) :]
        click_app.build_click_command(operation.load_command(name)).make_context(name, rest)


def test_quarantined_entries_are_shown(workspace: Workspace) -> None:
    workspace.waggle("init")
    workspace.waggle("task", "add", "AKIA" + "Q7VZ2K4WX9J3M5T8")
    result = workspace.waggle("status", "--json").object
    text = workspace.waggle("status").out
    assert result["held"] == 1
    assert "`waggle held`" in text
    assert "`waggle up`" not in text, "there is nothing to sync with"


def test_missing_copies_are_mentioned_only_if_there_is_a_remote(workspace: Workspace) -> None:
    workspace.waggle("init")
    workspace.waggle("task", "add", "Fix it")
    assert "remote" not in workspace.waggle("status").out
    workspace.git("remote", "add", "origin", str(workspace.directory / "hub.git"))
    assert "remote" not in workspace.waggle("status").out
    workspace.choose_origin()
    text = workspace.waggle("status").out
    (missing,) = (line for line in text.splitlines() if "not on your remote yet" in line)
    assert "`waggle sync`" in missing
    assert "entr" not in text, "statistics are for --verbose"
    assert "stored only on this device" in workspace.waggle("status", "--verbose").out


def test_removed_remote_is_no_longer_shown(workspace: Workspace, tmp_path: Path) -> None:
    hub = str(tmp_path / "elsewhere.git")
    workspace.git("init", "-q", "--bare", hub)
    workspace.git("remote", "add", "backup", hub)
    workspace.waggle("init", "--remote", "backup")
    workspace.waggle("task", "add", "Fix it")
    workspace.waggle("sync")
    text = workspace.waggle("status", "--verbose").out
    assert "remote backup" in text
    assert "`waggle up`" in text
    workspace.waggle("init", "--remote", hub)  # without any, syncing would stop
    workspace.git("remote", "remove", "backup")
    assert "backup" not in workspace.waggle("status", "--verbose").out


# --- last sync with each remote ----------------------------------------------------------------


def make_remote_status(at_ms: int, error: str | None = None) -> dict[str, RemoteStatus]:
    """Return the status that a sync with `origin` records."""
    done_ms = 0 if error else at_ms
    remote_status = RemoteStatus(
        tried_ms=at_ms, done_ms=done_ms, trouble=error, replica="r", own=1, logs=1, takes=True
    )
    return {"origin": remote_status}


def test_last_success_is_kept_after_failed_sync(tmp_path: Path) -> None:
    store = str(tmp_path)
    assert read_raw_remote_statuses(store, "main") == {}
    save_remote_statuses(store, "main", make_remote_status(1000))
    save_remote_statuses(store, "main", make_remote_status(2000, "slow"))
    (last,) = read_raw_remote_statuses(store, "main").values()
    assert (last.tried_ms, last.done_ms, last.trouble) == (2000, 1000, "slow")
    assert read_raw_remote_statuses(store, "elsewhere") == {}


def test_truncated_sync_record_is_ignored(tmp_path: Path) -> None:
    save_remote_statuses(str(tmp_path), "main", make_remote_status(1000))
    (path,) = tmp_path.rglob("*.json")
    path.write_bytes(path.read_bytes()[:5])
    assert read_raw_remote_statuses(str(tmp_path), "main") == {}


def test_unwritable_sync_record_is_not_an_error(tmp_path: Path) -> None:
    (tmp_path / "synced").write_text("a file in place of a directory")
    save_remote_statuses(str(tmp_path), "main", make_remote_status(1000))
    assert (tmp_path / "synced").is_file()


def test_remote_that_is_no_longer_synced_is_forgotten() -> None:
    new = {"new": make_remote_status(REMOTE_EXPIRY_MS)["origin"]}
    assert [*merge_statuses(make_remote_status(1), new)] == ["origin", "new"]
    assert [*merge_statuses(make_remote_status(0), new)] == ["new"]


def test_remotes_are_shown_as_of_last_sync(world: World, space: LocalSpace) -> None:
    hub_dir = world.create_repository("there", "--bare").common_dir
    space.objects.git.run_text("remote", "add", "hub", hub_dir)
    choose_remotes(space, ["hub"], ".")
    hub = Remote(name="hub", location=hub_dir, cache_key="hub", prefix="refs/waggle")
    exchange = GitSync(space, Transport(space.repository.common_dir, os.environ, 60))
    append_entry(space, TaskAdd(title="one"))
    exchange.sync([hub])
    append_entry(space, TaskAdd(title="two"))
    before = run_status(world, space)
    assert [(item.own, item.logs, item.trouble) for item in before.remotes] == [(1, 1, None)]
    assert [(part.last, part.remotes) for part in before.spread] == [(1, 1), (2, 0)]
    shutil.rmtree(hub_dir)
    exchange.sync([hub])
    after = run_status(world, space)
    assert [(item.own, item.synced) for item in after.remotes] == [(1, before.remotes[0].synced)]
    assert "hub failed. The remote repository was not found" in "\n".join(status.show(after))
