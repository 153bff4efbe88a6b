"""Read the results of a finished command from its reports, or else from its output."""

from __future__ import annotations

import os

import msgspec

from waggle.base.utils.process import TAIL_BYTES_PER_LINE, read_last_lines
from waggle.testrunner.ecosystems.reporter_env import ReporterEnv
from waggle.testrunner.runs import reporting
from waggle.testrunner.runs.output_parser import parse_summary
from waggle.testrunner.runs.results import TestResults

OUTPUT_LINES_MAX = 20_000
"""Maximum number of output lines that are parsed for test results."""


def read_results(reporter_env: ReporterEnv, log: str, status: int) -> TestResults | None:
    """Return what the reports of a command that exited with `status` say, or else its `log`."""
    output = read_last_lines(log, OUTPUT_LINES_MAX)
    reported = reporting.read_results(reporter_env)
    if reported and reported.incomplete and status and not reported.outcomes:
        reported = _treat_as_start_error(reported, output)
    if reported is None:
        reported = _parse_output_summary(log, output)
    is_refused = reported is not None and reported.refusal
    if not is_refused and reporting.complains_about_canaries(reporter_env, output):
        return msgspec.structs.replace(reported or TestResults(), canaries_ok=False)
    return reported


def _treat_as_start_error(reported: TestResults, output: str) -> TestResults | None:
    """Return the results of a runner that failed before it had reported a test.

    That is a build or load error. It says more than the missing end, and is never excused, unless
    a summary in `output` names failures.
    """
    if parse_summary(output):
        return reported
    if reported.canaries_ok is None:
        return None
    return msgspec.structs.replace(reported, incomplete="")


def _parse_output_summary(log: str, output: str) -> TestResults | None:
    """Parse `output`, the end of `log`. Its failures are only named if nothing came before it.

    Otherwise known failures at the end would excuse new ones that were not read.
    """
    summary = parse_summary(output)
    is_complete = (
        output.count("\n") + 1 < OUTPUT_LINES_MAX
        and os.path.getsize(log) <= OUTPUT_LINES_MAX * TAIL_BYTES_PER_LINE
    )
    if summary is None or is_complete:
        return summary
    return msgspec.structs.replace(summary, failing=())
