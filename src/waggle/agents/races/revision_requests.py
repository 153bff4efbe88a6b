"""Checks a request to revise a candidate, and finds the agent and the lines that it means."""

from __future__ import annotations

import os
import re

from waggle.agents import command_lines
from waggle.agents.races import feedback
from waggle.agents.records.runs import list_race_tasks
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import sanitize_line, shorten_id
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.format.entry import format_writer
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates
from waggle.core.votes.candidates import CandidateOrigin
from waggle.isolation.worktree import commits


def require_revisable(
    space: LocalSpace, task: Task, candidate_id: str, origin: CandidateOrigin
) -> None:
    """Raise `invalid` or `not_allowed` unless a local agent may continue from the candidate."""
    if task.body.wants_answer:
        is_raced = task.id in list_race_tasks(space.refresh_view())  # workers leave those alone
        command = f"race --resume --task {shorten_id(task.id)}" if is_raced else "work"
        raise WaggleError(
            "invalid",
            "an answer cannot be sent back to its agent; nothing was started",
            f"To ask again with your comment, run `waggle task edit {shorten_id(task.id)} --note "
            f"TEXT`, and then `waggle {command}`.",
        )
    if origin.commit is None:
        raise WaggleError(
            "invalid",
            f"candidate {shorten_id(candidate_id)} cannot be sent back to its agent, because it "
            "is not a commit",
            "Nothing was started. An agent can revise only a change to the repository, not a "
            "text or a set of files.",
        )
    _require_trusted_author(space, origin.author)


def _require_trusted_author(space: LocalSpace, author: str) -> None:
    """Raise `not_allowed` if the author's device is untrusted, since agents obey its files."""
    device = get_writer_replica(author)
    if not space.read_snapshot().trusts(device):
        raise WaggleError(
            "not_allowed",
            f"{format_writer(author)} made this candidate on a device that you do not trust, so "
            "your agents will not continue from its files",
            f"If the device is yours, run `waggle members trust {device[:8]} --operator --reason "
            "TEXT`.",
        )


def find_author_command(space: LocalSpace, task: str, candidate_id: str) -> str:
    """Return the command of the local agent that made a candidate, or raise `environment`."""
    run = feedback.find_authoring_run(space, task, candidate_id)
    if run is None:
        author = candidates.get_origin(space.refresh_view(), candidate_id).author
        is_local = author.startswith(f"{space.replica}/")
        author_name = label_writer(author, space.replica)
        reason = "was not started by waggle" if is_local else "runs on another device"
        raise WaggleError(
            "environment",
            f"{author_name}, who made this candidate, {reason}, so there is no agent to send "
            "it back to",
            "Nothing was started. Run the command again with `--agent CMD`; that agent gets "
            "the task, the change and your comments.",
        )
    return command_lines.expand_home(run.command)


def resolve_location(
    repository: Repository, origin: CandidateOrigin, location: str, subdirectory: str
) -> tuple[str | None, int | None]:
    """Resolve `PATH[:LINE]` to a file and line in the candidate, or raise `not_found`.

    The path may be relative to `subdirectory` or to the root. "" means the whole candidate.
    """
    if not location:
        return None, None
    for path in _list_possible_paths(location, subdirectory):
        if any(
            commits.commit_has_path(repository, commit, path)
            for commit in (origin.commit, origin.base)
        ):
            return path, None
    match = re.fullmatch(r"(.+):([0-9]{1,9})", location, re.DOTALL)
    if match and (line := int(match[2])):
        for path in _list_possible_paths(match[1], subdirectory):
            if feedback.read_file_line(repository, origin.commit or "", path, line) is not None:
                return path, line
    raise WaggleError(
        "not_found",
        f"{sanitize_line(location)} does not exist in the candidate; nothing was started",
        "Give a path relative to the repository root, and a line number in the candidate's "
        "version. To see the candidate's changes, run `waggle diff RESULT`.",
    )


def _list_possible_paths(path: str, subdirectory: str) -> list[str]:
    paths = (os.path.join(subdirectory, path), path)
    return list(dict.fromkeys(map(os.path.normpath, paths)))
