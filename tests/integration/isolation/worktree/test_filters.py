"""The user's filters convert an agent's files, but never run them."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host

from waggle.base.git.locate import Repository, find_repository
from waggle.isolation.worktree import capture, run_dirs

UPPERCASE = "import sys; sys.stdout.write(sys.stdin.read().upper())\n"


@pytest.mark.parametrize("through_broker", [False, True])
@pytest.mark.parametrize(
    "command",
    [
        "./upper.sh %f",
        f"{sys.executable} -B -m upper",
        '"$(git rev-parse --show-toplevel)"/upper.sh',
    ],
    ids=["script", "module", "top level"],
)
def test_a_filter_runs_the_users_version_of_its_program(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, *, through_broker: bool
) -> None:
    host = Host(tmp_path / "100%f it's", as_root=True)
    host.write({"upper.sh": "#!/bin/sh\ntr a-z A-Z\n", "upper.py": UPPERCASE})
    (host.repo_root / "upper.sh").chmod(0o755)
    host.commit({".gitattributes": "*.up filter=up.per\n"})
    host.git("config", "filter.up.per.clean", command)
    repository = find_repository(str(host.repo_root), {})
    run = run_dirs.create_worktree(repository, str(host.runs_dir / "run"), host.base)
    mark = tmp_path / "ran"
    script = f"#!/bin/sh\ntouch {mark}\n"
    agents_files = {"upper.sh": script, "git": script, "upper.py": f"open('{mark}', 'w')"}
    host.write({**agents_files, "new.up": "text\n"}, Path(run.tree))
    Path(run.tree, "git").chmod(0o755)
    monkeypatch.setenv("PATH", f".:{os.environ['PATH']}")

    if through_broker:
        agents_view = Repository(repository.common_dir, run.tree)
        tree = capture.snapshot_work_tree(agents_view, host.base, run)
    else:
        tree = capture.capture_tree(repository, run)

    assert not mark.exists()
    assert host.git("cat-file", "blob", f"{tree}:new.up") == "TEXT"
