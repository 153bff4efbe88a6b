from __future__ import annotations

import threading
from pathlib import Path

import pytest

from waggle.base.utils.files import open_atomic_write


def test_concurrent_atomic_writes_both_succeed(tmp_path: Path) -> None:
    file, barrier = tmp_path / "page.md", threading.Barrier(2, timeout=30)
    file.write_text("before")
    errors = []

    def write(text: bytes) -> None:
        try:
            with open_atomic_write(str(file)) as output:
                output.write(text)
                barrier.wait()
        except Exception as error:  # noqa: BLE001 - asserted below
            errors.append(error)

    threads = [threading.Thread(target=write, args=(text,)) for text in (b"one", b"other")]
    for item in threads:
        item.start()
    for item in threads:
        item.join()
    assert not errors
    assert file.read_text() in {"one", "other"}
    assert [item.name for item in tmp_path.iterdir()] == ["page.md"]


def test_failed_atomic_write_leaves_file_unchanged(tmp_path: Path) -> None:
    file, link = tmp_path / "page.md", tmp_path / "link.md"
    file.write_text("before")
    file.chmod(0o640)
    link.symlink_to(file)
    with pytest.raises(TypeError), open_atomic_write(str(link)) as output:
        output.writelines([b"half", "no bytes"])  # type: ignore[list-item]
    assert file.read_text() == "before"
    with open_atomic_write(str(link)) as output:
        output.write(b"after")
    assert (link.is_symlink(), file.read_text(), file.stat().st_mode & 0o777) == (
        True, "after", 0o640,
    )  # fmt: skip
    assert len(list(tmp_path.iterdir())) == 2
