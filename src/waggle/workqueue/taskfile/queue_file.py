"""Reads QUEUE.md together with its snapshot, and rewrites it around the user's own text."""

from __future__ import annotations

import contextlib
import re
import shlex
from collections.abc import Collection, Iterable, Mapping

from msgspec import Struct, structs

from waggle.base.errors import WaggleError
from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state import tasks
from waggle.core.state.duplicate_titles import (
    SIMILARITY_PERCENT_MIN,
    compute_jaccard_percent,
    extract_trigrams,
)
from waggle.core.state.tasks import Task
from waggle.workqueue.taskfile import header
from waggle.workqueue.taskfile.diff import ANY_BULLET_HINT, CHECKBOX_HINT, diff_against_snapshot
from waggle.workqueue.taskfile.document import (
    END_MARKER,
    REFUSED_SECTION,
    DocumentParts,
    ParsedDocument,
    parse_document,
    render_new_document,
    rewrite_document,
)
from waggle.workqueue.taskfile.formats.detect import is_markdown
from waggle.workqueue.taskfile.formats.model import UnimportedPart
from waggle.workqueue.taskfile.history import list_whole_titles
from waggle.workqueue.taskfile.import_keys import find_replacement_tasks
from waggle.workqueue.taskfile.line import LineError, QueueLine, parse_line
from waggle.workqueue.taskfile.markdown import normalize_markdown
from waggle.workqueue.taskfile.rows import (
    build_content_and_snapshot,
    build_task_row,
    get_task_number,
)
from waggle.workqueue.taskfile.snapshot import (
    QueueSnapshot,
    RenderedLine,
    load_snapshot,
    save_snapshot,
)
from waggle.workqueue.taskfile.titles import CONTINUATION_LINE

HEADER_HINT = (
    "edit this file, then run `waggle import FILE`: {}, a changed line "
    "edits it, and a deleted line removes it"
)
_BULLETS_MARKER = "a new `- "
"""The part of the header that shows that task lines have bullets."""


class QueueFile(Struct, frozen=True, kw_only=True):
    """A QUEUE.md as it was read."""

    path: str
    text: str
    key: str
    """Identifies the rendering that it started from."""
    snapshot: QueueSnapshot
    layout: ParsedDocument


def parse_queue_file(space: LocalSpace, path: str, text: str) -> QueueFile | None:
    """Parse a QUEUE.md that waggle rendered; return None for any other file.

    Raises `not_found` if it lists a task that this store does not know.
    """
    rendered = header.parse_rendered_file(text)
    if rendered is None or rendered.name != "queue":
        return None
    snapshot = load_snapshot(space.store_dir, space.name, rendered.digest)
    bullets = _BULLETS_MARKER in text if snapshot is None else snapshot.bullets
    titles: set[str] = set()
    if CONTINUATION_LINE.search(text):
        rows = snapshot.rows if snapshot else ()
        titles = list_whole_titles(space) | {row.line.title for row in rows}
    parsed = parse_document(text, bullets=bullets, titles=titles)
    if snapshot is None:
        snapshot = _reconstruct_snapshot(space, path, parsed, edited=rendered.is_edited)
    key = f"{rendered.digest} {rendered.state or snapshot.state}"
    return QueueFile(path=path, text=text, key=key, snapshot=snapshot, layout=parsed)


def render_queue_text(space: LocalSpace, path: str) -> str:
    """Return the up-to-date text of QUEUE.md; raise `would_lose` if it has unimported edits."""
    text = header.read_text_file(path)
    if text is None:
        return render_queue_and_save_snapshot(space, None, {}, ())
    rendered = header.parse_rendered_file(text)
    if rendered is None or not is_markdown(path, text):
        raise build_foreign_file_error(path)
    snapshot = load_snapshot(space.store_dir, space.name, rendered.digest)
    has_indented_notes = re.search(r"^[ \t]", text, re.MULTILINE)
    has_user_text = END_MARKER in text or f"## {REFUSED_SECTION}" in text or has_indented_notes
    is_only_generated = text.startswith(header.MARK) and not has_user_text
    if snapshot and is_only_generated and not rendered.is_edited:
        return render_queue_and_save_snapshot(space, None, {}, ())
    existing = parse_queue_file(space, path, text)
    if existing is None:
        raise build_foreign_file_error(path)
    changes = diff_against_snapshot(existing.snapshot, existing.layout)
    if rendered.is_edited and (
        changes.adds or changes.edits or changes.removals or changes.refused
    ):
        raise WaggleError(
            "would_lose",
            f"nothing was written, because {path} has been edited since waggle wrote it, and the "
            "edits would be lost",
            "To apply the edits to the tasks and bring the file up to date, run `waggle import "
            f"{shlex.quote(path)}`.",
        )
    return render_queue_and_save_snapshot(space, existing, changes.task_by_line, changes.refused)


def render_queue_and_save_snapshot(
    space: LocalSpace,
    existing: QueueFile | None,
    task_by_line: Mapping[int, str],
    refusals: Iterable[UnimportedPart],
) -> str:
    """Render the current queue around the user's text, and save its snapshot.

    `task_by_line` has the task of each recognized line, and `refusals` are the others.
    """
    refused = {(refusal.line, refusal.text): refusal.reason for refusal in refusals}
    entries = existing.layout.entries if existing else ()
    removed_ids = {item.id for item in tasks.list_removed_tasks(space.refresh_view())} & {
        *task_by_line.values()
    }
    replacements = find_replacement_tasks(space, removed_ids)
    task_by_line = {number: replacements.get(task, task) for number, task in task_by_line.items()}
    pinned = {
        task_by_line[item.number]
        for item in entries
        if item.number in task_by_line and not item.is_managed
    }
    lines_with_notes = {item.number for item in entries if item.item.stop > item.item.text_end}
    annotated = {
        task for number, task in task_by_line.items() if number in lines_with_notes
    } - pinned
    content, snapshot = build_content_and_snapshot(space, pinned, annotated)
    parts = (
        rewrite_document(existing.layout, content, task_by_line, refused)
        if existing
        else render_new_document(content)
    )
    admitted = sorted(
        (replica, head.id) for replica, head in space.view.get_accepted_heads().items()
    )
    snapshot = structs.replace(snapshot, state=header.compute_digest("state", repr(admitted)))
    has_notes = any(
        entry.is_plain
        and not (entry.is_under_notes or entry.is_placeholder or entry.number in task_by_line)
        and (entry.number, entry.item.text) not in refused
        for entry in entries
    )
    hint = HEADER_HINT.format(CHECKBOX_HINT if has_notes else ANY_BULLET_HINT)
    return _finish_rendering(space, parts, snapshot, hint)


def _finish_rendering(
    space: LocalSpace, parts: DocumentParts, snapshot: QueueSnapshot, hint: str
) -> str:
    text = header.add_header("queue", parts.after, hint, parts.before, snapshot.state)
    rendered = header.parse_rendered_file(text)
    assert rendered is not None  # noqa: S101 - the header was just added
    save_snapshot(space.store_dir, space.name, rendered.digest, snapshot)
    return text


def build_foreign_file_error(path: str) -> WaggleError:
    """Return the error for a file that waggle did not render and must not replace."""
    return WaggleError(
        "would_lose",
        f"nothing was written, because {path} was not generated by waggle, and its content would "
        "be lost",
        "To import its tasks and let waggle update the file from now on, run `waggle import "
        f"{shlex.quote(path)} --rewrite`. Otherwise, give `waggle render` another directory.",
    )


def _reconstruct_snapshot(
    space: LocalSpace, path: str, parsed: ParsedDocument, *, edited: bool
) -> QueueSnapshot:
    """Infer the snapshot of a file that another clone rendered and that arrived through git.

    Tasks are matched by number and title. New lines and ticked checkboxes are certainly edits.
    Missing lines are not, because what they were is unknown.
    """
    db = space.refresh_view()
    all_tasks = (*tasks.list_visible_tasks(db), *tasks.list_removed_tasks(db))
    tasks_by_seq = group_by(all_tasks, get_task_number)
    # Earlier versions render every task with its entry's seq.
    renumbered = (task for task in all_tasks if get_task_number(task) != str(task.seq))
    tasks_by_legacy_seq = group_by(renumbered, lambda task: str(task.seq))
    known_titles = {task.body.title for task in all_tasks}
    rows: dict[str, RenderedLine] = {}
    for entry in parsed.entries:
        try:
            line = _parse_rendered_line(entry.item.text, known_titles)
        except LineError:  # The comparison reports this.
            continue
        if not line.seq or entry.is_unmarked:
            continue
        seq, _, suffix = line.seq.partition("@")
        numbered = [
            task
            for task in (*tasks_by_seq.get(seq, ()), *tasks_by_legacy_seq.get(seq, ()))
            if task.by.startswith(suffix) or task.id.startswith(suffix)
        ]
        matches = _find_tasks_ever_titled(space, numbered, line.title, edited=edited)
        if len(matches) != 1:
            raise WaggleError(
                "not_found",
                f"nothing was changed, because line {entry.number} of {path} refers to a task "
                f"that this clone does not have: [seq:{line.seq}] {line.title}",
                "The file was probably written in another clone. To fetch that clone's tasks, "
                "run `waggle sync`, and then try again. To add all lines as new tasks instead, "
                "delete the line `<!-- waggle: queue ...` from the file.",
            )
        task, title, entry_id = matches[0]
        row = build_task_row(db, task)
        if edited:
            _require_matching_attributes(path, entry.number, line, row)
        state = line.state if task.state != "open" else "open"
        rendered_line = structs.replace(line, title=title, state=state, tests=())
        if edited:  # These never change, so a difference is an edit.
            rendered_line = structs.replace(
                rendered_line,
                agent="" if row.line.attempts > 1 and not row.line.lead else line.agent,
                wants_answer=row.line.wants_answer,
                attempts=row.line.attempts,
                lead=row.line.lead,
                check=(row.line.check and task.body.check) or "",
                schema=row.line.schema,
                wants_reasoning=row.line.wants_reasoning,
                vote_on=row.line.vote_on,
            )
        seen = {**row.seen, "title": (entry_id,)}  # The task may have a newer title.
        rows[line.seq] = structs.replace(row, line=rendered_line, seen=seen)
    numbers = {seq: same_seq[0].id for seq, same_seq in tasks_by_seq.items() if len(same_seq) == 1}
    numbers |= {seq: row.task for seq, row in rows.items()}
    return QueueSnapshot(rows=tuple(rows.values()), numbers=numbers, bullets=True, whole=False)


def _parse_rendered_line(text: str, known_titles: Collection[str]) -> QueueLine:
    """Parse `text`, in which versions up to 0.16.0 did not escape a title like `[Answer] a`."""
    with contextlib.suppress(LineError):  # It has tags that those versions did not read.
        line = parse_line(text, is_exact=True)
        if line.title in known_titles:
            return line
    return parse_line(text)


def _find_tasks_ever_titled(
    space: LocalSpace, numbered: Iterable[Task], title: str, *, edited: bool
) -> list[tuple[Task, str, str]]:
    """Return the tasks that ever had `title`, each with the entry that set it.

    In an `edited` file the title may have been reworded, so similar titles are the fallback.
    """
    title_histories = [
        (task, tasks.read_title_history(space.refresh_view(), task)) for task in numbered
    ]
    exact = [
        (task, old_title, entry)
        for task, titles in title_histories
        for old_title, entry in titles.items()
        if normalize_markdown(old_title) == normalize_markdown(title)
    ]
    if exact or not edited:
        return [match for match in exact if match[0].visible] or exact
    title_trigrams = extract_trigrams(title)
    scored = [
        (
            compute_jaccard_percent(title_trigrams, extract_trigrams(old_title)),
            task,
            old_title,
            entry,
        )
        for task, titles in title_histories
        for old_title, entry in titles.items()
    ]
    best = max((similarity for similarity, *_ in scored), default=0)
    return [
        (task, old_title, entry)
        for similarity, task, old_title, entry in scored
        if similarity == best >= SIMILARITY_PERCENT_MIN
    ]


def _require_matching_attributes(
    path: str, number: int, line: QueueLine, row: RenderedLine
) -> None:
    """Raise `invalid` if a line could be either edited or outdated."""
    for name in ("depends", "priority", "labels"):
        before, after = getattr(line, name), getattr(row.line, name)
        if name == "depends":
            before, after = (
                {re.sub("@.*", "", dependency) for dependency in dependencies}
                for dependencies in (before, after)
            )
        if before != after:
            raise WaggleError(
                "invalid",
                f"nothing was changed, because line {number} of {path} and its task differ in "
                f"`{name}`. This clone has no record of writing the file, so waggle cannot tell "
                "whether someone "
                "edited the line or the line is out of date",
                "If another clone wrote the file, import it there. Or make the change with `waggle "
                f"task edit {shorten_id(row.task)}`, and get a new file by running `waggle "
                "render` with another directory.",
            )
