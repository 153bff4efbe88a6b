"""Print a line for each Pydantic type: its schema, and which values Pydantic accepts."""

# ruff: noqa: D101 - a docstring would become a part of the schema

import datetime as dt
import enum
import ipaddress
import json
import re
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal
from uuid import UUID

import pydantic
from pydantic import BaseModel, Field


class Color(enum.Enum):
    RED = "red"
    GREEN = "green"


class Line(BaseModel, extra="forbid"):
    price: float = Field(gt=0, multiple_of=0.01, json_schema_extra={"unit": "EUR"})


class Invoice(BaseModel):
    due: dt.date | None = None
    lines: list[Line]


class Tree(BaseModel):
    children: list[Tree]


class Cat(BaseModel):
    kind: Literal["cat"]
    lives: int


class Dog(BaseModel):
    kind: Literal["dog"]


class Column(BaseModel):
    type: str
    nullable: bool


class Box(BaseModel):
    value: int


def constrain(base: Any, **constraints: Any) -> Any:  # noqa: ANN401 - any type
    return Annotated[base, Field(**constraints)]


UUID1 = "c232ab00-9414-11ec-b3c8-9f6bdeced846"
UUID4 = "919108f7-52d1-4320-9bac-f847db4148a8"
SENTENCE = "The quick brown fox jumps over the lazy dog and runs far away"
MOMENTS = ["2026-03-01T09:30:00Z", "2026-03-01T09:30:00.5+01:00", "2026-03-01T09:30:00", "noon"]
CASES: dict[str, tuple[Any, list[Any]]] = {
    "integer range": (constrain(int, ge=1, lt=10), [1, 9, 0, 10, 2.5]),
    "large integer": (constrain(int, le=2**70), [2**70, 2**70 + 1]),
    "cents": (constrain(float, multiple_of=0.01), [19.99, 0.07, 20, 19.995]),
    "boolean": (bool, [True, False, "maybe"]),
    "string length": (constrain(str, min_length=3, max_length=4), ["Köln", "ab", "abcde"]),
    "literal": (Literal["yes", "no"], ["yes", "perhaps"]),
    "enum": (Color, ["red", "blue"]),
    "optional": (int | None, [1, None, "none"]),
    "list": (constrain(list[int], min_length=1), [[1, 2], [], ["a"]]),
    "tuple": (tuple[int, str], [[1, "a"], ["a", 1], [1, "a", 2]]),
    "set": (set[int], [[1, 2], ["a"]]),
    "dictionary": (dict[Color, int], [{"red": 1}, {"blue": 1}, {"red": "a"}]),
    "date": (dt.date, ["2024-02-29", "2026-02-29", "next Tuesday"]),
    "datetime": (dt.datetime, MOMENTS),
    "aware datetime": (pydantic.AwareDatetime, MOMENTS),
    "time": (dt.time, ["09:30:00", "09:30", "09:30:00Z", "25:00:00"]),
    "timedelta": (dt.timedelta, ["P3D", "PT1.5S", "PT1H5S", "-P1D", "a while"]),
    "decimal": (Decimal, ["19.99", 19.99, "cheap"]),
    "uuid": (UUID, [UUID1, UUID4, "123"]),
    "uuid4": (pydantic.UUID4, [UUID4, UUID1, "123"]),
    "email": (pydantic.EmailStr, ["ann@example.org", "jörg@example.org", "ann"]),
    "url": (pydantic.AnyUrl, ["https://example.org/?a=1", "https://example.org/Köln", "home"]),
    "ipv4": (ipaddress.IPv4Address, ["192.0.2.1", "192.0.2.256"]),
    "any address": (pydantic.IPvAnyAddress, ["192.0.2.1", "2001:db8::1", "host"]),
    "network": (ipaddress.IPv4Network, ["192.0.2.0/24", "192.0.2.0/33"]),
    "paths": (list[Path], [["src/a.py"], [1]]),
    "secret": (constrain(pydantic.SecretStr, min_length=8), ["long enough", "a"]),
    "base64": (pydantic.Base64Str, ["aGVsbG8=", "a"]),
    "letters": (constrain(str, pattern=r"^\p{L}+$"), ["Köln", "R2D2"]),
    "word": (constrain(str, pattern=r"^\w+$"), ["Köln", "a_1", "a b"]),
    "words": (constrain(str, pattern="^([A-Za-z0-9]+ ?)*$"), [SENTENCE, SENTENCE + "!"]),
    "python pattern": (constrain(str, pattern=re.compile(r"^(?P<n>.)(?P=n)\Z")), ["aa", "ab"]),
    "nested models": (
        Invoice,
        [
            {"due": "2026-03-01", "lines": [{"price": 19.99}]},
            {"due": None, "lines": []},
            {"due": "soon", "lines": []},
            {"lines": [{"price": 1, "tax": 0}]},
        ],
    ),
    "recursive model": (Tree, [{"children": [{"children": []}]}, {"children": [{}]}]),
    "tagged union": (
        constrain(Cat | Dog, discriminator="kind"),
        [{"kind": "cat", "lives": 9}, {"kind": "dog"}, {"kind": "cat"}],
    ),
    "keywords as fields": (Column, [{"type": "int", "nullable": True}, {"type": "int"}]),
    "field named value": (Box, [{"value": 1}, {"value": "a"}]),
}


def main() -> None:
    for name, (python_type, values) in CASES.items():
        adapter = pydantic.TypeAdapter(python_type)
        verdicts: dict[str, list[object]] = {"valid": [], "invalid": []}
        for value in values:
            try:
                adapter.validate_json(json.dumps(value))
                verdicts["valid"].append(value)
            except pydantic.ValidationError:
                verdicts["invalid"].append(value)
        library = f"Pydantic {pydantic.VERSION}"
        case = {"library": library, "name": name, "schema": adapter.json_schema(), **verdicts}
        print(json.dumps(case))


if __name__ == "__main__":
    main()
