"""A result goes back to its agent: what it goes on from, and what it is told of a person's remarks.

The agent has the result's files before it and, where its client can take it up, the conversation in
which it made them. Who comes anew is told the task and the change besides.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from waggle.agents import prompts, resuming
from waggle.agents.conversations import EarlierWork, continue_run
from waggle.choice import candidates
from waggle.git.locate import Repository
from waggle.space import LocalSpace
from waggle.state import remarks
from waggle.state.remarks import StoredRemark, place_of
from waggle.state.runs import Run, runs
from waggle.state.tasks import Task
from waggle.worktree import commits
from waggle.worktree.change import as_told

LINE_CHARS_MAX = 200
_ANEW = """{task}

---

This was tried before, and the result is in your files. It changed:

{change}

"""
_REMARKS = """A person has looked at {whose} result and remarks:

{remarks}

The files are as in that result. Change what is asked for, and leave the rest as it is."""


def maker(space: LocalSpace, task: str, candidate: str) -> Run | None:
    """The run of this device that made a result; None where there is none."""
    mine = runs(space.fresh(), task, space.replica)
    author = candidates.origin(space.fresh(), candidate).author
    by_name = (one for one in mine if f"{space.replica}/{one.name}" == author)
    return next((one for one in mine if one.candidate == candidate), None) or next(by_name, None)


def beginning(space: LocalSpace, task: Task, run: Run) -> tuple[str, EarlierWork | None]:
    """What a run's agent is told who comes anew, and what the run goes on from.

    None for a first try, which follows neither remarks nor an answer.
    """
    chain = resuming.trace_questions(space, run)
    if not chain:
        return _begin_with_remarks(space, task, run)
    prompt, first = _begin_with_remarks(space, task, chain[0][0])
    results = [first.result if first else None, *(asker.candidate for asker, _ in chain)]
    result = next(filter(None, reversed(results)), None)
    commit = candidates.origin(space.fresh(), result).commit if result else None
    # Only its own questions: those of other agents in the race would reveal their work.
    questions = [question for _, question in chain]
    earlier = resuming.plan_race_resumption(space, run, questions[-1], result, commit)
    return prompt + resuming.format_answers(questions), earlier


def _begin_with_remarks(space: LocalSpace, task: Task, run: Run) -> tuple[str, EarlierWork | None]:
    whole = prompts.whole(space, task)
    said = remarks.sent_back(space.fresh(), task.id, space.replica, run.slot)
    if not said:
        return whole, None
    result, before = said[0].candidate, maker(space, task.id, said[0].candidate)
    made = candidates.origin(space.fresh(), result)
    base, commit = run.base or task.body.base or "", made.commit or ""
    listed = _listed(space.repository, commit, said)
    change = as_told(space.repository, base, commit)
    continued = continue_run(space, before, run, _REMARKS.format(whose="your", remarks=listed))
    earlier = replace(continued, result=result, commit=commit, must_change=True)
    told = _REMARKS.format(whose="that", remarks=listed)
    return f"{_ANEW.format(task=whole, change=change)}{told}", earlier


def _listed(repository: Repository, commit: str, said: Sequence[StoredRemark]) -> str:
    """The remarks as a list, each with its place and the line as it stands there."""
    rows = []
    for one in said:
        text = one.text.strip().replace("\n", "\n  ")
        line = line_of(repository, commit, one.path, one.line) if one.path and one.line else ""
        shown = f" `{line.strip()[:LINE_CHARS_MAX]}`" if line and line.strip() else ""
        place = place_of(one.path, one.line)
        rows.append(f"- {place}{shown}: {text}" if place else f"- {text}")
    return "\n".join(rows)


def line_of(repository: Repository, commit: str, path: str, line: int) -> str | None:
    """A line of a file as a commit has it, counted from 1; None where it has no such line."""
    git = commits.main_git(repository)
    data = git.run("cat-file", "blob", f"{commit}:{path}", ok=(0, 128))
    rows = data.decode(errors="replace").split("\n")
    if rows[-1] == "":
        del rows[-1]
    return rows[line - 1] if line <= len(rows) else None
