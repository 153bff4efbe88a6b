"""What `effects approve` needs to know about a request: its title, its kind and its answers."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.ledger import requests
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_shapes import CoveredAnswer
from waggle.core.state.effect_tasks import TASK_PREFIX, list_current_reports
from waggle.core.state.effects import RecordedRequest, list_requests_by_prefix
from waggle.interfaces.commands.states.effect_answers import read_coverage
from waggle.interfaces.commands.states.effect_status import list_effect_tasks


def find_request_title(space: LocalSpace, request_id: str) -> str:
    """Return the title of a request's task, or else its key, or "" if the request has expired."""
    for row in list_effect_tasks(space):
        if row.request == request_id:
            return row.title
    for request in requests.iter_open_requests(space):
        if request.id == request_id:
            return request.body.effect
    return ""


def needs_daemon(space: LocalSpace, request_id: str) -> bool:
    """Return whether a request belongs to no task, so that only `waggle up` runs it."""
    found = list_requests_by_prefix(space.refresh_view(), request_id)
    return any(not request.body.offer.startswith(TASK_PREFIX) for request in found)


def require_covered_answers(
    space: LocalSpace, request: RecordedRequest
) -> tuple[CoveredAnswer, ...]:
    """Return the answers of `request`. Raise `not_found` unless they are here and still chosen."""
    for report in list_current_reports(space.read_snapshot()):
        if report.body.request != request.id:
            continue
        coverage = read_coverage(space, request, report)
        if coverage.problem:
            raise WaggleError(
                "not_found",
                f"request {shorten_id(request.id)} was not approved, because {coverage.problem}",
                f"{coverage.next_step} `waggle effects` then shows the text to approve.",
            )
        return coverage.answers
    return ()  # it is not the request of a task
