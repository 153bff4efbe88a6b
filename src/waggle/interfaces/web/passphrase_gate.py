"""Checks the passphrase of each write from the public origin, and limits wrong guesses."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Mapping

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_count
from waggle.core.log.journal import operator_key

FAILURES_BEFORE_DELAY = 3
FIRST_DELAY_S = 15
DELAY_S_MAX = 15 * 60


def compute_delay_s(failures: int) -> int:
    """Return how long no passphrase is checked after `failures` wrong ones in a row."""
    if failures < FAILURES_BEFORE_DELAY:
        return 0
    return min(FIRST_DELAY_S << (failures - FAILURES_BEFORE_DELAY), DELAY_S_MAX)


class PassphraseGate:
    """Checks passphrases against the operator's key file, and remembers none of them."""

    def __init__(self, environ: Mapping[str, str], monotonic_s: Callable[[], float]) -> None:
        self._environ = environ
        self._monotonic_s = monotonic_s
        self._lock = threading.Lock()
        self._failures = 0
        self._blocked_until_s = -math.inf

    def require_passphrase(self, passphrase: str) -> None:
        """Raise `not_allowed` unless `passphrase` unlocks the key, or `limit` after wrong ones.

        Raise the errors of `operator_key.require_passphrase` if the key is unprotected or gone.
        """
        operator_key.require_passphrase(self._environ, "nothing was done")
        if not passphrase:
            raise WaggleError(
                "not_allowed",
                "nothing was done: every change from this address needs your passphrase",
                "Enter the passphrase of your operator key.",
            )
        # One check at a time, or concurrent guesses would all start before the first had failed.
        with self._lock:
            remaining_s = self._blocked_until_s - self._monotonic_s()
            if remaining_s > 0:
                raise WaggleError(
                    "limit",
                    "nothing was done: there were too many wrong passphrases, so this one was not "
                    "checked",
                    f"{_advise_retry(remaining_s)} If they were not yours, run "
                    "`waggle web --sign-out-all` on your computer.",
                )
            if operator_key.is_correct_passphrase(self._environ, passphrase):
                self._failures = 0
                return
            self._failures += 1
            delay_s = compute_delay_s(self._failures)
            self._blocked_until_s = self._monotonic_s() + delay_s
        raise WaggleError(
            "not_allowed",
            "nothing was done: wrong passphrase for the operator key",
            _advise_retry(delay_s),
        )


def _advise_retry(delay_s: float) -> str:
    if delay_s == 0:
        return "Try again."
    if delay_s <= 60:
        return f"Try again in {format_count(math.ceil(delay_s), 'second')}."
    return f"Try again in {format_count(math.ceil(delay_s / 60), 'minute')}."
