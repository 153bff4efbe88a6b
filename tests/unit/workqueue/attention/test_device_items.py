"""The items about workers, remotes and conflicting edits, from made-up facts."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from waggle.base.actions import format_command_line
from waggle.base.utils.clock import make_timestamp
from waggle.core.state.claims import Claim
from waggle.core.state.fields import FieldWrite
from waggle.core.state.registers import Register
from waggle.core.state.start_gate import StartBlock
from waggle.core.state.tasks import TaskAdd
from waggle.core.sync.replication_status import RemoteStatus, merge_statuses
from waggle.workqueue.attention.device_items import UNREACHABLE_MS_MAX
from waggle.workqueue.attention.facts import AttentionFacts, TaskConflict
from waggle.workqueue.attention.rule import list_attention_items
from waggle.workqueue.attention.worker_states import list_worker_states
from waggle.workqueue.integration.worker_records import WorkerRecord

HERE, THERE, TASK = "1" * 64, "2" * 64, "a" * 64
NOW_MS = 10**12
FACTS = AttentionFacts(now_ms=NOW_MS, replica=HERE, user_name="kim", unfinished={TASK: ()})
KILLED = WorkerRecord(name="worker-1", started_ms=5, seen_ms=7)
EXPIRED = Claim("c", TASK, f"{THERE}/worker-1", make_timestamp(9), NOW_MS - 10, 0)


def list_kinds(facts):
    return [item.kind for item in list_attention_items(facts)]


@pytest.mark.parametrize(
    ("record", "state", "since_ms", "kinds"),
    [
        (KILLED, "lost", 7, ["no worker"]),
        (replace(KILLED, has_ended=True), "ended", 7, []),
        (replace(KILLED, is_running=True), "alive", 5, []),
    ],
)
def test_only_a_worker_that_is_gone_without_an_end_is_an_item(record, state, since_ms, kinds):
    facts = replace(FACTS, worker_records=[record], has_worker=record.is_running)
    (worker,) = list_worker_states(facts)
    assert (worker.state, worker.since_ms, list_kinds(facts)) == (state, since_ms, kinds)


@pytest.mark.parametrize(
    "change",
    [{"unfinished": {}}, {"has_worker": True}, {"holders": {TASK: f"{THERE}/worker-1"}}],
)
def test_a_killed_worker_is_no_item_while_no_work_waits_for_it(change):
    assert list_kinds(replace(FACTS, worker_records=[KILLED], **change)) == []


def test_a_worker_that_errors_have_ended_is_an_item_until_another_has_run():
    failed = replace(KILLED, has_ended=True, failure="the setup failed. Fix it.")
    (item,) = list_attention_items(replace(FACTS, worker_records=[failed]))
    assert item.kind == "no worker"
    assert "the setup failed. Fix it." in item.cause
    later = replace(KILLED, name="worker-2", has_ended=True, seen_ms=8)
    assert list_kinds(replace(FACTS, worker_records=[failed, later])) == []


def test_a_worker_elsewhere_is_lost_once_a_sync_shows_that_its_claim_has_expired():
    facts = replace(FACTS, worker_claims=[EXPIRED], synced_ms=EXPIRED.ends_ms - 1)
    assert (list_worker_states(facts), list_kinds(facts)) == ([], [])
    facts = replace(facts, synced_ms=NOW_MS)
    (item,) = list_attention_items(facts)
    assert (item.kind, item.device, item.since_ms) == ("no worker", THERE, EXPIRED.ends_ms)
    later = replace(KILLED, has_ended=True, seen_ms=NOW_MS)
    assert list_kinds(replace(facts, worker_records=[later])) == []


@pytest.mark.parametrize(
    ("troubles", "kinds"),
    [
        ([None, None, "offline"], []),  # the device itself was off for a day
        (["offline", "slow", "offline"], ["sync"]),
        (["offline", None, "offline"], []),
        (["offline", "offline", None], []),
    ],
)
def test_a_remote_needs_a_person_once_every_sync_has_failed_for_a_day(troubles, kinds):
    remotes = {}
    for tried_ms, trouble in zip((1, 2, 1 + UNREACHABLE_MS_MAX), troubles, strict=True):
        status = RemoteStatus(tried_ms=tried_ms, trouble=trouble)
        remotes = merge_statuses(remotes, {"origin": status})
    assert list_kinds(replace(FACTS, remotes=remotes)) == kinds


@pytest.mark.parametrize(("name", "is_own"), [("kim", True), ("claude", False)])
def test_a_pause_is_the_persons_own_only_under_their_name(name, is_own):
    block = StartBlock("work is paused", is_pause=True, by=f"{THERE}/{name}")
    (item,) = list_attention_items(replace(FACTS, block=block))
    assert item.is_own_decision == is_own


class EditedTask:
    id = TASK
    body = TaskAdd(title="A task")


def list_edits(**values):
    """Return the commands for a conflict in which each field has bob's value, and ann's."""
    fields = {}
    for field, (later, earlier) in values.items():
        bob = FieldWrite(2, f"{HERE}/bob", "b" * 64, msgspec.json.encode(later).decode())
        ann = FieldWrite(1, f"{HERE}/ann", "c" * 64, msgspec.json.encode(earlier).decode())
        fields[field] = Register((bob, ann))
    conflict = TaskConflict(EditedTask(), fields, 2)
    (item,) = list_attention_items(replace(FACTS, task_conflicts=[conflict]))
    edits = [action for action in item.actions if action.command == "task edit"]
    seen = f" --supersedes {'b' * 12},{'c' * 12}"
    return [format_command_line(action).removesuffix(seen) for action in edits]


def test_each_side_of_a_task_conflict_can_be_kept_with_all_its_fields():
    assert list_edits(priority=(0, 3), labels=([], ["x", "y"])) == [
        "waggle task edit aaaaaaaa --priority 0 --no-labels",
        "waggle task edit aaaaaaaa --priority 3 --label x --label y",
    ]


@pytest.mark.parametrize("prompt", ["@notes.txt", "", "two\nlines", "long " * 100])
def test_a_value_that_an_option_would_change_is_not_offered(prompt):
    assert list_edits(prompt=(prompt, "plain")) == ["waggle task edit aaaaaaaa --prompt plain"]
