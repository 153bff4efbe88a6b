"""The hashes by which a candidate says which version of its task's text it was made for."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cached_property
from hashlib import blake2b
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.core.log.view.registry import ExtensionPoint
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import prompts
from waggle.core.state.tasks import list_kept_hashes
from waggle.core.votes import candidates

if TYPE_CHECKING:
    from waggle.core.log.space import LocalSpace
    from waggle.core.state.tasks import Task

FIND_MISSED_MESSAGES = ExtensionPoint[Callable[[ViewSnapshot, str], dict[str, str]]](
    "missed_messages"
)
"""Returns the agents of a task, as `replica/agent`, that lack a message, each with its id."""
OUTDATED_REASON = (
    "out of date: since it was made, the task was edited, the task got a message, or the answer "
    "to a question that the task depends on has changed"
)
_TICKED_CHECKBOX = re.compile(r"^([ \t>]*(?:[-*+]|\d{1,9}[.)])[ \t]+)\[[xX]\]", re.MULTILINE)


def hash_text(prompt: str, note: str, *answers: str) -> str:
    """Hash a task's `prompt` and `note`, ignoring white space and whether checkboxes are ticked.

    `answers` are the digests of the answers that it gets. The hash is stored in the log, so this
    function must not change.
    """
    words = (" ".join(_clear_checkboxes(text).split()) for text in (prompt, note))
    joined = "\n".join((*words, *answers))
    return blake2b(joined.encode(errors="replace"), digest_size=16).hexdigest()


def _clear_checkboxes(text: str) -> str:
    if "[" not in text:  # the search takes most of the time of a hash
        return text
    return _TICKED_CHECKBOX.sub(r"\1[ ]", text)


class TextVersion(Struct, frozen=True, dict=True):
    """The current version of a task's text."""

    space: LocalSpace
    task: Task
    answers: tuple[str, ...]
    """The digests of the chosen answers of its dependencies."""

    def hash_with_note(self) -> str:
        """Return the hash of the text that an agent would get."""
        return self._hash_with_note

    @cached_property
    def prompt(self) -> str:
        """The whole prompt, if it has arrived."""
        return prompts.load_full_prompt(self.space, self.task)

    @cached_property
    def _hash_with_note(self) -> str:
        note = prompts.load_trusted_note(self.space, self.task)
        return hash_text(self.prompt, note, *self.answers)

    def hash_without_note(self) -> str:
        """Return the hash for a candidate that is published by hand, which holds under any note."""
        return hash_text(self.prompt, "\0", *self.answers)

    def list_valid_hashes(self) -> frozenset[str]:
        """Return its own hashes, and those of the texts that it merely corrects."""
        view = self.space.read_snapshot()
        current = self.hash_with_note()
        kept = list_kept_hashes(view, self.task.id, current)
        return frozenset((current, self.hash_without_note(), *kept))

    def find_outdated_candidates(self, twin: Task | None = None) -> dict[str, str]:
        """Return the candidates that were made for another text, oldest first, with its hash.

        A candidate whose agent missed a message counts too, with a hash of that message's id.
        This includes those that have landed. Candidates of earlier versions have no hash.
        With `twin`, compare the candidates of that task with this text.
        """
        view = self.space.read_snapshot()
        task = twin or self.task
        hashes = candidates.read_text_hashes(view.db, task.id)
        missed: dict[str, str] = {}
        for find_missed_messages in view.load_extensions(FIND_MISSED_MESSAGES):
            missed |= find_missed_messages(view, task.id)
        for author, message in missed.items():
            own = [row[0] for row in candidates.list_author_commits(view.db, task.id, author)]
            if task.body.wants_answer:
                own = [row[0] for row in candidates.list_by_author(view.db, task.id, author)]
            hashes |= dict.fromkeys(own, hash_text(message, ""))
        # Most texts are never edited, and then their corrections need not be read.
        if all(digest == self.hash_with_note() for digest in hashes.values()):
            return {}
        valid = self.list_valid_hashes()
        return {candidate: digest for candidate, digest in hashes.items() if digest not in valid}
