"""Plan the changes that make the tasks agree with the issues. This is pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from waggle.base.utils.text import format_truncated_list, quote_title, sanitize_line
from waggle.core.log.format.entry import Body
from waggle.core.state.cycles import find_shortest_cycle
from waggle.core.state.task_entries import DEPENDS_MAX, SUPERSEDED_MAX, TaskEdit
from waggle.forge.actions import Action, AppendEntries, Plan, PostComment
from waggle.forge.issue_comments import list_notices, plan_answers
from waggle.forge.issue_facts import (
    ApprovedText,
    IssueFacts,
    IssueTask,
    TextRefusal,
    WantedIssue,
    format_subject,
)
from waggle.forge.model import IssueLink
from waggle.forge.round import format_marker
from waggle.workqueue.attention.forge_waits import ForgeWait
from waggle.workqueue.records.forge_entries import (
    REASON_CHARS_MAX,
    URL_CHARS_MAX,
    ForgeLink,
    ForgeTask,
)

BLOCKERS_SHOWN_MAX = 5
# Every round compares a hold with the one in the log. If these were reworded, devices with
# different versions would overwrite each other's holds for ever.
BLOCKED_HOLD = "waits for {names} to be closed"
CYCLE_HOLD = "its blockers form a cycle; remove one: {path}"


def plan_issue_changes(facts: IssueFacts) -> Plan:
    """Return the actions for the observed issues. An issue that was not observed is left alone.

    A task that depends on another new task is added on hold. The next pass knows the other task's
    id, and replaces the hold with a dependency.
    """
    actions: list[Action] = []
    notes: list[str] = []
    stops: list[ForgeWait] = []
    waits = _Waits(facts)
    for number, task in sorted(facts.tasks.items()):
        if task.status == "active" and number in facts.unwanted:
            summary = f"drop the task, because {facts.unwanted[number]}"
            actions.append(_plan_append(number, summary, _edit_task(task, state="dropped")))
        elif task.status == "withdrawn" and task.has_landed:
            summary = "restore the task, because its pull request was merged"
            actions.append(_plan_append(number, summary, _edit_task(task, state="open")))
    for number, wanted in sorted(facts.wanted.items()):
        linked = facts.tasks.get(number)
        updates: list[Action] = []
        if linked is not None and is_followed(linked) and will_have_task(wanted, linked):
            updates += [*_plan_update(facts, wanted, linked, waits)] or plan_answers(wanted, linked)
        elif isinstance(wanted.text, ApprovedText):
            updates.append(_plan_new_task(facts, wanted, wanted.text, waits))
        actions += updates
        # An update can answer a question, end a failure or lift a hold, so notices wait for it.
        for notice in () if updates else list_notices(facts, wanted, waits.format_cycle(number)):
            subject = format_subject(number)
            is_posted = format_marker(notice.key) in wanted.conversation.markers
            notes.append(notice.format_note(subject))
            if notice.remedies:
                stops.append(notice.build_wait(subject, wanted.issue.url, is_posted=is_posted))
            if not is_posted:
                actions.append(
                    PostComment(
                        subject=subject,
                        item=wanted.issue,
                        key=notice.key,
                        text=notice.text,
                        summary=f"comment that {notice.summary}",
                    )
                )
    return Plan(actions=tuple(actions), notes=tuple(notes), waits=tuple(stops))


def plan_new_tasks(facts: IssueFacts) -> Plan:
    """Return only the actions that give issues their first task, which partial `facts` justify.

    Such a task is on hold if a blocker has no task yet. Everything else, including the comment
    about that hold, waits for a plan that has seen all issues.
    """
    waits = _Waits(facts)
    actions = [
        _plan_new_task(facts, wanted, wanted.text, waits)
        for number, wanted in sorted(facts.wanted.items())
        if number not in facts.tasks and isinstance(wanted.text, ApprovedText)
    ]
    return Plan(actions=tuple(actions), is_partial=True)


def is_followed(task: IssueTask) -> bool:
    """Return whether changes to the task's issue still affect it."""
    return task.status in {"active", "withdrawn"} and not task.has_landed


def get_generation(task: IssueTask | None) -> int:
    """Return the generation of the task that gets an issue's new text, given its latest `task`."""
    return 0 if task is None else task.link.generation + (0 if is_followed(task) else 1)


def will_have_task(wanted: WantedIssue, task: IssueTask | None) -> bool:
    """Return whether the issue has an active task once the plan is applied."""
    if task is None or not is_followed(task):
        return isinstance(wanted.text, ApprovedText)
    return task.status == "active" or wanted.text != TextRefusal("unapproved")


def _plan_append(number: int, summary: str, *bodies: Body) -> Action:
    return AppendEntries(subject=format_subject(number), summary=summary, bodies=bodies)


def _edit_task(task: IssueTask, **changes: object) -> TaskEdit:
    heads = dict.fromkeys(head for field in changes for head in task.heads.get(field, ()))
    return replace(TaskEdit(task=task.link.task, over=tuple(heads)[:SUPERSEDED_MAX]), **changes)


def _plan_new_task(
    facts: IssueFacts, wanted: WantedIssue, text: ApprovedText, waits: _Waits
) -> Action:
    issue = wanted.issue
    depends, hold = waits.resolve(issue.number, ())
    body = ForgeTask(
        title=text.title,
        prompt=text.prompt,
        depends=depends,
        forge=facts.forge,
        repository=facts.repository,
        repository_id=facts.repository_id,
        number=issue.number,
        url=issue.url[:URL_CHARS_MAX],
        text_hash=text.text_hash,
        approval=wanted.approval,
        hold=hold,
        generation=get_generation(facts.tasks.get(issue.number)),
    )
    return _plan_append(issue.number, f"add the task {quote_title(text.title)}", body)


def _plan_update(
    facts: IssueFacts, wanted: WantedIssue, task: IssueTask, waits: _Waits
) -> Iterator[Action]:
    """Yield one transaction, so that a task never runs with half of an update."""
    number, link, text = wanted.issue.number, task.link, wanted.text
    manual = [other for other in task.depends if other not in facts.forge_task_ids]
    depends, hold = waits.resolve(number, manual)
    changes: dict[str, object] = {}
    summaries = []
    text_hash, approval = link.text_hash, link.approval
    if task.status == "withdrawn":
        changes["state"] = "open"
        summaries.append("bring back the task that was dropped")
    if isinstance(text, ApprovedText):
        changes |= {"title": text.title, "prompt": text.prompt}
        text_hash = text.text_hash
        summaries.append("update the task's text")
    if summaries and not isinstance(text, TextRefusal):
        approval = wanted.approval
    if set(depends) != set(task.depends):
        changes["depends"] = depends
    if "depends" in changes or hold != link.hold:
        summaries.append("update what the task waits for")
    url = wanted.issue.url[:URL_CHARS_MAX]
    if url != link.url:
        summaries.append("update the task's link to the issue")
    bodies: list[Body] = [_edit_task(task, **changes)] if changes else []
    if (url, text_hash, approval, hold) != (link.url, link.text_hash, link.approval, link.hold):
        bodies.append(
            ForgeLink(task=link.task, url=url, text_hash=text_hash, approval=approval, hold=hold)
        )
    if bodies:
        yield _plan_append(number, " and ".join(summaries), *bodies)


class _Waits:
    """Translates the links between issues into dependencies and holds."""

    def __init__(self, facts: IssueFacts) -> None:
        self._facts = facts
        self._open_blockers = {
            number: [link.number for link in wanted.links if link.is_open and not link.repository]
            for number, wanted in facts.wanted.items()
        }

    def resolve(self, number: int, manual: Sequence[str]) -> tuple[tuple[str, ...], str]:
        """Return the dependencies of an issue's task, including `manual`, and its hold."""
        if path := self.format_cycle(number):
            return tuple(manual), sanitize_line(CYCLE_HOLD.format(path=path), REASON_CHARS_MAX)
        depends, missing = dict.fromkeys(manual), []
        # Open blockers go first, in case there are more than a task can depend on.
        for link in sorted(
            self._facts.wanted[number].links,
            key=lambda link: (not link.is_open, link.repository, link.number),
        ):
            task = self._find_task(link)
            if task is not None and (task in depends or len(depends) < DEPENDS_MAX):
                depends[task] = None
            elif link.is_open:
                missing.append(f"{link.repository}#{link.number}")
        if not missing:
            return tuple(depends), ""
        names = format_truncated_list(dict.fromkeys(missing), BLOCKERS_SHOWN_MAX, 150)
        return tuple(depends), BLOCKED_HOLD.format(names=names)

    def _find_task(self, link: IssueLink) -> str | None:
        """Return the task that can finish a blocker, or has finished it."""
        task = None if link.repository else self._facts.tasks.get(link.number)
        if task is None:
            return None
        wanted = self._facts.wanted.get(link.number)
        is_alive = (
            task.has_landed
            or task.status == "finished"
            or (task.status == "active" and link.number not in self._facts.unwanted)
            or (wanted is not None and will_have_task(wanted, task))
        )
        return task.link.task if is_alive else None

    def format_cycle(self, number: int) -> str:
        """Return the path on which an issue waits for itself, or ""."""
        cycle = find_shortest_cycle(
            number, lambda other: sorted(self._open_blockers.get(other, ()))
        )
        if not cycle:
            return ""
        path = " -> ".join(f"#{other}" for other in (*cycle, number))
        return sanitize_line(path, REASON_CHARS_MAX)
