"""Random histories of several devices break no promise, and each seed replays exactly."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from tests.conftest import TALLY
from tests.support.fast_tier import mark_slow_seeds
from tests.support.simulation import history
from tests.support.simulation.promises import Oracle
from tests.support.soak import IS_SOAK

pytestmark = pytest.mark.simulation

REPLAYED = (
    "chain a 1, chain b 2, ask a 1, meet a 0, once a 1, change b 1, step b 3, send a 1, "
    "step a 3, kill b 2, restore a 1"
)


def check_history(operations, request):
    outcome = history.run_history(operations)
    request.node.user_properties.append(
        (f"{TALLY}situations of the simulation", dict(outcome.situations))
    )
    replay = f'python -m tests.support.simulation --replay "{history.format_history(operations)}"'
    assert not outcome.broken, replay


@pytest.mark.parametrize("seed", mark_slow_seeds(600 if IS_SOAK else 8, fast=2))
def test_a_history_without_workers_keeps_every_promise(seed, request):
    check_history(history.generate_history(seed, excluded={"work"}), request)


def replay_history(text):
    """Check that the history `text` keeps every promise, and return what happened in it."""
    lines = []
    outcome = history.run_history(history.parse_history(text), log=lines.append)
    assert not outcome.broken
    return "\n".join(lines)


@pytest.mark.slow
def test_a_kill_during_a_shared_write_keeps_every_promise():
    log = replay_history("chain b 45, kill b 42")

    assert "b: killed in a callback" in log


@pytest.mark.slow
def test_a_kill_while_identical_calls_wait_keeps_every_promise():
    log = replay_history("star c 92, chain a 31, chain b 84, kill b 38")

    assert "chain b 84\n    b: killed" in log


@pytest.mark.slow
def test_an_approval_that_arrives_before_its_long_prompt_counts_once_that_has_come():
    log = replay_history("live a 54, ask a 83, answer a 79, approve a 55, once a 27, sync b 72")

    assert "bob answers" in log


@pytest.mark.slow
def test_a_device_that_learns_of_its_distrust_at_the_gate_leaves_the_key_free():
    log = replay_history(
        "chain c 5, chain a 9, invoice b 74, invoice a 52, meet b 30, pay b 67, cut_off a 54, "
        "invoice b 29, correct c 50, invoice a 49, pay c 58, approve a 20, pay b 16, "
        "distrust b 74, edit a 90, chain b 12, cut_off c 28, invoice b 16, sync b 51, guard a 77, "
        "pay c 13"
    )

    assert "invoice-0-2 was not run: this device can no longer record any work" in log


@pytest.mark.slow
def test_a_restored_clone_decides_again_what_a_cut_has_taken_from_its_former_log():
    log = replay_history(
        "chain a 92, invoice a 70, cut_off b 17, sync b 1, restore a 33, sync a 74, chain a 72"
    )

    assert "chain a 72\n    a: decide gives ['1', '11', '112']" in log


@pytest.mark.slow
def test_an_answer_is_listed_once_the_claim_of_a_lost_worker_has_expired():
    log = replay_history("ask a 64, backup a 5, step a 32, restore a 6, answer a 18")

    assert "a: waggle approve" in log


@pytest.mark.slow
def test_the_total_of_an_unpaid_invoice_stands_on_every_device_once_it_was_mailed():
    log = replay_history("pay b 93, send b 20, step b 92")

    assert "b sends '20'" in log
    assert "a: decide gives ['20', 'valid', 'yes']" in log


@pytest.mark.slow
def test_effects_that_acted_on_different_totals_are_reported_as_a_conflict():
    log = replay_history(
        "invoice a 66, invoice b 34, send a 77, sync a 45, work c 11, invoice b 42, "
        "restore_hub a 26, pay b 14"
    )

    assert "c sends 'valid'" in log
    assert "b pays invoice-0-1 on ['10', 'valid', 'no']" in log
    assert "a: waggle approve" in log


@pytest.mark.slow
def test_the_first_worker_of_a_second_device_does_not_notify_a_routines_doubt_again():
    log = replay_history("routine a 10, days a 43, days a 3, work a 27")

    assert "a: waggle effects resolve" in log


@pytest.mark.slow
def test_a_chain_does_not_finish_on_a_step_that_was_dropped_in_mid_run():
    log = replay_history(
        "chain a 81, chain b 43, drop a 71, sync a 83, sync b 65, chain b 67, drop b 0, drop b 7, "
        "chain b 42, chain a 97"
    )

    assert "chain a 97\n    a: failed:" in log


@pytest.mark.slow
def test_an_approval_applies_only_to_the_invoice_that_was_shown():
    log = replay_history("invoice a 40, invoice a 62")

    # Both invoices have the same total, and the person is asked about each.
    assert "(invoice 0 step 2 after ['10', 'valid'])" in log
    assert "(invoice 1 step 2 after ['10', 'valid'])" in log


@pytest.mark.slow
@pytest.mark.parametrize(
    "objection",
    [
        pytest.param("reject a 95", id="rejected"),
        pytest.param("meet a 0, invoice b 29, correct b 4, sync b 0", id="corrected elsewhere"),
        pytest.param("meet a 0, invoice b 29, correct b 4, correct a 3, sync b 0", id="disputed"),
        pytest.param("correct a 1, reject a 2", id="correction rejected"),
        pytest.param("drop a 1", id="dropped"),
        pytest.param("pause b 0, sync b 0", id="paused"),
    ],
)
def test_an_invoice_is_paid_only_once_no_objection_stands(objection):
    log = replay_history(f"invoice a 29, {objection}, pay a 12")

    before, after = log.split("\nsettle\n")
    assert "pay a 12\n    a: not_run:" in before
    assert "b pays invoice-0-2" in after


@pytest.mark.slow
def test_a_step_whose_premise_is_asked_again_is_left_to_its_program():
    log = replay_history("invoice b 31, work a 71, pay b 50, approve b 86, drop b 78")

    assert "b pays invoice-0-2" in log


@pytest.mark.slow
def test_a_rejection_counts_on_a_device_that_is_connected_through_another():
    log = replay_history(
        "star a 0, invoice b 29, meet a 0, invoice c 29, reject c 95, meet a 0, pay b 12"
    )

    assert "pay b 12\n    b: not_run:" in log


@pytest.mark.slow
def test_a_device_that_has_accepted_a_new_address_still_refuses_a_mirror():
    log = replay_history("move a 1, once a 1, mirror a 0")

    assert "a: pay-0 is paid\nmirror a 0\n    a: environment:" in log


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(150 if IS_SOAK else 3))
def test_a_history_with_workers_keeps_every_promise(seed, request):
    check_history(history.generate_history(seed, needed={"work"}), request)


@pytest.mark.slow
def test_another_process_replays_a_history_to_the_same_entries():
    program = (
        "from tests.support.simulation.history import parse_history, run_history\n"
        f"print(run_history(parse_history({REPLAYED!r})).logs)"
    )
    replay = subprocess.run(
        [sys.executable, "-c", program],
        cwd=Path(__file__).parents[3],
        env={**os.environ, "PYTHONHASHSEED": "1"},
        capture_output=True,
        text=True,
        check=True,
    )
    assert replay.stdout.strip() == str(history.run_history(history.parse_history(REPLAYED)).logs)


def test_a_failure_shrinks_to_the_operations_that_cause_it():
    def run_history(operations, _until):
        oracle = Oracle(lambda _text: None)
        names = [operation.name for operation in operations]
        oracle.require("promise", not {"once", "restore_hub"} <= set(names), "it ran twice")
        return oracle

    long = history.parse_history(
        "sync a 1, once a 2, meet b 3, days a 4, restore_hub a 5, sync b 6"
    )
    assert history.format_history(history.shrink_history(long, "promise", run_history)) == (
        "once a 2, restore_hub a 5"
    )


@pytest.mark.slow
def test_work_finishes_after_a_pause_that_had_reached_no_other_device():
    log = replay_history("ask b 31, pause b 61, work a 97")

    assert "Work is paused" not in log.partition("\nsettle\n")[2]


@pytest.mark.slow
def test_the_advised_command_resolves_a_conflict_between_facts():
    log = replay_history("fact b 10, fact a 71")

    assert "a: waggle fact add" in log


@pytest.mark.slow
def test_a_landing_stops_if_the_device_that_added_its_task_is_distrusted_meanwhile(caplog):
    replay_history(
        "chain b 63, chain a 36, goal b 2, meet a 43, work a 87, step a 52, distrust b 27, "
        "distrust a 62, sync a 17, approve b 48, sync b 59, work b 88, sync a 58, step a 29"
    )

    assert "the device that added its task is no longer trusted" in caplog.text
