"""Selects the devices that the operator retires, and signs that decision."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.format.statements import sign_statement
from waggle.core.log.space import LocalSpace
from waggle.core.membership.trust_decisions import resolve_replica_id
from waggle.core.state.replicas import Replica, list_replicas
from waggle.core.state.retirement import DeviceRetire, get_retired_replicas

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


_HOUR_MS = 3_600_000


def select_devices_to_retire(
    space: LocalSpace, devices: Iterable[str], idle_hours: float | None
) -> dict[str, int]:
    """Return the last seq of each of `devices`, and of each worker that is idle for `idle_hours`.

    `devices` are ids or prefixes. Raise `invalid` if one of them cannot be retired.
    """
    logs = {item.replica: item for item in list_replicas(space)}
    chosen = {resolve_replica_id(space, device) for device in devices}
    for replica in sorted(chosen):
        _require_retirable(replica, logs.get(replica))
    now_ms = space.runtime.now_ms()
    if idle_hours is not None:
        chosen.update(
            log.replica
            for log in logs.values()
            if log.invited is not None
            and log.forked != "open"
            and timestamp_to_millis(log.at) <= now_ms - idle_hours * _HOUR_MS
        )
    return {replica: logs[replica].entries for replica in sorted(chosen)}


def _require_retirable(replica: str, log: Replica | None) -> None:
    if log is not None and log.own:
        problem = "is this device, which cannot retire itself"
        hint = "Retire it from another device."
    elif log is None or not log.entries:
        problem = "has sent nothing that has arrived on this device"
        hint = "Run `waggle sync`, and check the id with `waggle members`."
    elif log.forked == "open":
        problem = "has a forked log, with two conflicting histories"
        hint = (
            "Run `waggle verify` to see the fork, choose one history with `waggle members admit`, "
            "and try again."
        )
    else:
        return
    raise WaggleError("invalid", f"nothing was retired: {format_device(replica)} {problem}", hint)


def sign_retirements(
    space: LocalSpace, key: Ed25519PrivateKey, last_seqs: Mapping[str, int], made_ms: int
) -> list[DeviceRetire]:
    """Return a retirement for each device in `last_seqs` that is not retired yet."""
    retired = get_retired_replicas(space.view.db)
    unsigned = (
        DeviceRetire(replica=replica, last=seq, made=made_ms, operator="", signature="")
        for replica, seq in last_seqs.items()
        if replica not in retired
    )
    return [sign_statement(key, item, space.name) for item in unsigned]
