"""The agents that are paused on a trusted device, for example by a rate limit or a lost login."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from waggle.agents.records import runs
from waggle.agents.records.run_entries import BUDGET_PAUSE
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_local_time
from waggle.core.log.format.entry import format_writer
from waggle.core.log.view.snapshot import ViewSnapshot

OPEN_PAUSE_MS = 24 * 3600 * 1000
"""How long an agent is listed after an error that names no end, unless it has run again."""


class ClientBackoff(Model, frozen=True, kw_only=True):
    """An agent client that is backing off and starts no runs."""

    name: str
    """The name of the client."""
    why: str
    """Why it cannot continue."""
    until: str | None
    """When it expects to continue, in local time, if it has said."""
    device: str = ""
    """The device that reported it."""
    error_kind: str = ""
    """The kind of error, such as `limit` or `login`, or empty if it was not recorded.

    Compatibility: an earlier version did not record it.
    """
    since_ms: int = 0
    """When it was first paused after it had last worked, in milliseconds since the epoch."""
    last_ms: int = 0
    """When it was last paused."""


Resting = ClientBackoff  # the released name


class _AgentReport(NamedTuple):
    """What one run or query showed about an agent. Without `why`, it was available."""

    at_ms: int
    device: str
    agent: str
    why: str | None = None
    error_kind: str = ""
    until_ms: int = 0


def list_paused_agents(view: ViewSnapshot, now_ms: int) -> list[ClientBackoff]:
    """Return the agents whose latest run or query has paused them, as long as that lasts."""
    paused: dict[str, ClientBackoff] = {}
    ends_ms = {}
    reports = list(_iter_query_reports(view))
    if reports or runs.has_paused_run(view.db):
        reports += _iter_run_reports(view)
    for report in sorted(reports, key=lambda report: report.at_ms):
        name = format_writer(f"{report.device}/{report.agent}", view.replica)
        if report.why is None:
            paused.pop(name, None)
            continue
        earlier = paused.get(name)
        ends_ms[name] = report.until_ms or report.at_ms + OPEN_PAUSE_MS
        paused[name] = ClientBackoff(
            name=name,
            why=report.why,
            until=format_local_time(report.until_ms, now_ms) if report.until_ms else None,
            device=report.device,
            error_kind=report.error_kind,
            since_ms=earlier.since_ms if earlier else report.at_ms,
            last_ms=report.at_ms,
        )
    return [agent for name, agent in paused.items() if now_ms < ends_ms[name]]


def _iter_query_reports(view: ViewSnapshot) -> Iterator[_AgentReport]:
    """Yield the outages of judges and reviewers that have not answered a query since."""
    from waggle.agents.records import query_costs  # `status` should start quickly without workers

    for outage in query_costs.list_unended_outages(view.db):
        if not view.trusts(outage.replica):
            continue
        # These are slow to import, and an outage is rare.
        from waggle.agents.command_lines import resolve_logged_spec
        from waggle.isolation.clients.output.client_errors import describe_outage

        agent = resolve_logged_spec(outage.command).name
        why = describe_outage(outage.kind)
        yield _AgentReport(outage.at_ms, outage.replica, agent, why, outage.kind, outage.until_ms)


def _iter_run_reports(view: ViewSnapshot) -> Iterator[_AgentReport]:
    for run in runs.list_trusted_worker_runs(view):
        at_ms, agent = timestamp_to_millis(run.ended_at), run.name.partition(".")[0]
        if run.error_kind == BUDGET_PAUSE:
            continue
        if run.status == "paused":
            yield _AgentReport(at_ms, run.replica, agent, run.note, run.error_kind, run.until or 0)
        elif run.status not in {None, "stopped"}:
            yield _AgentReport(at_ms, run.replica, agent)
