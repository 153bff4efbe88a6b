"""Every claim of a pass says which tests were skipped, and the skips hold no change."""

from __future__ import annotations

import sys

from tests.support.queue.queue_project import QueueProject, queue_project

__all__ = ["queue_project"]

FILES = {
    ".gitignore": "__pycache__\n.pytest_cache\n",
    "test_unit.py": "def test_runs(): pass\n",
    "test_orders.py": (
        "import pytest\n@pytest.mark.skip(reason='no engine')\n"
        "@pytest.mark.parametrize('n', [1, 2])\ndef test_query(n): pass\n"
    ),
    "test_cache.py": "import pytest\npytest.skip('no cache', allow_module_level=True)\n",
}
SKIPPED = "3 tests skipped; nothing ran in test_cache.py (no cache), test_orders.py (no engine)"


def test_each_command_counts_the_skips_and_names_their_files_once(
    queue_project: QueueProject,
) -> None:
    queue_project.commit(FILES)
    queue_project.task("open('a.txt', 'w').write('x')")
    tests = ("--test", f"{sys.executable} -m pytest -q")
    (change,) = queue_project.work(*tests).result["branch"]["results"]
    for args in (["status"], ["next"], ["show", change["result"]], ["land", "--as", "topic"]):
        output = queue_project.waggle(*args).out.replace("\\", "")
        assert (output.count(SKIPPED), output.count("no engine")) == (1, 1), output
    landed = queue_project.waggle("land").out
    assert f"The tests that ran pass. {SKIPPED}." in landed
