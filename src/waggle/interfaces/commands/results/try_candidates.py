"""The `try` command, which runs candidates' applications for the user to open in a browser."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Annotated, NoReturn

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.base.unexpected import wrap_unexpected_error
from waggle.base.utils.model import Model
from waggle.base.utils.signals import get_termination_signals, schedule_on_signal
from waggle.base.utils.text import shorten_id
from waggle.core.events import Event, EventName
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.candidates import get_task_id
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import arg, operation
from waggle.interfaces.commands.results import lookup
from waggle.isolation.sandbox.backend import describe_isolation, needs_isolation_warning
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.isolation.sandbox.service_spec import TrySettings
from waggle.isolation.sandbox.services import checks, host
from waggle.testrunner.setup import application
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.workqueue.decisions.selection import refuse_text
from waggle.workqueue.settings import allow_list, env_table, policy
from waggle.workqueue.settings.policy_sources import find_head_commit, read_checkout_file
from waggle.workqueue.settings.task_suite import build_task_suite, load_task_options

BROWSER_WARNING = "page runs in your browser, outside the sandbox, and can call your own back end"


class Tried(Model, frozen=True, kw_only=True):
    """The result of `waggle try` after the applications have stopped."""

    urls: dict[str, str]
    """The URL at which each candidate was served, by its id."""
    errors: dict[str, str]
    """Why a candidate did not start or ended by itself, by its id."""


class _TaskSetup(Struct, frozen=True):
    """What the candidates of one task share."""

    task: str
    settings: TrySettings
    environments: EnvironmentCache


def _format_tried(result: Tried) -> Iterator[str]:
    failed = ", ".join(map(shorten_id, result.errors))
    yield "Stopped the applications and their services."
    if failed:
        yield f"Failed to start, or ended early: {failed}."


@operation(
    "try",
    example="waggle try claude codex",
    show=_format_tried,
    progress_style="events",
    status=lambda result: EXIT_FAILED if result.errors else 0,
    race_refusal="it would reveal the other agents' candidates",
)
def try_(
    context: Context,
    candidates: Annotated[tuple[str, ...], arg("CANDIDATE...", "agent names or candidate ids")],
) -> Tried:
    """Run candidates' applications and print their links.

    Each candidate runs the command in [try] of .waggle.toml in the sandbox, with its own services,
    until you press Ctrl-C.

    If one application fails, the others keep running and the exit status is 10.
    """
    if not candidates:
        raise WaggleError(
            "usage",
            "nothing was started, because you named no candidate",
            "To see the candidates, run `waggle choose`.",
        )
    selected = {item.id: item for item in map(partial(_load_commit, context), candidates)}
    result = Tried(urls={}, errors={})
    with (
        contextlib.suppress(KeyboardInterrupt, asyncio.CancelledError),  # the normal ways to stop
        ScratchDir(context.worktrees_dir).use_temporarily() as directory,
    ):
        tasks = [get_task_id(context.space.refresh_view(), candidate) for candidate in selected]
        setups = {task: _set_up_task(context, task, directory) for task in dict.fromkeys(tasks)}
        trials = [(item, setups[task]) for item, task in zip(selected.values(), tasks, strict=True)]
        context.run_async(_serve_candidates(context, trials, directory, result))
    return result


def _load_commit(context: Context, name: str) -> BallotCandidate:
    candidate = lookup.load_candidate(context, name)
    refuse_text(candidate, "nothing was started")
    if candidate.commit is None:
        raise WaggleError(
            "invalid",
            f"nothing was started: {shorten_id(candidate.id)} is not a commit, so it cannot run",
            f"Read it with `waggle show {shorten_id(candidate.id)}` instead.",
        )
    leaderboard.require_candidate_files(context.space, candidate)
    return candidate


def find_try_settings(context: Context, policy_commit: str | None = None) -> TrySettings | None:
    """Return [try] of `policy_commit` or the user's last commit, or else of the working tree."""
    commit = policy_commit or find_head_commit(context.checkout)
    committed = policy.read_policy(context.repository, commit).try_ if commit else None
    return committed or policy.parse_policy(read_checkout_file(context.checkout)).try_


def _set_up_task(context: Context, task_id: str, directory: str) -> _TaskSetup:
    """Return how the task's candidates run, and warn about what they can reach."""
    task = context.resolve_task(task_id)
    settings = find_try_settings(
        context, load_task_options(context.checkout, context.space, task)[1]
    )
    if settings is None:
        raise WaggleError(
            "not_found",
            f"nothing was started: {policy.POLICY_FILE} has no [try] table",
            'Add three lines to it: `[try]`, `run = "COMMAND {port}"` with the command that starts '
            "your application, and `port = 8000`.",
        )
    suite = build_task_suite(
        context.checkout, context.space, task, os.path.join(directory, shorten_id(task.id))
    )
    sandbox = suite.environments.base_env.sandbox
    application.require_usable_port(sandbox, settings)
    if sandbox.capabilities.has_private_network:  # what agents can reach does not apply
        checks.require_usable_services(sandbox)
        abandoned = host.stop_abandoned_services(sandbox.runs_dir, sandbox.environ)
        for warning in (*abandoned, *checks.list_service_warnings(sandbox)):
            context.emit("warning", warning)
    else:
        allow_list.announce_allow_list(context.checkout, sandbox)
    if needs_isolation_warning(sandbox):
        context.emit(
            "warning",
            "The applications get the same access to this machine as agents do. "
            f"{describe_isolation(sandbox)}",
        )
    for port in sandbox.policy.ports:
        context.emit(
            "warning",
            f"The application can reach port {port} of this machine, because the task's settings "
            "open that port. It can therefore change the data of the server that listens there.",
        )
    return _TaskSetup(task.id, settings, suite.environments)


async def _serve_candidates(
    context: Context,
    trials: Sequence[tuple[BallotCandidate, _TaskSetup]],
    directory: str,
    result: Tried,
) -> None:
    """Serve until cancelled, and fill in `result`. If all candidates fail, raise the last error."""

    async def serve_or_report(candidate: BallotCandidate, setup: _TaskSetup) -> None:
        try:
            await _serve_candidate(context, candidate, setup, directory, result)
        except WaggleError as raised:
            error = raised
        except Exception as raised:  # noqa: BLE001 - the other candidates keep running
            error = wrap_unexpected_error(raised, "Please report this bug.")
        result.errors[candidate.id] = error.message
        if len(result.errors) == len(trials):
            message = f"candidate {shorten_id(candidate.id)}: {error.message}"
            raise WaggleError(error.code, message, error.next_step)
        message = f"{error.message}. {error.next_step}"
        context.on_event(_build_event("trouble", candidate, setup, message))

    # Without `return_exceptions`, the first one to stop would interrupt the others' cleanup.
    jobs = asyncio.gather(*(serve_or_report(*trial) for trial in trials), return_exceptions=True)
    # So would a second signal, and a future can be cancelled only once.
    stop: asyncio.Future[None] = asyncio.Future()
    stop.add_done_callback(jobs.cancel)
    with schedule_on_signal((signal.SIGINT, *get_termination_signals()), stop.cancel):
        raise next(filter(None, await jobs))


async def _serve_candidate(
    context: Context, candidate: BallotCandidate, setup: _TaskSetup, directory: str, result: Tried
) -> NoReturn:
    def announce_url(port: int) -> None:
        # Browsers share cookies between the ports of a host, so each candidate gets its own name.
        url = result.urls[candidate.id] = f"http://c{shorten_id(candidate.id)}.localhost:{port}/"
        event = _build_event("serving", candidate, setup, f"{url} (the {BROWSER_WARNING})")
        context.on_event(replace(event, url=url))

    run_dir, commit = os.path.join(directory, shorten_id(candidate.id)), candidate.commit or ""
    log = application.get_log_path(run_dir)
    event = _build_event("started", candidate, setup, f"setting up; the output goes to {log}")
    context.on_event(replace(event, log=log))
    env = await setup.environments.prepare(commit)
    variables = env.sandbox.policy.env | env_table.format_values(setup.settings.env)
    env = replace(env, sandbox=env.sandbox.with_policy(replace(env.sandbox.policy, env=variables)))
    await application.serve_application(env, commit, setup.settings, run_dir, announce_url)


def _build_event(
    name: EventName, candidate: BallotCandidate, setup: _TaskSetup, message: str
) -> Event:
    """Return an event whose `message` must not name the agent, which the web UI may be hiding."""
    return Event(
        event=name, task=setup.task, agent=candidate.name, candidate=candidate.id, message=message
    )
