"""Removing escape sequences."""

from __future__ import annotations

import pytest

from waggle.base.utils.terminal_codes import strip_terminal_codes


@pytest.mark.parametrize(
    "text",
    [
        "\x1b[1;31m1 failed\x1b[m",
        "\x1b[38:2::255:0:0m1 failed",  # a color with subparameters
        "\x1b[?25l\x1b[2K1 failed\x1b[1A",
        "\x1b[2 q1 failed",  # the shape of the cursor
        "\x1b]0;a title\x071 failed",
        "\x1b]8;;https://example.org\x1b\\1 failed\x1b]8;;\x1b\\",
        "\x1bP+q544e\x1b\\1 failed",
        "\x1b71 failed\x1b(B\x1b[m",  # `tput sc` and `tput sgr0`
    ],
)
def test_only_the_text_is_left(text: str) -> None:
    assert strip_terminal_codes(text) == "1 failed"


def test_colors_can_be_stripped_alone() -> None:
    text = "\x1b[1;31m\x1b]0;a title\x07\x1b[2J"
    assert strip_terminal_codes(text, only_colors=True) == "\x1b]0;a title\x07\x1b[2J"


def test_other_characters_stay() -> None:
    text = "[31m a\r\nb\tc\x08 é\n"
    assert strip_terminal_codes(text) == text


@pytest.mark.parametrize("rest", ["0;title 1 failed", "0;title\n1 failed\n\x07"])
def test_string_that_does_not_end_on_its_line_hides_nothing(rest: str) -> None:
    assert strip_terminal_codes(f"\x1b]{rest}") == rest


@pytest.mark.timeout(30)
@pytest.mark.parametrize("start", ["\x1b[", "\x1b]", "\x1b"])
def test_long_unfinished_sequences_take_linear_time(start: str) -> None:
    assert strip_terminal_codes(start * 100_000 + " " * 200_000 + "\nend").endswith("\nend")
