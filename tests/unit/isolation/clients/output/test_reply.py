"""Reading a reply. The events and the wrapped lines are those of the real programs."""

import json
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.agents.command_lines import resolve_agent_spec
from waggle.agents.reviews.reviewer import find_review_mark
from waggle.core.state.task_entries import TaskAdd
from waggle.isolation.clients import get_client
from waggle.isolation.clients.output.answer_reader import Reply, parse_reply
from waggle.isolation.clients.output.answer_text import find_answer_mark, find_vote_mark
from waggle.isolation.clients.output.final_message import find_commit_message
from waggle.isolation.clients.output.reply import KEPT_CHARS_MAX, clean_reply
from waggle.isolation.clients.output.transcript_parser import RESTART_LINE, TranscriptReader

INTEGER = TaskAdd(title="?", schema='{"type":"integer"}')
BEES = "Bees are incredibly important pollinators, responsible for pollinating "


def say(text, parent=None):
    content = [{"type": "text", "text": text}]
    return {"type": "assistant", "message": {"content": content}, "parent_tool_use_id": parent}


def call(name="Bash", parent=None):
    content = [{"type": "tool_use", "id": "toolu_2", "name": name, "input": {}}]
    return {"type": "assistant", "message": {"content": content}, "parent_tool_use_id": parent}


def finish(**fields):
    return {"type": "result", "subtype": "success", "is_error": False, **fields}


HOOK = {
    "type": "user",
    "message": {"content": [{"type": "text", "text": "Stop hook feedback:\nCheck the list."}]},
    "parent_tool_use_id": None,
    "isSynthetic": True,
}
VALUE = (call("StructuredOutput"), finish(structured_output={"value": 7}))


def read(*events, client="claude"):
    reader = TranscriptReader(get_client(client).output, lambda: datetime.fromtimestamp(0, UTC))
    lines = (event if isinstance(event, bytes) else json.dumps(event).encode() for event in events)
    reader.feed(b"\n".join(lines))
    reader.finish(0)
    return reader.read_reply()


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("\x1b[?25l\x1b[1G\u280b \x1b[K\x1b[2K\x1b[1G\x1b[?25h42", "42"),
        ("Loading 100%\rANSWER: 4\r\n", "ANSWER: 4\r\n"),
        ("41\b2", "42"),
        ("APPROVE\r\x1b[K\nno", "\nno"),
        ("APPROVE\x1b[1K", ""),
        ("a\u4e2de\u0301\x1b[3D\x1b[Kb", "ab"),
        ("\x1b]0;title\x07\x1b]8;;https://a.example\x1b\\a\x1b]8;;\x1b\\\x1b(B", "a"),
        (f"{BEES}over\x1b[4D\x1b[K\nover 90%", f"{BEES}over 90%"),
        (f"{BEES}the \x1b[K\nVOTE 1: UP", f"{BEES}the VOTE 1: UP"),
        (f"{BEES}50%\x1b[3D\x1b[K\nVOTE 1: UP", f"{BEES}\nVOTE 1: UP"),
        (f"{BEES}\x1b[m\x1b[K\nnext", f"{BEES}\nnext"),
    ],
)
def test_erasures_are_applied(output, expected):
    assert clean_reply(output) == expected


@given(st.lists(st.sampled_from(["a", " ", "\t", "\n", "\r\n", "\u4e2d", "\u0301", "```", "<b>"])))
def test_text_without_controls_is_unchanged(parts):
    text = "".join(parts)
    assert clean_reply(text) == text
    assert clean_reply(f"\x1b[0m{text}") == text


@pytest.mark.parametrize(
    "unit", ["a\x1b[999999999D\x1b[999999999C", "\x1b]", "\u0301\x1b[m", "<think></think>", "\n"]
)
def test_a_long_output_is_cleaned_in_linear_time(unit):
    assert "VOTE" in clean_reply(unit * 100_000 + "\nVOTE `<think>`\x1b[m")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("<think>\nANSWER: 1\n</think>\n\nANSWER: 2", "ANSWER: 2"),
        ("<think>`</think>`\nANSWER: 1\n```</think>2", "2"),
        ("<thought>* Draft\nANSWER: 1\n</thought>2", "2"),
        ("ANSWER: 1\n</think>\n\n2", "2"),
        ("ANSWER: 1, or not.</think>2", "2"),
        ("Hm.\n<think>\nVOTE 1: UP\n</think>\nNo.", "Hm.\nNo."),
        ("Thinking...\nAPPROVE\n...done thinking.\n\nREJECT", "REJECT"),
        ("A banner\nThinking...\nAPPROVE\n...done thinking.\n\nNo", "No"),
        ("<think>\nAPPROVE", None),
        ("<thought>\nAPPROVE", None),
        ("ANSWER: 1\n<think>\nOr is it", None),
    ],
)
def test_reasoning_is_removed(text, expected):
    assert clean_reply(text) == expected


@pytest.mark.parametrize(
    ("spec", "expected"), [("sh -c 'ollama run qwen3'", None), ("sh a.sh", "Thinking...\nAPPROVE")]
)
def test_only_ollama_is_cut_off_while_thinking(spec, expected):
    is_ollama_run = resolve_agent_spec(spec).is_ollama_run
    assert clean_reply("Thinking...\nAPPROVE", is_ollama_run=is_ollama_run) == expected


@pytest.mark.parametrize(
    "text",
    [
        "Like this:\n```\n<think>\nx\n</think>\n```",
        "ANSWER: </think>",
        "It writes <think>this</think> first, and `a</think>` later.",
        "Two tags.\n<think> opens it, and\n</think> closes it.",
        '{"text": "a</think>b"}',
        "Thinking... is what it prints.",
    ],
)
def test_an_answer_about_reasoning_is_kept(text):
    assert clean_reply(text) == text


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ([say("ANSWER: 1"), HOOK, say("The list is complete.")], "ANSWER: 1"),
        ([say("ANSWER: 1"), finish(), say("3 passed, 0 failed."), finish()], "ANSWER: 1"),
        ([say("ANSWER: 1"), HOOK, say("ANSWER: 2"), HOOK, say("Done.")], "ANSWER: 2"),
        ([say("1"), say("ANSWER: 2", parent="toolu_1")], "1"),
        ([say("1"), HOOK, say("2")], "2"),
        ([say("ANSWER: 1"), HOOK, say("The background task failed.")], "ANSWER: 1"),
        ([say("ANSWER: 1"), HOOK, say("QUESTION: Why?"), HOOK, say("Done.")], "QUESTION: Why?"),
        ([say("QUESTION: Is it used?"), call(), say("1")], "1"),
        ([say("ANSWER: 1"), finish(), RESTART_LINE, say("2")], "2"),
        ([say("ANSWER: 1"), HOOK, say("<think>ANSWER: 2")], "ANSWER: 1"),
    ],
)
def test_the_last_marked_message_of_the_main_agent_counts(events, expected):
    assert read(*events).select(find_answer_mark).text == expected


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ([say("APPROVE"), HOOK, call(), say("The list is complete.")], None),
        ([say("APPROVE"), call(parent="toolu_1"), finish()], "APPROVE"),
        ([say("APPROVE"), HOOK, say("Careful: this leaks the API key")], None),
        ([say("APPROVE"), HOOK, say("Still fine.\nAPPROVE")], "Still fine.\nAPPROVE"),
        ([say("APPROVE"), HOOK, say("<think>But")], None),
        ([say("APPROVE"), call(), say("I see.")], None),
        ([say("APPROVE"), HOOK, say("REJECT\nIt leaks."), HOOK, say("Ok")], "REJECT\nIt leaks."),
        ([say("APPROVE"), HOOK, say("I withdraw that."), HOOK, say("Done.")], None),
        ([say("APPROVE"), finish(), say("Don't merge it.")], None),
        ([say("REJECT"), call(), say("Sorry, that took long.")], "REJECT"),
    ],
)
def test_only_a_rejection_survives_a_later_message(events, expected):
    reply = read(*events)
    unsettled = reply.list_unsettled_texts(find_review_mark)
    if expected is None:
        assert unsettled == [message.text for message in reply.messages]
        assert reply.select(find_review_mark) == reply.messages[-1]
    else:
        assert (unsettled, reply.select(find_review_mark).text) == ([], expected)


def test_a_later_partial_ballot_replaces_a_whole_one():
    reply = read(say("VOTE 1: UP\nVOTE 2: UP"), HOOK, say("VOTE 2: DOWN"))
    assert reply.select(find_vote_mark).text == "VOTE 2: DOWN"


@pytest.mark.parametrize("report", ["Fixed.", "Fixed.\nCOMMIT MESSAGE: Fix"])
def test_a_report_survives_a_hook(report):
    reply = read(say("Reading."), call(), say(report), HOOK, say("Linting."), call(), say("Clean."))
    assert reply.list_closing_texts(find_commit_message) == [report, "Clean."]


def test_early_messages_are_forgotten():
    reply = read(say("ANSWER: 1"), *[say("x" * (KEPT_CHARS_MAX // 4))] * 5)
    assert reply.is_incomplete
    assert len(reply.whole) <= KEPT_CHARS_MAX


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ([*VALUE, say("Done."), finish()], Reply("7", is_marked=True)),
        (
            [say("ANSWER: seven\n\nI counted.\nCONFIDENCE: 80"), HOOK, *VALUE],
            Reply("7\n\nI counted.", 80, is_marked=True),
        ),
        ([*VALUE, say("Done."), HOOK, *VALUE], Reply("7", is_marked=True)),
        ([*VALUE, say("ANSWER: 8")], Reply("8", is_marked=True)),
        ([say("ANSWER: 8"), HOOK, say("Done."), finish()], Reply("8", is_marked=True)),
        ([say("QUESTION: Which?"), HOOK, *VALUE], Reply(question="Which?")),
    ],
)
def test_a_structured_value_is_the_conclusion(events, expected):
    assert parse_reply(read(*events).select(find_answer_mark), INTEGER) == expected


def test_codex_gives_its_value_as_a_message():
    item = {"id": "item_1", "type": "agent_message", "text": '{"value":7}'}
    message = read({"type": "item.completed", "item": item}, client="codex").select()
    assert parse_reply(message, INTEGER) == Reply("7")
    assert parse_reply(message) == Reply('{"value":7}')


def test_a_subagent_of_copilot_does_not_replace_the_review():
    rejection = {"type": "assistant.message", "data": {"content": "REJECT"}}
    approval = {"type": "assistant.message", "data": {"content": "APPROVE"}, "agentId": "a1"}
    assert read(rejection, approval, client="copilot").select(find_review_mark).text == "REJECT"
