"""A ledger stays correct on a git host whose reads lag behind its writes."""

from __future__ import annotations

from pathlib import Path

from tests.support.ledger.faulty_hosts import create_device_with_faulty_host

from waggle.core.ledger import factory


def test_ledger_waits_for_a_host_that_serves_stale_refs(tmpfs_path: Path) -> None:
    device = create_device_with_faulty_host(tmpfs_path, "were stale")
    ledger = factory.init_ledger(device.space)
    for number in range(3):
        ledger.put("lock/x", b"%d" % number, b"%d" % (number - 1) if number else None)
        assert ledger.fetch_values("") == {"lock/x": b"%d" % number}
    device.space.close()
