"""An agent's answer becomes a sample, whose conclusion decides which samples agree."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_schemas import read_value
from waggle.core.winners.samples import INLINE_ANSWER_BYTES_MAX, build_sample

JSON_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text("ab\n:`*", max_size=4),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text("xyz"), inner, max_size=3),
    max_leaves=6,
)


def sample(text, schema=None):
    body = TaskAdd(title="Which?", wants_answer=True, schema=json.dumps(schema) if schema else "")
    task = Task(
        id="ab" * 32, by="r/ann", at=0, seq=1, body=body, state="open", visible=True, conflicts=0,
        blockers=0, gone=0,
    )  # fmt: skip
    return build_sample(task, text, "0" * 32)


@pytest.mark.parametrize(
    ("text", "conclusion"),
    [
        ("42", "42"),
        ("It is 42.\n\nI counted.", "It is 42.\n\nI counted."),
        ("ANSWER: 42\n\nI counted.", "42"),
        ("Let me think.\nANSWER:\n42\n \nI counted.\nCONFIDENCE: 80", "42"),
        ("ANSWER: red\ngreen\n\nI looked.", "red\ngreen"),
        ('ANSWER: {"a":\n\n 1} as the file says', '{"a":\n\n 1}'),
        ("ANSWER: [1] says so\n\nI read it.", "[1] says so"),
        ("ANSWER:\n```py\nx = 1\n\ny = 2\n```\nI ran it.", "x = 1\n\ny = 2"),
        ("ANSWER: These two:\n\n- a\n- b", "These two:\n\n- a\n- b"),
        ("ANSWER: # Result\n\n42", "# Result\n\n42"),
        ("```\nANSWER: 1\n```\nANSWER: 2", "2"),
    ],
)
def test_the_conclusion_is_the_first_part_after_the_marker(text, conclusion):
    assert text[slice(*sample(text).conclusion)] == conclusion


@pytest.mark.parametrize(
    "texts",
    [
        ("42", "ANSWER: 42\n\nI counted.", "**ANSWER:** **42**.", "**ANSWER: 42**", "`42`"),
        ("SQLite", "sqlite.", "ANSWER: *SQLITE*\nCONFIDENCE: 10"),
        ('{"a": 1, "b": [2]}', 'ANSWER:\n```json\n{"b":[2.0],\n"a":1}\n```'),
    ],
)
def test_these_answers_agree(texts):
    assert len({sample(text).result for text in texts}) == 1


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("3.10", "3.1"),
        ("__init__", "init"),
        ("src/**", "src/"),
        ("git add .", "git add"),
        ("-1", "1"),
        ("[1, 2]", "[2, 1]"),
        ('{"a": "X"}', '{"a": "x"}'),
        ('{"a": true}', '{"a": 1}'),
        ("a\nb", "A\nb"),
        ("ANSWER: These:\n\na", "ANSWER: These:\n\nb"),
    ],
)
def test_these_answers_differ(first, second):
    assert sample(first).result != sample(second).result


@given(st.dictionaries(st.text("xyz"), JSON_VALUES, max_size=3), st.text(max_size=20))
def test_the_layout_of_json_and_the_evidence_never_matter(value, evidence):
    reordered = json.dumps(dict(reversed(value.items())), indent=2)
    assert sample(f"ANSWER: {reordered}\n\n{evidence}").result == sample(json.dumps(value)).result


@given(st.text("A NSWER:`*{[\n.1", max_size=30))
def test_any_text_is_kept_with_a_conclusion_or_a_reason(text):
    body = sample(text)
    assert body.text == text
    assert body.malformed or text[slice(*body.conclusion)].strip()


def test_only_a_long_answer_is_attached():
    short, long = (sample("ANSWER: 1\n\n" + "x" * size) for size in (9, INLINE_ANSWER_BYTES_MAX))
    assert (bool(short.files), bool(long.files)) == (False, True)
    assert short.result == long.result


@pytest.mark.parametrize("text", ["many", "4.5", '"4"', "true", "NaN", "ANSWER:"])
def test_a_sample_that_does_not_fit_the_schema_is_kept_as_malformed(text):
    body = sample(text, {"type": "integer"})
    assert body.malformed
    assert body.text == text


def test_a_string_needs_no_quotes_and_keeps_its_digits():
    assert sample("red", {"enum": ["red"]}).result == sample('"red"', {"enum": ["red"]}).result
    assert read_value("3.10", '{"type":"string"}') == "3.10"
