"""An in-memory repository for tests. test_repo.py checks it against the `Repo` contract."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from graphlib import TopologicalSorter
from hashlib import sha1

from waggle.base.errors import WaggleError
from waggle.base.git.locate import LOG_REF_PREFIX
from waggle.base.git.repo import (
    PUBLISHED_REF_PREFIXES,
    ObjectType,
    Refs,
    RefUpdate,
    Repo,
    parse_tree,
)
from waggle.base.git.subprocess_git import GitFailedError, MissingObjectError, TooLargeError
from waggle.core.log.storage.segments import parse_commit_parents


class MemoryRefs(Refs):
    """The refs of an in-memory repository."""

    def __init__(self, repo: Repo) -> None:
        self._repo = repo
        self._oids: dict[str, str] = {}

    def list_refs(self, *prefixes: str) -> dict[str, str]:
        """Return the refs under any of `prefixes`, which end at a component boundary as in git."""
        full_prefixes = tuple(
            prefix[:-1] if prefix.endswith("*") else f"{prefix.rstrip('/')}/" for prefix in prefixes
        )
        return {
            name: oid
            for name, oid in sorted(self._oids.items())
            if not prefixes or f"{name}/".startswith(full_prefixes)
        }

    def get(self, name: str) -> str | None:
        """Return the object id of a ref, or None."""
        return self._oids.get(name)

    def compare_and_swap(self, name: str, new: str, old: str | None) -> None:
        """Compare and swap a ref."""
        self.compare_and_swap_all([(name, new, old)])

    def compare_and_swap_all(self, updates: Sequence[RefUpdate]) -> None:
        """Compare and swap many refs atomically."""
        for name, new, old in updates:
            if self._oids.get(name) != old or not self._repo.is_object_readable(new):
                raise GitFailedError(("update-ref", name, new), 128, f"cannot lock ref '{name}'")
        self._oids.update((name, new) for name, new, _ in updates)

    def set_ref(self, name: str, new: str) -> None:
        """Point a ref at an object."""
        self.set_refs({name: new})

    def set_refs(self, refs: Mapping[str, str]) -> None:
        """Point refs at objects."""
        self.compare_and_swap_all([(name, new, self._oids.get(name)) for name, new in refs.items()])

    def delete_refs(self, names: Sequence[str]) -> None:
        """Delete refs."""
        for name in names:
            self._oids.pop(name, None)

    def repair_ref(self, name: str) -> None:
        """Do nothing, since crashes leave nothing behind in memory."""

    def fsync_ref(self, name: str) -> None:
        """Do nothing, since nothing in memory is durable."""


class MemoryRepo(Repo):
    """A repository that exists only in this process."""

    def __init__(self) -> None:
        self._objects: dict[str, tuple[ObjectType, bytes]] = {}
        self._pinned: set[str] = set()
        self.refs = MemoryRefs(self)

    def read_object(self, oid: str, bytes_max: int | None = None) -> tuple[ObjectType, bytes]:
        """Return an object's type and content, or raise MissingObjectError or TooLargeError."""
        if oid not in self._objects:
            raise MissingObjectError(oid)
        kind, data = self._objects[oid]
        if bytes_max is not None and len(data) > bytes_max:
            raise TooLargeError(oid, len(data), bytes_max)
        return kind, data

    def write_object(self, kind: ObjectType, data: bytes) -> str:
        """Write an object and return its id."""
        header = f"{kind} {len(data)}\0".encode()
        oid = sha1(header + data, usedforsecurity=False).hexdigest()
        self._objects[oid] = kind, data
        return oid

    def fsync_objects(self, *, reused: bool = True) -> None:
        """Do nothing, since nothing in memory is durable."""

    def is_ancestor(self, older: str, newer: str) -> bool:
        """Return whether `older` is `newer` or one of its ancestors."""
        return older in self._objects and older in self.find_reachable([newer])

    def list_unpublished_commits(
        self, commits: Sequence[str], excluded: Sequence[str] = ()
    ) -> dict[str, list[str]]:
        """Return `commits` and their ancestors that are not on a remote, in a log or excluded."""
        published = self.find_reachable(
            [*self.refs.list_refs(*PUBLISHED_REF_PREFIXES).values(), *excluded]
        )
        parents_by_commit = {
            oid: parse_commit_parents(data)
            for oid in self.find_reachable(commits) - published
            for kind, data in (self._objects[oid],)
            if kind == "commit"
        }
        order = TopologicalSorter(
            {
                oid: set(parents_by_commit[oid]) & parents_by_commit.keys()
                for oid in parents_by_commit
            }
        )
        return {oid: parents_by_commit[oid] for oid in order.static_order()}

    def measure_new_objects(self, newest: Sequence[str], older: Sequence[str] = ()) -> int:
        """Return the size of the objects reachable from `newest`, not `older` or local refs."""
        local_tips = [
            oid
            for ref, oid in self.refs.list_refs().items()
            if not ref.startswith(f"{LOG_REF_PREFIX}-")
        ]
        new = self.find_reachable(newest, self.find_reachable([*older, *local_tips]))
        return sum(len(self._objects[oid][1]) for oid in new if oid in self._objects)

    def pin_commits(self, commits: Sequence[str]) -> None:
        """Pin commits against garbage collection. Raise `not_found` if one is incomplete."""
        lost = [oid for oid in self.find_reachable(commits) if oid not in self._objects]
        if lost:
            raise WaggleError("not_found", f"there is no object {lost[0]}", "Write it first.")
        self._pinned.update(commits)

    def unpin_commits(self, commits: Sequence[str]) -> None:
        """Unpin `commits`."""
        self._pinned.difference_update(commits)

    def is_gc_running(self) -> bool:
        """Return False, since objects are only removed by `collect_garbage`."""
        return False

    def collect_garbage(self) -> None:
        """Remove unreferenced and unpinned objects, like `git gc --prune=now`."""
        reachable = self.find_reachable([*self.refs.list_refs().values(), *self._pinned])
        self._objects = {oid: self._objects[oid] for oid in reachable if oid in self._objects}

    def lose_object(self, oid: str) -> None:
        """Delete an object to simulate disk damage."""
        self._objects.pop(oid, None)

    def find_reachable(self, oids: Iterable[str], excluded: Container[str] = ()) -> set[str]:
        """Return the ids reachable from `oids`, including those of missing objects.

        The search stops at `excluded` objects.
        """
        reachable: set[str] = set()
        stack = list(oids)
        while stack:
            oid = stack.pop()
            if oid not in reachable and oid not in excluded:
                reachable.add(oid)
                stack += self._iter_children(oid)
        return reachable

    def _iter_children(self, oid: str) -> Iterator[str]:
        kind, data = self._objects.get(oid, ("blob", b""))
        if kind == "tree":
            yield from (child for _, child in parse_tree(data).values())
        if kind == "commit":
            yield data[5:45].decode()
            yield from parse_commit_parents(data)
