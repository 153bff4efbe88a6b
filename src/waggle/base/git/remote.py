"""Resolve the remotes to sync with, and cache the refs that each one last advertised.

Anyone with push access can create any number of refs of any size. A fetch therefore lists the ref
names first and fetches only the logs that changed: those of known replicas first, then a limited
number of unknown ones in rotation. A rejected ref is skipped until it changes.

The cache is kept in files in the store rather than in refs, which `git push --mirror` would
publish. It is not fsynced; if it is lost, the logs are fetched again.
"""

from __future__ import annotations

import os
import re
from bisect import bisect_right
from collections.abc import Collection, Iterator, Mapping, Sequence
from hashlib import blake2b

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.locate import ARCHIVE_DIR
from waggle.base.git.remote_errors import RemoteProblem
from waggle.base.git.subprocess_git import Git, RemoteUrls
from waggle.base.utils import local_files
from waggle.base.utils.ids import is_replica_id

UNKNOWN_REFS_MAX = 1_000
"""The limit on unknown replicas' refs per fetch. Adding more devices takes several syncs."""
REJECTED_REFS_MAX = 1000
"""The maximum number of rejected refs that are remembered."""
RETRY_AFTER_FETCHES = 100
"""Rejected refs are retried after this many fetches, because missing objects may be back."""
ARCHIVE_NAME = "logs"
"""The name of the archive that logs are added to (see storage/archive.py)."""
ARCHIVES_MAX = 8
"""The number of archives of one space that are fetched from a remote. There is normally one."""
_HOST_PATH_PATTERN = (
    r"(?a:(?:\w+://(?:[^/@]*@)?([\w.-]+)(?::\d+)?/|(?:[^/@]*@)?([\w.-]+):)/*(.+?)(?:\.git)?/*)"
)
"""Extracts the host and the path from any form of git URL."""
_SAFE_NAME_PATTERN = r"[A-Za-z0-9_](?:[A-Za-z0-9_-]|\.(?!\.|lock\Z|\Z)){0,63}"


class Remote(Struct, frozen=True, kw_only=True):
    """A git remote that logs are synced with."""

    name: str
    """The name that the user knows: a configured remote's name, a URL or a path."""
    location: str
    """The remote name, URL or path that is passed to git."""
    cache_key: str
    """A safe path component that identifies the remote in the mirror cache."""
    prefix: str
    """The prefix of the remote's log refs: `<prefix>/<space>/<replica>`."""
    can_push: bool = True
    """Whether logs are pushed here. False for the fetch URL of a remote with a separate push URL.
    """

    def get_ref_dir(self, space: str) -> str:
        """Return the remote's ref prefix for the logs of `space`, with a trailing slash."""
        return f"{self.prefix}/{space}/"

    def get_archive_dir(self, space: str) -> str:
        """Return the remote's ref prefix for the archives of `space`, with a trailing slash."""
        return f"{self.prefix}/{ARCHIVE_DIR}/{space}/"


def find_remotes(
    git: Git, names: Sequence[str], prefix: str, cwd: str, *, must_exist: bool = True
) -> list[Remote]:
    """Return the remotes for `names`, resolving relative paths against `cwd`.

    With `must_exist`, raise `invalid` if a name is not a git remote, a URL or a path.
    """
    configured = git.list_remotes()
    remotes: list[Remote] = []
    for name in names:
        try:
            remotes += _iter_fetch_and_push_remotes(name, configured, prefix, cwd)
        except WaggleError:
            if must_exist:
                raise
            # The remote was removed or renamed. Git reports that when it is used; the others still
            # sync.
            remotes.append(
                Remote(name=name, location=name, cache_key=_make_cache_key(name), prefix=prefix)
            )
    return list({remote.cache_key: remote for remote in remotes}.values())


def list_project_remotes(git: Git, prefix: str) -> list[Remote]:
    """Return `origin` or the only remote, with its push URLs, wherever the log goes."""
    name = find_project_remote(git.list_remotes())
    return find_remotes(git, [name], prefix, os.curdir) if name else []


def is_among_remotes(git: Git, remote: Remote, others: Collection[Remote]) -> bool:
    """Return whether `remote` is the same repository as one of `others`, under whatever name."""

    def get_address(item: Remote) -> str:
        return normalize_url(get_remote_url(git, item).removeprefix("file://"))

    return remote in others or get_address(remote) in map(get_address, others)


def find_project_remote(configured: Collection[str]) -> str | None:
    """Return `origin` or the only remote among `configured`. Others may belong to other people."""
    if "origin" in configured:
        return "origin"
    return next(iter(configured)) if len(configured) == 1 else None


def _iter_fetch_and_push_remotes(
    name: str, configured: Mapping[str, RemoteUrls], prefix: str, cwd: str
) -> Iterator[Remote]:
    """Yield the remote called `name`, followed by one for each of its separate push URLs.

    With a fork as pushurl, logs are pushed to the fork and fetched from both. Otherwise two clones
    that push to the same fork but fetch only from upstream would never see each other's logs.
    """
    if name not in configured:
        yield _make_remote_from_url(name, configured, prefix, cwd)
        return
    urls = configured[name]
    separate_urls = [url for url in urls.push if normalize_url(url) != normalize_url(urls.fetch)]
    pushes_to_both = 0 < len(separate_urls) < len(urls.push)
    yield Remote(
        name=name,
        location=urls.fetch
        if pushes_to_both
        else name,  # by name, git would also push to the others
        cache_key=name if re.fullmatch(_SAFE_NAME_PATTERN, name) else _make_cache_key(name),
        prefix=prefix,
        can_push=pushes_to_both or not separate_urls,
    )
    for number, url in enumerate(separate_urls, start=1):
        label = f"{name} (pushurl{f' {number}' if number > 1 else ''})"
        yield Remote(name=label, location=url, cache_key=_make_cache_key(url), prefix=prefix)


def normalize_url(url: str) -> str:
    """Return a form of `url` that is the same for every way of addressing the repository."""
    match = re.fullmatch(_HOST_PATH_PATTERN, url)
    return f"{(match[1] or match[2]).lower()}/{match[3]}" if match else url.rstrip("/")


def get_remote_url(git: Git, remote: Remote) -> str:
    """Return the URL of `remote`."""
    return git.find_remote_url(remote.location) or remote.location


def _make_remote_from_url(name: str, configured: Collection[str], prefix: str, cwd: str) -> Remote:
    location = name
    if os.path.exists(os.path.join(cwd, name)):
        location = os.path.abspath(os.path.join(cwd, name))
    elif name.startswith("-") or not ("/" in name or ":" in name):
        raise WaggleError(
            "invalid",
            f"{name!r} is not a configured git remote, a URL or a path",
            f"Configured remotes: {', '.join(configured) or 'none'}. Use one of them or a URL.",
        )
    return Remote(name=name, location=location, cache_key=_make_cache_key(location), prefix=prefix)


def _make_cache_key(text: str) -> str:
    return "url-" + blake2b(text.encode(errors="surrogateescape"), digest_size=8).hexdigest()


def compute_project_id(git: Git) -> str:
    """Return an id that all clones of the project share, derived from its root commit.

    Raise `environment` if the repository has no commits or is a shallow clone.
    """
    status, stdout = git.run_with_status(
        "rev-list", "--max-parents=0", "HEAD", "--", ok_statuses=(0, 128)
    )
    if status or not stdout or git.run_text("rev-parse", "--is-shallow-repository") == "true":
        raise WaggleError(
            "environment",
            "waggle cannot tell which project this is, because it goes by the first commit, and "
            "this repository has no commits or is a shallow clone",
            "Make a commit, or run `git fetch --unshallow`. Alternatively, set `project` in "
            ".git/waggle/config.toml to the value that `waggle up` shows in a full clone.",
        )
    root_commit = min(stdout.decode().split())
    return blake2b(f"waggle project\0{root_commit}".encode(), digest_size=16).hexdigest()


class RejectedRef(Struct, frozen=True):
    """A rejected ref: the object id that the remote advertised, and the reason."""

    oid: str
    failure: RemoteProblem = msgspec.field(name="trouble")


class Mirror(Struct, frozen=True, kw_only=True):
    """The cached refs of one space on a remote, by their full remote names."""

    refs: Mapping[str, str] = {}
    """The object id of each ref that the last fetch included."""
    bad: Mapping[str, RejectedRef] = {}
    turn: str = ""
    """The last unknown replica's ref that was fetched, if there are too many for one fetch."""
    waiting: int = 0
    """The number of unknown replicas' refs that the last fetch postponed."""
    looks: int = 0
    """The number of fetches since the rejected refs were last retried."""
    entry_bytes: int = 0
    """The content limit per entry at that time. If it changes, rejected refs are retried."""

    def get_refs_under(self, ref_dir: str) -> dict[str, str]:
        """Return the refs under `ref_dir`, with that prefix removed from their names."""
        return select_refs_under(ref_dir, self.refs)

    def with_refs_marked_bad(self, rejected: Mapping[str, RejectedRef]) -> Mirror:
        """Return a copy in which the `rejected` refs are moved from `refs` to `bad`."""
        accepted = {name: oid for name, oid in self.refs.items() if name not in rejected}
        return replace(
            self,
            refs=accepted,
            bad=dict(list({**self.bad, **rejected}.items())[-REJECTED_REFS_MAX:]),
        )

    def with_updated_refs(self, refs: Mapping[str, str]) -> Mirror:
        """Return a copy with `refs` updated. An empty object id removes the ref."""
        updated = {**self.refs, **refs}
        return replace(self, refs={name: oid for name, oid in updated.items() if oid})


def select_refs_under[T](ref_dir: str, refs: Mapping[str, T]) -> dict[str, T]:
    """Return the refs under `ref_dir`, with that prefix removed from their names."""
    return {
        name.removeprefix(ref_dir): oid for name, oid in refs.items() if name.startswith(ref_dir)
    }


class LocalState(Struct, frozen=True, kw_only=True):
    """What the local store knows before it fetches from a remote."""

    mirror: Mirror = Mirror()
    members: Collection[str] = ()
    """The replicas that have verified entries in this store."""
    hidden: Collection[str] = ()
    """The replicas whose logs must not be fetched."""
    entry_bytes: int = 0
    """The size limit for the content of one entry."""


def compute_mirror_after_fetch(
    local_state: LocalState, advertised: Mapping[str, str], ref_dirs: Sequence[str]
) -> Mirror:
    """Return the mirror that results from fetching the `advertised` refs under `ref_dirs`."""
    before = local_state.mirror
    should_retry = (
        before.looks >= RETRY_AFTER_FETCHES or before.entry_bytes != local_state.entry_bytes
    )
    rejected = (
        {}
        if should_retry
        else {
            ref_name: rejection
            for ref_name, rejection in before.bad.items()
            if advertised.get(ref_name) == rejection.oid
        }
    )
    member_refs: list[str] = []
    unknown_refs: list[str] = []
    archive_refs = select_archive_refs(advertised, ref_dirs)
    member_refs += [name for name in [*archive_refs][-ARCHIVES_MAX:] if name not in rejected]
    for name in sorted(advertised.keys() - archive_refs.keys()):
        replica = _strip_ref_dir(name, ref_dirs).partition("/")[0]
        if replica not in local_state.hidden and name not in rejected:
            (member_refs if replica in local_state.members else unknown_refs).append(name)
    start = bisect_right(unknown_refs, before.turn)
    batch = [*unknown_refs[start:], *unknown_refs[:start]][:UNKNOWN_REFS_MAX]
    waiting = len(unknown_refs) - len(batch)
    return Mirror(
        refs={name: advertised[name] for name in (*member_refs, *batch)},
        bad=rejected,
        turn=batch[-1] if waiting else "",
        waiting=waiting,
        looks=0 if should_retry else before.looks + 1,
        entry_bytes=local_state.entry_bytes,
    )


def select_archive_refs(refs: Mapping[str, str], ref_dirs: Sequence[str]) -> dict[str, str]:
    """Return the archives among `refs`, sorted by name."""
    archive_dirs = tuple(item for item in ref_dirs if item.split("/")[-3:-2] == [ARCHIVE_DIR])
    return dict(sorted(item for item in refs.items() if item[0].startswith(archive_dirs)))


def list_log_refs(mirror: Mirror, ref_dirs: Sequence[str]) -> list[str]:
    """Return the refs of logs and archives. Other refs are never fetched."""
    archives = select_archive_refs(mirror.refs, ref_dirs)
    return [
        name
        for name in mirror.refs
        if name in archives or is_replica_id(_strip_ref_dir(name, ref_dirs))
    ]


def _strip_ref_dir(name: str, ref_dirs: Sequence[str]) -> str:
    return next(name[len(ref_dir) :] for ref_dir in ref_dirs if name.startswith(ref_dir))


def load_mirror(store_dir: str, remote: Remote, space: str) -> Mirror:
    """Load the cached refs of a remote. The mirror is empty before the first sync."""
    return local_files.MIRROR.load(store_dir, Mirror, remote.cache_key, space) or Mirror()


def save_mirror(store_dir: str, remote: Remote, space: str, mirror: Mirror) -> None:
    """Save the cached refs of a remote, ignoring any OSError."""
    local_files.MIRROR.save(store_dir, mirror, remote.cache_key, space)
