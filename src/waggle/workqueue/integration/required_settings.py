"""A worker's saved settings, with what its target has come to require since."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.policy import WorkPolicy


def add_requirements(
    settings: WorkSettings, work_policy: WorkPolicy, make_portable: Callable[[str], str]
) -> WorkSettings:
    """Return `settings` with the commands that `work_policy` has gained since they were saved.

    `make_portable` rewrites a test command so that any device can run it.
    """
    if work_policy.tests and settings.ci_steps is not None:  # they take the place of every guess
        settings = replace(settings, tests=(), ci_steps=None)
    tests, required = settings.tests, tuple(map(make_portable, work_policy.tests))
    if not {*required} <= {*tests}:  # otherwise keep their order, on which recorded results depend
        tests = tuple(dict.fromkeys([*required, *tests]))
    setup = settings.setup or work_policy.setup
    if settings.added_setup is not None:
        setup = policy.join_setup_commands(work_policy.setup, settings.added_setup)
    slow_tests = tuple(map(make_portable, work_policy.slow_tests))
    return replace(settings, tests=tests, slow_tests=slow_tests, setup=setup)
