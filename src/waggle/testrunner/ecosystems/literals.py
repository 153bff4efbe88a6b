"""Find and vary calls with literal arguments in JavaScript, Go and Rust, using a simple lexer.

A call is skipped unless all its arguments are numbers, strings, lists or similar literals. A lexing
mistake therefore costs one input at most.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec

from waggle.testrunner.ecosystems.calls import TestCall

_TOKEN = re.compile(
    r"""(?P<gap>\s+|//[^\n]*|/\*.*?\*/)
    |(?P<text>"(?:\\.|[^"\\])*"|`[^`]*`|'(?:\\[^']+|[^'\\\n])')
    |(?P<number>\d(?:[\w]|\.(?=\d))*)
    |(?P<name>[A-Za-z_$][\w$]*)
    |(?P<sign>::|=>|:=|\.\.\.|.)""",
    re.VERBOSE | re.DOTALL,
)
_SINGLE_QUOTED = re.compile(r"'((?:\\.|[^'\\\n])*)'")
_INTEGER = re.compile(r"(\d+)((?:_?[iu](?:8|16|32|64|128|size))?)")
_DECIMAL = re.compile(r"\d+\.\d+")
_BRACKET_PAIRS = {"(": ")", "[": "]", "{": "}"}
_LITERAL_PUNCTUATION = frozenset("()[]{},:-&!")
VARIED_VALUES_MAX = 12
"""Maximum number of values in one call that are varied."""


class LexicalToken(NamedTuple):
    """A lexical token."""

    kind: str
    text: str


Tokens = Sequence[LexicalToken]


def tokenize_source(text: str, *, single_quoted_strings: bool = False) -> list[LexicalToken]:
    """Split source code into tokens, without whitespace and comments."""
    if single_quoted_strings:  # convert to double quotes, as in the other languages
        text = _SINGLE_QUOTED.sub(lambda match: '"' + match[1].replace('"', '\\"') + '"', text)
    return [
        LexicalToken(str(match.lastgroup), match[0])
        for match in _TOKEN.finditer(text)
        if match.lastgroup != "gap"
    ]


def find_closing_bracket(tokens: Tokens, start: int) -> int:
    """Return the index of the bracket that closes the one at `start`, or the last index."""
    depth = 0
    for index in range(start, len(tokens)):
        if tokens[index].kind == "sign":
            depth += (tokens[index].text in "([{") - (tokens[index].text in ")]}")
            if not depth:
                return index
    return len(tokens) - 1


def split_items(tokens: Tokens, start: int) -> list[Tokens]:
    """Return the comma-separated items inside the brackets that open at `start`."""
    items: list[Tokens] = []
    begin = index = start + 1
    end = find_closing_bracket(tokens, start)
    while index < end:
        if tokens[index].text in _BRACKET_PAIRS:
            index = find_closing_bracket(tokens, index)
        elif tokens[index].text == ",":
            items.append(tokens[begin:index])
            begin = index + 1
        index += 1
    return [item for item in [*items, tokens[begin:end]] if item]


def join_tokens(tokens: Tokens) -> str:
    """Return `tokens` as source code."""
    text, previous = "", LexicalToken("sign", "")
    for token in tokens:
        needs_space = previous.text in {",", ":"} or {previous.kind, token.kind} <= {
            "name",
            "number",
        }
        text += f" {token.text}" if text and needs_space else token.text
        previous = token
    return text


def is_literal(tokens: Tokens, names: frozenset[str]) -> bool:
    """Return whether `tokens` contain only literals and the allowed `names`."""
    return all(
        token.kind in {"text", "number"}
        or token.text in _LITERAL_PUNCTUATION
        or token.text in names
        or (token.kind == "name" and following.text == ":")
        for token, following in zip(tokens, [*tokens[1:], LexicalToken("sign", "")], strict=True)
    ) and not any(token.text.startswith("`") and "${" in token.text for token in tokens)


class CallInTest(NamedTuple):
    """A function call found in a test."""

    path: tuple[str, ...]
    """The function's qualified name, split into parts."""
    arguments: tuple[Tokens, ...]
    position: int


def find_calls(tokens: Tokens) -> Iterator[CallInTest]:
    for index, token in enumerate(tokens[:-1]):
        if token.kind != "name" or tokens[index + 1].text != "(":
            continue
        path, first = [token.text], index
        while first > 1 and tokens[first - 1].text in {".", "::"}:
            first -= 2
            path.insert(0, tokens[first].text)
        if first and tokens[first - 1].text in {"fn", "func", "function", "."}:
            continue
        yield CallInTest(tuple(path), tuple(split_items(tokens, index + 1)), index)


class CaseTable(NamedTuple):
    """A table of test cases, and the range of tokens in which its variables are bound."""

    begin: int
    end: int
    rows: Sequence[Mapping[str, Tokens]]
    """For each case, its values by variable name."""


def expand_arguments_per_case(
    call: CallInTest, tables: Sequence[CaseTable], names: frozenset[str]
) -> Iterator[str]:
    """Yield the literal argument lists of `call`, one for each case of its enclosing table."""
    enclosing = [item for item in tables if item.begin <= call.position < item.end]
    for row in enclosing[-1].rows if enclosing else [{}]:
        arguments = [row.get(join_tokens(item), item) for item in call.arguments]
        if all(is_literal(item, names) for item in arguments):
            yield ", ".join(map(join_tokens, arguments))


def find_loop_tables(tokens: Tokens) -> Iterator[CaseTable]:
    """Yield the tables of loops such as `for (const [a, b] of [[1, 2]])` or `for (a, b) in [...]`.

    The list may be a literal in the loop header or a variable that was assigned earlier.
    """
    lists: dict[str, int] = {}
    for index, token in enumerate(tokens[:-2]):
        if token.kind == "name" and tokens[index + 1].text in {"=", ":="}:
            lists[token.text] = index + 2
        if token.text != "for":
            continue
        pattern_start = index + 1
        if tokens[index + 2].text in {"const", "let", "var"}:
            pattern_start += 2
        if tokens[pattern_start].text not in {"(", "["}:
            continue
        iterable = find_closing_bracket(tokens, pattern_start) + 2
        while iterable < len(tokens) and tokens[iterable].text in {"&", "vec", "!"}:
            iterable += 1
        if iterable >= len(tokens):
            return
        begin = lists.get(tokens[iterable].text, iterable)
        names = [join_tokens(token) for token in split_items(tokens, pattern_start)]
        body = next(
            (
                position
                for position in range(find_closing_bracket(tokens, iterable), len(tokens))
                if tokens[position].text == "{"
            ),
            0,
        )
        yield CaseTable(
            body, find_closing_bracket(tokens, body), parse_table_rows(tokens, begin, names)
        )


def parse_table_rows(
    tokens: Tokens, start: int, names: Sequence[str]
) -> list[Mapping[str, Tokens]]:
    """Return the rows of the nested list at `start`, with their values bound to `names`."""
    while start < len(tokens) and tokens[start].text in {"&", "vec", "!"}:
        start += 1
    if start >= len(tokens) or tokens[start].text != "[":
        return []
    rows = [
        split_items(item, 0) for item in split_items(tokens, start) if item[0].text in {"(", "["}
    ]
    return [dict(zip(names, row, strict=False)) for row in rows]


def generate_call_variants(call: TestCall) -> Iterator[TestCall]:
    """Yield variants of `call`, each with one value changed."""
    for arguments in _vary_arguments(call.arguments):
        yield msgspec.structs.replace(call, arguments=arguments)


def _vary_arguments(text: str) -> Iterator[str]:
    tokens = tokenize_source(text)
    indexes = [
        position for position, token in enumerate(tokens) if token.kind in {"number", "text"}
    ]
    indexes += [
        position
        for position, token in enumerate(tokens)
        if token.text in {"[", "{", "true", "false"}
    ]
    for index in indexes[:VARIED_VALUES_MAX]:
        token, previous = tokens[index], tokens[index - 1].text if index else ""
        if token.text in _BRACKET_PAIRS:
            yield from _vary_collection(tokens, index)
            continue
        for variant in _vary_scalar(token, signed=previous == "-"):
            yield join_tokens(
                [*tokens[:index], LexicalToken(token.kind, variant), *tokens[index + 1 :]]
            )


def _vary_collection(tokens: Tokens, start: int) -> Iterator[str]:
    """Yield `tokens` with the list or map at `start` emptied, truncated, reversed and doubled."""
    items, end = split_items(tokens, start), find_closing_bracket(tokens, start)
    if len(items) > 1 or tokens[start].text == "[":
        for changed in (items[:0], items[:1], items[::-1], items * 2):
            middle = ", ".join(map(join_tokens, changed))
            yield join_tokens(tokens[: start + 1]) + middle + join_tokens(tokens[end:])


def _vary_scalar(token: LexicalToken, *, signed: bool) -> Iterator[str]:
    if token.text in {"true", "false"}:
        yield "false" if token.text == "true" else "true"
    elif integer := _INTEGER.fullmatch(token.text):
        value = int(integer[1])
        for variant in (value + 1, value - 1, 0, -value, value * 10, value * 10 + 7):
            if variant >= 0 or not signed:  # avoid "--1"
                yield f"{variant}{integer[2]}"
    elif _DECIMAL.fullmatch(token.text):
        yield from ("0.0", str(float(token.text) + 0.5), str(float(token.text) * 10))
    elif token.kind == "text" and "\\" not in token.text:
        quote, text = token.text[0], token.text[1:-1]
        variants = (text.swapcase(),) if quote == "'" else _vary_string(text)
        yield from (f"{quote}{variant}{quote}" for variant in variants)


def _vary_string(text: str) -> tuple[str, ...]:
    return "", text[:1], text + text, f" {text} ", text.swapcase(), text[::-1]
