"""Publishes the commits of candidates that could not be attached to the log at first."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from waggle.base.git.remote import Remote
from waggle.base.git.remote_errors import RemoteProblem
from waggle.base.git.transport import Transport
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal import unpushed
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.sync.trial_push import passes_trial_push
from waggle.core.votes import candidates
from waggle.core.votes.candidate_entries import ATTACHED_COMMITS_MAX
from waggle.core.votes.candidates import AttachedCommits

LIST_REFS_TIMEOUT_S = 5.0
"""How long a remote may take to list its branches and tags."""
SYNC_AGENT = Agent(name="waggle-sync")
"""The author of the entries that publish the commits of earlier candidates."""


def publish_withheld_commits(
    space: LocalSpace,
    remotes: Sequence[Remote],
    confirm: Callable[[Sequence[str]], bool] = lambda _withheld: False,
    *,
    retry: bool = False,
) -> list[str]:
    """Append entries that publish withheld commits (journal/unpushed.py).

    A commit is published if its history has been pushed in the meantime, or if the user agrees
    through `confirm`; return the others. A failed trial push is repeated only with `retry`.
    """
    withheld = unpushed.list_withheld_commits(space.objects, space.name)
    untried = unpushed.list_withheld_commits(space.objects, space.name, "untried")
    remaining = _filter_unpushed(space, remotes, withheld) if withheld else []
    if remaining and (space.config.unpushed == "publish" or confirm(remaining)):
        remaining = []
    cleared = [commit for commit in dict.fromkeys((*withheld, *untried)) if commit not in remaining]
    if not cleared:
        return remaining
    # The candidate's append may have failed after its commit was withheld.
    proposed = [
        commit
        for commit in candidates.filter_candidate_commits(space.refresh_view(), cleared)
        if commit not in untried or passes_trial_push(space, remotes, commit, retry=retry)
    ]
    for start in range(0, len(proposed), ATTACHED_COMMITS_MAX):
        batch = tuple(proposed[start : start + ATTACHED_COMMITS_MAX])
        space.append(
            Draft(body=AttachedCommits(commits=batch), commits=batch, with_past=True), SYNC_AGENT
        )
    unpushed.delete_withheld_refs(space.objects, space.name, {*cleared} & {*withheld})
    unpushed.delete_withheld_refs(space.objects, space.name, {*proposed} & {*untried}, "untried")
    return remaining


def _filter_unpushed(
    space: LocalSpace, remotes: Sequence[Remote], commits: Sequence[str]
) -> list[str]:
    """Return the `commits` that have ancestors that no remote has."""
    # Git has no remote-tracking refs in a bare clone, or if only a commit was fetched.
    transport = Transport(
        space.repository.common_dir, space.objects.git.environ, LIST_REFS_TIMEOUT_S
    )
    remote_refs = [transport.list_refs(item, ("refs/heads/", "refs/tags/")) for item in remotes]
    remote_commits = [
        oid for item in remote_refs if not isinstance(item, RemoteProblem) for oid in item.values()
    ]
    publishable = unpushed.filter_publishable(
        space.objects.list_unpublished_commits(commits, remote_commits), commits
    )
    return [commit for commit in commits if commit not in publishable]
