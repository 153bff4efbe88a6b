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


@pytest.mark.slow
def test_a_kill_during_a_shared_write_keeps_every_promise():
    lines = []
    operations = history.parse_history("ask b 74, chain b 18, chain b 6, kill b 42")

    outcome = history.run_history(operations, log=lines.append)

    assert "    b: killed in a callback" in lines
    assert not outcome.broken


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
