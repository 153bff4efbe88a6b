"""The lines of this device's shared files, for searching them."""

from __future__ import annotations

from contextlib import closing

from waggle.core.files.disk import find_shared_root
from waggle.core.files.known_versions import VersionStore
from waggle.core.files.merged_text import compute_merged_text
from waggle.core.log.space import LocalSpace
from waggle.core.state.fact_search import FileLine
from waggle.core.state.file_saves import list_saved_paths


def load_shared_lines(space: LocalSpace) -> list[FileLine]:
    """Return the lines of the files that are shared here, except blank ones.

    They come from the log and never from the disk, so none was kept back as a secret.
    """
    lines = []
    with closing(VersionStore(space.store_dir)) as store:
        shared_paths = store.list_shared_paths()
        for path in list_saved_paths(space.refresh_view()):
            if not find_shared_root(path, shared_paths):
                continue
            text = compute_merged_text(space, store, path) or ""
            for number, line in enumerate(text.split("\n"), 1):
                if line.strip():
                    lines.append(FileLine(path, number, line.removesuffix("\r")))
    return lines
