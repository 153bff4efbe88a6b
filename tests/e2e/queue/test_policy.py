"""`waggle work` and `waggle land` enforce the target's `.waggle.toml`."""

from __future__ import annotations

from tests.support.race.fixtures import workspace
from tests.support.race.workspace import Workspace

from waggle.workqueue.settings.policy import POLICY_FILE

__all__ = ["workspace"]

WRITING_AGENT = """import re, sys
path = re.search("write ([a-z.]+)", sys.stdin.read())[1]
open(path, "w").write(path)
"""


def test_work_and_land_enforce_the_policy(workspace: Workspace) -> None:
    workspace.commit({POLICY_FILE: 'tests = ["test ! -e bad"]\nreview = ["secret*"]\n'})
    workspace.json("init")
    for title in ("write page", "write secrets"):
        workspace.json("task", "add", title)
    status, error = workspace.expect_error("work", "--agent", "no-such-agent")
    assert (status, error["code"]) == (7, "environment"), "otherwise its tasks would fail"
    agent = workspace.write_agent("writer", WRITING_AGENT)
    done = workspace.waggle("work", "--agent", agent, "--test", "true", "--json").result["branch"]
    assert done["counts"] == {"done": 1, "review": 1}
    (in_review,) = done["in_review"]
    assert "edits secrets," in in_review["why"]
    assert workspace.git("diff", "--name-only", "main", "waggle/next") == "page"
    # The target's current policy applies to what is about to land.
    before = workspace.commit({POLICY_FILE: 'tests = ["test ! -e bad", "test ! -e page"]\n'})
    status, error = workspace.expect_error("land")
    assert (status, error["code"]) == (10, "failed")
    assert workspace.git("rev-parse", "main") == before
