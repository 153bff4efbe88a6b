"""The `next` and `land` commands, which show the integration branch and land it."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Annotated

from msgspec.structs import replace

from waggle.base.errors import AmbiguousError, NotFoundError, WaggleError
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.text import shorten_id
from waggle.core.state.task_lists import has_forge_tasks
from waggle.core.state.tasks import Task
from waggle.core.votes.candidates import get_task_id
from waggle.core.votes.doubts import Doubt
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.landing.background_sync import build_background_sync
from waggle.interfaces.commands.landing.landed import Landed, format_landed
from waggle.interfaces.commands.landing.output import (
    BranchShape,
    build_branch_model,
    format_branch_status,
    list_conflicting_candidates,
)
from waggle.interfaces.commands.landing.risky_changes import (
    list_risky_changes,
    list_warned_changes,
)
from waggle.interfaces.commands.landing.suites import (
    build_winner_suite,
    open_hook_environments,
    run_and_record_tests,
)
from waggle.interfaces.commands.operation import arg, operation, opt
from waggle.interfaces.commands.output.untrusted_candidates import (
    count_untrusted_candidates,
)
from waggle.interfaces.commands.results.ci_steps import update_ci_steps
from waggle.interfaces.commands.results.lookup import load_candidate
from waggle.interfaces.commands.states.status_refresh import refresh_snapshot
from waggle.testrunner.runs.settings import Excuses
from waggle.workqueue.attention.queue_notices import build_notices
from waggle.workqueue.decisions.selection import refuse_text
from waggle.workqueue.integration.reverts import list_reverted_changes
from waggle.workqueue.integration.target import Target, build_update_command, describe_rename
from waggle.workqueue.integration.task_targets import (
    count_tasks_of_other_targets,
    find_task_target,
    format_onto_option,
    load_targets,
)
from waggle.workqueue.integration.unpublished_edits import require_published_settings
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.landing import landing_plan, saved_settings
from waggle.workqueue.landing.commit_hooks import HookScope
from waggle.workqueue.landing.landing import (
    MovedTarget,
    announce_startup_files,
    land_commits,
    rewrite_with_hooks_and_signing,
)
from waggle.workqueue.landing.landing_holds import accept_stale_log, require_fetched_log
from waggle.workqueue.landing.pull_request_branch import (
    require_overwritable_branch,
    require_valid_branch_name,
    update_and_push_branch,
)
from waggle.workqueue.landing.pull_request_text import build_pull_request_text, summarize_tests
from waggle.workqueue.landing.push_hook import BranchPush, run_push_hook
from waggle.workqueue.landing.race_landing import plan_race_landing, require_winner_to_pass_clean
from waggle.workqueue.landing.target_mover import TargetMover
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.settings.git_policy import requires_signature
from waggle.workqueue.settings.precedence import load_or_create_work_settings

_ID = re.compile("[0-9a-f]{8,64}")
REVERT_MARK = "revert"
"""In `describe_landing`, this comes before the candidates that are reverted."""
OntoOpt = Annotated[
    str | None,
    opt(
        "the branch that the changes land on; the same as giving BRANCH as an argument",
        "BRANCH",
        flag="--onto",
    ),
]


def refresh_queue_snapshot(
    context: Context, onto: str = "", *, is_complete: bool = True
) -> Snapshot:
    """Rebuild `waggle/next` from the local log and return the snapshot."""
    settings = load_or_create_work_settings(context.checkout, context.space, onto)
    if onto and {*load_targets(context.space).by_task.values()} == {settings.onto}:
        saved_settings.claim_primary_target(context.space, settings.onto, context.environ)
    snapshot = saved_settings.take_snapshot_with_required_tests(
        context.space,
        context.repository,
        settings,
        context.environ,
        context.make_command_portable,
        is_complete=is_complete,
    )
    if snapshot.target.renamed_from:
        context.emit("warning", describe_rename(snapshot.target))
    return snapshot


def _refresh_with_ci_steps(context: Context, onto: str) -> Snapshot:
    """Return the snapshot for a landing, whose tests include the steps of CI that can run now."""
    snapshot = refresh_queue_snapshot(context, onto)
    if not snapshot.review_branch.commits:
        return snapshot
    saved = load_or_create_work_settings(context.checkout, context.space, onto)
    if update_ci_steps(context, saved, snapshot.target.commit) == saved:
        return snapshot
    return refresh_queue_snapshot(context, onto)


@operation("next", example="waggle next", show=format_branch_status)
def next_(
    context: Context,
    onto: Annotated[
        str | None,
        arg(
            "[BRANCH]",
            "the branch that the changes land on; default: the one that `waggle work` used, or "
            "else the remote's default branch",
        ),
    ] = None,
    *,
    branch: OntoOpt = None,
) -> BranchShape:
    """Show which changes would land, and what holds up the rest.

    waggle collects the accepted changes on the branch `waggle/next`, which is your branch plus one
    commit for each change. `waggle land` lands them. If some tasks are meant for a second branch,
    their changes are collected on `waggle/onto/BRANCH/next`.
    """
    snapshot = refresh_queue_snapshot(
        context, _choose_branch_argument(onto, branch), is_complete=False
    )
    return build_branch_model(context.space, snapshot)


# --- landing -------------------------------------------------------------------------------------


@operation(
    "land",
    example="waggle land",
    show=format_landed,
    progress_style="progress",
    is_repeatable=True,
    race_refusal="only a person can decide what lands",
)
def land(
    context: Context,
    what: Annotated[
        str | None,
        arg(
            "[BRANCH|RESULT]",
            "the branch to land on; with --as, the one candidate to push instead of all accepted "
            "changes",
        ),
    ] = None,
    *,
    as_: Annotated[
        str | None,
        opt(
            "push the changes to a separate branch of this name, so that you can open a pull "
            "request from it",
            "NAME",
        ),
    ] = None,
    no_verify: Annotated[bool, opt("do not run your commit hooks or your pre-push hook")] = False,
    onto: OntoOpt = None,
    allow_stale_log: Annotated[
        bool,
        opt(
            "land even if waggle cannot sync with a remote; a change that someone rejected on "
            "another device may then land"
        ),
    ] = False,
) -> Landed:
    """Land the accepted changes on your branch, or push them.

    waggle collects these changes on the branch `waggle/next`; `waggle next` lists them. Your branch
    moves to exactly the code that was tested, or does not move at all. The commits go through your
    commit hooks, and are signed and signed off if git is configured for that.

    If your branch is on a remote, this runs your pre-push hook, pushes to the remote, and leaves
    your local branch as it is.

    With `--as NAME`, your branch does not move. waggle pushes all accepted changes, or the one
    candidate that you name, to the branch NAME, and prints a text for a pull request.
    """
    if as_ is not None:
        require_valid_branch_name(context.repository, as_)
        _sync_logs(context)
        return _push_branch(context, as_, what, onto or "", run_hooks=not no_verify)
    sync = _LandingSync(context, allows_stale_log=allow_stale_log)
    sync.run()
    if what and _ID.fullmatch(what):
        with suppress(NotFoundError, AmbiguousError):  # then it names a branch
            refuse_text(load_candidate(context, what), "nothing landed")
    onto = _choose_branch_argument(what, onto)
    in_pull_requests = _count_forge_candidates(context, onto)
    snapshot = _take_tested_snapshot(context, onto, sync.run, moves_target=True)
    report = _build_empty_report(snapshot)
    notices = snapshot.list_notices()
    if snapshot.branch.commits:
        report = _land_snapshot(context, snapshot, run_hooks=not no_verify)
        for candidate in report.results:
            notices.pop(snapshot.queue.candidates[candidate].task, None)
    return replace(
        report,
        in_pull_requests=in_pull_requests,
        untrusted=count_untrusted_candidates(context.space),
        notices=build_notices(context.space, notices),
        other_targets=count_tasks_of_other_targets(context.space, snapshot.target.name),
        stale_log=sync.stale_log,
    )


class _LandingSync:
    """The syncs before a target moves, so that what another device has rejected does not land."""

    def __init__(self, context: Context, *, allows_stale_log: bool) -> None:
        self._is_person = not (context.in_race or context.space.is_enrolled)
        if allows_stale_log and not self._is_person:
            raise WaggleError(
                "not_allowed",
                "nothing landed, because an agent or an invited worker may not use "
                "--allow-stale-log",
                "Ask the person who runs waggle for this repository to run `waggle land`.",
            )
        self._context = context
        self._allows_stale_log = allows_stale_log
        self._sync = build_background_sync(context)
        self.stale_log = ""
        """What the last sync has not seen."""

    def run(self) -> None:
        """Sync, and raise `unreachable` if the log is too incomplete to land."""
        self._sync.sync_logs()
        # Those entries are known to exist, so nobody can vouch that nothing is missing.
        require_fetched_log(self._sync.get_rejected_log())
        failed_fetch = self._sync.get_failed_fetch()
        if not self._is_person:
            require_fetched_log(failed_fetch)
        self.stale_log = accept_stale_log(
            self._context.space, failed_fetch, is_allowed=self._allows_stale_log
        )


def _sync_logs(context: Context) -> None:
    """Sync if possible. That is enough for a pull request, which a person still has to merge."""
    build_background_sync(context).sync_logs()


def _choose_branch_argument(argument: str | None, option: str | None) -> str:
    """Return the branch that the `argument` or the `option` names. Raise `usage` if they differ."""
    if argument and option and argument != option:
        raise WaggleError(
            "usage",
            "nothing was changed, because the command takes one branch, and you gave two: "
            f"{argument!r} and --onto {option!r}",
            "Run the command once for each of them.",
        )
    return argument or option or ""


def _land_snapshot(context: Context, snapshot: Snapshot, *, run_hooks: bool) -> Landed:
    """Move the target of `snapshot` to its tested tip."""
    target, candidates = snapshot.target, snapshot.branch.candidates
    settings = load_or_create_work_settings(context.checkout, context.space, target.selector)
    report = _build_branch_report(context, snapshot)
    moved = _land_commits_on_target(
        context, target, snapshot.tip, candidates, settings, run_hooks=run_hooks
    )
    changed = (*candidates, *snapshot.branch.reverted)
    refresh_snapshot(context, *(snapshot.queue.candidates[item].task for item in changed))
    return replace(
        report,
        commit=moved.commit,
        update_command=build_update_command(context.repository, target, moved.commit),
        high_risk=list_risky_changes(context.space, candidates),
        host_notice=moved.host_notice,
        skipped_hooks=moved.skipped_hooks,
    )


def _count_forge_candidates(context: Context, onto: str) -> int:
    """Count the candidates on `waggle/next` that land through pull requests, or wait for one."""
    if not has_forge_tasks(context.space.refresh_view()):
        return 0
    snapshot = refresh_queue_snapshot(context, onto)
    return len({*snapshot.branch.candidates} - {*snapshot.for_landing().branch.candidates})


def _build_branch_report(context: Context, snapshot: Snapshot) -> Landed:
    """Describe landing the whole branch in `snapshot` with its own commit ids."""
    commands = load_or_create_work_settings(
        context.checkout, context.space, snapshot.target.selector
    ).branch_tests
    return replace(
        _build_empty_report(snapshot),
        commit=snapshot.tip,
        results=list(snapshot.branch.candidates),
        taken_back=snapshot.branch.reverted,
        reverted=list_reverted_changes(snapshot.queue, snapshot.branch),
        signed=requires_signature(context.repository, context.environ),
        tested=bool(commands),
        test_commands=commands,
        warned=list_warned_changes(
            context.space, snapshot.branch.kept_both, snapshot.change_doubts
        ),
    )


def _build_empty_report(snapshot: Snapshot) -> Landed:
    # A task can have several conflicting attempts, of which at most one will land.
    left_out = {candidate.task for candidate in list_conflicting_candidates(snapshot)}
    failed = {task for task in left_out if snapshot.tasks[task].state == "failed"}
    return Landed(
        branch=snapshot.target.name,
        commit=snapshot.target.commit,
        before=snapshot.target.commit,
        results=[],
        text="",
        pushed=snapshot.target.remote is not None,
        remote=snapshot.target.remote,
        already_failing=snapshot.already_failing,
        skipped_tests=snapshot.skipped_tests,
        missing_ci_steps=snapshot.queue.missing_ci_steps,
        awaiting_review=landing_plan.count_awaiting_review(snapshot),
        awaiting_rebase=len(left_out - failed),
        failed_tasks=len(failed),
    )


def describe_landing(candidates: Iterable[str], reverted: Iterable[str]) -> list[str]:
    """Return what a person agrees to by a landing, for `Context.require_shown`."""
    subject = sorted(candidates)
    if taken_out := sorted(reverted):
        subject += [REVERT_MARK, *taken_out]
    return subject


def _take_tested_snapshot(
    context: Context, onto: str, sync: Callable[[], None], *, moves_target: bool = False
) -> Snapshot:
    def refresh() -> Snapshot:
        snapshot = _refresh_with_ci_steps(context, onto).for_landing()
        require_published_settings(context.repository, snapshot.target, "nothing landed")
        branch = snapshot.branch
        context.require_shown(describe_landing(branch.candidates, branch.reverted))
        return snapshot

    def may_be_behind(tested: str, current: str) -> bool:
        return not moves_target and Git(context.repository.git_dir).is_ancestor(tested, current)

    return landing_plan.take_tested_snapshot(
        refresh=refresh,
        load_settings=partial(load_or_create_work_settings, context.checkout, context.space, onto),
        run_tests=partial(run_and_record_tests, context),
        sync=sync,
        may_be_behind=may_be_behind,
    )


def _land_commits_on_target(
    context: Context,
    onto: Target,
    tip: str,
    candidates: Sequence[str],
    work_settings: WorkSettings,
    *,
    run_hooks: bool = True,
    may_skip_hooks: bool = True,
) -> MovedTarget:
    environments, directory = open_hook_environments(context, work_settings, onto.commit)
    mover = TargetMover(
        target=onto,
        candidates=candidates,
        open_space=context.open_space,
        send_log=build_background_sync(context).send_own_log,
        warn=partial(context.emit, "warning"),
    )
    return context.run_async(
        land_commits(
            environments.base_env,
            mover,
            tip,
            context.environ,
            directory,
            environments=environments,
            run_hooks=run_hooks,
            may_skip_hooks=may_skip_hooks,
        )
    )


def land_race_candidate(
    context: Context, task: Task, candidate_id: str, work_settings: WorkSettings, excuses: Excuses
) -> Landed:
    """Land a race's candidate on the user's current branch, once it is tested there."""
    run_tests = partial(run_and_record_tests, context)
    target, plan, work_settings = plan_race_landing(
        context.space, context.repository, task, candidate_id, work_settings, excuses, run_tests
    )
    before, tip = target.commit, plan.tip
    if tip != before and before == task.body.base:  # on any other base, all tests have just run
        suite = build_winner_suite(context, task)
        context.run_async(require_winner_to_pass_clean(suite, task, before, tip))
    # A race's own tests can replace the checks that a hook in `skip_hooks` would only repeat.
    moved = _land_commits_on_target(
        context, target, tip, [candidate_id], work_settings, may_skip_hooks=False
    )
    return Landed(
        branch=target.name,
        commit=moved.commit,
        before=before,
        results=[candidate_id],
        text="",
        pushed=False,
    )


# --- landing on a separate branch ----------------------------------------------------------------


def _push_branch(
    context: Context, name: str, candidate: str | None, onto: str, *, run_hooks: bool
) -> Landed:
    """Push `candidate` and its dependencies, or else what would land, to the branch `name`."""
    repository = context.repository
    in_pull_requests = 0
    if candidate is None:
        in_pull_requests = _count_forge_candidates(context, onto)
        snapshot = _take_tested_snapshot(context, onto, partial(_sync_logs, context))
        planned, doubts = _build_branch_report(context, snapshot), snapshot.change_doubts
    else:
        candidate = context.resolve_candidate(candidate)
        refuse_text(load_candidate(context, candidate), "nothing was pushed")
        snapshot = _take_snapshot_for_candidate(context, candidate, onto)
        planned, doubts = _test_and_plan_single_landing(context, snapshot, candidate)
    if planned.commit == snapshot.target.commit:
        return replace(
            _build_empty_report(snapshot), pushed=False, in_pull_requests=in_pull_requests
        )
    branch = require_overwritable_branch(
        repository, snapshot.target, name, planned.commit, context.environ
    )
    environments, directory = open_hook_environments(
        context,
        load_or_create_work_settings(context.checkout, context.space, snapshot.target.selector),
        snapshot.target.commit,
    )
    rewritten = context.run_async(
        rewrite_with_hooks_and_signing(
            environments.base_env,
            snapshot.target.commit,
            planned.commit,
            context.environ,
            directory,
            environments=environments,
            scope=HookScope(target=snapshot.target.commit) if run_hooks else None,
            previous_tip=branch.commit,
        )
    )
    summary = summarize_tests(
        planned.already_failing,
        planned.skipped_tests,
        planned.missing_ci_steps,
        tested=planned.tested,
    )
    text = build_pull_request_text(
        context.space, snapshot.queue, planned.results, planned.taken_back, summary, doubts
    )
    skipped = rewritten.skipped_hooks
    if run_hooks:
        announce_startup_files(repository, context.environ, partial(context.emit, "warning"))
        push = BranchPush(
            target=snapshot.target, branch=name, old=branch.remote_commit, new=rewritten.commit
        )
        skipped += context.run_async(
            run_push_hook(environments.base_env, push, directory, environments)
        )
    update_and_push_branch(repository, branch, rewritten.commit, context.environ)
    return replace(
        planned,
        branch=name,
        commit=rewritten.commit,
        skipped_hooks=skipped,
        before=branch.commit,
        text=text,
        in_pull_requests=in_pull_requests,
    )


def _take_snapshot_for_candidate(context: Context, candidate: str, onto: str) -> Snapshot:
    """Return the queue that has `candidate`. Raise `invalid` if `onto` names another target."""
    task = get_task_id(context.space.refresh_view(), candidate)
    snapshot = _refresh_with_ci_steps(context, onto or find_task_target(context.space, task))
    require_published_settings(context.repository, snapshot.target, "nothing was pushed")
    queued = snapshot.queue.tasks[task]
    if queued.is_for_other_target:
        raise WaggleError(
            "invalid",
            f"nothing was pushed, because the change {shorten_id(candidate)} is meant for the "
            f"branch {queued.onto}, not for {snapshot.target.name}",
            f"Run the command again with{format_onto_option(queued.onto)}.",
        )
    return snapshot


def _test_and_plan_single_landing(
    context: Context, snapshot: Snapshot, candidate: str
) -> tuple[Landed, dict[str, tuple[Doubt, ...]]]:
    """Test landing only `candidate` and its dependencies, and return its report and its doubts."""
    if candidate in snapshot.branch.landed:
        return _build_empty_report(snapshot), {}
    plan = landing_plan.plan_and_test_candidate_landing(
        context.space,
        context.repository,
        snapshot,
        candidate,
        load_or_create_work_settings(context.checkout, context.space, snapshot.target.selector),
        partial(run_and_record_tests, context),
    )
    report = replace(
        _build_branch_report(context, snapshot),
        commit=plan.tip,
        results=plan.candidates,
        warned=list_warned_changes(context.space, plan.kept_both, plan.doubts),
        taken_back=(),
        reverted=(),
        already_failing=plan.already_failing,
        skipped_tests=plan.skipped_tests,
        awaiting_review=landing_plan.count_awaiting_review(snapshot, plan.candidates),
    )
    return report, dict(plan.doubts)
