"""The `diff` and `apply` commands, which show a candidate's changes and copy them to the user."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from typing import Annotated, Literal

import msgspec
from msgspec.structs import replace

from waggle.agents.races.running import list_running_agents
from waggle.agents.runs.checkpointer import UnfinishedWork, find_unfinished_work
from waggle.agents.runs.chosen_answers import read_answer_text
from waggle.commands.answer_text import format_text
from waggle.commands.context import Context
from waggle.commands.operation import CANDIDATE, Arg, Tool, arg, operation, opt
from waggle.commands.results import last_shown
from waggle.commands.results.lookup import load_candidate, refuse_text
from waggle.commands.results.output import format_sensitive_files
from waggle.commands.shared_files.candidate_edits import apply_shared_edits
from waggle.commands.tasks.edit import EditRequest, task_done, task_edit
from waggle.errors import WaggleError
from waggle.git.subprocess_git import EMPTY_TREE
from waggle.ranking import candidates
from waggle.ranking.answer_choice import is_answer
from waggle.ranking.ballot import BallotCandidate
from waggle.shared_files.agent_edits import format_edits_diff
from waggle.state import tasks
from waggle.state.runs import list_runs
from waggle.state.tasks import Task
from waggle.utils.ids import get_writer_replica
from waggle.utils.model import Model
from waggle.utils.text import (
    escape_invisible,
    format_truncated_list,
    quote_untrusted,
    sanitize_line,
    shorten_id,
)
from waggle.workqueue.scheduling import leaderboard, status_cache
from waggle.worktree import undo_log
from waggle.worktree.apply import apply_change
from waggle.worktree.commits import to_display_path
from waggle.worktree.diff import (
    SensitiveFile,
    build_diffstat,
    build_patch,
    find_sensitive_files_in_commit,
)
from waggle.worktree.undo_log import AppliedRecord

_UNFINISHED = frozenset({None, "paused", "stopped"})
"""The statuses of a run whose agent may continue."""


class Difference(Model, frozen=True, kw_only=True):
    """A change as a unified diff."""

    candidate: str
    against: str
    diff: str
    """Encoding this text with `encoding` gives the exact bytes of the diff."""
    encoding: Literal["utf-8", "latin-1"] = "utf-8"
    obeyed: list[SensitiveFile] = msgspec.field(default_factory=list)
    """Changed files that the user's own tools would load or run."""
    shared: str = ""
    """The author's edits to shared files, which are applied with the candidate."""
    unfinished: str = ""
    """Whose unfinished work this is, and as of when. `candidate` is then empty."""
    texts: dict[str, str] = msgspec.field(default_factory=dict)
    """If two candidates are compared, the whole text of each that is one, by id."""


def find_leading_candidate(context: Context, task: Task) -> BallotCandidate:
    """Return the task's top candidate; raise `not_found` if it has none or it is not synced."""
    outcome = leaderboard.rank_candidates(context.space, task.id)
    if outcome.winner is not None:
        leaderboard.require_candidate_files(context.space, outcome.winner)
        return outcome.winner
    queue_task = status_cache.find_task(context.space.store_dir, task.id)
    if (
        queue_task is not None and queue_task.result is not None
    ):  # The queue excuses tests that already fail.
        queued = load_candidate(context, queue_task.result)
        if queued.rejected is None:
            leaderboard.require_candidate_files(context.space, queued)
            return queued
    if not outcome.places:
        raise WaggleError(
            "not_found",
            f"task {shorten_id(task.id)} {quote_untrusted(task.body.title, 60)} has no candidates "
            "yet",
            "Run `waggle tasks` and specify another task.",
        )
    if task.body.wants_answer:
        raise WaggleError(
            "not_found",
            f"task {shorten_id(task.id)} has no answer that can be chosen",
            f"`waggle show {shorten_id(task.id)}` lists its answers and says why.",
        )
    best_id = shorten_id(outcome.places[0].candidate.id)
    raise WaggleError(
        "not_found",
        sanitize_line(outcome.said, 300),
        f"`waggle diff {best_id}` shows the best candidate's changes, and `waggle apply "
        f"{best_id}` applies them anyway.",
    )


def _format_diff(result: Difference) -> Iterator[str]:
    for candidate, answer in result.texts.items():
        yield f"answer {shorten_id(candidate)}"
        yield from format_text(candidate, answer, None)
    if result.texts.keys() >= {result.candidate, result.against}:
        if result.texts[result.candidate] == result.texts[result.against]:
            yield "the two texts are identical"
        return
    if result.unfinished:
        yield f"! {sanitize_line(result.unfinished, 300)}"
    yield from format_sensitive_files(result.obeyed)
    if result.shared:
        yield "! changes to shared files are shown at the end"
    if not result.diff:
        yield "no changes"
        return
    text = result.diff.encode(result.encoding).decode(errors="surrogateescape") + result.shared
    lines = text.removesuffix("\n").split("\n")
    escaped = [escape_invisible(line) for line in lines]
    # Windows line endings are escaped too, but do not deserve a warning.
    if any(new != old and new != f"{old[:-1]}\\r" for new, old in zip(escaped, lines, strict=True)):
        yield "! invisible characters are shown as escapes, such as \\x1b and \\u202e"
    yield from escaped


@operation(
    "diff",
    example="waggle diff claude codex",
    show=_format_diff,
    reads=True,
    output_style="diff",
    tool=Tool(
        "Show a candidate's changes.",
        arguments=(CANDIDATE, Arg("other", "to compare with")),
    ),
    in_race="results",
)
def diff(
    context: Context,
    candidate: Annotated[
        str | None,
        arg(
            "[TASK|CANDIDATE]",
            "an agent name or id (default, or for a task: the top candidate)",
        ),
    ] = None,
    other: Annotated[str | None, arg("[CANDIDATE]", "another candidate to compare with")] = None,
    *,
    stat: Annotated[bool, opt("show only the number of changed lines per file")] = False,
    text: Annotated[bool, opt("treat binary files, such as images and archives, as text")] = False,
) -> Difference:
    """Show a candidate's changes.

    The candidate is compared with its base commit, or with another candidate if you name one. For
    a running task, show what its agent has changed so far; name the agent if it has several.
    """
    requested_task, candidate_id = context.resolve_task_or_candidate(candidate, newest=True)
    if (
        candidate
        and not candidate_id
        and not requested_task.body.wants_answer
        and (work := _find_unfinished_work(context, requested_task, other))
    ):
        difference = _build_difference(context, work.base, work.commit, stat=stat, text=text)
        return replace(difference, unfinished=work.caption)
    selected = (
        load_candidate(context, candidate_id)
        if candidate_id
        else find_leading_candidate(context, requested_task)
    )
    task = candidates.get_task_id(context.space.refresh_view(), selected.id)
    if not candidate_id:
        last_shown.record_leader(context, task, selected.id)
    other_candidate = load_candidate(context, other, task) if other else None
    leaderboard.require_candidate_files(context.space, selected, other_candidate)
    if other_candidate and (is_answer(selected) or is_answer(other_candidate)):
        return _compare_texts(context, selected, other_candidate, stat=stat, text=text)
    revision = resolve_candidate_revision(context, selected)
    against = (
        resolve_candidate_revision(context, other_candidate) if other_candidate else selected.base
    )
    if revision is None or is_answer(selected):
        content = read_answer_text(context.space, selected)
        return Difference(candidate=selected.id, against="nothing", diff=content)
    return replace(
        _build_difference(context, against, revision, stat=stat, text=text),
        candidate=selected.id,
        shared="" if other_candidate else format_edits_diff(context.space, selected.id),
    )


def _compare_texts(
    context: Context, first: BallotCandidate, second: BallotCandidate, *, stat: bool, text: bool
) -> Difference:
    """Return both candidates whole, because independent texts have few lines in common."""
    pair = (first, second)
    texts = {item.id: read_answer_text(context.space, item) for item in pair if is_answer(item)}
    difference = Difference(candidate=first.id, against=second.id, diff=texts.get(first.id, ""))
    for item in pair:
        if item.id not in texts and (revision := resolve_candidate_revision(context, item)):
            difference = _build_difference(context, item.base, revision, stat=stat, text=text)
    return replace(difference, candidate=first.id, texts=texts)


def _build_difference(
    context: Context, against: str | None, revision: str, *, stat: bool, text: bool
) -> Difference:
    raw = (
        build_diffstat(context.repository, against, revision)
        if stat
        else build_patch(context.repository, against, revision, text=text)
    )
    encoding: Literal["utf-8", "latin-1"] = "utf-8"
    try:
        content = raw.decode()
    except UnicodeDecodeError:
        content, encoding = raw.decode("latin-1"), "latin-1"
    return Difference(
        candidate="",
        against=against or "nothing",
        diff=content,
        encoding=encoding,
        obeyed=find_sensitive_files_in_commit(context.repository, against, revision),
    )


def _find_unfinished_work(context: Context, task: Task, agent: str | None) -> UnfinishedWork | None:
    """Return the work of a running `agent` or of the newest, or of a run that left no candidate."""
    if context.in_race:
        return None
    db, replica = context.space.refresh_view(), context.space.replica
    running = list_running_agents(context.space, task.id)
    slots = {item.slot for item in running if item.is_local}
    has_candidates = bool(leaderboard.load_ballot(context.space, task.id).candidates)
    runs = [
        run
        for run in list_runs(db, task.id, replica)
        if agent in {None, run.name}
        and (run.slot in slots if slots else not has_candidates and run.status in _UNFINISHED)
    ]
    if not runs and running and not slots and not has_candidates:
        raise WaggleError(
            "not_found",
            f"task {shorten_id(task.id)} runs on another device, which has its changes so far",
            f"Run `waggle diff {shorten_id(task.id)}` on that device.",
        )
    if not runs:
        return None
    work = find_unfinished_work(context.space, task, runs[-1])
    others = f"; for another, run `waggle diff {shorten_id(task.id)} {runs[0].name}`"
    return replace(work, caption=work.caption + others) if len(runs) > 1 else work


def resolve_candidate_revision(context: Context, candidate: BallotCandidate) -> str | None:
    """Return the commit or tree with a candidate's files, or None for a text candidate.

    Raises `not_found` if the files have not been synced yet.
    """
    if candidate.commit or not isinstance(msgspec.json.decode(candidate.content), list):
        return candidate.commit
    directory = context.space.updater.reader.find_entry_files_revision(
        get_writer_replica(candidate.author), candidate.at
    )
    if directory is None:
        raise WaggleError(
            "not_found",
            f"the files of {candidate.name}'s candidate have not been synced yet",
            "Run `waggle sync`.",
        )
    return context.space.objects.git.run_text("rev-parse", directory)


# --- apply ---------------------------------------------------------------------------------------

MAX_FILES_SHOWN = 20
"""The number of file names that are printed; `--json` lists all of them."""


class AppliedShape(Model, frozen=True, kw_only=True):
    """The changes that were applied to the working tree, or undone."""

    task: str
    candidate: str
    author: str
    paths: list[str]
    """The changed files; empty if the working tree was already in the requested state."""
    undone: bool = False
    submodules: list[str] = msgspec.field(default_factory=list)
    """Submodules that the candidate moves to another commit. They were not changed."""
    flags: tuple[str, ...] = ()
    obeyed: list[SensitiveFile] = msgspec.field(default_factory=list)
    closed: bool = False
    """Whether the task was marked as done, or reopened by an undo."""
    conflicts: list[str] = msgspec.field(default_factory=list)
    """Files that now contain conflict markers."""
    shared: list[str] = msgspec.field(default_factory=list)
    """Shared files that the author also changed. These edits are applied and undone with it."""


def _format_applied(result: AppliedShape) -> Iterator[str]:
    description = f"{sanitize_line(result.author, 60)}'s changes"
    if result.undone:
        yield (
            f"reverted {description}: "
            f"{format_truncated_list(result.paths, MAX_FILES_SHOWN) or 'no files'}"
        )
        if result.shared:
            yield (
                "also reverted its edits to shared files: "
                f"{format_truncated_list(result.shared, MAX_FILES_SHOWN)}"
            )
        if result.closed:
            yield "reopened the task"
        return
    if result.paths:
        yield f"applied {description}: {format_truncated_list(result.paths, MAX_FILES_SHOWN)}"
    elif not result.submodules:
        yield f"{description} are already applied; nothing was changed"
        return
    if result.shared:
        yield (
            "also applied its edits to shared files: "
            f"{format_truncated_list(result.shared, MAX_FILES_SHOWN)}"
        )
    yield from (f"! {sanitize_line(flag)}" for flag in result.flags)
    yield from format_sensitive_files(result.obeyed)
    if result.conflicts:
        yield (
            "! resolve the conflict markers in "
            f"{format_truncated_list(result.conflicts, MAX_FILES_SHOWN)}"
        )
    for path in result.submodules:
        yield (
            f"! submodule {sanitize_line(path)} was not updated: the candidate uses another commit"
        )
    yield f"candidate {shorten_id(result.candidate)} of task {shorten_id(result.task)}"
    yield "nothing was committed: review with `git status`, or revert with `waggle apply --undo`"


@operation(
    "apply",
    example="waggle apply --candidate claude",
    show=_format_applied,
    race_refusal="your working tree is your own candidate",
)
def apply(
    context: Context,
    task: Annotated[
        str | None,
        arg(
            "[TASK|CANDIDATE]",
            "a task, candidate or agent name (default: WAGGLE_TASK or your newest task)",
        ),
    ] = None,
    *,
    candidate: Annotated[
        str | None,
        opt("apply this candidate instead of the winner (agent name or id)", "CANDIDATE"),
    ] = None,
    undo: Annotated[bool, opt("revert the most recent apply")] = False,
    yes: Annotated[
        bool, opt("do not ask before applying files that your tools load or run")
    ] = False,
    merge: Annotated[bool, opt("write conflict markers where you changed the same lines")] = False,
) -> AppliedShape:
    """Copy a candidate's changes into your working tree.

    Applies the winner by default and commits nothing. If your own changes would be lost, nothing is
    applied. The race's task is marked as done. If the top candidate has changed since it was last
    shown to you, waggle asks first, or warns you when there is no terminal.
    """
    if undo:
        return _undo_apply(context, task)
    selected, notes = _select_candidate(context, task, candidate)
    refuse_text(selected, "nothing was applied")
    if selected.commit is None:
        raise WaggleError(
            "invalid",
            "cannot apply this candidate: its files are attachments, not a commit",
            f"Read it with `waggle diff {shorten_id(selected.id)}`.",
        )
    leaderboard.require_candidate_files(context.space, selected)
    task = candidates.get_task_id(context.space.refresh_view(), selected.id)
    base = selected.base or EMPTY_TREE  # The task was added before the first commit.
    sensitive_files = find_sensitive_files_in_commit(context.repository, base, selected.commit)

    def confirm_paths(paths: list[str]) -> None:
        to_confirm = [file for file in sensitive_files if file.asks and file.path in paths]
        if to_confirm and not yes:
            _confirm_sensitive_files(context, to_confirm, selected)

    record = AppliedRecord(task=task, candidate=selected.id, author=selected.name)
    outcome = apply_change(
        context.repository, base, selected.commit, record, confirm_paths, mark_conflicts=merge
    )
    is_finished = outcome.record is not None and not selected.is_outdated
    closing_entry = _close_race_task(context, task, selected.id) if is_finished else None
    if closing_entry is not None and outcome.record is not None:
        undo_log.record_task_done_entry(outcome.record, closing_entry)
    return AppliedShape(
        task=task,
        candidate=selected.id,
        author=selected.name,
        paths=outcome.paths,
        submodules=outcome.submodules,
        flags=(*notes, *selected.flags, *_explain_respellings(outcome.respellings)),
        obeyed=[file for file in sensitive_files if file.path in outcome.paths],
        closed=closing_entry is not None,
        conflicts=outcome.conflicts,
        shared=apply_shared_edits(context, selected.id) if outcome.record else [],
    )


def _explain_respellings(respellings: dict[str, str]) -> list[str]:
    """Return how to stage each rename that `git add` would miss because the disk ignores case."""
    notes = []
    for old, new in sorted(respellings.items(), reverse=True):  # files before their directories
        renamed = os.path.join(os.path.dirname(old), os.path.basename(new))
        source, detour, target = (
            shlex.quote(f"./{to_display_path(path)}") for path in (old, f"{old}.renamed", renamed)
        )
        notes.append(
            f"git does not notice that {to_display_path(old)} is now {to_display_path(new)}. To "
            f"stage that, run `git mv {source} {detour} && git mv {detour} {target}` in the "
            "repository's root"
        )
    return notes


def _select_candidate(
    context: Context, task: str | None, candidate: str | None
) -> tuple[BallotCandidate, tuple[str, ...]]:
    """Return the candidate to apply, and any warnings for the caller."""
    if candidate:
        chosen = context.resolve_candidate(
            candidate, task and context.resolve_task(task).id, newest_race=True
        )
        return load_candidate(context, chosen), ()
    resolved_task, candidate_id = context.resolve_task_or_candidate(task)
    if candidate_id:
        return load_candidate(context, candidate_id), ()
    leader = find_leading_candidate(context, resolved_task)
    shown = last_shown.find_previous_leader(
        context, leaderboard.load_ballot(context.space, resolved_task.id), leader
    )
    if shown is None:
        return leader, ()
    message = f"{leader.name}'s candidate now ranks first, but you were last shown {shown.name}'s"
    alternative = f"`waggle apply {shorten_id(shown.id)}` applies {shown.name}'s"
    if context.interactive and not context.confirm(f"{message}. Apply {leader.name}'s?"):
        raise WaggleError(
            "ambiguous",
            message,
            f"Nothing was changed. {alternative}, and `waggle choose` explains the ranking.",
        )
    return leader, (f"{message}: {alternative}",)


def _confirm_sensitive_files(
    context: Context, files: list[SensitiveFile], candidate: BallotCandidate
) -> None:
    """Raise `not_allowed` unless the user confirms that `files` may be applied."""
    listing = "\n".join(f"  {file.path}: {file.why}" for file in files)
    if not context.confirm(
        f"{candidate.name} changed files that your tools load or run automatically:\n{listing}\n"
        "Apply them too?"
    ):
        description = "; ".join(f"{file.path}: {file.why}" for file in files)
        raise WaggleError(
            "not_allowed",
            f"the candidate changes files that your tools load or run automatically: {description}",
            f"Nothing was changed. Review them with `waggle diff {shorten_id(candidate.id)}`, "
            f"then apply with `waggle apply {shorten_id(candidate.id)} --yes`.",
        )


def _close_race_task(context: Context, task: str, candidate: str) -> str | None:
    """Mark a local race's task as done and return the entry id. Skip other devices' tasks."""
    db, replica = context.space.refresh_view(), context.space.replica
    race_task = tasks.find_task(db, task)
    is_local_race = context.is_task_from_this_device(race_task) and list_runs(db, task, replica)
    if not is_local_race or race_task.state != "open":
        return None
    task_done(context, task, result=candidate)
    return tasks.read_task_fields(context.space.refresh_view(), task)["state"].latest_head.id


def _undo_apply(context: Context, task: str | None) -> AppliedShape:
    resolved_task, candidate_id = (
        context.resolve_task_or_candidate(task, newest=True) if task else (None, None)
    )
    with undo_log.lock_undo_log(context.repository) as directory:
        record_path = undo_log.find_latest_record_dir(
            directory, resolved_task.id if resolved_task else None, candidate_id
        )
        if record_path is None:
            raise WaggleError(
                "not_found",
                "there is no apply to undo",
                "Run `git diff` to see your uncommitted changes.",
            )
        record = undo_log.read_record(record_path)
        paths = undo_log.undo_apply(context.repository, record_path)
    return AppliedShape(
        task=record.task,
        candidate=record.candidate,
        author=record.author,
        paths=paths,
        undone=True,
        closed=_reopen_task(context, record),
        shared=apply_shared_edits(context, record.candidate, revert=True),
    )


def _reopen_task(context: Context, record: AppliedRecord) -> bool:
    """Reopen the task that `record` closed, unless its state has been changed since."""
    db = context.space.refresh_view()
    if record.closed is None or not tasks.list_tasks_by_id(db, [record.task]):  # in another space
        return False
    if tasks.read_task_fields(db, record.task)["state"].latest_head.id != record.closed:
        return False
    task_edit(context, EditRequest(task=record.task, state="open"))
    return True
