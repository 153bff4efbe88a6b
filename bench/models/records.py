"""What each arm has answered, as one line of JSON for each chain."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import msgspec
from msgspec import Struct

RECORDS_FILE = Path(__file__).with_name("chains.jsonl")


class StepRecord(Struct, frozen=True, array_like=True):
    """The replies to one step, and what `decide` has made of them."""

    chosen: int | None
    """None if the step stayed open."""
    replies: list[str | None]
    """In the order of their sample numbers. None is a reply that did not count."""


class ChainRecord(Struct, frozen=True):
    """One chain of one arm."""

    arm: str
    seed: int
    calls: int
    """Includes the calls of a check, as `tokens` does."""
    tokens: dict[str, int]
    """The tokens of prompts and replies, by model."""
    steps: list[StepRecord]
    version: str = ""
    """The version of waggle that asked the model."""


def read_records(path: Path) -> list[ChainRecord]:
    """Return the records in `path`, which may be missing."""
    if not path.exists():
        return []
    return msgspec.json.Decoder(ChainRecord).decode_lines(path.read_bytes())


def append_records(path: Path, records: Iterable[ChainRecord]) -> None:
    with path.open("ab") as file:
        file.write(msgspec.json.Encoder().encode_lines(records))


def replace_arms(path: Path, records: list[ChainRecord]) -> None:
    """Write `records` to `path`, and keep what it holds about other arms."""
    arms = {record.arm for record in records}
    kept = [record for record in read_records(path) if record.arm not in arms]
    ordered = sorted(kept + records, key=lambda record: (record.arm, record.seed))
    path.write_bytes(msgspec.json.Encoder().encode_lines(ordered))
