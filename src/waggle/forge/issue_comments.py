"""Word the comments on an issue, and turn maintainers' replies into answers. This is pure."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from waggle.agents.records.agent_questions import (
    ANSWER_CHARS_MAX,
    QUESTION_CHARS_MAX,
    AgentQuestion,
    RunAnswer,
)
from waggle.base.actions import UserAction
from waggle.base.utils.markdown import escape_markdown
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.forge.actions import Action, AppendEntries
from waggle.forge.issue_facts import (
    IssueFacts,
    IssueTask,
    MaintainerComment,
    RefusalKind,
    TextRefusal,
    WantedIssue,
    format_subject,
)
from waggle.forge.issue_text import PROMPT_BYTES_MAX
from waggle.forge.pull_model import Notice
from waggle.forge.round import format_marker
from waggle.forge.untrusted_text import format_quote

FAILURE_CHARS_MAX = 1000
AWAITED_SHOWN_MAX = 20
_SITUATION_TEXTS = {
    "dismissed": (
        "its task {task} was dropped or removed by hand",
        "To bring it back, run `waggle task edit {task} --state open` in a clone that runs waggle.",
    ),
    "finished": (
        "its task was finished without a merged pull request",
        "Close the issue, or comment `/waggle` and what is missing to get a new attempt.",
    ),
    "overtaken": (
        "the merged change was made before the latest edit or `/waggle` comment",
        (
            "Reopen the issue to get a new attempt with its current text and comments. If someone "
            "without write access edited it, read it first, and remove and apply the label again."
        ),
    ),
    "unread": (
        "the agent has not seen the latest comments",
        "A discussion does not interrupt it. To pass the comments on, comment `/waggle`.",
    ),
}
"""Why no agent gets what a maintainer has written, and the remedy."""
_STOPPED_SITUATIONS = frozenset({"finished", "overtaken"})
"""Those in which a request stays unmet, although nobody has decided that."""
_REFUSAL_TEXTS: dict[RefusalKind, tuple[str, str]] = {
    "unapproved": (
        "nobody with write access has approved it",
        (
            "A maintainer can approve it: read it and apply the label {label}, after removing the "
            "label if it is already there."
        ),
    ),
    "edited": (
        "it was edited after it was labelled",
        (
            "A maintainer can approve the current text: read it, remove the label {label} and "
            "apply it again."
        ),
    ),
    "maybe_edited": (
        "the forge does not show whether it was edited after it was labelled",
        (
            "A maintainer can approve the description: read it, and post a comment that consists "
            'of a copy of it and nothing else, for example with "Quote Reply".'
        ),
    ),
    "too_long": (
        f"it is longer than {PROMPT_BYTES_MAX:,} bytes",
        (
            "Shorten it or split it into several issues. Long logs and data can go into the "
            "repository."
        ),
    ),
    "secret": (
        "{place} appears to contain a secret",
        (
            "Remove it. If it is a real secret, revoke it too, because the forge keeps earlier "
            "versions of the text."
        ),
    ),
}
"""The reason and the remedy for each kind of refusal."""


def list_notices(facts: IssueFacts, wanted: WantedIssue, cycle: str) -> Iterator[Notice]:
    """Yield what people must know about an issue whose task needs no update.

    `cycle` describes how the issue waits for itself, if it does.
    """
    task = facts.tasks.get(wanted.issue.number)
    # With this at the end of its key, a notice is repeated for each command that it answers.
    commands = [f":{remark.id}" for remark in wanted.conversation.unread if remark.is_command]
    asked = "".join(commands[-1:])
    if isinstance(wanted.text, TextRefusal):
        yield _describe_refusal(wanted, wanted.text, task, facts.label, asked)
    elif task is not None and (situation := _find_situation(wanted, task)):
        reason, remedy = (
            text.format(task=shorten_id(task.link.task)) for text in _SITUATION_TEXTS[situation]
        )
        key = f"{situation}:{task.link.task}:{task.edited_at}{asked}"
        remedies = _list_remedies(remedy) if situation in _STOPPED_SITUATIONS else ()
        yield Notice(key, reason, f"{reason[0].upper()}{reason[1:]}. {remedy}", remedies)
    if task is None or task.status != "active":
        return
    for question in task.questions:
        # The forge shows this reference in the pull request, where the reviewer is waiting.
        about = f" about {task.open_pull}" if task.open_pull else ""
        yield Notice(
            _format_question_key(question),
            "the agent needs input",
            f"The agent that works on this issue needs input{about}:\n\n"
            f"{format_quote(question.text, QUESTION_CHARS_MAX)}\n\n"
            "The next comment here from someone with write access is passed on as the reply.",
        )
        yield from map(_describe_unusable, _list_replies(wanted, question)[-1:])
    yield from (_describe_unusable(item) for item in wanted.conversation.omitted if item.is_command)
    scheduled = task.scheduled
    if scheduled.state == "failed":
        details = f"The hook's output:\n\n{task.hook_quote}\n\n" if task.hook_quote else ""
        yield Notice(
            f"failed:{task.link.task}:{task.edited_at}",
            "the task failed",
            "waggle has stopped working on this issue, because the task failed:\n\n"
            f"{format_quote(scheduled.reason or 'no reason given', FAILURE_CHARS_MAX)}\n\n"
            f"{details}A maintainer can start it again by editing the description, or by "
            "commenting `/waggle`.",
        )
    elif scheduled.state == "waiting" and (task.link.hold or scheduled.waits_for):
        yield _describe_waiting(facts, wanted, task, cycle)


def _list_remedies(remedy: str) -> tuple[UserAction, ...]:
    """Return the Markdown sentence `remedy` as an instruction in plain text."""
    return (UserAction(label=remedy.replace("`", "").rstrip(".")),)


def _find_situation(wanted: WantedIssue, task: IssueTask) -> str:
    """Return the key in `_SITUATION_TEXTS` that applies, or ""."""
    if task.status == "dismissed":
        return "dismissed"
    if not wanted.issue.is_open:
        return "overtaken"
    if task.status == "finished" and not (task.open_pull or task.is_merged):
        return "finished"
    is_unread = task.status == "active" and wanted.conversation.news and not task.questions
    return "unread" if is_unread else ""


def _describe_refusal(
    wanted: WantedIssue, refusal: TextRefusal, task: IssueTask | None, label: str, asked: str
) -> Notice:
    reason, remedy = (
        text.format(place=refusal.place, label=f'"{escape_markdown(label)}"')
        for text in _REFUSAL_TEXTS[refusal.kind]
    )
    text = f"waggle has not taken the current text of this issue, because {reason}."
    if task is not None and task.status == "active":
        text += " Agents keep the text that was approved earlier."
    # The key leaves out the current text, so that further edits cause no further comments.
    key = f"{refusal.kind}:{wanted.approval}:{task.link.text_hash if task else ''}"
    if refusal.kind in {"unapproved", "edited"}:
        key = f"approval:{wanted.approval}"
    summary = f"its current text was not taken, because {reason}"
    plain_remedy = _REFUSAL_TEXTS[refusal.kind][1].format(label=f'"{label}"')
    return Notice(key + asked, summary, f"{text}\n\n{remedy}", _list_remedies(plain_remedy))


def _describe_waiting(
    facts: IssueFacts, wanted: WantedIssue, task: IssueTask, cycle: str
) -> Notice:
    issues = {other.link.task: f"#{number}" for number, other in facts.tasks.items()}
    awaited = [issues.get(other, f"task {shorten_id(other)}") for other in task.scheduled.waits_for]
    working = f"waits for the work on {format_truncated_list(awaited, AWAITED_SHOWN_MAX)}"
    reasons = (working if awaited else "", task.link.hold)
    reason = cycle or f"it {' and '.join(filter(None, reasons))}"
    # Closed blockers stay in the key, so that no comment follows each one that is finished. The
    # task is not in it, because a killed device may have added a second one for the issue.
    blockers = sorted(f"{link.repository}#{link.number}" for link in wanted.links)
    remedies: tuple[UserAction, ...] = ()
    if cycle:
        remedies = (UserAction(label="Remove one of these blockers on the forge"),)
    elif task.link.hold:  # no agent works on those blockers
        remedies = (UserAction(label="Close what blocks the issue, or remove it as a blocker"),)
    return Notice(
        f"waiting:{task.link.generation}:{bool(cycle)}:{','.join(blockers)}",
        reason,
        f"waggle cannot offer a change for this issue yet, because {escape_markdown(reason)}. "
        "After that, it continues by itself.",
        remedies,
        task.link.task,
    )


def _describe_unusable(remark: MaintainerComment) -> Notice:
    problem = "appears to contain a secret" if remark.has_secret else "is too long"
    return Notice(
        f"reply:{remark.id}",
        f"a comment {problem}",
        f"waggle has not passed the comment by {escape_markdown(remark.author)} on, because it "
        f"{problem}. Please write it again. An answer can have {ANSWER_CHARS_MAX:,} characters, "
        f"and an issue with its comments {PROMPT_BYTES_MAX:,} bytes.",
    )


def _format_question_key(question: AgentQuestion) -> str:
    return f"question:{question.id}"


def _list_replies(wanted: WantedIssue, question: AgentQuestion) -> list[MaintainerComment]:
    asked_at = wanted.conversation.markers.get(format_marker(_format_question_key(question)), inf)
    return [remark for remark in wanted.conversation.remarks if remark.position > asked_at]


def plan_answers(wanted: WantedIssue, task: IssueTask) -> Iterator[Action]:
    """Yield the first usable reply to each question of `task` as its answer."""
    for question in task.questions:
        for reply in _list_replies(wanted, question):
            if not reply.has_secret and len(reply.text) <= ANSWER_CHARS_MAX:
                yield AppendEntries(
                    subject=format_subject(wanted.issue.number),
                    summary="pass the reply on to the agent",
                    bodies=(RunAnswer(question=question.id, text=reply.text),),
                )
                break
