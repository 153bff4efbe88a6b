"""Matches the items of a file with the tasks that earlier imports created. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Iterable, Sequence
from hashlib import blake2b

from waggle.base.utils.text import ELLIPSIS
from waggle.core.state.duplicate_titles import (
    compute_jaccard_percent,
    extract_trigrams,
)
from waggle.core.state.prompts import NOTES_SEPARATOR
from waggle.core.state.task_entries import TITLE_CHARS_MAX
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, SourceTask
from waggle.workqueue.taskfile.history import ImportedTask
from waggle.workqueue.taskfile.line import extract_title_words
from waggle.workqueue.taskfile.term_tags import get_fixed_terms, is_same_check

REWORDED_PERCENT_MIN = 30
"""The similarity that a title needs where editing a task is as good as replacing it."""
CERTAIN_PERCENT_MIN = 75
"""The similarity that a title needs where a wrong match would keep new work from being done."""
NEIGHBORS_MAX = 20
"""How many unmatched tasks on either side a reworded item is compared with."""


def digest_text(text: str) -> str:
    return blake2b(text.encode(errors="surrogatepass"), digest_size=16).hexdigest()


def digest_item(item: SourceTask) -> str:
    """Return the name of an item in idempotency keys."""
    return digest_text(item.id or item.title)


def shorten_title(title: str) -> str:
    """Return `title` on one line that fits in a task."""
    title = " ".join(title.split()) if "\n" in title else title
    return title if len(title) <= TITLE_CHARS_MAX else title[: TITLE_CHARS_MAX - 1] + ELLIPSIS


def match_items(
    task_list: ParsedTaskList, records: Sequence[ImportedTask]
) -> dict[int, ImportedTask]:
    """Return the earlier task of each item that has one, by the item's index.

    A tracker's ids are permanent. Plans get renumbered and lists have no ids, so there the title
    counts most.
    """
    matcher = _Matcher(task_list.tasks, [r for r in records if _can_match(task_list, r)])
    if task_list.is_export:
        matcher.match_by_key(lambda item, *_: item)
        return matcher.matches
    matcher.match_by_key(lambda item, title, notes: (item, title, notes))
    matcher.match_by_key(lambda item, title, _notes: (item, title))
    matcher.match_by_key(lambda _item, title, _notes: title)
    # Versions up to 0.16.0 left a near miss of a tag in the title. Now it is read or corrected.
    matcher.match_by_key(lambda item, title, _notes: (item, extract_title_words(title)))
    matcher.match_by_key(
        lambda _item, title, _notes: extract_title_words(title),
        lambda item, record: item.is_unparsed or has_tag_in_title(record),
    )
    is_same_list = bool(matcher.matches) or task_list.format != "markdown"
    matcher.match_by_key(
        lambda item, *_: item,
        lambda item, record: (
            (is_same_list and not record.is_retired and _is_safe_to_reword(item, record))
            or _compare_titles(item.title, record.values.title) >= CERTAIN_PERCENT_MIN
        ),
    )
    matcher.match_reworded(is_same_list=is_same_list)
    return matcher.matches


def find_resembling_withdrawn(
    item: SourceTask, unmatched: Iterable[ImportedTask]
) -> ImportedTask | None:
    """Return a dropped or removed task among `unmatched` that the new `item` may only reword."""
    for record in unmatched:
        is_withdrawn = not record.task.visible or record.task.state == "dropped"
        if is_withdrawn and not record.is_retired:
            is_similar = _compare_titles(item.title, record.values.title) >= REWORDED_PERCENT_MIN
            if is_similar or record.item == digest_item(item):
                return record
    return None


def has_tag_in_title(record: ImportedTask) -> bool:
    """Return whether `record` was imported with something like a tag in its title."""
    return extract_title_words(record.values.title).split() != record.values.title.split()


def has_same_fixed_tags(item: SourceTask, record: ImportedTask) -> bool:
    """Return whether `item` asks for the same kind of result as its task, on the same terms."""
    body = record.task.body
    tagged = get_fixed_terms(item)
    # A line need not follow an edit of its task's terms.
    stored = [get_fixed_terms(version) for version in (body, record.added_body or body)]
    return tagged in stored and is_same_check(item.check, body.check or "")


def _can_match(task_list: ParsedTaskList, record: ImportedTask) -> bool:
    """Return False if an item that left the file and came back is a new task."""
    is_chore_done = task_list.format == "markdown" and record.task.state != "open"
    return not record.is_retired or (record.task.visible and not is_chore_done)


def _is_safe_to_reword(item: SourceTask, record: ImportedTask) -> bool:
    is_untouched = record.task.visible and record.task.state == "open" and not record.has_candidates
    return is_untouched or (item.status == "done" and record.task.state == "done")


def _compare_titles(first: str, second: str) -> int:
    return compute_jaccard_percent(extract_trigrams(shorten_title(first)), extract_trigrams(second))


class _Matcher:
    def __init__(self, items: Sequence[SourceTask], records: Sequence[ImportedTask]) -> None:
        self.items = dict(enumerate(items))
        """The items that are still unmatched."""
        self.records = {record.task.id: record for record in records}
        self.matches: dict[int, ImportedTask] = {}

    def _record_match(self, index: int, record: ImportedTask) -> None:
        self.matches[index] = self.records.pop(record.task.id)
        del self.items[index]

    def match_by_key(
        self,
        build_key: Callable[[str, str, str], Hashable],
        accepts: Callable[[SourceTask, ImportedTask], bool] = lambda _item, _record: True,
    ) -> None:
        """Pair items and tasks with equal `build_key(item digest, title, notes)`, in order."""
        queues: dict[Hashable, deque[ImportedTask]] = {}
        for record in sorted(self.records.values(), key=lambda record: record.is_retired):
            notes = record.values.prompt.partition(NOTES_SEPARATOR)[2]
            key = build_key(record.item, record.values.title, notes)
            queues.setdefault(key, deque()).append(record)
        for index, item in list(self.items.items()) if queues else ():
            queue = queues.get(
                build_key(digest_item(item), shorten_title(item.title), item.details)
            )
            if queue and accepts(item, queue[0]):
                self._record_match(index, queue.popleft())

    def match_reworded(self, *, is_same_list: bool) -> None:
        """Pair the remaining items with nearby tasks that have similar titles, best first."""
        records = [record for record in self.records.values() if not record.is_retired]
        trigrams = [extract_trigrams(record.values.title) for record in records if self.items]
        pairs = []
        for position, (index, item) in enumerate(self.items.items() if records else ()):
            # Earlier versions joined an item's description to its title.
            joined = " ".join([item.title, *item.details.partition("\n\n")[0].split()])
            forms = [extract_trigrams(shorten_title(title)) for title in {item.title, joined}]
            center = position * len(records) // len(self.items)
            stop = min(len(records), center + NEIGHBORS_MAX + 1)
            for other in range(max(0, center - NEIGHBORS_MAX), stop):
                is_safe = is_same_list and _is_safe_to_reword(item, records[other])
                percent = max(compute_jaccard_percent(form, trigrams[other]) for form in forms)
                if percent >= (REWORDED_PERCENT_MIN if is_safe else CERTAIN_PERCENT_MIN):
                    pairs.append((-percent, index, other))
        for _, index, other in sorted(pairs):
            if index in self.items and records[other].task.id in self.records:
                self._record_match(index, records[other])


def find_moved_list(
    task_list: ParsedTaskList, sources: Iterable[Sequence[ImportedTask]]
) -> Sequence[ImportedTask]:
    """Return the tasks of the earlier import that this file is a copy or a new version of.

    That is a list with the same titles, or an unfinished one with mostly the same titles.
    """
    titles = {extract_title_words(shorten_title(item.title)) for item in task_list.tasks}
    best: Sequence[ImportedTask] = ()
    best_count = 0
    for records in sources:
        current = [record for record in records if not record.is_retired and record.task.visible]
        titled = [(extract_title_words(record.values.title), record) for record in current]
        earlier = {title for title, _ in titled}
        shared = earlier & titles
        is_unfinished = any(r.task.state == "open" and title in shared for title, r in titled)
        is_similar = len(shared) * 2 > max(len(titles), len(earlier)) and is_unfinished
        if (earlier == titles or is_similar) and len(shared) > best_count:
            best, best_count = current, len(shared)
    return best


def find_known_issues(
    task_list: ParsedTaskList,
    own: Sequence[ImportedTask],
    sources: Iterable[Sequence[ImportedTask]],
) -> list[ImportedTask]:
    """Return the tasks, other than `own`, that have the id and title of an issue in this export.

    Two exports of one tracker count as different sources if only one of them names the project.
    """
    wanted = {digest_item(item): shorten_title(item.title) for item in task_list.tasks}
    for record in own:
        wanted.pop(record.item, None)
    found = {
        record.item: record
        for records in sources
        for record in records
        if wanted.get(record.item) == record.values.title
    }
    return list(found.values())
