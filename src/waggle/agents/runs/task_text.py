"""The text that a task's agents see. A candidate is valid only for the text it was made for."""

from __future__ import annotations

import re
from hashlib import blake2b
from typing import TYPE_CHECKING

from waggle.agents.runs import prompts
from waggle.ranking import candidates
from waggle.state.steering import find_missed_messages
from waggle.state.tasks import list_kept_hashes
from waggle.view.trust import get_trusted_replicas

if TYPE_CHECKING:
    from waggle.space import LocalSpace
    from waggle.state.tasks import Task

OUTDATED_REASON = "out of date: the task was edited or got a message since it was made"
_TICKED_CHECKBOX = re.compile(r"^([ \t>]*(?:[-*+]|\d{1,9}[.)])[ \t]+)\[[xX]\]", re.MULTILINE)


def hash_text(prompt: str, note: str) -> str:
    """Hash a task's `prompt` and `note`, ignoring white space and whether checkboxes are ticked.

    The hash is stored in the log, so this function must not change.
    """
    words = (" ".join(_TICKED_CHECKBOX.sub(r"\1[ ]", text).split()) for text in (prompt, note))
    return blake2b("\n".join(words).encode(errors="replace"), digest_size=16).hexdigest()


def hash_task_text(space: LocalSpace, task: Task) -> str:
    """Return the hash of the text that an agent would get for `task`."""
    return hash_text(prompts.load_full_prompt(space, task), prompts.load_trusted_note(space, task))


def hash_task_prompt(space: LocalSpace, task: Task) -> str:
    """Return the hash for a candidate that is published by hand, which holds under any note."""
    return hash_text(prompts.load_full_prompt(space, task), "\0")


def list_current_hashes(space: LocalSpace, task: Task) -> frozenset[str]:
    """Return the hash of the text of `task`, and those of the texts that it merely corrects."""
    db, current = space.refresh_view(), hash_task_text(space, task)
    trusted = get_trusted_replicas(db, space.replica)
    kept = list_kept_hashes(db, task.id, current, trusted)
    return frozenset((current, hash_task_prompt(space, task), *kept))


def find_outdated_candidates(space: LocalSpace, task: Task) -> dict[str, str]:
    """Return the candidates that were made for another text, oldest first, with its hash.

    A candidate whose agent missed a message counts too, with a hash of that message's id.
    This includes those that have landed. Candidates of earlier versions have no hash.
    """
    db = space.refresh_view()
    hashes = candidates.read_text_hashes(db, task.id)
    missed = find_missed_messages(db, task.id, get_trusted_replicas(db, space.replica))
    for author, message in missed.items():
        own = candidates.list_author_commits(db, task.id, author)
        hashes |= {candidate: hash_text(message, "") for candidate, _ in own}
    current = list_current_hashes(space, task) if hashes else frozenset()
    return {candidate: digest for candidate, digest in hashes.items() if digest not in current}
