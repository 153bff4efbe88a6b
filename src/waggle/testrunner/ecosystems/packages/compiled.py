"""What a test run has compiled that is also valid for any other tree."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterator

from waggle.utils.files import read_first_bytes

COMPILER_CACHES = (".cache/go-build", "Library/Caches/go-build")
"""The caches in the home directory whose entries are named after a hash of all their inputs."""
EXPIRY_FILE = "testexpire.txt"
"""In such a cache, test results from before the Unix nanosecond in this file are ignored."""
EXPIRE_ALL_RESULTS = f"{2**63 - 1}\n"
OUTPUT_DIR_GLOBS = ("target", "*/target", "*/*/target")
"""The directories in a tree that hold compiled dependencies beside the project's own output."""
_DOWNLOADED_SOURCE = re.compile(rb"[^\n]*?: /[^\n ]*/(?:registry/src|git/checkouts)/")
"""Matches the start of the list of sources of a crate that Cargo has downloaded."""
_SOURCE_LIST_BYTES_MAX = 8192


def iter_compiled_dependencies(output_dir: str) -> Iterator[str]:
    """Yield the paths in `output_dir` that were compiled from downloaded packages.

    Cargo decides by modification times whether local and vendored crates are current, so their
    output could be stale for another tree. Unknown files are left out for the same reason.
    """
    root = glob.escape(output_dir)
    for fingerprints in glob.glob(f"{root}/*/.fingerprint") + glob.glob(f"{root}/*/*/.fingerprint"):
        profile = glob.escape(os.path.dirname(fingerprints))
        units = os.listdir(fingerprints)
        packages = {_get_unit_hash(unit): unit.rpartition("-")[0] for unit in units}
        downloaded: set[str | None] = set()
        local: set[str | None] = {None}
        for path in glob.glob(f"{profile}/deps/*.d") + glob.glob(f"{profile}/build/*/*.d"):
            is_downloaded = _DOWNLOADED_SOURCE.match(read_first_bytes(path, _SOURCE_LIST_BYTES_MAX))
            (downloaded if is_downloaded else local).add(packages.get(_get_unit_hash(path)))
        reusable = downloaded - local
        for directory in (".fingerprint", "deps", "build"):
            paths = glob.glob(f"{profile}/{directory}/*")
            yield from (path for path in paths if packages.get(_get_unit_hash(path)) in reusable)


def _get_unit_hash(path: str) -> str:
    """Return the hash in a name such as `libitoa-5f0c.rlib`."""
    return os.path.basename(path).partition(".")[0].rpartition("-")[2]
