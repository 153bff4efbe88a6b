"""The copy has all of the workbook, and each answer beside its row."""

import io
import re

import openpyxl
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.workbooks import samples
from tests.support.workbooks.readers import list_damage, read_cells, read_parts
from tests.support.workbooks.samples import SHEET, TICKETS, build_workbook, label_workbook

from waggle.agents.tables.output_rows import check_output_format
from waggle.agents.tables.table_file import parse_file
from waggle.base.errors import WaggleError

PLAIN = samples.build_rows([["text", "n"], *TICKETS])


def check(data, out="out.xlsx", name="in.xlsx"):
    return check_output_format(out, parse_file(name, data, ["text"]), "", explains=False)


def open_sheet(data):
    return openpyxl.load_workbook(io.BytesIO(data))["Data"]


@pytest.mark.parametrize("name", samples.KINDS)
def test_nothing_is_lost_and_each_answer_is_beside_its_row(name):
    original = samples.KINDS[name]()
    copy = label_workbook(name, original)
    assert list_damage(original, copy.data, "Data") == []
    assert ["input.Answer" in text for text in copy.warnings] == [True] * (name == "clash.xlsx")
    cells = read_cells(copy.data, "Data")
    pairs = [(cells.get((row, 1)), value) for (row, column), value in cells.items() if column == 3]
    assert pairs == [("text", "answer"), *((text, f"of {text}") for text, _ in TICKETS)]
    assert label_workbook(name, original).data == copy.data, "or each run would seem an edit"


@pytest.mark.filterwarnings("ignore:.* extension is not supported")
def test_an_answer_keeps_its_type_and_is_never_a_formula():
    values = ["=1+1", "007", -2.5, True]
    sheet = open_sheet(label_workbook("in.xlsx", samples.KINDS["styled.xlsx"](), values).data)
    cells = [sheet.cell(row, 3) for row in range(2, 6)]
    assert [(cell.value, cell.data_type) for cell in cells] == list(
        zip(values, "ssnb", strict=True)
    )


@given(st.lists(st.text(min_size=1).filter(str.strip), min_size=4, max_size=4))
def test_any_text_reads_back(values):
    copy = label_workbook("in.xlsx", PLAIN, values).data
    assert [row.cells[2] for row in parse_file("out.xlsx", copy, ["answer"]).rows] == values


def test_what_a_cell_cannot_hold_is_text_or_is_announced():
    copy = label_workbook("in.xlsx", PLAIN, [10**17 + 1, ["a"], "x" * 32_767, "🐝" * 16_384])
    cells = read_cells(copy.data, "Data")
    assert [cells[row, 3] for row in (2, 3, 4)] == [str(10**17 + 1), '["a"]', "x" * 32_767]
    assert (cells.get((5, 3), ""), len(copy.warnings)) == ("", 1)


def test_the_filter_and_its_hidden_name_take_in_the_answers():
    parts = read_parts(label_workbook("in.xlsx", samples.KINDS["filter.xlsx"]()).data)
    assert b'<autoFilter ref="A1:F5">' in parts[SHEET]
    assert b">Data!$A$1:$F$5<" in parts["xl/workbook.xml"]


def test_an_excel_table_takes_in_the_answers_under_names_that_differ():
    sheet = open_sheet(label_workbook("in.xlsx", samples.KINDS["clash.xlsx"]()).data)
    [table] = sheet.tables.values()
    assert (table.ref, table.autoFilter.ref) == ("A1:F5", "A1:F5")
    assert table.column_names == [cell.value for cell in sheet[1]]
    assert table.column_names[1:3] == ["input.Answer", "answer"]


def test_a_query_knows_that_it_does_not_fill_the_answers():
    parts = read_parts(label_workbook("in.xlsx", samples.KINDS["query.xlsx"]()).data)
    query = parts["xl/queryTables/queryTable1.xml"].decode()
    table = parts["xl/tables/table1.xml"].decode()
    fields = re.findall(r'id="(\d+)" dataBound="0" tableColumnId="(\d+)"', query)
    columns = re.findall(r'id="(\d+)" name="answer[^>]*queryTableFieldId="(\d+)"', table)
    assert (
        fields
        == [(field, column) for column, field in columns]
        == [(str(n + 4), str(n)) for n in range(3, 7)]
    )
    assert 'nextId="11" unboundColumnsRight="4"' in query


def test_only_the_new_ones_of_the_hidden_columns_are_shown():
    xml = read_parts(label_workbook("in.xlsx", samples.KINDS["styled.xlsx"]()).data)[SHEET]
    columns = re.findall(rb'<col min="(\d+)" max="(\d+)"([^>]*)', xml)
    shown = [(int(first), int(last), b"hidden" in rest) for first, last, rest in columns]
    assert shown == [(2, 2, True), (3, 6, False), (7, 16_384, True)]


@pytest.mark.parametrize("sorter", ["filter", "table", "neither"])
def test_columns_at_the_side_are_kept_and_sorting_is_warned_of(sorter):
    def fill(_book, sheet):
        samples.write_rows(sheet, [["text", "n"], *TICKETS])
        sheet.write("D3", "a note")
        if sorter == "filter":
            sheet.autofilter("A1:B5")
        if sorter == "table":
            sheet.add_table("A1:B5", {"columns": [{"header": "text"}, {"header": "n"}]})

    original = build_workbook(fill)
    [warning] = check(original)
    copy = label_workbook("in.xlsx", original).data
    assert ("columns E to H" in warning, list_damage(original, copy, "Data")) == (True, [])
    assert b"A1:H5" not in re.sub(b"<dimension[^>]*>", b"", b"".join(read_parts(copy).values()))


def test_a_stray_cell_at_the_edge_leaves_room_but_a_merged_row_does_not():
    def build(write):
        def fill(_book, sheet):
            samples.write_rows(sheet, [["text", "n"], *TICKETS])
            write(sheet)

        return build_workbook(fill)

    cells = read_cells(
        label_workbook("in.xlsx", build(lambda sheet: sheet.write("XFD1", 1))).data, "Data"
    )
    assert (cells[1, 3], cells[1, 16_384]) == ("answer", 1)
    with pytest.raises(WaggleError, match="XFD"):
        check(build(lambda sheet: sheet.merge_range("A7:XFD7", "a note")))


def test_a_column_that_a_formula_names_is_not_renamed():
    data = samples.substitute(
        samples.KINDS["clash.xlsx"](), "xl/worksheets/sheet1.xml", ("Data!B:B", "Table1[Answer]")
    )
    with pytest.raises(WaggleError, match="cell B1 on the sheet 'Data'"):
        check(data)
    assert check(data, "out.csv") == []


def test_a_copy_can_get_the_answers_to_a_second_question():
    first = label_workbook("in.xlsx", samples.KINDS["table.xlsx"]()).data
    [table] = open_sheet(label_workbook("in.xlsx", first).data).tables.values()
    assert (table.ref, table.column_names[2::4]) == ("A3:J8", ["input.answer", "answer"])


@pytest.mark.parametrize(
    ("name", "data", "out", "advice"),
    [
        ("in.csv", b"text\na", "out.xlsx", "of .csv"),
        ("in.xlsm", PLAIN, "out.xlsx", "of .xlsm"),
        ("in.xlsx", PLAIN, "out.ods", "of .xlsx"),
    ],
    ids=["csv", "macros", "ods"],
)
def test_a_workbook_is_written_only_in_the_format_of_the_input(name, data, out, advice):
    with pytest.raises(WaggleError) as caught:
        check(data, out, name)
    assert (caught.value.code, advice in caught.value.next_step) == ("usage", True)
