"""Try the steps of CI on the unchanged code, and remember which of them can run on this device.

This applies only if neither `.waggle.toml` nor an option names the tests.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Collection, Mapping, Sequence
from hashlib import blake2b

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.text import format_count, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.isolation.sandbox.backend import is_enforced
from waggle.isolation.worktree import commits
from waggle.testrunner.changes.commit_files import CommitFiles
from waggle.testrunner.changes.commit_project import CommitProject
from waggle.testrunner.discovery.ci_coverage import CheckSettings
from waggle.testrunner.discovery.ci_plan import CiCommand, PlannedStep, plan_ci_steps
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.environment_errors import UnexplainedFailure
from waggle.testrunner.runs.runner import TestEnvironment, TestPlan, TestRun
from waggle.testrunner.runs.settings import TestSettings
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError
from waggle.testrunner.suites import baselines
from waggle.workqueue.integration.loader import compute_tests_digest
from waggle.workqueue.records.branch import list_tree_test_results
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.ci_outcome import (
    CiStepOutcome,
    add_ci_commands,
    list_ci_commands,
    list_missing_steps,
)
from waggle.workqueue.settings.detection import announce_test_command, list_service_keys
from waggle.workqueue.settings.policy import POLICY_FILE, WorkPolicy

REMEMBERED_MAX = 256
"""How many outcomes of commands a device keeps, the latest ones."""
STEPS_SHOWN = 6
LOGS = "ci-steps"
_NOT_TRIED = "this device has not tried it yet"


class _Attempt(Struct, frozen=True, kw_only=True):
    """The last outcome of one command."""

    tree: str
    problem: str = ""
    depends_on_code: bool = True
    """Whether it is tried again on other code. One that cannot run here at all is not."""


class CiTrial(Struct, frozen=True, kw_only=True):
    """Finds out which steps of CI can be added to the detected tests."""

    checkout: Checkout
    space: LocalSpace
    test_env: TestEnvironment
    settings: TestSettings
    """Its commands are the detected ones."""
    project: WorkPolicy
    directory: str
    """Where the setup and the checkouts go. The tests that use it too share that setup."""
    may_install: bool = True
    """Whether locked dependencies are installed if a tool is missing, as the queue does."""
    is_forced: bool = False
    """Whether earlier outcomes are ignored."""

    async def try_steps(self, commit: str) -> tuple[CiStepOutcome, ...]:
        """Return the outcome of each step of CI in `commit`, running only what is not known."""
        steps, keys, known = self._load(commit)
        if any(command.text not in known for command in keys):
            # A command may need what an earlier one builds, so the passing ones run with it.
            due = [item for item in keys if item.text not in known or not known[item.text].problem]
            try:
                attempts = await self._run(commit, due)
            except WaggleError as error:
                if error.code == "interrupted":
                    raise
                # The run of the tests reports such an error in full, and the machine may recover.
                problem = f"waggle could not try it: {error.message.splitlines()[0]}"
                untried = _Attempt(tree="", problem=problem, depends_on_code=False)
                known |= {command.text: untried for command in due}
            else:
                memory = self._remember({keys[command]: attempts[command.text] for command in due})
                known |= {command.text: memory[keys[command]] for command in due}
        return _build_outcomes(steps, known, self.settings)

    def _load(
        self, commit: str
    ) -> tuple[list[PlannedStep], dict[CiCommand, str], dict[str, _Attempt]]:
        """Return the steps, the key of each of their commands, and the outcomes that still hold."""
        sandbox = self.test_env.sandbox
        project = _open_project(self.checkout, commit)
        is_confined = is_enforced(sandbox)
        steps = _plan(project, self.project, self.settings, is_confined=is_confined)
        commands = [item for step in steps for item in (*step.commands, *step.linters)]
        shared = (
            project.describe_inputs(),
            (sandbox.name, is_confined, *sandbox.env_key),
            (sandbox.policy.readable, sandbox.policy.writable, sorted(self.project.services)),
            (self.settings.setup, self.settings.timeout_s, self.may_install),
        )
        keys = {
            command: _hash((command.text, shared, self._find_programs(command)))
            for command in commands
        }
        remembered = {} if self.is_forced or not keys else self._read_memory()
        attempts = {item.text: remembered[key] for item, key in keys.items() if key in remembered}
        return steps, keys, self._select_current(steps, attempts, commit)

    def _find_programs(self, command: CiCommand) -> list[str]:
        """Return the programs of `command` that are installed, so that a change of them shows."""
        root, path = self.checkout.repository.work_tree or "", self.checkout.environ.get("PATH")
        return [
            name
            for name in command.programs
            if shutil.which(os.path.join(root, name) if "/" in name else name, path=path)
        ]

    def _select_current(
        self, steps: Sequence[PlannedStep], attempts: Mapping[str, _Attempt], commit: str
    ) -> dict[str, _Attempt]:
        """Return the `attempts` that also hold for `commit`.

        A command that fails there would fail every change, so a pass on other code is not enough.
        The queue has usually run it on that tree before the tree landed.
        """
        if not attempts:
            return {}
        tree = commits.get_tree_id(self.space.repository, commit)
        tests = add_ci_commands(self.settings, _build_outcomes(steps, attempts, self.settings))
        digest = compute_tests_digest(list(dict.fromkeys((*tests.commands, *tests.slow_commands))))
        results = list_tree_test_results(self.space.read_snapshot(), digest, [tree])
        own = [result for result in results if result.replica == self.space.replica]
        current = {}
        for command, attempt in attempts.items():
            if attempt.problem:
                is_current = attempt.tree == tree or not attempt.depends_on_code
            elif own:
                is_current = not own[0].exit and f"`{command}`" not in own[0].failing
            else:
                is_current = attempt.tree == tree
            if is_current:
                current[command] = attempt
        return current

    def _read_memory(self) -> dict[str, _Attempt]:
        return local_files.CI_TRIALS.load(self.space.store_dir, dict[str, _Attempt]) or {}

    def _remember(self, attempts: Mapping[str, _Attempt]) -> dict[str, _Attempt]:
        """Store `attempts` by their keys, and return all that this device knows."""
        memory = self._read_memory()
        for key, attempt in attempts.items():
            earlier = memory.pop(key, attempt)
            # What has passed once can run here, so other code may make it pass again.
            depends_on_code = attempt.depends_on_code or earlier.depends_on_code
            memory[key] = replace(attempt, depends_on_code=depends_on_code)
        latest = dict(list(memory.items())[-REMEMBERED_MAX:])
        local_files.CI_TRIALS.save(self.space.store_dir, latest)
        return memory

    async def _run(self, commit: str, due: Sequence[CiCommand]) -> dict[str, _Attempt]:
        """Run the `due` commands on `commit`. Raise `SetupError`."""
        texts = tuple(dict.fromkeys(command.text for command in due))
        self.checkout.report(
            "testing",
            f"Trying {format_count(len(texts), 'command')} of your CI on the unchanged code, to "
            "find out which of them can check the agents' changes...",
        )
        environments = EnvironmentCache(
            self.test_env,
            self.settings.setup,
            self.directory,
            self.space.get_run_path(LOGS),
            lambda message: self.checkout.report("set_up", message),
        )
        environments.trust_commit(commit)
        test_runs = await self._run_in(environments, commit, texts)
        lacks_tool = any(map(self._find_blocker, test_runs))
        if lacks_tool and self.may_install and environments.force_locked_installs(commit):
            try:
                test_runs = await self._run_in(environments, commit, texts)
            except SetupError as error:  # the other steps need no install
                self.checkout.warn(f"Some steps of your CI lack a tool, and {error.summary}.")
        linters = {command.text for command in due if command.is_linter}
        return {run.command: self._judge(run, commit, linters) for run in test_runs}

    async def _run_in(
        self, environments: EnvironmentCache, commit: str, commands: tuple[str, ...]
    ) -> list[TestRun]:
        env = await environments.prepare(commit)
        closed = replace(env.sandbox.policy, variables=(), ports=())
        env = replace(env, sandbox=env.sandbox.with_policy(closed))
        plan = TestPlan(
            base=commit, commit=commit, tests=commands, timeout_s=self.settings.timeout_s
        )
        os.makedirs(self.space.get_run_path(LOGS), exist_ok=True)
        logs = tempfile.mkdtemp(prefix="try-", dir=self.space.get_run_path(LOGS))
        directory = os.path.join(self.directory, f"test-{os.path.basename(logs)}")
        prefix = os.path.join(logs, "run")
        return [
            await runner.excuse_canary_failure(env, plan, directory, prefix, test_run)
            for test_run in await baselines.run_baseline(env, plan, directory, prefix)
        ]

    def _find_blocker(self, test_run: TestRun) -> str:
        """Return what kept the command of `test_run` from running here, if that is known."""
        blocker = runner.find_run_blocker(self.test_env, test_run)
        if blocker and blocker.is_fatal and not isinstance(blocker, UnexplainedFailure):
            return blocker.message
        return ""

    def _judge(self, test_run: TestRun, commit: str, linters: set[str]) -> _Attempt:
        tree = commits.get_tree_id(self.space.repository, commit)
        blocker = self._find_blocker(test_run)
        if not (test_run.ended.exit or blocker):
            return _Attempt(tree=tree)
        outcome = "timed out" if test_run.ended.timed_out else "failed"
        command = sanitize_line(test_run.command, 60)
        problem = (
            f"`{command}` {outcome} on the unchanged commit {shorten_id(commit)}, without a "
            f"network or secrets; its output is in {test_run.log}"
        )
        has_found_fault = test_run.command in linters and not (blocker or test_run.ended.timed_out)
        return _Attempt(tree=tree, problem=problem, depends_on_code=has_found_fault)


def _hash(value: object) -> str:
    return blake2b(ascii(value).encode(), digest_size=16).hexdigest()


def _open_project(checkout: Checkout, commit: str) -> CommitProject:
    repository = checkout.repository
    root = repository.work_tree or os.devnull
    return CommitProject(CommitFiles(repository, commit), root, checkout.environ)


def _plan(
    project: CommitProject, work_policy: WorkPolicy, settings: TestSettings, *, is_confined: bool
) -> list[PlannedStep]:
    inits = [item.init for item in work_policy.services.values() if item.init_for_tests]
    current = CheckSettings(
        tests=settings.commands,
        setup=settings.setup,
        other_commands=(*settings.slow_commands, *filter(None, inits)),
        env=work_policy.env,
        skipped=work_policy.skipped,
        replaced={
            entry: command
            for command, entries in work_policy.replaced_steps.items()
            for entry in entries
        },
        services=list_service_keys(work_policy),
    )
    return plan_ci_steps(project, current, is_confined=is_confined)


def list_untried_steps(
    checkout: Checkout, work_policy: WorkPolicy, settings: TestSettings, commit: str
) -> tuple[CiStepOutcome, ...]:
    """Return the steps of CI in `commit` for a device that only reads the queue so far."""
    steps = _plan(_open_project(checkout, commit), work_policy, settings, is_confined=True)
    return _build_outcomes(steps, {}, settings)


def _build_outcomes(
    steps: Sequence[PlannedStep], attempts: Mapping[str, _Attempt], settings: TestSettings
) -> tuple[CiStepOutcome, ...]:
    """Return the outcome of `steps`, whose commands go into `settings` as far as there is room."""
    problems = {command: attempt.problem for command, attempt in attempts.items()}
    passed = [
        command.text
        for step in steps
        for command in (*step.commands, *step.linters)
        if problems.get(command.text) == ""
    ]
    for command in list(dict.fromkeys((*settings.commands, *passed)))[policy.COMMANDS_MAX :]:
        problems[command] = f"waggle runs at most {policy.COMMANDS_MAX} test commands"
    outcomes = []
    for step in steps:
        own = [problems.get(command.text, _NOT_TRIED) for command in step.commands]
        texts = [command.text for command in (*step.commands, *step.linters)]
        failures = [
            attempt
            for command in step.commands
            if (attempt := attempts.get(command.text)) and attempt.problem
        ]
        problem = step.obstacle or next(filter(None, own), "")
        if problem and step.absent_linters:
            names = ", ".join(step.absent_linters)
            problem += f". To have the linters in this step run anyway, install {names}"
        outcome = CiStepOutcome(
            keys=step.keys,
            commands=tuple(
                text for text in texts if problems.get(text) == "" and text not in settings.commands
            ),
            problem=problem,
            has_found_fault=bool(failures) and all(item.depends_on_code for item in failures),
            needs_sandbox=step.needs_sandbox,
            is_tried=all(text in problems for text in texts),
        )
        outcomes.append(outcome)
    return tuple(outcomes)


def announce_ci_steps(
    checkout: Checkout, steps: Sequence[CiStepOutcome], skipped: Collection[str]
) -> None:
    """Tell the user which commands `steps` add, and why the other steps do not run."""
    sources = {command: step.keys[-1] for step in reversed(steps) for command in step.commands}
    for command in list_ci_commands(steps):
        announce_test_command(checkout, command, f"from the CI step {sources[command]}")
    missing = list_missing_steps(steps, skipped)
    if not missing:
        return
    ran = sum(not step.problem for step in steps)
    count = format_count(ran + len(missing), "step")
    checkout.warn(
        f"waggle can run {ran} of {count} of your CI here, so a change can pass in waggle and "
        "still fail in CI. `--land` lands nothing until the others run, or `[skipped]` in "
        f"{POLICY_FILE} names them. To try all steps again and list them, run `waggle doctor`."
    )
    for step in missing[:STEPS_SHOWN]:
        checkout.warn(f'The step "{step.keys[-1]}" does not run: {step.problem}')
