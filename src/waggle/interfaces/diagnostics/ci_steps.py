"""List every step of the project's CI with its state. This runs none of them."""

from __future__ import annotations

from itertools import groupby

from waggle.base.utils.text import sanitize_line
from waggle.interfaces.diagnostics.findings import Diagnoses, make_ok, make_warning
from waggle.workqueue.project.checkout import Checkout
from waggle.workqueue.project.detection import (
    build_proposal,
    describe_check,
    summarize_unrun_checks,
)
from waggle.workqueue.settings.policy import POLICY_FILE, WorkPolicy

_HOW_TO_SETTLE = f"""\
To run one, add its command to `tests`, `slow_tests` or `setup` in {POLICY_FILE}, with the same
directory and variables. Write a whole script as `cd DIR && NAME=value bash -e -c 'SCRIPT'`.
`waggle init --write` adds those without a remark in parentheses.
No command matches an action, an unread file, or a step with a value that only CI knows:
add an equivalent command if there is one, and skip the step with that reason.
To leave one out, add `"KEY" = "the reason"` below `[skipped]`, with the key in quotes above.
A key is FILE/JOB/STEP; FILE/JOB skips the rest of a job, and FILE the rest of a file."""


def check_ci_steps(checkout: Checkout, settings: WorkPolicy) -> Diagnoses:
    """Yield the steps that `settings` settle, those that are not run, and unused keys."""
    checks = build_proposal(checkout, settings).checks
    for state in ("no check", "run", "skipped"):
        settled = [check for check in checks if check.state == state]
        for (job, reason), group in groupby(settled, lambda check: (check.job_key, check.reason)):
            details = (job, ", ".join(check.name for check in group), sanitize_line(reason))
            yield make_ok("ci-steps", f"CI, {state}: {': '.join(filter(None, details))}")
    if unrun := [check for check in checks if check.state == "not run"]:
        lines = [*map(describe_check, unrun), _HOW_TO_SETTLE]
        yield make_warning("unrun-checks", summarize_unrun_checks(unrun), "\n".join(lines))
    keys = {key for check in checks for key in check.keys}
    for key in sorted(settings.skipped.keys() - keys):
        yield make_warning(
            "unused-skip",
            f'"{sanitize_line(key)}" in [skipped] matches no step that CI runs for a change',
            f"Remove it from {POLICY_FILE}, or use a key that `waggle doctor` prints.",
        )
