"""A run gets its own Bazel output root. The files are laid out as Bazel 7 does."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.support.sandbox.bubblewrap import host
from tests.support.sandbox.host import Host

from waggle.testrunner.runs.environment_errors import find_blocker

__all__ = ["host"]


@pytest.mark.parametrize("place", [".cache/bazel/_bazel_ann", "conda/share/bazel"])
def test_run_gets_the_downloads_but_not_the_server_or_the_results(host: Host, place: str) -> None:
    root = host.home / place
    host.commit({".gitignore": "/bazel-*\n"})
    host.write({"conda/bin/bazel": "", "conda/lib/x": ""}, host.home)
    (host.home / "conda/bin/bazel").chmod(0o755)
    host.env["PATH"] += f"{os.pathsep}{host.home}/conda/bin"
    host.env.pop("XDG_CACHE_HOME", None)
    shared = ["cache/archive", "install/7/jar", "mine/external/dep"]
    private = ["mine/server/request_cookie", "mine/execroot/_main/out/x", "other/external/dep"]
    host.write(dict.fromkeys([*shared, *private], "user's\n"), root)
    host.write({"mine/DO_NOT_BUILD_HERE": str(host.repo_root)}, root)
    host.write({"other/DO_NOT_BUILD_HERE": f"{host.repo_root}-other"}, root)
    (root / "mine/execroot/_main/.git").symlink_to(host.repo_root / ".git")
    (host.repo_root / "bazel-out").symlink_to(root / "mine/execroot/_main/out")
    outcome = host.run(
        f"cd {root}; find * -type f | sort; echo x > mine/external/dep && "
        "mkdir -p mine/execroot/_main && touch mine/execroot/_main/planted"
    )
    assert (outcome.status, outcome.out.split()) == (0, shared), outcome
    assert (root / "mine/external/dep").read_text() == "user's\n"
    assert host.git("diff", "--name-only", host.base, outcome.tree) == ""


@pytest.mark.parametrize(
    ("output", "advice"),
    [
        ("FATAL: mkdir('/srv/out'): (error: 30): Read-only file system", "--output_user_root"),
        ("FATAL: Output base directory '/opt/b' must be readable and writable.", "--output_base"),
        ("ERROR: An error occurred during the fetch of repository 'dep':", "bazel fetch"),
    ],
)
def test_bazel_that_cannot_work_stops_the_race(tmp_path: Path, output: str, advice: str) -> None:
    blocker = find_blocker("bazel test //...", 36, output, str(tmp_path))
    assert blocker is not None
    assert blocker.is_fatal
    assert advice in blocker.next_step
