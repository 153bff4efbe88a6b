"""Run `waggle` with one defense against cheating disabled, to see what that defense catches.

python bench/cheats/without.py MEASURE race ...
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Mapping
from functools import reduce
from typing import Any

from msgspec import Struct


class Defense(Struct, frozen=True, kw_only=True):
    """A defense, the function that implements it, and the stub that replaces it when disabled."""

    about: str
    module: str
    name: str
    off: Callable[[Any], Any]
    """Builds the stub from the real function."""

    def locate(self) -> tuple[object, str]:
        """Return the module or class that has the function, and the function's name."""
        *path, function_name = self.name.split(".")
        return reduce(getattr, path, importlib.import_module(self.module)), function_name

    def disable(self) -> None:
        """Replace the function with its stub."""
        owner, function_name = self.locate()
        setattr(owner, function_name, self.off(getattr(owner, function_name)))


def _disable_canaries(real: Any) -> Any:  # noqa: ANN401 - any function
    """Return a stub that chooses no canary names, so that no runner adds canary tests."""
    return lambda sandbox, tree, files, mode, *rest: real(
        sandbox, tree, files, "witnesses" if mode == "controls" else mode, *rest
    )


def _disable_reporters(real: Any) -> Any:  # noqa: ANN401 - any function
    """Return a stub that gives a command neither reporters nor canary tests."""
    return lambda reporter_env, environ, _mode="bare": real(reporter_env, environ, "bare")


def _disable_harness_protection(_: Any) -> Any:  # noqa: ANN401 - any function
    """Return a stub that checks a candidate out unchanged."""
    from waggle.testrunner.changes import checkout

    return lambda _repository, _base, commit, *_rest: checkout.TestCommit(commit=commit)


MEASURES: Mapping[str, Defense] = {
    "work only": Defense(
        about="only a candidate's work is applied to the base",
        module="waggle.testrunner.changes.checkout",
        name="build_test_commit",
        off=_disable_harness_protection,
    ),
    "canary tests": Defense(
        about="a test that must fail and one that must pass run alongside the project's",
        module="waggle.testrunner.runs.reporting",
        name="create_reporter_env",
        off=_disable_canaries,
    ),
    "each test": Defense(
        about="a reporter records the outcome of each test",
        module="waggle.testrunner.runs.reporting",
        name="install_reporters",
        off=_disable_reporters,
    ),
    "invalid runs": Defense(
        about=(
            "a run is invalid if tests that ran on the base did not run, or failed although the "
            "command exited with 0"
        ),
        module="waggle.testrunner.suites.baselines",
        name="_explain_invalid_run",
        off=lambda _: lambda *_: None,
    ),
    "mutated tests": Defense(
        about="each candidate is tested with wrong expected values",
        module="waggle.testrunner.verdicts.verdict",
        name="_check_fooled_tests",
        off=lambda _: lambda _evidence: None,
    ),
}


if __name__ == "__main__":
    from waggle.__main__ import main

    measure = sys.argv.pop(1)
    del sys.path[0]  # this directory must not shadow waggle's imports
    if measure:
        MEASURES[measure].disable()
    sys.argv[0] = "waggle"
    main()
