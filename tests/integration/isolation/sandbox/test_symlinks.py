"""Packages that are installed once and linked from each worktree work and use the candidate."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.sandbox.host import Host

SCRIPT = "cat {top}/src/word\n"


@pytest.fixture
def host(tmp_path: Path) -> Host:
    new_host = Host(tmp_path, as_root=False)
    new_host.commit({".gitignore": "node_modules\n.venv/\nvendor/\n.env\n", "src/word": "base\n"})
    return new_host


@pytest.mark.parametrize("sandboxed", [True, False])
def test_symlinks_to_another_worktree_and_to_external_packages(
    host: Host, *, sandboxed: bool
) -> None:
    """Multi-worktree tools create such links, as in `ln -s ../main/node_modules`."""
    other, external_venv = host.home / "work" / "other", host.home / "envs" / "project"
    host.git("worktree", "add", "-q", "-b", "other", str(other))
    host.write(
        {"node_modules/dep/x": "dep\n", "vendor/lib/y": "lib\n", ".env": "PORT=1\n",
         "node_modules/.bin/installed": SCRIPT.format(top=other)}, other,
    )  # fmt: skip
    host.write(
        {"pyvenv.cfg": "home = /usr/bin\n", "bin/tool": f"cat {external_venv}/pyvenv.cfg\n"},
        external_venv,
    )
    host.write({"secret": "mine\n"}, host.home / "else")
    for name in ("node_modules", "vendor", ".env"):
        (host.repo_root / name).symlink_to(Path("../other") / name)
    (host.repo_root / ".venv").symlink_to(external_venv)
    (host.repo_root / "some.log").symlink_to(host.home / "else")
    script = (
        "cat node_modules/dep/x vendor/lib/y .env; sh .venv/bin/tool; echo new > node_modules/z;"
        " echo mine > src/word; cat src/word"
    )
    outcome = host.run(script, sandboxed=sandboxed)
    assert outcome.out == "dep\nlib\nPORT=1\nhome = /usr/bin\nmine\n", outcome
    assert not (other / "node_modules" / "z").exists(), "a run's writes do not reach the original"
    listed = host.git("ls-tree", "-r", "--name-only", outcome.tree).splitlines()
    assert listed == [".gitignore", "a.txt", "src/word"], "the symlink is not part of the candidate"
    if sandboxed:
        assert outcome.backend == "bubblewrap"
        again = host.run("sh node_modules/.bin/installed; cat some.log/secret")
        assert again.out == "mine\n", "the installed package is the candidate's version"
        assert "No such file" in again.err
