"""The git side of pull requests: building their commits, recognizing them, and pushing them.

A commit is waggle's own if merging the candidate that its trailer names onto its parent gives its
tree. That needs no record of who pushed it, so it also holds for the push of a device that was
killed before it could write to the log.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from waggle.errors import WaggleError
from waggle.forge.pull_model import BRANCH_PREFIX, BranchChange, BranchHead, Offer
from waggle.git.transport import classify_push_failure
from waggle.merge.tree_merge import MemoryTree, MergeCache, MergeConflict, NewCommit, write_commits
from waggle.space import LocalSpace
from waggle.utils.markdown import disarm_plain_text
from waggle.utils.text import format_truncated_list, sanitize_line, shorten_id
from waggle.workqueue.integration import push_errors
from waggle.workqueue.integration.branch import build_candidate_commit, parse_landed_candidates
from waggle.workqueue.integration.commit_message import REVERT_TRAILER
from waggle.workqueue.integration.remote_branches import run_transfer
from waggle.workqueue.integration.target import find_separate_push_url, push_refs
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.worktree import commits, lfs

_REVERTED_CANDIDATE = re.compile(rf"^{REVERT_TRAILER}: ([0-9a-f]{{64}})$", re.MULTILINE)
_INSPECTED_COMMITS_MAX = 1000
"""A branch with more commits than this on top of the target is not waggle's."""


class PushRefusedError(WaggleError):
    """A hook or a rule of the remote refused a push."""

    explanation = ""
    """The remote's own words, which are untrusted."""


class PullCommits:
    """The commits of pull requests into the target of one snapshot."""

    def __init__(
        self,
        space: LocalSpace,
        snapshot: Snapshot,
        merge_cache: MergeCache,
        environ: Mapping[str, str],
    ) -> None:
        self._space = space
        self._repository = space.repository
        self._snapshot = snapshot
        self._candidates = snapshot.queue.candidates
        self._target = snapshot.target
        self._merge_cache = merge_cache
        self._environ = environ

    # --- the remote ------------------------------------------------------------------------------

    def _require_remote(self) -> str:
        if self._target.remote is None:
            raise WaggleError(
                "environment",
                f"no pull request was opened or updated: {self._target.name} is not on a remote",
                f"Push it with `git push origin {self._target.name}`, or name another target "
                "with --onto.",
            )
        return self._target.remote

    def list_remote_branches(self) -> dict[str, str]:
        """Return the commit of each of waggle's branches on the remote. Raise `unreachable`."""
        remote = self._require_remote()
        location = find_separate_push_url(self._repository, remote) or remote
        pattern = f"refs/heads/{BRANCH_PREFIX}*"
        result = run_transfer(self._repository, self._environ, "ls-remote", "--", location, pattern)
        if result.status != 0:
            failure = classify_push_failure(result)
            raise WaggleError(
                "unreachable",
                f"no pull request was opened or updated, because {remote} did not list its "
                f"branches: {failure.text}",
                failure.next_step,
            )
        rows = (row.partition("\t") for row in result.stdout.decode(errors="replace").splitlines())
        return {ref.removeprefix("refs/heads/"): commit for commit, _, ref in rows}

    def fetch_commit(self, commit: str, branch: str) -> bool:
        """Fetch `commit`, which is or was the tip of `branch`, and return whether it is here."""
        options = ("--quiet", "--no-tags", "--no-write-fetch-head", "--no-auto-maintenance")
        for source in (f"refs/heads/{branch}", commit):
            if self._space.objects.is_object_readable(commit):
                return True
            arguments = (*options, "--refmap=", "--", self._require_remote(), source)
            run_transfer(self._repository, self._environ, "fetch", *arguments)
        return self._space.objects.is_object_readable(commit)

    def push_branch(self, branch: str, commit: str, expected: str) -> None:
        """Move `branch` from `expected`, or "" if it is new, to `commit`.

        Raise `busy` if someone has moved it, `not_allowed` if the remote refuses the push, and
        `unreachable` if it fails otherwise.
        """
        remote, ref, base = self._require_remote(), f"refs/heads/{branch}", self._target.commit
        lfs.push_content_of_commits(self._repository, remote, base, commit, self._environ)
        lease = f"--force-with-lease={ref}:{expected}"
        failure = push_refs(self._repository, remote, {ref: commit}, self._environ, lease)
        if failure is None:
            return
        if push_errors.is_refused(failure):
            allow = f"Allow waggle to push and force-push to the branches {BRANCH_PREFIX}*."
            # Without a rule, the cause is this device's credentials or the remote's disk.
            error = (PushRefusedError if failure.refusal else WaggleError)(
                "not_allowed",
                f"{remote} refused the push to {branch}; the candidate is kept: {failure.text}",
                push_errors.advise_on_refused_push(self._repository, failure, base, commit, allow),
            )
            if isinstance(error, PushRefusedError):
                error.explanation = failure.text.replace(" / ", "\n")
            raise error
        current = self.list_remote_branches().get(branch, "")
        if current == commit:
            return
        if current != expected:
            raise WaggleError(
                "busy",
                f"someone has just changed {branch} on {remote}; it was not touched",
                "Run `waggle forge sync` again.",
            )
        raise push_errors.make_unconfirmed_push_error(remote, branch, failure)

    # --- building --------------------------------------------------------------------------------

    def list_changed_paths(self, candidate: str) -> frozenset[str]:
        """Return the files that a candidate changes."""
        queued = self._candidates[candidate]
        return self._merge_cache.get_changed_paths(queued.base, queued.commit)

    def count_merged_changes(self, *candidates: str) -> int | None:
        """Count the files that merging `candidates` into the target changes; None on a conflict."""
        tree, paths = self._merge_cache.create_memory_tree(self._target.commit), set[str]()
        for queued in map(self._candidates.__getitem__, candidates):
            changes = tree.merge(queued.base, queued.commit)
            if isinstance(changes, MergeConflict):
                return None
            paths.update(change.path for change in changes)
        return len(paths)

    def build_commits(self, offer: Offer) -> str:
        """Write the commits of `offer` on top of the target, and return the last one."""
        tree = self._merge_cache.create_memory_tree(self._target.commit)
        new_commits: list[NewCommit] = []
        if offer.reverted:
            self._revert_candidates(tree, offer.reverted)
            new_commits.append(self._snapshot.branch.commits[0].new_commit)
        for change in offer.changes:
            queued = self._candidates[change.candidate]
            changes = tree.merge(queued.base, queued.commit)
            if isinstance(changes, MergeConflict):
                raise WaggleError(
                    "busy",
                    f"nothing was pushed: {shorten_id(queued.id)} now conflicts with "
                    f"{self._target.name} in {format_truncated_list(changes.paths, 5)}",
                    "Run `waggle work` to have an agent rebase it.",
                )
            task = self._snapshot.queue.tasks[change.task]
            new_commits.append(build_candidate_commit(task, queued, changes))
        disarmed = [replace(item, message=disarm_plain_text(item.message)) for item in new_commits]
        return write_commits(self._repository, self._target.commit, disarmed)[-1].commit

    def _revert_candidates(self, tree: MemoryTree, candidates: Sequence[str]) -> None:
        for queued in map(self._candidates.__getitem__, reversed(candidates)):
            tree.revert(queued.base, queued.commit)

    # --- recognizing -----------------------------------------------------------------------------

    def inspect_branch(
        self, branch: str, commit: str, known: Sequence[BranchChange] = ()
    ) -> BranchHead:
        """Fetch and describe the tip of `branch`. `known` is its contents, if waggle made it."""
        if not self.fetch_commit(commit, branch):
            raise WaggleError(
                "unreachable",
                f"could not fetch {sanitize_line(branch)}, so it was not touched",
                "Check that `git fetch` works, then run `waggle forge sync` again.",
            )
        head = (
            BranchHead(commit=commit, changes=tuple(known))
            if known
            else self.inspect_commit(commit)
        )
        return replace(head, has_conflicts=head.is_own and self._has_conflicts(commit))

    def inspect_commit(self, commit: str) -> BranchHead:
        """Find the candidates that `commit` adds to the target, and whether it adds more."""
        output = commits.open_common_git(self._repository).run(
            "log",
            "-z",
            "--reverse",
            "--no-show-signature",
            f"--max-count={_INSPECTED_COMMITS_MAX}",
            "--format=%H %P%n%B",
            f"{self._target.commit}..{commit}",
        )
        found: dict[str, str] = {}
        reverted: list[str] = []
        is_own = True
        for record in filter(None, output.decode(errors="replace").split("\0")):
            ids, _, message = record.partition("\n")
            named = [
                item for item in parse_landed_candidates([message]) if item in self._candidates
            ]
            found |= {self._candidates[item].task: item for item in named}
            reverts = _REVERTED_CANDIDATE.findall(message)
            reverted += reverts
            is_own = is_own and self._is_own_commit(ids.split(), named, reverts)
        changes = tuple(BranchChange(task, candidate) for task, candidate in found.items())
        return BranchHead(commit=commit, changes=changes, reverted=tuple(reverted), is_own=is_own)

    def _is_own_commit(
        self, ids: Sequence[str], named: Sequence[str], reverted: Sequence[str]
    ) -> bool:
        """Return whether a commit, given with its parents, is exactly what its trailers say."""
        commit, *parents = ids
        if len(parents) != 1 or not (named or reverted) or set(reverted) - set(self._candidates):
            return False
        tree = self._merge_cache.create_memory_tree(parents[0])
        self._revert_candidates(tree, reverted)
        for queued in map(self._candidates.__getitem__, named):
            tree.merge(queued.base, queued.commit)
        replayed = NewCommit(
            changes=tuple(tree.files.values()), message="\n", at_s=0, name="waggle", email=""
        )
        written = write_commits(self._repository, parents[0], [replayed])
        return written[0].tree == commits.get_tree_id(self._repository, commit)

    def _has_conflicts(self, commit: str) -> bool:
        base = commits.find_merge_base(self._repository, self._target.commit, commit)
        if base is None or base == self._target.commit:
            return base is None
        tree = self._merge_cache.create_memory_tree(self._target.commit)
        return isinstance(tree.merge_strictly(base, commit), MergeConflict)
