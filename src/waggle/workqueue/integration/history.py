"""The commits that a target has gained since the queue began, and the candidates that they name."""

from __future__ import annotations

import os
from collections.abc import Mapping
from functools import lru_cache

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_file
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration import remote_branches
from waggle.workqueue.integration.branch import parse_trailers
from waggle.workqueue.integration.commit_message import CANDIDATE_TRAILER
from waggle.workqueue.integration.model import QueueState
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.task_targets import format_onto_option

DEEPEN_COMMITS_MIN = 64
"""The first step in deepening a shallow clone. Each further step doubles it."""


class History(Struct, frozen=True, kw_only=True):
    """The recent history of a target. A commit has a greater position than its ancestors."""

    positions: dict[str, int] = {}
    """The position of each commit."""
    landed_at: dict[str, int] = {}
    """The position of the latest commit that names each candidate, in the order of landing."""
    reverted_at: dict[str, int] = {}
    """The position of the latest commit with which waggle reverted each candidate."""
    foreign_parents: dict[str, str] = {}
    """The first parent of each commit that has none of waggle's trailers; "" for a root."""


def read_history(
    repository: Repository,
    target: Target,
    queue: QueueState,
    environ: Mapping[str, str],
    *,
    may_fetch: bool = True,
) -> History:
    """Return the history of `target` that can contain a candidate of `queue`.

    If it `may_fetch`, deepen a shallow clone as far as that takes. Otherwise raise `environment`.
    """
    if not queue.candidates:
        return History()
    # Do not limit by date: a commit with an old date would hide its ancestors.
    oldest_base = min(queue.candidates.values(), key=lambda candidate: candidate.at).base
    depth = DEEPEN_COMMITS_MIN
    while True:
        shallow = list_shallow_commits(repository)
        parse = _parse_history if shallow else _parse_complete_history
        history = parse(repository, target.commit, oldest_base)
        cut_off = shallow & history.positions.keys()
        if not cut_off:
            history.positions.setdefault(target.commit, 0)
            return history
        if not may_fetch:
            raise WaggleError(
                "environment",
                f"waggle cannot tell what has landed on {target.name}, because this is a shallow "
                "clone without enough of its history",
                "To fetch more of the history, run `waggle "
                f"next{format_onto_option(target.selector)}`.",
            )
        if target.remote:
            option = f"--deepen={depth}"
            remote_branches.fetch_branch(repository, target.remote, target.name, environ, option)
        if cut_off <= list_shallow_commits(repository):
            raise WaggleError(
                "environment",
                f"waggle cannot tell what is already on {target.name}, so nothing can land on it. "
                "This is a shallow clone, and git could not fetch more of its history",
                "Run `git fetch --unshallow`, then run the command again.",
            )
        depth *= 2


def list_candidates_named_since(repository: Repository, base: str, tip: str) -> set[str] | None:
    """Return the candidates in the trailers from `base` to `tip`; None if `tip` lacks `base`."""
    if base == tip:
        return set()
    if not open_common_git(repository).is_ancestor(base, tip):
        return None
    history = _parse_history(repository, tip, base)
    return {*history.landed_at, *history.reverted_at}


def list_shallow_commits(repository: Repository) -> set[str]:
    """Return the commits whose parents a shallow clone hides."""
    try:
        return set(read_file(os.path.join(repository.common_dir, "shallow")).decode().split())
    except FileNotFoundError:
        return set()


@lru_cache(maxsize=1)
def _parse_complete_history(repository: Repository, tip: str, excluded: str) -> History:
    """Read the history once for each `tip`. Only that of a shallow clone can grow."""
    return _parse_history(repository, tip, excluded)


def _parse_history(repository: Repository, tip: str, excluded: str) -> History:
    options = ("--reverse", "--topo-order", "--ignore-missing", "--no-commit-header")
    output = open_common_git(repository).run_text(
        "rev-list", *options, "--format=%x00%H %P%n%B", tip, f"^{excluded}", "--"
    )
    history = History()
    for position, record in enumerate(output.split("\0")[1:]):
        header, _, message = record.partition("\n")
        commit, parent, *_ = header.split(" ")
        history.positions[commit] = position
        trailers = parse_trailers(message)
        if not trailers:
            history.foreign_parents[commit] = parent
        for key, candidate in trailers:
            history.landed_at.pop(candidate, None)
            if key == CANDIDATE_TRAILER:
                history.landed_at[candidate] = position
            else:
                history.reverted_at[candidate] = position
    return history
