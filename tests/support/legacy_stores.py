"""Unpacks the stores in tests/stores, which earlier versions wrote."""

from __future__ import annotations

from pathlib import Path

from tests.conftest import rebind_key_to_journal
from tests.support.archives import extract_archive

ROOT_PLACEHOLDER = b"@TOP@"
"""The placeholder for the root directory in the archives."""


def unpack_store(archive: Path, root: Path) -> None:
    """Unpack `archive` so that its clone, `one`, is the device that wrote it."""
    extract_archive(archive, root)
    for path in root.rglob("*"):
        if path.is_file() and ROOT_PLACEHOLDER in (data := path.read_bytes()):
            path.write_bytes(data.replace(ROOT_PLACEHOLDER, bytes(root)))
    rebind_key_to_journal(str(root / "one" / ".git" / "waggle"))
