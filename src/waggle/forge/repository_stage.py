"""The stage that sorts the log's tasks and pull requests by repository.

They are tied to a repository's identity, so a rename or a transfer changes nothing. Once `[forge]`
names a different repository, nothing can deliver the work on the previous one, so that work stops.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from waggle.base.utils.text import sanitize_line
from waggle.core.state.task_entries import SUPERSEDED_MAX, TaskEdit
from waggle.core.state.tasks import list_tasks_by_id, read_task_fields
from waggle.forge.actions import Action, AppendEntries, Plan
from waggle.forge.round import Round
from waggle.workqueue.records.forge import TaskIssueLink, list_pulls, read_issue_links
from waggle.workqueue.records.forge_entries import ForgeLink, ForgePull


def plan_repository_change(round_: Round) -> Plan:
    """Plan to identify the links that have only a name, and to give up other repositories' work."""
    links = read_issue_links(round_.space.read_snapshot()).values()
    actions: list[Action] = []
    for link in links:
        if not round_.is_own_link(link):
            actions += _plan_dropping(round_, link)
        elif not link.repository_id:
            actions.append(_plan_identifying(link, round_.repository_id))
    _, foreign = split_pull_records(round_)
    actions += [
        AppendEntries(
            subject=f"pull request #{record.number} of the previous repository",
            summary=(
                "stop following it, because [forge] in .waggle.toml now names a different "
                "repository"
            ),
            bodies=(replace(record, state="closed", withdrawn=True, needs_human=""),),
        )
        for record in foreign
        if record.state == "open"
    ]
    return Plan(actions=tuple(actions))


def split_pull_records(round_: Round) -> tuple[list[ForgePull], list[ForgePull]]:
    """Return the log's pull requests in this repository, and those in others."""
    view = round_.space.read_snapshot()
    links = read_issue_links(view)
    own: list[ForgePull] = []
    foreign: list[ForgePull] = []
    for record in (stored.body for stored in list_pulls(view)):
        if record.repository_id:
            is_own = record.repository_id == round_.repository_id
        else:
            is_own = record.task not in links or round_.is_own_link(links[record.task])
        (own if is_own else foreign).append(record)
    return own, foreign


def _plan_identifying(link: TaskIssueLink, repository_id: str) -> Action:
    body = ForgeLink(
        task=link.task,
        url=link.url,
        text_hash=link.text_hash,
        approval=link.approval,
        hold=link.hold,
        repository_id=repository_id,
    )
    summary = "record the id of its repository, so that a rename does not affect the task"
    return AppendEntries(subject=f"issue #{link.number}", summary=summary, bodies=(body,))


def _plan_dropping(round_: Round, link: TaskIssueLink) -> Iterator[Action]:
    """Drop an unfinished task. The issue stage brings it back if its repository returns."""
    db = round_.space.view.db
    (task,) = list_tasks_by_id(db, [link.task])
    if not task.visible or task.state != "open":
        return
    snapshot = round_.take_snapshot()
    scheduled = snapshot.tasks.get(link.task)
    if scheduled is None or scheduled.candidate in snapshot.branch.landed:
        return
    heads = tuple(head.id for head in read_task_fields(db, link.task)["state"].heads)
    yield AppendEntries(
        subject=f"issue {sanitize_line(link.repository, 100)}#{link.number}",
        summary="drop the task, because [forge] in .waggle.toml now names a different repository",
        bodies=(TaskEdit(task=link.task, over=heads[:SUPERSEDED_MAX], state="dropped"),),
    )
