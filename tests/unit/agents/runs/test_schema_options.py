"""Which clients get a question's schema in an option."""

import pytest

from waggle.agents.command_lines import resolve_agent_spec
from waggle.agents.runs.schema_options import select_schema

STRICT, LOOSE = '{"type":"integer"}', '{"type":"object"}'


@pytest.mark.parametrize(
    ("spec", "schema", "is_passed"),
    [
        ("claude", LOOSE, True),
        ("a=codex:m -c x=1", STRICT, True),
        ("codex", LOOSE, False),
        ("claude:m --json-schema={}", STRICT, False),
        ("codex:m --output-schema mine.json", STRICT, False),
        ("claude -p", STRICT, False),
        ("gemini", STRICT, False),
    ],
)
def test_only_a_preset_gets_a_schema_that_it_accepts(spec, schema, is_passed):
    assert (select_schema(resolve_agent_spec(spec), schema) == schema) == is_passed
