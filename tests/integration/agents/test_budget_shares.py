"""The shares that agents hold in one clone and on several devices."""

import asyncio
from types import SimpleNamespace

import pytest

from waggle.agents.budget import BudgetUsedError, ShareRequest, compute_budget_use
from waggle.agents.records import charges
from waggle.agents.records.runs import RunPlan, RunUsage
from waggle.agents.runs.budget_shares import BudgetShare
from waggle.base.utils import local_files
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.task_entries import TaskAdd
from waggle.isolation.clients.pricing import SpendingLimits

ANN = Agent(name="ann")
LIMITS = SpendingLimits(day=10_000_000)
DAY_MS = 86_400_000


def take_share(space, agent="claude", **request):
    share = BudgetShare(space, LIMITS, ShareRequest(agent=agent, task=None, **request))
    asyncio.run(share.take({}, is_wanted=lambda: False))
    return share


def plan_run(space):
    task = space.append(Draft(body=TaskAdd(title="task")), ANN).id
    space.append(Draft(body=RunPlan(task=task, slot=1, name="claude", command="claude")), ANN)
    return task


def log_usage(space, task, cost, share=0):
    body = RunUsage(task=task, slot=1, cost_microusd=cost, share_microusd=share)
    space.append(charges.build_charged_draft(space, body), ANN)


def test_shares_never_exceed_the_remainder_and_return_when_released(world):
    space = world.open_space()
    shares = [take_share(space) for _ in range(10)]
    assert sum(share.compute_rest(0) for share in shares) == 9_000_000
    assert shares[-1].compute_rest(0) == 0, "it has to wait, and is not refused"
    review = take_share(space, is_author=False)
    assert review.limit_args == ("--max-budget-usd", "1.000000")
    for share in (*shares, review):
        share.release()
    again = take_share(space)
    assert again.compute_rest(0) == 4_500_000
    again.release()


def test_the_share_of_a_killed_process_does_not_count(world, tmp_path):
    space = world.open_space()
    directory = tmp_path / local_files.BUDGET_SHARES.get_path(space.store_dir, space.name)
    directory.mkdir(parents=True)
    (directory / "left").write_text('{"task": null, "microusd": 9000000}')
    share = take_share(space)
    assert share.compute_rest(0) == 4_500_000
    share.release()


def test_a_share_is_renewed_until_the_budget_is_used_up_even_if_nothing_is_logged(world):
    share = take_share(world.open_space())
    assert share.covers(8_999_999)
    assert not share.covers(9_000_000)
    share.release()


def test_only_a_free_agent_starts_once_the_budget_is_used_up(world):
    space = world.open_space()
    log_usage(space, plan_run(space), 9_000_000)
    assert take_share(space, "claude --price 0/0").limit_args == ()
    for agent in ("claude", "./script"):
        with pytest.raises(BudgetUsedError):
            take_share(space, agent)


def test_a_resumed_run_is_charged_only_for_today(world):
    space = world.open_space()
    task = plan_run(space)
    log_usage(space, task, 9_000_000)
    world.clock.advance_ms(DAY_MS)
    log_usage(space, task, 9_500_000)
    view = space.read_snapshot()
    since_ms = charges.read_budget_day(view, world.clock()).since_ms
    assert compute_budget_use(view, since_ms=since_ms) == 500_000
    assert compute_budget_use(view, task=task) == 9_500_000


def test_another_device_sees_a_share_until_it_ends_or_lapses(world):
    space = world.open_space()
    task = plan_run(space)

    def list_shares(later_ms=0):
        view = SimpleNamespace(db=space.refresh_view(), replica="other", trusts=lambda _: True)
        return charges.list_remote_shares(view, world.clock() + later_ms)

    log_usage(space, task, 5, share=70)
    assert list_shares() == [charges.HeldShare(task, 70)]
    assert list_shares(charges.SHARE_LIFETIME_MS + 1000) == []
    assert charges.list_remote_shares(space.read_snapshot(), world.clock()) == []
    log_usage(space, task, 75)
    assert list_shares() == []
