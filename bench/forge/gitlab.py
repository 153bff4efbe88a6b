"""Count the requests to a fake GitLab that has the limits of the free plan, on a fake clock."""

from __future__ import annotations

import tempfile
from contextlib import ExitStack, closing
from pathlib import Path
from unittest import mock

from tests.conftest import World
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.gitlab import GitLabWorld
from tests.support.forge.gitlab_limits import FREE_PLAN

from waggle.forge import rate_limit
from waggle.forge.pacer import Pacer

ISSUES = 100
MERGE_REQUEST_COUNTS = (5, 20)
"""The default of `max_pull_requests`, and a team that has raised it."""
MINUTE_MS = 60_000


def _sync(world: World, forge: GitLabWorld, device: Device) -> int:
    """Run one round that must finish, and return how many requests it counted."""

    def pause(seconds: float) -> bool:
        world.clock.advance_ms(round(seconds * 1000))
        return True

    pacer = Pacer(pause)
    with closing(forge.open_driver(pacer=pacer, cache=device.space.replica)) as driver:
        report = device.reconcile(driver, pacer=pacer)
    assert (report.failed, report.planned) == ((), ()), report
    return pacer.charged_requests


def _add_issues(forge: GitLabWorld) -> None:
    for index in range(1, ISSUES + 1):
        number = forge.create_issue(f"Issue {index}", "Add a file.")
        if index % 5 == 0:
            forge.comment_on_issue(number, "Keep it short.")
        if index % 10 == 0:
            forge.add_blocker(number, forge.create_issue("A blocker", labels=()))


def _open_merge_requests(world: World, forge: GitLabWorld, device: Device, count: int) -> None:
    """Bring the number of green and approved merge requests to `count`."""
    merge_requests = forge.project.merge_requests
    known = set(merge_requests)
    unblocked = [number for number in device.read_links() if not forge.project.issues[number].links]
    for number in sorted(unblocked)[len(known) : count]:
        device.publish(number, {f"{number}.txt": "Done\n"})
    _sync(world, forge, device)
    for number in merge_requests.keys() - known:
        forge.report_check(merge_requests[number].record["sha"], "test", "success")
        forge.submit_review(number, "approved")
    _sync(world, forge, device)
    assert len(merge_requests) == count


def _poll_for_an_hour(world: World, forge: GitLabWorld, devices: list[Device]) -> int:
    """Let `devices` poll as idle workers do, and return the number of polls."""
    start_ms, polls = world.clock.now, 0
    due_ms = dict.fromkeys(devices, start_ms)
    allowances = dict.fromkeys(devices, rate_limit.IDLE_ALLOWANCE)
    while min(due_ms.values()) < start_ms + rate_limit.HOUR_MS:
        device = min(devices, key=due_ms.__getitem__)
        world.clock.now = max(world.clock.now, due_ms[device])
        requests = _sync(world, forge, device)
        allowances[device], wait_s = rate_limit.spend_idle_requests(
            allowances[device], world.clock.now, requests
        )
        due_ms[device] = world.clock.now + round(max(wait_s, device.settings.poll_seconds) * 1000)
        polls += 1
    return polls


def measure_free_plan() -> str:
    """Return the section of the page."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        world = stack.enter_context(closing(World(directory)))
        forge = stack.enter_context(GitLabWorld(directory, world.clock))
        devices = create_devices(
            world, forge, forge.clone_url, 2, max_pull_requests=max(MERGE_REQUEST_COUNTS)
        )
        forge.throttle.limits = FREE_PLAN
        exchanges = forge.server.exchanges
        _add_issues(forge)
        world.clock.advance_ms(10 * MINUTE_MS)
        start_ms = world.clock.now
        _sync(world, forge, devices[0])
        minutes = (world.clock.now - start_ms) / MINUTE_MS
        first_row = (
            f"| First sync, which adds {ISSUES} tasks | {len(exchanges):,} | "
            f"{len(exchanges) / ISSUES:.1f} for each issue; it pauses for {minutes:.0f} minutes |"
        )
        rows = [first_row]
        for count in MERGE_REQUEST_COUNTS:
            world.clock.advance_ms(rate_limit.HOUR_MS)
            _open_merge_requests(world, forge, devices[0], count)
            world.clock.advance_ms(rate_limit.HOUR_MS)
            before = len(exchanges)
            # Nothing is pushed, so the fake need not run git for each request.
            with mock.patch.object(forge.project, "refresh_merge_requests"):
                polls = _poll_for_an_hour(world, forge, devices)
            requests = len(exchanges) - before
            rows.append(
                f"| Two idle devices for an hour, {count} merge requests | {requests:,} | "
                f"{requests / polls:.0f} for each of {polls} polls |"
            )
        refused = sum(exchange.status == 429 for exchange in exchanges)
    header = ["## GitLab's free plan", "", "| Situation | Requests | Details |", "|---|---:|---|"]
    return "\n".join([*header, *rows, "", f"The fake refused {refused} requests."])
