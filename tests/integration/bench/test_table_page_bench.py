"""The benchmark of a table's page can drive a server. No test asserts on timing."""

import sys

import pytest
from bench.table_page import __main__ as table_page


@pytest.mark.skipif(sys.platform != "linux", reason="it reads another process's clock")
def test_a_round_measures_each_load(tmp_path, monkeypatch):
    monkeypatch.setattr(table_page, "LOADS_PER_ROUND", 1)
    with table_page.serve_table(tmp_path, 80) as server:
        assert all(seconds > 0 for seconds in server.measure_round())
