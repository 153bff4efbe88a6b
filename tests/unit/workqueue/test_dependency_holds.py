"""An effect waits for a person if its imports leave it unclear what it depends on."""

from __future__ import annotations

import re
from itertools import permutations

import pytest
from tests.support.properties.question_simulation import OPERATOR, OPERATOR_KEY
from tests.support.queue.importing_device import Device

from waggle.base.actions import format_reason
from waggle.core.log.format.statements import sign_statement
from waggle.core.log.journal.config import Config, save_config
from waggle.core.log.space import Draft
from waggle.core.log.view.trust import Trust
from waggle.core.state import tasks
from waggle.core.state.effects import EffectReport
from waggle.interfaces.commands.taskfile.import_tasks import import_queue_file
from waggle.interfaces.commands.tasks.edit import EditRequest, task_done, task_edit, task_remove
from waggle.workqueue.effects.dependency_holds import (
    build_dependency_link,
    explain_unclear_dependencies,
)
from waggle.workqueue.effects.obstacle_reader import read_reason
from waggle.workqueue.integration.duplicate_tasks import (
    find_duplicate_tasks,
    remove_duplicate_tasks,
)
from waggle.workqueue.taskfile.importer import ImportOptions

NOTES = "- [seq:1] notes\n"
MIGRATE = "- [seq:2] migrate\n"
SHORT = NOTES + "- [seq:3] [depends:1] [agent:deploy] publish\n"
TYPO = NOTES + "- [seq:3] [depends:1,22] [agent:deploy] publish\n"
LONG = NOTES + MIGRATE + "- [seq:3] [depends:1,2] [agent:deploy] publish\n"
INDIRECT = MIGRATE + SHORT.replace("notes", "[depends:2] notes")


@pytest.fixture
def device(world):
    return Device(world, "one")


@pytest.fixture
def pair(world):
    """Return two devices that trust each other."""
    devices = tuple(Device(world, create_store(world, name)) for name in ("first", "second"))
    for owner, other in permutations(devices):
        trust = Trust(made=world.clock(), replica=other.space.replica, operator="", signature="")
        append(owner, sign_statement(OPERATOR_KEY, trust, owner.space.name))
    sync(world, devices)
    return devices


def create_store(world, name):
    repository = world.create_store(name)
    save_config(repository.store_dir, Config(operators=(OPERATOR,)))
    return repository


def append(device, body):
    device.space.append(Draft(body=body), device.context.agent)


def sync(world, devices):
    for source, into in [*permutations(devices)] * 2:
        source.space.commit_journal()
        world.fetch_logs(into.space, source.space)
        remove_duplicate_tasks(into.space, into.context.agent)


def find_tasks(device, title="publish"):
    visible = tasks.list_visible_tasks(device.space.refresh_view())
    return [task for task in visible if task.body.title == title]


def list_holds(device):
    """Do what the offering device does, and return why each copy of the effect is held."""
    for task in find_tasks(device):
        append(device, EffectReport(task=task.id, offer="deploy", state="waiting"))
        if link := build_dependency_link(device.space, task):
            append(device, link)
    duplicates = find_duplicate_tasks(device.space)
    pending = [task for task in find_tasks(device) if task.id not in duplicates]
    return [describe_hold(device.space, task) for task in pending]


def describe_hold(space, task):
    hold = explain_unclear_dependencies(space, task)
    if hold is None:
        return ""
    return format_reason(read_reason(space, task, hold.reason, hold.obstacle, hold.other))


def list_needs(device):
    (task,) = find_tasks(device)
    needed = tasks.list_tasks_by_id(device.space.view.db, task.body.depends)
    return sorted(other.body.title for other in needed)


def follow_advice(device, reason):
    action, task, options = re.search(r"`waggle task (\w+) (\w+) (.*?)`", reason).groups()
    if action == "remove":
        task_remove(device.context, task, supersedes=("all",))
        return
    depends = tuple(re.findall(r"--depends (\w+)", options))
    request = EditRequest(task=task, depends=depends, no_depends=not depends, supersedes=("all",))
    task_edit(device.context, request)


@pytest.mark.parametrize(
    "versions",
    [
        [TYPO],
        [SHORT, TYPO],
        [NOTES + "- [depends:1,22] release\n  - [seq:3] [agent:deploy] publish\n"],
    ],
)
def test_an_unknown_dependency_holds_until_a_person_releases_it(device, versions):
    for text in versions:
        device.import_text(text)
    (reason,) = list_holds(device)
    assert "depends on 22" in reason
    follow_advice(device, reason)
    assert device.count_changes(versions[-1]) == (0, 0, 0)
    assert (list_holds(device), list_needs(device)) == ([""], ["notes"])


@pytest.mark.parametrize(
    ("name", "text"),
    [("TODO.md", LONG), ("TODO.md", TYPO + "- [seq:22] migrate\n"), ("b.md", "[seq:22] migrate")],
)
def test_the_effect_depends_on_the_task_that_arrives(pair, world, name, text):
    pair[0].import_text(TYPO)
    sync(world, pair)
    pair[name == "b.md"].import_text(text, name)
    sync(world, pair)
    assert (list_holds(pair[0]), list_needs(pair[0])) == ([""], ["migrate", "notes"])


def test_an_issue_that_is_assigned_later_waits_for_another_export(device):
    head = "Summary,Issue key,Status,Inward issue link (Blocks)\n"
    (task,) = device.import_text(f"{head}publish,A-2,To Do,A-1\n", "a.csv").added
    task_edit(device.context, EditRequest(task=task, assignee="deploy"))
    assert "A-1" in list_holds(device)[0]
    device.import_text(f"{head}migrate,A-1,To Do,\n", "b.csv")
    assert (list_holds(device), list_needs(device)) == ([""], ["migrate"])


def test_other_tasks_with_that_number_do_not_release_it(device, world):
    device.import_text("- [x] [seq:22] last year's work\n", "old.md")
    device.import_text(TYPO)
    device.import_text("ID,Title,Status\n22,a ticket,open\n", "tickets.csv")
    (device.root / "plan.md").write_text("- [seq:22] an agent's idea\n")
    import_queue_file(device.context, "plan.md", (), ImportOptions(is_new_list=True))
    untrusted = Device(world, "stranger")
    untrusted.import_text("- [seq:22] a stranger's task\n", "other.md")
    sync(world, (device, untrusted))
    assert "was closed before the import" in list_holds(device)[0]


@pytest.mark.parametrize("is_done", [True, False])
def test_deleting_a_dependencys_line_holds_it_unless_that_is_done(device, is_done):
    device.import_text(LONG)
    if is_done:
        task_done(device.context, find_tasks(device, "migrate")[0].id)
    device.import_text(LONG.replace(MIGRATE, ""))
    assert (list_holds(device) == [""]) is is_done


@pytest.mark.parametrize(
    "texts",
    [
        (SHORT, LONG),
        (LONG, SHORT),
        (SHORT, TYPO),
        (SHORT, INDIRECT),
        (SHORT.replace("seq:3", "seq:2"), LONG),
        (SHORT.replace("seq:3", "seq:2"), SHORT),
    ],
)
def test_different_copies_of_a_line_wait_until_one_is_removed(pair, world, texts):
    for device, text in zip(pair, texts, strict=True):
        device.import_text(text)
    sync(world, pair)
    reasons = list_holds(pair[0])
    assert ["Two devices imported this effect's line" in reason for reason in reasons] == [
        True,
        True,
    ]
    follow_advice(
        pair[0], next(reason for reason in reasons if "unknown 22. The duplicate" not in reason)
    )
    assert list_holds(pair[0]) == [""]


def test_a_copy_does_not_run_after_the_other_has(pair, world):
    pair[0].import_text(SHORT)
    task_done(pair[0].context, find_tasks(pair[0])[0].id)
    world.clock.advance_ms(1000)
    pair[1].import_text(LONG)
    sync(world, pair)
    assert "The duplicate is already done" in list_holds(pair[0])[0]


def test_equal_copies_and_later_releases_are_not_held(pair, world):
    for device in pair:
        device.import_text(LONG)
    sync(world, pair)
    assert list_holds(pair[0]) == [""]
    for task in tasks.list_visible_tasks(pair[0].space.refresh_view()):
        task_done(pair[0].context, task.id)
    pair[0].import_text("- [seq:9] tidy up\n")
    sync(world, pair)
    pair[1].import_text(SHORT.replace("notes", "paging"))
    assert list_holds(pair[1]) == ["", ""]


def test_copies_of_an_agents_task_are_still_done_once(pair, world):
    pair[0].import_text(SHORT)
    pair[1].import_text(LONG)
    sync(world, pair)
    copies = {task.id for task in find_tasks(pair[0])}
    assert len(copies - find_duplicate_tasks(pair[0].space).keys()) == 1


@pytest.mark.parametrize("current", [LONG, TYPO, INDIRECT])
def test_another_devices_import_does_not_silently_drop_a_prerequisite(pair, world, current):
    pair[0].import_text(current)
    sync(world, pair)
    pair[1].import_text(SHORT)
    (reason,) = list_holds(pair[1])
    assert "The later import removed that dependency" in reason
    follow_advice(pair[1], reason)
    assert list_holds(pair[1]) == [""]


def test_one_device_may_drop_a_prerequisite_and_another_may_add_one(pair, world):
    for text in (LONG, SHORT):
        pair[0].import_text(text)
    assert list_holds(pair[0]) == [""]
    sync(world, pair)
    pair[1].import_text(LONG)
    assert (list_holds(pair[1]), list_needs(pair[1])) == ([""], ["migrate", "notes"])
