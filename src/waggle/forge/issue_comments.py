"""Plan the comments on an issue, and turn maintainers' replies into answers. This is pure."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.forge.actions import Action, AppendEntries, PostComment
from waggle.forge.issue_facts import (
    IssueTask,
    RefusalKind,
    TextRefusal,
    WantedIssue,
    format_subject,
)
from waggle.forge.issue_text import PROMPT_BYTES_MAX
from waggle.forge.round import format_marker
from waggle.forge.untrusted_text import format_quote
from waggle.state.agent_questions import (
    ANSWER_CHARS_MAX,
    QUESTION_CHARS_MAX,
    AgentQuestion,
    RunAnswer,
)
from waggle.utils.markdown import escape_markdown

FAILURE_CHARS_MAX = 1000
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


def describe_refusal(refusal: TextRefusal) -> str:
    """Return the reason for `refusal` as a clause."""
    return _REFUSAL_TEXTS[refusal.kind][0].format(place=refusal.place)


def plan_conversation(wanted: WantedIssue, task: IssueTask | None, label: str) -> Iterator[Action]:
    """Yield the comments that the issue lacks, and the answers that its comments contain."""
    if isinstance(wanted.text, TextRefusal):
        yield from _plan_refusal(wanted, wanted.text, task, label)
    elif wanted.text is not None:
        return  # new text answers the questions, and gives a failed task new attempts
    if task is None or task.status != "active":
        return
    for question in task.questions:
        yield from _plan_question(wanted, task, question)
    if task.failure:
        details = f"The hook's output:\n\n{task.hook_quote}\n\n" if task.hook_quote else ""
        text = (
            "waggle has stopped working on this issue, because the task failed:\n\n"
            f"{format_quote(task.failure, FAILURE_CHARS_MAX)}\n\n"
            f"{details}A maintainer can start it again by editing the description."
        )
        key = f"failed:{task.link.task}:{task.edited_at}"
        yield from _plan_comment(wanted, key, text, "report that the task failed")


def _plan_comment(wanted: WantedIssue, key: str, text: str, summary: str) -> Iterator[Action]:
    if format_marker(key) not in wanted.conversation.markers:
        subject = format_subject(wanted.issue.number)
        yield PostComment(subject=subject, item=wanted.issue, key=key, text=text, summary=summary)


def _plan_refusal(
    wanted: WantedIssue, refusal: TextRefusal, task: IssueTask | None, label: str
) -> Iterator[Action]:
    reason = describe_refusal(refusal)
    remedy = _REFUSAL_TEXTS[refusal.kind][1].format(label=f'"{escape_markdown(label)}"')
    text = f"waggle has not taken the current text of this issue, because {reason}."
    if task is not None and task.status == "active":
        text += " Agents keep the text that was approved earlier."
    # The key leaves out the current text, so that further edits cause no further comments.
    key = f"{refusal.kind}:{wanted.approval}:{task.link.text_hash if task else ''}"
    if refusal.kind in {"unapproved", "edited"}:
        key = f"approval:{wanted.approval}"
    summary = "ask a maintainer to approve the text"
    if refusal.kind in {"too_long", "secret"}:
        summary = f"report that {reason}"
    yield from _plan_comment(wanted, key, f"{text}\n\n{remedy}", summary)


def _plan_question(
    wanted: WantedIssue, task: IssueTask, question: AgentQuestion
) -> Iterator[Action]:
    key = f"question:{question.id}"
    asked_at = wanted.conversation.markers.get(format_marker(key))
    if asked_at is None:
        # The forge shows this reference in the pull request, where the reviewer is waiting.
        about = f" about {task.revised_pull}" if task.revised_pull else ""
        text = (
            f"The agent that works on this issue has a question{about}:\n\n"
            f"{format_quote(question.text, QUESTION_CHARS_MAX)}\n\n"
            "The next comment here from someone with write access is passed on as the answer."
        )
        yield from _plan_comment(wanted, key, text, "post the agent's question")
        return
    replies = [remark for remark in wanted.conversation.remarks if remark.position > asked_at]
    for reply in replies:
        if not reply.has_secret and len(reply.text) <= ANSWER_CHARS_MAX:
            yield AppendEntries(
                subject=format_subject(wanted.issue.number),
                summary="pass the reply on to the agent",
                bodies=(RunAnswer(question=question.id, text=reply.text),),
            )
            return
    if replies:
        problem = (
            "appears to contain a secret"
            if replies[-1].has_secret
            else f"is longer than {ANSWER_CHARS_MAX:,} characters"
        )
        text = f"waggle has not passed the reply on, because it {problem}. Please reply again."
        summary = f"report that the reply {problem}"
        yield from _plan_comment(wanted, f"reply:{replies[-1].id}", text, summary)
