"""The page of the schema benchmark says what this version does."""

from bench.pages import get_page, read_results
from bench.schemas.__main__ import measure_cases, read_cases


def test_the_recorded_results_are_current():
    assert all(case["valid"] and case["invalid"] for case in read_cases())
    assert measure_cases() in read_results(get_page("schemas"))
