"""Builds workbooks with XlsxWriter, and changes their XML into what other programs write."""

import io
import re
import zipfile

import xlsxwriter
from tests.support.workbooks.readers import read_parts

from waggle.agents.tables.output_rows import EncodedRows, encode_rows
from waggle.agents.tables.table_file import parse_file
from waggle.agents.tables.table_result import DecidedRow

SHEET = "xl/worksheets/sheet2.xml"
"""The part of the sheet `Data`."""
TICKETS = [[f"ticket {row}", row] for row in range(4)]
_MAIN = "http://schemas.openxmlformats.org/spreadsheetml/2006/main"


def build_workbook(fill, **options):
    """Return a workbook with a sheet `Summary`, and a sheet `Data` that `fill` has written."""
    data = io.BytesIO()
    options = {"in_memory": True, "strings_to_formulas": False, "strings_to_urls": False, **options}
    with xlsxwriter.Workbook(data, options) as book:
        summary = book.add_worksheet("Summary")
        summary.write_formula("A1", "=SUM(Data!B:B)", None, 6)
        summary.insert_textbox("C1", "my remark")
        chart = book.add_chart({"type": "bar"})
        chart.add_series({"values": "=Data!$B$2:$B$5"})
        summary.insert_chart("C9", chart)
        fill(book, book.add_worksheet("Data"))
    return data.getvalue()


def build_rows(rows):
    """Return such a workbook with `rows` from its first cell on."""
    return build_workbook(lambda _book, sheet: write_rows(sheet, rows))


def write_rows(sheet, rows, top=0):
    for number, row in enumerate(rows, top):
        sheet.write_row(number, 0, row)


def write_parts(parts, method=zipfile.ZIP_DEFLATED):
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w", method) as archive:
        for name, content in parts.items():
            archive.writestr(name, content)
    return data.getvalue()


def substitute(data, part, *replacements):
    """Return the workbook `data` with pairs of a pattern and its replacement applied to `part`."""
    parts = read_parts(data)
    xml = parts[part].decode()
    for pattern, replacement in replacements:
        xml, count = re.subn(pattern, replacement, xml)
        assert count, pattern
    return write_parts(parts | {part: xml.encode()})


def label_workbook(name: str, data: bytes, values=None, column="text", sheet=None) -> EncodedRows:
    """Return waggle's copy of a workbook, with `values` or with answers that repeat `column`."""
    table = parse_file(name, data, [column], sheet)
    index = table.find_column(column)
    rows = [
        DecidedRow(number=1, status="decided", value=value, votes=2, samples=2, task="0" * 16)
        for value in values or (f"of {row.cells[index]}" for row in table.rows)
    ]
    return encode_rows(name, table, rows, "")


def _write_filter(_book, sheet):
    write_rows(sheet, [["text", "n"], *TICKETS])
    sheet.autofilter("A1:B5")
    sheet.filter_column("B", "x > 0")
    sheet.set_row(1, options={"hidden": True})


def _write_table(_book, sheet):
    sheet.merge_range("A1:F1", "Tickets of March")
    columns = [{"header": "text"}, {"header": "n", "total_function": "sum", "total_value": 6}]
    sheet.add_table("A3:B8", {"data": TICKETS, "columns": columns, "total_row": True})


def _write_styled(book, sheet):
    """The unused columns are hidden, and the empty cells beside the rows have a colour."""
    write_rows(sheet, [["text", "n"], *TICKETS])
    coloured = book.add_format({"bg_color": "yellow", "num_format": "yyyy-mm-dd"})
    for row in range(5):
        sheet.write_row(row, 2, [None] * 7, coloured)
    sheet.set_column("B:XFD", 5, None, {"hidden": True})
    sheet.write_comment("A2", "a comment")
    sheet.data_validation("B2:B5", {"validate": "integer", "criteria": ">=", "value": 0})
    sheet.conditional_format("B2:B5", {"type": "data_bar", "data_bar_2010": True})


def _write_clash(_book, sheet):
    columns = [{"header": "text"}, {"header": "Answer"}]
    sheet.add_table("A1:B5", {"data": TICKETS, "columns": columns})


def _build_prefixed():
    """The SDK of .NET gives every element a prefix, and the addresses are optional."""
    return substitute(
        build_workbook(_write_filter),
        SHEET,
        (r"<(/?)(?=[a-z])", r"<\1x:"),
        ("xmlns=", "xmlns:x="),
        (r' r="[A-Z]*[0-9]+"', ""),
        ('"', "'"),
        ("><", ">\n  <"),
    )


def _build_query_table():
    data = substitute(
        build_workbook(_write_table),
        "xl/tables/table1.xml",
        (" totalsRowCount", ' tableType="queryTable" totalsRowCount'),
        (r'<tableColumn id="(.)"', r'\g<0> uniqueName="\1" queryTableFieldId="\1"'),
    )
    kind = "application/vnd.openxmlformats-officedocument.spreadsheetml.queryTable+xml"
    override = f'<Override PartName="/xl/queryTables/queryTable1.xml" ContentType="{kind}"/>'
    data = substitute(data, "[Content_Types].xml", ("</Types>", f"{override}</Types>"))
    fields = "".join(f'<queryTableField id="{n}" tableColumnId="{n}"/>' for n in (1, 2))
    parts = {
        "xl/queryTables/queryTable1.xml": f'<queryTable xmlns="{_MAIN}" name="Q" connectionId="1">'
        f'<queryTableRefresh nextId="7"><queryTableFields count="2">{fields}</queryTableFields>'
        "</queryTableRefresh></queryTable>",
        "xl/tables/_rels/table1.xml.rels": '<Relationships xmlns="http://schemas.openxmlformats.org'
        '/package/2006/relationships"><Relationship Id="r1" Target="../queryTables/queryTable1.xml"'
        ' Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/queryTable"/>'
        "</Relationships>",
    }
    return write_parts(read_parts(data) | parts)


def _build_with_macros():
    data = substitute(
        build_workbook(_write_filter),
        "[Content_Types].xml",
        (r"application/[^\"]*sheet\.main", "application/vnd.ms-excel.sheet.macroEnabled.main"),
        ("</Types>", '<Default Extension="bin" ContentType="application/octet-stream"/></Types>'),
    )
    return write_parts(read_parts(data) | {"xl/vbaProject.bin": bytes(range(256))})


KINDS = {
    "filter.xlsx": lambda: build_workbook(_write_filter),
    "table.xlsx": lambda: build_workbook(_write_table),
    "styled.xlsx": lambda: build_workbook(_write_styled),
    "clash.xlsx": lambda: build_workbook(_write_clash),
    "inline.xlsx": lambda: build_workbook(_write_filter, constant_memory=True, in_memory=False),
    "prefixed.xlsx": _build_prefixed,
    "query.xlsx": _build_query_table,
    "macros.xlsm": _build_with_macros,
}
"""Each has the `TICKETS` in a column `text` of the sheet `Data`."""
