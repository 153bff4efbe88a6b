"""The edits through which a person corrects or closes a goal."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import UNSET, Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.utils.text import format_count, format_truncated_list, quote_title, shorten_id
from waggle.core.log.format.entry import Body
from waggle.core.state.tasks import list_tasks_by_id
from waggle.interfaces.commands.callers import acts_as_user
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.tasks import goal_trial
from waggle.interfaces.commands.unsent_writes import has_worker
from waggle.workqueue.goals.needs import load_readable_paths
from waggle.workqueue.goals.results import find_harness_commit
from waggle.workqueue.integration.goal_chains import Goal, apply_edits, read_person_decision
from waggle.workqueue.integration.goal_runs import list_unlanded_tasks
from waggle.workqueue.records.goals import GoalEdit
from waggle.workqueue.settings.suite_config import TestOptions


class GoalOptions(Struct, frozen=True, kw_only=True):
    """The options of `task edit` that set a goal's terms."""

    rounds: int | None
    goal_test: str | None
    no_goal_test: bool
    work: tuple[str, ...]
    protect: tuple[str, ...]
    no_globs: bool

    @property
    def has_globs(self) -> bool:
        """Whether they say which files the test takes from agents."""
        return bool(self.work or self.protect or self.no_globs)


def build_closing(context: Context, goal: Goal) -> GoalEdit:
    """Return the entry which shows that a person has closed `goal`. Raise `not_allowed`."""
    _require_person(context, goal, "close a goal, because that skips the goal's test")
    return GoalEdit(question=goal.first_question, closes=True)


def warn_about_remaining_work(context: Context, goal: Goal) -> None:
    """Say what still happens to the work of `goal`, if a person has just closed or dropped it."""
    view = context.space.read_snapshot()
    decision, _ = read_person_decision(view, goal)
    tasks = (task for task in list_tasks_by_id(view.db, goal.tasks) if task.visible)
    remaining = []
    fate = (
        "The goal is closed, but workers will still do its open tasks, and nothing will check "
        "afterwards whether the goal is met."
    )
    if decision == "closed":
        remaining = [task.id for task in tasks if task.state == "open"]
    elif decision == "dropped":
        fate = (
            "The goal is dropped, but the changes that were already accepted for its tasks can "
            "still land."
        )
        remaining = list_unlanded_tasks(view, goal.tasks)
    if remaining:
        names = ", ".join(map(shorten_id, remaining))
        advice = "To give up one of them, run `waggle task edit TASK --state dropped`."
        context.emit("warning", f"{fate} This affects these tasks: {names}. {advice}")


def build_term_entries(context: Context, goal: Goal, options: GoalOptions) -> list[Body]:
    """Return the edit of `goal` that `options` ask for, with a run of the test if that changes."""
    _require_person(context, goal, "change a goal's test or its rounds")
    edit = _build_edit(context, goal, options)
    edited = apply_edits(goal, [(0, edit)])
    test = edited.test_terms
    if test is None or test == goal.test_terms:
        return [edit]
    head = resolve_head_commit(context.cwd_repository)
    base = find_harness_commit(context.space, edited, head)
    readable = load_readable_paths(context.space.store_dir, goal.first_question)
    run, _ = goal_trial.try_goal_test(context, test, base, TestOptions(readable=readable))
    return [edit, replace(run, question=goal.first_question)]


def _build_edit(context: Context, goal: Goal, options: GoalOptions) -> GoalEdit:
    if options.goal_test is not None and options.no_goal_test:
        raise WaggleError(
            "usage",
            "nothing was changed, because --goal-test contradicts --no-goal-test",
            "Omit one of them.",
        )
    edit = GoalEdit(question=goal.first_question)
    if options.rounds is not None:
        edit = replace(edit, rounds_max=_validate_rounds(goal, options.rounds))
    if options.no_goal_test:
        edit = replace(edit, test=None)
    if options.goal_test is not None:
        command = goal_trial.prepare_command(context, options.goal_test)
        edit = replace(edit, test=command, base=resolve_head_commit(context.cwd_repository))
    if options.has_globs:
        work = context.make_globs_root_relative(options.work)
        protect = context.make_globs_root_relative(options.protect)
        if not options.no_globs:
            # The command that a stop names must not undo what was opened before.
            work = tuple(dict.fromkeys((*goal.work, *work)))
            protect = tuple(dict.fromkeys((*goal.protect, *protect)))
        edit = replace(edit, work=work, protect=protect)
    return edit


def _validate_rounds(goal: Goal, rounds: int) -> int:
    if rounds < len(goal.rounds):
        raise WaggleError(
            "usage",
            f"nothing was changed, because the goal is already in round {len(goal.rounds)}, which "
            f"is more than --rounds {rounds} allows",
            f"--rounds includes the rounds so far. Use --rounds {len(goal.rounds)} to make the "
            "current round the last, or a higher number to allow more.",
        )
    return rounds


def _require_person(context: Context, goal: Goal, action: str) -> None:
    """Raise `not_allowed` unless the caller acts as the user, and can unlock the operator's key."""
    if not acts_as_user(context):
        raise WaggleError(
            "not_allowed",
            f"only a person can {action}. This command acts as the agent {context.agent.name}, so "
            "nothing was changed",
            f"Tell the user what goal {shorten_id(goal.question)} needs, so that they can run the "
            "command under their own name.",
        )
    context.load_operator_key()


def describe_dropped_tasks(context: Context, goal: Goal) -> str:
    """Return which tasks of the last round of `goal` its reopening leaves dropped, or ""."""
    tasks = list_tasks_by_id(context.space.refresh_view(), goal.rounds[-1].tasks)
    names = [
        f"{quote_title(task.body.title)} ({shorten_id(task.id)})"
        for task in tasks
        if task.visible and task.state == "dropped"
    ]
    if not names:
        return ""
    return (
        "The goal will be checked without its dropped tasks, unless you reopen them too: "
        f"{format_truncated_list(names, 5)}."
    )


def describe_edit(context: Context, entries: list[Body]) -> Iterator[str]:
    """Yield what the edits of a goal among `entries` have set."""
    for edit in entries:
        if not isinstance(edit, GoalEdit):
            continue
        if edit.rounds_max is not UNSET:
            yield f"The goal may now take up to {format_count(edit.rounds_max, 'round')} in all."
        if edit.test is None:
            yield (
                "The goal no longer has a test, so only an agent's answer decides whether it is "
                "met."
            )
        elif edit.test is not UNSET:
            yield (
                f"The goal's test is now `{edit.test}`. It uses the test files of commit "
                f"{str(edit.base)[:12]}, so workers on other devices must be able to fetch that "
                "commit."
            )
        if edit.work:
            yield (
                "The goal's test now includes the agents' changes to "
                f"{format_truncated_list(edit.work, 3)}."
            )
        if not has_worker(context.space):
            yield "No worker is running on this device. To start one, run `waggle work`."
