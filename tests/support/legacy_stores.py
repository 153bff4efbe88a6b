"""Unpacks the stores in tests/stores, which earlier versions wrote."""

from __future__ import annotations

import tarfile
from pathlib import Path

from tests.conftest import rebind_key_to_journal

ROOT_PLACEHOLDER = b"@TOP@"
"""The placeholder for the root directory in the archives."""


def unpack_store(archive: Path, root: Path) -> None:
    """Unpack `archive` so that its clone, `one`, is the device that wrote it."""
    with tarfile.open(archive) as packed:
        packed.extractall(root, filter="data")
    for path in root.rglob("*"):
        if path.is_file() and ROOT_PLACEHOLDER in (data := path.read_bytes()):
            path.write_bytes(data.replace(ROOT_PLACEHOLDER, bytes(root)))
    rebind_key_to_journal(str(root / "one" / ".git" / "waggle"))
