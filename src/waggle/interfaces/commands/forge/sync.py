"""The `forge sync` command, which reconciles the queue with the forge once."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Annotated

from msgspec.structs import replace

from waggle.base.actions import UserAction
from waggle.base.errors import EXIT_PARTIAL, WaggleError
from waggle.base.utils.text import format_count, sanitize_line
from waggle.forge.config import load_forge_config, select_sync_settings
from waggle.forge.pacer import Pacer
from waggle.forge.round_hooks import RoundOptions
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store, has_store
from waggle.interfaces.commands.forge import rounds
from waggle.interfaces.commands.forge.rounds import ForgeSynced
from waggle.interfaces.commands.landing.suites import build_hook_sandbox
from waggle.interfaces.commands.operation import operation, opt
from waggle.interfaces.commands.results.ci_steps import update_ci_steps
from waggle.workqueue.settings.precedence import load_or_create_work_settings

LEASE_WAIT_S = 60.0


def _format_synced(result: ForgeSynced) -> Iterator[str | UserAction]:
    yield from (f"done     {rounds.format_step(step)}" for step in result.done)
    label = "planned" if result.dry_run else "not done"
    yield from (f"{label:<8} {rounds.format_step(step)}" for step in result.planned)
    yield from (f"failed   {rounds.format_problem(problem)}" for problem in result.failed)
    yield from (
        f"note     {sanitize_line(text, rounds.MESSAGE_CHARS_MAX)}" for text in result.notes
    )
    if not (result.done or result.planned or result.failed):
        yield (
            "There is nothing to do: waggle's tasks already agree with the issues and pull "
            "requests."
        )
    elif result.dry_run:
        yield (
            "This was a dry run, so nothing was changed. It planned "
            f"{format_count(len(result.planned), 'action')}."
        )
    elif result.failed or result.planned:
        yield "The sync is incomplete: the steps marked “failed” or “not done” are still open."
        yield UserAction(label="Sync again", command="forge sync", outcome="try the rest again")


def _get_exit_status(result: ForgeSynced) -> int:
    return EXIT_PARTIAL if result.failed or (result.planned and not result.dry_run) else 0


@operation(
    "forge sync",
    example="waggle forge sync --dry-run",
    show=_format_synced,
    progress_style="progress",
    status=_get_exit_status,
    race_refusal="an agent cannot use the forge's token",
)
def forge_sync(
    context: Context,
    *,
    dry_run: Annotated[bool, opt("show what would be done, and change nothing")] = False,
) -> ForgeSynced:
    """Turn issues into tasks and candidates into pull requests.

    This polls the forge once and starts no agents; `waggle work` does the same periodically. It
    also records CI results, reviews, merges and answers. It is safe to interrupt, and to run on
    several devices.

    A dry run uses the log as of the last sync, and can preview a [forge] table that is only in your
    working tree.
    """
    config = load_forge_config(context.repository, context.environ)
    settings = select_sync_settings(config, dry_run=dry_run)
    if dry_run and not has_store(context):
        raise WaggleError(
            "environment",
            "the dry run planned nothing, because this clone does not have waggle's log yet, "
            "which it needs to know which issues already have tasks",
            "Run `waggle init --remote origin` and `waggle sync`, which do not change issues or "
            "pull requests. If your other devices keep the log elsewhere, give that URL in place "
            "of origin. Then run the command again.",
        )
    ensure_store(context)
    work = load_or_create_work_settings(context.checkout, context.space)
    # A round looks up the results of the workers' commands, which include the steps of CI.
    if not dry_run and work.onto in {"", config.target.name}:
        work = update_ci_steps(context, work, config.target.commit)
    work = replace(work, onto=config.target.name)
    options = RoundOptions(
        forge=settings,
        work=work,
        name="forge",
        build_test_env=partial(build_hook_sandbox, context, work, config.target.commit),
        wait_s=LEASE_WAIT_S,
        dry_run=dry_run,
    )

    def pause(seconds: float) -> bool:
        # Unlike progress, a notice is also shown without a terminal.
        context.emit("notice", rounds.describe_pause(settings.url, seconds))
        context.runtime.sleep_s(seconds)
        return True

    result = rounds.run_round(context, options, Pacer(pause))
    _raise_if_nothing_happened(result)
    if config.active is None:
        note = (
            "This preview uses the [forge] settings from your working tree. They take effect only "
            f"once they are on {config.target_label}."
        )
    else:
        note = config.describe_unused_settings()
    return replace(result, notes=tuple(filter(None, (note, *result.notes))))


def _raise_if_nothing_happened(result: ForgeSynced) -> None:
    """Raise the error that stopped the whole round, so that the exit status names its cause."""
    if result.done or len(result.failed) != 1:
        return
    (problem,) = result.failed
    if problem.subject == "forge" and not (result.dry_run and result.planned):
        raise WaggleError(problem.code, problem.message, problem.next_step)
