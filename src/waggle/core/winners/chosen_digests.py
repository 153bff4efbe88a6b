"""One reader's use of the digests that the view keeps for earlier questions."""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Sequence
from hashlib import blake2b
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.utils.grouping import group_pairs
from waggle.core.log.view import digest_cache
from waggle.core.log.view.digest_cache import CachedDigest, CacheState
from waggle.core.log.view.mentions import MentionCursor, get_mention_cursor, read_mentions_since
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import encode_json_array
from waggle.core.state.task_lists import add_dependent_answer_tasks, add_twins
from waggle.core.state.tasks import list_tasks_with_edited_terms
from waggle.core.votes import candidates

if TYPE_CHECKING:
    from waggle.core.log.space import LocalSpace
    from waggle.core.state.tasks import Task

LAG_BATCHES_MAX = 64
"""A reader with nothing new to store still advances a cursor that is this far behind."""
_RULES_VERSION = 7
"""Other versions, which may share the view, can compute the rows by other rules."""


def group_by_cycle(tasks: Sequence[Task]) -> list[list[Task]]:
    """Return `tasks` in groups that depend on each other, each after the groups that it needs.

    `tasks` must be in the order in which a depth-first search of their dependencies leaves them.
    This is the second pass of Kosaraju's algorithm for strongly connected components.
    """
    dependents = group_pairs((needed, task) for task in tasks for needed in task.body.depends)
    grouped: set[str] = set()
    groups = []
    for start in reversed(tasks):
        group = []
        pending = [start]
        while pending:
            task = pending.pop()
            if task.id not in grouped:
                grouped.add(task.id)
                group.append(task)
                pending += dependents.get(task.id, ())
        if group:
            groups.append(group)
    return groups[::-1]


def read_mentioned_tasks(
    db: sqlite3.Connection, cursor: MentionCursor, *, with_dependencies: bool = False
) -> set[str] | None:
    """Return the tasks that entries after `cursor` have named, or None if that is unknown.

    Naming a candidate or a twin of a task counts too. The result also has other ids than tasks'.
    """
    named = read_mentions_since(db, cursor, with_dependencies=with_dependencies)
    if not named:
        return named
    return add_twins(db, named | candidates.list_tasks_of(db, named))


def _hash_edited_questions(db: sqlite3.Connection) -> str:
    """Return a hash that changes when an edit turns a task into a question.

    That question has no row, so nothing else would make the rows of its dependents suspect.
    """
    ids = [task.id for task in list_tasks_with_edited_terms(db) if task.body.wants_answer]
    return blake2b("".join(ids).encode(), digest_size=8).hexdigest()


def _get_inherited(known: CachedDigest) -> tuple[object, ...]:
    """Return the part of `known` that the rows of later questions follow from."""
    correction = known.correction, known.corrected_ms
    obstacles = known.is_replaced, known.withdrawn, known.disputed, known.lapsed_ms
    return known.digest, known.depends, obstacles, correction


class ChosenDigests:
    """The stored digests that are still valid, and those that a reader has computed since."""

    def __init__(self, space: LocalSpace, view: ViewSnapshot) -> None:
        """Open the cache for a reader of `view`."""
        db = self._db = view.db
        self._updater = space.updater
        self._computed: dict[str, CachedDigest] = {}
        self._read: dict[str, CachedDigest | None] = {}
        self._outdated: set[str] | None = None
        """The stored rows that may not be used, or None for all of them."""
        self._has_news = False
        self.suspects: dict[str, CachedDigest] = {}
        """The stored rows that new entries may have changed, which the reader must read again."""
        # A sandboxed agent reads through a filter, and must neither see nor store other results.
        self._may_save = db is space.view.db
        premises = f"{view.trust_digest} {_RULES_VERSION} {_hash_edited_questions(db)}"
        self._state = CacheState(premises, get_mention_cursor(db))
        self._stored_state = digest_cache.read_state(db) if self._may_save else None
        self._find_suspects()

    def _find_suspects(self) -> None:
        stored = self._stored_state
        if stored is None or stored.premises != self._state.premises:
            return
        named = read_mentioned_tasks(self._db, stored.cursor)
        if named is None:
            return
        self.suspects = digest_cache.read_suspects(self._db, encode_json_array(named))
        self._outdated = set(self.suspects)
        is_lagging = self._state.cursor[0] - stored.cursor[0] >= LAG_BATCHES_MAX
        self._has_news = is_lagging or not named.isdisjoint(self.suspects)

    def find(self, task: str) -> CachedDigest | None:
        """Return what is known about the question `task`, or None if it has to be read."""
        if task in self._computed:
            return self._computed[task]
        if self._outdated is None or task in self._outdated:
            return None
        if task not in self._read:
            self._read[task] = digest_cache.find_digest(self._db, task)
        return self._read[task]

    def read_flags(self) -> dict[str, int]:
        """Return the flags of each question that `find` knows, by task."""
        known = {}
        if self._outdated is not None:
            known = digest_cache.read_flags(self._db)
            for task in self._outdated:
                known.pop(task, None)
        for task, computed in self._computed.items():
            known[task] = computed.flags
        return known

    def put(self, task: str, digest: CachedDigest) -> None:
        """Remember `digest` for the question `task`, whose dependencies must be known."""
        self._computed[task] = digest
        self._has_news = self._has_news or self.suspects.get(task) != digest

    def discard_changed(self) -> bool:
        """Forget the suspects that have changed and what follows them, and return if any has."""
        changed = []
        for task, stored in self.suspects.items():
            now = self._computed.get(task)
            # A new dependency may close a cycle, which the stored rows of its other members hide.
            if now is None or _get_inherited(now) != _get_inherited(stored):
                changed.append(task)
        if not changed or self._outdated is None:
            return False
        affected = add_dependent_answer_tasks(self._db, changed)
        self._outdated |= affected
        self._computed = {
            task: digest for task, digest in self._computed.items() if task not in affected
        }
        self._has_news = True
        return True

    def save(self) -> None:
        """Store what is new, unless the view has changed meanwhile or cannot be written."""
        if not (self._has_news and self._may_save):
            return
        self._has_news = False
        # It is only a cache, so reading goes on if the disk is full or another process is folding.
        with contextlib.suppress(WaggleError):
            with self._updater.write_cache_tables():
                is_saved = digest_cache.save_digests(
                    self._db, self._stored_state, self._state, self._outdated, self._computed
                )
            if is_saved:
                self._stored_state = self._state
                self._outdated = set()
                self._read = dict(self._computed)
                self._computed = {}
