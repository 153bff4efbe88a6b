"""The lease learns who holds it from the error's fields, whatever the message says."""

from unittest.mock import Mock

import pytest

from waggle.base.errors import WaggleError
from waggle.core.ledger.locks import LockHeldError
from waggle.forge import lease


def acquire_against(error: WaggleError, monkeypatch: pytest.MonkeyPatch) -> str:
    for name in ("get_remote_url", "GitLedger"):
        monkeypatch.setattr(lease, name, Mock())
    monkeypatch.setattr(lease, "compute_sync_interval_s", Mock(return_value=1))
    monkeypatch.setattr(lease, "Lock", Mock(return_value=Mock(acquire=Mock(side_effect=error))))
    return lease.ForgeLease(Mock(), Mock()).acquire(0)


def test_holder_is_returned(monkeypatch: pytest.MonkeyPatch) -> None:
    error = LockHeldError("not_run", "any wording", "")
    error.holder = "laptop"
    assert acquire_against(error, monkeypatch) == "laptop"


def test_unreadable_lease_counts_as_held(monkeypatch: pytest.MonkeyPatch) -> None:
    error = WaggleError("not_run", "any wording", "")
    assert acquire_against(error, monkeypatch) == lease.UNKNOWN_HOLDER
