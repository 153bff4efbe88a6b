"""Each device finds out by itself which steps of CI it can run."""

import os

import pytest

pytestmark = pytest.mark.usefixtures("without_sandbox")

SUITE = "import unittest\nclass Suite(unittest.TestCase):\n    def test_nothing(self): pass\n"
FILES = {
    ".waggle.toml": "",
    "test_app.py": SUITE,
    ".github/workflows/ci.yml": "on: push\njobs:\n  ci:\n    steps: [{run: shellcheck NEWS}]\n",
}
LINTER = "#!/bin/sh\n! test -e sloppy.txt\n"


def test_change_from_a_device_without_the_linter_lands_only_if_it_passes_it(team):
    team.commit(FILES)
    team.git("push", "-q")
    server = team.add_device()
    linter = team.directory / "tools/shellcheck"
    linter.parent.mkdir()
    team.env["PATH"] = f"{linter.parent}{os.pathsep}{team.env['PATH']}"
    linter.write_text("#!/bin/sh\nexit 127\n")
    linter.chmod(0o755)
    team.add_task("clean", cwd=server)
    team.add_task("sloppy", cwd=server)
    team.work("--land", cwd=server, statuses=(10,))
    assert team.list_changes() == set()

    team.sync_all()
    linter.write_text(LINTER)
    worker = team.start("work", "--agent", team.agent, "--no-join", "--land")
    assert any(event.get("event") == "landed" for event in worker.iter_events()), worker.seen
    assert team.list_changes() == {"clean"}
