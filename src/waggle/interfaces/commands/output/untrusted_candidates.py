"""Explain that candidates do not land because the devices that made them are not trusted."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from waggle.base.utils.text import format_count
from waggle.core.log.space import LocalSpace
from waggle.core.votes.candidates import count_untrusted_worker_candidates

DEVICES_MAX = 3
"""The number of untrusted devices for which a command is shown."""


def count_untrusted_candidates(space: LocalSpace) -> dict[str, int]:
    """Count, by device, the passing candidates that are ignored because it is not trusted."""
    view = space.read_snapshot()
    untrusted = frozenset(view.list_untrusted())
    return count_untrusted_worker_candidates(view.db, untrusted) if untrusted else {}


def format_untrusted_candidates(counts: Mapping[str, int]) -> Iterator[str]:
    """Yield how many candidates are ignored, and the commands that accept them."""
    if not counts:
        return
    candidates = format_count(sum(counts.values()), "candidate")
    devices = format_count(len(counts), "untrusted device")
    yield (
        f"waggle is ignoring {candidates} from {devices}. Work from a device cannot land until you "
        "trust that device."
    )
    for device in list(counts)[:DEVICES_MAX]:
        yield (
            f"  If the device {device[:12]} is yours, run `waggle members trust {device[:12]} "
            "--operator --reason mine`."
        )
    if len(counts) > DEVICES_MAX:
        more = format_count(len(counts) - DEVICES_MAX, "more device")
        yield f"  … and {more}. To list all devices, run `waggle members`."
