"""Upload the Git LFS content of this device's candidates, whose commits have only pointers."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping, Sequence

from waggle.base.git.remote import Remote, is_among_remotes, list_project_remotes
from waggle.base.git.subprocess_git import MissingObjectError
from waggle.base.utils import local_files
from waggle.base.utils.files import read_file, read_first_bytes
from waggle.core.log.journal.unpushed import list_withheld_commits
from waggle.core.log.space import LocalSpace
from waggle.core.sync.upkeep import LargeContent
from waggle.core.votes import candidates

SCANNED_BYTES_MAX = 1024 * 1024
"""LFS files up to this size are scanned for secrets if they are text."""
STALL_TIMEOUT_S = 120.0


def upload_candidate_content(
    space: LocalSpace, remotes: Sequence[Remote], timeout_s: float = STALL_TIMEOUT_S
) -> LargeContent | None:
    """Upload what `remotes` have not received yet, and describe the first failure, if any.

    An upload fails once it has made no progress for `timeout_s` seconds.
    """
    if not _may_use_lfs(space.repository.common_dir):
        return None
    try:
        rows = candidates.list_recent_candidate_commits(space.refresh_view(), space.replica, -1)
    except MissingObjectError:
        return None  # the sync that follows may bring the object
    withheld = list_withheld_commits(space.objects, space.name)
    bases = {commit: base for _, commit, base in rows if commit not in withheld}
    failures = [
        _upload_to_remote(space, remote, bases, timeout_s) for remote in remotes if remote.can_push
    ]
    return next(filter(None, failures), None)


def _may_use_lfs(common_dir: str) -> bool:
    """Return whether git-lfs has left its directory or its settings in the repository."""
    config = read_file(os.path.join(common_dir, "config"))
    return b"[lfs" in config or os.path.isdir(os.path.join(common_dir, "lfs"))


def _upload_to_remote(
    space: LocalSpace, remote: Remote, bases: Mapping[str, str], timeout_s: float
) -> LargeContent | None:
    """Upload the content of the candidates in `bases`, which maps each commit to its base."""
    from waggle.isolation.worktree import lfs  # imported lazily: most projects do not use LFS
    from waggle.isolation.worktree.commits import list_file_changes, to_display_path

    record_key = (remote.cache_key, space.name)
    uploaded = local_files.LFS_UPLOADS.load(space.store_dir, set[str], *record_key) or set()
    pending = [commit for commit in bases if commit not in uploaded]
    if not pending:
        return None
    store, paths, withheld = lfs.get_store_dir(space.repository), dict[str, str](), set[str]()
    for commit in pending:
        if all(map(space.objects.is_object_readable, (commit, bases[commit]))):
            changes = list_file_changes(space.repository, bases[commit], commit)
            for path, oid in lfs.find_pointers(space.repository, changes).items():
                if os.path.exists(content_path := lfs.get_object_path(store, oid)):
                    paths[oid] = path
                    if _may_contain_secret(space, content_path):
                        withheld.add(oid)
    # git-lfs takes a path only as a URL.
    location = f"file://{remote.location}" if os.path.isabs(remote.location) else remote.location
    reason = "it may contain a secret; check it first"
    is_diverted = bool(paths) and _is_diverted_to_project_server(space, remote)
    if is_diverted:
        withheld.update(paths)
        reason = (
            f".lfsconfig would send it to the project's LFS server instead of {remote.name}; to "
            "allow that from now on, copy its URL settings into this clone's git configuration"
        )
    oids = [oid for oid in paths if oid not in withheld]
    failure = lfs.push_objects(
        space.repository, location, oids, space.objects.git.environ, timeout_s
    )
    # Withheld content is reported once, and left to the user. An invited worker must keep failing,
    # or its clone is deleted with the only copy.
    if failure is None and not (is_diverted and space.is_enrolled):
        local_files.LFS_UPLOADS.save(space.store_dir, sorted(bases), *record_key)
    unsent = oids if failure else sorted(withheld)
    if not unsent:
        return None
    return LargeContent(
        files=sorted({to_display_path(paths[oid]) for oid in unsent}),
        command=shlex.join(("git", "lfs", "push", "--object-id", location, *unsent)),
        reason=failure.text if failure else reason,
    )


def _is_diverted_to_project_server(space: LocalSpace, remote: Remote) -> bool:
    """Return whether git-lfs would upload to the project's server, which the log does not use.

    A URL in `.lfsconfig` applies to every remote. One in git's configuration is the user's choice.
    """
    git = space.objects.git
    log_remotes = (remote, *space.list_log_remotes())
    for project_remote in list_project_remotes(git, remote.prefix):
        if is_among_remotes(git, project_remote, log_remotes):
            return False
    for key in ("lfs.pushurl", "lfs.url"):
        if git.run_text("config", key, ok_statuses=(0, 1)):
            return False
        if git.run_text("config", "--blob=HEAD:.lfsconfig", key, ok_statuses=(0, 1, 128)):
            return True
    return False


def _may_contain_secret(space: LocalSpace, path: str) -> bool:
    data = read_first_bytes(path, SCANNED_BYTES_MAX + 1)
    is_small_text = len(data) <= SCANNED_BYTES_MAX and b"\0" not in data
    return is_small_text and bool(
        space.scan_for_secrets(data.decode(errors="replace"), place="LFS")
    )
