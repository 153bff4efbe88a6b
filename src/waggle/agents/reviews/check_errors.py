"""Why a question's check gave no verdict on this device, kept so that `status` can say it.

The log has no record of such a run, because the cause is local and another device may succeed.
"""

from __future__ import annotations

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils.files import read_cache_file, write_cache_file
from waggle.core.log.space import LocalSpace
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_rule import QuestionAction


def record_check_error(space: LocalSpace, task: str, answer: str, error: WaggleError) -> None:
    """Remember that the check of `task` on `answer` has ended with `error`."""
    text = f"{error.message}. {error.next_step}"
    write_cache_file(_get_error_path(space, task, answer), msgspec.json.encode(text))


def find_check_error(space: LocalSpace, decision: AnswerDecision) -> str:
    """Return the last error of a check that `decision` still waits for, or "" if there is none."""
    if not decision.terms.has_check:
        return ""
    proposal = decision.propose()
    if proposal.action is not QuestionAction.CHECK:
        return ""
    for conclusion in proposal.conclusions:
        for answer in conclusion.answers:
            if text := read_cache_file(_get_error_path(space, decision.task, answer.id), str):
                return text
    return ""


def _get_error_path(space: LocalSpace, task: str, answer: str) -> str:
    return space.get_run_path(task, f"check-{answer[:16]}.error.json")
