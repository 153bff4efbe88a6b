"""Repository backends for a fleet: real git on disk, or a much faster one in memory.

A test checks that a scenario behaves the same on both. Nothing depends on machine load, because
requests to several remotes run sequentially.
"""

from __future__ import annotations

import copy
import os
import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor, Future
from pathlib import Path
from typing import Any, Protocol, cast

from tests.support.git.memory import MemoryRepo

from waggle.base.git.libgit2 import Objects
from waggle.base.git.remote import (
    LocalState,
    RejectedRef,
    Remote,
    compute_mirror_after_fetch,
    list_log_refs,
)
from waggle.base.git.remote_errors import FailureKind, RemoteProblem, make_remote_failure
from waggle.base.git.repo import Repo
from waggle.base.git.transport import FetchResult, PushResult, RefPushResult, Transport

TIMEOUT_S = 600
"""Long enough that machine load does not affect the outcome."""


class InlineExecutor(Executor):
    """Runs each job as soon as it is submitted."""

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Run the job synchronously."""
        future: Future[Any] = Future()
        try:
            future.set_result(fn(*args, **kwargs))
        except Exception as error:  # noqa: BLE001 - the future re-raises it
            future.set_exception(error)
        return future


class Backend(Protocol):
    """Creates repositories and connects them."""

    def create_remote(self, directory: Path) -> Repo:
        """Create a remote."""

    def clone(self, directory: Path, source: Repo | None) -> Repo:
        """Return the repository of a device whose directory exists. It is a copy of `source`."""

    def replace(self, directory: Path, source: Repo) -> Repo:
        """Replace a remote with a copy of a repository, and return the new remote."""

    def damage_object(self, repo: Repo, oid: str) -> None:
        """Damage an object, as a faulty disk would."""

    def transport(self, repo: Repo, hubs: Mapping[str, Repo]) -> Transport:
        """Return a device's transport to the remotes, which are keyed by address."""


class DiskBackend:
    """Real git."""

    def create_remote(self, directory: Path) -> Repo:
        """Create a remote. Like a hosted one, it does not run gc on every push."""
        _run("git", "init", "-q", "--bare", "--template=", str(directory))
        _run("git", f"--git-dir={directory}", "config", "receive.autogc", "false")
        return Objects(str(directory))

    def clone(self, directory: Path, source: Repo | None) -> Repo:
        """Open the repository that was copied with the directory."""
        del source
        return Objects(str(directory / ".git"))

    def replace(self, directory: Path, source: Repo) -> Repo:
        """Copy the directory."""
        shutil.rmtree(directory, ignore_errors=True)
        shutil.copytree(cast("Objects", source).common_dir, directory)
        return Objects(str(directory))

    def damage_object(self, repo: Repo, oid: str) -> None:
        """Flip a byte of a loose object. Packed objects stay intact."""
        path = Path(cast("Objects", repo).common_dir, "objects", oid[:2], oid[2:])
        if path.exists():
            data = bytearray(path.read_bytes())
            data[len(data) // 2] ^= 1
            path.chmod(0o600)
            path.write_bytes(data)

    def transport(self, repo: Repo, hubs: Mapping[str, Repo]) -> Transport:
        """Return waggle's real transport."""
        del hubs
        return Transport(cast("Objects", repo).common_dir, os.environ, TIMEOUT_S)


class MemoryBackend:
    """Repositories that exist only in memory."""

    def create_remote(self, directory: Path) -> Repo:
        """Create a remote."""
        del directory
        return MemoryRepo()

    def clone(self, directory: Path, source: Repo | None) -> Repo:
        """Copy the objects. The directory holds only the store."""
        del directory
        return copy.deepcopy(source) if source else MemoryRepo()

    def replace(self, directory: Path, source: Repo) -> Repo:
        """Copy the objects."""
        del directory
        return copy.deepcopy(source)

    def damage_object(self, repo: Repo, oid: str) -> None:
        """Delete the object, which is equivalent to making it unreadable."""
        cast("MemoryRepo", repo).lose_object(oid)

    def transport(self, repo: Repo, hubs: Mapping[str, Repo]) -> Transport:
        """Return a transport that copies objects in memory."""
        return cast("Transport", MemoryTransport(cast("MemoryRepo", repo), hubs))


class MemoryTransport:
    """A stand-in for `Transport` between repositories in memory."""

    def __init__(self, local: MemoryRepo, hubs: Mapping[str, Repo]) -> None:
        self._local = local
        self._hubs = hubs

    def cancel(self) -> None:
        """Do nothing, since nothing runs in the background."""

    def list_refs(self, remote: Remote, prefixes: Sequence[str]) -> dict[str, str] | RemoteProblem:
        """Return the remote's refs whose names start with one of `prefixes`."""
        hub = cast("MemoryRepo | None", self._hubs.get(remote.location))
        if hub is None:
            return make_remote_failure("absent", "no such repository")
        refs = hub.refs.list_refs(*prefixes)
        return {name: oid for name, oid in refs.items() if name.startswith(tuple(prefixes))}

    def fetch(self, remote: Remote, directories: Sequence[str], known: LocalState) -> FetchResult:
        """Copy what changed on a remote, within the limits of one fetch."""
        hub = cast("MemoryRepo | None", self._hubs.get(remote.location))
        if hub is None:
            return FetchResult(
                failure=make_remote_failure("absent", "no such repository"), mirror=known.mirror
            )
        advertised = hub.refs.list_refs(*directories)
        inside = {
            name: oid for name, oid in advertised.items() if name.startswith(tuple(directories))
        }
        now = compute_mirror_after_fetch(known, inside, directories)
        wanted = {
            name: oid
            for name in list_log_refs(now, directories)
            for oid in (now.refs[name],)
            if known.mirror.refs.get(name) != oid or not self._local.is_object_readable(oid)
        }
        lost = [name for name, oid in wanted.items() if not copy_objects(hub, self._local, oid)]
        failure = make_remote_failure("hostile", "an object is missing")
        return FetchResult(
            failure=None,
            mirror=now.with_refs_marked_bad({n: RejectedRef(wanted[n], failure) for n in lost}),
        )

    def detect_hidden_ref(self, remote: Remote, name: str) -> None:
        """Report no error: these remotes advertise every ref that they accepted."""

    def push(
        self, remote: Remote, refs: Mapping[str, str], over: Mapping[str, str] | None = None
    ) -> PushResult:
        """Update each ref independently, as a fast-forward or as `over` allows."""
        hub = cast("MemoryRepo | None", self._hubs.get(remote.location))
        if hub is None:
            return PushResult(failure=make_remote_failure("absent", "no such repository"), refs={})
        results = {}
        for name, wanted in refs.items():
            oid = wanted.removeprefix("+")
            free = wanted != oid
            refusal = None if free else self._check_push(hub, name, oid, (over or {}).get(name))
            if refusal is None and oid and not copy_objects(self._local, hub, oid):
                return PushResult(
                    failure=make_remote_failure("hostile", "an object is missing"), refs={}
                )
            if refusal is None and oid:
                hub.refs.delete_refs(
                    [name.rpartition("/")[0]]
                )  # `Transport` also removes a blocking ref
                hub.refs.set_ref(name, oid)
            elif refusal is None:
                hub.refs.delete_refs([name])
            results[name] = RefPushResult(
                oid=wanted, failure=refusal and make_remote_failure(refusal, "refused")
            )
        return PushResult(failure=None, refs=results)

    def _check_push(
        self, hub: MemoryRepo, name: str, oid: str, over: str | None
    ) -> FailureKind | None:
        if oid and hub.refs.list_refs(name).keys() - {name}:
            return "layout"
        there = hub.refs.get(name)
        if over is not None:
            return None if there == over else "rewound"
        if there is None or there == oid:
            return None
        return None if self._local.is_ancestor(there, oid) else "rewound"


def copy_objects(source: MemoryRepo, target: MemoryRepo, oid: str) -> bool:
    """Copy the objects of a commit that the target lacks, and return whether all existed."""
    known = target.find_reachable(target.refs.list_refs().values())
    new = [object_id for object_id in source.find_reachable([oid], known) if object_id not in known]
    if not all(map(source.is_object_readable, new)):
        return False
    for object_id in new:
        target.write_object(*source.read_object(object_id))
    return True


def _run(*command: str) -> None:
    subprocess.run(command, check=True, capture_output=True)
