"""Questions and commit messages are found in an agent's final message, and nothing else is."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest
from tests.support.agents.output import FORMATS

from waggle.agents.runs.instructions import build_instructions
from waggle.isolation.clients.output.final_message import (
    contains_question,
    drop_echoed_lines,
    find_commit_message,
    find_marked_question,
    find_report,
    find_unechoed_commit_message,
    split_follow_ups,
    truncate_middle,
)
from waggle.isolation.clients.output.transcript_parser import TranscriptReader


@pytest.mark.parametrize(
    "message",
    [
        "Should prices be in EUR or USD? I need to know before I change anything.",
        "I looked around.\n\nWhich do you want?\n\n1. EUR\n2. USD",
        "EUR or USD?",
        "**Should `rate` = 3 stay?**",
        "which currency? the spec is silent",
        "Do you want EUR, USD or something else?",
        "Is it https://example.org/api?v=2 or the old one? Anything else?",
        "Is the server at https://example.org/api?",
        "Please tell me the currency.",
        "I found two designs. Would you like me to use the first?",
        "En euros ou en dollars ?",
        "\u7528\u6b27\u5143\u5417\uff1f",
    ],
)
def test_question_is_recognized(message: str) -> None:
    assert contains_question(message)


@pytest.mark.parametrize(
    "message",
    [
        "",
        "Nothing to do. Anything else?",
        "It already works. Is there anything else you would like me to do?",
        "Hello! How can I help you today?",
        "Done. Does that help? Let me know if you have any questions.",
        "See https://example.org/search?q=1 and https://example.org/a?",
        "The pattern is `colou?r?`",
        "```\nShould this be here?\n```",
        "x = ready ? one : two",
        "SELECT * FROM t WHERE id = ?",
        "?? notes.txt",
        "user?.name is fine",
        "val name: String?",
        "NameError: name 'x' is not defined. Did you mean: 'y'?",
        "> Why is it slow?\nIt is not.",
    ],
)
def test_courtesy_code_and_urls_are_not_questions(message: str) -> None:
    assert not contains_question(message)


def test_an_offer_after_finished_work_is_a_courtesy() -> None:
    assert not contains_question("It is done. Want me to update the docs?", has_work=True)
    assert contains_question("It is half done. EUR or USD?", has_work=True)


@pytest.mark.parametrize(
    ("message", "question"),
    [
        ("I read it.\nQUESTION: Which?\n\n- a\n- b", "Which?\n\n- a\n- b"),
        ("**QUESTION:**\nWhich?", "Which?"),
        ("The QUESTION: is settled", ""),
        ("```\nQUESTION: in a fixture\n```", ""),
        ("QUESTION: none\nCOMMIT MESSAGE: Fix it", ""),
        ("QUESTION:", ""),
    ],
)
def test_marked_question_extends_to_the_end(message: str, question: str) -> None:
    assert find_marked_question(message) == question


@pytest.mark.parametrize(
    "message",
    [
        "Done.\n\nCOMMIT MESSAGE:\nFix add\n\nIt subtracted.",
        "COMMIT MESSAGE: Fix add\n\nIt subtracted.\n\nAnything else?",
        "**COMMIT MESSAGE:**\n\n```text\nFix add\n\nIt subtracted.\n```\nAll tests pass.",
        "```\nCOMMIT MESSAGE:\nFix add\n\nIt subtracted.\n```\nAll tests pass.",
        "COMMIT MESSAGE: `Fix add`\n\nIt subtracted.\nQUESTION: And sub?",
    ],
)
def test_a_commit_message_is_found_in_each_usual_form(message: str) -> None:
    assert find_commit_message(message) == "Fix add\n\nIt subtracted."


def test_echoed_prompt_or_instructions_are_ignored() -> None:
    prompt = "Why is it slow?\nQUESTION: 17 of the survey"
    assert drop_echoed_lines(f"{prompt}\nok", prompt) == "ok"
    instructions = build_instructions("claude", ["make test"], "Use Conventional Commits.")
    assert "`make test`" in instructions
    assert "Conventional" in instructions
    assert not find_marked_question(instructions)
    assert not find_commit_message(instructions)
    assert build_instructions("acp:my-agent", [])
    assert build_instructions("sh agent.sh", ["make test"]) == ""
    assert build_instructions("sh agent.sh", [], "A hook checks it.") == ""
    assert "`COMMIT MESSAGE:`" in build_instructions("sh a.sh", [], "A hook.", has_notes=True)


def _build_gemini_message(text: str) -> str:
    return json.dumps({"type": "message", "role": "assistant", "content": text})


@pytest.mark.parametrize(
    ("output_format", "lines"),
    [
        (None, ["\x1b[1mone\x1b[0m", "", "two"]),
        ("aider", ["old", "Tokens: 1k sent, 2 received.", "one\n\ntwo", "Tokens: 2k sent", "Ok"]),
        ("acp", ['{"type":"says","text":"old"}', '{"type":"says","text":"one\\n\\ntwo"}', "aside"]),
        (
            "gemini",
            [
                _build_gemini_message("old"),
                '{"type":"tool_use","tool_name":"glob"}',
                *map(_build_gemini_message, ("on", "e\n\ntwo")),
            ],
        ),
    ],
)
def test_the_final_message_keeps_its_lines(output_format: str | None, lines: list[str]) -> None:
    reader = TranscriptReader(FORMATS[output_format], lambda: datetime.fromtimestamp(0, UTC))
    reader.feed("\n".join(lines).encode())
    reader.finish(0)
    assert reader.read_reply().select().text == "one\n\ntwo"


@pytest.mark.parametrize(
    ("marked", "expected"),
    [
        ("FOLLOW-UP: Fix `sub`\nFOLLOW-UP: Fix `sub`\nFOLLOW-UP: Why?", ("Fix `sub`", "Why?")),
        ("- **FOLLOW-UP:** Fix **it**", ("Fix **it**",)),
        ("1. `FOLLOW-UP`: Fix `it`", ("Fix `it`",)),
        ("**FOLLOW-UP: Fix it**", ("Fix it",)),
        ("FOLLOW-UP: Fix\n  it", ("Fix it",)),
        ("FOLLOW-UP:\nFix it", ("Fix it",)),
        ("## FOLLOW-UPS:\n- Fix\n  it\n- Test it", ("Fix it", "Test it")),
        ("FOLLOW-UP: None.\nFOLLOW-UP: none needed\nFOLLOW-UP:", ()),
    ],
)
def test_follow_ups_are_split_from_the_message(marked: str, expected: tuple[str, ...]) -> None:
    assert split_follow_ups(f"Done.\n{marked}\n  - REJECT") == ("Done.\n  - REJECT", expected)


@pytest.mark.parametrize(
    "message", ["```\nFOLLOW-UP: x\n```", "I wrote no FOLLOW-UP: line.", "> FOLLOW-UP: quoted"]
)
def test_a_quoted_marker_is_no_follow_up(message: str) -> None:
    assert split_follow_ups(message) == (message, ())


@pytest.mark.parametrize(
    "message",
    [
        "Why.\n\nFOLLOW-UP: More?\n\n---\n\nCOMMIT MESSAGE:\nFix\n\nBody",
        "Why.\n\nCOMMIT MESSAGE: Fix\n\nFOLLOW-UP: More?\n\nBody\n\nAnything else?",
        "```\nCOMMIT MESSAGE:\nFix\n\nBody\nFOLLOW-UP: More?\n```\nANSWER: Why.",
        "QUESTION: none\nWhy.\n**COMMIT MESSAGE:**\n```\nFix\n\nBody\n```\nFOLLOW-UP: More?",
        "Why.\nCHANGED THIS TIME: x\nCOMMIT MESSAGE: Fix\n\nBody\nQUESTION: A?\nFOLLOW-UP: More?",
    ],
)
def test_each_part_of_a_message_is_stored_once(message: str) -> None:
    assert find_report(message) == ("Why.", ("More?",))
    assert find_commit_message(message) == "Fix\n\nBody"
    assert find_marked_question(message) in {"", "A?"}


def test_a_cut_is_visible_and_between_words() -> None:
    for limit in range(30, 60):
        cut = truncate_middle(f"first {'middle ' * 50}last", limit)
        assert len(cut) <= limit
        assert set(cut.split()) - {"middle"} == {"first", "[...]", "last"}


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("Done.\nCOMMIT MESSAGE:\nAdd orders\n\nThe shop needs them.", "Add orders"),
        ("{prompt}\nDone.\nCOMMIT MESSAGE:\nAdd orders", "Add orders"),
        ("COMMIT MESSAGE:\nAdd orders", "Add orders"),
        ("{prompt}", ""),
        ("user\nThe last agent said:\nCOMMIT MESSAGE:\nTry orders\nDone.", ""),
    ],
)
def test_commit_message_may_repeat_the_prompt_unless_it_is_an_echo(message, expected) -> None:
    prompt = "Add orders\nThe last agent said:\nCOMMIT MESSAGE:\nTry orders"
    found = find_unechoed_commit_message(message.format(prompt=prompt), prompt)
    assert found.partition("\n")[0] == expected
