"""Whether each known worker is alive, and the item for work that a lost one has left. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.ids import get_writer_name, get_writer_replica
from waggle.base.utils.text import end_sentence, format_count, sanitize_line
from waggle.core.log.format.device_labels import format_device
from waggle.workqueue.attention.facts import AttentionFacts
from waggle.workqueue.attention.items import AttentionItem, build_item
from waggle.workqueue.attention.next_actors import list_idle_tasks

if TYPE_CHECKING:
    from waggle.core.state.claims import Claim
    from waggle.workqueue.integration.worker_records import WorkerRecord

FAILURE_CHARS_MAX = 600


class WorkerState(Struct, frozen=True, kw_only=True):
    """What has become of a worker."""

    device: str
    name: str
    state: Literal["alive", "ended", "lost"]
    """A lost worker was killed or, on another device, has stopped renewing its claim."""
    since_ms: int
    """When it started, ended or was last seen. Elsewhere: when its claim began or expired."""


def list_worker_states(facts: AttentionFacts) -> list[WorkerState]:
    """Return this clone's workers, and then those of other devices that hold or have left a task.

    An idle worker on another device writes nothing, so it is not known.
    """
    states = [_build_local_state(record, facts.replica) for record in facts.worker_records]
    remote = [_find_remote_state(claim, facts) for claim in facts.worker_claims]
    return [*states, *filter(None, remote)]


def _build_local_state(record: WorkerRecord, replica: str) -> WorkerState:
    state = WorkerState(device=replica, name=record.name, state="ended", since_ms=record.seen_ms)
    if record.is_running:
        return replace(state, state="alive", since_ms=record.started_ms)
    if record.is_lost:
        return replace(state, state="lost")
    return state


def _find_remote_state(claim: Claim, facts: AttentionFacts) -> WorkerState | None:
    device, name = get_writer_replica(claim.by), get_writer_name(claim.by)
    if claim.is_active(facts.now_ms):
        since_ms = timestamp_to_millis(claim.at)
        return WorkerState(device=device, name=name, state="alive", since_ms=since_ms)
    if facts.synced_ms <= claim.ends_ms:  # its renewals may only have not arrived
        return None
    return WorkerState(device=device, name=name, state="lost", since_ms=claim.ends_ms)


def iter_lost_worker_items(
    facts: AttentionFacts, items: Sequence[AttentionItem]
) -> Iterator[AttentionItem]:
    """Yield an item for each device that has lost a worker, if no other takes the waiting work."""
    lost = _map_unreplaced_workers(facts)
    if facts.has_worker or not lost:
        return
    tasks = list_idle_tasks(facts, items, facts.unfinished)
    routines = [routine for routine in facts.routines if routine.is_started and not routine.problem]
    for device, worker in lost.items():
        if tasks:
            waiting = format_count(len(tasks), "task")
        elif routines and device == facts.replica and not facts.has_up:
            waiting = format_count(len(routines), "routine")
        else:
            continue
        cause = _explain_absence(worker, facts)
        label = format_device(device)
        restart = UserAction(label=f"Start the worker again on device {label}")
        reason = Reason(
            f"{cause} No other worker is known to be taking over, so {waiting} may have to wait.",
            (restart,),
        )
        item = build_item("no worker", device, f"The worker on device {label}", reason)
        yield replace(item, since_ms=worker.since_ms, blocks=len(tasks), device=device)


def _explain_absence(worker: WorkerState, facts: AttentionFacts) -> str:
    if worker.device != facts.replica:
        return (
            "This worker has stopped reporting on the task that it had taken, so it may have "
            "crashed or gone offline."
        )
    if failure := _get_failure(worker, facts):
        error = sanitize_line(failure, FAILURE_CHARS_MAX)
        return end_sentence(
            f"This worker has exited, because one task kept causing errors: {error}"
        )
    return "This worker was killed or has crashed."


def _get_failure(worker: WorkerState, facts: AttentionFacts) -> str:
    """Return the repeated error that made `worker` exit, or "" if there was none."""
    if worker.state != "ended":  # only this clone's workers are known to have ended
        return ""
    return next(record.failure for record in facts.worker_records if record.name == worker.name)


def _map_unreplaced_workers(facts: AttentionFacts) -> dict[str, WorkerState]:
    """Return the last lost or failed worker of each device, unless a worker here has run since."""
    ran_ms = max((record.seen_ms for record in facts.worker_records), default=0)
    lost = {}
    for worker in sorted(list_worker_states(facts), key=lambda worker: worker.since_ms):
        is_lost = worker.state == "lost"
        # A later worker removes the record of a lost one in its own clone.
        is_lost_here = is_lost and worker.device == facts.replica
        is_replaced = not is_lost_here and worker.since_ms < ran_ms
        if (is_lost or _get_failure(worker, facts)) and not is_replaced:
            lost[worker.device] = worker
    return lost
