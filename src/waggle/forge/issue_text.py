"""Decide whether an issue's text may reach an agent, and build the task's prompt from it."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from hashlib import blake2b

from waggle.base.utils.text import format_count, remove_invisible, sanitize_line
from waggle.core.winners.text_versions import hash_text
from waggle.forge.issue_facts import (
    ApprovedText,
    IssueDiscussion,
    IssueTask,
    MaintainerComment,
    TextRefusal,
)
from waggle.forge.model import Issue, LabelEvent
from waggle.forge.untrusted_text import clean_text
from waggle.workqueue.records.forge import TaskIssueLink

PROMPT_BYTES_MAX = 28_000
"""The size of an issue's text and comments. It fits one log entry even if JSON doubles it."""
ISSUE_TITLE_CHARS_MAX = 256
_NOTICE_BYTES = 100
"""The room that is kept for the line about omitted comments."""
_FOLLOW_UP = (
    "[waggle has finished this issue before, but a person asks for more. The earlier change may "
    "have been reverted. Do what is still missing, and mind the latest comments.]"
)


def clean_title(issue: Issue) -> str:
    """Return the issue's title on one line, or a placeholder if none of it is visible."""
    title = " ".join(remove_invisible(issue.title).split())  # a title is not Markdown
    return sanitize_line(title, ISSUE_TITLE_CHARS_MAX) or f"Issue {issue.number}"


def compute_text_hash(issue: Issue) -> str:
    """Return the hash of the visible text, so that an edit to hidden text changes nothing."""
    text = f"{clean_title(issue)}\n{clean_text(issue.body)}"
    return blake2b(text.encode(), digest_size=32).hexdigest()


def find_missing_approval(
    issue: Issue, event: LabelEvent | None, link: TaskIssueLink | None, writers: Collection[str]
) -> TextRefusal | None:
    """Return why no person with write access vouches for the issue's current text, or None.

    `event` is the latest labelling, `link` belongs to the issue's task, and `writers` are those of
    the people involved who have write access.
    """
    if event is not None and event.actor not in writers:
        return TextRefusal("unapproved")
    if link is not None and link.text_hash == compute_text_hash(issue):
        return None
    if event is not None and event.editors:
        return None if all(editor in writers for editor in event.editors) else TextRefusal("edited")
    if issue.author in writers:
        return None
    return TextRefusal("unapproved") if event is None else _find_edit_after_label(event, link)


def _find_edit_after_label(event: LabelEvent, link: TaskIssueLink | None) -> TextRefusal | None:
    if event.edited_since == "unknown":
        return TextRefusal("maybe_edited")
    # Whatever the forge's history says, a label that has approved one text never approves another.
    if event.edited_since == "yes" or (link is not None and link.approval == event.id):
        return TextRefusal("edited")
    return None


def is_copy_of_body(remark: MaintainerComment, issue: Issue) -> bool:
    """Return whether a maintainer's comment is the issue's body and nothing else, quoted or not."""
    body = _list_visible_lines(clean_text(issue.body))
    unquoted = re.sub(r"(?m)^> ?", "", remark.text)
    return body in (_list_visible_lines(remark.text), _list_visible_lines(unquoted))


def is_body_vouched_for(issue: Issue, remarks: Sequence[MaintainerComment]) -> bool:
    """Return whether the issue's body is empty, or a maintainer has posted a copy of it."""
    return not clean_text(issue.body) or any(is_copy_of_body(remark, issue) for remark in remarks)


def _list_visible_lines(text: str) -> list[str]:
    return [line.rstrip() for line in text.strip().split("\n") if line.strip()]


def build_task_text(
    issue: Issue, remarks: Sequence[MaintainerComment], generation: int
) -> ApprovedText | TextRefusal:
    """Return the title and the prompt, which includes as many of the latest `remarks` as fit."""
    title = clean_title(issue)
    prompt = f"{title}\n\n{clean_text(issue.body)}".rstrip()
    prompt += f"\n\n{_FOLLOW_UP}" if generation else ""
    free_bytes = PROMPT_BYTES_MAX - len(prompt.encode())
    if free_bytes < 0:
        return TextRefusal("too_long")
    remarks = [remark for remark in remarks if not is_copy_of_body(remark, issue)]
    sections: list[str] = []
    for remark in reversed(remarks):
        section = f"\n\n{_format_remark(remark)}"
        if not remark.has_secret and len(section.encode()) <= free_bytes - _NOTICE_BYTES:
            sections.insert(0, section)
            free_bytes -= len(section.encode())
    if omitted := len(remarks) - len(sections):
        count = format_count(omitted, "comment")
        sections.append(f"\n\n[waggle left out {count}: too long, or with a suspected secret.]")
    return ApprovedText(
        title=title, prompt=prompt + "".join(sections), text_hash=compute_text_hash(issue)
    )


def _format_remark(remark: MaintainerComment) -> str:
    return f"Comment by {sanitize_line(remark.author)}, a maintainer:\n{remark.text}"


def list_missing_remarks(
    remarks: Sequence[MaintainerComment], prompt: str
) -> tuple[MaintainerComment, ...]:
    """Return the `remarks` that `prompt` lacks. One that was repeated must be there as often."""
    sections = [f"{_format_remark(remark)}\n\n" for remark in remarks]
    return tuple(
        remark
        for index, (remark, section) in enumerate(zip(remarks, sections, strict=True))
        if sections[:index].count(section) >= f"{prompt}\n\n".count(section)
    )


def asks_for_more(issue: Issue, task: IssueTask, conversation: IssueDiscussion) -> bool:
    """Return whether `issue` has an edit that matters or a command, and `task` lacks that."""
    read = [remark for remark in conversation.remarks if remark not in conversation.unread]
    text = build_task_text(
        issue, [item for item in read if item.text not in task.answers], task.link.generation
    )
    is_same = isinstance(text, ApprovedText) and hash_text(text.prompt, "") == hash_text(
        task.prompt, ""
    )
    is_edited = not is_same and compute_text_hash(issue) != task.link.text_hash
    return is_edited or any(remark.is_command for remark in conversation.news)
