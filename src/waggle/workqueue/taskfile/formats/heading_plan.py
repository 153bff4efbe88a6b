"""Reads a plan whose tasks are headings, each followed by fields such as `- **Status**: done`."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

from msgspec import Struct

from waggle.workqueue.taskfile.formats import checklist
from waggle.workqueue.taskfile.formats.checklist import ListItem
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, SourceTask, Status
from waggle.workqueue.taskfile.formats.sequence import StepSequence
from waggle.workqueue.taskfile.formats.vocabulary import (
    EXPECTS_FAILURE,
    FIELD_NAMES,
    STATUS_BY_SECTION,
    TEST_WORD,
    normalize_word,
    parse_field_name,
    parse_stated_status,
)
from waggle.workqueue.taskfile.headings import Heading, get_section_kind, update_headings
from waggle.workqueue.taskfile.line import DONE_MARK
from waggle.workqueue.taskfile.markdown import Block

BOLD_TITLE_LEVEL = 7
_BOLD_TITLE = re.compile(r"\*\*[^*\n]*[^*:\n]\*\*(?![^\n]*:)[^\n]{0,30}|Task \d+\b[^\n]*")
_DONE_HEADING = re.compile(r"[✅✔✓☑]|\[[xX]\]|\b(?:DONE|COMPLETED?)\b(?! [a-z])")
_ID = re.compile(r"(?:[A-Z]+-?)?\d{1,4}(?:\.\d{1,3})*\b")
_NUMBERED_TITLE = re.compile(
    rf"\W*(?:[xX]\] *)?(?P<noun>(?i:task|story|ticket|step) #?)?(?P<id>{_ID.pattern})"
    r"(?:[\]:.)]+|(?= [\u2013\u2014-])|(?(noun)|(?!)))[ \u2013\u2014-]*"
)


class PlanSection(Struct, frozen=True, kw_only=True):
    """A heading, or a title in bold, with the lines up to the next one of its rank."""

    level: int
    title: str
    start: int
    stop: int
    details: str
    introduction: str
    """Its paragraphs and quotations before the next heading of any rank."""
    headings: tuple[Heading, ...]

    @property
    def status(self) -> tuple[Status, str]:
        """The status that its fields, checkboxes or title show, and that status in its words."""
        stated, text = parse_stated_status(self.details)
        is_ticked = "- [x]" in self.details.lower() and "- [ ]" not in self.details
        is_marked = _DONE_HEADING.search(self.title) or DONE_MARK.fullmatch(self.title)
        is_done = (is_ticked or is_marked) and stated not in {"cancelled", "deferred"}
        return "done" if is_done else stated, text

    @property
    def status_in_plan(self) -> tuple[Status, str]:
        """Its `status`, or else the one that a heading above it gives, such as Done."""
        status, text = self.status
        if status == "open":
            status = STATUS_BY_SECTION.get(get_section_kind(self.headings), status)
        return status, text


def list_sections(lines: Sequence[str], blocks: Sequence[Block]) -> list[PlanSection]:
    """Return the sections of a file in order, including nested ones."""
    starts: list[tuple[int, Block, tuple[Heading, ...], list[str]]] = []
    headings: tuple[Heading, ...] = ()
    for block in blocks:
        if block.kind == "heading" or (block.kind == "text" and _BOLD_TITLE.fullmatch(block.text)):
            level = len(block.text) - len(block.text.lstrip("#")) or BOLD_TITLE_LEVEL
            starts.append((level, block, tuple(h for h in headings if h.level < level), []))
        elif starts and block.kind != "list":
            starts[-1][-1].append(block.text)
        headings = update_headings(headings, block)
    sections = []
    for index, (level, block, outer, paragraphs) in enumerate(starts):
        later = (starts[other] for other in range(index + 1, len(starts)))
        stop = next((end.start for rank, end, *_ in later if rank <= level), len(lines))
        sections.append(
            PlanSection(
                level=level,
                title=block.text.lstrip("#").strip(),
                start=block.start,
                stop=stop,
                details="\n".join(lines[block.stop : stop]).strip().removesuffix("---").strip(),
                introduction="\n".join(paragraphs),
                headings=outer,
            )
        )
    return sections


def mark_sections(items: Sequence[SourceTask], sections: Sequence[PlanSection]) -> None:
    """Record each item's headings, and whether they say that its tests precede the code."""
    by_line = {item.line: item for item in items}
    titles = [*(section.title.lower() for section in sections), ""]
    for section, next_title in zip(sections, titles[1:], strict=True):
        is_test_first = EXPECTS_FAILURE.search(f"{section.title}\n{section.introduction}") or (
            TEST_WORD.search(section.title) and "implement" in next_title
        )
        for item in filter(None, map(by_line.get, range(section.start + 2, section.stop + 1))):
            item.headings += (section.title,) if 1 < section.level < BOLD_TITLE_LEVEL else ()
            item.is_in_test_first_section |= bool(is_test_first)


def read_heading_plan(
    sections: Sequence[PlanSection], items: Sequence[ListItem], *, has_tables: bool
) -> ParsedTaskList | None:
    """Return the plan's tasks, or None if its bullets are not the fields of their headings."""
    top_items = {entry.item.start: entry for entry in items if not entry.item.depth}
    records = _find_records(sections, top_items)
    if not top_items:  # then paragraphs describe the tasks
        records = [section for section in sections if _is_task_title(section)]
    # A phase with one task, or a recurring `Details`, has fields too, but fewer distinct titles.
    counts = Counter(level for level, _ in {(record.level, record.title) for record in records})
    level = max(counts, key=lambda rank: (counts[rank], rank), default=0)
    starts = {record.start for record in records}
    chosen = [s for s in sections if s.level == level and (s.start in starts or _is_task_title(s))]
    covered = {line for section in chosen for line in range(section.start, section.stop)}
    outside = [entry for entry in top_items.values() if entry.item.start not in covered]
    is_only_fields = all(parse_field_name(entry.text) for entry in top_items.values())
    has_other_tasks = len(outside) * 2 >= len(top_items) if top_items else has_tables
    if not chosen or has_other_tasks or (len(chosen) == 1 and not (top_items and is_only_fields)):
        return None  # The fields describe the plan itself, and the other bullets are its tasks.
    tasks = list(map(_read_task, chosen))
    is_numbered = all(task.id for task in tasks)
    checklist.resolve_stated_dependencies(tasks, _ID)
    sequence = StepSequence()
    for task in tasks if is_numbered and not any(task.depends for task in tasks) else ():
        sequence.add_step(task)
    skipped = checklist.list_skipped_items(
        outside,
        (),
        "In this plan, each task has a heading, and items outside those headings are not tasks.",
    )
    return ParsedTaskList(format="headings", tasks=tasks, skipped=list(skipped))


def _is_task_title(section: PlanSection) -> bool:
    match = _NUMBERED_TITLE.match(section.title)
    if match is None:
        return False
    if match["noun"]:
        return match["noun"].lower() != "step "
    # A numbered phase has checkboxes too, but those do not start with its acceptance criteria.
    introduction = re.split(r"\[[ xX]\]|\n#(?!#* *Accept)", section.details, maxsplit=1)[0]
    return "acceptancecriteria" in map(normalize_word, introduction.split("\n"))


def _find_records(
    sections: Sequence[PlanSection], top_items: dict[int, ListItem]
) -> list[PlanSection]:
    """Return the sections whose bullets are fields: well-known ones, or the same as another's."""
    candidates = []
    for section in sections:
        own = [top_items[n] for n in range(section.start, section.stop) if n in top_items]
        names = [name for entry in own if (name := parse_field_name(entry.text))]
        has_own_tasks = len(names) * 2 < len(own) or any(
            entry.mark is not None and not parse_field_name(entry.text) for entry in own
        )
        if _is_task_title(section):  # Its fields can also be paragraphs, and its steps bullets.
            names += filter(None, map(parse_field_name, section.details.split("\n")))
        if _is_task_title(section) or not has_own_tasks:
            candidates.append((section, frozenset(names)))
    repeats = Counter(names for _, names in {(s.title, names) for s, names in candidates})
    return [
        section
        for section, names in candidates
        if len(names & FIELD_NAMES) > 1
        or (names & FIELD_NAMES and (repeats[names] > 1 or _is_task_title(section)))
        or (repeats[names] > 1 and len(names) > (1 if _ID.search(section.title) else 2))
    ]


def _read_task(section: PlanSection) -> SourceTask:
    title = section.title.replace("**", "")
    match = _NUMBERED_TITLE.match(title)
    status, status_text = section.status_in_plan
    return SourceTask(
        line=section.start + 1,
        id=match["id"] if match else "",
        title=title[match.end() if match else 0 :] or title,
        details=section.details,
        status=status,
        status_text=status_text,
    )
