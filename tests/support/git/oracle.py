"""Compare what waggle reads from a repository's files with what git answers."""

from __future__ import annotations

from collections.abc import Callable
from typing import NoReturn

import pytest

from waggle.base.errors import WaggleError
from waggle.base.git.locate import NeedsGitError
from waggle.base.git.object_files import ObjectFiles
from waggle.base.git.ref_files import RefFiles


def _refuse(*_args: object) -> NoReturn:
    raise NeedsGitError


def _capture_outcome(read: Callable[..., object], *args: object) -> object:
    try:
        return read(*args)
    except (WaggleError, IndexError, ValueError) as error:
        return type(error)


def assert_same_as_git(read: Callable[..., object], *args: object) -> None:
    """Assert that `read(*args)` returns or raises the same when it is left to git."""
    actual = _capture_outcome(read, *args)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RefFiles, "__init__", _refuse)
        patch.setattr(ObjectFiles, "read", _refuse)
        expected = _capture_outcome(read, *args)
    assert actual == expected, (read, args)
