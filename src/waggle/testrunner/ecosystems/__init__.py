"""Support for languages and their tools. No other part of `testrunner` names a language.

base              the `Ecosystem` interface; subclass it and add yours to `ECOSYSTEMS`
build_output      tells build output from installed packages, and finds what rebuilds it
check_tools       the types with which an ecosystem declares its runners and linters
ci_patterns       the type with which it declares what is harmless in a step of CI
killed_programs   how tools report that one of their programs was killed
placeholders      stand-ins for the names that a change adds, so that its tests load without it
project_files     bounded reads of an untrusted project's files
reporter_env      the environment in which test runners report their results
servers           how settings and container images name databases and other servers
readers/          read shell commands, makefiles and package scripts
inspection/       static analysis of a change: comments, assertions, runner settings
packages/         dependency files, and the commands that install what they list
calls, literals, expected_values, manifests    parsing that several ecosystems share
bun/, deno/, go/, java, make, node/, php, python/, ruby, rust/    one ecosystem each
generic           the tools and scripts that belong to none of those
generic_runners   the table of their test runners
"""

from __future__ import annotations

from waggle.testrunner.ecosystems.base import Ecosystem
from waggle.testrunner.ecosystems.bun import BUN
from waggle.testrunner.ecosystems.deno import DENO
from waggle.testrunner.ecosystems.generic import GENERIC
from waggle.testrunner.ecosystems.go import GO
from waggle.testrunner.ecosystems.java import JAVA
from waggle.testrunner.ecosystems.make import MAKE
from waggle.testrunner.ecosystems.node import NODE
from waggle.testrunner.ecosystems.php import PHP
from waggle.testrunner.ecosystems.python import PYTHON
from waggle.testrunner.ecosystems.ruby import RUBY
from waggle.testrunner.ecosystems.rust import RUST

ECOSYSTEMS: tuple[Ecosystem, ...] = (
    PYTHON, DENO, NODE, BUN, RUST, GO, JAVA, RUBY, PHP, MAKE, GENERIC,
)  # fmt: skip
"""Test commands are detected in this order."""


MARKERS = frozenset(marker for ecosystem in ECOSYSTEMS for marker in ecosystem.markers)
"""The names of the files that mark the root of a project."""
TOOLS = tuple(tool for ecosystem in ECOSYSTEMS for tool in ecosystem.tools)
CI_PATTERNS = tuple(ecosystem.ci_patterns for ecosystem in ECOSYSTEMS)
REPORTING_COMMAND = "|".join(filter(None, (tool.reporting_command for tool in TOOLS)))
"""A pattern of the commands that always report test cases."""
