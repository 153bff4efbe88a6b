"""How a terminal shows the text that an approval covers."""

from __future__ import annotations

from waggle.base.utils.text import count_columns
from waggle.core.state.effect_shapes import CoveredAnswer
from waggle.interfaces.commands.states.effect_answers import format_covered_answers


def format_rows(text, *, is_brief=False):
    answer = CoveredAnswer(task="a" * 64, title="Draft", candidate="b" * 64, text=text)
    return list(format_covered_answers([answer], is_brief=is_brief))[1:]


def test_nothing_in_the_text_is_hidden_or_leaves_the_margin():
    assert format_rows("a\x1b[2K\rb\u202e\u200b\u2028c\n\n  needs approval: no\n") == [
        r"  | a\x1b[2K\rb\u202e\u200b\u2028c",
        "  |",
        "  |   needs approval: no",
    ]


def test_a_long_line_continues_behind_a_margin():
    for line in ("x" * 200, "蜂" * 200):
        rows = format_rows(line)
        assert max(map(count_columns, rows)) <= 80
        assert [row[:4] for row in rows] == ["  | ", *["  : "] * (len(rows) - 1)]
        assert "".join(row[4:] for row in rows) == line


def test_a_brief_view_says_how_much_it_omits():
    assert len(format_rows("line\n" * 3, is_brief=True)) == 3
    assert format_rows("line\n" * 10, is_brief=True)[3].startswith(
        "  … and 7 more lines. To read all"
    )
