"""A first queue run leaves the project's remote alone, until `land` pushes the branch."""

from __future__ import annotations

import subprocess

from tests.support.queue.queue_project import TEST, QueueProject, queue_project

__all__ = ["queue_project"]


def test_only_the_landed_branch_reaches_a_remote_that_nobody_chose(
    queue_project: QueueProject,
) -> None:
    project, hub = queue_project, queue_project.directory / "hub.git"
    project.git("clone", "-q", "--bare", ".", str(hub))
    project.git("remote", "add", "origin", str(hub))
    objects = project.git("cat-file", "--batch-all-objects", "--batch-check", cwd=hub)
    project.task("open('a', 'w').write('x')")
    project.work(*TEST)
    assert project.git("cat-file", "--batch-all-objects", "--batch-check", cwd=hub) == objects
    assert "waggle sync" not in project.waggle("status").out

    project.write({"mine": "x"})
    project.git("add", "mine")
    project.git("commit", "-qm", "Diverge")
    project.git("switch", "-qc", "topic")
    landed = project.waggle("land", "main")
    assert project.git("for-each-ref", "--format=%(refname)", cwd=hub) == "refs/heads/main"
    assert "pushed to origin.\norigin/main moved" in landed.out
    advice = landed.out.partition("To update it, run `")[2].partition("`")[0]
    subprocess.run(["sh", "-c", advice], cwd=project.repo_root, check=True)
    assert {"a", "mine"} <= project.files("main")
