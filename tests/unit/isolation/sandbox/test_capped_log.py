"""A capped log keeps the start and end of the output and states how much was omitted."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from waggle.base.utils.clock import OUTPUT_BYTES_MAX
from waggle.isolation.sandbox import capped_log


@pytest.mark.slow
def test_log_keeps_both_ends_however_often_it_grows(tmp_path: Path) -> None:
    log, printed = tmp_path / "log", 0
    with log.open("ab") as file:
        file.write(b"the first line\n")
    capped_log.truncate_middle(str(log))
    assert log.read_bytes() == b"the first line\n"
    printed = log.stat().st_size
    for n in range(3):
        with log.open("ab") as file:
            printed += file.write(b"x" * OUTPUT_BYTES_MAX)
            file.flush()
            capped_log.deallocate_middle(str(log))
            printed += file.write(b"\nline %d" % n)
        for _ in range(2):  # the second time there is nothing to do
            capped_log.truncate_middle(str(log))
            content = log.read_bytes()
            assert len(content) <= OUTPUT_BYTES_MAX
            assert content.startswith(b"the first line\n")
            assert content.endswith(b"x\nline %d" % n)
            assert b"\0" not in content
            ((line, omitted),) = re.findall(rb"(\n\[waggle left out (\d+) bytes here\]\n)", content)
            assert len(content) - len(line) + int(omitted) == printed


def test_program_can_keep_writing_while_the_middle_is_deallocated(tmp_path: Path) -> None:
    log = tmp_path / "log"
    with log.open("ab") as file:
        file.write(b"a" * 3 * OUTPUT_BYTES_MAX)
        file.flush()
        before = log.stat().st_blocks
        capped_log.deallocate_middle(str(log))
        assert log.stat().st_blocks < before / 2
        file.write(b"the end")
    with log.open("rb") as file:
        assert file.read(capped_log.KEPT_END_BYTES) == b"a" * capped_log.KEPT_END_BYTES
        file.seek(-capped_log.KEPT_END_BYTES, 2)
        assert file.read() == b"a" * (capped_log.KEPT_END_BYTES - 7) + b"the end"
