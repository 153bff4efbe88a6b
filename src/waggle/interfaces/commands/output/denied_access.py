"""The part of a queue's summary that names the denied hosts, and the lines that allow them."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.agents.records.denials import list_denied_hosts
from waggle.base.errors import WaggleError
from waggle.base.shared_types import POLICY_FILE
from waggle.core.log.space import LocalSpace
from waggle.workqueue.attention.summary_shapes import DeniedAccess


def summarize_denied_access(
    space: LocalSpace, target_commit: str, since_ms: int
) -> DeniedAccess | None:
    """Return what was denied since `since_ms` and `target_commit` does not allow yet, if any."""
    recorded = list_denied_hosts(space.read_snapshot(), since_ms)
    if not recorded:
        return None
    # Import lazily, because `status` should start quickly.
    from waggle.isolation.sandbox.network import denials, hosts
    from waggle.workqueue.settings import policy

    try:
        project = policy.read_policy(space.repository, target_commit)
    except WaggleError:  # an item reports the invalid settings
        project = policy.WorkPolicy()
    network = policy.get_allowed_hosts(project.network)
    denied = denials.drop_allowed(hosts.filter_valid_entries(recorded), network, project.ports)
    lines = denials.build_settings_lines(denied, network or (), project.ports)
    return DeniedAccess(hosts=tuple(denied), settings=tuple(lines)) if denied else None


def format_denied_access(denied: DeniedAccess | None) -> Iterator[str]:
    """Yield the denied hosts, and the lines that allow them."""
    if denied is None:
        return
    yield f"network  Agents or their setup were not allowed to reach {', '.join(denied.hosts)}."
    if denied.settings:
        lines = "this line" if len(denied.settings) == 1 else "these lines"
        yield (
            f"  If your tasks need that, commit {lines} at the top of {POLICY_FILE}, without any "
            "host that you do not trust:"
        )
        yield from (f"    {line}" for line in denied.settings)
