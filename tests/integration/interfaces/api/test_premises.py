"""A step belongs to the steps before it, also if an earlier version has recorded it."""

import asyncio
import json
import re
from contextlib import contextmanager
from hashlib import blake2b
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.support.api.invoices import Clerk, Record

import waggle
from waggle.agents.steps import former_steps, step_tasks
from waggle.agents.steps.decide import StepSampler
from waggle.core.state.tasks import find_task

FORMER_IDENTITY = "b67ed665c9eaa8f03035cebd71a83c59"
"""What version 0.23.2 records for the last step of `Clerk.check_invoice`."""


@pytest.fixture
def clerk(space):
    return Clerk(space)


@contextmanager
def use_former_identity():
    """Record steps as versions up to 0.23.2 do."""

    def identify(self, _space, _reader):
        return step_tasks.identify_step(self._body, self._request.prompt, self._premises)

    with patch.object(StepSampler, "_identify_step", identify):
        yield


def read_body(space, step):
    with space.stored() as stored:
        return find_task(stored.refresh_view(), step.task).body


def list_tasks(steps):
    return [step.task for step in steps]


def test_items_with_equal_answers_share_no_later_step(clerk):
    first = clerk.check_invoice("A")
    clerk.space.approve(first[2].candidate)
    second = clerk.check_invoice("B", verdict=False)
    assert second[2].value is False
    assert set(list_tasks(first)).isdisjoint(list_tasks(second))
    clerk.prompts.clear()
    approved = [*first[:2], replace(first[2], by_person=True)]
    assert (clerk.check_invoice("A"), clerk.prompts) == (approved, [])


def test_the_key_is_bound_as_the_log_format_says(clerk):
    premises = [clerk.decide("First?", 1), clerk.decide("Second?", 2)]
    key = "k" * 1000
    step = clerk.decide("Third?", 3, *premises, key=key)
    parts = [[read_body(clerk.space, item).step, item.digest] for item in premises]
    text = json.dumps([key, parts], separators=(",", ":"))
    digest = blake2b(text.encode(), digest_size=16).hexdigest()
    assert read_body(clerk.space, step).step_key == f"{key[:900]}\nafter {digest}"


def test_premises_count_and_are_quoted_in_the_order_of_the_caller(clerk):
    pair = [clerk.decide("Who is A?", "ann"), clerk.decide("Who is B?", "bob")]
    tasks = set()
    for payer, payee in (pair, pair[::-1]):
        tasks.add(clerk.decide("May the first pay the second?", "yes", payer, payee).task)
        assert clerk.prompts[-1].index(payer.value) < clerk.prompts[-1].index(payee.value)
    assert len(tasks) == 2


def test_a_set_of_premises_has_one_order(clerk):
    pair = [clerk.decide("First?", 1).task, clerk.decide("Second?", 2).task]
    sets = [dict.fromkeys(order).keys() for order in (pair, pair[::-1])]
    assert len({clerk.decide("Sum?", 3, after=after).task for after in sets}) == 1


def test_a_correction_outside_vote_on_asks_the_later_steps_again(clerk):
    def run(verdict):
        record = clerk.decide("Read it", Record(100, "eve"), vote_on="total")
        return record, clerk.decide("Pay it?", verdict, record)

    record, approval = run("yes")
    clerk.space.approve(record.candidate)  # a confirmation changes nothing
    assert run("no")[1].task == approval.task

    clerk.space.approve(record.task, text='{"total": 100, "payee": "ann"}')
    assert clerk.space.task.show(approval.task).task.replaced
    with pytest.raises(waggle.FailedError, match=record.task[:8]):
        clerk.decide("Pay it?", "yes", record)
    assert run("no")[1].value == "no"
    assert "ann" in clerk.prompts[-1]


def test_a_shared_step_without_a_worker_needs_a_person(space):
    async def run():
        call = asyncio.create_task(space.decide("Pay it?", type=bool, shared=True))
        while not (items := space.status().attention):
            assert not call.done()
            await asyncio.sleep(0)
        [item] = items
        assert f"`waggle approve {item.task[:8]} --text ANSWER`" in item.action
        space.approve(item.task, text="false")
        return await call

    assert asyncio.run(run()).value is False
    assert not space.status().attention


def test_a_shared_step_that_is_closed_without_an_answer_ends_the_call(space):
    async def run():
        call = asyncio.create_task(space.decide("Pay it?", shared=True))
        while not space.task.list().tasks:
            assert not call.done()
            await asyncio.sleep(0)
        space.task.done(space.task.list().tasks[0].id)
        await call

    with pytest.raises(waggle.OpenQuestionError, match="marked it as done"):
        asyncio.run(run())


def test_a_replaced_step_cannot_be_answered(clerk):
    total, _, approval = clerk.check_invoice("A")
    clerk.space.approve(total.task, text="10")
    with pytest.raises(waggle.InvalidError, match="is no longer in use"):
        clerk.space.approve(approval.task, text="false")


def test_a_former_chain_replays_with_its_correction(clerk):
    with use_former_identity():
        recorded = clerk.check_invoice("A")
    assert read_body(clerk.space, recorded[2]).step == FORMER_IDENTITY
    clerk.space.approve(recorded[2].task, text="false")
    clerk.prompts.clear()
    replayed = clerk.check_invoice("A")
    assert (list_tasks(replayed), clerk.prompts) == (list_tasks(recorded), [])
    assert replayed[2].value is False

    later = clerk.check_invoice("B")
    assert later[2].value is True
    assert not any(read_body(clerk.space, step).labels for step in later)


def test_a_removed_former_step_keeps_its_rejection(clerk):
    with use_former_identity():
        total, payee, _ = clerk.check_invoice("A")
    clerk.space.reject(payee.candidate, reason="wrong")
    clerk.space.task.remove(payee.task)
    with pytest.raises(waggle.OpenQuestionError):
        clerk.decide("Who is the payee?", "ann", total)


def test_an_item_that_shared_a_former_step_is_asked_again_and_not_paid_twice(clerk):
    with use_former_identity():
        first, second = clerk.check_invoice("A"), clerk.check_invoice("B")
    assert first[2].task == second[2].task
    assert clerk.check_invoice("A") == first
    with pytest.warns(UserWarning, match="and the steps after it, again"):
        renewed = clerk.check_invoice("B", verdict=False)
    assert renewed[2].value is False
    for key in (f"pay-{renewed[2].task[:8]}", f"pay-{renewed[1].candidate}"):
        with pytest.raises(waggle.UndecidedError, match="that id changed"):
            clerk.space.once(key, clerk.pay, 1, idempotent_s=3600)
    assert clerk.paid == []
    assert clerk.space.once("pay-B", clerk.pay, 2) == 2


def ask_twice(clerk, *, is_former_first=True):
    """Return both copies of a chain in the order of asking, as devices that work apart do."""
    ignore_former = patch.object(former_steps, "select_identity", lambda *args: args[3][0])
    versions = [use_former_identity(), ignore_former]
    chains = []
    for version in versions if is_former_first else versions[::-1]:
        with version:
            chains.append(clerk.check_invoice("A"))
    assert chains[0][2].task != chains[1][2].task
    return chains


def follow_advice(space, error, answer):
    for task in re.findall(r"edit\('(\w+)', state='open'", error.next_step):
        space.task.edit(task, state="open")
    for task in re.findall(r"approve\('(\w+)', text=", error.next_step):
        space.approve(task, text=answer)


@pytest.mark.parametrize("is_former_first", [True, False])
def test_the_copy_on_which_a_person_has_ruled_counts(clerk, is_former_first):
    first, second = ask_twice(clerk, is_former_first=is_former_first)
    assert clerk.check_invoice("A") == first
    clerk.space.approve(second[1].task, text="bob")
    with pytest.raises(waggle.NotRunError, match=second[1].task[:8]):
        clerk.space.after(first[2]).once("pay-A", clerk.pay, 1)
    again = clerk.check_invoice("A")
    assert again[1].value == "bob"
    assert clerk.space.after(again[2]).once("pay-A", clerk.pay, 2) == 2


@pytest.mark.parametrize("is_former_first", [True, False])
@pytest.mark.parametrize("ruling", ["correct", "reject", "drop", "remove"])
def test_a_ruling_on_the_copy_of_a_later_step_stops_the_chain(clerk, is_former_first, ruling):
    space = clerk.space
    first, second = ask_twice(clerk, is_former_first=is_former_first)
    copy = second[2]
    {
        "correct": lambda: space.approve(copy.task, text="false"),
        "reject": lambda: space.reject(copy.candidate, reason="fraud"),
        "drop": lambda: space.task.edit(copy.task, state="dropped"),
        "remove": lambda: space.task.remove(copy.task),
    }[ruling]()
    with pytest.raises(waggle.NotRunError, match=copy.task[:8]):
        space.after(first[2]).once("pay-A", clerk.pay, 1)
    with pytest.raises(waggle.FailedError, match=copy.task[:8]) as caught:
        clerk.check_invoice("A")
    assert clerk.check_invoice("B")[2].value is True

    follow_advice(space, caught.value, "true")
    assert space.after(clerk.check_invoice("A")[2]).once("pay-A", clerk.pay, 2) == 2


def test_different_rulings_on_both_copies_stop_the_chain_until_they_agree(clerk):
    first, second = ask_twice(clerk)
    clerk.space.approve(second[1].task, text="bob")
    clerk.space.approve(first[1].candidate)
    with pytest.raises(waggle.FailedError, match="does not match the other task") as caught:
        clerk.check_invoice("A")
    follow_advice(clerk.space, caught.value, "bob")
    assert clerk.check_invoice("A")[1].value == "bob"


def test_a_key_with_the_id_of_a_step_warns(clerk):
    *_, approval = clerk.check_invoice("A")
    with pytest.warns(UserWarning, match="build the key from the item"):
        clerk.space.once(f"pay-{approval.task}", clerk.pay, 1)


def test_an_answer_that_a_program_gave_on_another_commit_warns(workspace):
    agent = workspace.write_agent("reader", "print('ANSWER: 1')")
    with waggle.open(workspace.repo_root, init=True) as space:

        def decide():
            return asyncio.run(space.decide("How many?", agents=[agent], lead=1, no_box=True))

        step = decide()
        assert decide() == step
        earlier = workspace.git("rev-parse", "HEAD").strip()
        workspace.commit({"more.txt": "more\n"})
        with pytest.warns(UserWarning, match=f"at commit {earlier[:12]}"):
            assert decide() == step
