"""Pack loose objects, as `git maintenance run --task=loose-objects` does.

That task cannot leave out recent objects, which must stay hidden from running agents, so this runs
its two commands. Unlike `git gc`, they keep every object, whether or not a ref leads to it.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

from waggle.base.git.subprocess_git import Git

LOOSE_OBJECTS_MAX = 500
"""The number of loose objects that is tolerated, unless the user has set `gc.auto`."""
BATCH_OBJECTS_MAX = 5000


def pack_loose_objects(git: Git, written_before_s: float) -> None:
    """Pack the objects from before a Unix time, if they are too many and the user allows it."""
    directory = Path(git.git_dir, "objects")
    oids = []
    for path in directory.glob("??/" + "[0-9a-f]" * 38):
        with contextlib.suppress(FileNotFoundError):  # the user's git has just packed it
            if path.stat().st_mtime < written_before_s:
                oids.append(f"{path.parent.name}{path.name}\n")
    limit = int(_read_user_setting(git, "gc.auto", "int") or LOOSE_OBJECTS_MAX)
    if 0 < limit < len(oids) and _read_user_setting(git, "maintenance.auto", "bool") != "false":
        batch = "".join(oids[:BATCH_OBJECTS_MAX]).encode()
        git.run("pack-objects", "--quiet", f"{directory}/pack/pack", data=batch)
        git.run("prune-packed", "--quiet")


def _read_user_setting(git: Git, name: str, value_type: str) -> str:
    """Return the user's value of a setting that waggle overrides in each call, or ""."""
    *values, _override = git.read_config_values(name, value_type)
    return values[-1] if values else ""
