"""How the task of a race is created, reused or resumed."""

from __future__ import annotations

import math
import os
from pathlib import Path
from typing import Any

import msgspec

from waggle.agents import command_lines
from waggle.agents.races import race_status, run_planning
from waggle.agents.races.preflight import (
    list_unseen_changes,
)
from waggle.agents.races.sampling import take_turns
from waggle.agents.records.runs import list_planned_tasks, list_runs
from waggle.agents.settings_files import RACE_REQUEST_FILE
from waggle.base.errors import WaggleError
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.utils.clock import SAMPLES_MAX
from waggle.base.utils.files import read_saved_file, write_private_file
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.log.space import Draft
from waggle.core.state import prompts
from waggle.core.state.edit_rules import require_task_text
from waggle.core.state.question_terms import require_reachable_lead
from waggle.core.state.task_lists import is_forge_task
from waggle.core.state.tasks import Task, TaskAdd, list_tasks_by_id, read_allowed_and_denied_globs
from waggle.core.state.voters import get_task_rule
from waggle.core.votes.answer_ranking import format_lead_rule
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.race.ci_steps import RaceCiSteps
from waggle.interfaces.commands.race.options import (
    RaceRequest,
    anchor_agent_specs,
    drop_defaults,
    require_runnable_agent,
)
from waggle.interfaces.commands.tasks import add, edit, terms
from waggle.isolation.sandbox.network.hosts import read_stored_entries
from waggle.isolation.worktree import commits
from waggle.testrunner.suites import baselines
from waggle.workqueue.settings.precedence import collect_test_options, resolve_test_config
from waggle.workqueue.settings.saved_sandbox import keep_sandbox_disabled, lacks_sandbox
from waggle.workqueue.settings.suite_config import TestOptions

_IMMUTABLE_FIELDS = ("base", "tests", "setup", "results", "rule")
"""Task fields that cannot change once they are set."""


def create_race(context: Context, request: RaceRequest, ci_steps: RaceCiSteps) -> Task:
    """Add a race's task, or use the specified one, and plan its runs."""
    if not request.agent or not (request.prompt or request.task):
        raise WaggleError(
            "usage",
            "a race needs a prompt and at least one --agent",
            'For example: `waggle race "make the tests pass" --agent claude --agent codex`',
        )
    if request.prompt and request.task:
        raise WaggleError(
            "usage",
            "a prompt cannot be combined with --task, because the task has its own",
            "Omit one of them. To change a task's prompt, use `waggle task edit`.",
        )
    if request.task:
        task = context.resolve_task(request.task)
        # Even an invited worker can add a task from an issue.
        is_issue = is_forge_task(context.space.refresh_view(), task.id)
        task = run_planning.require_raceable_task(context.space, task, allow_trusted=not is_issue)
        leaderboard.require_base_commit(context.space, task)
        return _plan_runs_on_existing_task(context, task, request, ci_steps)
    if request.answer:
        _refuse_change_options(request)
    prompt = context.expand_file_argument(request.prompt or "")
    require_task_text("", prompt)
    title = prompt.strip().splitlines()[0].strip()[:200]
    full_prompt = "" if title == prompt else prompt
    task_request = add.TaskAddRequest(
        title=title,
        answer=request.answer,
        prompt=prompts.truncate_for_entry(full_prompt),
        base=request.base,
        rule=request.rule,
        test=request.test,
        setup=request.setup,
        work=request.work,
        protect=request.protect,
        results=request.results,
        lead=request.lead,
        attempts=request.attempts or terms.Attempts.UNSPECIFIED,
        check=request.check,
        schema=request.schema,
        explain=request.explain,
        vote_on=request.vote_on,
    )
    body = add.build_task_body(context, task_request)
    _require_lead_for_attempts(body, request)
    if request.timeout is not None:
        body = msgspec.structs.replace(body, timeout_s=math.ceil(request.timeout))
    if body.base is None and body.wants_answer:
        body = msgspec.structs.replace(body, base=commits.create_empty_commit(context.repository))
    if body.base is None:
        resolve_head_commit(context.cwd_repository)  # Raises a helpful error.
    agents = _plan_agent_commands(context, body, request)
    body = _fill_in_project_commands(context, body, ci_steps)
    if body.lead:
        if request.attempts is None:  # every agent that the user has named can get its turns
            attempts = min(max(body.attempts, len(agents)), SAMPLES_MAX)
            body = msgspec.structs.replace(body, attempts=attempts)
        agents = take_turns(agents, (), body.lead)
    content, key = (
        prompts.build_prompt_attachment(full_prompt),
        context.get_stored_idempotency_key(),
    )
    return context.resolve_task(
        run_planning.create_race_task(
            context.space, body, agents, context.agent, key=key, content=content
        )
    )


def _require_lead_for_attempts(body: TaskAdd, request: RaceRequest) -> None:
    if request.attempts is None:
        return
    if not body.lead:
        raise WaggleError(
            "usage",
            "in a race, --attempts applies only with --lead or --check; nothing was started",
            "To run each agent several times, use -n.",
        )
    require_reachable_lead(body.lead, request.attempts)


def _refuse_change_options(request: RaceRequest) -> None:
    add.refuse_change_options(
        test=request.test,
        hidden_test=request.exam,
        work=request.work,
        protect=request.protect,
        results=request.results,
        land=request.land,
    )


def _fill_in_project_commands(
    context: Context, body: TaskAdd, ci_steps: RaceCiSteps | None
) -> TaskAdd:
    """Return `body` with the project's tests and setup where it has none of its own."""
    if body.wants_answer:
        return body
    options = TestOptions(tests=body.tests, setup=body.setup)
    settings = resolve_test_config(
        context.checkout, context.space, options, detect_in=context.subdirectory
    ).settings
    if ci_steps and body.base and not (body.tests or settings.project_commands):
        settings = ci_steps.add_commands(settings, body.base)
    return msgspec.structs.replace(body, tests=settings.commands, setup=settings.setup)


def _plan_runs_on_existing_task(
    context: Context, task: Task, request: RaceRequest, ci_steps: RaceCiSteps | None = None
) -> Task:
    """Plan runs on an existing task, applying any new options from `request`.

    If the request is rejected, nothing is appended.
    """
    if task.body.wants_answer:
        _refuse_change_options(request)
    elif request.answer:
        raise WaggleError(
            "usage",
            f"task {shorten_id(task.id)} asks for a change, not an answer; nothing was started",
            "Omit --answer, or ask a new question with `waggle race --answer PROMPT`. If no "
            "agent has started on the task, you can turn it into a question with `waggle task "
            f"edit {shorten_id(task.id)} --answer`.",
        )
    terms.require_same_terms(context, task, request)
    _require_lead_for_attempts(task.body, request)
    merged_body = _merge_task_options(context, task, request, ci_steps)
    if merged_body.base is None and merged_body.wants_answer:
        base = commits.create_empty_commit(context.repository)
        merged_body = msgspec.structs.replace(merged_body, base=base)
    agents = _plan_agent_commands(context, merged_body, request) if request.agent else []
    old_work_paths = read_allowed_and_denied_globs(context.space.refresh_view(), task)
    if request.work or request.protect:
        edit.require_own_globs(context, task)
    if merged_body != task.body or request.work or request.protect:
        task = msgspec.structs.replace(task, body=merged_body)
        body = edit.build_work_and_protect_entry(
            context, task, old_work_paths, work=request.work, protect=request.protect
        )
        context.space.append(Draft(body=body), context.agent)
    if agents:
        planned = () if task.body.lead else agents  # the race plans what the lead lacks
        run_planning.plan_runs_and_claim_task(
            context.space, task.id, planned, context.agent, context.get_stored_idempotency_key()
        )
    return task


def _merge_task_options(
    context: Context, task: Task, request: RaceRequest, ci_steps: RaceCiSteps | None
) -> TaskAdd:
    """Return the task's body, with its unset fields filled in from `request`.

    Raises `usage` if the request contradicts the task, because all of its candidates, including
    those that other devices have already made, are compared on the task's terms.
    """
    body = task.body
    task_request = add.TaskAddRequest(
        title=body.title,
        base=request.base,
        rule=request.rule,
        test=request.test,
        setup=request.setup,
        results=request.results,
    )
    requested = add.build_task_body(context, task_request)
    values = {name: getattr(requested, name) for name in _IMMUTABLE_FIELDS}
    if body.base and not request.base:
        values["base"] = body.base
    if body.margin and request.rule == format_lead_rule(body.margin):
        values["rule"] = None  # it repeats the option that gave the task its margin
    for name, value in values.items():
        current = getattr(body, name) or (get_task_rule(body) if name == "rule" else None)
        if value and current and value != current:
            option = "test" if name == "tests" else name
            current_text = "; ".join(current) if isinstance(current, tuple) else current
            raise WaggleError(
                "usage",
                f"--{option} must match the value that task {shorten_id(task.id)} already has: "
                f"{current_text}",
                "Nothing was started. All candidates of a task must use the same value, so that "
                f"they can be compared. Omit --{option}, or start a new task with `waggle race "
                f"PROMPT --{option} ...`.",
            )
    if not (body.tests or values["tests"] or request.resume):
        merged = msgspec.structs.replace(
            body, setup=body.setup or requested.setup, base=values["base"]
        )
        filled = _fill_in_project_commands(context, merged, ci_steps)
        values |= {"tests": filled.tests, "setup": filled.setup}
    if values["tests"] and not body.tests:
        baselines.discard_baseline(context.space, task.id)
    values["folder"] = requested.folder
    additions = {
        name: new_value
        for name, new_value in values.items()
        if new_value and not getattr(body, name)
    }
    return msgspec.structs.replace(body, **additions)


def _plan_agent_commands(context: Context, body: TaskAdd, request: RaceRequest) -> list[str]:
    """Return a command line for each run on the task `body`, and warn about uncommitted changes."""
    specs = anchor_agent_specs(context, body.base, request)
    if not body.wants_answer:
        alternative = (
            "To ask it a question, add --answer. To have it review other agents' changes, pass it "
            "as --judge."
        )
        command_lines.refuse_endpoints(specs, "make a change", alternative)
    require_runnable_agent(context, specs, body.base)
    changed = []
    if not (request.base or all(map(command_lines.is_endpoint, specs))):
        changed = list_unseen_changes(context.cwd_repository, context.cwd, specs)
    if request.exam_files:  # nobody should be advised to commit the hidden tests
        hidden = os.path.realpath(os.path.join(context.cwd, request.exam_files))
        root = os.path.realpath(context.cwd_repository.work_tree or context.cwd)
        changed = [path for path in changed if not Path(root, path).is_relative_to(hidden)]
    if changed:
        examples = format_truncated_list(changed, 3)
        start = "the task's base commit" if request.task or request.resume else "your last commit"
        message = (
            f"The agents start from {start}, so they will not see your uncommitted "
            f"changes to {examples}. If they need those, commit them and start a new race."
        )
        context.emit("warning", message)
    return [spec for spec in specs for _ in range(request.n)]


def find_race_to_resume_and_add_agents(context: Context, request: RaceRequest) -> Task:
    """Return the task of the race to resume, and add any newly specified agents to it."""
    if request.task:
        task = context.resolve_task(request.task)
    else:
        unfinished_races = race_status.list_unfinished_races(context.space)
        if not unfinished_races and not request.agent:
            unfinished_races = _list_open_questions(context)
        if not unfinished_races and not request.agent:
            raise WaggleError(
                "not_found",
                "there is no unfinished race in this repository",
                "To start a race, run `waggle race`. To run any tests or reviews that a finished "
                "race still lacks, name it with --task.",
            )
        task = unfinished_races[0] if unfinished_races else context.resolve_task(None)
    # A trusted device's task has local runs if one of its candidates was sent back to an agent.
    was_raced = bool(list_runs(context.space.refresh_view(), task.id, context.space.replica))
    may_be_foreign = was_raced or task.body.wants_answer
    task = run_planning.require_raceable_task(context.space, task, allow_trusted=may_be_foreign)
    with race_status.lock_race(
        context.space, task.id
    ):  # Do not plan runs while the race is running.
        return _plan_runs_on_existing_task(context, task, request)


def _list_open_questions(context: Context) -> list[Task]:
    """Return the questions that races here have left undecided, newest first."""
    db = context.space.refresh_view()
    questions = []
    for task in list_tasks_by_id(db, list_planned_tasks(db, context.space.replica)):
        was_race = os.path.exists(context.space.get_run_path(task.id, RACE_REQUEST_FILE))
        if was_race and task.body.wants_answer and task.visible and task.state == "open":
            questions.append(task)
    return sorted(questions, key=lambda task: -task.at)


def save_request(context: Context, task: Task, request: RaceRequest) -> None:
    """Save a race's options so that it can be resumed, and for `check` and `combine`."""
    os.makedirs(context.space.get_run_path(task.id), exist_ok=True)
    # Earlier versions reject options that they do not know, so unused ones are left out.
    paths = collect_test_options(context.cwd, request, TestOptions)
    options = msgspec.structs.asdict(request) | {  # A later command may run in another directory.
        "writable": paths.writable,
        "readable": paths.readable,
        "exam_files": request.exam_files and os.path.join(context.cwd, request.exam_files),
    }
    options = drop_defaults(options)
    if lacks_sandbox(context.checkout, paths):
        options["lacked_sandbox"] = True
    write_private_file(
        context.space.get_run_path(task.id, RACE_REQUEST_FILE),
        msgspec.json.encode(options).decode(),
    )


def merge_saved_request(context: Context, task: Task, request: RaceRequest) -> RaceRequest:
    """Return the options that the race started with, overridden by those in `request`."""
    path = context.space.get_run_path(task.id, RACE_REQUEST_FILE)
    # The values have no types, because msgspec does not support bounds on optional numbers.
    saved = read_saved_file(path, dict[str, Any], "resume the race with its options") or {}
    lists = {name: tuple(value) for name, value in saved.items() if isinstance(value, list)}
    lists["network"] = read_stored_entries(lists.get("network", ()))
    lacked_sandbox = saved.pop("lacked_sandbox", False)
    original = RaceRequest(**{**saved, **lists})
    choice = TestOptions(
        sandbox=original.sandbox, no_box=original.no_box, lacked_sandbox=lacked_sandbox
    )
    has_own_choice = bool(request.sandbox or request.no_box)
    if choice.disables_sandbox and (
        has_own_choice or not keep_sandbox_disabled(context.checkout, choice)
    ):
        original = msgspec.structs.replace(original, sandbox=None, no_box=False)
    if request.judge or request.no_reviewer:  # each replaces the other
        original = msgspec.structs.replace(original, judge=None, no_reviewer=False)
    return msgspec.structs.replace(original, **drop_defaults(msgspec.structs.asdict(request)))
