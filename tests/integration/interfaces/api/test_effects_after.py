"""An effect starts only while the answers that it acts on stand, and a late correction is told."""

import asyncio
import errno
from unittest.mock import Mock, patch

import pytest
from msgspec.structs import replace
from tests.conftest import git
from tests.support.api.invoices import Clerk, Record

import waggle
from waggle.base.git.locate import find_repository
from waggle.core.log.space import LocalSpace
from waggle.interfaces import system

OBSTACLES = {
    "correction": lambda space, step: space.approve(step.task, text='"no"'),
    "rejection": lambda space, step: space.reject(step.candidate, reason="wrong"),
    "drop": lambda space, step: space.task.edit(step.task, state="dropped"),
    "removal": lambda space, step: space.task.remove(step.task),
}


@pytest.fixture
def clerk(space):
    return Clerk(space)


@pytest.fixture
def clerks(workspace):
    """Return the clerks of two connected devices, which have a ledger on their remote."""
    git(workspace.directory, "clone", "-q", "--bare", "project", "hub.git")
    for name in "ab":
        git(workspace.directory, "clone", "-q", "hub.git", name)
        workspace.choose_origin(workspace.directory / name)
    with (
        waggle.open(workspace.directory / "a", init=True) as first,
        waggle.open(workspace.directory / "b", init=True) as second,
    ):
        first.members.trust(second.init().replica, operator=True)
        second.members.trust(first.init().replica, operator=True)
        first.ledger.init()
        yield Clerk(first), Clerk(second)


def list_notices(space):
    return [item.summary for item in space.status().attention if item.kind == "answer conflict"]


@pytest.mark.parametrize("position", [0, 2])
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_a_refusal_names_the_answer_and_leaves_the_key_unused(clerk, obstacle, position):
    steps = [clerk.decide("Is it due?", "yes")]
    for prompt in ("Is it right?", "Pay it?"):
        steps.append(clerk.decide(prompt, "yes", steps[-1]))
    OBSTACLES[obstacle](clerk.space, steps[position])
    with pytest.raises(waggle.NotRunError, match=steps[position].task[:8]):
        clerk.space.after(steps[-1]).once("pay-A", clerk.pay, 100)
    assert clerk.space.after(clerk.decide("Other?", 10)).once("pay-A", clerk.pay, 10) == 10
    assert clerk.paid == [10]


def test_a_pause_stops_only_a_new_effect_on_an_answer(clerk):
    effects = clerk.space.after(clerk.decide("Total?", 100))
    effects.once("done", clerk.pay, 1)
    clerk.space.pause()
    with pytest.raises(waggle.NotRunError, match="paused"):
        effects.once("new", clerk.pay, 2)
    assert effects.once("done", clerk.pay, 1) == 1
    clerk.space.resume()
    effects.once("new", clerk.pay, 2)
    assert clerk.paid == [1, 2]


def test_a_corrected_field_outside_vote_on_is_not_paid(clerk):
    record = clerk.decide("Read it", Record(100, "eve"), vote_on="total")
    clerk.space.approve(record.task, text='{"total": 100, "payee": "ann"}')
    with pytest.raises(waggle.NotRunError):
        clerk.space.after(record).once("pay-A", clerk.pay, record.value)


@pytest.mark.parametrize("steps", [(), ("5e21c9d4",), ([],)])
def test_after_takes_only_decided_steps(space, steps):
    with pytest.raises(waggle.UsageError):
        space.after(*steps)


def test_the_advice_for_a_row_acts_on_its_correction(clerk):
    async def model(prompt):
        clerk.prompts.append(prompt)
        return "spam"

    def decide_row():
        call = clerk.space.decide_rows("Label {{post}}", [{"post": "Hi"}], agents=[model], lead=1)
        return asyncio.run(call).rows[0]

    row = decide_row()
    with pytest.raises(waggle.UsageError) as refusal:
        clerk.space.after(row)
    assert "decide_rows" in refusal.value.next_step
    clerk.space.approve(row.task, text="fine")
    row = decide_row()
    assert (row.status, len(clerk.prompts)) == ("approved", 1)
    assert clerk.space.once("label-1", clerk.pay, row.value) == "fine"


def test_a_saga_is_refused_only_before_its_first_step(clerk):
    total = clerk.decide("Total?", 100)

    def fail():
        raise waggle.NothingHappenedError("declined")

    def run(name):
        with clerk.space.after(total).saga(name) as saga:
            saga.step("reserve", lambda: clerk.pay(1), undo=lambda amount: clerk.pay(-amount))
            clerk.space.approve(total.task, text="10")
            saga.step("book", lambda: clerk.pay(2), undo=lambda amount: clerk.pay(-amount))
            saga.step("ship", fail)

    with pytest.raises(waggle.NothingHappenedError):
        run("first")
    with pytest.raises(waggle.NotRunError):
        run("second")
    assert clerk.paid == [1, 2, -2, -1]


def test_a_refused_saga_runs_after_the_new_answer(clerk):
    def run(total):
        with clerk.space.after(total).saga("order") as saga:
            saga.step("pay", lambda: clerk.pay(total.value))

    overruled = clerk.decide("Total?", 100)
    clerk.space.approve(overruled.task, text="10")
    with pytest.raises(waggle.NotRunError):
        run(overruled)
    run(clerk.decide("Total?", 100))
    assert clerk.paid == [10]


def test_a_late_correction_is_reported_until_it_is_confirmed(clerk):
    total, _, approval = clerk.check_invoice("A")
    clerk.space.after(approval).once("pay-A", clerk.pay, 100)
    assert not clerk.space.approve(total.candidate).approved[0].answer.conflict
    corrected = clerk.space.approve(total.task, text="10").approved[0].answer
    assert "The effect pay-A has already started" in corrected.conflict
    assert list_notices(clerk.space) == [corrected.conflict]
    assert clerk.space.after(approval).once("pay-A", clerk.pay, 100) == 100
    clerk.space.approve(corrected.chosen)
    assert (list_notices(clerk.space), clerk.paid) == ([], [100])


def test_a_full_disk_after_the_payment_is_not_reported_as_nothing(clerk):
    full_disk = patch.object(LocalSpace, "append", side_effect=OSError(errno.ENOSPC, "disk full"))

    def pay():
        full_disk.start()
        return clerk.pay(100)

    try:
        with pytest.raises(waggle.UndecidedError, match="pay-A was run") as error:
            clerk.space.once("pay-A", pay)
    finally:
        full_disk.stop()
    assert error.value.to_dict()["happened"] == "maybe"


def test_the_gate_fetches_a_correction_and_stops_without_the_remote(clerks, workspace):
    server, laptop = clerks
    total = server.decide("Total?", 100)
    server.space.sync()
    laptop.space.sync()
    laptop.space.approve(total.task, text="10")
    laptop.space.sync()
    hub = workspace.directory / "hub.git"
    away = hub.rename(hub.with_name("away"))
    with pytest.raises(waggle.NotRunError):
        server.space.after(total).once("pay-A", server.pay, 100)
    away.rename(hub)
    with pytest.raises(waggle.NotRunError, match="has changed"):
        server.space.after(total).once("pay-A", server.pay, 100)
    assert server.paid == []


def test_a_key_that_another_device_has_done_gives_its_result(clerks):
    server, laptop = clerks
    overruled = server.decide("Total?", 100)
    server.space.sync()
    laptop.space.sync()
    laptop.space.approve(overruled.task, text="10")
    laptop.space.after(laptop.decide("Total?", 100)).once("pay-A", lambda: laptop.pay(10))
    laptop.space.sync()
    with pytest.warns(UserWarning, match="with different answers"):
        assert server.space.after(overruled).once("pay-A", lambda: server.pay(100)) == 10
    server.space.sync()
    assert (server.paid, list_notices(server.space)) == ([], [])


def test_a_live_space_starts_with_corrections_and_sends_its_last_step(clerks, workspace):
    server, laptop = clerks
    total = server.decide("Total?", 100)
    server.space.sync()
    laptop.space.sync()
    laptop.space.approve(total.task, text="10")
    laptop.space.sync()

    async def run():
        async with waggle.open(workspace.directory / "a") as space:
            first = await space.decide("Total?", lead=1, type=int, shared=True)
            return first, await space.decide("Last?", agents=[lambda _prompt: "yes"])

    first, last = asyncio.run(run())
    laptop.space.sync()
    assert first.value == 10
    assert laptop.space.task.show(last.task).task.stage == "answered"


@pytest.mark.usefixtures("clerks")
def test_a_live_space_warns_if_it_cannot_fetch_or_send(workspace):
    async def run():
        async with waggle.open(workspace.directory / "a") as space:
            return await space.decide("Last?", agents=[lambda _prompt: "yes"])

    (workspace.directory / "hub.git").rename(workspace.directory / "away")
    with pytest.warns(UserWarning, match="outdated answers|wait for the next sync") as seen:
        assert asyncio.run(run()).value == "yes"
    assert len(seen) == 2


def test_the_command_runs_only_after_the_chosen_answer(workspace):
    with waggle.open(workspace.repo_root, init=True) as space:
        total = Clerk(space).decide("Total?", 100)
        corrected = space.approve(total.task, text="10").approved[0].answer.chosen

    def run(answer):
        return workspace.waggle("once", "pay-A", "--after", answer[:8], "--", "true").status

    assert [run(total.candidate), run(total.task), run(corrected)] == [125, 125, 0]


def sync_all(*clerks):
    return [clerk.space.sync() for clerk in (*clerks, *clerks)]


def list_sync_conflicts(clerk):
    return [text for space in clerk.space.sync().spaces for text in space.conflicts.values()]


@pytest.mark.parametrize("position", [0, 2])
@pytest.mark.parametrize("first", ["approves", "rejects"])
def test_a_decision_that_loses_unseen_holds_the_effect(clerks, first, position):
    server, laptop = clerks
    steps = server.check_invoice("A")
    step = steps[position]
    sync_all(server, laptop)
    if first == "approves":
        assert laptop.space.approve(step.task, text=["10", "", "false"][position]).needs_sync
    else:
        assert laptop.space.reject(step.candidate, reason="wrong").needs_sync
    laptop.space.sync()
    server.space.approve(step.candidate)
    [conflict] = list_sync_conflicts(server)
    assert list_notices(server.space) == [conflict]
    with pytest.raises(waggle.NotRunError, match=f"task {step.task[:8]}.* leave it unclear"):
        server.space.after(steps[2]).once("pay-A", server.pay, 100)
    server.space.approve(step.candidate)
    assert server.space.after(steps[2]).once("pay-A", server.pay, 100) == 100


def test_equal_decisions_on_two_devices_are_no_conflict(clerks):
    server, laptop = clerks
    total = server.decide("Total?", 100)
    sync_all(server, laptop)
    for clerk in clerks:
        clerk.space.approve(total.task, text="10")
    sync_all(server, laptop)
    assert server.space.after(server.decide("Total?", 100)).once("pay-A", server.pay, 10) == 10


@pytest.mark.parametrize("decision", ["rejection", "confirmed correction"])
def test_a_device_that_did_not_know_of_the_effect_is_told(clerks, decision):
    server, laptop = clerks
    total, _, approval = server.check_invoice("A")
    sync_all(server, laptop)
    for key in ("mail-A", "pay-A"):
        server.space.after(approval).once(key, server.pay, 100)
    server.space.sync()
    if decision == "rejection":
        laptop.space.reject(total.candidate, reason="wrong")
    else:
        laptop.space.approve(laptop.space.approve(total.task, text="10").candidate)
    [conflict] = list_sync_conflicts(laptop)
    assert "mail-A, pay-A" in conflict
    if decision == "rejection":  # the model only repeats the rejected answer
        with pytest.raises(waggle.OpenQuestionError):
            laptop.check_invoice("A")
    assert conflict in [item.summary for item in laptop.space.status().attention]


def test_an_overruled_effect_is_listed_while_a_worker_looks_for_another_answer(clerk):
    space = clerk.space
    total = clerk.decide("Total?", 100)
    space.after(total).once("pay-A", clerk.pay, 100)
    space.reject(total.candidate, reason="wrong")
    space.publish(total.task, text="10", by="ann")
    space.task.take(total.task, by="worker-1")
    [notice] = list_notices(space)
    assert "pay-A" in notice


@pytest.mark.parametrize("error", [waggle.NothingHappenedError("declined"), TimeoutError()])
def test_an_attempt_without_an_effect_is_not_reported(clerk, error):
    total = clerk.decide("Total?", 100)
    with pytest.raises(type(error)):
        clerk.space.after(total).once("pay-A", Mock(side_effect=error))
    clerk.space.approve(total.task, text="10")
    if isinstance(error, TimeoutError):
        assert list_notices(clerk.space)
        clerk.space.effects.resolve("pay-A", not_done=True, reason="looked")
    assert not list_notices(clerk.space)


def test_a_paid_step_that_is_dropped_and_then_denied_is_reported(clerk):
    *_, approval = clerk.check_invoice("A")
    clerk.space.after(approval).once("pay-A", clerk.pay, 100)
    clerk.space.task.edit(approval.task, state="dropped")
    clerk.space.approve(clerk.check_invoice("A")[2].task, text="false")
    [notice] = list_notices(clerk.space)
    assert "pay-A" in notice


def test_a_ruling_from_the_future_holds_the_effect_whatever_its_device(clerks, workspace):
    server, _ = clerks
    total = server.decide("Total?", 100)
    server.space.sync()
    git(workspace.directory, "clone", "-q", "hub.git", "restored")
    with waggle.open(workspace.directory / "restored", init=True) as space:
        space.sync("origin")
    runtime = system.create_runtime()
    ahead = replace(runtime, now_ms=lambda: runtime.now_ms() + 3_600_000)
    repository = find_repository(str(workspace.directory / "restored"), {})
    with waggle.Space(repository, "main", ahead) as space:
        space.task.add("An ordinary entry of an untrusted device stops nothing")
        space.sync()
        server.space.after(total).once("pay-A", server.pay, 100)
        space.reject(total.candidate, reason="wrong")
        space.sync()
    with pytest.raises(waggle.NotRunError, match="dated in the future"):
        server.space.after(total).once("pay-B", server.pay, 100)


@pytest.mark.parametrize("obstacle", ["rejection", "drop"])
def test_an_overruled_answer_that_returns_is_not_paid_on_its_old_approval(clerk, obstacle):
    total, *_ = clerk.check_invoice("A")
    clerk.space.approve(total.task, text="7")
    OBSTACLES[obstacle](clerk.space, clerk.check_invoice("A", verdict=False)[0])
    total, _, approval = clerk.check_invoice("A")
    assert total.value == 100
    assert "chosen again only for that reason" in total.conflict
    with pytest.raises(waggle.NotRunError, match=r"Total of A.* leave it unclear"):
        clerk.space.after(approval).once("pay-A", clerk.pay, 100)
    clerk.space.approve(total.candidate)
    assert clerk.space.after(approval).once("pay-A", clerk.pay, 100) == 100


def test_a_dispute_names_the_effect_that_has_started(clerks):
    server, laptop = clerks
    total = server.decide("Total?", 100)
    sync_all(server, laptop)
    laptop.space.approve(total.task, text="10")
    server.space.approve(total.candidate)
    server.space.after(total).once("pay-A", server.pay, 100)
    sync_all(server, laptop)
    [notice] = list_notices(laptop.space)
    assert "The effect pay-A has already started with this answer" in notice


def test_a_key_that_was_done_before_a_rewording_warns(clerk):
    clerk.space.after(clerk.decide("Total?", 100)).once("pay-A", clerk.pay, 100)
    with pytest.warns(UserWarning, match="with different answers"):
        clerk.space.after(clerk.decide("Sum?", 100)).once("pay-A", clerk.pay, 100)
    assert clerk.paid == [100]


def test_a_key_that_was_done_after_an_equal_twin_does_not_warn(clerks):
    server, laptop = clerks
    totals = [clerk.decide("Total?", 100) for clerk in clerks]
    server.space.after(totals[0]).once("pay-A", server.pay, 100)
    sync_all(server, laptop)
    assert laptop.space.after(totals[1]).once("pay-A", laptop.pay, 100) == 100


def test_a_resumed_saga_warns_of_other_answers_and_records_them(clerk):
    def run(total, *, is_interrupted=False):
        saga = clerk.space.after(total).saga("order")
        with saga as steps:
            steps.step("reserve", lambda: clerk.pay(total.value))
            if is_interrupted:
                raise KeyboardInterrupt
            steps.step("pay", lambda: clerk.pay(total.value))

    total = clerk.decide("Total?", 100)
    with pytest.raises(KeyboardInterrupt):
        run(total, is_interrupted=True)
    clerk.space.approve(total.task, text="10")
    with pytest.warns(UserWarning, match="order/reserve has already run, but with different"):
        run(clerk.decide("Total?", 100))
    clerk.space.approve(total.task, text="5")
    [notice] = list_notices(clerk.space)
    assert "order/reserve, order/pay" in notice


def test_an_effect_task_is_never_advised_to_run_without_its_answer(workspace):
    with waggle.open(workspace.repo_root, init=True) as space:
        total, _, approval = Clerk(space).check_invoice("A")
        mail = space.task.add("Mail it", depends=[approval.task], assignee="mail").task.id
        space.approve(total.task, text="10")
    for command in (["status"], ["task", "list"], ["task", "show", mail]):
        text = " ".join(workspace.waggle(*command).out.split())
        assert "--depends TASK" in text
        assert "--no-depends" not in text


def decide_access(clerk):
    risk = clerk.decide("Risk?", "high")
    return risk, clerk.decide("Grant it?", "yes", clerk.decide("Role?", "admin", risk))


def require_another_approval(clerk):
    _, approval = decide_access(clerk)
    with pytest.raises(waggle.NotRunError, match=r"Grant it.* leave it unclear"):
        clerk.space.after(approval).once("grant", clerk.pay, 1)
    assert list_notices(clerk.space) == [approval.conflict]
    clerk.space.approve(approval.candidate)
    assert clerk.space.after(approval).once("grant", clerk.pay, 1) == 1


@pytest.mark.parametrize("obstacle", ["drop", "removal"])
def test_an_approval_lapses_if_an_earlier_step_is_withdrawn_and_asked_again(clerk, obstacle):
    risk, approval = decide_access(clerk)
    clerk.space.approve(approval.candidate)
    OBSTACLES[obstacle](clerk.space, risk)
    require_another_approval(clerk)


DENIALS = {
    "correction": lambda space, step: space.approve(step.task, text="no"),
    "rejection": OBSTACLES["rejection"],
}


@pytest.mark.parametrize("denial", DENIALS)
def test_an_approval_does_not_return_over_a_later_denial(clerk, denial):
    risk, approval = decide_access(clerk)
    clerk.space.approve(approval.candidate)
    clerk.space.approve(risk.task, text="low")
    DENIALS[denial](clerk.space, decide_access(clerk)[1])
    clerk.space.approve(risk.candidate)
    require_another_approval(clerk)


def test_a_denial_that_arrives_after_the_approval_has_returned_holds_the_effect(clerks):
    server, laptop = clerks
    risk, approval = decide_access(server)
    server.space.approve(approval.candidate)
    server.space.approve(risk.task, text="low")
    _, other = decide_access(server)
    sync_all(server, laptop)
    server.space.approve(risk.candidate)
    assert not decide_access(server)[1].conflict
    laptop.space.approve(other.task, text="no")
    sync_all(server, laptop)
    require_another_approval(server)


@pytest.mark.parametrize("obstacle", ["correction", "rejection"])
def test_an_approval_stands_if_an_objection_before_it_is_only_taken_back(clerk, obstacle):
    risk, approval = decide_access(clerk)
    clerk.space.approve(approval.candidate)
    OBSTACLES[obstacle](clerk.space, risk)
    if obstacle == "correction":
        decide_access(clerk)
    clerk.space.approve(risk.candidate)
    clerk.space.approve(clerk.decide("Notify the owner?", "yes", risk).candidate)
    _, approval = decide_access(clerk)
    assert clerk.space.after(approval).once("grant", clerk.pay, 1) == 1
    assert not list_notices(clerk.space)


def test_a_denial_on_a_device_that_has_not_heard_of_the_restored_answer_holds_the_effect(clerks):
    server, laptop = clerks
    risk, approval = decide_access(server)
    server.space.approve(approval.candidate)
    server.space.approve(risk.task, text="low")
    sync_all(server, laptop)
    server.space.approve(risk.candidate)
    laptop.space.approve(decide_access(laptop)[1].task, text="no")
    sync_all(server, laptop)
    require_another_approval(server)


def test_a_step_that_was_decided_before_any_objection_is_no_detour(clerk):
    risk, first = decide_access(clerk)
    clerk.space.approve(first.task, text="no")
    clerk.space.approve(risk.task, text="low")
    corrected, approval = decide_access(clerk)
    clerk.space.approve(approval.candidate)
    clerk.space.approve(risk.task, text="medium")
    clerk.space.approve(corrected.candidate)
    assert not decide_access(clerk)[1].conflict


@pytest.mark.parametrize("is_detour", [False, True])
def test_a_step_with_several_premises_is_a_detour_only_after_the_other_answer(clerk, is_detour):
    def notify_owner():
        risk, owner = clerk.decide("Risk?", "high"), clerk.decide("Owner?", "Ann")
        draft = clerk.decide("Text?", "hi", clerk.decide("Notify the owner?", "yes", risk, owner))
        clerk.space.approve(clerk.decide("Send it?", "yes", draft).candidate)

    risk, approval = decide_access(clerk)
    clerk.space.approve(approval.candidate)
    clerk.space.approve(risk.task, text="low")
    if is_detour:
        notify_owner()
    clerk.space.approve(risk.candidate)
    notify_owner()
    assert bool(decide_access(clerk)[1].conflict) == is_detour


def test_commands_say_what_they_do_not_change_for_a_program(workspace):
    with waggle.open(workspace.repo_root, init=True) as space:
        clerk = Clerk(space)
        total, payee, approval = clerk.check_invoice("A")
        space.after(approval).once("pay-A", clerk.pay, 100)

    def run(*command):
        outcome = workspace.waggle(*command)
        return " ".join((outcome.out + outcome.err).split())

    assert "does not see your edit" in run("task", "edit", payee.task, "--title", "Who else?")
    dropped = run("task", "edit", approval.task, "--state", "dropped")
    assert "does not undo" in dropped
    assert "the effect pay-A" in dropped
    run("approve", total.task, "--text", "10")
    assert "undo the rejection" not in run("reject", total.candidate, "--reason", "wrong")


def test_a_pause_does_not_stop_what_a_program_starts_directly(clerk):
    clerk.space.pause()
    clerk.space.once("plain", clerk.pay, clerk.decide("Total?", 1).value)
    with clerk.space.saga("trip") as trip:
        trip.step("hotel", lambda: clerk.pay(2))
    assert clerk.paid == [1, 2]
