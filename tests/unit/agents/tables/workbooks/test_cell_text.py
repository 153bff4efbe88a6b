"""A cell gives the prompt its value, whatever its look."""

import datetime as dt

import pytest
from hypothesis import given
from hypothesis import strategies as st
from openpyxl.utils.datetime import MAC_EPOCH, WINDOWS_EPOCH, to_excel

from waggle.agents.tables.workbooks import cell_text


def show(value, code, *, counts_from_1904=False):
    number_format = cell_text.read_format_code(code)
    return cell_text.format_number(str(value), number_format, counts_from_1904=counts_from_1904)


@pytest.mark.parametrize(
    ("value", "codes", "text"),
    [
        ("3.0", ["General", "0.00", "@", "0.00E+00", '0 "days"', "# ?/?"], "3"),
        ("0.30000000000000004", ["General", "0"], "0.3"),
        ("-1234.5", ["#,##0;[Red]-#,##0", "[$€-407] #,##0.00", "00000"], "-1234.5"),
        ("12", [r"0\ \D\M", "0 USD"], "12"),
        ("1E+21", ["General"], "1000000000000000000000"),
        ("1.5E-7", ["General"], "0.00000015"),
        ("0.25", ["0%", "0.00%"], "25%"),
        ("0.07", ["0%"], "7%"),
        ("25", ['0"%"', r"0\%"], "25"),
        ("501", ["00000", r"000\-00"], "00501"),
        ("45356", ["m/d/yy", "DD.MM.YYYY", "[$-F800]dddd", "mmm", "h:mm:ss.000"], "2024-03-05"),
        ("45356.604166666664", ["d-mmm", "h:mm AM/PM"], "2024-03-05 14:30:00"),
        ("0.6041666666666666", ["h:mm"], "14:30:00"),
        ("1.1041666666666667", ["[h]:mm", "[mm]:ss"], "26:30:00"),
        ("-5", ["yyyy-mm-dd"], "-5"),
        ("99999999", ["yyyy-mm-dd"], "99999999"),
    ],
)  # fmt: skip
def test_only_the_kind_of_a_format_counts(value, codes, text):
    assert [show(value, code) for code in codes] == [text] * len(codes)


@given(st.dates(dt.date(1900, 1, 1), dt.date(9000, 1, 1)), st.integers(0, 86_399), st.booleans())
def test_a_date_is_the_one_that_openpyxl_stored(day, seconds, is_1904):
    if is_1904:
        day = max(day, dt.date(1904, 1, 2))
    moment = dt.datetime.combine(day, dt.time()) + dt.timedelta(seconds=seconds)
    serial = to_excel(moment, MAC_EPOCH if is_1904 else WINDOWS_EPOCH)
    assert dt.datetime.fromisoformat(show(serial, "d", counts_from_1904=is_1904)) == moment


@given(
    st.lists(st.sampled_from(["_x000D_", "_x", "005F_", "_", "\r", "\0", "🐝", "a"])).map("".join)
)
def test_an_escaped_string_reads_back(text):
    assert cell_text.unescape_string(cell_text.escape_string(text)) == text


def test_two_escapes_can_be_one_character():
    assert cell_text.unescape_string("_xD83D__xDC1D_") == "🐝"
