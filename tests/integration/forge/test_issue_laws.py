"""Whatever people do and whenever rounds run, the tasks converge on what the forge says."""

from __future__ import annotations

import os
import random
from collections import Counter
from collections.abc import Callable

import pytest
from tests.conftest import World
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.memory import MemoryForge
from tests.support.forge.world import BOT, LABEL, OUTSIDER, OWNER

from waggle.forge.issue_stage import plan_issues

ISSUES = (1, 2, 3, 4)
STEPS = 45
SEEDS = range(200 if os.environ.get("WAGGLE_TESTS") == "soak" else 2)


class People:
    """Changes issues at random, and records which texts a maintainer has vouched for."""

    def __init__(self, forge: MemoryForge, source: random.Random) -> None:
        self.forge, self.random = forge, source
        self.vouched: set[str] = set()
        for number in ISSUES:
            author = OWNER if number % 2 else OUTSIDER
            forge.create_issue("title", f"text-{number}", author=author)
            self.vouched.add(f"text-{number}")

    def act(self) -> None:
        forge, (number, other) = self.forge, self.random.sample(ISSUES, 2)
        actions: list[Callable[[int], None]] = [
            self.edit, self.edit, self.approve, forge.unlabel_issue, forge.close_issue,
            forge.reopen_issue, forge.reopen_issue, forge.remove_links,
            lambda issue: forge.add_blocker(issue, other),
            lambda issue: forge.comment_on_issue(issue, "outsider's comment", author=OUTSIDER),
        ]  # fmt: skip
        self.random.choice(actions)(number)

    def edit(self, number: int) -> None:
        actor = self.random.choice((OWNER, self.forge.state.issues[number].author))
        text = f"text-{self.forge.tick()}"
        self.forge.edit_issue(number, body=text, actor=actor)
        if actor == OWNER:
            self.vouched.add(text)

    def approve(self, number: int) -> None:
        self.forge.unlabel_issue(number)
        self.forge.label_issue(number)
        self.vouched.add(self.forge.state.issues[number].body)


def apply_part_of_plan(device: Device, source: random.Random) -> None:
    """Apply some actions as if the device had no lease, missed a sync and was then killed."""
    round_ = device.open_round()
    actions = plan_issues(round_).actions
    for action in actions[: source.randint(0, len(actions) + 2)]:
        action.apply(round_)


def check_prompts(device: Device, people: People) -> None:
    for number in device.read_links():
        assert device.get_task(number).prompt.removeprefix("title\n\n") in people.vouched


def check_agreement(device: Device, forge: MemoryForge) -> None:
    """Compare the tasks with the issues, after every open and labelled issue was approved."""
    issues, links = forge.state.issues, device.read_links()
    wanted = {
        number for number in ISSUES if issues[number].is_open and LABEL in issues[number].labels
    }
    assert {number for number in links if device.get_task(number).state == "open"} == wanted
    for number in wanted:
        task, scheduled = device.get_task(number), device.get_scheduled(number)
        assert task.prompt == f"title\n\n{issues[number].body}"
        blockers = {link.number for link in forge.state.links.get(number, ())}
        is_blocked = any(issues[blocker].is_open for blocker in blockers)
        assert scheduled.state == ("waiting" if is_blocked else "ready")
        if "cycle" not in links[number].hold:
            assert set(task.body.depends) == {links[other].task for other in blockers & wanted}


@pytest.mark.parametrize("seed", SEEDS)
def test_any_interleaving_converges(world: World, seed: int) -> None:
    source = random.Random(seed)
    forge = MemoryForge(world.directory / "forge.git", knows_editors=bool(seed % 2))
    devices, people = create_devices(world, forge, forge.clone_url, 2), People(forge, source)
    for _ in range(STEPS):
        world.clock.advance_ms(1000)
        device, choice = source.choice(devices), source.random()
        if choice < 0.55:
            people.act()
        elif choice < 0.9:
            apply_part_of_plan(device, source)
            check_prompts(device, people)
        else:
            device.sync()

    for number, issue in forge.state.issues.items():
        if LABEL in issue.labels:
            people.approve(number)
    devices[1].sync()
    devices[0].reconcile_cleanly()
    for device in reversed(devices):
        assert device.reconcile_cleanly() == []
        check_agreement(device, forge)
    assert devices[0].read_links() == devices[1].read_links()
    for comments in forge.state.comments.values():
        posts = Counter(
            comment.body.splitlines()[-1] for comment in comments if comment.author == BOT
        )
        assert set(posts.values()) <= {1}
