"""The right sheet, rows and cells are read, and anything else is refused with its place."""

import datetime as dt
import random
import zipfile
from contextlib import suppress

import pytest
from tests.support.workbooks import samples
from tests.support.workbooks.readers import read_cells, read_parts
from tests.support.workbooks.samples import SHEET, build_rows, build_workbook, substitute

from waggle.agents.tables.output_rows import check_output_format
from waggle.agents.tables.table_file import parse_file
from waggle.agents.tables.workbooks import package
from waggle.base.errors import WaggleError

PLAIN = build_rows([["text", "n"], *samples.TICKETS])


def read(data, needed=("text",), name="in.xlsx", **options):
    return parse_file(name, data, needed, **options)


def list_cells(table):
    return [list(row.cells) for row in table.rows]


def refuse(data, *needed, **options):
    with pytest.raises(WaggleError) as caught:
        read(data, needed or ["text"], **options)
    assert caught.value.code in {"invalid", "limit"}
    return f"{caught.value.message} {caught.value.next_step}"


@pytest.mark.parametrize("name", samples.KINDS)
def test_hidden_rows_count_and_totals_do_not(name):
    table = read(samples.KINDS[name](), name=name)
    assert list_cells(table) == [[text, str(number)] for text, number in samples.TICKETS]


@pytest.mark.parametrize("seed", range(5))
def test_the_cells_are_those_that_openpyxl_reads(seed):
    chance = random.Random(seed)
    values = [None, True, False, 7, -2.5, "007", " a & <b> ", "=1+1", "Łódź 🐝", "two\nlines"]
    rows = [[chance.choice(values) for _ in range(30)] for _ in range(20)]
    data = build_rows([["text", *map(str, range(29))], *rows])
    table = read(data)
    origin = table.origin
    ours = {
        (place.number, column): cell
        for place, row in zip(origin.rows, table.rows, strict=True)
        for column, cell in zip(origin.columns, row.cells, strict=True)
        if cell
    }
    theirs = {place: value for place, value in read_cells(data, "Data").items() if place[0] > 1}
    spell = {True: "TRUE", False: "FALSE"}.get
    assert ours == {place: spell(value, str(value)) for place, value in theirs.items()}


@pytest.mark.parametrize("is_1904", [False, True])
def test_styles_formulas_and_rich_text_give_their_values(is_1904):
    def fill(book, sheet):
        sheet.write("A1", "text")
        sheet.write_datetime("A2", dt.date(2024, 3, 5), book.add_format({"num_format": 14}))
        sheet.write("A3", 0.25, book.add_format({"num_format": 10}))
        sheet.write("A4", 501, book.add_format({"num_format": "00000"}))
        sheet.write_formula("A5", "=1+2", None, 3)
        sheet.write_formula("A6", "=1-1", None, 0)
        sheet.write_formula("A7", "=NA()", None, "#N/A")
        sheet.write_rich_string("A8", "very ", book.add_format({"bold": True}), "bold")

    data = build_workbook(fill, date_1904=is_1904)
    data = substitute(data, "xl/sharedStrings.xml", ("</si>", "<rPh><t>sound</t></rPh></si>"))
    cells = [cell for [cell] in list_cells(read(data))]
    assert cells == ["2024-03-05", "25%", "00501", "3", "0", "#N/A", "very bold"]


def test_a_title_is_skipped_and_blank_rows_are_noted():
    table = read(build_rows([["Text"], [], ["id", " TEXT "], [1, "a"], [" "], [], [2, "b"]]))
    assert (table.columns, list_cells(table)) == (["id", "TEXT"], [["1", "a"], ["2", "b"]])
    assert [row.blank_rows_above for row in table.rows] == [0, 2]
    assert table.rows[1].place == "row 7 of the sheet 'Data'"
    assert "'Data'" in table.warnings[0]


def test_the_header_is_in_the_first_fifty_rows():
    assert len(read(build_rows([*[[]] * 49, ["text"], ["a"]])).rows) == 1
    assert "'text'" in refuse(build_rows([*[[]] * 50, ["text"], ["a"]]))


def build_two_sheets(*, is_hidden=False):
    def fill(book, sheet):
        samples.write_rows(sheet, [["text"], ["first"]])
        other = book.add_worksheet("April & May")
        samples.write_rows(other, [["text"], ["second"]])
        if is_hidden:
            other.hide()

    return build_workbook(fill)


def test_of_several_sheets_none_is_guessed():
    data = build_two_sheets()
    assert all(part in refuse(data) for part in ("'Data', 'April & May'", "--sheet"))
    assert list_cells(read(data, sheet="april & may")) == [["second"]]
    assert read(data, sheet="Data").source != read(data, sheet="April & May").source
    assert "'April & May'" in refuse(data, sheet="June")


def test_a_hidden_sheet_is_read_only_by_its_name():
    data = build_two_sheets(is_hidden=True)
    assert list_cells(read(data)) == [["first"]]
    assert list_cells(read(data, sheet="April & May")) == [["second"]]


def test_a_missing_column_is_named_with_those_that_exist():
    assert all(
        part in refuse(PLAIN, "text", "team") for part in ("'team'", "'text', 'n'", "'Data'")
    )


@pytest.mark.parametrize("saved", ["", "<v/>", "<v>0</v>"])
def test_only_a_needed_formula_must_have_its_result(saved):
    data = substitute(PLAIN, SHEET, ('(<c r="B4">).*?</c>', rf"\1<f>1+1</f>{saved}</c>"))
    assert len(read(data).rows) == 4
    assert "cell B4 on the sheet 'Data'" in refuse(data, "n")


def test_a_formula_can_give_empty_text():
    data = substitute(PLAIN, SHEET, ('<c r="B4">.*?</c>', '<c r="B4" t="str"><f>""</f><v/></c>'))
    assert list_cells(read(data, ["n"]))[2] == ["ticket 2", ""]


@pytest.mark.parametrize(
    "cell",
    ["><v>abc</v>", "><v>nan</v>", ' t="s"><v>99</v>', ' t="s"><v>-1</v>', ' t="z"><v>1</v>'],
)
def test_an_invalid_cell_is_named_with_its_sheet(cell):
    message = refuse(substitute(PLAIN, SHEET, ('<c r="B4">.*?</c>', f'<c r="B4"{cell}</c>')))
    assert all(part in message for part in ("'Data'", "B4"))


def test_merged_rows_in_a_needed_column_are_announced():
    def fill(_book, sheet):
        samples.write_rows(sheet, [["text", "n"], *samples.TICKETS])
        sheet.merge_range("B2:B3", 1)

    data = build_workbook(fill)
    assert [
        any("B2:B3" in item for item in read(data, [name]).warnings) for name in ("n", "text")
    ] == [True, False]


@pytest.mark.parametrize("part", [SHEET, "xl/sharedStrings.xml", "xl/workbook.xml", "_rels/.rels"])
def test_a_document_type_is_refused(part):
    assert "document type" in refuse(substitute(PLAIN, part, (r"\?>", "?><!DOCTYPE a>")))


def test_the_unpacked_size_is_limited(monkeypatch):
    size = sum(map(len, read_parts(PLAIN).values()))
    monkeypatch.setattr(package, "UNPACKED_BYTES_MAX", size)
    assert read(PLAIN).rows
    monkeypatch.setattr(package, "UNPACKED_BYTES_MAX", size - 1)
    assert "unpacks" in refuse(PLAIN)


def test_a_damaged_part_is_found_before_the_copy_needs_it():
    data = samples.write_parts(read_parts(PLAIN), zipfile.ZIP_STORED)
    assert "drawing1.xml" in refuse(data.replace(b"my remark", b"my remork"))


def test_rows_out_of_order_are_refused():
    assert "row 2" in refuse(substitute(PLAIN, SHEET, ('<row r="4"', '<row r="2"')))


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("in.xls", b"\xd0\xcf\x11\xe0"),
        ("in.xlsx", b"\xd0\xcf\x11\xe0"),
        ("in.ods", PLAIN),
        ("in.xlsx", PLAIN[:900]),
    ],
    ids=["old", "password", "ods", "cut"],
)
def test_another_kind_of_file_gets_the_way_to_save_it(name, data):
    assert "(.xlsx)" in refuse(data, name=name)


def test_text_with_a_workbooks_name_is_still_read():
    assert list_cells(read(b"text\tn\na\t1\n", name="export.xls")) == [["a", "1"]]


@pytest.mark.parametrize("name", ["filter.xlsx", "query.xlsx", "styled.xlsx"])
def test_a_missing_piece_of_xml_gives_a_message_and_no_crash(name):
    parts = read_parts(samples.KINDS[name]())
    chance = random.Random(name)
    names = [
        part for part in parts if any(word in part.lower() for word in ("sheet2", "table", "book"))
    ]
    refused = 0
    for _ in range(60):
        part = chance.choice(names)
        words = parts[part].split(b" ")
        del words[chance.randrange(len(words))]
        refused += 1
        with suppress(WaggleError):
            table = read(samples.write_parts(parts | {part: b" ".join(words)}, zipfile.ZIP_STORED))
            check_output_format("out.xlsx", table, "", explains=False)
            refused -= 1
    assert 0 < refused < 60


def test_rows_that_may_be_no_data_count_and_are_announced():
    def fill(_book, sheet):
        columns = [{"header": "text"}, {"header": "n", "total_function": "sum"}]
        data = [["a", 1], ["text", "n"], ["b", 2]]
        sheet.add_table("A1:B5", {"data": data, "columns": columns, "total_row": True})
        sheet.write("A7", "a note")

    table = read(build_workbook(fill), ["n"])
    assert (len(table.rows), ": 3, 7." in table.warnings[-1]) == (4, True)
