"""The output repeats the input, adds the answers, and holds no formula."""

import csv
import io
import json

import pytest

from waggle.agents.tables.input_rows import InputRow, InputTable, parse_table
from waggle.agents.tables.output_file import require_writable_output
from waggle.agents.tables.output_rows import encode_rows
from waggle.agents.tables.table_result import DecidedRow
from waggle.base.errors import WaggleError

RECORD = '{"type":"object","properties":{"team":{},"cents":{}}}'


def write(path, columns, cells, value, schema=""):
    table = InputTable("in.csv", columns, [InputRow(cells, "line 2")])
    row = DecidedRow(number=1, status="decided", value=value, votes=2, samples=3, task="t")
    path.write_bytes(encode_rows(str(path), table, [row], schema).data)
    with open(path, newline="", encoding="utf-8-sig") as file:
        return json.load(file) if path.suffix == ".jsonl" else next(csv.DictReader(file))


@pytest.mark.parametrize("cell", ["=1+1", "+cmd", "-2+3", "@SUM(A1)", "  =A1", "\t=A1"])
def test_no_cell_becomes_a_formula(tmp_path, cell):
    row = write(tmp_path / "out.csv", [cell], [cell], cell)
    assert row[f"'{cell}"] == row["answer"] == f"'{cell}"


@pytest.mark.parametrize("cell", ["-5", "+3.2", "-1,5", "-1e-5", "-20%"])
def test_a_number_stays_a_number(tmp_path, cell):
    row = write(tmp_path / "out.csv", ["n"], [cell], -7)
    assert (row["n"], row["answer"]) == (cell, "-7")


def test_a_record_is_spread_over_columns(tmp_path):
    row = write(tmp_path / "out.jsonl", ["id"], [7], {"cents": -5}, RECORD)
    assert row == {
        "id": 7,
        "answer.team": None,
        "answer.cents": -5,
        "answer_status": "decided",
        "answer_votes": "2 of 3",
        "answer_task": "t",
    }


def test_an_input_column_named_answer_is_kept(tmp_path):
    row = write(tmp_path / "out.csv", ["answer"], ["theirs"], "ours")
    assert (row["input.answer"], row["answer"]) == ("theirs", "ours")


def test_the_output_reads_back_as_the_same_rows(tmp_path):
    path = tmp_path / "out.csv"
    write(path, ["text"], ['=é, "quoted"\nline'], "a")
    assert (
        parse_table("out.csv", path.read_bytes(), ["text"]).rows[0].cells[0] == '=é, "quoted"\nline'
    )


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("no/out.csv", "No such file"),
        ("in.csv", "overwrite the input"),
    ],
)
def test_an_unusable_output_is_refused(tmp_path, name, message):
    source = tmp_path / "in.csv"
    source.write_text("text\n")
    with pytest.raises(WaggleError, match=message):
        require_writable_output(str(tmp_path / name), str(source))
    assert list(tmp_path.iterdir()) == [source]


@pytest.mark.parametrize(
    ("text", "column"),
    [
        ("text,n\na,1\n\n,\nb,2\n,\n\n", ["a", "", "", "b"]),
        ('text,n\n\n"a\n\na",1\nb,2\n', ["", "a\n\na", "b"]),
        ("text\tn\na\t1\n\t\nb\t2\n", ["a", "", "b"]),
        ("text,n\n,\na,1\n,\nb,2\n", ["", "a", "", "b"]),
        ("text,n\r\r\na,1\r\r\nb,2\r\r\n", ["a", "b"]),
        ("text,n\n\na,1\n\n,\n\nb,2\n\n", ["a", "", "b"]),
    ],
)
def test_blank_rows_stay_in_place_but_doubled_line_endings_make_none(text, column):
    table = parse_table("in.csv", text.encode(), ["text"])
    rows = [DecidedRow(number=1, status="decided", value=row.cells[0]) for row in table.rows]
    written = io.StringIO(encode_rows("out.csv", table, rows, "").data.decode(), newline="")
    assert [(row["text"], row["answer"]) for row in csv.DictReader(written)] == [
        (cell, cell) for cell in column
    ]
    assert len(encode_rows("out.jsonl", table, rows, "").data.splitlines()) == len(rows)
