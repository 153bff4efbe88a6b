"""The benchmark of a table's cost runs without the SDK. No test asserts on timing."""

import sys

import pytest
from bench.table_cost.__main__ import create_table, label_table


@pytest.mark.parametrize("way", ["loop", "waggle"])
def test_each_way_pays_for_the_same_requests_once(tmp_path, way):
    project = create_table(tmp_path, 5)
    assert [label_table(sys.executable, way, project).requests for _ in range(2)] == [12, 0]
