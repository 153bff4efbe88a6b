"""Says when each schedule runs next, and names the agents that nobody is known to run."""

from __future__ import annotations

from collections.abc import Collection
from itertools import islice

from waggle.agents.records.runs import list_run_usage
from waggle.base.errors import WaggleError
from waggle.base.utils.text import sanitize_line
from waggle.core.ledger.requests import OFFERS_FILE, list_offered_names
from waggle.core.log.space import LocalSpace
from waggle.core.state.assignees import matches_assignee
from waggle.core.state.effects import list_reports
from waggle.interfaces.diagnostics.findings import Diagnoses, make_ok, make_warning
from waggle.isolation.clients import CLIENTS_BY_NAME
from waggle.isolation.clients.endpoints.spec import PROVIDERS
from waggle.workqueue.routines.schedules import Schedule, parse_schedules
from waggle.workqueue.settings.policy import parse_policy

CODE = "routines"
NEXT_RUNS = 3


def check_routines(content: bytes, space: LocalSpace | None, now_ms: int) -> Diagnoses:
    """Check the valid schedules in `content`, which is `.waggle.toml`. There may be no `space`."""
    try:
        settings = parse_policy(content)
    except WaggleError:  # the check of the settings reports this, and invalid schedules
        return
    schedules = parse_schedules(settings.schedules).valid.values()
    known = _list_known_names(space) if schedules and space else set()
    for schedule in schedules:
        timing = schedule.timing
        times = map(timing.format_time, islice(timing.iter_later_ms(now_ms), NEXT_RUNS))
        yield make_ok(CODE, f"[schedules.{schedule.name}] runs next at {', '.join(times)}")
        for name in map(sanitize_line, list_unknown_agents(schedule, known)):
            yield make_warning(
                CODE,
                f"the routine [schedules.{schedule.name}] assigns a task to [agent:{name}], but "
                "this device knows no agent or effect of that name, so the task would never "
                "start here",
                f"Correct the name, or define the effect [{name}] in .git/waggle/{OFFERS_FILE}, "
                f"or run `waggle work --agent {name}=COMMAND`. Ignore this if another device has "
                "that agent or effect.",
            )


def list_unknown_agents(schedule: Schedule, known: Collection[str]) -> list[str]:
    """Return the assignees of `schedule` that are neither a known client nor among `known`."""
    assignees = dict.fromkeys(step.item.agent for step in schedule.steps if step.item.agent)
    return [
        assignee
        for assignee in assignees
        if assignee.partition(":")[0] not in {*CLIENTS_BY_NAME, *PROVIDERS}
        and not any(matches_assignee(name, assignee) for name in known)
    ]


def _list_known_names(space: LocalSpace) -> set[str]:
    """Return this device's effects, and the agents and effects that the log has seen."""
    db = space.refresh_view()
    return {
        *list_offered_names(space),
        *(run.name for run in list_run_usage(db)),
        *(report.body.offer for report in list_reports(db)),
    }
