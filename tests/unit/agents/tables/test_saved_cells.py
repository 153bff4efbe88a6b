"""What a spreadsheet does to a cell is no edit."""

import pytest

from waggle.agents.tables.saved_cells import CellChange, compare_cells
from waggle.agents.tables.saved_rows import NoLabelError, compare_with_closest, iter_saved_rows
from waggle.agents.tables.table_file import parse_file

CHANGES = {
    CellChange.NONE: [
        (True, "TRUE"), ("007", "7"), (1.5, "1,50"), ("=x", "'=x"), (None, " "),
        (1234567890123456789, "1.23457E+18"), (0.333333333333, "0.333333333"),
        (True, "True"), (False, 0.0), ("true", True),
    ],
    CellChange.UNCLEAR: [
        ("2024-01-05", "1/5/2024"), ("1-2", "02-Jan"), ("5%", "5.00%"), ("9:05", "09:05"),
        (12345, "12,345"), ("Łódź", "?ód?"), ("čaj", "èaj"), ("正面", "??"),
        ("NA", ""), ("N/A", None), ("None", ""), (None, "NA"),
    ],
    CellChange.EDITED: [
        (True, "FALSE"), (0.333, "0.3"), (100, "10"), ("2024-01-05", "2024-01-06"), ("P1", "P2"),
        ("paris", "Paris"), ("正面", "负面"), ("año", "ano"), ([1, 2], "[1]"), ("sales", ""),
    ],
}  # fmt: skip


@pytest.mark.parametrize("change", CellChange)
def test_a_change_is_attributed_to_a_person_only_if_no_program_makes_it(change):
    assert [pair for pair in CHANGES[change] if compare_cells(*pair) is not change] == []


def test_a_date_in_another_format_is_refused_with_its_column_and_a_way_to_answer():
    data = b"answer.due,answer.amount,answer_status\n3/4/2027,20,open\n"
    [row] = iter_saved_rows(parse_file("out.csv", data, ["answer_status"]))
    with pytest.raises(NoLabelError, match=r"answer\.due .*cannot tell.*any cell.*`waggle web`"):
        compare_with_closest(row, ['{"due": "2027-02-01", "amount": 10}'])
