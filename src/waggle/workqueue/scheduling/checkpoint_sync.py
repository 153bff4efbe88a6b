"""Share agents' checkpoints through the log's remotes, so that other devices can continue them.

Each device has one ref, which exists only on the remotes and is overwritten by each push, so it
leaves no history. It points at a commit whose parents are the latest checkpoints of the unfinished
attempts of all its workers, including those of their edits to shared files. A device without such
checkpoints deletes the ref.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import takewhile

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.runs import Checkpoint
from waggle.agents.runs import edit_checkpoints
from waggle.base.errors import WaggleError
from waggle.base.git.commit_objects import NEUTRAL_AUTHOR
from waggle.base.git.remote import Remote, is_among_remotes, list_project_remotes
from waggle.base.git.remote_errors import RemoteProblem
from waggle.base.git.subprocess_git import EMPTY_TREE, Git
from waggle.base.git.transport import (
    REFS_MAX,
    Transport,
    build_noninteractive_env,
    create_remote_job,
)
from waggle.base.utils.parsing import decode_json
from waggle.base.utils.text import end_sentence, format_count, join_sentences, sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.isolation.worktree import commits
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.model import Attempt, QueueState
from waggle.workqueue.scheduling.checkpoint_refs import (
    CheckpointRef,
    get_checkpoint_ref,
    get_record_path,
    lock_record,
    save_record,
)
from waggle.workqueue.scheduling.landings import load_landing_records
from waggle.workqueue.scheduling.working_set import WorkingSet

PUSH_INTERVAL_MS = 5 * 60 * 1000
"""How often checkpoints are pushed to the remote."""
CHECKPOINT_BYTES_MAX = 10 * 1024 * 1024
"""Larger checkpoints stay on their device."""
FETCH_TIMEOUT_S = 60.0
SEARCHED_ENTRIES_MAX = 5000
"""How far back a device's log is searched for the last checkpoint that it pushed."""
_EDITS_SUFFIX = "/files"
"""Follows an attempt's name in the name of the checkpoint of its edits to shared files."""


class CheckpointUpdate(Struct):
    """The outcome of updating this device's checkpoint refs."""

    push_error: str | None = None
    """Why a remote lacks some checkpoints."""
    warnings: list[str] = []
    needs_retry: bool = False
    """Whether a remote may still have checkpoints that it should not have."""
    pushes: int = 0


def find_unfinished_checkpoints(queue: QueueState, replica: str) -> dict[str, str]:
    """Return the checkpoints of `replica` that another agent might continue from, by name."""
    solved_at = {
        candidate.task: candidate.at
        for candidate in sorted(queue.candidates.values(), key=lambda candidate: candidate.at)
        if candidate.accepted
    }
    attempts_by_task: dict[str, list[Attempt]] = {}
    for attempt in queue.attempts:
        task = queue.tasks.get(attempt.task)
        is_open = task is not None and not (task.dropped or task.done_manually)
        if is_open and attempt.at > solved_at.get(attempt.task, 0):
            attempts_by_task.setdefault(attempt.task, []).append(attempt)
    return {
        name: commit
        for attempts in attempts_by_task.values()
        for attempt in list_unfinished_attempts(attempts)
        if attempt.replica == replica
        for name, commit in get_checkpoints(attempt).items()
    }


def list_unfinished_attempts(attempts: Sequence[Attempt]) -> list[Attempt]:
    """Return those of a task's `attempts` that were interrupted, or ended with a question."""
    asking = [attempt for attempt in attempts if attempt.outcome == "asked"]
    return list_interrupted_attempts(attempts) + asking


def get_checkpoints(attempt: Attempt) -> dict[str, str]:
    """Return the commits that an agent needs in order to continue `attempt`, by name."""
    name = f"{attempt.task}/{attempt.slot}"
    has_asked = attempt.outcome == "asked"
    checkpoints = {}
    if attempt.checkpoint and not has_asked:  # the change that came with a question is a candidate
        checkpoints[name] = attempt.checkpoint
    if attempt.edits_checkpoint and (attempt.checkpoint or has_asked):
        checkpoints[name + _EDITS_SUFFIX] = attempt.edits_checkpoint
    return checkpoints


def _load_unlanded_queue(space: LocalSpace) -> QueueState:
    """Return the queue of all targets, without the attempts at tasks that have landed."""
    queue = load_queue_state(space, (), WorkingSet(space).tasks)
    records = load_landing_records(space, queue)
    landed = {
        item.task
        for item in queue.candidates.values()
        if records.get(item.id) and not item.rejected
    }
    attempts = tuple(attempt for attempt in queue.attempts if attempt.task not in landed)
    return replace(queue, attempts=attempts)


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
    queue = _load_unlanded_queue(space)
    # The queue does not show an untrusted device's attempts, which others may want to continue.
    known = space.read_snapshot().trusted.intersection(retired)
    spent = [
        name
        for name in listed
        if (replica := name.removeprefix(ref_dir)) in known
        and not find_unfinished_checkpoints(queue, replica)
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


def update_checkpoint_refs(
    space: LocalSpace, transport: Transport, skipped: Collection[Remote] = ()
) -> CheckpointUpdate:
    """Give the log's remotes this device's unfinished checkpoints, and delete its other refs.

    Remotes that are up to date or `skipped` are not contacted, and none is if the log has none.
    """
    if not space.list_log_remotes():
        return CheckpointUpdate()
    try:
        with lock_record(space) as record:
            return _RefUpdater(space, transport, record).update(skipped)
    except WaggleError as error:
        if error.code != "busy":
            raise
        reason = end_sentence(f"waggle could not start the push: {error.message}")
        return CheckpointUpdate(push_error=reason, needs_retry=True)


def describe_push_error(error: str) -> str:
    return join_sentences(
        "The agents' unfinished work (their checkpoints) was not all pushed, so other devices "
        "cannot continue from it. It is still saved on this device.",
        error,
    )


class _RefUpdater:
    """Changes this device's checkpoint refs together with their locked record."""

    def __init__(
        self, space: LocalSpace, transport: Transport, record: Sequence[CheckpointRef]
    ) -> None:
        self._space = space
        self._transport = transport
        self._record = {(ref.remote, ref.name): ref for ref in record}
        self._log_remotes = [remote for remote in space.list_log_remotes() if remote.can_push]
        self._outcome = CheckpointUpdate()

    def update(self, skipped: Collection[Remote]) -> CheckpointUpdate:
        name = get_checkpoint_ref(self._space, self._space.replica)
        checkpoints = self._choose_checkpoints() if self._log_remotes else {}
        # Deletions come first, because two addresses may lead to the same repository.
        for ref in list(self._record.values()):
            is_wanted = checkpoints and ref.name == name and ref.remote in self._log_remotes
            if not is_wanted and ref.remote not in skipped:
                self._delete(ref)
        for remote in self._log_remotes:
            wanted = CheckpointRef(remote, name, checkpoints, is_confirmed=True)
            if checkpoints and remote not in skipped and wanted not in self._record.values():
                self._push(wanted)
        return self._outcome

    def _choose_checkpoints(self) -> dict[str, str]:
        """Return what to share. If a checkpoint must stay here, the last pushed one stands in."""
        space = self._space
        pushed: dict[str, str] = {}
        for ref in self._record.values():
            pushed.update(ref.checkpoints)
        unfinished = find_unfinished_checkpoints(_load_unlanded_queue(space), space.replica)
        chosen = {}
        withheld_count = 0
        for name, checkpoint in unfinished.items():
            if _is_shareable(space, name, checkpoint):
                chosen[name] = checkpoint
                continue
            withheld_count += 1
            if name in pushed and _is_shareable(space, name, pushed[name]):
                chosen[name] = pushed[name]
        if withheld_count:
            withheld = format_count(withheld_count, "checkpoint")
            self._outcome.push_error = (
                f"waggle kept back {withheld} for being too large or possibly containing a secret."
            )
        return chosen

    def _push(self, ref: CheckpointRef) -> None:
        arguments = ["commit-tree", EMPTY_TREE, "-m", "checkpoints of running attempts"]
        for checkpoint in dict.fromkeys(ref.checkpoints.values()):
            arguments += ["-p", checkpoint]
        git = commits.open_common_git(self._space.repository)
        commit = git.run_text(*arguments, env=NEUTRAL_AUTHOR)
        self._save(replace(ref, is_confirmed=False))
        if failure := self._set_remote_ref(ref, f"+{commit}"):
            self._outcome.push_error = end_sentence(
                f"The push to {ref.remote.name} failed: {sanitize_line(failure.text)}"
            )
            self._outcome.needs_retry = True
        else:
            self._save(ref)

    def _delete(self, ref: CheckpointRef) -> None:
        self._save(replace(ref, is_confirmed=False))
        listed = self._transport.list_refs(ref.remote, [ref.name])
        if isinstance(listed, RemoteProblem):
            self._outcome.needs_retry = True
            if ref.checkpoints:  # otherwise nothing shows that the remote ever had the ref
                next_step = (
                    "To try again, run `waggle sync`. If that remote was renamed or is gone, "
                    f"first delete {get_record_path(self._space)}."
                )
                self._warn_not_deleted(ref, listed, next_step)
            return
        if ref.name in listed:
            if failure := self._set_remote_ref(ref, ""):
                self._outcome.needs_retry = True
                next_step = (
                    "Check that you are allowed to delete that ref, and then run `waggle sync`."
                )
                self._warn_not_deleted(ref, failure, next_step)
                return
            if not is_among_remotes(self._space.objects.git, ref.remote, self._log_remotes):
                self._outcome.warnings.append(
                    f"waggle removed this device's unfinished agent work ({ref.name}) from "
                    f"{ref.remote.name}, because waggle's log is not synced with that remote. "
                    f"Until now, anyone who can read {ref.remote.name} could fetch that work, and "
                    "its host may still keep a copy."
                )
        del self._record[ref.remote, ref.name]
        save_record(self._space, list(self._record.values()))

    def _warn_not_deleted(self, ref: CheckpointRef, failure: RemoteProblem, next_step: str) -> None:
        self._outcome.warnings.append(
            join_sentences(
                "waggle could not delete this device's checkpoints, which are copies of its "
                f"agents' unfinished work, from {ref.remote.name}, so they may still be there "
                f"({ref.name}).",
                f"git reported: {sanitize_line(failure.text)}",
                next_step,
            )
        )

    def _set_remote_ref(self, ref: CheckpointRef, value: str) -> RemoteProblem | None:
        self._outcome.pushes += 1
        result = self._transport.push(ref.remote, {ref.name: value})
        return result.failure or result.refs[ref.name].failure

    def _save(self, ref: CheckpointRef) -> None:
        self._record[ref.remote, ref.name] = ref
        save_record(self._space, list(self._record.values()))


def _is_shareable(space: LocalSpace, name: str, commit: str) -> bool:
    size = space.objects.measure_new_objects([commit])
    if size is None or size > CHECKPOINT_BYTES_MAX:
        return False
    if name.endswith(_EDITS_SUFFIX):
        return not edit_checkpoints.has_possible_secret(space, commit)
    text = commits.build_contextless_diff(space.repository, f"{commit}^", commit)
    return not space.scan_for_secrets(text, place="checkpoint")


def fetch_checkpoint(space: LocalSpace, attempt: Attempt, environ: Mapping[str, str]) -> None:
    """Fetch an attempt's checkpoints, if one is missing locally and its device has pushed it."""
    git = Git(space.repository.common_dir, environ=build_noninteractive_env(environ))
    wanted = get_checkpoints(attempt).values()
    if not wanted:
        return
    arguments = ("fetch", "--quiet", "--no-tags", "--no-write-fetch-head", "--no-auto-maintenance")
    ref = get_checkpoint_ref(space, attempt.replica)
    # Earlier versions push to the project's remote, wherever the log goes.
    remotes = (*space.list_log_remotes(), *list_project_remotes(git, space.config.prefix))
    for source in dict.fromkeys(remote.location for remote in remotes):
        if all(_has_commit(git, commit) for commit in wanted):
            return
        with create_remote_job(git, FETCH_TIMEOUT_S) as job:
            job.run(git.build_command((*arguments, "--refmap=", source, ref)))


def _has_commit(git: Git, commit: str) -> bool:
    status, *_ = git.run_with_status("cat-file", "-e", commit, ok_statuses=(0, 1, 128))
    return status == 0
