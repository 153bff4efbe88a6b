"""Simulated networks for tests. tests/conftest.py summarizes their counters after the run."""

from __future__ import annotations

import os
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from tests.support.network.hosts import Network, NetworkFactory, network


@pytest.fixture
def networks(request: pytest.FixtureRequest) -> Iterator[NetworkFactory]:
    """Yield a factory for networks, like `tests.support.network.hosts.network`.

    Unless a network is given a seed, it gets a new one in every run, which is shown on failure.
    NET_SEED overrides it.
    """
    default_seed = int(os.environ.get("NET_SEED", time.time_ns() % 1_000_000_000))
    request.node.add_report_section("call", "seed", f"repeat with NET_SEED={default_seed}")
    tally: Counter[str] = Counter()

    @contextmanager
    def make(
        count: int, *, delay_ms: float = 0, loss: float = 0, seed: int = default_seed
    ) -> Iterator[Network]:
        with network(count, delay_ms=delay_ms, loss=loss, seed=seed) as net:
            tally["networks"] += 1
            try:
                yield net
            finally:
                if net.switch.poll() is None:
                    tally.update(net.counts())

    yield make
    request.node.user_properties.append(("tally: hosts in network namespaces", dict(tally)))
