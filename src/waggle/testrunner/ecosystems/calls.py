"""Calls of a candidate's functions, and what a language provides for differential testing."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import zip_longest

from msgspec import Struct

CALLS_MAX = 400
ARGUMENTS_CHARS_MAX = 120
VALUE_CHARS_MAX = 200
CALL_TIMEOUT_S = 2
"""Time limit for one call."""
NO_VALUE = "no value: it hangs, or ends the program"
"""The value recorded for a call that does not return."""
_SERIALIZED_CALL = re.compile(r"(\w+) ([^#]+)#([\w$]+)\((.*)\)", re.DOTALL)
_ADDRESS = re.compile(r"\b0x[0-9a-fA-F]{6,}")


class TestCall(Struct, frozen=True, rename={"location": "place", "arguments": "given"}):
    """A function call with literal arguments. The renamed fields are stored in question.json."""

    language: str
    location: str
    """Where the function is defined: a module, a file or a directory."""
    function: str
    arguments: str
    """The source text between the parentheses."""

    def __str__(self) -> str:
        return f"{self.function}({self.arguments})"

    @property
    def serialized(self) -> str:
        """The call as it is stored in the log."""
        return f"{self.language} {self.location}#{self}"


def parse_call(serialized: str) -> TestCall | None:
    """Parse a call as it is stored in the log. Return None if it is malformed."""
    match = _SERIALIZED_CALL.fullmatch(serialized)
    if match is None or match[2].startswith("/") or ".." in match[2].split("/"):
        return None
    return TestCall(*match.groups())


class Sources(Struct, frozen=True, kw_only=True):
    """The files in which a language searches for calls."""

    paths: frozenset[str]
    changed: Sequence[tuple[str, str]]
    """The path and text of each source file that a candidate changed, once for each distinct text.
    """
    tests: Sequence[tuple[str, str]]
    dependents: Sequence[tuple[str, str]] = ()
    """The other source files through which a call may reach the changed ones."""


class Language(Struct, frozen=True, kw_only=True):
    """How to find and run calls in one language."""

    name: str
    """A single word, used in serialized calls."""
    title: str
    """The display name, as an item of a list."""
    files: re.Pattern[str]
    """Matches the paths that are written in this language."""
    tests: re.Pattern[str]
    """Matches those of them that are tests."""
    find_calls: Callable[[Sources], list[TestCall]]
    """Returns the calls of tests that may reach the changed code, direct ones first, then variants
    with one argument changed.
    """
    write_probe: Callable[[str, Mapping[int, TestCall], str, Sequence[str]], str]
    """Writes a probe program that makes the calls in order, and returns the command that runs it.

    Its arguments are the checkout directory, the calls by index, a marker, and the task's test
    commands. The probe prints the marker when it starts. For each call it then prints a line with
    the marker, the index and the value. The value is omitted if the call does not return.
    """
    compiled_suffix: str = ""
    """The suffix, after the marker, of a probe that must be compiled. Each location then gets its
    own.
    """
    template: str = ""
    """The source of a compiled probe. Each call takes one line, starting at `{calls}`."""

    def find_uncompilable_calls(self, marker: str, output: str) -> set[int]:
        """Return the positions of the calls in the last probe that did not compile."""
        if not self.compiled_suffix:
            return set()
        first = self.template.partition("{calls}")[0].count("\n") + 1
        lines = re.findall(rf"{marker}{re.escape(self.compiled_suffix)}:(\d+):", output)
        return {int(line) - first for line in lines if int(line) >= first}


def write_calls_file(checkout_dir: str, calls: Mapping[int, TestCall], marker: str) -> str:
    """Write `calls` as JSON into the checkout for a probe to read. Return the file name."""
    rows = [[index, call.location, call.function, call.arguments] for index, call in calls.items()]
    with open(os.path.join(checkout_dir, f"{marker}.json"), "w", encoding="utf-8") as file:
        json.dump(rows, file)
    return f"{marker}.json"


class ProbeOutput(Struct, frozen=True):
    """What a probe program printed."""

    values: Mapping[int, str]
    """Values by call index; "" for a value that cannot be compared."""
    started: bool = False
    error: str = ""
    """The reason why the probe could not make any call, if it gave one."""


def parse_probe_output(output: str, marker: str) -> ProbeOutput:
    """Parse the marked lines in a probe program's `output`."""
    values: dict[int, str] = {}
    error, started = "", False
    for row in re.finditer(rf"^{marker}(\d+|why)?(?: (.*))?$", output, re.MULTILINE):
        number, value = row.groups()
        started = True
        if number == "why":
            error = value or ""
        elif number:
            is_incomparable = value and (len(value) > VALUE_CHARS_MAX or _ADDRESS.search(value))
            values[int(number)] = NO_VALUE if value is None else "" if is_incomparable else value
    return ProbeOutput(values, started, error)


def add_variants(
    calls: Sequence[TestCall], vary: Callable[[TestCall], Iterable[TestCall]]
) -> list[TestCall]:
    """Return `calls` followed by their variants, without duplicates or overlong calls.

    Variants are taken round-robin, so that every original call gets some.
    """
    rounds = zip_longest(*map(vary, calls))
    combined = dict.fromkeys(
        [*calls, *(call for variants in rounds for call in variants if call is not None)]
    )
    return [call for call in combined if len(call.arguments) <= ARGUMENTS_CHARS_MAX][:CALLS_MAX]
