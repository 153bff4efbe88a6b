"""What a person reads after a form: what happened, what follows, and every warning.

The terminal's text for a result advises commands for which the web UI has buttons. These sentences
come from the same result. A command that has none here is shown as the terminal prints it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from waggle.base.utils.text import (
    format_count,
    format_truncated_list,
    shorten_id,
    truncate_at_word,
)
from waggle.core.log.format.device_labels import format_device, label_agent
from waggle.core.votes.verdicts import format_verdict
from waggle.interfaces.commands.output.verdict_text import format_idle_files
from waggle.interfaces.commands.race.message import SentMessage, format_sent_message
from waggle.workqueue.landing.pull_request_text import summarize_tests

if TYPE_CHECKING:
    from waggle.interfaces.commands.device.sync import SpaceSynced, Synced
    from waggle.interfaces.commands.effects.effects import Approved, Resolved
    from waggle.interfaces.commands.facts.facts import FactWritten
    from waggle.interfaces.commands.landing.combine import Combined
    from waggle.interfaces.commands.landing.land import Landed
    from waggle.interfaces.commands.members.trust import TrustDecisionRecorded
    from waggle.interfaces.commands.race.output import RaceResult
    from waggle.interfaces.commands.race.stop import StoppedRace
    from waggle.interfaces.commands.results.apply import AppliedShape
    from waggle.interfaces.commands.results.approve import Approvals, Decision, Rejected
    from waggle.interfaces.commands.results.question import Asked
    from waggle.interfaces.commands.tasks.edit import TaskWritten
    from waggle.interfaces.commands.worker.answer import Answered
    from waggle.interfaces.commands.worker.pause import Paused
    from waggle.interfaces.commands.worker.remark import RevisionResult
    from waggle.workqueue.attention.items import AttentionItem

TITLE_CHARS_MAX = 80
NAMES_MAX = 5
_UNSENT = "Other devices learn of this only when this one syncs."


class SubmittedForm(Struct, frozen=True, kw_only=True):
    """What is known about a form besides the result of its command."""

    item: AttentionItem | None = None
    has_note: bool = False
    """Whether it gives a task a note, with which that is attempted again."""
    has_worker: bool = False
    """Whether a worker is running in this clone."""
    terminal_lines: tuple[str, ...] = ()
    """The result as the terminal prints it."""


def describe_result(command: str, result: Struct, submission: SubmittedForm) -> tuple[str, ...]:
    """Return the sentences about the `result` of `command`. The first says what happened."""
    describe = _DESCRIBERS.get(command)
    if describe is None:
        return submission.terminal_lines
    return tuple(describe(result, submission))


def _quote(title: str) -> str:
    return f"“{truncate_at_word(title, TITLE_CHARS_MAX)}”"


def _to_sentence(clause: str) -> str:
    return f"{clause[:1].upper()}{clause[1:].removesuffix('.')}."


def _describe_wait_for_worker(submission: SubmittedForm) -> str:
    if submission.has_worker:
        return "The task is in the queue, and a worker is running."
    return "The task is in the queue, but no worker is running on this device."


# --- decisions on candidates ---------------------------------------------------------------------


def _describe_approvals(result: Approvals, submission: SubmittedForm) -> Iterator[str]:
    first, *others = result.approved
    if others:
        sentence = f"Approved {format_count(len(result.approved), 'candidate')}."
    else:
        sentence = f"Approved {_name_candidate(first)}."
    if result.released:
        sentence += f" That unblocked {format_count(len(result.released), 'dependent task')}."
    if result.to_land:
        sentence += f" Ready to land: {format_count(result.to_land, 'change')}."
    yield sentence
    for decision in result.approved:
        yield from _describe_approval_warnings(decision)
        yield from _describe_consequences(decision)
    if result.needs_sync and not submission.has_worker:  # a worker syncs by itself
        yield _UNSENT


def _name_candidate(decision: Decision) -> str:
    noun = "answer to" if decision.answer else "change for"
    return f"{label_agent(decision.agent)}'s {noun} {_quote(decision.title)}"


def _describe_approval_warnings(decision: Decision) -> Iterator[str]:
    title = _quote(decision.title)
    if decision.verdict and decision.verdict.is_review_owed:
        yield f"The reviewer has not seen {title}; your approval replaces that review."
    if decision.landed:
        name = shorten_id(decision.landed)
        yield f"Candidate {name} of {title} has already landed, and stays until you reject it."
    if decision.state == "waiting" and decision.waits_for:
        yield f"{title} still waits for {format_count(len(decision.waits_for), 'other task')}."
    elif decision.state not in {None, "done"}:
        yield f"{title} is not ready to land: its task is {decision.state}. {decision.why}".strip()


def _describe_consequences(decision: Decision) -> Iterator[str]:
    """Yield which answer is chosen after `decision`, and what that means for other tasks."""
    answer = decision.answer
    if answer is None:
        return
    if answer.chosen is None:
        yield f"No answer to {_quote(decision.title)} is chosen now."
    elif answer.chosen != decision.candidate:
        yield f"The chosen answer to {_quote(decision.title)} is {shorten_id(answer.chosen)}."
    for title in answer.outdated.values():
        yield f"{_quote(title)} is out of date, and has to be done again with the chosen answer."
    for title in answer.landed.values():
        yield f"{_quote(title)} has already landed with an earlier answer; this does not revert it."
    for title in answer.started.values():
        yield f"{_quote(title)} has already started its effect with an earlier answer."
    if answer.conflict:
        yield answer.conflict


def _describe_rejections(result: Rejected, submission: SubmittedForm) -> Iterator[str]:
    for decision in result.rejected:
        sentence = f"Rejected {_name_candidate(decision)}."
        if decision.answer:
            yield sentence
            yield from _describe_consequences(decision)
        else:
            leader = result.instead[decision.task]
            yield f"{sentence} {_describe_task_after_rejection(decision, leader, submission)}"
    if result.landed:
        changes = format_count(len(result.landed), "rejected change")
        yield f"The next landing reverts {changes} that had already landed."
    yield from result.deployed
    if result.needs_sync and not submission.has_worker:  # a worker syncs by itself
        yield _UNSENT


def _describe_task_after_rejection(
    decision: Decision, leader: str | None, submission: SubmittedForm
) -> str:
    if decision.state == "failed":
        return "The task has no attempts left."
    if decision.due_review:
        return "Another candidate now waits for the reviewer."
    if decision.state == "ready":
        return f"{_describe_wait_for_worker(submission)} The next agent gets your reason."
    if decision.state == "running" or (decision.state == "waiting" and not leader):
        return "The next agent gets your reason."
    if leader:
        return f"Candidate {shorten_id(leader)} now ranks first."
    return "No passing candidate is left."


def _describe_applied(result: AppliedShape, _submission: SubmittedForm) -> Iterator[str]:
    changes = f"{label_agent(result.author)}'s changes"
    paths = format_truncated_list(result.paths, NAMES_MAX) or "no files"
    if result.undone:
        yield f"Reverted {changes}: {paths}."
    elif result.paths:
        yield f"Applied {changes} to your working tree: {paths}. Nothing was committed."
    elif result.submodules:
        yield f"None of {changes} could be applied to your working tree."
    else:
        yield f"Your working tree already has {changes}."
    if result.shared:
        yield f"This includes shared files: {format_truncated_list(result.shared, NAMES_MAX)}."
    if result.undone:
        if result.closed:
            yield "The task is open again."
        return
    yield from result.flags
    for file in result.obeyed:
        yield f"{file.path}: {file.why}"
    if result.conflicts:
        yield f"Resolve the conflict markers in {', '.join(result.conflicts)}."
    for path in result.submodules:
        yield f"The submodule {path} was not updated: the candidate uses another commit."


def _describe_combined(result: Combined, _submission: SubmittedForm) -> Iterator[str]:
    outcome = "passes its tests" if result.passed else "did not pass"
    if result.failing:
        outcome = f"fails {format_truncated_list(result.failing, NAMES_MAX)}"
    yield f"The combination is candidate {shorten_id(result.candidate)}, which {outcome}."
    if result.verdict:
        yield f"Its verdict is {format_verdict(result.verdict)}"
    yield from format_idle_files(result.verdict)


def _describe_tie_break(result: Asked, _submission: SubmittedForm) -> Iterator[str]:
    if not result.questions:
        yield "No input was found on which the candidates differ."
    for asked in result.questions:
        if asked.answer is None:
            yield f"The candidates differ on {asked.call}, which now waits for your answer."
        else:
            yield f"Added a test to the task: {asked.call} returns {asked.answer}."
    if all(asked.answer is None for asked in result.questions):
        return
    if result.leads:
        yield f"{label_agent(result.leads)} now ranks first."
    else:
        yield "No candidate passes all tests now."


# --- landing -------------------------------------------------------------------------------------


def _describe_landed(result: Landed, _submission: SubmittedForm) -> Iterator[str]:
    if result.text:  # it went to another branch, with a text for a pull request
        yield _describe_pull_request_branch(result)
    elif result.before == result.commit:
        yield f"Nothing to land: {result.branch} is up to date."
    else:
        yield _describe_moved_branch(result)
        for change in result.high_risk:
            yield f"{_quote(change.title)} has landed with high risk."
        if result.update_command:  # no button does that
            yield f"Your local branch has not moved. To update it, run `{result.update_command}`."
    if notice := result.host_notice:
        yield f"{notice.remote} accepted the push, and said: {' '.join(notice.lines)}"
    if result.stale_log:
        yield f"Warning: {result.stale_log}"
    if left_out := list(_iter_left_out(result)):
        yield f"Not landed: {'; '.join(left_out)}."


def _describe_pull_request_branch(result: Landed) -> str:
    branch = f"The branch {result.branch}, with {format_count(len(result.results), 'change')},"
    if result.pushed:
        return f"{branch} was pushed to {result.remote}. Open a pull request from it, and merge it."
    return f"{branch} is only in this clone. Push it, and open a pull request from it."


def _describe_moved_branch(result: Landed) -> str:
    sentence = f"Landed {format_count(len(result.results), 'change')} on {result.branch}"
    if result.taken_back:
        sentence += f", reverted {format_count(len(result.taken_back), 'rejected change')}"
    if result.pushed:
        sentence += f", and pushed to {result.remote}"
    tests = summarize_tests(result.already_failing, result.skipped_tests, tested=result.tested)
    return f"{sentence}. {tests}"


def _iter_left_out(result: Landed) -> Iterator[str]:
    reasons = {
        "in review": result.awaiting_review,
        "waiting for a rebase": result.awaiting_rebase,
        "waiting for pull requests": result.in_pull_requests,
        "from untrusted devices": sum(result.untrusted.values()),
    }
    for reason, count in reasons.items():
        if count:
            yield f"{format_count(count, 'change')} {reason}"
    if result.notices:
        yield f"{format_count(len(result.notices), 'task')} on hold or with conflicting answers"
    for onto, count in result.other_targets.items():
        yield f"{format_count(count, 'task')} for {onto}"


# --- tasks and agents ----------------------------------------------------------------------------


def _describe_written_task(result: TaskWritten, submission: SubmittedForm) -> Iterator[str]:
    task = result.task
    title = _quote(task.title)
    if submission.item and submission.item.goal:  # its task is only the question of a round
        title = _quote(submission.item.title)
    if task.removed:
        yield f"{title} is removed."
    elif task.state == "dropped":
        yield f"Gave up {title}."
    elif task.goal_state:
        yield f"Saved the goal {title}."
    elif task.stage == "ready" and submission.item:
        yield f"Saved {title}. {_describe_wait_for_worker(submission)}"
    else:
        yield f"Saved {title}. Its state is “{task.stage or task.state}”."
    yield from map(_to_sentence, task.notes)
    # That a retry outdates the earlier work is its purpose, and no warning.
    is_retry = submission.item is not None and submission.has_note
    if result.effect and not is_retry:
        yield _to_sentence(result.effect)
    if result.conflicts:
        fields = ", ".join(conflict.field for conflict in result.conflicts)
        yield f"It has conflicting edits of its {fields}, which its page shows."
    if result.cycle:
        yield f"It is in a dependency cycle: {' → '.join(map(shorten_id, result.cycle))}."


def _describe_removed_task(result: TaskWritten, _submission: SubmittedForm) -> Iterator[str]:
    title = _quote(result.task.title)
    if result.task.removed:
        yield f"{title} is removed."
    else:
        yield f"{title} was not removed, because it was edited meanwhile. Read it, and try again."


def _describe_answered(result: Answered, submission: SubmittedForm) -> Iterator[str]:
    sentence = f"Replied to {format_count(len(result.questions), 'request')} for input"
    if submission.item:
        sentence += f" on {_quote(submission.item.title)}"
    if result.queued:
        sentence += f". {_describe_wait_for_worker(submission)}"
    yield sentence.removesuffix(".") + "."
    for run in result.resumed:
        agent = label_agent(run.agent)
        if run.question is not None:
            yield f"{agent} now asks: {run.question}"
        elif run.result is not None:
            yield f"{agent} made a candidate: {run.result.tested}."
        else:
            yield f"{agent} made no candidate ({run.status}). {run.note}".strip()


def _describe_revision(
    result: RevisionResult | SentMessage, _submission: SubmittedForm
) -> Iterator[str]:
    if isinstance(result, SentMessage):
        yield from map(_to_sentence, format_sent_message(result))
        return
    agent, new = label_agent(result.agent), result.result
    if new is None:
        yield f"{agent} made no new candidate ({result.status}). {result.note}".strip()
        return
    yield f"{agent} revised its change ({result.changed}): {new.tested}."
    if new.verdict:
        yield f"Its verdict is {format_verdict(new.verdict)}"
    yield from new.flags
    if result.worked:
        yield "It replaces the old candidate only if you approve it."


def _describe_race(result: RaceResult, submission: SubmittedForm) -> Iterator[str]:
    # Answers, landings and repairs have details that only the full report gives.
    is_unusual = result.answers or result.landed or result.not_landed
    if is_unusual or result.touched or result.kept or result.unfinished:
        yield from submission.terminal_lines
    elif any(run.status == "paused" for run in result.runs):
        yield "The race has ended early again, because an agent is paused."
    elif result.finding.line:
        yield f"The race has ended. {result.finding.line}."
        yield from result.untested
    else:
        yield "The race has ended. The task's page has its results."


def _describe_stopped(result: StoppedRace, submission: SubmittedForm) -> Iterator[str]:
    if result.agent is None and not result.notes:
        yield "Stopped the race; the agents' work was saved. You can continue it from the inbox."
    else:
        yield from submission.terminal_lines


def _describe_pause(result: Paused, _submission: SubmittedForm) -> Iterator[str]:
    if result.paused:
        yield "Work is paused. Devices that trust this one as an operator stop when they next sync."
    else:
        yield "Work resumed. Other devices resume when they next sync."


# --- effects, facts and devices ------------------------------------------------------------------


def _describe_effect_decision(result: Approved, submission: SubmittedForm) -> Iterator[str]:
    name = f"Request {shorten_id(result.request)}"
    if submission.item:
        name = _quote(submission.item.title)
    if result.allowed:
        yield f"{name} is approved, and may now run on a device that offers it."
    elif submission.item:
        yield f"{name} is denied."
    else:  # it may have been approved before
        yield f"{name} is denied. A device that has not synced since may still act on an approval."
    if result.warning:
        yield _to_sentence(result.warning)
    if result.needs_sync and not submission.has_worker:  # a worker syncs by itself
        yield _UNSENT


def _describe_resolution(result: Resolved, submission: SubmittedForm) -> Iterator[str]:
    name = _quote(submission.item.title if submission.item else result.key)
    if result.state == "done":
        yield f"Recorded that {name} happened, so it does not run again."
    elif result.state == "open":
        yield f"Recorded that {name} did not happen, so it may run again."
    else:
        yield f"{name} is now {result.state}."


def _describe_fact(result: FactWritten, submission: SubmittedForm) -> Iterator[str]:
    fact = result.fact
    if result.similar_keys:
        yield from submission.terminal_lines
        return
    if fact.value is None:
        yield f"Retracted {fact.entity}: {fact.attribute}."
    else:
        yield f"Recorded that {fact.entity}: {fact.attribute} is {fact.value}."
    yield from result.notes


def _describe_release(_result: Struct, _submission: SubmittedForm) -> Iterator[str]:
    yield "Released the entry. It is now in the log, and other devices get it when they sync."


def _describe_sync(result: Synced, submission: SubmittedForm) -> Iterator[str]:
    remotes = [remote for space in result.spaces for remote in space.report.remotes]
    names = ", ".join(dict.fromkeys(remote.remote for remote in remotes))
    if not result.whole:
        yield "The sync is incomplete."
    elif remotes:
        yield f"Synced with {names}."
    # Its warnings come from many sources, and no button does what they advise.
    if not (remotes and result.whole and all(map(_is_routine_sync, result.spaces))):
        yield from submission.terminal_lines


def _is_routine_sync(space: SpaceSynced) -> bool:
    """Return whether the report on `space` has nothing but counts."""
    news = (space.begun, space.held_back, space.waiting, space.doubles, space.conflicts)
    if space.report.was or any(news):
        return False
    return all(
        remote.takes and not (remote.findings or remote.beats.refused or remote.beats.trouble)
        for remote in space.report.remotes
    )


def _describe_trust(result: TrustDecisionRecorded, _submission: SubmittedForm) -> Iterator[str]:
    for member in (result.member, *result.others):
        entries = format_count(member.entries, "entry")
        yield (
            f"Recorded your decision on device {format_device(member.id)}: {member.admitted} of "
            f"its {entries} are accepted."
        )
    yield from map(_to_sentence, result.notes)
    for task in result.reopened:
        yield f"This reopens or changes {_quote(task.title)}; check what was done with its result."
    for task in result.lapsed_rejections:
        yield f"This ends a rejection on {_quote(task.title)}, so the same result can win again."
    if result.trust_command:  # no button here acts on that device
        yield f"To be trusted in return, run `{result.trust_command}` there, unless you have."


_DESCRIBERS: Mapping[str, Callable[[Any, SubmittedForm], Iterator[str]]] = {
    "answer": _describe_answered,
    "apply": _describe_applied,
    "approve": _describe_approvals,
    "combine": _describe_combined,
    "effects approve": _describe_effect_decision,
    "effects resolve": _describe_resolution,
    "fact add": _describe_fact,
    "fact retract": _describe_fact,
    "land": _describe_landed,
    "members admit": _describe_trust,
    "members distrust": _describe_trust,
    "members trust": _describe_trust,
    "pause": _describe_pause,
    "question": _describe_tie_break,
    "race": _describe_race,
    "reject": _describe_rejections,
    "release": _describe_release,
    "remark": _describe_revision,
    "resume": _describe_pause,
    "stop": _describe_stopped,
    "sync": _describe_sync,
    "task done": _describe_written_task,
    "task edit": _describe_written_task,
    "task remove": _describe_removed_task,
}
