"""Run one round of the reconciler with this device's token, hooks and signing settings."""

from __future__ import annotations

from contextlib import closing
from math import ceil
from typing import TYPE_CHECKING

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils.model import Model
from waggle.base.utils.parsing import prepare_type
from waggle.base.utils.text import format_duration, sanitize_line
from waggle.forge.connection import open_forge_driver
from waggle.forge.failure_text import describe_failure
from waggle.forge.pacer import Pacer
from waggle.forge.round_hooks import RoundOptions, prepare_rewrite
from waggle.interfaces.commands.context import Context
from waggle.workqueue.attention.forge_waits import ROUND_SUBJECT
from waggle.workqueue.landing.landing import describe_skipped_hooks

if TYPE_CHECKING:
    from waggle.forge.reconciler import ReportedAction
    from waggle.workqueue.landing.push_hook import BranchPush

MESSAGE_CHARS_MAX = 2000


class ForgeStep(Model, frozen=True, kw_only=True):
    """A change to the log, the forge or the remote."""

    subject: str
    """What it concerns, such as `issue #3`."""
    action: str
    """What is done to it."""


class ForgeProblem(Model, frozen=True, kw_only=True):
    """Something that could not be read or done. The next round tries again."""

    subject: str
    """An issue or a pull request, or `forge` if it concerns the whole round."""
    action: str = ""
    """The action that failed, or empty if reading failed."""
    code: str
    """The error code."""
    message: str
    """What went wrong."""
    next_step: str
    """What to do about it."""


class ForgeSynced(Model, frozen=True, kw_only=True):
    """What one round of reconciling the queue with the forge did."""

    dry_run: bool = False
    """Whether this was only a preview, which changed nothing."""
    done: tuple[ForgeStep, ...] = ()
    """What was done."""
    planned: tuple[ForgeStep, ...] = ()
    """What a dry run would do, or what was left for the next round."""
    failed: tuple[ForgeProblem, ...] = ()
    """What could not be read or done."""
    notes: tuple[str, ...] = ()
    """What waits for a person."""


def describe_pause(url: str, seconds: float) -> str:
    """Return the message that a round waits for the rate limit of the forge at `url`."""
    return (
        f"The sync pauses for {format_duration(ceil(seconds))} to stay within the rate limit of "
        f"{url}, and then continues by itself."
    )


def run_round(context: Context, options: RoundOptions, pacer: Pacer) -> ForgeSynced:
    """Run a round, emit its actions and return its problems. Raise if no driver can be opened."""
    from waggle.forge import reconciler  # slow to load, and most workers have no forge

    def rewrite(base: str, push: BranchPush) -> str:
        rewritten = context.run_async(
            prepare_rewrite(context.checkout, context.space, options, base, push)
        )
        if rewritten.skipped_hooks:
            context.emit("forge", describe_skipped_hooks(rewritten.skipped_hooks))
        return rewritten.commit

    try:
        driver = open_forge_driver(
            context.checkout,
            context.runtime,
            options.forge,
            is_dry_run=options.dry_run,
            pacer=pacer,
        )
    except WaggleError as error:
        if not options.dry_run and error.code != "interrupted":
            reconciler.record_failure_to_connect(context.space, error, options.work.onto)
        raise
    with closing(driver):
        report = reconciler.reconcile(
            context.space,
            driver,
            options.forge,
            context.environ,
            tests=options.work.branch_tests,
            onto=options.work.onto,
            dry_run=options.dry_run,
            wait_s=options.wait_s,
            rewrite=rewrite,
            pacer=pacer,
            on_done=lambda step: context.emit("forge", f"Done for {format_step(step)}"),
        )
    context.space.commit_journal()
    result = msgspec.convert(report, prepare_type(ForgeSynced), from_attributes=True)
    failed = result.failed
    if report.busy:
        busy = ForgeProblem(
            subject=ROUND_SUBJECT,
            code="busy",
            message=(
                f"nothing was changed, because {report.busy} is syncing the issues and pull "
                "requests right now, and only one sync can run at a time"
            ),
            next_step="Run `waggle forge sync` again in a few minutes.",
        )
        failed = (*failed, busy)
    return msgspec.structs.replace(result, dry_run=options.dry_run, failed=failed)


def format_step(step: ForgeStep | ReportedAction) -> str:
    return sanitize_line(f"{step.subject}: {step.action}", MESSAGE_CHARS_MAX)


def format_problem(problem: ForgeProblem) -> str:
    """Format what failed, why, and the next step on one line."""
    cause = describe_failure(problem.subject, problem.action, problem.message)
    text = f"{problem.subject}: {cause} {problem.next_step}"
    return sanitize_line(text, MESSAGE_CHARS_MAX)
