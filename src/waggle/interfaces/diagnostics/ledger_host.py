"""`doctor --minutes`, which tests whether a git host is safe for the ledger."""

from __future__ import annotations

import os
from collections.abc import Callable

from waggle.base.errors import BusyError
from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.base.utils.text import format_count
from waggle.core.ledger.host_probe import HostProbe, ProbeResult, delete_scratch_refs
from waggle.core.log.space import LocalSpace
from waggle.interfaces.diagnostics.findings import (
    Diagnoses,
    make_error,
    make_note,
    make_ok,
    make_warning,
)

MIN_CONTENDED_PUSHES = 10
"""The number of contended pushes that a host must handle correctly to be trusted."""
_MOVE_LEDGER_HINT = (
    "Keep the ledger, which records the commands that have run, somewhere else. `waggle ledger "
    "move` moves it to another git remote or to etcd."
)


def probe_ledger_support(
    space: LocalSpace,
    remote: Remote,
    seconds: float,
    *,
    open_transport: Callable[[], Transport],
    register_stop: Callable[[Callable[[], object]], object],
    on_progress: Callable[[str], None],
) -> Diagnoses:
    """Run concurrent writers against `remote`, and report whether it can host a ledger."""
    transport = open_transport()
    register_stop(transport.cancel)
    trial = HostProbe(
        space.store_dir,
        remote,
        transport,
        space.objects,
        space.runtime.now_ms,
        space.runtime.entropy,
    )
    try:
        outcome = trial.run(seconds, lambda message: on_progress(f"{remote.name}: {message}"))
    finally:  # with a new transport, because the first may have been cancelled
        cleanup_findings = list(
            delete_leftover_probe_refs(space.store_dir, open_transport(), space.runtime.now_ms())
        )
    yield from _diagnose_probe(remote.name, outcome)
    yield from cleanup_findings
    yield make_ok(
        "trial",
        f"every push and read of this test is recorded in {outcome.history}, in case you report a "
        "bug",
    )


def _diagnose_probe(name: str, outcome: ProbeResult) -> Diagnoses:
    if outcome.error is not None:
        yield make_error("trial", f"{name}: {outcome.error.text}", outcome.error.next_step)
        return
    statistics = (
        f"{outcome.overlapping_races} of {outcome.races} pairs of pushes reached the host at the "
        f"same time, and there were {outcome.reads} reads"
    )
    if outcome.both_won:
        times = format_count(outcome.both_won, "time")
        message = f"{name}: two conflicting pushes both succeeded {times} ({statistics})"
        yield make_error(
            "trial",
            f"{message}. With the ledger on this remote, a command that must run only once could "
            "run twice",
            _MOVE_LEDGER_HINT,
        )
    if outcome.vanished:
        times = format_count(outcome.vanished, "time")
        message = (
            f"{name}: git refs that the remote had accepted disappeared {times} ({statistics})"
        )
        yield make_error(
            "trial",
            f"{message}. With the ledger on this remote, effects and locks would stop working "
            "each time",
            _MOVE_LEDGER_HINT,
        )
    elif outcome.late_ms:
        message = (
            f"{name}: reads were stale. After a push, the remote still returned older data for up "
            "to "
            f"{outcome.late_ms / 1000:.1f} s ({statistics})"
        )
        hint = (
            "A ledger on this remote works, but is slower, because it has to wait for current "
            "data. To move it elsewhere, use `waggle ledger move`."
        )
        yield make_warning("trial", message, hint)
    elif not outcome.both_won:
        yield make_ok(
            "trial",
            f"{name}: only one of two conflicting pushes succeeded, no ref disappeared, no read "
            "was stale",
        )
        if outcome.overlapping_races < MIN_CONTENDED_PUSHES:
            yield make_note(
                "trial",
                f"{name}: the test was too short to be sure that the remote can host the ledger: "
                f"{statistics}",
                "Run the command again with a higher --minutes.",
            )
        else:
            yield make_ok("trial", f"{name} can host the ledger: {statistics}")
    if outcome.rate_limited or outcome.unanswered:
        message = (
            f"during the test, {outcome.unanswered} responses were lost and {outcome.rate_limited} "
            "requests were rate-limited, so it tested less than it could have"
        )
        yield make_note(
            "trial",
            f"{name}: {message}",
            "Repeat with a higher --minutes when the host is less busy.",
        )


def delete_leftover_probe_refs(
    store_dir: str, transport: Transport, now_ms: int | None = None
) -> Diagnoses:
    """Delete the refs left behind by an interrupted probe."""
    if not os.path.exists(store_dir):
        return
    try:
        leftovers = delete_scratch_refs(store_dir, transport, now_ms)
    except BusyError:  # a probe is running and using its refs
        return
    for ref, failure in leftovers.items():
        hint = (
            "Run `waggle doctor` to try again."
            if failure.again
            else "Delete it in the host's web interface."
        )
        yield make_warning(
            "trial",
            f"waggle could not delete {ref}, a temporary ref that it pushed to test the remote: "
            f"{failure.text}",
            hint,
        )
