"""Overwriting the credentials that a setup command left in its files and its log.

Installers record the URLs that they used, and scripts copy settings or print variables. This finds
literal copies. It does not find what a program has deliberately encoded.
"""

from __future__ import annotations

import mmap
import os
import shutil
import stat
import tempfile
from collections.abc import Iterable, Sequence

from waggle.base.secretscan.local_values import SECRET_CHARS_MIN, WORD_CHARS_MAX
from waggle.base.utils.files import translate_write_errors
from waggle.isolation.sandbox.file_trees import contains_any, list_tree


def scrub_secrets(paths: Sequence[str], secrets: Iterable[str]) -> None:
    """Overwrite each of `secrets` in the files at or below `paths`, without following symlinks."""
    needles = sorted(map(os.fsencode, filter(_is_distinctive, secrets)), key=len, reverse=True)
    if not needles:
        return
    for root in paths:
        for entry, status in list_tree(root).items():
            if stat.S_ISREG(status.st_mode):
                with translate_write_errors(root + entry):
                    if contains_any(root + entry, needles):
                        _overwrite_in_file(root + entry, needles)


def _is_distinctive(secret: str) -> bool:
    """Return whether `secret` is unlikely to be part of an installed package by chance."""
    is_word = (secret.isalpha() or secret.isdigit()) and len(secret) < WORD_CHARS_MAX
    is_reference = secret.startswith(("~", "#", ";", "-----")) or "${" in secret
    return (
        len(secret) >= SECRET_CHARS_MIN
        and secret.isprintable()
        and not (is_word or is_reference or os.path.exists(secret))
    )


def _overwrite_in_file(path: str, needles: Sequence[bytes]) -> None:
    """Replace a file with a scrubbed copy, because it may be a hard link into the user's cache.

    Offsets stay the same, so that binary files remain readable.
    """
    directory = os.path.dirname(path)
    os.chmod(directory, os.stat(directory).st_mode | stat.S_IWUSR)
    descriptor, copy = tempfile.mkstemp(dir=directory)
    shutil.copyfile(path, copy)
    with open(descriptor, "r+b") as file, mmap.mmap(file.fileno(), 0) as content:
        for needle in needles:
            filler = b"x" * (len(needle) - 1) + (b"@" if needle.endswith(b"@") else b"x")
            start = content.find(needle, 0)
            while start >= 0:
                content[start : start + len(needle)] = filler
                start = content.find(needle, start + len(needle))
    shutil.copystat(path, copy)
    os.replace(copy, path)
