"""Texts that a sync compares with those that an earlier version has stored."""

from waggle.core.sync.receive import CUT_MARKER


def test_the_marker_of_a_cut_log_keeps_its_bytes() -> None:
    assert CUT_MARKER == "parts were cut out of this log there; they stay out"
