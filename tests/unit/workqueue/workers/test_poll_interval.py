"""A worker's polling slows down with the size of the fleet, but stays within its lease."""

from __future__ import annotations

from waggle.core.sync.rate_limit import compute_sync_interval_s, compute_worker_delay_s
from waggle.workqueue.integration.model import LEASE_S


def test_workers_poll_less_often_in_a_large_fleet_but_keep_their_claims() -> None:
    for address in ("/srv/project.git", "git@git.example:p.git", "git@github.com:team/p.git"):
        delays = [compute_worker_delay_s(address, count, None, 0) for count in (1, 100, 5000)]
        assert delays[0] == compute_sync_interval_s(address, 1)
        assert 10 * delays[0] <= delays[1] <= delays[2]
        assert compute_worker_delay_s(address, 5000, None, 0.999) < 2 * LEASE_S / 3
