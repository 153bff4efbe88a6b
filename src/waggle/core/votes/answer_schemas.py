"""The JSON Schemas that conclusions must fit. Pure; jsonschema is loaded on first use."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from waggle.base.errors import WaggleError
from waggle.base.utils.text_encodings import decode_saved_text
from waggle.core.votes import conclusions

if TYPE_CHECKING:
    from jsonschema.protocols import Validator

SCHEMA_BYTES_MAX = 12 * 1024
"""A schema of this size fits into a task's entry beside the longest prompt."""
PROBLEM_CHARS_MAX = 300


def decode_schema_file(content: bytes) -> str:
    """Return the text of a schema file. Raise `invalid` if its encoding is not recognized."""
    text, _ = decode_saved_text("the schema file", content, binary_hint="Save the schema as JSON.")
    return text.removeprefix("\ufeff")


@lru_cache(maxsize=64)
def compact_schema(text: str) -> str:
    """Return the JSON Schema `text` as a task stores it. Raise `invalid` if it is unusable."""
    try:
        schema = json.loads(text)
        _check_schema(schema)
    except (ValueError, RecursionError) as error:
        raise WaggleError(
            "invalid",
            f"the schema is invalid: {str(error)[:PROBLEM_CHARS_MAX]}",
            'Nothing was asked. Give a JSON Schema, such as {"type": "integer"}.',
        ) from error
    return encode_schema(schema)


def encode_schema(schema: object) -> str:
    """Return a valid `schema` as a task stores it. Raise `limit` if it is too large."""
    # Models tend to answer in the order of the properties, so that order is kept.
    text = json.dumps(schema, separators=(",", ":"), ensure_ascii=False)
    if len(text.encode(errors="replace")) > SCHEMA_BYTES_MAX:
        raise WaggleError(
            "limit",
            f"the schema is larger than {SCHEMA_BYTES_MAX // 1024} KiB",
            "Nothing was asked. Move its descriptions into the prompt.",
        )
    return text


def _check_schema(schema: object) -> None:
    """Raise ValueError unless `schema` is valid and has everything that it refers to."""
    from jsonschema import Draft202012Validator, SchemaError, validators
    from referencing import Registry, Resource
    from referencing.exceptions import Unresolvable
    from referencing.jsonschema import DRAFT202012

    if not isinstance(schema, dict):
        raise ValueError("it is not a JSON object")  # noqa: TRY004 - the caller passed a text
    try:
        dialect = validators.validator_for(schema, default=Draft202012Validator)
        dialect.check_schema(schema)
    except SchemaError as error:
        raise ValueError(f"{error.json_path}: {error.message}") from error
    except (TypeError, AttributeError) as error:
        raise ValueError("its $schema is not a URI") from error
    root = Resource.from_contents(schema, default_specification=DRAFT202012)
    for resolver, reference in _iter_references(Registry().resolver_with_root(root), root):
        try:
            resolver.lookup(reference)
        except Unresolvable as error:
            raise ValueError(f"it does not contain {reference}, and none is downloaded") from error


def _iter_references(resolver: Any, resource: Any) -> Iterator[tuple[Any, str]]:  # noqa: ANN401 - referencing does not export these types
    """Yield each `$ref` in `resource`, after the resolver of the place where it is."""
    contents = resource.contents
    if isinstance(contents, dict) and "$ref" in contents:
        yield resolver, contents["$ref"]
    for child in resource.subresources():
        yield from _iter_references(resolver.in_subresource(child), child)


@lru_cache(maxsize=16)
def _build_validator(schema_text: str) -> Validator:
    from jsonschema import Draft202012Validator, validators
    from referencing import Registry

    schema = json.loads(schema_text)
    dialect = validators.validator_for(schema, default=Draft202012Validator)
    # With an empty registry, a `$ref` in another device's task downloads nothing.
    return dialect(schema, registry=Registry())


def read_recorded_value(conclusion: str, schema: str) -> object:
    """Return the JSON value in the `conclusion` of a recorded sample, or raise ValueError."""
    return read_value(conclusion, schema)


def read_value(conclusion: str, schema: str) -> object:
    """Return the JSON value in `conclusion` that fits `schema`, or raise ValueError."""
    readings: list[Any] = conclusions.list_readings(conclusion)
    try:
        validator = _build_validator(schema)
        for value in readings:
            if validator.is_valid(value):
                return value
        problem = next(iter(validator.iter_errors(readings[0]))).message
    except Exception as error:  # noqa: BLE001 - a schema from the log can fail in any way
        problem = f"the schema cannot be applied: {error}"
    raise ValueError(problem[:PROBLEM_CHARS_MAX])
