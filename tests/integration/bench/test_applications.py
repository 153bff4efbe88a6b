"""The applications benchmark notices a lost step, and its simulation follows waggle's rules."""

from __future__ import annotations

from bench.applications import flaky
from bench.applications.ci_steps import ListedStep, find_state

from waggle.testrunner.discovery.ci_coverage import ProjectCheck
from waggle.testrunner.discovery.ci_workflows import CiStep


def test_step_is_lost_unless_init_prints_it() -> None:
    step = ListedStep(".github/workflows/ci.yml", "test", "scan")
    keys = ("ci.yml", "ci.yml/test", "ci.yml/test/scan")
    check = ProjectCheck(keys=keys, step=CiStep(script="scan"), reason="unknown")
    assert find_state(step, [check], []) == "lost"
    checks = [check]
    assert [find_state(step, checks, keys) for _ in range(2)] == ["named", "lost"]


def test_simulation_follows_the_rules() -> None:
    errors = flaky.measure_errors(flaky.INDEPENDENT[0], trials=50)
    assert errors.pop("intermittent") < 0.5
    assert max(errors.values()) < 0.1
    assert flaky.measure_holds(flaky.INDEPENDENT[0], trials=10)[1] < 0.1
