"""What the stages of one reconciler round share: the log, the driver and a few caches."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property
from hashlib import blake2b
from math import inf

from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.forge.driver import ForgeDriver
from waggle.forge.errors import ForgeError
from waggle.forge.model import BOT_SUFFIX, Comment
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.landing.push_hook import BranchPush
from waggle.workqueue.records.forge import TaskIssueLink, list_accounts, read_issue_links
from waggle.workqueue.records.forge_entries import ForgeAccount, ForgePull
from waggle.workqueue.scheduling.snapshot import Snapshot, take_snapshot
from waggle.workqueue.settings.forge_settings import ForgeSettings, is_repository_name

FORGE_AGENT = Agent(name="waggle-forge")
"""The author of the reconciler's entries."""

CommitRewriter = Callable[[str, BranchPush], str]
"""Applies hooks and signing to the commits of a push that follow a base; returns the new tip."""

_MARKER = re.compile(r"^<!-- waggle:[0-9a-f]{24} -->\s*\Z", re.MULTILINE)
"""Only a whole last line counts, so a reply that quotes waggle's comment has no marker."""


def format_marker(key: str) -> str:
    """Return the hidden last line that identifies the comment with `key`."""
    return f"<!-- waggle:{blake2b(key.encode(), digest_size=12).hexdigest()} -->"


def find_marker(comment: Comment) -> str:
    """Return the marker that ends `comment`, whoever wrote it, or "" if there is none."""
    match = _MARKER.search(comment.body)
    return match[0].strip() if match else ""


class Round:
    """The resources of one round. Observing must not write to the log, the forge or the remote."""

    def __init__(
        self,
        space: LocalSpace,
        driver: ForgeDriver,
        settings: ForgeSettings,
        environ: Mapping[str, str],
        *,
        tests: Sequence[str],
        onto: str = "",
        is_dry_run: bool = False,
        rewrite: CommitRewriter | None = None,
    ) -> None:
        self.space = space
        self.driver = driver
        self.settings = settings
        self.environ = environ
        self.tests = tests
        self.onto = onto
        self.is_dry_run = is_dry_run
        self.rewrite: CommitRewriter = rewrite or (lambda _base, push: push.new)
        self.confirm_lease: Callable[[], None] = lambda: None
        """Raises `busy` if another device has taken over the lease."""
        self.new_tasks_max = inf
        """After finding this many issues that get a new task, a plan reads no further."""
        self.merge_cache = MergeCache(space.repository)
        self._snapshot: Snapshot | None = None
        self._write_access: dict[str, bool] = {}
        self._ids_by_name: dict[str, str | None] = {}

    def take_snapshot(self) -> Snapshot:
        """Return the queue's snapshot, which is reused until `discard_snapshot` is called."""
        if self._snapshot is None:
            self._snapshot = take_snapshot(
                self.space,
                self.merge_cache,
                self.onto,
                self.tests,
                self.environ,
                is_read_only=self.is_dry_run,
            )
        return self._snapshot

    def discard_snapshot(self) -> None:
        """Make the next snapshot read the log and fetch the target again."""
        self._snapshot = None

    def append(self, *bodies: Body) -> list[Written]:
        """Append entries in one transaction. A pull request's record carries its commit."""
        self.discard_snapshot()
        drafts = [
            Draft(body=body, commits=(body.commit,))
            if isinstance(body, ForgePull) and body.commit
            else Draft(body=body)
            for body in bodies
        ]
        return self.space.append_all(drafts, FORGE_AGENT)

    @cached_property
    def repository_id(self) -> str:
        """The identity of the repository, whatever its name is now."""
        return self.driver.get_repository_id()

    def is_own_link(self, link: TaskIssueLink) -> bool:
        """Return whether `link` leads to an issue of this repository."""
        location, name = self.driver.location, link.repository.lower()
        if link.forge != location.kind:
            return False
        if link.repository_id:
            return link.repository_id == self.repository_id
        # Earlier versions recorded only the name, and forges redirect a former one.
        if name == location.repository.lower():
            return True
        if name not in self._ids_by_name:
            self._ids_by_name[name] = self._find_repository_id(name)
        return self._ids_by_name[name] == self.repository_id

    def _find_repository_id(self, name: str) -> str | None:
        try:
            return self.driver.find_repository_id(name) if is_repository_name(name) else None
        except ForgeError as error:
            if error.failure == "missing_scope":  # the token can read this one, so it is another
                return None
            raise

    def read_links(self, view: ViewSnapshot) -> dict[str, TaskIssueLink]:
        """Return the links in `view` to this repository's issues, by task."""
        links = read_issue_links(view)
        return {task: link for task, link in links.items() if self.is_own_link(link)}

    def can_write(self, login: str) -> bool:
        """Return whether a user has write access, asking the forge once in each round."""
        if login not in self._write_access:
            self._write_access[login] = bool(login) and self.driver.can_write(login)
        return self._write_access[login]

    def is_maintainer(self, login: str) -> bool:
        """Return whether a user's comments count. Every workflow may post as waggle's own app."""
        return not login.endswith(BOT_SUFFIX) and self.can_write(login)

    def is_own_comment(self, comment: Comment, key: str) -> bool:
        """Return whether `comment` is the one that some device posted for `key`."""
        return find_marker(comment) == format_marker(key) and self.may_be_device(comment.author)

    def list_own_markers(self, comments: Iterable[Comment]) -> dict[str, int]:
        """Return the marker of each comment that some device posted, with its first position."""
        positions: dict[str, int] = {}
        for position, comment in enumerate(comments):
            if (marker := find_marker(comment)) and self.may_be_device(comment.author):
                positions.setdefault(marker, position)
        return positions

    def may_be_device(self, login: str) -> bool:
        """Return whether a device may post as `login`. An outsider must not silence waggle."""
        if not login:
            return False
        return login in self._list_device_logins() or self.can_write(login) or login == self._login

    def record_own_login(self) -> None:
        """Tell the other devices which account this one posts as, unless they know.

        They cannot ask the forge: an app has no role, and a user may lack one or lose it.
        """
        if self._login and self._login not in self._list_device_logins():
            self.append(ForgeAccount(repository_id=self.repository_id, login=self._login))

    def _list_device_logins(self) -> set[str]:
        accounts = list_accounts(self.space.read_snapshot())
        return {item.login for item in accounts if item.repository_id == self.repository_id}

    @cached_property
    def _login(self) -> str:
        return self.driver.get_login()
