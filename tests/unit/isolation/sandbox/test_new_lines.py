"""Reading a log while it grows."""

from __future__ import annotations

from pathlib import Path

from waggle.isolation.sandbox.capped_log import read_new_lines


def test_every_byte_is_returned_once_and_only_in_whole_lines(tmp_path: Path) -> None:
    text, log, offset, parts = "one\n\nzwölf\rlast".encode(), tmp_path / "log", 0, []
    assert read_new_lines(str(log), 0, 99, is_growing=True) == (b"", 0, 0)
    for size in range(len(text) + 1):
        log.write_bytes(text[:size])
        data, skipped, offset = read_new_lines(str(log), offset, 99, is_growing=size < len(text))
        assert not skipped
        parts.append(data.decode())
    assert list(filter(None, parts)) == ["one\n", "\n", "zwölf\r", "last"]


def test_only_the_end_of_a_huge_log_is_read(tmp_path: Path) -> None:
    size = 100 << 20
    with open(tmp_path / "log", "wb") as file:
        file.seek(size - 1)
        file.write(b"\nend\nhalf")
    assert read_new_lines(file.name, 0, 99, is_growing=True) == (b"end\n", size, size + 4)
