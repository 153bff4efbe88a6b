"""Word the comments on an issue, and turn maintainers' replies into answers. This is pure."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from msgspec import Struct

from waggle.agents.records.agent_questions import (
    ANSWER_CHARS_MAX,
    QUESTION_CHARS_MAX,
    AgentQuestion,
    RunAnswer,
)
from waggle.base.actions import Reason, UserAction, format_reason
from waggle.base.utils.markdown import escape_markdown
from waggle.base.utils.text import format_truncated_list, join_sentences, shorten_id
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


class _Wording(Struct, frozen=True, kw_only=True):
    """The texts about one situation. `summary` is as in `Notice`, and the others are sentences."""

    summary: str
    cause: str
    remedy: str


_SITUATION_TEXTS = {
    "dismissed": _Wording(
        summary="its task {task} was dropped or removed by hand",
        cause="No agent works on this issue, because a person dropped or removed its task {task}.",
        remedy=(
            "To bring the task back, run `waggle task edit {task} --state open` in a clone that "
            "runs waggle."
        ),
    ),
    "finished": _Wording(
        summary="its task was finished without a merged pull request",
        cause=(
            "This issue is still open, but no agent works on it any more, because its task was "
            "finished without a merged pull request."
        ),
        remedy=(
            "If nothing is missing, close the issue. Otherwise, to get a new attempt, write a "
            "comment on it with `/waggle` and what is missing."
        ),
    ),
    "overtaken": _Wording(
        summary="the merged change was made before the latest edit or `/waggle` comment",
        cause=(
            "This issue is closed, but its latest request may not be met, because the merged "
            "change was made before the latest edit or `/waggle` comment."
        ),
        remedy=(
            "To get a new attempt with the current text and comments, reopen the issue. If "
            "someone without write access edited it, read it first, and then remove waggle's "
            "label and apply it again."
        ),
    ),
    "unread": _Wording(
        summary="the agent has not seen the latest comments",
        cause=(
            "The agent has not seen the latest comments on this issue, because ordinary comments "
            "do not interrupt its work."
        ),
        remedy="To pass them on to the agent, write `/waggle` in a new comment.",
    ),
}
"""Why no agent gets what a maintainer has written, and the remedy."""
_STOPPED_SITUATIONS = frozenset({"finished", "overtaken"})
"""Those in which a request stays unmet, although nobody has decided that."""
_REFUSAL_TEXTS: dict[RefusalKind, _Wording] = {
    "unapproved": _Wording(
        summary="nobody with write access has approved its text",
        cause=(
            "waggle does not give the current text of this issue to an agent, because nobody with "
            "write access has approved it."
        ),
        remedy=(
            "If you have write access, read the issue, and approve it by applying the label "
            "{label}. If the label is already there, remove it first."
        ),
    ),
    "edited": _Wording(
        summary="its text was edited after it was labelled",
        cause=(
            "waggle does not give the current text of this issue to an agent, because it was "
            "edited after it was labelled, so nobody has approved the edit."
        ),
        remedy=(
            "If you have write access, read the current text, and approve it by removing the "
            "label {label} and applying it again."
        ),
    ),
    "maybe_edited": _Wording(
        summary="its text may have been edited after it was labelled",
        cause=(
            "waggle does not give the current text of this issue to an agent, because it cannot "
            "tell whether the text was edited after a maintainer approved it with the label."
        ),
        remedy=(
            "If you have write access, read the description, and approve it by posting a comment "
            "that consists of a copy of it and nothing else, for example with “Quote Reply”."
        ),
    ),
    "too_long": _Wording(
        summary="its text is too long",
        cause=(
            "waggle does not give the current text of this issue to an agent, because it is "
            f"longer than {PROMPT_BYTES_MAX:,} bytes."
        ),
        remedy=(
            "Shorten the issue or split it into several issues. Long logs and data can go into "
            "the repository."
        ),
    ),
    "secret": _Wording(
        summary="its text appears to contain a secret",
        cause=(
            "waggle does not give the current text of this issue to an agent, because {place} "
            "appears to contain a secret."
        ),
        remedy=(
            "Remove the secret from the issue. If it is real, revoke it too, because the site "
            "keeps earlier versions of the text."
        ),
    ),
}
"""The texts for each kind of refusal."""


def list_notices(facts: IssueFacts, wanted: WantedIssue, cycle: str) -> Iterator[Notice]:
    """Yield what people must know about an issue whose task needs no update.

    `cycle` is the path on which the issue waits for itself, if it does.
    """
    task = facts.tasks.get(wanted.issue.number)
    # With this at the end of its key, a notice is repeated for each command that it answers.
    commands = [f":{remark.id}" for remark in wanted.conversation.unread if remark.is_command]
    asked = "".join(commands[-1:])
    if isinstance(wanted.text, TextRefusal):
        yield _describe_refusal(wanted, wanted.text, task, facts.label, asked)
    elif task is not None and (situation := _find_situation(wanted, task)):
        yield _describe_situation(situation, task, asked)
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
            "To answer, write a comment here. The agent gets the next comment from someone with "
            "write access as the reply, and then continues.",
            cause=(
                "The agent needs input, and waits for an answer. To give it, reply to the agent's "
                "question in a comment on the issue."
            ),
        )
        yield from map(_describe_unusable, _list_replies(wanted, question)[-1:])
    yield from (_describe_unusable(item) for item in wanted.conversation.omitted if item.is_command)
    scheduled = task.scheduled
    if scheduled.state == "failed":
        # The whole reason quotes the output of the agent or the setup, and an issue can be public.
        summary = scheduled.failure_clause or "no reason given"
        details = f"The hook's output:\n\n{task.hook_quote}\n\n" if task.hook_quote else ""
        yield Notice(
            f"failed:{task.link.task}:{task.edited_at}",
            "the task failed",
            "waggle has stopped working on this issue, because the task failed:\n\n"
            f"{format_quote(summary, FAILURE_CHARS_MAX)}\n\n"
            f"{details}A maintainer can start it again by editing the description, or by "
            "commenting `/waggle`.",
            cause=(
                "waggle has stopped working on this issue, because the task failed. To start it "
                "again, edit the issue's description, or write `/waggle` in a comment."
            ),
        )
    elif scheduled.state == "waiting" and (task.link.hold or scheduled.waits_for):
        yield _describe_waiting(facts, wanted, task, cycle)


def _describe_situation(situation: str, task: IssueTask, asked: str) -> Notice:
    wording, name = _SITUATION_TEXTS[situation], shorten_id(task.link.task)
    key = f"{situation}:{task.link.task}:{task.edited_at}{asked}"
    summary = wording.summary.format(task=name)
    text = join_sentences(wording.cause, wording.remedy).format(task=name)
    if situation in _STOPPED_SITUATIONS:
        return Notice(key, summary, text, (UserAction(label=wording.remedy),), cause=wording.cause)
    return Notice(key, summary, text, cause=text)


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
    wording = _REFUSAL_TEXTS[refusal.kind]
    cause = wording.cause.format(place=refusal.place)
    if task is not None and task.status == "active":
        cause += " Agents keep the text that was approved earlier."
    # The key leaves out the current text, so that further edits cause no further comments.
    key = f"{refusal.kind}:{wanted.approval}:{task.link.text_hash if task else ''}"
    if refusal.kind in {"unapproved", "edited"}:
        key = f"approval:{wanted.approval}"
    advice = wording.remedy.format(label=f'"{escape_markdown(label)}"')
    remedy = UserAction(label=wording.remedy.format(label=f'"{label}"'))
    return Notice(key + asked, wording.summary, f"{cause}\n\n{advice}", (remedy,), cause=cause)


def _describe_waiting(
    facts: IssueFacts, wanted: WantedIssue, task: IssueTask, cycle: str
) -> Notice:
    issues = {other.link.task: f"#{number}" for number, other in facts.tasks.items()}
    awaited = [issues.get(other, f"task {shorten_id(other)}") for other in task.scheduled.waits_for]
    sentences = ["waggle cannot offer a change for this issue yet."]
    remedies: tuple[UserAction, ...] = ()
    if cycle:
        sentences.append(
            f"Its blockers form a cycle, in which each issue waits for the next: {cycle}."
        )
        remedies = (UserAction(label="Remove one of these “blocked by” or sub-issue links"),)
    else:
        if awaited:
            names = format_truncated_list(awaited, AWAITED_SHOWN_MAX)
            sentences.append(f"It waits for the work on {names}.")
        if task.link.hold:  # no agent works on those blockers
            sentences.append(f"It {task.link.hold}.")
            remedies = (UserAction(label="Close what blocks the issue, or remove it as a blocker"),)
    sentences.append("Once nothing blocks the issue, waggle continues by itself.")
    cause = join_sentences(*sentences)
    # Closed blockers stay in the key, so that no comment follows each one that is finished. The
    # task is not in it, because a killed device may have added a second one for the issue.
    blockers = sorted(f"{link.repository}#{link.number}" for link in wanted.links)
    return Notice(
        f"waiting:{task.link.generation}:{bool(cycle)}:{','.join(blockers)}",
        "its blockers form a cycle" if cycle else "it waits for other work",
        escape_markdown(format_reason(Reason(cause, remedies))),
        remedies,
        task.link.task,
        cause=cause,
    )


def _describe_unusable(remark: MaintainerComment) -> Notice:
    if remark.has_secret:
        problem = "appears to contain a secret"
        advice = "Please write it again without the secret. If the secret is real, revoke it too."
    else:
        problem = "is too long"
        advice = (
            f"Please write a shorter one. An answer can have {ANSWER_CHARS_MAX:,} characters, and "
            f"an issue with its comments {PROMPT_BYTES_MAX:,} bytes."
        )
    return Notice(
        f"reply:{remark.id}",
        f"a comment {problem}",
        f"waggle has not passed the comment by {escape_markdown(remark.author)} on to the agent, "
        f"because it {problem}. {advice}",
        cause=f"waggle has not passed a comment on to the agent, because it {problem}. {advice}",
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
