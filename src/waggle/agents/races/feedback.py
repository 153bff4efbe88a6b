"""Sending a candidate back to an agent with review comments: its prompt and starting point.

The agent starts from the candidate's files and, if its client can resume it, from the conversation
that produced them. An agent without that conversation also gets the task and the diff.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.races import resume
from waggle.agents.races.run_planning import build_next_run_plan
from waggle.agents.records import remarks
from waggle.agents.records.remarks import (
    OUTDATED_COMMENT,
    StoredRemark,
    format_comment,
    format_location,
)
from waggle.agents.records.runs import Run, list_runs
from waggle.agents.runs import author_reports, task_text
from waggle.agents.runs.instructions import build_commit_hook_prompt_hint, build_instructions
from waggle.agents.runs.prompt_parts import format_answers
from waggle.agents.runs.sessions import EarlierWork, build_earlier_work
from waggle.base.git.locate import Repository
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import prompts
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes import candidates
from waggle.core.winners.chosen_answers import find_outdated_candidates
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.diff import format_diff_for_prompt

LINE_CHARS_MAX = 200
_PREVIOUS_ATTEMPT_PROMPT = """\
{task}

---

This task was attempted before, and your files contain that attempt. It made these changes:

{change}

"""
_REVIEW_COMMENTS_PROMPT = """\
A person reviewed WHOSE change and left these comments:

{comments}

The files already contain that change. Make the requested edits and leave the rest as it is."""


def find_authoring_run(space: LocalSpace, task: str, candidate: str) -> Run | None:
    """Return the run on this device that produced `candidate`, or None."""
    local_runs = list_runs(space.refresh_view(), task, space.replica)
    author = candidates.get_origin(space.refresh_view(), candidate).author
    by_name = (run for run in local_runs if f"{space.replica}/{run.name}" == author)
    return next((run for run in local_runs if run.candidate == candidate), None) or next(
        by_name, None
    )


def plan_outdated_revisions(space: LocalSpace, task: Task) -> list[int]:
    """Send each out-of-date candidate of a local race back once, and return the new runs' slots."""
    if prompts.find_untrusted_editor(space, task.id):  # agents would not get the new text
        return []
    db, slots = space.refresh_view(), []
    sent_back = {comment.candidate for comment in remarks.list_review_comments(db, task.id)}
    outdated = find_outdated_candidates(space, task).keys() - sent_back
    for run in list_runs(db, task.id, space.replica):
        if run.status == "done" and run.base is None and run.candidate in outdated:
            plan = build_next_run_plan(space, task.id, command_lines.expand_home(run.command))
            comment = remarks.Remark(
                task=task.id, candidate=run.candidate, text=OUTDATED_COMMENT, slot=plan.slot
            )
            space.append_all([Draft(body=comment), Draft(body=plan)], Agent(name="waggle"))
            slots.append(plan.slot)
    return slots


def build_prompt_and_earlier_work(
    space: LocalSpace, task: Task, run: Run, queue_tests: Sequence[str] = ()
) -> tuple[str, EarlierWork | None]:
    """Return the prompt for a new conversation, and the earlier work that `run` continues.

    `queue_tests` are the commands that judge the run besides those of its task.
    The earlier work is None for a first attempt, which follows neither comments nor an answer.
    """
    chain = resume.list_questions_leading_to_run(space, run)
    prompt, first = _build_prompt_and_work_from_review(space, task, chain[0][0] if chain else run)
    if not task.body.wants_answer:
        prompt += build_instructions(
            run.command,
            (*queue_tests, *task.body.tests),
            build_commit_hook_prompt_hint(space.repository),
        )
    if not chain:
        return prompt, first
    candidate_ids = [first.candidate if first else None, *(asker.candidate for asker, _ in chain)]
    candidate = next(filter(None, reversed(candidate_ids)), None)
    commit = candidates.get_origin(space.refresh_view(), candidate).commit if candidate else None
    # Only its own questions: those of other agents in the race would reveal their work.
    questions = [question for _, question in chain]
    earlier = resume.build_earlier_work_for_race(space, run, questions[-1], candidate, commit)
    return prompt + format_answers(questions), earlier


def _build_prompt_and_work_from_review(
    space: LocalSpace, task: Task, run: Run
) -> tuple[str, EarlierWork | None]:
    comments = remarks.list_comments_for_run(space.refresh_view(), task.id, space.replica, run.slot)
    if not comments or task.body.wants_answer:  # an out-of-date answer is asked for again
        return task_text.load_prompt_with_answers(space, task), None
    candidate = comments[0].candidate
    commit = candidates.get_origin(space.refresh_view(), candidate).commit or ""
    comment_list = _format_comments(space.repository, commit, comments)
    request = _REVIEW_COMMENTS_PROMPT.format(comments=comment_list)
    prompt, earlier = build_prompt_and_work_from_candidate(
        space, task, run, candidate, commit, request
    )
    edited = find_task(space.refresh_view(), task.id)
    is_current = candidate not in find_outdated_candidates(space, edited)
    return prompt, replace(earlier, must_change=is_current)


def build_prompt_and_work_from_candidate(
    space: LocalSpace, task: Task, run: Run, candidate: str, commit: str, request: str
) -> tuple[str, EarlierWork]:
    """Return how `run` continues `candidate` from the files of `commit`.

    The first `WHOSE` in `request` names the candidate's author.
    """
    previous_run = find_authoring_run(space, task.id, candidate)
    request += author_reports.quote_commit_message(space, candidate)
    change = format_diff_for_prompt(space.repository, run.base or task.body.base or "", commit)
    continued = build_earlier_work(space, previous_run, run, request.replace("WHOSE", "your", 1))
    earlier = replace(continued, candidate=candidate, commit=commit, must_change=True)
    task_prompt = task_text.load_prompt_with_answers(space, task)
    task_prompt += author_reports.quote_reports(space, [candidate], ())
    introduction = _PREVIOUS_ATTEMPT_PROMPT.format(task=task_prompt, change=change)
    return introduction + request.replace("WHOSE", "that", 1), earlier


def _format_comments(repository: Repository, commit: str, comments: Sequence[StoredRemark]) -> str:
    """Format review comments as a list, each with its location and the line that it refers to."""
    rows = []
    for comment in comments:
        location = format_location(comment.path, comment.line)
        line = quote_file_line(repository, commit, comment.path, comment.line)
        rows.append(format_comment(comment.text, location + line))
    return "\n".join(rows)


def quote_file_line(repository: Repository, commit: str, path: str | None, line: int | None) -> str:
    """Return the line that a comment refers to, to follow its location, or "" if there is none."""
    if not path or not line:
        return ""
    text = (read_file_line(repository, commit, path, line) or "").strip()
    if not text:
        return ""
    return f" `{text[:LINE_CHARS_MAX]}`"


def read_file_line(repository: Repository, commit: str, path: str, line: int) -> str | None:
    """Return a line of `path` in `commit`, counting from 1, or None if there is no such line."""
    git = commits.open_common_git(repository)
    data = git.run("cat-file", "blob", f"{commit}:{path}", ok_statuses=(0, 128))
    rows = data.decode(errors="replace").split("\n")
    if rows[-1] == "":
        del rows[-1]
    return rows[line - 1] if line <= len(rows) else None
