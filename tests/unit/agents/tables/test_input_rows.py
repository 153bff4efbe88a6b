"""A table reads the same however it was saved, or says why it is ambiguous."""

import csv
import datetime as dt
import enum
import io
import re
from decimal import Decimal
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.agents.tables import input_rows
from waggle.agents.tables.input_rows import convert_mappings, parse_table, read_cell_text
from waggle.agents.tables.template import RowTemplate
from waggle.base.errors import WaggleError

CLEAN = 'id,text\n1,"café, twice"\n2,"two\nlines"\n'
EXPECTED = [["1", "café, twice"], ["2", "two\nlines"]]


def read(data, needed=("text",), name="in.csv"):
    return parse_table(name, data.encode() if isinstance(data, str) else data, needed)


def read_texts(table):
    return [[read_cell_text(cell) for cell in row.cells] for row in table.rows]


@pytest.mark.parametrize(
    "data",
    [
        CLEAN,
        CLEAN.replace("\n", "\r\n").encode("utf-8-sig"),
        CLEAN.replace("\n", "\r"),
        CLEAN.encode("cp1252"),
        'id\ttext\n1\tcafé, twice\n2\t"two\nlines"\n'.encode("utf-16"),
        'sep=;\nid;text\n1;café, twice\n2;"two\nlines"\n',
        'Text\nExported today;;\n\n;id;TEXT ;\n;1; cafe\u0301, twice ;\n;;;\n;2;"two\nlines";\n',
        'id,text\n1,"café, twice"\nid,text\n2,"two\nlines"',
        '{"id": 1, "text": "café, twice"}\r\n\r\n{"text": "two\\nlines", "id": 2}',
        '[\n{"id": 1, "text": "café, twice"},\n{"text": "two\\nlines", "id": 2}]',
    ],
)
def test_every_saved_form_gives_the_same_cells(data):
    table = read(data)
    assert read_texts(table) == EXPECTED
    assert (table.find_column("Text"), len(table.columns)) == (1, 2)


def test_a_single_column_keeps_the_separators_of_other_locales():
    assert read_texts(read("text\na, b\nc\n")) == [["a, b"], ["c"]]
    assert read_texts(read('text\n"a, b"\nc; d\n')) == [["a, b"], ["c; d"]]


@pytest.mark.parametrize("line", ["call, text", "a;text", "text"])
def test_a_single_column_keeps_a_row_that_contains_its_name(line):
    assert read_texts(read(f"text\nfirst\n{line}\nlast\n")) == [["first"], [line], ["last"]]


@given(st.lists(st.text('a",', min_size=1, max_size=4), min_size=1, max_size=5))
def test_tab_separated_text_without_quoting_keeps_its_rows(texts):
    table = read("text\tid\n" + "".join(f"{text}\t7\n" for text in texts))
    assert [row.cells[1] for row in table.rows] == ["7"] * len(texts)


@given(st.lists(st.text('a",\n').map("a{}".format), min_size=1, max_size=5), st.integers(1, 2))
def test_tab_separated_text_with_quoting_keeps_its_cells(texts, width):
    rows = [[text, "7"][:width] for text in texts]
    file = io.StringIO()
    csv.writer(file, delimiter="\t").writerows([["text", "id"][:width], *rows])
    table = read(file.getvalue(), name="in.tsv")
    assert len(table.rows) == len(rows)
    assert width == 1 or [row.cells for row in table.rows] == rows


@pytest.mark.parametrize(
    ("data", "warning"),
    [
        (
            "id;text\r1;Błąd\r".encode("cp1250"),
            "Windows-1252, because it is not UTF-8. If the character '³¹' on line 2",
        ),
        ("id,text\n1,a\0b\n", "NUL character on line 2"),
        ("id,body\n1,a\n2,text\n3,b\n", "on line 3, and skipped"),
        ('id\ttext\n1\t"a\n2\tb"\n3\n', "read lines 2 to 3"),
        ('text\n"a\nb"\n', "read lines 2 to 3"),
        ('sep=;\n;\nid;text\n1;"é\nb"\n', ""),
        ('text\n"a" b\nc\n', ""),
    ],
)
def test_a_guess_is_reported(data, warning):
    warnings = read(data, name="in.tsv").warnings
    assert [warning in text for text in warnings] == [True] * bool(warning)


def test_a_data_frame_keeps_columns_with_the_same_name():
    frame = SimpleNamespace(shape=(1, 2), columns=["a", "a"], iter_rows=lambda: [(1, 2.5)])
    assert read_texts(convert_mappings(frame)) == [["1", "2.5"]]


def test_a_row_with_extra_cells_fails_alone_and_loses_no_text():
    first, second = read("id,text\n1,a, b\n2\n").rows
    assert first.cells == ["1", "a,b"]
    assert "has 3 cells, but the header has 2" in first.problem
    assert (second.cells, second.problem) == (["2", ""], "")


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("Title\nid;body\n1;a\n", "has no column 'text'.*'id', 'body'"),
        ("", "has no column 'text'"),
        ('id,text\n1,"a\n2,b\n', "line 2 has a misplaced or unclosed quote"),
        ("text,a;b;text\n1,2\n", "',' or ';' separates the columns on line 1"),
        ("text,Text\na,b\n", "2 columns named 'text'"),
        ('{"text": "a"}\n{"text": \n', "line 2 is not exactly one"),
        ('{"text": "a"}\n[1]\n', "type list as line 2"),
        ('[{"text": "a"},\n{"text"}]', "JSON array, but is not valid.*line 2"),
        ("ham\tHi, you\nspam\tWin, now\n", "'ham', 'Hi, you'.* If line 1 .* add a line above"),
        ("text\nhi\ncall, text\nyes, do\n", "on line 1 or on line 3"),
        (b"\x7fELF\x02\0\0text\n", "binary file"),
        (b"PK\x03\x04", "Excel workbook"),
    ],
)
def test_an_ambiguous_file_is_refused(data, message):
    with pytest.raises(WaggleError) as raised:
        read(data).find_column("text")
    raised.match("no model was asked|nothing was changed")
    assert re.search(message, f"{raised.value.message} {raised.value.next_step}")


def test_too_many_rows_are_refused_without_reading_an_endless_iterable(monkeypatch):
    monkeypatch.setattr(input_rows, "TABLE_ROWS_MAX", 3)
    with pytest.raises(WaggleError, match="more than 3 rows"):
        read("text\n" + "a\n" * 4)
    with pytest.raises(WaggleError, match="more than 3 rows"):
        convert_mappings(iter(lambda: {"text": "a"}, None))


def test_python_values_become_json_values():
    team = enum.Enum("Team", {"SALES": "sales"})
    row = {"a": team.SALES, "b": float("nan"), "c": dt.date(2027, 1, 2), "d": Decimal("1.10")}
    assert read_texts(convert_mappings([row])) == [["sales", "", "2027-01-02", "1.10"]]


def test_a_placeholder_ignores_case_and_is_not_filled_within_a_cell():
    template = RowTemplate("Is {{ Text }} like {{other}}?")
    prompt = template.fill({"text": "{{other}}", "other": "b"})
    assert prompt == "Is {{other}} like b?"


@pytest.mark.parametrize(
    ("question", "expected"),
    [("Spam? {{a}} Say why.", "x"), ("Spam?\nFrom: {{a}}\nBody: {{b}}", "From: x\nBody: y")],
)
def test_a_row_is_shown_without_the_question(question, expected):
    template = RowTemplate(question)
    assert template.extract_row_text(template.fill({"a": "x", "b": "y"})) == expected
