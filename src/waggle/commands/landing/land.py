"""The `next` and `land` commands, which show the integration branch and land it."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec.structs import replace

from waggle.commands import sandbox_options
from waggle.commands.context import Context
from waggle.commands.landing.background_sync import sync_remotes
from waggle.commands.landing.output import BranchShape, describe_branch, format_branch
from waggle.commands.landing.pull_request_text import build_pull_request_text, summarize_tests
from waggle.commands.landing.suites import open_tests
from waggle.commands.operation import arg, operation, opt
from waggle.commands.results.check import detect_test_commands
from waggle.commands.shared_files.candidate_edits import apply_shared_edits
from waggle.errors import WaggleError
from waggle.git.locate import Repository
from waggle.git.subprocess_git import Git
from waggle.merge.tree_merge import MemoryTree, MergeCache, MergeConflict, NewCommit, write_commits
from waggle.ranking.verdicts import format_verdict
from waggle.space import Draft
from waggle.state.branch import TreeCheck
from waggle.state.branch import list_tree_test_results as tree_checks
from waggle.state.tasks import Task
from waggle.testrunner.environments import EnvironmentCache
from waggle.testrunner.verdict import format_failing
from waggle.utils.model import Model
from waggle.utils.text import format_count, format_truncated_list, sanitize_line, shorten_id
from waggle.view.trust import get_trusted_replicas
from waggle.workqueue import policy, status_cache, target
from waggle.workqueue.blame import find_shortfall
from waggle.workqueue.branch import build_candidate_commit
from waggle.workqueue.git_policy import requires_signature
from waggle.workqueue.landing import apply_git_policy, land_commits
from waggle.workqueue.loader import compute_tests_digest, load_queue_state
from waggle.workqueue.model import QueuedCandidate, QueueState
from waggle.workqueue.pull_request_branch import check_branch_name, find_own_branch, update_branch
from waggle.workqueue.snapshot import Snapshot, take_snapshot
from waggle.workqueue.target import Target, WorkSettings
from waggle.worktree import commits

_FIND_CULPRIT_HINT = "`waggle work` finds the candidate at fault; `waggle reject ID` removes one."


def load_work_settings(context: Context) -> WorkSettings:
    """Return the settings of the last local worker, or derive and save the project's defaults."""
    store_dir = context.repository.store_dir
    work_settings = target.load_settings(store_dir)
    if work_settings is None:
        onto = target.resolve_target(context.repository, "", context.environ)
        work_policy = policy.read_policy(context.repository, onto.commit).policy
        tests = tuple(
            map(context.make_command_portable, work_policy.tests)
        ) or detect_test_commands(context, setup=work_policy.setup)
        work_settings = WorkSettings(tests=tests, setup=work_policy.setup)
        target.save_settings(store_dir, work_settings)
    return work_settings


def refresh_queue_snapshot(context: Context, onto: str = "") -> Snapshot:
    """Rebuild `waggle/next` from the local log and return the snapshot."""
    work_settings = load_work_settings(context)
    layer = MergeCache(context.repository)
    snapshot = take_snapshot(
        context.space, layer, onto or work_settings.onto, work_settings.tests, context.environ
    )
    # The target may require more tests now than when the workers were started.
    work_policy = policy.read_policy(context.repository, snapshot.target.commit).policy
    required_tests = tuple(map(context.make_command_portable, work_policy.tests))
    if not {*required_tests} <= {*work_settings.tests}:
        tests = tuple(dict.fromkeys([*required_tests, *work_settings.tests]))
        work_settings = replace(
            work_settings, tests=tests, setup=work_settings.setup or work_policy.setup
        )
        target.save_settings(context.repository.store_dir, work_settings)
        snapshot = take_snapshot(
            context.space, layer, onto or work_settings.onto, tests, context.environ
        )
    return snapshot


@operation("next", example="waggle next", show=format_branch)
def next_(
    context: Context,
    onto: Annotated[
        str | None,
        arg("[BRANCH]", "the target branch; default: the one `work` used, or the remote's"),
    ] = None,
) -> BranchShape:
    """Show what would land, what conflicts and what waits.

    The integration branch `waggle/next` is the target branch plus one commit for each accepted
    candidate.
    """
    return describe_branch(context.space, refresh_queue_snapshot(context, onto or ""))


# --- landing -------------------------------------------------------------------------------------


class Landed(Model, frozen=True, kw_only=True):
    """The outcome of landing: which branch moved, and to which commit."""

    branch: str
    commit: str
    before: str | None
    """The branch's previous commit, or None for a new branch."""
    results: list[str]
    text: str
    """Suggested text for a pull request."""
    pushed: bool
    """Whether it was pushed to a remote, rather than only updated locally."""
    taken_back: tuple[str, ...] = ()
    """Landed candidates that were later rejected and are now reverted."""
    signed: bool = False
    """Whether the commits were signed, as `commit.gpgsign` requires."""
    tested: bool = True
    """False if the project has no test command."""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on `commit` and are excused because the target failed them too."""
    awaiting_review: int = 0
    """The number of candidates that did not land because they await review."""


def _format_landed(result: Landed) -> Iterator[str]:
    changes = format_count(len(result.results), "candidate")
    if result.taken_back:
        changes += (
            f", {format_truncated_list(list(map(shorten_id, result.taken_back)), 3)} reverted"
        )
    if result.signed:
        changes += ", signed"
    if result.text:
        action = "pushed" if result.pushed else "created locally"
        if result.before is not None:
            action = "is up to date" if result.before == result.commit else "updated"
        yield f"Branch {result.branch} {action} at {result.commit[:12]}: {changes}."
    elif result.before == result.commit:
        yield f"Nothing to land: {result.branch} is up to date, so nothing was pushed."
    else:
        before = (result.before or "")[:12]
        yield f"{result.branch} moved from {before} to {result.commit[:12]}: {changes}."
        yield summarize_tests(result.already_failing, tested=result.tested)
        if result.pushed:
            yield "Run `git pull` to update your checkout."
    if result.awaiting_review:
        waiting = format_count(result.awaiting_review, "candidate")
        yield f"Still waiting for review: {waiting}. See `waggle status`."
    if result.text:
        yield from ("Text for its pull request:", "", *result.text.splitlines())


@operation(
    "land",
    example="waggle land",
    show=_format_landed,
    progress_style="progress",
    race_refusal="only a person can decide what lands",
)
def land(
    context: Context,
    what: Annotated[
        str | None, arg("[BRANCH|RESULT]", "the branch to update; with --as, the candidate to push")
    ] = None,
    *,
    as_: Annotated[
        str | None, opt("push to a branch of this name, for a pull request", "NAME")
    ] = None,
    no_verify: Annotated[bool, opt("skip your commit hooks")] = False,
) -> Landed:
    """Update your branch to the tested waggle/next.

    The branch moves to exactly what was tested, or not at all. The commits go through your commit
    hooks, and are signed and signed off if git is configured for that. With `--as NAME`, one
    candidate or all of them are pushed to a new branch, and the text for a pull request is printed.
    """
    if as_ is not None:
        check_branch_name(context.repository, as_)
    sync_remotes(context, {})  # a candidate that was rejected on another device must not land
    if as_ is not None:
        return _push_branch(context, as_, what, run_hooks=not no_verify)
    snapshot = _get_tested_snapshot(context, what or "")
    if not snapshot.branch.commits:
        return _build_empty_report(snapshot)
    commit = _move_target(
        context, snapshot.target, snapshot.tip, load_work_settings(context), run_hooks=not no_verify
    )
    status_cache.mark_branch_landed(context.repository.store_dir, commit)
    for candidate in snapshot.branch.candidates:
        apply_shared_edits(context, candidate)
    return replace(_build_branch_report(context, snapshot), commit=commit)


def _build_branch_report(context: Context, snapshot: Snapshot) -> Landed:
    """Describe landing the whole branch in `snapshot` with its own commit ids."""
    return replace(
        _build_empty_report(snapshot),
        commit=snapshot.tip,
        results=list(snapshot.branch.candidates),
        taken_back=snapshot.branch.reverted,
        signed=requires_signature(context.repository, context.environ),
        tested=bool(load_work_settings(context).tests),
    )


def _build_empty_report(snapshot: Snapshot) -> Landed:
    return Landed(
        branch=snapshot.target.name,
        commit=snapshot.target.commit,
        before=snapshot.target.commit,
        results=[],
        text="",
        pushed=snapshot.target.remote is not None,
        already_failing=snapshot.already_failing,
        awaiting_review=_count_awaiting_review(snapshot),
    )


def _count_awaiting_review(snapshot: Snapshot, included: Sequence[str] = ()) -> int:
    """Count the open tasks with a candidate in review, apart from those of `included`."""
    work = snapshot.queue
    tasks = {candidate.task for candidate in work.candidates.values() if candidate.awaits_review}
    tasks -= {
        *snapshot.branch.candidate_by_task,
        *(work.candidates[candidate].task for candidate in included),
    }
    return sum(task in work.tasks and not work.tasks[task].dropped for task in tasks)


def _get_tested_snapshot(context: Context, onto: str) -> Snapshot:
    """Return a snapshot whose branch may land, testing it first if necessary."""
    snapshot = refresh_queue_snapshot(context, onto)
    _check_landable(snapshot)
    if not snapshot.branch.commits or snapshot.is_tested or not load_work_settings(context).tests:
        return snapshot
    _run_tests(
        context,
        load_work_settings(context),
        snapshot.target.commit,
        snapshot.tip,
        snapshot.branch.candidates,
    )
    # A passing run is not enough: the fold also compares the number of tests.
    sync_remotes(context, {})
    fresh = refresh_queue_snapshot(context, onto)
    _check_landable(fresh)
    if fresh.is_tested:
        return fresh
    if fresh.tip != snapshot.tip:
        raise WaggleError(
            "busy",
            f"nothing landed: {fresh.target.name} or the queue changed while the tests ran",
            "Run the command again to test the current branch.",
        )
    raise WaggleError(
        "failed",
        "nothing landed: the branch runs fewer tests than expected from the target and its "
        "candidates",
        _FIND_CULPRIT_HINT,
    )


def _check_landable(snapshot: Snapshot) -> None:
    if snapshot.branch.blocked_reason:
        raise WaggleError(
            "failed",
            f"nothing landed: {snapshot.branch.blocked_reason}",
            "Revert it manually with `git revert`, or approve the candidate again.",
        )
    for candidate in snapshot.branch.candidates:
        _check_accepted(snapshot.queue.candidates[candidate])


def _check_accepted(candidate: QueuedCandidate) -> None:
    """Raise `failed` if the verdict is against `candidate` and the operator has not approved it."""
    if candidate.approved or candidate.verdict is None or candidate.verdict.is_accepted:
        return
    name, verdict = shorten_id(candidate.id), sanitize_line(format_verdict(candidate.verdict), 300)
    raise WaggleError(
        "failed",
        f"nothing landed: candidate {name} is not accepted ({verdict})",
        f"Read `waggle diff {name}`, run `waggle approve {name}` or"
        f" `waggle reject {name} --reason TEXT`, then `waggle land`.",
    )


def _run_tests(
    context: Context, work_settings: WorkSettings, base: str, tip: str, candidates: Sequence[str]
) -> None:
    """Test `tip` against `base` and record the outcome. Raise `failed` if the tests fail."""

    async def test_tip() -> TreeCheck:
        tests = await open_tests(context, work_settings, base, "land")
        return await tests.run_on_branch(base, tip)

    context.emit("testing", f"{format_count(len(candidates), 'candidate')} on the branch")
    check = context.run_async(test_tip())
    context.space.append(Draft(body=check), context.agent)
    if check.exit:
        raise WaggleError(
            "failed",
            f"nothing landed: {format_failing(check.failing)} on the branch",
            _FIND_CULPRIT_HINT,
        )


def _open_hook_environments(
    context: Context, work_settings: WorkSettings
) -> tuple[EnvironmentCache, str]:
    """Return the environments for commit hooks, and the directory in which these run."""
    directory = os.path.join(context.worktrees_dir, context.space.replica[:12], "land")
    environments = EnvironmentCache(
        sandbox_options.build_test_environment(context, sandbox_options.SandboxOptions()),
        work_settings.setup,
        directory,
        context.space.get_run_path("land"),
        lambda message: context.emit("testing", message),
    )
    return environments, directory


def _move_target(
    context: Context, onto: Target, tip: str, work_settings: WorkSettings, *, run_hooks: bool = True
) -> str:
    environments, directory = _open_hook_environments(context, work_settings)
    return context.run_async(
        land_commits(
            environments.base_env,
            onto,
            tip,
            context.environ,
            directory,
            environments=environments,
            run_hooks=run_hooks,
        )
    )


def land_race_candidate(context: Context, task: Task, candidate_id: str) -> Landed:
    """Land a race's candidate on the user's current branch, retesting it if that has moved."""
    repository = context.repository
    ref = Git(repository.git_dir).run_text(
        "symbolic-ref", "--quiet", "HEAD", ok_statuses=(0, 1, 128)
    )
    if not ref:
        raise WaggleError(
            "environment",
            "nothing landed: HEAD is not on a branch",
            "Check out a branch, or copy the candidate into your working tree with `waggle apply`.",
        )
    work_settings = WorkSettings(tests=task.body.tests, setup=task.body.setup)
    before, work = (
        commits.resolve_head_commit(repository),
        load_queue_state(context.space, work_settings.tests),
    )
    tip = _merge_candidates_onto(work, repository, before, [candidate_id])
    _check_accepted(work.candidates[candidate_id])
    if before != task.body.base and work_settings.tests:
        _run_tests(context, work_settings, before, tip, [candidate_id])
    name = ref.removeprefix("refs/heads/")
    commit = _move_target(
        context, Target(name=name, remote=None, ref=ref, commit=before), tip, work_settings
    )
    apply_shared_edits(context, candidate_id)
    return Landed(
        branch=name, commit=commit, before=before, results=[candidate_id], text="", pushed=False
    )


# --- landing on a separate branch ----------------------------------------------------------------


def _push_branch(context: Context, name: str, candidate: str | None, *, run_hooks: bool) -> Landed:
    """Push `candidate` and its dependencies, or else all candidates, to the branch `name`."""
    repository = context.repository
    if candidate is None:
        snapshot = _get_tested_snapshot(context, "")
        planned = _build_branch_report(context, snapshot)
    else:
        snapshot = refresh_queue_snapshot(context)
        planned = _prepare_single_candidate(context, snapshot, context.resolve_candidate(candidate))
    if planned.commit == snapshot.target.commit:
        return replace(_build_empty_report(snapshot), pushed=False)
    branch = find_own_branch(repository, snapshot.target, name, planned.commit, context.environ)
    environments, directory = _open_hook_environments(context, load_work_settings(context))
    commit = context.run_async(
        apply_git_policy(
            environments.base_env,
            snapshot.target.commit,
            planned.commit,
            context.environ,
            directory,
            environments=environments,
            run_hooks=run_hooks,
            previous_tip=branch.commit,
        )
    )
    summary = summarize_tests(planned.already_failing, tested=planned.tested)
    text = build_pull_request_text(
        context, snapshot.queue, planned.results, planned.taken_back, summary
    )
    update_branch(repository, branch, commit, context.environ)
    return replace(planned, branch=name, commit=commit, before=branch.commit, text=text)


def _prepare_single_candidate(context: Context, snapshot: Snapshot, candidate: str) -> Landed:
    """Merge `candidate` and its dependencies onto the target, and test that tree if necessary."""
    if candidate in snapshot.branch.landed:
        return _build_empty_report(snapshot)
    repository, base, work_settings = (
        context.repository,
        snapshot.target.commit,
        load_work_settings(context),
    )
    candidates = [*_list_unlanded_dependencies(snapshot.with_review(), candidate), candidate]
    tip = _merge_candidates_onto(snapshot.queue, repository, base, candidates)
    tree = commits.get_tree_id(repository, tip)
    if work_settings.tests and tree not in snapshot.queue.passing:
        _run_tests(context, work_settings, base, tip, candidates)
    work = load_queue_state(context.space, work_settings.tests)
    if shortfall := find_shortfall(work, snapshot.trees[0], tree, candidates):
        raise WaggleError(
            "failed",
            f"nothing was pushed: {shortfall} with {shorten_id(candidate)} on "
            f"{snapshot.target.name}",
            "A test may shadow another of the same name. Run `waggle work` to have an agent "
            "rebase it.",
        )
    db = context.space.refresh_view()
    checks = tree_checks(
        db,
        compute_tests_digest(work_settings.tests),
        get_trusted_replicas(db, context.space.replica),
    )
    passed = [check for check in checks if check.tree == tree and not check.exit]
    return replace(
        _build_branch_report(context, snapshot),
        commit=tip,
        results=candidates,
        taken_back=(),
        already_failing=tuple(dict.fromkeys(name for check in passed for name in check.failing)),
        awaiting_review=_count_awaiting_review(snapshot, candidates),
    )


def _list_unlanded_dependencies(snapshot: Snapshot, candidate_id: str) -> list[str]:
    """Return the candidates that a candidate depends on and the target lacks, in branch order."""
    work, branch = snapshot.queue, snapshot.branch
    required, pending = (
        set[str](),
        [work.candidates[candidate_id].task] if candidate_id in work.candidates else [],
    )
    while pending:
        task = work.tasks.get(pending.pop())
        for item in task.depends if task else ():
            if item not in required:
                required.add(item)
                pending.append(item)
    return [item for item in branch.candidates if work.candidates[item].task in required]


def _merge_candidates_onto(
    work: QueueState, repository: Repository, onto: str, candidates: Sequence[str]
) -> str:
    """Merge `candidates` onto a commit and return the new tip."""
    tree = MergeCache(repository).open_tree(onto)
    new_commits: list[NewCommit] = []
    for candidate_id in candidates:
        new_commit = _build_merge_commit(work, candidate_id, tree)
        if new_commit is not None:
            new_commits.append(new_commit)
    written = write_commits(repository, onto, new_commits)
    return written[-1].commit if written else onto


def _build_merge_commit(work: QueueState, candidate_id: str, tree: MemoryTree) -> NewCommit | None:
    candidate = work.candidates.get(candidate_id)
    if candidate is None:
        raise WaggleError(
            "not_found",
            f"{shorten_id(candidate_id)} is not a commit, or comes from a device that you do not "
            "trust",
            "Inspect it with `waggle show`. To accept a device's candidates, run `waggle members "
            "trust`.",
        )
    changes = tree.merge(candidate.base, candidate.commit)
    if isinstance(changes, MergeConflict):
        raise WaggleError(
            "failed",
            f"{shorten_id(candidate_id)} now conflicts with the target: "
            f"{format_truncated_list(changes.paths, 5)}",
            "Nothing was changed. Run `waggle work` to have an agent rebase it.",
        )
    return (
        build_candidate_commit(work.tasks[candidate.task], candidate, changes) if changes else None
    )
