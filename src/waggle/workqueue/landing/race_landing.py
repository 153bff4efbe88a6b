"""Decides whether a race's winner may land on the user's current branch, and has it tested."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.agents.races.outdated_candidates import require_current_text
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.text import end_sentence, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_lists import is_forge_task
from waggle.core.state.tasks import Task
from waggle.core.votes.doubts import describe_doubt
from waggle.core.votes.stored_reasons import describe_failing_tests
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites.baselines import load_current_baseline
from waggle.testrunner.suites.clean_runs import find_clean_runner
from waggle.testrunner.suites.suite_run import explain_invalid_run, find_known_failures
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.testrunner.suites.suspect_runs import SuspectRuns, make_intermittent_doubt
from waggle.workqueue.integration.model import BranchPrefix
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.task_targets import find_task_target, map_tasks_to_landings
from waggle.workqueue.integration.unpublished_edits import require_published_settings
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
) -> tuple[Target, landing_plan.LandingPlan, WorkSettings]:
    """Return the current branch, the tested commit to move it to, and the settings for that.

    The slow tests always run. The others run again if the branch has moved since the race began.
    """
    require_current_text(space, task.id, candidate_id, "nothing landed")
    if is_forge_task(space.refresh_view(), task.id):
        raise WaggleError(
            "not_allowed",
            "this task comes from an issue, so its change can land only through a pull request",
            f"To open the pull request, run `waggle approve {shorten_id(candidate_id)}`, and then "
            "`waggle forge sync`.",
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
                "the winning change did not pass the tests that run before it lands. "
                f"{describe_failing_tests(failing)} Your branch was not changed",
                "To copy the change into your working tree anyway, run `waggle apply "
                f"{shorten_id(candidate_id)}`. To have waggle ignore a test that already failed "
                "before the change, add it to `known_failures` in .waggle.toml and commit that "
                "file.",
            )
        return check

    plan = landing_plan.merge_race_candidate(
        space,
        repository,
        candidate_id,
        race_base=task.body.base,
        head=before,
        settings=work_settings,
        run_tests=run_tests_strictly,
    )
    if plan.tip != before:
        _require_first_landing(space, task.id, candidate_id, name)
    return target, plan, work_settings


def require_committed_settings(repository: Repository) -> None:
    """Raise `invalid` before agents are paid for a race whose winner could not land."""
    if Git(repository.git_dir).read_symbolic_ref("HEAD"):
        require_published_settings(repository, _find_current_branch(repository), "no agent started")


def _find_current_branch(repository: Repository) -> Target:
    ref = Git(repository.git_dir).read_symbolic_ref("HEAD")
    if not ref:
        raise WaggleError(
            "environment",
            "no branch is checked out (HEAD is detached), so there is no branch to land on",
            "Check out a branch, or copy the candidate into your working tree with `waggle apply`.",
        )
    name = ref.removeprefix("refs/heads/")
    return Target(name=name, remote=None, ref=ref, commit=resolve_head_commit(repository))


def _require_first_landing(space: LocalSpace, task: str, candidate: str, branch: str) -> None:
    """Raise `failed` if `task` is meant for another target than `branch`, or has landed before."""
    onto = find_task_target(space, task)
    if onto and onto != branch:
        reason = f"the task is meant for the branch {onto}, but {branch} is checked out"
    elif landed_on := map_tasks_to_landings(space).get(task):
        reason = f"a change for this task has already landed on {min(landed_on)}"
    else:
        return
    next_step = (
        "To copy the winning change into your working tree anyway, run `waggle apply "
        f"{shorten_id(candidate)}`."
    )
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
    problem = ""
    if cause := after.setup_error or explain_invalid_run(before, after):
        problem = end_sentence(f"The run failed because {cause}")
    excuses = runner.settings.excuses
    unexcused = after.failing - find_known_failures(before, excuses)
    if failing := [name for name in unexcused if not excuses.is_expected(name)]:
        problem = describe_failing_tests(failing)
    if not problem and (
        suspects := await SuspectRuns(clean, tip, after).list_suspects(after.flaky, base)
    ):
        problem = describe_doubt(make_intermittent_doubt(runner.space, suspects))
    if problem:
        raise WaggleError(
            "failed",
            "the winning change did not pass the tests in a fresh checkout. waggle ran them "
            "there, after a fresh setup, because the race's tests had used code in your working "
            f"tree that git ignores, such as generated code. {problem} Your branch was not changed",
            "To copy the change into your working tree, run `waggle apply`. You can then "
            "regenerate the ignored code there, and run the tests again.",
        )
