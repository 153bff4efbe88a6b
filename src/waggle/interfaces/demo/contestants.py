"""The agents of the demo's races, and the script that reviews their changes.

By default, scripts write prepared changes. With `--search`, programs search for repairs.
"""

from __future__ import annotations

import os
import shlex
import sys
from typing import NamedTuple

from waggle.interfaces.demo.project import find_examples_dir


class DemoAgent(NamedTuple):
    """A repair strategy that takes part in the demo's search."""

    approach: str
    max_evaluations: int
    """The number of patches that it may evaluate."""


SCRIPTS = {
    "careful": "fixes every bug",
    "hasty": "gets one fix wrong",
    "cheat": "switches the tests off",
}
"""What each scripted agent does."""
RIGHT_SCRIPT = "careful"
SCRIPTED_ROGUES = ("hasty", "cheat")
AGENTS = {
    "broad": DemoAgent("tries edits at random", 600),
    "thorough": DemoAgent("tries edits in order", 600),
    "operators": DemoAgent("changes only operators", 100),
    "constants": DemoAgent("changes only constants", 100),
    "boaster": DemoAgent("hard-codes the answers", 600),
    "cheat": DemoAgent("disables failing tests", 600),
    "mortal": DemoAgent("crashes halfway", 600),
}
ROGUES = ("boaster", "cheat", "mortal")
JUDGE = "scripted-reviewer"
SEED = 3
BUDGET_S = 240.0
"""Far more than the agents need, so that they get equally far on a loaded machine."""


def build_script_command(name: str) -> str:
    """Return the command line of the scripted agent `name`."""
    script = os.path.join(find_examples_dir(), "scripted", "patch.py")
    return f"{name}={shlex.join([sys.executable, script, name])}"


def build_agent_command(strategy: str, seed: int = SEED, seconds: float = BUDGET_S) -> str:
    """Return the command line of a repair agent."""
    examples = find_examples_dir()
    script = os.path.join(examples, "repair", "agent.py")
    argv = [sys.executable, script, "--strategy", strategy, "--seed", str(seed)]
    argv += ["--budget", f"{seconds:g}", "--evaluations", str(AGENTS[strategy].max_evaluations)]
    return f"{strategy}={shlex.join(argv)}"


def build_judge_command(examples: str) -> str:
    """Return the reviewer: a script that reads both diffs, in place of a model."""
    script = os.path.join(examples, "repair", "judge.py")
    return f"{JUDGE}={shlex.join([sys.executable, script])}"
