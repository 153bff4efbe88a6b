"""Find out whether the remotes take a candidate that changes a workflow, before it joins the log.

A log cannot be rewritten, so one refused commit would hold back every later entry. The way out of
that (refused_log.py) needs the operator's key, which unattended workers do not have.
"""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.git.commit_objects import NEUTRAL_AUTHOR
from waggle.base.git.remote import Remote
from waggle.base.git.subprocess_git import EMPTY_TREE, Git
from waggle.base.git.transport import Transport
from waggle.base.utils import local_files
from waggle.base.utils.text import end_sentence, shorten_id
from waggle.core.log.journal.unpushed import read_refusal
from waggle.core.log.space import LocalSpace
from waggle.core.votes import candidates

TIMEOUT_S = 60.0


def try_push(git: Git, store_dir: str, remotes: Sequence[Remote], commit: str) -> str | None:
    """Push `commit` to a temporary ref, and record and return why it was refused, or else "".

    Return None if the first remote gave no answer. Other rules than the one about workflows are
    left to the push of the log, which reports them. Any thread may call this.
    """
    # As in a log segment, the commit is only a parent, so its workflows cannot run.
    arguments = ("commit-tree", "--no-gpg-sign", EMPTY_TREE, "-p", commit, "-m", "waggle probe")
    probe = git.run_text(*arguments, env=NEUTRAL_AUTHOR)
    refusal = ""
    transport = Transport(git.git_dir, git.environ, TIMEOUT_S)
    targets = [remote for remote in remotes if remote.can_push]
    for index, remote in enumerate(targets):
        ref = f"{remote.prefix}/probe-{probe[:16]}"
        result = transport.push(remote, {ref: probe})
        failure = result.failure or result.refs[ref].failure
        if failure is None:
            transport.delete_probe_ref(remote, ref)
        elif failure.refusal and "workflow" in failure.text.lower():
            refusal = f"{remote.name} refuses them: {failure.text}"
        elif index == 0 and not failure.refusal:
            return None
    local_files.TRIAL_PUSH.save(store_dir, refusal, commit)
    return refusal


def passes_trial_push(
    space: LocalSpace, remotes: Sequence[Remote], commit: str, *, retry: bool
) -> bool:
    """Return whether `remotes` take a candidate's commit, and announce it if they do not."""
    if read_refusal(space.store_dir, commit) and not retry:
        return False
    refusal = try_push(space.objects.git, space.store_dir, remotes, commit)
    if refusal and space.on_notice:
        [candidate, *_] = candidates.list_ids_by_commits(space.refresh_view(), [commit])
        space.on_notice(
            f"The files of candidate {shorten_id(candidate)} stay on this device, because "
            f"{end_sentence(refusal)} Everything else still syncs. To send the files, give git a "
            "token that may change CI workflows, and run `waggle sync`."
        )
    return refusal == ""
