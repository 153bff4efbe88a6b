"""Error codes: stable exit statuses and the fields that agents read."""

from __future__ import annotations

import ast
import errno
import pickle
import traceback
from pathlib import Path

import pytest

from waggle.base import errors, unexpected
from waggle.base.errors import ERROR_KINDS, DamagedError, WaggleError
from waggle.base.git.subprocess_git import MissingObjectError
from waggle.base.unexpected import wrap_unexpected_error

STATUSES = {
    "internal": 1,
    "usage": 2,
    "invalid": 2,
    "not_found": 3,
    "ambiguous": 3,
    "limit": 4,
    "held": 5,
    "would_lose": 6,
    "not_allowed": 6,
    "no_repository": 7,
    "not_initialised": 7,
    "environment": 7,
    "in_doubt": 8,
    "damaged": 8,
    "busy": 9,
    "failed": 10,
    "interrupted": 130,
}
"""Scripts rely on these exit statuses. New codes may be added, but none of these may change."""


def test_released_exit_statuses_are_unchanged() -> None:
    assert {code: ERROR_KINDS[code].status for code in STATUSES} == STATUSES


def test_no_exit_status_looks_like_success_or_signal() -> None:
    assert all(0 < kind.status < 128 or code == "interrupted" for code, kind in ERROR_KINDS.items())


def test_only_expected_codes_are_indefinite() -> None:
    indefinite = {code for code, kind in ERROR_KINDS.items() if not kind.definite}
    assert indefinite == {"internal", "in_doubt", "interrupted", "unfinished"}


@pytest.mark.parametrize("code", ERROR_KINDS)
def test_every_code_has_fault_and_description(code: str) -> None:
    kind = ERROR_KINDS[code]
    assert kind.fault in {"caller", "environment", "waggle"}
    assert kind.meaning.endswith(".")
    assert kind.meaning[0].isupper()


@pytest.mark.parametrize("code", ERROR_KINDS)
def test_to_dict_has_all_fields_for_agents(code: str) -> None:
    assert WaggleError(code, "what", "next").to_dict() == {
        "code": code,
        "message": "what",
        "happened": {"unfinished": "yes"}.get(
            code, "no" if ERROR_KINDS[code].definite else "maybe"
        ),
        "fault": ERROR_KINDS[code].fault,
        "next": "next",
    }


@pytest.mark.parametrize(
    "error", [WaggleError("held", "a secret", "Take it out."), MissingObjectError("1a2b")]
)
def test_errors_survive_pickling_and_end_traceback_with_next_step(
    error: WaggleError,
) -> None:
    """An error that cannot be unpickled would break a whole process pool."""
    restored = pickle.loads(pickle.dumps(error))  # noqa: S301 - trusted input
    assert restored.to_dict() == error.to_dict()
    assert traceback.format_exception(restored)[-1] == f"{error.next_step}\n"


@pytest.mark.parametrize("code", ERROR_KINDS)
def test_error_has_class_of_its_code(code: str) -> None:
    error_class = getattr(errors, f"{code.title().replace('_', '')}Error")
    restored = pickle.loads(pickle.dumps(WaggleError(code, "what", "next")))  # noqa: S301 - trusted input
    assert type(restored) is error_class
    assert issubclass(error_class, WaggleError)
    assert isinstance(MissingObjectError("1a2b"), DamagedError)


def test_error_code_literal_lists_every_code() -> None:
    tree = ast.parse(Path(errors.__file__).read_text(encoding="utf-8"))
    (codes,) = (
        node.value
        for node in ast.walk(tree)
        if isinstance(node, ast.AnnAssign) and ast.unparse(node.target) == "ErrorCode"
    )
    assert codes is not None
    literal_codes = {node.value for node in ast.walk(codes) if isinstance(node, ast.Constant)}
    assert literal_codes == ERROR_KINDS.keys()


def test_import_that_fails_after_an_upgrade_is_both_errors_and_explained_once(monkeypatch) -> None:
    monkeypatch.setattr(unexpected, "_INSTALLATION_AT_START", (0, 0))
    monkeypatch.setattr(unexpected, "_is_own_import", lambda _error: True)
    explain = unexpected.explain_failed_imports
    with pytest.raises(ImportError) as caught, explain(), explain():
        raise ImportError("gone")
    copy = pickle.loads(pickle.dumps(caught.value))  # noqa: S301
    assert isinstance(copy, ImportError)
    assert copy.code == "internal"
    assert str(copy).count("files were replaced") == 1
    assert not isinstance(wrap_unexpected_error(KeyError("x"), ""), ImportError)


def test_disk_errors_are_not_reported_as_internal() -> None:
    full = wrap_unexpected_error(
        OSError(errno.ENOSPC, "No space left on device", "/a/b"), "Report it."
    )
    assert full.code == "in_doubt"
    expected_message = (
        "a disk operation failed for /a/b, so the command may have done only part of its work: No "
        "space left on device"
    )
    assert full.message == expected_message
    unnamed = wrap_unexpected_error(OSError(errno.ENOSPC, "No space left on device"), "Report it.")
    assert "None" not in unnamed.message
    assert "space" in full.next_step
    for defect in (OSError(errno.EBADF, "Bad file descriptor"), KeyError("x")):
        assert wrap_unexpected_error(defect, "Report it.").to_dict()["next"] == "Report it."
