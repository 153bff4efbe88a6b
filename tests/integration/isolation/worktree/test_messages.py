"""Reading commit messages from a repository that the agent controls."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host

from waggle.base.git.locate import find_repository
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.messages import MESSAGE_CHARS_MAX, read_agent_message

COMMIT = "git commit -q --allow-empty"
ONE = f"{COMMIT} -m 'feat: one' -m 'Why.'"


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("true", ""),
        (ONE, "feat: one\n\nWhy."),
        (f"{ONE}; {COMMIT} -m two; {COMMIT} -m three", "feat: one\n\nWhy.\n\ntwo\n\nthree"),
        (f"{ONE}; git gc -q; {COMMIT} -m two", "feat: one\n\nWhy.\n\ntwo"),
        (f"git switch -qc topic; {ONE}; git repack -qad; git pack-refs --all", "feat: one\n\nWhy."),
        (f"git switch -q --detach; {ONE}", "feat: one\n\nWhy."),
        (f"git reset -q --soft HEAD^; {ONE}; git repack -qad", "feat: one\n\nWhy."),
        ("git reset -q --hard HEAD^", ""),
        (f"{COMMIT} --amend --no-edit --date=2001-01-01", ""),
        (f"{COMMIT} -m candidate --author='candidate <candidate@waggle.invalid>'", ""),
        (f"{COMMIT} -m {'x' * 9000}", "x" * MESSAGE_CHARS_MAX),
        (f"{ONE}; echo '[not a config' > .git/config", "feat: one\n\nWhy."),
        (f"{ONE}; mv .git ../elsewhere; ln -s ../elsewhere .git", ""),
        (f"{ONE}; mv .git/objects ../elsewhere; ln -s ../../elsewhere .git/objects", ""),
        (f"{ONE}; git rev-parse HEAD > ../x; echo 'ref: refs/../../../x' > .git/HEAD", ""),
        (f"{ONE}; rm .git/HEAD; mkfifo .git/HEAD", ""),
        (f"{ONE}; for f in .git/objects/??/*; do rm -f $f; echo junk > $f; done", ""),
    ],
    ids=lambda value: value[-30:],
)
def test_only_the_agents_own_messages_are_read(tmp_path: Path, script: str, expected: str) -> None:
    host = Host(tmp_path, as_root=True)
    host.git("commit", "-q", "--allow-empty", "-m", "the start commit")
    repository, base = find_repository(str(host.repo_root), {}), host.git("rev-parse", "HEAD")
    tree = run_dirs.create_worktree(repository, str(host.runs_dir / "run"), base)
    run_dirs.write_alternates(tree, run_dirs.list_object_dirs(repository))
    subprocess.run(["sh", "-ec", script], cwd=tree.tree, check=True)
    assert read_agent_message(repository, tree, base) == expected
