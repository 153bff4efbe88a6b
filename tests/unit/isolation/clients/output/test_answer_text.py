"""Reading answers and votes from a final message."""

import pytest

from waggle.isolation.clients.output.answer_text import (
    AnswerVote,
    ParsedAnswer,
    parse_answer,
    parse_votes,
)
from waggle.isolation.clients.output.final_message import MESSAGE_CHARS_MAX
from waggle.isolation.clients.output.reply import ReplyCollector


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("**ANSWER:** B\r\n\r\n**CONFIDENCE:** 80%\r\n", ParsedAnswer("B", 80, is_marked=True)),
        ("\x1b[1mB\x1b[0m\nCONFIDENCE: 0", ParsedAnswer("B", 0)),
        ("`ANSWER: B`\n- `CONFIDENCE`: 5", ParsedAnswer("B", 5, is_marked=True)),
        ("- *ANSWER:* `B`", ParsedAnswer("`B`", is_marked=True)),
        ("ANSWER: __init__", ParsedAnswer("__init__", is_marked=True)),
        ("CONFIDENCE: 100", ParsedAnswer("", 100)),
    ],
)
def test_markers_are_not_part_of_an_answer(message, expected):
    assert parse_answer(message) == expected


@pytest.mark.parametrize(
    "message",
    ["Because.\nANSWER: B", "B\nCONFIDENCE: 101", "```\nCONFIDENCE: 5\n```", "  indented\n\ttab"],
)
def test_everything_else_is(message):
    assert parse_answer(message) == ParsedAnswer(message)


def test_a_streamed_message_is_kept_whole():
    message = ReplyCollector(has_events=True, streams_pieces=True, reply_end="(?!)")
    pieces = [letter * MESSAGE_CHARS_MAX for letter in "abc"]
    for piece in pieces:
        message.add_message(piece)
    assert message.read(None, saw_events=True).whole == "".join(pieces)


def test_votes_are_read_in_any_order_and_style():
    votes = parse_votes("Hm.\n- **Vote 2: down** - `x` is slow\nVOTE 1: UP\n> VOTE 1: DOWN", 2)
    assert votes == [AnswerVote(approves=True, reason=""), AnswerVote(False, "`x` is slow")]  # noqa: FBT003


@pytest.mark.parametrize("line", ["### VOTE 1: UP", "1. **VOTE 1**: `UP`", "__VOTE 1: UP__"])
def test_decoration_does_not_hide_a_vote(line):
    assert parse_votes(line, 1) == [AnswerVote(approves=True, reason="")]


@pytest.mark.parametrize(
    "message", ["", "VOTE 2: UP", "VOTE 1: UPHILL", "VOTE 1: UP\nVOTE 1: DOWN"]
)
def test_an_unclear_ballot_is_refused(message):
    with pytest.raises(ValueError, match="1"):
        parse_votes(message, 1)
