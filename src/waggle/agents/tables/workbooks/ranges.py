"""Widens the filters and Excel tables of a sheet, so that sorting moves the answers too. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from waggle.agents.tables.workbooks.addresses import Area, read_area
from waggle.agents.tables.workbooks.cell_text import escape_string
from waggle.agents.tables.workbooks.origin import ExcelTable, SheetOrigin
from waggle.agents.tables.workbooks.package import (
    Element,
    XmlEdit,
    encode_xml,
    format_tag,
    match_start_tag,
    set_attributes,
)
from waggle.base.utils.grouping import group_by

_FILTER_NAME = "_xlnm._FilterDatabase"
_SORTABLE = frozenset({"autoFilter", "sortState"})


class RangeEditor:
    """Adds the columns called `names` to the ranges that end where they start."""

    def __init__(
        self, origin: SheetOrigin, names: Sequence[str], renamed: Mapping[int, str]
    ) -> None:
        """Prepare the edits, which also give the `renamed` columns their new names."""
        self._origin = origin
        self._package = origin.book.package
        self._names = names
        self._renamed = renamed
        self._right = origin.last_column + len(names)

    def list_edits(self) -> dict[str, list[XmlEdit]]:
        """Return the edits for each part."""
        origin = self._origin
        part = origin.sheet.tab.part
        edits = {
            part: list(self._widen_filters(self._package.read(part), origin.sheet.layout)),
            origin.book.part: list(self._widen_filter_name()),
        }
        for table in origin.excel_tables:
            edits[table.part] = list(self._rename_columns(table))
            if self._can_widen_table(table):
                self._widen_table(table, edits)
        return edits

    def leaves_answers_behind(self) -> bool:
        """Return whether an ordinary way to sort the rows would not move the new columns."""
        origin = self._origin
        tables = [table for table in origin.excel_tables if self._has_needed_cells(table.area)]
        areas = filter(None, map(_read_range, origin.sheet.list_layout("autoFilter")))
        filters = list(filter(self._has_needed_cells, areas))
        if tables or filters:
            has_narrow_filter = any(area.right < origin.last_column for area in filters)
            return has_narrow_filter or not all(map(self._can_widen_table, tables))
        # Without a range, a spreadsheet sorts as far as the first empty column.
        between = range(min(origin.needed_columns), origin.last_column + 1)
        return not set(origin.columns).issuperset(between)

    def _has_needed_cells(self, area: Area) -> bool:
        origin = self._origin
        has_column = any(area.left <= column <= area.right for column in origin.needed_columns)
        return has_column and area.bottom >= origin.header.number

    def _widen(self, area: Area | None) -> Area | None:
        """Return `area` with the new columns, or None if it stays as it is."""
        if area and self._has_needed_cells(area):
            is_adjacent = self._origin.last_column <= area.right < self._right
            if is_adjacent:
                return replace(area, right=self._right)
        return None

    def _widen_filters(self, xml: bytes, elements: Iterable[Element]) -> Iterator[XmlEdit]:
        for element in elements:
            if element.name in _SORTABLE and (area := self._widen(_read_range(element))):
                yield set_attributes(xml, element, ref=area.format())

    def _widen_filter_name(self) -> Iterator[XmlEdit]:
        """LibreOffice takes the range of a sheet's filter from this hidden name."""
        book = self._origin.book
        wanted = {"name": _FILTER_NAME, "localSheetId": str(self._origin.sheet.tab.position)}
        for element in book.elements:
            if element.name != "definedName" or not wanted.items() <= element.attributes.items():
                continue
            old_range = element.text.rpartition("!")[2]
            if area := self._widen(_try_read_area(old_range)):
                xml = self._package.read(book.part)
                content = match_start_tag(xml, element.start).end()
                start = max(content, xml.rfind(b"!", content, element.end) + 1)
                yield XmlEdit(start, element.end, encode_xml(area.format("$")))

    # --- Excel tables ----------------------------------------------------------------------------

    def _has_our_header(self, table: ExcelTable) -> bool:
        has_header = table.attributes.get("headerRowCount") != "0"
        return has_header and table.area.top == self._origin.header.number

    def _can_widen_table(self, table: ExcelTable) -> bool:
        # Each column of a table that is mapped to XML needs a mapping of its own.
        is_known_type = table.attributes.get("tableType", "worksheet") != "xml"
        return is_known_type and self._has_our_header(table) and bool(self._widen(table.area))

    def _rename_columns(self, table: ExcelTable) -> Iterator[XmlEdit]:
        """Excel refuses a table whose columns have other names than its header's cells."""
        columns = [element for element in table.elements if element.name == "tableColumn"]
        for column, element in enumerate(columns, table.area.left):
            if column in self._renamed and self._has_our_header(table):
                name = _escape_column_name(self._renamed[column])
                yield set_attributes(self._package.read(table.part), element, name=name)

    def _widen_table(self, table: ExcelTable, edits: dict[str, list[XmlEdit]]) -> None:
        xml = self._package.read(table.part)
        by_name = group_by(table.elements, lambda element: element.name)
        [container] = by_name["tableColumns"]
        columns = _build_columns(by_name["tableColumn"], self._names)
        # A table that a query fills lists its columns a second time.
        for part in self._package.find_links(table.part, "queryTable").values():
            edits[part] = self._add_query_fields(part, columns)
        area = replace(table.area, right=self._right)
        edits[table.part] += [
            set_attributes(xml, table.elements[0], ref=area.format()),
            *self._widen_filters(xml, table.elements),
            *_append_children(xml, container, by_name["tableColumn"], columns),
        ]

    def _add_query_fields(self, part: str, columns: Sequence[dict[str, object]]) -> list[XmlEdit]:
        """Return the edits that declare `columns` as not filled by the query, and link them."""
        xml = self._package.read(part)
        by_name = group_by(self._package.list_elements(part), lambda element: element.name)
        [refresh] = by_name["queryTableRefresh"]
        [container] = by_name["queryTableFields"]
        next_id = int(refresh.attributes.get("nextId", 1))
        next_id = max(next_id, _find_next_id(by_name["queryTableField"]))
        fields: list[dict[str, object]] = []
        for field_id, column in enumerate(columns, next_id):
            column |= {"uniqueName": column["id"], "queryTableFieldId": field_id}
            fields.append({"id": field_id, "dataBound": 0, "tableColumnId": column["id"]})
        unbound = int(refresh.attributes.get("unboundColumnsRight", 0)) + len(fields)
        return [
            set_attributes(xml, refresh, nextId=next_id + len(fields), unboundColumnsRight=unbound),
            *_append_children(xml, container, by_name["queryTableField"], fields),
        ]


def _read_range(element: Element) -> Area | None:
    return _try_read_area(element.attributes.get("ref", ""))


def _try_read_area(name: str) -> Area | None:
    try:
        return read_area(name)
    except ValueError:  # a filter whose cells were deleted refers to #REF!, and sorts nothing
        return None


def _escape_column_name(name: str) -> str:
    return escape_string(name).replace("\n", "_x000a_")


def _find_next_id(elements: Iterable[Element]) -> int:
    return max(int(element.attributes["id"]) for element in elements) + 1


def _build_columns(columns: Sequence[Element], names: Sequence[str]) -> list[dict[str, object]]:
    numbered = enumerate(names, _find_next_id(columns))
    return [{"id": id_, "name": _escape_column_name(name)} for id_, name in numbered]


def _append_children(
    xml: bytes, parent: Element, present: Sequence[Element], added: Sequence[Mapping[str, object]]
) -> list[XmlEdit]:
    """Return the edits that add elements like the `present` ones to `parent`, and count them."""
    children = b"".join(format_tag(present[0].tag, attributes) for attributes in added)
    count = set_attributes(xml, parent, count=len(present) + len(added))
    return [count, XmlEdit(parent.end, parent.end, children)]
