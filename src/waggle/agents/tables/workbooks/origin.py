"""Where the rows of a table are in their workbook, which the copy needs to know. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec import Struct

from waggle.agents.tables.workbooks.addresses import Area
from waggle.agents.tables.workbooks.package import Element
from waggle.agents.tables.workbooks.sheets import Sheet, SheetRow, Workbook


class ExcelTable(Struct, frozen=True):
    """A range that was formatted as a table, which has a part of its own."""

    part: str
    elements: Sequence[Element]
    area: Area

    @property
    def attributes(self) -> dict[str, str]:
        """Those of its root."""
        return self.elements[0].attributes


class SheetOrigin(Struct, frozen=True, kw_only=True):
    """Where the rows of a table are in a workbook."""

    file_name: str
    book: Workbook
    sheet: Sheet
    header: SheetRow
    rows: Sequence[SheetRow]
    total_rows: Collection[int]
    """The numbers of those below the header that have an Excel table's totals."""
    columns: Sequence[int]
    """The place of each of the table's columns."""
    needed_columns: Collection[int]
    last_column: int
    """The one after which the answers go. It is the last that is in use, from the header down."""
    excel_tables: Sequence[ExcelTable]
