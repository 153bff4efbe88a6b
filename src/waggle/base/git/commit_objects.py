"""The bytes of commit objects, and the author of those that nobody should be credited with."""

from __future__ import annotations

from collections.abc import Sequence


def encode_commit(*, tree: str, parents: Sequence[str], author: bytes, text: str) -> bytes:
    """Encode an unsigned commit object. All ids are hexadecimal."""
    rows = [b"tree " + tree.encode()]
    rows += [b"parent " + parent.encode() for parent in parents]
    rows += [b"author " + author, b"committer " + author]
    return b"\n".join(rows) + b"\n\n" + text.encode()


NEUTRAL_AUTHOR = {
    "GIT_AUTHOR_NAME": "candidate",
    "GIT_AUTHOR_EMAIL": "candidate@waggle.invalid",
    "GIT_COMMITTER_NAME": "candidate",
    "GIT_COMMITTER_EMAIL": "candidate@waggle.invalid",
}
"""Candidate commits have a neutral author, so that voting is blind."""
