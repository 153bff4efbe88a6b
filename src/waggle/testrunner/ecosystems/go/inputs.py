"""Find calls of a package's functions in its Go tests, including table-driven tests."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from posixpath import dirname

from waggle.base.utils.files import write_file
from waggle.testrunner.ecosystems import literals
from waggle.testrunner.ecosystems.calls import (
    CALL_TIMEOUT_S,
    Language,
    Sources,
    TestCall,
    add_variants,
)
from waggle.testrunner.ecosystems.go.canaries import PACKAGE_CLAUSE
from waggle.testrunner.ecosystems.literals import CaseTable, Tokens
from waggle.testrunner.ecosystems.project_files import Project

_LITERAL_NAMES = frozenset(
    {"true", "false", "nil", "string", "bool", "byte", "rune", "int", "int8", "int16", "int32",
     "int64", "uint", "uint8", "uint16", "uint32", "uint64", "float32", "float64", "map"}
)  # fmt: skip
_FUNCTION = re.compile(r"^func (\w+)[(\[]", re.MULTILINE)
_PROBE_TEMPLATE = """\
package {package}

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func format{mark}(values ...interface{{}}) string {{
	texts := []string{{}}
	for _, value := range values {{
		if _, isError := value.(error); isError {{
			texts = append(texts, "an error")
		}} else {{
			texts = append(texts, fmt.Sprintf("%#v", value))
		}}
	}}
	return strings.Join(strings.Fields(strings.Join(texts, ", ")), " ")
}}

func Test_{mark}(t *testing.T) {{
	fmt.Println("\\n{mark}")
	for _, probe := range []struct {{
		number int
		call   func() string
	}}{{
{calls}
	}} {{
		call, result := probe.call, make(chan string, 1)
		go func() {{
			defer func() {{
				if recover() != nil {{
					result <- "panics"
				}}
			}}()
			result <- call()
		}}()
		select {{
		case value := <-result:
			fmt.Printf("\\n{mark}%d %s\\n", probe.number, value)
		case <-time.After({seconds} * time.Second):
			fmt.Printf("\\n{mark}%d\\n", probe.number)
		}}
	}}
}}
"""


def _find_calls(sources: Sources) -> list[TestCall]:
    functions: dict[str, set[str]] = {}
    for path, text in sources.changed:
        functions.setdefault(dirname(path) or ".", set()).update(_FUNCTION.findall(text))
    calls: list[TestCall] = []
    for path, text in sources.tests:
        location = dirname(path) or "."
        tokens = literals.tokenize_source(text)
        tables = list(_find_case_tables(tokens))
        for call in literals.find_calls(tokens):
            if len(call.path) <= 2 and call.path[-1] in functions.get(location, ()):
                argument_lists = literals.expand_arguments_per_case(call, tables, _LITERAL_NAMES)
                calls += [
                    TestCall("go", location, call.path[-1], arguments)
                    for arguments in argument_lists
                ]
    return add_variants(list(dict.fromkeys(calls)), literals.generate_call_variants)


def _write_probe(
    checkout_dir: str,
    calls: Mapping[int, TestCall],
    marker: str,
    commands: Sequence[str],  # noqa: ARG001 - common signature
) -> str:
    location = next(iter(calls.values())).location
    directory = os.path.join(checkout_dir, location)
    rows = [
        f"\t\t{{{index}, func() string {{ return format{marker}({call}) }}}},"
        for index, call in calls.items()
    ]
    text = _PROBE_TEMPLATE.format(
        package=_read_package_name(directory),
        mark=marker,
        calls="\n".join(rows),
        seconds=CALL_TIMEOUT_S,
    )
    write_file(os.path.join(directory, f"{marker}_test.go"), text.encode())
    go_test = f"go test -count=1 -vet=off -gcflags=-e -v -run '^Test_{marker}$'"
    return f"{go_test} {shlex.quote(f'./{location}')}"


def _read_package_name(directory: str) -> str:
    names = (name for name in sorted(os.listdir(directory)) if re.search(r"(?<!_test)\.go$", name))
    matches = map(PACKAGE_CLAUSE.search, map(Project(directory, {}).read_text, names))
    return next((match[1] for match in matches if match), "main")


def _find_case_tables(tokens: Tokens) -> Iterator[CaseTable]:
    """Yield the cases of `tests := []struct{ a, b int }{{1, 2}}` in `for _, c := range tests`.

    The slice literal may also appear in the loop header.
    """
    lists: dict[str, list[Mapping[str, Tokens]]] = {}
    for index, token in enumerate(tokens[:-1]):
        if (
            token.text == "struct"
            and tokens[index - 1].text == "]"
            and tokens[index + 1].text == "{"
        ):
            fields = _parse_field_names(tokens, index + 1)
            begin = literals.find_closing_bracket(tokens, index + 1) + 1
            rows = [
                _parse_table_row(row, fields)
                for row in literals.split_items(tokens, begin)
                if row[0].text == "{"
            ]
            variables = (
                tokens[position - 1].text
                for position in range(index, 0, -1)
                if tokens[position].text in _ASSIGNMENT_OPERATORS
            )
            lists[next(variables, "")] = rows
    for index, token in enumerate(tokens[:-4]):
        if token.text != "range":
            continue
        case, begin = tokens[index - 2].text, index + 1
        cases = lists.get(case if tokens[begin].text == "[" else tokens[begin].text)
        if tokens[begin].text == "[":
            begin = (
                literals.find_closing_bracket(
                    tokens, literals.find_closing_bracket(tokens, index + 4) + 1
                )
                + 1
            )
        begin = next(
            (position for position in range(begin, len(tokens)) if tokens[position].text == "{"),
            index,
        )
        if cases:
            rows = [{f"{case}.{field}": value for field, value in row.items()} for row in cases]
            yield CaseTable(begin, literals.find_closing_bracket(tokens, begin), rows)


_ASSIGNMENT_OPERATORS = {":=", "="}


def _parse_field_names(tokens: Tokens, start: int) -> list[str]:
    """Return the field names of the struct whose brace is at `start`.

    Tokens have no line breaks, so a name counts as a field if a comma or a type follows it, and
    whatever follows a field counts as its type.
    """
    names: list[str] = []
    index, end = start + 1, literals.find_closing_bracket(tokens, start)
    while index < end:
        names.append(tokens[index].text)
        index += 1
        if tokens[index].text == ",":
            index += 1
            continue
        while index < end and tokens[index].text in {"[", "]", "*", "map"}:
            index = (
                literals.find_closing_bracket(tokens, index) + 1
                if tokens[index].text == "["
                else index + 1
            )
        index += 1
        while index < end and tokens[index].text in {".", ";"}:
            index += 1 + (tokens[index].text == ".")
    return names


def _parse_table_row(tokens: Tokens, fields: Sequence[str]) -> Mapping[str, Tokens]:
    items = literals.split_items(tokens, 0)
    if all(len(item) > 2 and item[0].kind == "name" and item[1].text == ":" for item in items):
        return {item[0].text: item[2:] for item in items}
    return dict(zip(fields, items, strict=False))


GO = Language(
    name="go",
    title="Go",
    files=re.compile(r"\.go$"),
    tests=re.compile(r"_test\.go$"),
    find_calls=_find_calls,
    write_probe=_write_probe,
    compiled_suffix="_test.go",
    template=_PROBE_TEMPLATE,
)
