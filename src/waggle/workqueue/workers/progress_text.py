"""The sentences of a worker's progress lines about attempts, and about the merge queue."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.grouping import group_pairs
from waggle.base.utils.text import (
    format_count,
    format_truncated_list,
    join_sentences,
    quote_title,
    sanitize_line,
    shorten_id,
)
from waggle.core.votes.doubts import advise_on_missing_steps, describe_doubt
from waggle.core.votes.skipped_tests import format_skipped_count
from waggle.core.votes.stored_reasons import describe_failing_tests, explain_reason, explain_verdict
from waggle.core.votes.verdicts import Verdict, format_verdict, format_verdict_label
from waggle.workqueue.integration.model import AttemptPlan
from waggle.workqueue.integration.reverts import describe_side_effects, list_reverted_changes
from waggle.workqueue.integration.task_targets import format_onto_option
from waggle.workqueue.scheduling.snapshot import Snapshot

END_TIME_IS_NEAR = (
    "The worker's end time (`--until`) is near, so it runs no more agents, and uses the remaining "
    "time to test the merge queue."
)
AWAITED_FILES = (
    "No agent can start on this task yet, because it needs files that have not arrived from "
    "another device. The worker will start it when they arrive."
)
NAMES_SHOWN = 3


def describe_error(consequence: str, error: WaggleError) -> str:
    """Return the clause `consequence`, the `error` that has caused it, and the next step."""
    return join_sentences(f"{consequence}: {error.message}", error.next_step)


# --- attempts ------------------------------------------------------------------------------------


def describe_start(plan: AttemptPlan) -> str:
    """Return what the agent of `plan` starts from, or "" if it starts afresh."""
    parts = [_describe_purpose(plan)]
    if plan.has_conflicting_progress:
        parts.append(
            "the last attempt's work conflicts with newer changes, so the agent gets it only as a "
            "diff in its prompt"
        )
    return "; ".join(filter(None, parts))


def _describe_purpose(plan: AttemptPlan) -> str:

    if plan.rebases:
        return "rebasing an earlier candidate onto the newer changes"
    if plan.joins_agent:
        return f"joining {plan.joins_agent} on this task; the first change that passes is accepted"
    if plan.revises:
        return "revising the task's pull request"
    if plan.answered:
        return "continuing with your answer"
    if plan.initial_change:
        return "continuing an earlier attempt"
    return ""


def describe_end(note: str, verdict: Verdict | None) -> str:
    """Return how an attempt has ended, given its stored `note` and its candidate's `verdict`."""
    if verdict is None:
        return explain_reason(note)
    if not note:
        return _describe_verdict(verdict)
    if verdict.kind == "failed":  # the note is the verdict's reason, followed by the output
        _, newline, output = note.partition("\n")
        first_line = replace(verdict, reason=verdict.reason.partition("\n")[0])
        return f"{explain_verdict(first_line)}{newline}{output}"
    return explain_reason(note)


def _describe_verdict(verdict: Verdict) -> str:
    if not verdict.reason:
        return format_verdict(verdict)
    text = f"{format_verdict_label(verdict)}: {explain_verdict(verdict)}"
    if verdict.is_accepted and verdict.skipped_tests:
        return join_sentences(text, format_skipped_count(verdict.skipped_tests))
    return text


def describe_race_task(task: str) -> str:
    """Return why the worker takes `task`, which the user has not queued."""
    return (
        "This worker will attempt this task too, because an earlier `waggle race` left it open. "
        f"If you do not want that, run `waggle task remove {shorten_id(task)}`."
    )


def describe_missing_reviews(task_count: int) -> str:
    """Return what to do about the tasks on which the reviewers have failed."""
    return (
        f"No reviewer could review the changes of {format_count(task_count, 'task')}. The changes "
        "are kept, but cannot land yet. Once a reviewer works again, repeat this command. To see "
        "what went wrong, and how to approve a change yourself, run `waggle status`."
    )


def build_unstartable_tests_error(start_error: str) -> WaggleError:
    """Return the error of a worker whose target's tests cannot start, because of `start_error`."""
    return WaggleError(
        "environment",
        f"the worker cannot start agents, because {start_error}",
        "Correct the settings in .waggle.toml, check them with `waggle doctor`, and commit them to "
        "the branch that the changes land on. If one of the tasks is meant to fix this, repeat "
        "this command with --allow-failing-target.",
    )


# --- the merge queue -----------------------------------------------------------------------------


def describe_tested_candidates(count: int, total: int) -> str:
    """Name the first `count` of the `total` candidates in the merge queue."""
    if total == 1:
        return "the merge queue, which has 1 change"
    description = f"{format_count(total, 'candidate')} together"
    if count < total:
        return f"the first {count} of {description}"
    return description


def describe_hook_rejection(candidate: str, rejection: str) -> str:
    """Return that a commit hook keeps `candidate` from landing."""
    return f"Candidate {shorten_id(candidate)} cannot land: {rejection}"


def describe_blame(candidate: str, failing: Collection[str], shortfall: str | None) -> str:
    """Return why `candidate` is left out. `shortfall` says which tests are missing with it."""
    summary = f"Candidate {shorten_id(candidate)} was left out of the merge queue"
    if shortfall:
        return join_sentences(f"{summary}, because after merging it, {shortfall}")
    return join_sentences(
        f"{summary}, because the tests fail after merging it.", describe_failing_tests(failing)
    )


def describe_landing(snapshot: Snapshot) -> str:
    """Return what the landing of `snapshot` has put where."""
    changes = format_count(len(snapshot.branch.candidates), "candidate")
    if rejected := snapshot.branch.rejected:
        changes += f" and the revert of {format_count(len(rejected), 'rejected change')}"
    remote, name = snapshot.target.remote, snapshot.target.name
    return f"{changes} pushed to {remote}/{name}" if remote else f"{changes} on {name}"


def list_revert_notices(snapshot: Snapshot) -> list[str]:
    """Return what the landing of `snapshot` has done apart from reverting the rejected changes."""
    return list(describe_side_effects(list_reverted_changes(snapshot.queue, snapshot.branch)))


def describe_failing_revert(reverted: Sequence[str]) -> str:
    """Return that the tests fail without the rejected candidates `reverted`, which had landed."""
    names = format_truncated_list(list(map(shorten_id, reverted)), NAMES_SHOWN)
    advice = f"To keep that change after all, run `waggle approve {names}`."
    if len(reverted) > 1:  # they are reverted in one commit, so the tests cannot tell which matters
        advice = "To keep one of those changes after all, run `waggle approve` with its id."
    return (
        "Nothing can land, because the tests fail after reverting what was rejected after it had "
        f"landed ({names}). {advice}"
    )


def describe_doubts(snapshot: Snapshot) -> str:
    """Return which changes a worker leaves to a person because of doubts, and what to do."""
    queue, held = snapshot.queue, snapshot.left_to_person
    titles = group_pairs(
        (describe_doubt(doubt), quote_title(queue.tasks[queue.candidates[candidate].task].title))
        for candidate, doubts in held.items()
        for doubt in doubts
    )
    reasons = [f"{format_truncated_list(names, 3)}: {text}" for text, names in titles.items()]
    onto = format_onto_option(snapshot.target.selector)
    text = join_sentences(
        f"The worker leaves {format_count(len(held), 'change')} for you to land.",
        *reasons,
        f"To read what would land, run `waggle next{onto}`. If it is right, run `waggle "
        f"land{onto}`.",
    )
    text = sanitize_line(text, len(text))
    if queue.missing_ci_steps:
        return f"{text}\n{advise_on_missing_steps(queue.missing_ci_steps)}"
    return text


def describe_missing_changes(selector: str, *, are_in_doubt: bool) -> str:
    """Return why changes cannot land that fail without others, which a worker may not land."""
    if are_in_doubt:
        return (
            "The worker cannot land the finished changes, because their tests fail without other "
            "changes that it will not land by itself. To land them all, run `waggle "
            f"land{format_onto_option(selector)}`."
        )
    return (
        "The worker cannot land the finished changes yet, because their tests fail without the "
        "changes in the open pull requests. They can land once those pull requests are merged."
    )
