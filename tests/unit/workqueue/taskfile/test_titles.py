"""A description below a list item is not part of its title, and a wrapped title stays whole."""

import pytest
from tests.support.queue.importing_device import Device, device

from waggle.core.state import tasks
from waggle.interfaces.commands.tasks.edit import task_done
from waggle.workqueue.taskfile.formats.detect import read_task_list

__all__ = ["device"]
LONG = "Show the tax and the tip as separate lines wherever customers open printed"
PREFIXES = ["- ", "- [ ] ", "- [ ] T001 [P] ", "- [ ] 1.1 ", "- [priority:1] "]


@pytest.mark.parametrize(
    ("title", "description"),
    [
        ("Double the fee", "Customers were told in May. Keep the old fee on stored quotes."),
        ("Fix the redirect", "Users get a 404"),
        ("Double the fee", "`fee.rate()` returns 1 today."),
        ("Let users log in", "They cannot today."),
        ("fix login", "users get an error page whenever they follow the link in the first email"),
        ("Gebühr verdoppeln", "Die Kunden wissen es seit Mai."),
        (f"{LONG} invoices", "Customers were told in May."),
        (f"{LONG}\n  invoices", "Accountants asked for it."),
    ],
)
def test_description_is_not_joined(title: str, description: str) -> None:
    for prefix in PREFIXES:
        (task,) = read_task_list("a.md", f"{prefix}{title}\n  {description}\n").tasks
        assert (task.title, task.details) == (" ".join(title.split()), description)


@pytest.mark.parametrize(
    "title",
    [
        f"{LONG}\n  invoices",
        f"{LONG}\n  Django invoices.",
        f"{LONG}\n  `Invoice` objects",
        "Upgrade to\n  Django 5 and remove everything that it reports as deprecated.",
        "Run the tests on\n  PostgreSQL 17",
        "Rename\n  `fee.rate`",
        "Fix the broken\n  login page",
        'Say "Done.\n  The order is on its way"',
        "Double the fee\nNot indented.",
    ],
)
def test_wrapped_title_stays_whole(title: str) -> None:
    for prefix in PREFIXES:
        (task,) = read_task_list("a.md", f"{prefix}{title}\n").tasks
        assert (task.title, task.details) == (" ".join(title.split()), "")


@pytest.mark.slow
@pytest.mark.parametrize("prefix", PREFIXES)
@pytest.mark.parametrize("sentences", [1, 60])
def test_task_with_a_joined_title_is_unchanged(device: Device, prefix: str, sentences: int) -> None:
    text = f"{prefix}Double the fee\n {' Customers were told in May.' * sentences}\n"
    task_done(device.context, device.import_text(text.replace("\n  ", " ")).added[0])
    assert device.count_changes(text) == (0, 0, 0)
    assert device.count_changes(text, "moved.md")[0] == 0
    assert device.count_changes(text.replace("fee", "fees"))[0] == 0


def test_items_with_one_title_are_told_apart_by_their_descriptions(device: Device) -> None:
    fee, tax = (f"- Add tests\n  The {name} has none.\n" for name in ("fee", "tax"))
    task_done(device.context, device.import_text(fee + tax).added[0])
    assert device.count_changes(tax) == (0, 0, 0)


def test_description_survives_the_tags_of_a_rewritten_file(device: Device) -> None:
    title = "Double the fee that customers pay for paper bills"
    device.import_text(f"- {title}\n  Finance agreed\n", rewrite=True)
    path = device.root / "TODO.md"
    assert device.count_changes(f"{path.read_text()}\n- Add a tip\n  It is new.\n") == (1, 0, 0)
    assert device.count_changes(path.read_text()) == (0, 0, 0)
    visible = tasks.list_visible_tasks(device.space.refresh_view())
    last_lines = {task.body.title: task.prompt.splitlines()[-1] for task in visible}
    assert last_lines == {title: "Finance agreed", "Add a tip": "It is new."}
