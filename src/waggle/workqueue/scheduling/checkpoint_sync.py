"""Share agents' checkpoints through the remote, so that other devices can continue their work.

Each device has one ref, which exists only on the remote and is overwritten by each push, so it
leaves no history. It points at a commit whose parents are the latest checkpoints of the running
attempts.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import takewhile

import msgspec

from waggle.git.remote import Remote
from waggle.git.remote_errors import RemoteProblem
from waggle.git.subprocess_git import EMPTY_TREE, Git
from waggle.git.transport import REFS_MAX, Transport, build_noninteractive_env, create_remote_job
from waggle.space import LocalSpace
from waggle.state.runs import Checkpoint
from waggle.utils.parsing import decode_json
from waggle.utils.text import format_count
from waggle.view.trust import get_trusted_replicas
from waggle.workqueue.integration import target
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.model import Attempt, QueueState
from waggle.worktree import commits

REF_NAMESPACE = "waggle-work"
PUSH_INTERVAL_MS = 5 * 60 * 1000
"""How often checkpoints are pushed to the remote."""
CHECKPOINT_BYTES_MAX = 10 * 1024 * 1024
"""Larger checkpoints stay on their device."""
FETCH_TIMEOUT_S = 60.0
SEARCHED_ENTRIES_MAX = 5000
"""How far back a device's log is searched for the last checkpoint that it pushed."""


def get_checkpoint_ref(space: LocalSpace, replica: str) -> str:
    """Return the name of a device's checkpoint ref on remotes."""
    prefix = "refs/heads" if space.config.prefix.startswith("refs/heads/") else "refs"
    return f"{prefix}/{REF_NAMESPACE}/{space.name}/{replica}"


def list_unfinished_checkpoints(queue: QueueState, replica: str) -> list[str]:
    """Return the checkpoints of the device `replica` that another agent might continue from."""
    solved_at = {
        candidate.task: candidate.at
        for candidate in sorted(queue.candidates.values(), key=lambda candidate: candidate.at)
        if candidate.accepted
    }
    return [
        attempt.checkpoint
        for attempt in queue.attempts
        if attempt.replica == replica and attempt.checkpoint and attempt.is_interrupted
        if attempt.at > solved_at.get(attempt.task, 0)
        if (task := queue.tasks.get(attempt.task)) and not (task.dropped or task.done_manually)
    ]


def delete_spent_checkpoint_refs(
    space: LocalSpace, transport: Transport, remote: Remote, retired: Collection[str]
) -> None:
    """Delete the checkpoint refs of `retired` devices whose work nobody needs to continue.

    Every sync lists all of a remote's refs. After a failure, the next call tries again.
    """
    ref_dir = get_checkpoint_ref(space, "")
    listed = transport.list_refs(remote, [ref_dir])
    if isinstance(listed, RemoteProblem) or not listed:
        return
    queue = load_queue_state(space, ())
    # The queue does not show an untrusted device's attempts, which others may want to continue.
    known = get_trusted_replicas(space.view.db, space.replica).intersection(retired)
    spent = [
        name
        for name in listed
        if (replica := name.removeprefix(ref_dir)) in known
        and not list_unfinished_checkpoints(queue, replica)
    ]
    for start in range(0, len(spent), REFS_MAX):
        deletions = dict.fromkeys(spent[start : start + REFS_MAX], "")
        if transport.push(remote, deletions, listed).failure is not None:
            return


def list_interrupted_attempts(attempts: Iterable[Attempt]) -> list[Attempt]:
    """Return a task's `attempts` since the last one that had an outcome, newest first."""
    newest_first = sorted(attempts, key=lambda attempt: -attempt.at)
    return list(takewhile(lambda attempt: attempt.is_interrupted, newest_first))


def find_readable_checkpoint(space: LocalSpace, attempt: Attempt) -> str | None:
    """Return an attempt's latest checkpoint that this device has.

    A killed worker has logged later checkpoints than it has pushed. The earlier ones are looked up
    in its log, which is signed, whereas its checkpoint ref is not.
    """
    if attempt.checkpoint is None or space.objects.is_object_readable(attempt.checkpoint):
        return attempt.checkpoint
    for link in space.get_accepted_entries().read_latest(attempt.replica, SEARCHED_ENTRIES_MAX)[
        ::-1
    ]:
        if link.envelope.kind != Checkpoint.KIND:
            continue
        try:
            saved = decode_json(link.line, Checkpoint)
        except msgspec.DecodeError:
            continue  # the fold skips a malformed entry too
        is_own = (saved.task, saved.run) == (attempt.task, f"run-{attempt.slot}")
        if is_own and space.objects.is_object_readable(saved.commit):
            return saved.commit
    return None


def push_checkpoints(
    space: LocalSpace, remote: str, checkpoints: Sequence[str], environ: Mapping[str, str]
) -> str | None:
    """Push checkpoints to a remote, and return an error message or None on success.

    Checkpoints that are large or appear to contain a secret are not pushed.
    """
    if space.config.local_only:
        return None
    shareable = [checkpoint for checkpoint in checkpoints if _is_shareable(space, checkpoint)]
    withheld = None
    if count := len(checkpoints) - len(shareable):
        withheld = f"{format_count(count, 'checkpoint')} too large, or with a possible secret"
    if not shareable:
        return withheld
    parents = [argument for checkpoint in shareable for argument in ("-p", checkpoint)]
    git = commits.open_common_git(space.repository)
    commit = git.run_text(
        "commit-tree",
        EMPTY_TREE,
        *parents,
        "-m",
        "checkpoints of running attempts",
        env=commits.NEUTRAL_AUTHOR,
    )
    refs = {get_checkpoint_ref(space, space.replica): commit}
    # A fleet keeps its logs elsewhere to spare the project's remote. Other devices still push
    # there, because earlier versions fetch from nowhere else.
    if space.is_enrolled and space.config.remotes and remote not in space.config.remotes:
        remote = space.config.remotes[0]
    error = target.push_refs(space.repository, remote, refs, environ, "--force", "--no-verify")
    return error.text if error else withheld


def _is_shareable(space: LocalSpace, commit: str) -> bool:
    size = space.objects.measure_new_objects([commit])
    if size is None or size > CHECKPOINT_BYTES_MAX:
        return False
    text = commits.build_contextless_diff(space.repository, f"{commit}^", commit)
    return not space.scan_for_secrets(text, place="checkpoint")


def fetch_checkpoint(
    space: LocalSpace, remote: str, attempt: Attempt, environ: Mapping[str, str]
) -> None:
    """Fetch an attempt's checkpoint, if it is missing locally and its device has pushed it."""
    git = Git(space.repository.common_dir, environ=build_noninteractive_env(environ))
    if attempt.checkpoint is None:
        return
    arguments = ("fetch", "--quiet", "--no-tags", "--no-write-fetch-head", "--no-auto-maintenance")
    ref = get_checkpoint_ref(space, attempt.replica)
    for source in dict.fromkeys((*space.config.remotes, remote)):
        status, *_ = git.run_with_status(
            "cat-file", "-e", attempt.checkpoint, ok_statuses=(0, 1, 128)
        )
        if status == 0:
            return
        with create_remote_job(git, FETCH_TIMEOUT_S) as job:
            job.run(git.build_command((*arguments, "--refmap=", source, ref)))
