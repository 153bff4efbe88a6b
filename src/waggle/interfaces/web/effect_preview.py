"""What an effect will do, or what is known about its last attempt, for the page of its item."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.ledger.requests import build_command, load_offered_effects
from waggle.core.log.space import LocalSpace
from waggle.core.state import effects
from waggle.core.state.effect_shapes import EffectTask
from waggle.core.state.effect_tasks import list_current_reports
from waggle.core.state.effects import LoggedAttempt, RecordedRequest
from waggle.core.state.tasks import find_task
from waggle.core.votes.briefings import Risk
from waggle.core.votes.candidates import list_tasks_of
from waggle.core.winners.leaderboard import load_briefing
from waggle.interfaces.cli import verbose
from waggle.interfaces.commands.context import Context
from waggle.isolation.worktree.commits import get_tree_id, open_common_git
from waggle.workqueue.effects.answers import read_requested_answers
from waggle.workqueue.effects.deployments import list_started_effects
from waggle.workqueue.effects.rule import EffectAnswer
from waggle.workqueue.integration.branch import parse_landed_candidates
from waggle.workqueue.integration.loader import compute_tests_digest
from waggle.workqueue.records import branch
from waggle.workqueue.records.branch import TreeTestResult

COMMITS_MAX = 50


class UnrunCommit(Struct, frozen=True):
    """A commit that an effect has not run with yet."""

    title: str
    task: str | None = None
    """The task that it has landed for; None if it did not come through the merge queue."""
    risk: Risk | None = None


class RunHistory(Struct, frozen=True, kw_only=True):
    """How a commit differs from the one on which an effect last succeeded."""

    last_run_ms: int | None
    """None if the log shows no earlier success, so that every commit is new."""
    commits: Sequence[UnrunCommit] | None = None
    """Newest first; None if this clone lacks one of the two commits."""
    omitted: int = 0
    dropped: int = 0
    """How many commits the last run had that this one lacks."""


class EffectPreview(Struct, frozen=True, kw_only=True):
    """What this device knows about an effect. It contacts no ledger."""

    offer: str = ""
    command: str = ""
    """This device's command for it, without credentials; "" if it has none."""
    problem: str = ""
    """Why this device would not run it."""
    values: Sequence[str] = ()
    other_devices: Sequence[str] = ()
    """The other devices that have reported on it, each of which has its own command."""
    commit: str | None = None
    history: RunHistory | None = None
    """None if it has no `commit`."""
    test_runs: Sequence[TreeTestResult] = ()
    attempt: LoggedAttempt | None = None
    given_answers: Sequence[EffectAnswer] | None = ()
    """The texts that an attempt in doubt got; None if this device cannot tell."""


def preview_task_effect(context: Context, effect: EffectTask) -> EffectPreview:
    """Return what is known about the task `effect`."""
    space = context.space
    command, problem = _format_local_command(context, effect.offer, ())
    reports = list_current_reports(space.read_snapshot())
    devices = {effect.device, *(item.replica for item in reports if item.body.task == effect.task)}
    commit = _find_commit(space, effect)
    return EffectPreview(
        offer=effect.offer,
        command=command,
        problem=problem,
        other_devices=sorted(devices - {space.replica}),
        commit=commit,
        history=_read_history(space, effect, commit) if commit else None,
        test_runs=_list_test_runs(space, commit) if commit else (),
        attempt=find_last_attempt(space, effect.key),
        given_answers=_read_given_answers(space, effect) if effect.state == "in doubt" else (),
    )


def _read_given_answers(space: LocalSpace, effect: EffectTask) -> Sequence[EffectAnswer] | None:
    """Return the answers in the request under which `effect` was last started."""
    db = space.refresh_view()
    starts = (start.body for start, _ in list_started_effects(space))
    started = next((start.request for start in starts if start.task == effect.task), None)
    for request in effects.iter_requests_for_key(db, effect.key):
        if request.id == started:
            return read_requested_answers(space, find_task(db, effect.task), request.body)
    return None


def preview_doubt(space: LocalSpace, key: str) -> EffectPreview:
    """Return what is known about the effect `key`, which is in doubt and belongs to no task."""
    recorded = effects.iter_requests_for_key(space.refresh_view(), key)
    # An attempt does not name its request, so the values are known only if all requests agree.
    values = {request.body.values for request in recorded}
    agreed = values.pop() if len(values) == 1 else ()
    return EffectPreview(values=agreed, attempt=find_last_attempt(space, key))


def preview_request(context: Context, request: RecordedRequest) -> EffectPreview:
    """Return what is known about a `request` that belongs to no task, and so to no commit."""
    body = request.body
    command, problem = _format_local_command(context, body.offer, body.values)
    return EffectPreview(
        offer=body.offer,
        command=command,
        problem=problem,
        values=body.values,
        attempt=find_last_attempt(context.space, body.effect),
    )


def find_last_attempt(space: LocalSpace, key: str) -> LoggedAttempt | None:
    """Return the last attempt at the effect `key` that a trusted device has logged."""
    view = space.read_snapshot()
    attempts = reversed(effects.list_logged_attempts(view.db, key))
    return next((attempt for attempt in attempts if view.trusts(attempt.runner)), None)


def _format_local_command(context: Context, name: str, values: Sequence[str]) -> tuple[str, str]:
    """Return this device's command for the effect `name`, or else why it cannot build one."""
    space = context.space
    try:
        offer = load_offered_effects(space.store_dir).get(name)
        argv = build_command(offer, values) if offer else []
    except WaggleError as error:
        return "", error.message
    # The file is private to this device, and so may hold a credential.
    secrets = verbose.list_secret_values(context.environ)
    command = verbose.format_command(argv, secrets)
    if space.scan_for_secrets(command, place="command"):
        secrets += [word for word in argv if space.scan_for_secrets(word, place="command")]
        command = verbose.format_command(argv, secrets)
    return command, ""


def _find_commit(space: LocalSpace, effect: EffectTask) -> str | None:
    """Return the commit that an approval covers, or else the one on which `effect` was started."""
    if effect.state in {"failed", "in doubt"}:
        starts = (start.body for start, _ in list_started_effects(space))
        return next((start.commit for start in starts if start.task == effect.task), None)
    for request in effects.iter_requests_for_key(space.refresh_view(), effect.key):
        if request.id == effect.request:
            return "".join(request.body.values[:1]).removeprefix("commit=")
    return None


def _read_history(space: LocalSpace, effect: EffectTask, commit: str) -> RunHistory:
    successes = [
        start
        for start, is_done in list_started_effects(space)
        if is_done and start.body.offer == effect.offer
    ]
    git = open_common_git(space.repository)
    new = git.find_commit(commit)
    if not successes:
        return _list_commits(space, new) if new else RunHistory(last_run_ms=None)
    last = max(successes, key=lambda start: start.at)
    last_run_ms = timestamp_to_millis(last.at)
    old = git.find_commit(last.body.commit) if last.body.commit else ""
    if not old or not new:
        return RunHistory(last_run_ms=last_run_ms)
    dropped = int(git.run_text("rev-list", "--no-merges", "--count", f"{new}..{old}", "--"))
    return replace(_list_commits(space, f"{old}..{new}"), last_run_ms=last_run_ms, dropped=dropped)


def _list_commits(space: LocalSpace, revisions: str) -> RunHistory:
    """Return the newest commits of the range `revisions`, and count the others."""
    git = open_common_git(space.repository)
    options = ("--no-merges", "--no-commit-header", "--format=%x00%B", f"-n{COMMITS_MAX}")
    messages = git.run_text("rev-list", *options, revisions, "--").split("\0")[1:]
    total = int(git.run_text("rev-list", "--no-merges", "--count", revisions, "--"))
    commits = [_describe_commit(space, message) for message in messages]
    return RunHistory(last_run_ms=None, commits=commits, omitted=total - len(commits))


def _describe_commit(space: LocalSpace, message: str) -> UnrunCommit:
    db = space.refresh_view()
    candidates = parse_landed_candidates([message])
    tasks = list_tasks_of(db, candidates)
    # One grade would not describe a commit that squashes several changes.
    if len(candidates) != 1 or not tasks:
        return UnrunCommit(message.partition("\n")[0])
    task = find_task(db, tasks.pop())
    return UnrunCommit(task.body.title, task.id, load_briefing(space, candidates[0]).risk)


def _list_test_runs(space: LocalSpace, commit: str) -> list[TreeTestResult]:
    """Return the runs of tests on exactly the files of `commit`, oldest first."""
    found = open_common_git(space.repository).find_commit(commit)
    if not found:
        return []
    view = space.read_snapshot()
    tree = get_tree_id(space.repository, found)
    runs = []
    for digest in branch.list_tests_digests(view, tree):
        if digest != compute_tests_digest(()):  # without a command, nothing was tested
            runs += branch.list_tree_test_results(view, digest, [tree])
    return sorted(runs, key=lambda run: run.at)
