"""Combine the small packs that fetches leave behind.

Every fetch creates a pack and every git command searches all of them, so syncing overnight would
leave thousands. `git gc --auto` handles this when the user commits, but it also packs loose
objects, and an agent in a race must not be able to find other candidates' objects in a pack
(sandbox/bubblewrap.py). This module touches only packs and never deletes an object.
"""

from __future__ import annotations

import os

from waggle.base.git.subprocess_git import Git

SMALL_PACKS_MAX = 50
"""The number of small packs that is tolerated, the same as git's `gc.autoPackLimit`."""
SMALL_PACK_BYTES = 1024 * 1024
"""Packs of this size or more are not repacked, so that no sync rewrites much data."""

_PACK_MARKER_SUFFIXES = (".keep", ".promisor", ".mtimes")


def consolidate_small_packs(git: Git) -> None:
    """Combine small packs if there are too many. Raise `environment` if git fails."""
    small_packs = _list_small_packs(os.path.join(git.git_dir, "objects", "pack"))
    if len(small_packs) <= SMALL_PACKS_MAX:
        return
    base_name = os.path.join(git.git_dir, "objects", "pack", "pack")
    packs = "\n".join(small_packs).encode()
    name = (
        git.run("pack-objects", "--quiet", "--stdin-packs", base_name, data=packs).decode().strip()
    )
    # The multi-pack index maps each object to one pack, so the other packs can be expired.
    git.run("multi-pack-index", "write", f"--preferred-pack=pack-{name}.pack")
    git.run("multi-pack-index", "expire")


def _list_small_packs(pack_dir: str) -> list[str]:
    """Return the small packs that have no `.keep`, `.promisor` or `.mtimes` file."""
    names = set(os.listdir(pack_dir))
    stems = [name.removesuffix(".pack") for name in names if name.endswith(".pack")]
    unmarked = [
        stem for stem in stems if not names & {stem + suffix for suffix in _PACK_MARKER_SUFFIXES}
    ]
    return [
        f"{stem}.pack"
        for stem in unmarked
        if _get_pack_size(f"{pack_dir}/{stem}.pack") < SMALL_PACK_BYTES
    ]


def _get_pack_size(path: str) -> int:
    try:
        return os.path.getsize(path)
    except FileNotFoundError:
        return SMALL_PACK_BYTES  # `git gc` has just removed it
