"""The contract of a ledger, on each kind of host."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.ledger import ledger_hosts
from tests.support.ledger.fixtures import Devices

from waggle.base.errors import WaggleError
from waggle.core.ledger.base import WriteConflictError


def test_write_is_visible_to_other_devices_after_fetch(everywhere: Devices) -> None:
    first, second = everywhere.add().ledger, everywhere.add().ledger
    first.put("effect/a", b"1", None)
    assert second.fetch_values("") == {"effect/a": b"1"}
    assert first.get("effect/a") == second.get("effect/a") == b"1"
    assert second.get("effect/b") is None


@pytest.mark.parametrize("everywhere", ["file", "daemon", "ssh", "here", "etcd"], indirect=True)
def test_put_requires_the_current_value(everywhere: Devices) -> None:
    first, second = everywhere.add().ledger, everywhere.add().ledger
    first.put("a", b"1", None)
    with pytest.raises(WriteConflictError) as conflict:
        second.put("a", b"2", None)
    assert conflict.value.current == b"1"
    second.put("a", b"2", b"1")
    with pytest.raises(WriteConflictError) as conflict:
        first.put("a", b"3", b"1")
    assert conflict.value.current == b"2"
    assert first.fetch_value("a") == b"2"


def test_repeated_put_is_idempotent(everywhere: Devices) -> None:
    ledger = everywhere.add().ledger
    ledger.put("a", b"1", None)
    ledger.put("a", b"1", None)
    assert ledger.fetch_values("") == {"a": b"1"}


def test_writes_to_different_keys_do_not_conflict(everywhere: Devices) -> None:
    first, second = everywhere.add().ledger, everywhere.add().ledger
    for number in range(3):
        first.put(f"one/{number}", b"x", None)
        second.put(f"other/{number}", b"y", None)
    assert first.fetch_values("other/") == {f"other/{number}": b"y" for number in range(3)}
    assert len(second.fetch_values("")) == 6


def test_keys_and_values_round_trip(everywhere: Devices) -> None:
    ledger = everywhere.add().ledger
    values = {"ä ß/../x": b"a\nb\n\0", "tree": b"", "tree/leaf": b"\xff" * 100_000, "~\x7f": b"{}"}
    for key, value in values.items():
        ledger.put(key, value, None)
    assert ledger.fetch_values("") == values
    assert {key: ledger.get(key) for key in values} == values


def test_closed_ledger_rejects_writes(everywhere: Devices) -> None:
    first, second = everywhere.add().ledger, everywhere.add().ledger
    first.put("a", b"1", None)
    assert first.close_and_redirect("elsewhere") == {"a": b"1"}
    assert second.close_and_redirect("elsewhere") == {"a": b"1"}, "closing is idempotent"
    for ledger in (first, second):
        with pytest.raises(WaggleError, match="to elsewhere; nothing was written"):
            ledger.put("a", b"2", b"1")
        with pytest.raises(WaggleError, match="to elsewhere; nothing was written"):
            ledger.close_and_redirect("another place")


def test_initializing_twice_keeps_existing_values(everywhere: Devices) -> None:
    first, second = everywhere.add().ledger, everywhere.add().ledger
    first.put("a", b"1", None)
    second.initialize({"a": b"0", "b": b"2"})
    assert first.fetch_values("") == {"a": b"1", "b": b"2"}


def test_uninitialized_ledger_is_not_treated_as_empty(everywhere: Devices) -> None:
    """A lost ledger looks the same, and treating it as empty would rerun every effect."""
    ledger = everywhere.add(init_ledger=False).ledger
    if not everywhere.url:
        ledger.put("a", b"1", None)  # a repository without a remote initializes its own
        return
    with pytest.raises(WaggleError, match="no ledger"):
        ledger.put("a", b"1", None)


def test_refused_push_fails_without_retrying(devices: Devices) -> None:
    first = devices.add()
    first.ledger.put("a", b"1", None)
    pushes = devices.directory / "pushes"
    hook = f"echo push >> {pushes}; echo only branches please; exit 1"
    ledger_hosts.create_hub(Path(devices.url), update=hook)
    with pytest.raises(
        WaggleError, match=r"refused the request: .*only branches please"
    ) as refused:
        first.ledger.put("a", b"2", b"1")
    assert refused.value.code == "unreachable"  # not in doubt, because nothing was written
    assert pushes.read_text() == "push\n"
    with pytest.raises(WriteConflictError):
        first.ledger.put("a", b"2", None)


def test_path_and_file_url_are_the_same_location(devices: Devices) -> None:
    """Git makes shallow clones of local repositories only through `file://`."""
    devices.add().ledger.put("a", b"1", None)
    devices.url = f"file://{devices.url}"
    assert devices.add().ledger.fetch_value("a") == b"1"
