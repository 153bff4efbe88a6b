"""An invited worker reports progress and imports issues, but cannot change what tasks ask for."""

from __future__ import annotations

from random import Random
from typing import Any, cast

import msgspec
import pytest
from tests.conftest import World
from tests.support.fast_tier import mark_slow_seeds
from tests.support.properties.invitations import OLD, SEEDS, make_invite, sign, write
from tests.support.properties.log_delivery import LogCourier
from tests.support.properties.worlds import SPACE, START_MS, Log, key

from waggle.core.log.format.invitations import certify_replica
from waggle.core.state.task_entries import FIELDS, State, TaskAdd, TaskEdit, TaskRemove, TaskTerms
from waggle.core.state.tasks import list_visible_tasks
from waggle.workqueue.records.forge_entries import ForgeTask

CANDIDATE = "1" * 64


def test_readers_ignore_the_orders_of_a_worker(world: World) -> None:
    lead, worker = Log(0), Log(1)
    write(lead, sign(make_invite(lead, OLD, "ci", 1)), TaskAdd(title="real"))
    task = lead.ids[-1]
    issue = ForgeTask(title="issue", forge="gitea", repository="a/b", number=1)
    write(
        worker,
        certify_replica(key(OLD), SPACE, worker.replica),
        TaskAdd(title="planted"),
        TaskEdit(task=task, over=(task,), title="changed"),
        msgspec.structs.replace(issue, title="with a command", tests=("make",)),
        issue,
        msgspec.structs.replace(issue, title="urgent", priority=0),
        TaskEdit(task=task, over=(task,), state="done", result=CANDIDATE),
    )
    courier = LogCourier(world, "store")
    courier.deliver_all([lead, worker], Random(0))
    tasks = list_visible_tasks(courier.space.refresh_view())
    assert {(item.body.title, item.state) for item in tasks} == {
        ("real", "done"),
        ("issue", "open"),
    }


@pytest.mark.parametrize("seed", mark_slow_seeds(SEEDS, fast=2))
def test_worker_changes_nothing_but_the_progress_of_open_tasks(seed: int, world: World) -> None:
    random, lead, worker = Random(seed), Log(0), Log(1)
    write(lead, sign(make_invite(lead, OLD, "ci", 1)), TaskAdd(title="first"))
    write(worker, certify_replica(key(OLD), SPACE, worker.replica))
    first, expected = lead.ids[-1], {"first": "open"}
    orders: list[dict[str, Any]] = [
        {"state": "dropped"}, {"state": "done"}, {"depends": ()}, {"priority": 0}, {"note": "a"},
        {"labels": ("a",)}, {"assignee": "a"}, {"review": False}, {"title": "a"}, {"prompt": "a"},
        {"terms": TaskTerms(wants_answer=True)},
    ]  # fmt: skip
    assert {name for order in orders for name in order} == {*FIELDS}
    for fate in ("open", "finished", "dropped", "done", "removed", "restored"):
        write(lead, TaskAdd(title=fate, depends=(first,), review=True))
        seen = [task := lead.ids[-1]]
        if fate in {"removed", "restored"}:
            write(lead, TaskRemove(task=task))
        if state := {"dropped": "dropped", "done": "done", "restored": "open"}.get(fate):
            write(lead, TaskEdit(task=task, over=(task,), state=cast("State", state)))
            seen.append(lead.ids[-1])
        edits = random.sample(orders, 6)
        edits += [] if fate == "open" else [{"state": "done", "result": CANDIDATE}]
        edits += [{"state": "open"}] if fate == "done" else []
        for edit in edits:
            write(worker, TaskEdit(task=task, over=tuple(seen), **edit), at_ms=START_MS - 600)
            seen.append(worker.ids[-1])
        if fate != "removed":
            expected[fate] = fate if fate in {"open", "dropped"} else "done"
    write(worker, ForgeTask(title="issue", forge="gitea", repository="a/b", number=1))
    issue = worker.ids[-1]
    write(worker, TaskEdit(task=issue, over=(issue,), state="dropped", depends=(first,)))

    courier = LogCourier(world, "store")
    courier.deliver_all([lead, worker], random)
    for _ in ("as delivered", "rebuilt"):
        tasks = {item.body.title: item for item in list_visible_tasks(courier.space.refresh_view())}
        assert {title: item.state for title, item in tasks.items()} == expected | {
            "issue": "dropped"
        }
        assert tasks["issue"].body.depends == (first,)
        for title in expected.keys() - {"first"}:
            assert tasks[title].body == TaskAdd(title=title, depends=(first,), review=True)
        courier.space.rebuild_view()
