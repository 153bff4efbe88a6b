"""Decides whether a race's winner may land on the user's current branch, and has it tested."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.agents.races.outdated_candidates import require_current_text
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_lists import is_forge_task
from waggle.core.state.tasks import Task
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites.baselines import load_current_baseline
from waggle.testrunner.suites.clean_runs import find_clean_runner
from waggle.testrunner.suites.suite_run import explain_invalid_run, find_known_failures
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.testrunner.verdicts.verdict import format_failing
from waggle.workqueue.integration.model import BranchPrefix
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.task_targets import find_task_target, map_tasks_to_landings
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.landing import landing_plan
from waggle.workqueue.records.branch import TreeCheck


def plan_race_landing(
    space: LocalSpace,
    repository: Repository,
    task: Task,
    candidate_id: str,
    work_settings: WorkSettings,
    excuses: Excuses,
    run_tests: landing_plan.RunTests,
) -> tuple[Target, str, WorkSettings]:
    """Return the current branch, the tested commit to move it to, and the settings for that.

    The slow tests always run. The others run again if the branch has moved since the race began.
    """
    require_current_text(space, task.id, candidate_id, "nothing landed")
    if is_forge_task(space.refresh_view(), task.id):
        raise WaggleError(
            "not_allowed",
            "nothing landed: a task from an issue lands only through its pull request",
            f"Run `waggle approve {shorten_id(candidate_id)}`, then `waggle forge sync`.",
        )
    target = _find_current_branch(repository)
    name = target.name
    before = target.commit
    work_settings = replace(work_settings, onto=name)
    if before == task.body.base:
        work_settings = replace(work_settings, tests=work_settings.slow_tests)

    def run_tests_strictly(settings: WorkSettings, prefix: BranchPrefix) -> TreeCheck:
        check = run_tests(settings, prefix)
        # A race excuses no failure by itself, because fixing it may be the task.
        failing = [name for name in check.failing if not excuses.is_listed(name)]
        if failing and settings.slow_tests:
            raise WaggleError(
                "failed",
                f"{format_failing(failing)} with the winner",
                f"`waggle apply {shorten_id(candidate_id)}` copies it into your working tree. To "
                "excuse a test that failed before, commit it to `known_failures` in .waggle.toml.",
            )
        return check

    tip = landing_plan.merge_race_candidate(
        space,
        repository,
        candidate_id,
        race_base=task.body.base,
        head=before,
        settings=work_settings,
        run_tests=run_tests_strictly,
    )
    if tip != before:
        _require_first_landing(space, task.id, candidate_id, name)
    return target, tip, work_settings


def _find_current_branch(repository: Repository) -> Target:
    ref = Git(repository.git_dir).read_symbolic_ref("HEAD")
    if not ref:
        raise WaggleError(
            "environment",
            "nothing landed: HEAD is not on a branch",
            "Check out a branch, or copy the candidate into your working tree with `waggle apply`.",
        )
    name = ref.removeprefix("refs/heads/")
    return Target(name=name, remote=None, ref=ref, commit=resolve_head_commit(repository))


def _require_first_landing(space: LocalSpace, task: str, candidate: str, branch: str) -> None:
    """Raise `failed` if `task` is meant for another target than `branch`, or has landed before."""
    onto = find_task_target(space, task)
    if onto and onto != branch:
        reason = f"the task is for {onto}, but {branch} is checked out"
    elif landed_on := map_tasks_to_landings(space).get(task):
        reason = f"the log already records a landing of this task on {min(landed_on)}"
    else:
        return
    next_step = f"`waggle apply {shorten_id(candidate)}` copies it into your working tree."
    raise WaggleError("failed", reason, next_step)


async def require_winner_to_pass_clean(
    runner: SuiteRunner, task: Task, base: str, tip: str
) -> None:
    """Raise `failed` if `tip`, which won the race `task`, needs the user's ignored code to pass."""
    stored = load_current_baseline(runner.space, task.id, runner.env_key)
    if stored.keys() >= {*runner.commands}:
        runner.adopt_baseline(base, stored)
    clean = await find_clean_runner(runner, base, tip)
    if clean is None:
        return
    before = (await clean.test_commit(base, "base")).suite
    after = (await clean.test_commit(tip, "branch")).suite
    problem = after.setup_error or explain_invalid_run(before, after)
    excuses = runner.settings.excuses
    unexcused = after.failing - find_known_failures(before, excuses)
    if failing := [name for name in unexcused if not excuses.is_expected(name)]:
        problem = format_failing(failing)
    if problem:
        raise WaggleError(
            "failed",
            f"with the winner and a fresh setup instead of your ignored code, {problem}",
            "`waggle apply` copies it into your working tree, where you can regenerate that code.",
        )
