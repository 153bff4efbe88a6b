"""An agent's answer becomes a sample, whose conclusion decides which samples agree."""

from __future__ import annotations

import json

import pytest
from hypothesis import example, given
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


def sample(text, schema=None, **terms):
    body = TaskAdd(
        title="Which?", wants_answer=True, schema=json.dumps(schema) if schema else "", **terms
    )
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
        ("ANSWER: 5\n\nWait, that is wrong.\n\nANSWER: 7", "7"),
        ("ANSWER: 5\n\n> ANSWER: 7\n\n    ANSWER: 8\nIt prints `ANSWER: 9`.", "5"),
        ("ANSWER: 5\n\n````\n```\nANSWER: 7\n```\n````", "5"),
        ("ANSWER: ```\n5\n```\nNo.\nANSWER: 7", "7"),
        ("ANSWER: 5\n\nI checked. **FINAL ANSWER:** 5", "5"),
        ("ANSWER: 5\n\nMy final answer: **5**.", "5"),
        ("ANSWER: 5\n\nEvidence for this answer: I counted.", "5"),
    ],
)
def test_the_conclusion_is_the_first_part_after_the_marker(text, conclusion):
    assert text[slice(*sample(text).conclusion)] == conclusion


@pytest.mark.parametrize(
    "texts",
    [
        ("42", "ANSWER: 42\n\nI counted.", "**ANSWER:** **42**.", "**ANSWER: 42**", "`42`"),
        ("Paris", "paris.", "ANSWER: *PARIS*\nCONFIDENCE: 10"),
        ("New York", "new  york"),
        ("No, it isn't", "NO, IT ISN'T"),
        ("Section 4", "section 4"),
        ('{"a": 1, "b": [2]}', 'ANSWER:\n```json\n{"b":[2.0],\n"a":1}\n```'),
    ],
)
def test_these_answers_agree(texts):
    assert len({sample(text).result for text in texts}) == 1


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("3.10", "3.1"),
        ("git branch -d old", "git branch -D old"),
        ("README.md", "readme.md"),
        ("git switch Main", "git switch main"),
        ("UserId", "UserID"),
        ("MAX_SIZE", "max_size"),
        ("About 5 MB", "About 5 Mb"),
        ("echo 'a  b'", "echo 'a b'"),
        ("__init__", "init"),
        ("src/**", "src/"),
        ("git add .", "git add"),
        ("-1", "1"),
        ("[1, 2]", "[2, 1]"),
        ('{"a": "X"}', '{"a": "x"}'),
        ('{"a": true}', '{"a": 1}'),
        ("[1.000000000000000001]", "[1.000000000000000002]"),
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


SET = {"type": "array", "uniqueItems": True}


@pytest.mark.parametrize(
    ("schema", "layout", "is_set"),
    [
        (SET, "%s", True),
        ({"properties": {"a": {"$ref": "#/$defs/s"}}, "$defs": {"s": SET}}, '{"a": %s}', True),
        ({"items": {"anyOf": [SET, {"type": "null"}]}}, "[%s, null]", True),
        ({"properties": {"a": SET}}, '{"b": %s}', False),
        ({"anyOf": [SET, {"type": "array"}]}, "%s", False),
        ({**SET, "prefixItems": [{}]}, "%s", False),
    ],
)
@given(items=st.permutations([2, 10, "a", None, {"b": 1}]))
def test_order_counts_except_in_a_set(schema, layout, is_set, items):
    first, second = (sample(layout % json.dumps(order), schema) for order in (items, items[::-1]))
    assert not first.malformed
    assert (first.result == second.result) is is_set


@given(st.text("A NSWER:`*{[\n.1", max_size=30))
def test_any_text_is_kept_with_a_conclusion_or_a_reason(text):
    body = sample(text)
    assert body.text == text
    assert body.malformed or text[slice(*body.conclusion)].strip()


def test_only_a_long_answer_is_attached():
    short, long = (sample("ANSWER: 1\n\n" + "x" * size) for size in (9, INLINE_ANSWER_BYTES_MAX))
    assert (bool(short.files), bool(long.files)) == (False, True)
    assert short.result == long.result


@pytest.mark.parametrize(
    "text", ["many", "4.5", "4.0000000000000000001", '"4"', "true", "NaN", "ANSWER:"]
)
def test_a_sample_that_does_not_fit_the_schema_is_kept_as_malformed(text):
    body = sample(text, {"type": "integer"})
    assert body.malformed
    assert body.text == text


def test_a_string_needs_no_quotes_and_keeps_its_digits():
    assert sample("red", {"enum": ["red"]}).result == sample('"red"', {"enum": ["red"]}).result
    assert read_value("3.10", '{"type":"string"}') == "3.10"


@pytest.mark.parametrize(
    "end",
    ["FINAL ANSWER: 7", "Final answer: 7", "**Final Answer**: 7", "Wait, no. ANSWER: 7", "ANSWER:"],
)
def test_an_answer_that_may_have_been_taken_back_does_not_count(end):
    assert sample(f"ANSWER: 5\n\n{end}").malformed


@given(JSON_VALUES, JSON_VALUES)
@example("Yes", "yes")
@example("1", 1)
def test_values_for_a_schema_agree_only_if_they_are_equal(first, second):
    texts = [json.dumps(value, sort_keys=True) for value in (first, second)]
    assert len({sample(text, {"minLength": 0}).result for text in texts}) == len(set(texts))


@pytest.mark.parametrize(
    ("text", "counts"),
    [
        ('17 * 23 = 391, so:\n\n```json\n{"a": 1}\n```\nI hope that helps.', True),
        ('```py\nprint({"a": 2})\n```\nHere it is: {"a": 1}', True),
        ('ANSWER: As follows:\n\n{"a": 1}', True),
        ('{"a": 2}\nNo, rather:\n{"a": 1}', False),
        ('```json\n{"a": 1}\n```\nWait, it is {"a": ', False),
        ('It is not {"a": 1}.', False),
        ('You wrote:\n> it is: {"a": 1}', False),
        ('ANSWER: unknown\n\nThe file has:\n{"a": 1}', False),
        ('So:\n{"b": [\n{"a": 1}\n', False),
        ('So:\n{b:\n{"a": 1}\n}', False),
    ],
)
def test_the_only_json_in_a_reply_is_its_value(text, counts):
    body = sample(text, {"type": "object"})
    assert bool(body.malformed) != counts
    assert body.malformed or text[slice(*body.conclusion)] == '{"a": 1}'


def test_only_the_named_fields_count():
    def count(**record):
        return sample(json.dumps(record), {"type": "object"}, vote_on=("label",)).result

    assert count(label="a", why="x") == count(label="a", why="y") != count(label="A", why="x")
    assert count(why="x") != count(why="y")


def test_reasoning_is_never_a_conclusion():
    assert sample("I add.\nANSWER: 7", wants_reasoning=True).result == sample("7").result
    assert sample("7", wants_reasoning=True).result == sample("7").result
    assert sample("I add.\nIt is 7.", wants_reasoning=True).malformed
