"""Read `.waggle.toml` from the user's last commit and from the working tree."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from typing import NamedTuple

from waggle.base.errors import WaggleError
from waggle.base.git import lookups
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import read_file
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout

_FORGE_TABLE = re.compile(rb"""^[ \t\["']*forge["']?[ \t]*[].=]""", re.MULTILINE)


def find_head_commit(checkout: Checkout) -> str:
    """Return the user's last commit, or "" if there is none."""
    return Git(checkout.cwd_repository.git_dir).find_commit("HEAD")


def read_checkout_file(checkout: Checkout) -> bytes:
    """Return the content of `.waggle.toml` in the working tree, which is empty if it is missing."""
    path = os.path.join(checkout.cwd_repository.work_tree or os.devnull, policy.POLICY_FILE)
    if not os.path.isfile(path):
        return b""
    return read_file(path)


def is_forge_configured(checkout: Checkout, policy_commit: str | None) -> bool:
    """Return whether the checkout or `policy_commit` has a `[forge]` table, even an invalid one."""
    repository = checkout.cwd_repository
    texts = [read_checkout_file(checkout)]
    if policy_commit is not None:
        git = Git(repository.git_dir)
        texts.append(lookups.read_committed_file(git, policy_commit, policy.POLICY_FILE))
    return any(_FORGE_TABLE.search(text) for text in texts)


def read_committed_policy(checkout: Checkout) -> policy.WorkPolicy:
    """Return the settings in the last commit, or the defaults if there are no valid ones."""
    try:
        return policy.read_policy(checkout.repository, "HEAD")
    except WaggleError:  # There is no commit yet, or a run will report the invalid settings.
        return policy.WorkPolicy()


def read_checkout_policy(checkout: Checkout) -> policy.WorkPolicy:
    """Return the settings in the working tree, or the committed ones if those are invalid."""
    try:
        return policy.parse_policy(read_checkout_file(checkout))
    except WaggleError, OSError:  # a run will report it
        return read_committed_policy(checkout)


class PolicyCopy(NamedTuple):
    """The content of `.waggle.toml` in one place."""

    where: str
    data: bytes
    commit: str = ""


def list_checkout_copies(checkout: Checkout) -> list[PolicyCopy]:
    """Return the file in the user's last commit and in the working tree."""
    git, copies = Git(checkout.cwd_repository.git_dir), []
    if head := find_head_commit(checkout):
        data = lookups.read_committed_file(git, head, policy.POLICY_FILE)
        copies.append(PolicyCopy("in your last commit", data, head))
    return [*copies, PolicyCopy("in your working tree", read_checkout_file(checkout))]


def read_local_stamp(repository: Repository, branch: str) -> list[int]:
    """Return a value that changes when the user edits, stages or commits, or moves `branch`."""
    paths = (
        os.path.join(repository.work_tree or os.devnull, policy.POLICY_FILE),
        os.path.join(repository.git_dir, "index"),
        os.path.join(repository.git_dir, "logs", "HEAD"),
        os.path.join(repository.common_dir, "logs", "refs", "heads", branch),
    )
    stamp = []
    for path in paths:
        with suppress(OSError):  # git and editors replace these files while the worker runs
            stamp.append(os.stat(path).st_mtime_ns)
    return stamp
