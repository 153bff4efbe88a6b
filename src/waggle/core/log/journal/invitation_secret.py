"""Take an invitation's secret out of the environment, so that no child process inherits it."""

from __future__ import annotations

import os
from collections.abc import Mapping

SECRET_VARIABLE = "WAGGLE_INVITE"  # noqa: S105 - the name of a variable
FILE_VARIABLE = "WAGGLE_INVITE_FILE"
_SECRET_CHARS_MIN = 40
"""A shorter value is not a secret, and could occur in other variables by chance."""
_withheld: dict[str, str] = {}
"""The two variables as this process received them."""


def withhold_at_startup() -> None:
    """Withhold the invitation that this run of the program was started with, if there is one."""
    _withheld.clear()
    if SECRET_VARIABLE in os.environ or FILE_VARIABLE in os.environ:
        withhold_from_children()


def withhold_from_children() -> None:
    """Move the invitation from this process's environment into its memory."""
    for name in _list_revealing_variables(os.environ):
        value = os.environ[name]
        if name in {SECRET_VARIABLE, FILE_VARIABLE}:
            _withheld[name] = value
        _erase_variable(name)


def remove_from(environ: Mapping[str, str]) -> Mapping[str, str]:
    """Return `environ` without the invitation."""
    names = _list_revealing_variables(environ)
    if not names:
        return environ
    return {name: environ[name] for name in environ if name not in names}


def get_variable(environ: Mapping[str, str], name: str) -> str | None:
    """Return one of the two variables, even if it was removed from `environ` or withheld."""
    return environ.get(name, os.environ.get(name, _withheld.get(name)))


def _list_revealing_variables(environ: Mapping[str, str]) -> list[str]:
    """Return the two variables if they are set, and others that contain the same secret."""
    secret = environ.get(SECRET_VARIABLE, "").strip()
    return [
        name
        for name, value in environ.items()
        if name in {SECRET_VARIABLE, FILE_VARIABLE}
        or (len(secret) >= _SECRET_CHARS_MIN and secret in value)
    ]


def _erase_variable(name: str) -> None:
    """Unset a variable, and overwrite the original that `ps e` and /proc would still show."""
    import ctypes

    getenv = ctypes.CDLL(None).getenv
    getenv.restype = ctypes.c_void_p
    if address := getenv(os.fsencode(name)):
        ctypes.memset(address, ord("x"), len(ctypes.string_at(address)))
    del os.environ[name]
