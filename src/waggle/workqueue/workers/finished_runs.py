"""Keep an agent's finished work when its worker stops, so that the next worker only judges it."""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
from collections.abc import AsyncIterator, Callable, Sequence

from msgspec.structs import replace

from waggle.agents.records.runs import FinishedWork, list_finished_work
from waggle.agents.runs.attempt import AttemptRunner
from waggle.agents.runs.author_reports import add_report
from waggle.agents.runs.submission import Submission
from waggle.core.log.format.entry import DEVICE_CHARS
from waggle.core.log.space import LocalSpace
from waggle.workqueue.integration.model import AttemptPlan

SAME_SIGNAL_WINDOW_S = 1.0
"""How long a scheduler may take to signal all processes of a job, one by one."""
CANARY_ARGV = ("/bin/sh", "-c", "read line")
"""Waits for its standard input to close, and needs nothing on PATH."""


@contextlib.asynccontextmanager
async def discard_exit_if_signaled(
    attempt: AttemptRunner,
    submitted: Sequence[Submission],
    get_stop_time_ms: Callable[[], int | None],
) -> AsyncIterator[None]:
    """Forget how the agent exited if the signal that stops its worker may be what ended it.

    An agent may exit with 0 on SIGTERM. An idle process shows whether the signal went to the
    worker's children too.
    """
    path = attempt.outcome_path
    with subprocess.Popen(CANARY_ARGV, stdin=subprocess.PIPE, start_new_session=True) as canary:  # noqa: ASYNC220
        try:
            yield
        except asyncio.CancelledError:
            # The cancellation arrives here only after the final checkpoint, which can be slow.
            stop_s = (get_stop_time_ms() or attempt.space.runtime.now_ms()) / 1000
            # Keep the outcome if the canary survives. There is none if the agent was still running.
            with contextlib.suppress(subprocess.TimeoutExpired, FileNotFoundError):
                if not submitted and stop_s - os.path.getmtime(path) < SAME_SIGNAL_WINDOW_S:  # noqa: ASYNC240
                    with contextlib.suppress(asyncio.CancelledError):  # no time to find out
                        await asyncio.to_thread(canary.wait, SAME_SIGNAL_WINDOW_S)
                    os.remove(path)
            raise


def describe_finished_work(
    attempt: AttemptRunner, submitted: Sequence[Submission]
) -> FinishedWork | None:
    """Return what another device needs to judge the work, or None if it needs an agent."""
    work = submitted[0] if submitted else None
    if not work or work.unfinished or work.question or attempt.shared_file_edits:
        return None
    if attempt.space.scan_for_secrets("\n".join(work.flags), place="note"):
        return None
    return FinishedWork(
        checkpoint=work.commit,
        text_hash=attempt.steering.text_hash,
        message=work.claims.message,
        flags=work.flags,
        report=work.claims.report,
        follow_ups=work.claims.follow_ups,
    )


def adopt_finished_work(
    attempt: AttemptRunner, plan: AttemptPlan
) -> tuple[FinishedWork | None, AttemptPlan]:
    """Spare `attempt` its agent if a trusted device has finished this work for the same text.

    Return that work, and `plan` with its author, who must not become its reviewer.
    """
    if not (plan.initial_change and attempt.start_commit) or plan.is_race:
        return None, plan
    space, steering = attempt.space, attempt.steering
    view = space.read_snapshot()
    wanted = (plan.initial_change[1], steering.text_hash)
    for replica, command, work in list_finished_work(view.db, plan.task):
        # An invited worker's change must not pass as this device's, which is checked less.
        is_usable = replica != space.replica and view.may_decide(replica)
        if is_usable and (work.checkpoint, work.text_hash) == wanted and not steering.has_news():
            os.makedirs(space.get_run_path(plan.task), exist_ok=True)
            attempt.save_process_end()
            flag = (
                f"This change was made by an agent on device {replica[:DEVICE_CHARS]}, whose "
                "worker stopped before it had finished checking it. No agent ran on the device "
                "that took it "
                "over."
            )
            return replace(work, flags=(*work.flags, flag)), replace(plan, agent=command)
    return None, plan


def restore_submission(
    space: LocalSpace, submission: Submission, work: FinishedWork | None
) -> Submission:
    """Return `submission` with the messages and warnings of the adopted `work`, if any."""
    if work is None:
        return submission
    flags = tuple(dict.fromkeys((*work.flags, *submission.flags)))
    claims = replace(submission.claims, message=work.message)
    if work.report or work.follow_ups:
        claims = add_report(space, claims, work.report, work.follow_ups)
    return replace(submission, claims=claims, flags=flags)
