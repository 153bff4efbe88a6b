"""The comparison page starts git only for candidates that it has not measured yet."""

from __future__ import annotations

from pathlib import Path
from unittest import mock

from waggle.interfaces.web import compare_page


def test_each_candidate_is_measured_once(tmp_path: Path) -> None:
    context = mock.Mock()
    context.repository.common_dir = str(tmp_path)
    ranked = [mock.Mock(base="0" * 40, commit=digit * 40, size=1) for digit in "12"]
    with mock.patch.object(compare_page, "measure_change", return_value=(1, 2, 3)) as measure:
        labels = [compare_page.format_candidate_size(context, item) for item in ranked * 2]
    assert (set(labels), measure.call_count) == ({"+2 \N{MINUS SIGN}3"}, 2)
