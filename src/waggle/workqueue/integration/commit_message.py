"""Commit messages on the integration branch: the agent's text, followed by waggle's trailers.

All of this is pure, so every device builds the same commits. waggle learns from its trailers what
has landed and what was reverted, so no text of an agent, a task or a hook may pass for one.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache

from waggle.base.utils.text import replace_control_chars
from waggle.isolation.merge import authorship

CANDIDATE_TRAILER, REVERT_TRAILER, AGENT_TRAILER = (
    authorship.CANDIDATE_TRAILER,
    "Waggle-Taken-Back",
    "Waggle-Agent",
)
"""Trailers that name the candidate of a commit, the candidates that it reverts, and the agent."""
REVERT_PREFIX = "Take back "
"""How a revert starts on the integration branch. All versions must build the same commit."""
SUBJECT_CHARS_MAX = 120
_CACHED_MESSAGES_MAX = 4096
"""Every snapshot of the queue needs the message of every commit on the branch."""
_RESERVED_KEY = re.compile(
    rf"\W*({CANDIDATE_TRAILER}|{REVERT_TRAILER}|{AGENT_TRAILER})\s*:", re.IGNORECASE
)
_SCISSORS = re.compile(r"\S* -+ >8 -+")
"""Git looks for no trailers below such a line."""
_CONTROL_CHARACTERS = re.compile(
    r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ud800-\udfff"
    r"\ufeff\ufffe\uffff\U000e0000-\U000e007f]"
)
"""Listed explicitly because `str.isprintable` depends on the version of Python."""
_TRAILER_BLOCK = re.compile(r"([A-Za-z0-9-]+: .*\n([ \t].*\n)*)+")


@lru_cache(_CACHED_MESSAGES_MAX)
def build_commit_message(title: str, message: str, agent: str, candidate: str) -> str:
    """Return the agent's `message`, or else the task's `title`, with waggle's trailers."""
    text = clean_message(message) or format_subject(title) or "(no title)"
    return append_trailers(
        text, [f"{AGENT_TRAILER}: {format_subject(agent)}", f"{CANDIDATE_TRAILER}: {candidate}"]
    )


def reword_revert(message: str) -> str:
    """Return `message` with the subject that `git revert` would write, if it is waggle's revert.

    Tools that check commit messages, such as commitlint, make an exception for that subject.
    """
    subject, _, body = message.partition("\n")
    trailers = list_waggle_trailers(message)
    only_reverts = trailers and all(line.startswith(REVERT_TRAILER) for line in trailers)
    if not (only_reverts and subject.startswith(REVERT_PREFIX)):
        return message
    return f'Revert "{subject.removeprefix(REVERT_PREFIX)}"\n{body}'


def format_subject(text: str) -> str:
    """Return `text` as one short line that cannot be mistaken for one of waggle's trailers."""
    line = " ".join(replace_control_chars(text).split())
    if _RESERVED_KEY.match(line):
        line = line.replace(":", "")
    return line if len(line) <= SUBJECT_CHARS_MAX else f"{line[: SUBJECT_CHARS_MAX - 1]}…"


def clean_message(message: str) -> str:
    """Return `message` without control characters, waggle's trailers and surplus blank lines."""
    lines = [line.rstrip() for line in _CONTROL_CHARACTERS.sub("", message).split("\n")]
    kept = [line for line in lines if not (_RESERVED_KEY.match(line) or _SCISSORS.match(line))]
    return re.sub(r"\n{3,}", "\n\n", "\n".join(kept)).strip("\n")


def list_waggle_trailers(message: str) -> list[str]:
    """Return waggle's trailers in a `message` that waggle built."""
    prefixes = (f"{AGENT_TRAILER}:", f"{CANDIDATE_TRAILER}:", f"{REVERT_TRAILER}:")
    return [line for line in message.split("\n") if line.startswith(prefixes)]


def append_trailers(message: str, trailers: Sequence[str]) -> str:
    """Return `message` with `trailers` at the end of its trailer block, each at most once."""
    text = message.rstrip("\n") + "\n"
    _, has_body, last_paragraph = text.rpartition("\n\n")
    block = last_paragraph if has_body and _TRAILER_BLOCK.fullmatch(last_paragraph) else ""
    added = "".join(f"{trailer}\n" for trailer in trailers if trailer not in block.split("\n"))
    return f"{text}{added}" if block or not added else f"{text}\n{added}"
