"""One candidate's tests run on a rival that started from another commit."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

import pytest
from tests.support.testrunner.baseline_project import Project, write_tests

from waggle.core.state.tasks import WorkPaths
from waggle.core.votes.verdicts import Verdict
from waggle.testrunner.comparison.contenders import Contender
from waggle.testrunner.comparison.cross_tests import CrossTester

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the sandbox needs Linux")


def test_only_the_authors_own_passing_tests_count(tmp_path: Path) -> None:
    project = Project(tmp_path)
    spacers = dict.fromkeys(("one", "two", "three"), "pass")
    suite = project.open_runner({"test_cart.py": write_tests(**spacers), "tax.py": "RATE = 0\n"})
    old_base = project.commit
    rival_commit = project.host.commit({"cart.py": "TOTAL = 5\nLOW = 0\nHIGH = 8\n"})
    # Another task lands, with a test in the same file.
    earlier = {"tax": "import tax; self.assertEqual(tax.RATE, 1)", **spacers}
    new_base = project.host.commit(
        {"cart.py": "TOTAL = 5\n", "tax.py": "RATE = 1\n", "test_cart.py": write_tests(**earlier)}
    )
    tests = write_tests(
        **earlier,
        low="self.assertEqual(cart.LOW, 0)",
        high="self.assertEqual(cart.HIGH, 9)",
        broken="self.fail()",
    )
    commit = project.host.commit(
        {"cart.py": "TOTAL = 5\nLOW = 0\nHIGH = 9\n", "test_cart.py": tests}
    )
    verdict = Verdict(kind="unverified")
    author = Contender(id="a", name="a", base=new_base, commit=commit, verdict=verdict)
    rival = Contender(id="b", name="b", base=old_base, commit=rival_commit, verdict=verdict)
    result = asyncio.run(CrossTester(suite, WorkPaths(), "").run_on_rival(author, rival))
    assert [name.rpartition("_")[2] for name in result.passed] == ["low"]
    ((name, message),) = result.failed.items()
    assert name.endswith("test_high")
    assert "8 != 9" in message
