"""The fleet benchmark's simulation, at a small size."""

from __future__ import annotations

from bench.fleet.simulation import HOSTS, Simulation

UNLIMITED = HOSTS[-1]


def test_fleet_within_the_limits_does_each_task_once() -> None:
    counts = Simulation(UNLIMITED, 20).run()
    assert counts["done"] > 100
    assert counts["duplicate"] == counts["refused"] == 0
    assert counts == Simulation(UNLIMITED, 20).run()
