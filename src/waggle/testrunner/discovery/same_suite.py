"""Decide whether one command already runs the tests of another, so that a proposal has one of them.

Any argument that is not known to leave the selection of tests alone makes two suites differ. This
never decides whether a step of CI is run.
"""

from __future__ import annotations

import re

from waggle.testrunner.discovery.check_trace import CheckTracer, Invocation
from waggle.testrunner.discovery.step_matching import list_relevant_variables, normalize_command
from waggle.testrunner.ecosystems.inspection import checks
from waggle.testrunner.ecosystems.readers.shell import parse_script

_REPORTING_OPTION = re.compile(
    r" (?:--(?:cov-\w[\w-]*|junit-?xml|durations|tb|verbosity|reporters?)[= ]\S+"
    r"|-cover(?:profile|mode|pkg)[= ]\S+|--cov[= ][^-\s]\S*|--cov|--coverage|-cover|-race"
    r"|-count[= ]1|-r[a-zA-Z]|-v ?\d|-v+|--ci|--no-?input)(?!\S)"
)
"""Options that add coverage, reports or a race detector to the same tests."""
_DEFAULT_TARGET = re.compile(r" (?:\./)?(?:tests?/?|\.)(?!\S)")


def includes_suite(tracer: CheckTracer, command: str, other: str) -> bool:
    """Return whether `other` runs tests, and `command` runs those and all its other checks."""
    running = tracer.trace_script(command)
    needed = tracer.trace_script(other)
    suites = _collect_suites(needed)
    if not suites or not all(invocation.is_check for invocation in needed):
        return False
    return suites <= _collect_suites(running) and tracer.is_covered(needed, running)


def have_same_variables(command: str, other: str) -> bool:
    """Return whether the two commands set the same variables that may change a result."""
    return _collect_variables(command) == _collect_variables(other)


def _collect_suites(invocations: list[Invocation]) -> set[tuple[str, str, str]]:
    """Return each test runner with its directory, and the arguments that may select tests."""
    suites = set()
    for invocation in invocations:
        if invocation.tool in checks.TEST_RUNNERS:
            step = invocation.step
            commands = parse_script(step.command).commands
            text = " ".join(map(normalize_command, commands))
            arguments = _REPORTING_OPTION.sub("", checks.identify_tool(text)[1])
            arguments = _DEFAULT_TARGET.sub("", arguments)
            suites.add((invocation.tool, step.directory, arguments.strip()))
    return suites


def _collect_variables(script: str) -> set[tuple[str, str]]:
    assignments = [word for item in parse_script(script).commands for word in item.assignments]
    return set(list_relevant_variables(dict(word.split("=", 1) for word in assignments)))
