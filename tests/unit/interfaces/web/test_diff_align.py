"""Side-by-side alignment loses no line of either diff and repeats none."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Sequence
from difflib import SequenceMatcher
from pathlib import Path

from hypothesis import given, settings
from hypothesis import strategies as st

from waggle.interfaces.web.diff_align import (
    PAIRED_MIN,
    AlignedRow,
    Edit,
    align_edits,
    find_differing_spans,
    parse_edits,
)
from waggle.interfaces.web.highlight import detect_language, highlight_lines, split_runs_at_marks

LINES = st.lists(st.sampled_from(["a", "b", "c", "if x:", "", "  y = 1"]), max_size=30)


def compute_edits(base: Sequence[str], new: Sequence[str]) -> list[Edit]:
    blocks = SequenceMatcher(None, base, new, autojunk=False).get_opcodes()
    return [
        Edit(begin, end - begin, tuple(new[start:stop]))
        for tag, begin, end, start, stop in blocks
        if tag != "equal"
    ]


@given(base=LINES, left=LINES, right=LINES)
def test_rows_reconstruct_the_base_and_both_sides(
    base: list[str], left: list[str], right: list[str]
) -> None:
    rows = list(
        align_edits(base, compute_edits(base, left), compute_edits(base, right), context=len(base))
    )
    for side, expected in (("left", left), ("right", right)):
        cells = [getattr(row, side) for row in rows]
        if left == right == base:
            assert not cells
            continue
        assert [item.text for item in cells if item.kind in {"same", "gone"}] == base
        present = [item for item in cells if item.kind in {"same", "new"}]
        assert [item.text for item in present] == expected
        assert [item.number for item in present] == [*range(1, len(expected) + 1)]
    numbers = [row.number for row in rows if row.number]
    assert numbers == [*range(1, len(base) + 1)] or left == right == base


@given(base=LINES, left=LINES, right=LINES)
def test_omitted_lines_are_unchanged(base: list[str], left: list[str], right: list[str]) -> None:
    both = compute_edits(base, left), compute_edits(base, right)
    rows = list(align_edits(base, *both))
    numbers = [row.number for row in rows if row.number]
    assert numbers == sorted(set(numbers))
    for side, side_edits in zip(("left", "right"), both, strict=True):
        cells = [getattr(row, side) for row in rows]
        assert [item.text for item in cells if item.kind == "new"] == [
            line for edit in side_edits for line in edit.lines
        ]
        assert sum(item.kind == "gone" for item in cells) == sum(
            edit.removed_count for edit in side_edits
        )
    if rows:
        assert rows[0].starts_hunk
    assert all(not row.starts_hunk or _follows_gap(rows, n) for n, row in enumerate(rows) if n)


def _follows_gap(rows: Sequence[AlignedRow], n: int) -> bool:
    """Return whether lines were omitted before row `n`."""
    before = next(row.number for row in reversed(rows[:n]) if row.number)
    after = next(row.number for row in rows[n:] if row.number)
    return after > before + 1


def test_two_fixes_of_one_line_are_adjacent() -> None:
    base = ["def area(a, b):", "    return a + b", ""]
    left, right = Edit(1, 1, ("    return a * b",)), Edit(1, 1, ("    return b * a",))
    rows = list(align_edits(base, [left], [right]))
    assert [(row.number, row.left.kind, row.right.kind) for row in rows] == [
        (1, "same", "same"), (2, "gone", "gone"), (None, "new", "new"), (3, "same", "same"),
    ]  # fmt: skip
    assert rows[1].left.marks == ((13, 14),)


@settings(max_examples=30)
@given(old=LINES, new=LINES)
def test_git_patches_are_parsed(old: list[str], new: list[str]) -> None:
    with tempfile.TemporaryDirectory() as directory:
        paths = [Path(directory, name) for name in ("old", "new")]
        for path, lines in zip(paths, (old, new), strict=True):
            path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
        diff_output = subprocess.run(
            ["git", "diff", "--no-index", *map(str, paths)],
            capture_output=True,
            text=True,
            check=False,
        ).stdout
    result = parse_edits(
        diff_output[diff_output.find("\n@@") + 1 :] if "\n@@" in diff_output else ""
    )
    patched: list[str] = []
    position = 0
    for edit in result:
        patched += [*old[position : edit.start], *edit.lines]
        position = edit.end
    assert [*patched, *old[position:]] == [*new]


def test_only_lines_with_something_in_common_are_marked() -> None:
    assert find_differing_spans("return a + b", "return a * b") == (((9, 10),), ((9, 10),))
    assert find_differing_spans("import os", "class Bee:") == ((), ())


@given(st.text(alphabet="ab\n\r\u202e\ufeff\x1b\"'#\\ =1", max_size=200))
def test_highlighting_preserves_every_character(text: str) -> None:
    lines = tuple(text.split("\n"))
    result = highlight_lines(detect_language("bee.py"), lines)
    assert ["".join(fragment for _, fragment in runs) for runs in result] == [*lines]


@given(st.text(max_size=30), st.tuples(st.integers(0, 30), st.integers(0, 30)))
def test_splitting_at_marks_preserves_every_character(text: str, mark: tuple[int, int]) -> None:
    span = min(mark), max(mark)
    result = split_runs_at_marks([("k", text[:7]), ("", text[7:])], [span])
    assert "".join(fragment for _, _, fragment in result) == text
    assert "".join(fragment for _, is_marked, fragment in result if is_marked) == text[slice(*span)]


def test_long_line_for_line_change_is_paired_by_line() -> None:
    old, new = ([f"{side} {n}" for n in range(PAIRED_MIN + 1)] for side in ("old", "new"))
    patch = "@@ -1,41 +1,41 @@\n" + "".join(f"-{item}\n" for item in old)
    result = parse_edits(patch + "".join(f"+{item}\n" for item in new))
    assert result == [Edit(n, 1, (item,)) for n, item in enumerate(new)]
