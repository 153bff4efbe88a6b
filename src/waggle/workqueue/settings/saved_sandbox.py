"""Decide whether an earlier command's choice to do without a sandbox still holds."""

from __future__ import annotations

from waggle.base.utils.user_dirs import create_worktrees_dir
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.refusal import NoSandboxError
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.suite_config import TestOptions


def lacks_sandbox(checkout: Checkout, options: TestOptions) -> bool:
    """Return whether `options` disable the sandbox on a machine where none works anyway."""
    if not options.disables_sandbox:
        return False
    runs_dir, policy = create_worktrees_dir(checkout.environ), SandboxPolicy(allowed_hosts=())
    try:
        backend.select_sandbox(checkout.repository, runs_dir, policy, checkout.environ)
    except NoSandboxError:  # the user has chosen to run all the same
        return True
    return False


def keep_sandbox_disabled(checkout: Checkout, saved: TestOptions) -> bool:
    """Return whether a later command goes without a sandbox as `saved` did, and warn if so."""
    if checkout.environ.get("WAGGLE_SANDBOX"):
        return False
    if not saved.lacked_sandbox:
        advice = "To use the sandbox, set the environment variable WAGGLE_SANDBOX=auto."
    elif lacks_sandbox(checkout, saved):
        advice = "No sandbox works here yet. waggle will use one as soon as it does."
    else:
        return False
    checkout.warn(
        "This command uses no sandbox for any agents or tests that it runs, because the earlier "
        f"race or worker was started with --no-sandbox. {advice}"
    )
    return True
