"""Find the assertions that can run and can fail in a test file, by the patterns of its dialect."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from waggle.testrunner.ecosystems.inspection.dialects import Dialect
from waggle.testrunner.ecosystems.inspection.scopes import Scope, Use
from waggle.testrunner.ecosystems.inspection.source_text import SourceText

HEADER_CHARS_MAX = 400
"""How far from a keyword to search for its annotations, condition or table."""

_NAME = re.compile(r"(?<![\w.$])[A-Za-z_]\w*+|(?<=\.)[A-Za-z_]\w*+(?=\()")
_FALSE = r"(?:false|0|nil|null|!\s*true|(?P<same>[\w.]+)\s*!==?\s*(?P=same))"
_NEVER = re.compile(
    rf"\b(?:if|while)\b\s*\(?\s*(?:[^\n{{|]{{0,200}}?&&\s*)?{_FALSE}\s*(?:&&(?![^\n{{]*\|\|)|[){{;\n])"
    r"|#\[cfg\((?:any\(\)|FALSE|false)\)\]\s*"
)
_ALWAYS = re.compile(r"\bif\s*\(?\s*(?:true|1)\s*\)?\s*(?:\{|;\s*then)?\s*\Z")
_GUARD = re.compile(r"(?:\b(?:if|for|while)\b[^\n{;]*\)|\belse|=>|->|&&|\|\||\\)\s*\Z")
_CATCH_ALL = re.compile(
    r"\s*catch\s*(?:\(\s*(?:(?:AssertionError|Throwable|Error)\s+)?\w+\s*\))?\s*\{"
)
_LITERAL = re.compile(
    r"""(?:[\d.]++|true|false|nil|null|undefined|None|"[^"$]*"|'[^']*'|[\s+*<>=!-])++"""
)
_TAUTOLOGY = re.compile(r"(.+?) ?===? ?\1|.*\|\| ?true|true ?\|\|.*")
_MATCHER = re.compile(r"\)\s*(?:\.\w+)+(?: \w+)?\(")
_TABLE_NAME = re.compile(r"[&$]?(?:Object\.\w+\()?(\w+)")
_EACH = re.compile(r"(?:\b(\w++)|\])\)?\s*\.(?:forEach|each|each_pair|each_with_index)\b")


class _Span(NamedTuple):
    """A part of a file that runs `repeats` times, or that is the body of `scope`."""

    start: int
    end: int
    repeats: int = 1
    scope: Scope | None = None


def read_scopes(source: str, dialect: Dialect) -> list[Scope]:
    """Return the top level of `source`, followed by its named functions."""
    if dialect.lexer == "php" and "<?" not in source:
        return []
    text = SourceText(source, dialect.lexer, by_indentation=dialect.by_indentation)
    top = Scope("", 0, is_entry=True)
    functions = list(_find_functions(text, dialect))
    spans = [*functions, *_find_dead_code(text, dialect), *_find_loops(text, dialect)]
    pending = sorted(spans, key=lambda span: (span.start, -span.end), reverse=True)
    declared = {span.scope.position for span in functions if span.scope}
    active: list[_Span] = []
    for position, name, assertions in sorted(_find_assertions_and_names(text, dialect)):
        while pending and pending[-1].start <= position:
            active.append(pending.pop())
        active = [span for span in active if span.end > position]
        scope, repeats = top, 1
        for span in active:
            if span.scope:
                scope, repeats = span.scope, repeats if span.scope.is_entry else 1
            repeats *= span.repeats
        if repeats and position not in declared:
            scope.uses.append(Use(name, position, repeats, assertions))
    return [top, *(span.scope for span in functions if span.scope)]


def _find_assertions_and_names(
    text: SourceText, dialect: Dialect
) -> Iterator[tuple[int, str, int]]:
    """Yield the offset, name and assertion count of each check, and of every other name."""
    names = {name.start(): name[0] for name in _NAME.finditer(text.code)}
    checks = {match.start(): (match, 1) for match in re.finditer(dialect.failure, text.code)}
    for match in re.finditer(dialect.assertion, text.code):
        checks.setdefault(
            match.start(), (match, int(not _is_always_true_assertion(text, match.end())))
        )
    for position, (match, count) in checks.items():
        # A plain name may be defined in the tests; then its definition determines what it asserts.
        is_plain = names.get(position) == match[0].rstrip("!( ")
        yield position, names.pop(position) if is_plain else "", count
    yield from ((position, name, 0) for position, name in names.items())


def _is_always_true_assertion(text: SourceText, position: int) -> bool:
    """Return whether the assertion whose arguments start at `position` cannot fail."""
    if text.code.startswith("(", position):
        arguments = text.split_items(position)
        if matcher := _MATCHER.match(text.code, text.find_closing_bracket(position)):
            arguments = arguments[:1] + text.split_items(matcher.end() - 1)
    else:
        line = text.text[position : text.find_statement_end(position)]
        arguments = [argument.strip() for argument in line.split(",")]
    arguments = [argument for argument in arguments if argument not in {"t", "s.T()", ""}]
    if not arguments or len(arguments[0]) > HEADER_CHARS_MAX:
        return False
    return (
        all(map(_LITERAL.fullmatch, arguments))
        or arguments[:1] == arguments[1:2]
        or bool(_TAUTOLOGY.fullmatch(arguments[0]))
    )


def _find_functions(text: SourceText, dialect: Dialect) -> Iterator[_Span]:
    for match in re.finditer(dialect.definition, text.code):
        name, start = match[match.lastindex or 0], match.start(match.lastindex or 0)
        before = text.code[max(start - HEADER_CHARS_MAX, 0) : start]
        header = re.split(r";|[{}][ \t]*\n", before)[-1]
        is_entry = bool(re.match(dialect.entry, name) or re.search(dialect.annotation, header))
        yield _Span(start, text.find_body_end(start), scope=Scope(name, start, is_entry))


def _find_dead_code(text: SourceText, dialect: Dialect) -> Iterator[_Span]:
    """Yield the parts that never run, and those whose failures are ignored."""
    code = text.code
    for match in _NEVER.finditer(code):
        line = code.rfind("\n", 0, match.start()) + 1
        if dialect.by_indentation and code[line : match.start()].strip():
            yield _Span(line, match.end(), 0)  # a condition after its statement
            continue
        end = text.find_body_end(match.end() if match[0].startswith("#") else match.start())
        other = re.compile(r"\}\s*else\b").search(code, match.end(), end)
        yield _Span(match.start(), other.start() if other else end, 0)
    for match in re.finditer(r"\btry\s*\{", code):
        end = text.find_closing_bracket(match.end() - 1)
        if catch := _CATCH_ALL.match(code, end + 1):
            handler = code[catch.end() : text.find_closing_bracket(catch.end() - 1)]
            if not re.search(r"throw|assert|expect|fail|done|reject|=", handler):
                yield _Span(match.start(), end, 0)
    for match in re.finditer(rf"(?<![\w.])(?:{dialect.exit})", code):
        if span := _find_code_after_exit(text, match.start()):
            yield span


def _find_code_after_exit(text: SourceText, position: int) -> _Span | None:
    """Return what the exit statement at `position` skips, if it is unconditional."""
    before = text.code[max(position - HEADER_CHARS_MAX, 0) : position]
    if always := _ALWAYS.search(before):
        end = text.find_block_end(position - len(before) + always.start())
    elif re.search(r"(?:\A|[\n;{}])[ \t]*\Z", before) and not _GUARD.search(before):
        end = text.find_block_end(position)
        if re.search(r"(?:\bthen\b|\bdo\b|\|\||&&)[^\n]*\Z", before):
            return None  # a one-line shell block
    else:
        return None
    start = text.find_statement_end(position)
    label = re.compile(r"\n\s*(?:case\b|default\b)").search(text.code, start, end)
    return _Span(start, label.start() if label else end, 0)


def _find_loops(text: SourceText, dialect: Dialect) -> Iterator[_Span]:
    code = text.code
    for match in re.finditer(dialect.loop, code):
        start, end = match.end(), text.find_statement_end(match.end())
        if match[0].startswith("@"):  # the table annotates the next method
            end = text.find_closing_bracket(code.find("{", end))
        if code.startswith("(", start):
            header = code[start : text.find_closing_bracket(start)]
            source = re.match(r"[^;{]*?(?:\s(?:of|in|:)\s|\w+\s*=\s*(?=\{))\s*|\(\s*", header)
            if ";" in header or source is None:
                continue
            start += source.end()
        yield _Span(match.start(), end, _count_rows(text, start))
    for match in _EACH.finditer(code):
        table = match.start() if match[1] else text.find_enclosing_bracket(match.start())
        yield _Span(match.end(), text.find_body_end(match.end()), _count_rows(text, table))


def _count_rows(text: SourceText, position: int) -> int:
    """Return the length of the table or named table at `position`; 1 if it is not a literal."""
    opener = _find_collection_literal_start(text, position)
    if opener is not None:
        return len(text.split_items(opener))
    name = _TABLE_NAME.match(text.code, position)
    if name is None:
        return 1
    assignment = re.compile(rf"\b{name[1]}\s*(?::=|(?::[^=\n]+)?=(?!=))\s*")
    values = [match.end() for match in assignment.finditer(text.code)]
    value = max((value for value in values if value < position), default=values[0] if values else 0)
    opener = _find_collection_literal_start(text, value) if value else None
    return 1 if opener is None else len(text.split_items(opener)) or 1  # it may be filled later


def _find_collection_literal_start(text: SourceText, position: int) -> int | None:
    """Return the opening bracket of the list or map literal at `position`, if there is one."""
    code = text.code
    typed = re.compile(r"(?:\[[\d.]*\]|map\[[\w.]+\]|\*)++[\w.]+ ?\{").match(code, position)
    if typed:
        if not re.search(r"\b(?:struct|interface) ?\{", typed[0]):
            return typed.end() - 1
        opener = text.find_closing_bracket(typed.end() - 1) + 1
        return opener if code.startswith("{", opener) else None
    plain = re.compile(
        r"&?(?:vec!)?\[|(?:new [\w.]+(?:\[\])+\s*)?\{|(?:Arrays\.asList|List\.of|listOf|array)\("
    ).match(code, position)
    return plain.end() - 1 if plain else None
