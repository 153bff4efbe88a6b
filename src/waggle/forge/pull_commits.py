"""The git side of pull requests: building their commits, recognizing them, and pushing them.

A commit is waggle's own if merging the candidate that its trailer names onto its parent gives its
tree. That needs no record of who pushed it, so it also holds for the push of a device that was
killed before it could write to the log.

A branch that others have reviewed or pushed to is only ever extended. The additional commit names
the candidate that it replaces as taken back, so that the trailers are right after any merge.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.transport import classify_push_failure
from waggle.base.utils.markdown import disarm_plain_text
from waggle.base.utils.text import format_truncated_list, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.forge.pull_model import BRANCH_PREFIX, BranchChange, BranchHead, Offer
from waggle.isolation.merge.tree_merge import (
    MemoryTree,
    MergeCache,
    MergeConflict,
    NewCommit,
    WrittenCommit,
    write_commits,
)
from waggle.isolation.worktree import commits, lfs
from waggle.workqueue.integration import push_errors
from waggle.workqueue.integration.branch import build_candidate_commit, parse_landed_candidates
from waggle.workqueue.integration.commit_message import (
    CANDIDATE_TRAILER,
    REVERT_TRAILER,
    append_trailers,
)
from waggle.workqueue.integration.forge_state import iter_lineage, list_versions
from waggle.workqueue.integration.remote_branches import run_transfer
from waggle.workqueue.integration.target import find_separate_push_url, push_refs
from waggle.workqueue.scheduling.snapshot import Snapshot

_REVERTED_CANDIDATE = re.compile(rf"^{REVERT_TRAILER}: ([0-9a-f]{{64}})$", re.MULTILINE)
_INSPECTED_COMMITS_MAX = 1000
"""A branch with more commits than this on top of the target is not waggle's."""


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
                f"no pull request was opened or updated, because the branch {self._target.name}, "
                "into which they would be merged, is not on a remote",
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
                "no pull request was opened or updated, because git could not list the branches "
                f"of the remote {remote}: {failure.text}",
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
            error = push_errors.PushRefusedError(
                "not_allowed",
                f"the remote {remote} refused the push to {branch}. waggle keeps the agent's "
                f"change. The remote reported: {failure.text}",
                push_errors.advise_on_refused_push(self._repository, failure, base, commit, allow),
            )
            error.refusal = push_errors.describe_refusal(
                self._repository, failure, base, commit, allow
            )
            raise error
        current = self.list_remote_branches().get(branch, "")
        if current == commit:
            return
        if current != expected:
            raise WaggleError(
                "busy",
                f"nothing was pushed, because someone else has just changed the branch {branch} "
                f"on {remote}",
                "Run `waggle forge sync` again.",
            )
        raise push_errors.make_unconfirmed_push_error(remote, branch, failure)

    # --- building --------------------------------------------------------------------------------

    def list_changed_paths(self, candidate: str) -> frozenset[str]:
        """Return the files that a candidate changes."""
        queued = self._candidates[candidate]
        return self.list_differing_paths(queued.base, queued.commit)

    def list_differing_paths(self, first: str, second: str) -> frozenset[str]:
        """Return the files that differ between two commits."""
        return self._merge_cache.get_changed_paths(first, second)

    def list_revised_paths(self, old: str | None, new: str) -> set[str]:
        """Return the files that differ between two heads, apart from the target's changes."""
        diff = self.list_differing_paths
        paths = set(diff(self._find_fork_point(new), new))
        if old and self._space.objects.is_object_readable(old):
            return (paths | diff(self._find_fork_point(old) or old, old)) & diff(old, new)
        return paths

    def _get_published_change(self, candidate: str) -> tuple[str, str]:
        queued = self._candidates[candidate]
        return queued.published_change or (queued.base, queued.commit)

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
        _, new_commits = self._merge_offer(offer, self._target.commit)
        return write_commits(self._repository, self._target.commit, new_commits)[-1].commit

    def _merge_offer(self, offer: Offer, onto: str) -> tuple[MemoryTree, list[NewCommit]]:
        """Return the tree and the commits of `offer` on `onto`. Raise `busy` on a conflict."""
        tree = self._merge_cache.create_memory_tree(onto)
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
                    f"nothing was pushed, because candidate {shorten_id(queued.id)} now conflicts "
                    f"with {self._target.name} in {format_truncated_list(changes.paths, 5)}",
                    "Run `waggle work` to have an agent rebase it.",
                )
            task = self._snapshot.queue.tasks[change.task]
            new_commits.append(build_candidate_commit(task, queued, changes))
        return tree, [
            replace(item, message=disarm_plain_text(item.message)) for item in new_commits
        ]

    def _revert_candidates(self, tree: MemoryTree, candidates: Sequence[str]) -> None:
        for candidate in reversed(candidates):
            tree.revert(*self._get_published_change(candidate))

    def _write_tree(self, tree: MemoryTree) -> WrittenCommit:
        """Write `tree` as one commit, whose id is the same on every device."""
        changes = tuple(tree.files.values())
        new_commit = NewCommit(changes=changes, message="\n", at_s=0, name="waggle", email="")
        return write_commits(self._repository, tree.commit, [new_commit])[0]

    def _replay(self, onto: str, named: Iterable[str], reverted: Sequence[str]) -> WrittenCommit:
        """Write `onto` without the candidates `reverted`, and with those that are `named`."""
        tree = self._merge_cache.create_memory_tree(onto)
        self._revert_candidates(tree, reverted)
        for candidate in named:
            tree.merge(*self._get_published_change(candidate), is_replay=True)
        return self._write_tree(tree)

    # --- extending -------------------------------------------------------------------------------

    def extend_branch(self, offer: Offer, head: BranchHead) -> str | MergeConflict:
        """Write a commit on `head` that has `offer` in place of its candidates, and return it.

        The commit keeps what others have changed, and merges the target if `offer` needs that.
        """
        fork, target = self._find_fork_point(head.commit), self._target.commit
        bases = (self._candidates[change.candidate].base for change in offer.changes)
        is_recent = not head.has_conflicts and all(
            self._find_fork_point(base) == commits.find_merge_base(self._repository, base, fork)
            for base in bases
        )
        try:
            tree, new_commits = self._merge_offer(offer, fork if is_recent else target)
        except WaggleError:  # it needs a later commit of the target, or fails there as well
            tree, new_commits = self._merge_offer(offer, target)
        start = self._find_shared_start(offer, head)
        if start:
            others_changes = [(start, head.commit)]
        else:
            others_changes = self._list_others_changes(offer, tree, head, fork)
        for before, after in others_changes:
            if isinstance(result := tree.merge_strictly(before, after), MergeConflict):
                return result
        parents = ["-p", head.commit, *(() if tree.commit == fork else ("-p", target))]
        last = new_commits[-1]
        identity = {
            f"GIT_{role}_{field}": value
            for role in ("AUTHOR", "COMMITTER")
            for field, value in (("NAME", last.name), ("EMAIL", last.email))
        }
        message = _describe_extension(offer, head, last.message)
        return commits.open_common_git(self._repository).run_text(
            "commit-tree", self._write_tree(tree).tree, *parents, "-m", message, env=identity
        )

    def _list_others_changes(
        self, offer: Offer, tree: MemoryTree, head: BranchHead, fork: str
    ) -> list[tuple[str, str]]:
        """Return the changes by others, as pairs of commits, that `offer` in `tree` may lack."""
        named = [change.candidate for change in head.changes]
        changes = []
        for offered in offer.changes:
            if set(list_versions(offered.candidate, self._snapshot.queue.attempts)) & set(named):
                continue
            # What a revision has absorbed no longer stands out from the branch's candidate.
            for former in sorted(self._candidates.values(), key=lambda item: item.at):
                if former.task == offered.task and former.former_shared_change:
                    base, commit = former.former_shared_change
                    change = self._replay(base, [former.id], ()).commit, commit
                    if not self._has_change(tree, *change):
                        changes.append(change)
        if head.shared:
            changes.append((self._replay(fork, named, head.reverted).commit, head.commit))
        return changes

    def _has_change(self, tree: MemoryTree, before: str, after: str) -> bool:
        """Return whether `tree` has the change, perhaps with insertions right next to it."""
        undone = tree.copy().revert(before, after)
        if isinstance(undone, MergeConflict):
            return False
        return {item.path for item in undone} >= self.list_differing_paths(before, after)

    def _find_fork_point(self, commit: str) -> str:
        """Return the newest commit of the target in `commit`, or "" if they are unrelated."""
        return commits.find_merge_base(self._repository, self._target.commit, commit) or ""

    def _find_shared_start(self, offer: Offer, head: BranchHead) -> str | None:
        """Return the latest state of the branch that `offer` was made from, if others shaped it."""
        if len(offer.changes) != 1:
            return None
        queued = self._candidates[offer.changes[0].candidate]
        if queued.published_change:
            return queued.commit
        pushed = {change.candidate for change in head.changes}
        lineage = iter_lineage(queued.id, self._snapshot.queue.attempts)
        unpushed = takewhile(lambda attempt: attempt.candidate not in pushed, lineage)
        return next(filter(None, (attempt.shared_commit for attempt in unpushed)), None)

    # --- recognizing -----------------------------------------------------------------------------

    def require_commit(self, commit: str, branch: str) -> None:
        """Fetch the tip of `branch`, or raise `unreachable`."""
        if not self.fetch_commit(commit, branch):
            raise WaggleError(
                "unreachable",
                f"git could not fetch the branch {sanitize_line(branch)}, so waggle has left it "
                "and its pull request as they are",
                "Check that `git fetch` works, then run `waggle forge sync` again.",
            )

    def compare_with_target(self, head: BranchHead) -> BranchHead:
        """Return `head` with its conflicts, and with its whole change if others have shaped it."""
        fork = self._find_fork_point(head.commit)
        if not fork:
            return replace(head, has_conflicts=True)
        if not head.is_own and head.changes:
            named = (change.candidate for change in head.changes)
            expected = self._replay(fork, named, head.reverted).tree
            if expected != commits.get_tree_id(self._repository, head.commit):
                actual = self._merge_cache.create_memory_tree(fork)
                actual.merge(fork, head.commit)
                head = replace(head, shared=(fork, self._write_tree(actual).commit))
        if fork == self._target.commit:
            return head
        result = self._merge_cache.create_memory_tree(self._target.commit).merge_strictly(
            fork, head.commit
        )
        return replace(head, has_conflicts=isinstance(result, MergeConflict))

    def inspect_commit(self, commit: str) -> BranchHead:
        """Find the candidates that `commit` adds to the target, and whether it adds more."""
        output = commits.open_common_git(self._repository).run(
            "log",
            "-z",
            "--reverse",
            "--topo-order",
            "--no-show-signature",
            f"--max-count={_INSPECTED_COMMITS_MAX}",
            "--format=%H %P%n%B",
            f"{self._target.commit}..{commit}",
        )
        on_target = {*self._snapshot.branch.landed, *self._snapshot.branch.reverted}
        added: list[str] = []
        reverted: list[str] = []
        is_own = True
        for record in filter(None, output.decode(errors="replace").split("\0")):
            ids, _, message = record.partition("\n")
            named = [
                item for item in parse_landed_candidates([message]) if item in self._candidates
            ]
            reverts = _REVERTED_CANDIDATE.findall(message)
            is_own = is_own and self._is_own_commit(ids.split(), named, reverts)
            restored = set(named) & set(reverted)
            reverted = [item for item in reverted if item not in restored]
            reverted += [item for item in reverts if item in on_target and item not in added]
            added = [item for item in (*added, *named) if item not in {*reverts, *restored}]
        found = {self._candidates[item].task: item for item in added}
        changes = tuple(BranchChange(task, candidate) for task, candidate in found.items())
        return BranchHead(commit=commit, changes=changes, reverted=tuple(reverted), is_own=is_own)

    def _is_own_commit(
        self, ids: Sequence[str], named: Sequence[str], reverted: Sequence[str]
    ) -> bool:
        """Return whether a commit, given with its parents, is exactly what its trailers say."""
        commit, *parents = ids
        if len(parents) != 1 or not (named or reverted) or set(reverted) - set(self._candidates):
            return False
        replayed = self._replay(parents[0], named, reverted)
        return replayed.tree == commits.get_tree_id(self._repository, commit)


def _describe_extension(offer: Offer, head: BranchHead, message: str) -> str:
    """Return the message for turning `head` into `offer`, whose last commit has `message`."""
    old = [*(change.candidate for change in head.changes), *offer.reverted]
    new = [*(change.candidate for change in offer.changes), *head.reverted]
    added = [item for item in new if item not in old]
    if added != [offer.changes[-1].candidate]:
        message = "Update the branch"
    trailers = [f"{CANDIDATE_TRAILER}: {item}" for item in added]
    trailers += [f"{REVERT_TRAILER}: {item}" for item in old if item not in new]
    return append_trailers(message, trailers)
