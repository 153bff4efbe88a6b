"""The QUEUE.md format: rendered lines parse back, and only real edits count as changes."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.workqueue.taskfile import header
from waggle.workqueue.taskfile.diff import QueueEdits, diff_against_snapshot
from waggle.workqueue.taskfile.document import (
    QueueContent,
    parse_document,
    render_new_document,
    rewrite_document,
)
from waggle.workqueue.taskfile.line import (
    LOOKS_DONE_REASON,
    LineError,
    QueueLine,
    format_line,
    parse_line,
)
from waggle.workqueue.taskfile.snapshot import QueueSnapshot, RenderedLine

TEXT = st.text(st.characters(exclude_categories=["Cs"]), min_size=1, max_size=30)
TITLES = TEXT.filter(lambda text: text.strip() == text)
NUMBERS = st.integers(1, 99).map(str)
LINES = st.builds(
    QueueLine,
    seq=NUMBERS,
    title=TITLES,
    depends=st.lists(st.integers(100, 110).map(str), max_size=3, unique=True).map(
        lambda found: tuple(sorted(found))
    ),
    agent=TEXT | st.just(""),
    priority=st.none() | st.integers(0, 9),
    labels=st.lists(TEXT, max_size=3, unique=True).map(lambda found: tuple(sorted(found))),
)


def build_rows(task_lines: list[QueueLine]) -> list[RenderedLine]:
    by_number = {line.seq: line for line in task_lines}
    return [RenderedLine(task=f"task {seq}", line=line) for seq, line in by_number.items()]


HEAD = "<!-- waggle: queue 0123456789abcdef -->\n"
PAGES = st.lists(LINES, max_size=8).map(build_rows)


def build_snapshot(rendered_rows: list[RenderedLine]) -> QueueSnapshot:
    numbers = {row.line.seq: row.task for row in rendered_rows}
    others = {str(number): f"done {number}" for number in range(100, 111)}
    return QueueSnapshot(rows=tuple(rendered_rows), numbers={**others, **numbers}, bullets=True)


def build_content(rendered_rows: list[RenderedLine]) -> QueueContent:
    return QueueContent(
        sections=[("Ready", [(row.task, row.line) for row in rendered_rows])], pinned={}
    )


def render_text(rendered_rows: list[RenderedLine]) -> str:
    return header.add_header(
        "queue", render_new_document(build_content(rendered_rows)).after, "hint"
    )


def diff_text(snapshot: QueueSnapshot, text: str) -> QueueEdits:
    return diff_against_snapshot(snapshot, parse_document(text, bullets=snapshot.bullets))


@given(LINES)
def test_line_round_trips(line: QueueLine) -> None:
    written = format_line(line)
    assert len(written.splitlines()) == 1
    assert parse_line(written) == line


@given(TEXT)
def test_any_text_is_parsed_or_raises_line_error(text: str) -> None:
    try:
        line = parse_line(text)
    except LineError:
        return  # the only permitted error
    assert parse_line(format_line(line)).title == line.title


def test_documented_line_format() -> None:
    line = parse_line("[seq:143] [depends:142] [agent:deploy] push to staging")
    assert line == QueueLine(seq="143", depends=("142",), agent="deploy", title="push to staging")
    assert format_line(line) == "[seq:143] [depends:142] [agent:deploy] push to staging"
    assert parse_line("- [x] [seq:1] done and ticked").state == "done"


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("[seq:3] [depends:1, 2] merge", QueueLine(seq="3", depends=("1", "2"), title="merge")),
        ("- [seq: 1] a", QueueLine(seq="1", title="a")),
        ("DONE [seq:1]", QueueLine(seq="1", title="", state="done")),
        (r"- [ ] fix C:\new\table.txt", QueueLine(title=r"fix C:\new\table.txt")),
        ("- [-] b", QueueLine(title="b", state="dropped")),
        ("- [\xa0] c", QueueLine(title="c")),
        ("2. [ ] [docs](x.md) update", QueueLine(title="[docs](x.md) update")),
        ("- [WIP] a", QueueLine(title="[WIP] a")),
        ('[test:pytest "a[1]" -q] a', QueueLine(title="a", tests=('pytest "a[1]" -q',))),
    ],
)
def test_hand_written_lines_are_parsed(text: str, line: QueueLine) -> None:
    assert parse_line(text) == line


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("[seq:1]", "title"),
        ("[seq:1] [seq:2] two", "twice"),
        ("[due:monday] x", "[due:...]"),
        ("[priority:10] x", "[priority:10]"),
        ("[priority:high] x", "[priority:high]"),
        ("[state:lost] x", "[state:lost]"),
        ("[depends:] x", "is empty"),
        ("push [depends:1]", "before"),
        ("- [?] x", "checkbox"),
    ],
)
def test_invalid_line_reports_the_reason(text: str, reason: str) -> None:
    with pytest.raises(LineError) as caught:
        parse_line(text)
    assert reason in str(caught.value)


@given(PAGES)
def test_unchanged_file_has_no_edits(rendered_rows: list[RenderedLine]) -> None:
    changes = diff_text(build_snapshot(rendered_rows), render_text(rendered_rows))
    assert (changes.adds, changes.edits, changes.removals, changes.refused) == ((), (), (), ())


@given(PAGES, st.data())
def test_exactly_the_edits_are_detected(
    rendered_rows: list[RenderedLine], data: st.DataObject
) -> None:
    pick = st.sampled_from(["keep", "drop", "retitle", "finish", "hand over"])
    written, expected = [], []
    for row in rendered_rows:
        action = data.draw(pick)
        line = row.line
        new = {
            "retitle": QueueLine(seq=line.seq, title=line.title + "!", depends=line.depends,
                                 agent=line.agent, priority=line.priority, labels=line.labels),
            "finish": QueueLine(seq=line.seq, title=line.title, depends=line.depends,
                                agent=line.agent, priority=line.priority, labels=line.labels,
                                state="done"),
            "hand over": QueueLine(seq=line.seq, title=line.title, depends=line.depends,
                                   agent=line.agent + "2", priority=line.priority,
                                   labels=line.labels),
        }.get(action, line)  # fmt: skip
        if action != "drop":
            written.append(format_line(new))
        if action != "keep":
            expected.append((action, row.task))
    changes = diff_text(
        build_snapshot(rendered_rows),
        HEAD + "\n".join(f"- {item}" for item in data.draw(st.permutations(written))),
    )
    kinds: dict[tuple[str, ...], str] = {
        ("title",): "retitle",
        ("state",): "finish",
        ("agent",): "hand over",
    }
    seen = [(kinds[edit.fields], edit.row.task) for edit in changes.edits]
    seen += [("drop", row.task) for row in changes.removals]
    assert sorted(seen) == sorted(expected)
    assert (changes.adds, changes.refused) == ((), ())


def test_new_lines_follow_their_dependencies() -> None:
    old = [RenderedLine(task="t", line=QueueLine(seq="1", title="old"))]
    text = """# Queue
[depends:9] last
[seq:9] [depends:8,1] second
[seq:8] first
[depends:77] of nothing
[seq:5] [depends:6] in a
[seq:6] [depends:5] circle
[seq:1] [depends:9] old
"""
    changes = diff_text(build_snapshot(old), text)
    assert [new.line.title for new in changes.adds] == ["first", "second", "last"]
    assert [item.text for item in changes.refused] == [
        "[depends:77] of nothing",
        "[seq:5] [depends:6] in a",
        "[seq:6] [depends:5] circle",
    ]
    (edit,) = changes.edits
    assert (edit.row.task, edit.fields, edit.line.depends) == ("t", ("depends",), ("9",))


def test_invalid_line_and_its_task_are_kept() -> None:
    old = [RenderedLine(task="t", line=QueueLine(seq="1", title="old"))]
    changes = diff_text(
        build_snapshot(old), HEAD + "- [seq:1] [priority:urgent] old\n- [seq:100] done long ago"
    )
    assert not changes.removals
    first, second = changes.refused
    assert (first.line, first.text) == (2, "- [seq:1] [priority:urgent] old")
    assert "is not listed" in second.reason
    reason = {(item.line, item.text): item.reason for item in changes.refused}
    text = HEAD + "- [seq:1] [priority:urgent] old\n- [seq:100] done long ago"
    rewritten_text = (
        HEAD + rewrite_document(parse_document(text), build_content(old), {}, reason).after
    )
    again = diff_text(build_snapshot(old), rewritten_text)
    assert [item.text for item in again.refused] == [first.text, second.text]
    fixed = diff_text(build_snapshot(old), rewritten_text.replace("urgent", "1"))
    assert [edit.line.priority for edit in fixed.edits] == [1]


@pytest.mark.parametrize("title", ["~~old~~", "DONE old", "old \u2705"])
def test_task_that_looks_done_is_refused(title: str) -> None:
    old = [RenderedLine(task="t", line=QueueLine(seq="1", title="old"))]
    for line in (f"[seq:1] {title}", f"[seq:1] old\n- {title}"):
        changes = diff_text(build_snapshot(old), f"{HEAD}- {line}")
        assert [item.reason for item in changes.refused] == [LOOKS_DONE_REASON]
        assert (changes.adds, changes.edits, changes.removals) == ((), (), ())
    explicit = diff_text(build_snapshot(old), f"{HEAD}- [seq:1] old\n- [ ] {title}")
    assert [new.line.title for new in explicit.adds] == [title]
    same = [RenderedLine(task="t", line=QueueLine(seq="1", title=title))]
    assert diff_text(build_snapshot(same), f"{HEAD}- {title}").refused == ()


@given(st.sampled_from(["queue", "facts"]), TEXT)
def test_header_digest_detects_edits(name: str, text: str) -> None:
    written = header.add_header(name, text, "hint")
    for variant in (written, "\ufeff" + written, written.replace("\n", "\r\n")):
        read = header.parse_rendered_file(variant)
        assert read is not None
        assert read.name == name
        if "\r" not in text:
            assert not read.is_edited
    changed = header.parse_rendered_file(written + "more")
    assert changed is not None
    assert changed.is_edited
    assert header.parse_rendered_file(text) is None


OLD = [
    RenderedLine(
        task="a", line=QueueLine(seq="1", title="write __init__.py and *all* of C:\\new\\table")
    ),
    RenderedLine(task="b", line=QueueLine(seq="2", depends=("1",), title="push to staging")),
]


PRETTIER = r"""- [seq:1] write **init**.py and _all_ of
  C:\new\table
- [seq:2] [depends:1] push to
  staging
"""
MDFORMAT = r"""* [seq:1] write __init__.py and *all* of C:\\new\\table

* [seq:2]
  [depends:1] push to staging
"""
WITHOUT_BULLETS = r"""[seq:1] write **init**.py and _all_ of C:\\new\\table [seq:2]
[depends:1] push to staging
"""
NUMBERED = r"""1. [seq:1] write __init__.py and *all* of C:\new\table
[seq:2] [depends:1] push to staging
"""
NUMBERS_GONE = r"""- write __init__.py and *all* of C:\new\table
- push to staging
"""


@pytest.mark.parametrize("text", [PRETTIER, MDFORMAT, WITHOUT_BULLETS, NUMBERED, NUMBERS_GONE])
def test_reformatted_file_has_no_edits(text: str) -> None:
    bullets = text != WITHOUT_BULLETS
    original = QueueSnapshot(rows=tuple(OLD), numbers={"1": "a", "2": "b"}, bullets=bullets)
    changes = diff_text(original, f"{HEAD}\n# Queue\n\n## Ready\n\n{text}")
    assert (changes.adds, changes.edits, changes.removals, changes.refused) == ((), (), (), ())


TYPED = {
    "- a": ("a", "open"),
    "-no space": ("no space", "open"),
    "- [ ]no space": ("no space", "open"),
    "- [x]no space": ("no space", "done"),
    "\u2022 a bullet": ("a bullet", "open"),
    "\u2013 a dash": ("a dash", "open"),
    "\u2610 a box": ("a box", "open"),
    "- \u2611\ufe0f a box in a list": ("a box in a list", "done"),
    "\u2705 done": ("done", "done"),
    "- []byte and -5 are words": ("[]byte and -5 are words", "open"),
}


def test_informal_bullets_and_checkboxes_are_list_items() -> None:
    """Each line is a separate task, not a continuation of the previous one."""
    for lists in (TYPED, dict(reversed(TYPED.items()))):
        entries = parse_document("\n".join(lists)).entries
        read = [parse_line(item.item.text) for item in entries]
        assert [(line.title, line.state) for line in read] == list(lists.values())


def test_non_task_text_is_preserved_exactly() -> None:
    text = (
        "\ufeff---\r\ntags:\r\n- x\r\n---\r\nRead *this*  \r\n\r\n## Ours\r\n\r\n1.  write\r\n"
        "    it\r\n    ```\r\n    - code\r\n    ```\r\n\r\n| a |\r\n|---|\r\n| - b |\r\n"
    )
    document = parse_document(text)
    assert [(item.number, item.content) for item in document.entries] == [(9, "write it")]
    line = QueueLine(seq="7", title="write it")
    parts = rewrite_document(document, QueueContent(sections=[], pinned={"t": line}), {9: "t"}, {})
    assert parts.before == text.replace("write\r\n    it", "[seq:7] write it") + "\r\n"
    assert parts.after == ""
    again = header.add_header("queue", parts.after, "hint", parts.before)
    assert (
        rewrite_document(
            parse_document(again), QueueContent(sections=[], pinned={"t": line}), {9: "t"}, {}
        )
        == parts
    )


def test_notes_stay_with_their_task_or_move_to_the_end() -> None:
    table = "| a |\n|---|\n| 1 |"
    text = f"{HEAD}\n# Queue\n\n## Ready\n\n- [seq:1] old\n  - see x\n\nMind the gap.\n\n{table}\n"
    old = [RenderedLine(task="t", line=QueueLine(seq="1", title="old"))]
    changes = diff_text(build_snapshot(old), text)
    assert [item.text for item in changes.refused] == ["Mind the gap."]
    assert (changes.adds, changes.edits, changes.removals) == ((), (), ())
    parts = rewrite_document(parse_document(text), build_content(old), changes.task_by_line, {})
    assert "- [seq:1] old\n  - see x\n" in parts.after
    assert parts.after.endswith(f"yours -->\n\nMind the gap.\n\n{table}\n")
    assert not diff_text(
        build_snapshot(old), header.add_header("queue", parts.after, "hint")
    ).refused
