"""No schema from the log and no reply freezes or crashes the process."""

import json

import pytest

from waggle.core.votes.answer_schemas import read_value
from waggle.core.votes.schemas import limits, validation


def build_doubling_schema(levels):
    definitions = {
        str(level): {"anyOf": [{"$ref": f"#/$defs/{level + 1}"}] * 2} for level in range(levels)
    }
    return {"$ref": "#/$defs/0", "$defs": {**definitions, str(levels): {"type": "null"}}}


HOSTILE = {
    "lookahead": ({"not": {"pattern": "^((?=a)a+)+$|b"}}, "a" * 60 + "b"),
    "Python's backtracking": ({"pattern": "(?a)^(a+)+$"}, "a" * 60 + "b"),
    "exponential references": (build_doubling_schema(60), "1"),
    "a cycle": ({"allOf": [{"$ref": "#"}]}, "1"),
    "a deep value": ({"type": "array", "items": {"$ref": "#"}}, "[" * 600 + "1" + "]" * 600),
    "a huge number": ({"type": "number", "multipleOf": 3e-300}, "1" + "0" * 4000),
    "no schema": ([1], "1"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", HOSTILE)
def test_hostile_input_is_malformed(name):
    schema, conclusion = HOSTILE[name]
    with pytest.raises(ValueError, match=r"\w"):
        read_value(conclusion, json.dumps(schema))


def test_an_ordinary_schema_starts_no_process(monkeypatch):
    monkeypatch.delattr(limits, "_ask_subprocess")
    words = {"pattern": "^([A-Za-z0-9]+ ?)*$"}
    schema = json.dumps({"items": {"$ref": "#/$defs/words"}, "$defs": {"words": words}})
    with pytest.raises(ValueError, match=r"\$\.1: .* does not match"):
        read_value(json.dumps(["a b", "word " * 40 + "!"]), schema)


def test_a_number_that_no_float_holds_is_left_to_the_other_process(monkeypatch):
    monkeypatch.setattr(limits, "_ask_subprocess", lambda _request: (True, "it was asked"))
    assert limits.find_problem("{}", "[1e-9999]") == "it was asked"


def test_a_meta_schema_is_not_read(tmp_path):
    path = tmp_path / "nothing.json"
    path.write_text('{"not": {}}')
    assert read_value("1", json.dumps({"$schema": path.as_uri(), "type": "integer"})) == 1


def test_a_panic_is_an_error_of_the_schema(monkeypatch):
    def panic(*_arguments, **_options):
        raise type("PanicException", (BaseException,), {})("overflow")

    monkeypatch.setattr(validation, "_build_validator", panic)
    with pytest.raises(validation.SchemaError, match="overflow"):
        validation.find_problem("{}", "1", is_lenient=False, is_linear=True)
