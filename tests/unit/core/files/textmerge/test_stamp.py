"""The stamp of a shared file: how it is written and found, and what it lets a write remove."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.core.files.textmerge.base_version import Reading, infer_changes_and_extend_history
from waggle.core.files.textmerge.merge import merge_text
from waggle.core.files.textmerge.stamp import add_stamp, compute_stamp, split_off_stamp
from waggle.core.files.textmerge.versions import FileVersion

STAMP = "<!-- waggle 8da9fb851d61 -->"
TEXTS = st.lists(st.sampled_from(("- a", "", "```", "\ufeff# b", "c\r", "\x0c", STAMP))).map(
    "\n".join
)


@given(TEXTS)
def test_stamp_names_the_text_above_it(text):
    stamped = add_stamp(text)
    body, stamp = split_off_stamp(stamped)
    assert stamp == compute_stamp(body)
    assert add_stamp(body) == add_stamp(stamped) == stamped


@pytest.mark.parametrize(
    ("text", "body", "stamp"),
    [
        (f"- a\n{STAMP}\n- appended\n", "- a\n- appended\n", "8da9fb851d61"),
        (f"- a\n{STAMP}- appended\n", "- a\n- appended\n", "8da9fb851d61"),
        (f"- a\r\n  {STAMP}\r\n", "- a\r\n", "8da9fb851d61"),
        (f"{STAMP}\n- a\n<!-- waggle 000000000000 -->\n", "- a\n", ""),
        (f"- it ends with {STAMP}\n", f"- it ends with {STAMP}\n", ""),
        (f"```\n{STAMP}\n```\n", f"```\n{STAMP}\n```\n", ""),
    ],
)
def test_stamp_is_found_where_writers_leave_it(text, body, stamp):
    assert split_off_stamp(text) == (body, stamp)


class File:
    """A shared file on one device, whose stamp is renewed on demand."""

    def __init__(self, text, *, is_stamped):
        self.is_stamped = is_stamped
        self.merged = text
        self.history = []
        self.changes = []
        self.now = 0
        self.write_back()

    def write_back(self):
        self.on_disk = add_stamp(self.merged) if self.is_stamped else self.merged
        body, stamp = split_off_stamp(self.on_disk)
        self.history.append(FileVersion(self.now, body, stamp=stamp))

    def write(self, text, *, after_s=10):
        self.now += after_s
        self.on_disk = text
        body, stamp = split_off_stamp(text)
        readings = [Reading(self.now, body, was_read=True, stamp=stamp)]
        for change in infer_changes_and_extend_history(
            self.history, readings, is_stamped=self.is_stamped
        ):
            self.changes.append(change)
            if change.should_publish:
                self.merged = merge_text(change.base, self.merged, change.text)


STEPS = st.lists(
    st.tuples(
        st.integers(0, 2),
        st.sampled_from(("read", "read", "add", "add", "replace", "delete", "drop the stamp")),
        st.integers(0, 9),
        st.sampled_from((0, 10, 400)),
    ),
    max_size=30,
)


def run_writers(file, steps):
    """Let three writers edit their copies. Return the lines that none of them deleted."""
    copies = [file.on_disk] * 3
    wanted = set(file.merged.splitlines())
    for number, (writer, action, position, pause_s) in enumerate(steps):
        if action == "read":
            copies[writer] = file.on_disk
            continue
        lines = copies[writer].splitlines()
        items = [line for line in lines if line.startswith("- ")]
        if action == "drop the stamp":
            lines = [line for line in lines if not line.startswith("<!--")]
        if action in {"replace", "delete"} and items:
            item = items[-1 - position % len(items)]
            lines.remove(item)
            wanted.discard(item)
        if action in {"add", "replace"}:
            lines.insert(1 + position, f"- TODO: number {number} of the list")
            wanted.add(f"- TODO: number {number} of the list")
        copies[writer] = "".join(f"{line}\n" for line in lines)
        file.write(copies[writer], after_s=pause_s)
        if pause_s:
            file.write_back()
    return wanted


@given(STEPS)
def test_stamped_file_loses_no_line_that_nobody_deleted(steps):
    file = File("# Notes\n- one\n- two\n", is_stamped=True)
    wanted = run_writers(file, steps)
    lines = file.merged.splitlines()
    assert wanted <= set(lines)
    assert len(lines) == len(set(lines))


@given(STEPS)
def test_line_that_a_plain_file_loses_is_recorded(steps):
    file = File("# Notes\n- one\n- two\n", is_stamped=False)
    wanted = run_writers(file, steps)
    recorded = {f"- {key[0]}" for change in file.changes for key in change.guessed}
    assert wanted - set(file.merged.splitlines()) <= recorded


@given(STEPS)
def test_lone_writer_that_reads_a_stamped_file_is_always_obeyed(steps):
    file = File("# Notes\n- one\n- two\n", is_stamped=True)
    for number, (_, action, position, _) in enumerate(steps):
        *lines, stamp = file.on_disk.splitlines(keepends=True)
        if action != "add" and len(lines) > 1:
            del lines[-1 - position % (len(lines) - 1)]
        if action != "delete":
            lines.insert(1 + position, f"- TODO: number {number}\n")
        file.write("".join((*lines, stamp)))
        file.write_back()
        assert file.merged == "".join(lines)


@pytest.mark.parametrize("last_line", ["", f"{STAMP}\n", "<!-- wagg"])
def test_write_without_a_known_stamp_only_adds(last_line):
    file = File("- a\n- b\n", is_stamped=True)
    file.write(f"- a\n- c\n{last_line}")
    assert file.merged == "- a\n- b\n- c\n"
    assert [key[0] for key in file.changes[0].kept] == ["b"]


def test_write_without_a_stamp_can_add_a_line_that_was_deleted():
    file = File("- a\n- b\n- c\n- d\n", is_stamped=True)
    file.write(file.on_disk.replace("- b\n", ""))
    file.write_back()
    file.write("- b\n")
    assert set(file.merged.split()) == {"-", "a", "b", "c", "d"}


@pytest.mark.parametrize("is_stamped", [False, True])
def test_equal_lines_under_two_writers_headings_both_stay(is_stamped):
    file = File("# Notes\n", is_stamped=is_stamped)
    copy = file.on_disk
    for name in ("Ann", "Bob"):
        file.write(f"{copy}## {name}\n- tests pass\n")
    assert file.merged == "# Notes\n## Ann\n- tests pass\n## Bob\n- tests pass\n"
