"""The queue works in a sparse, blobless clone without downloading the rest of the project."""

from __future__ import annotations

from tests.support.race.fixtures import workspace
from tests.support.race.workspace import FIX, TEST

__all__ = ["workspace"]

OTHER_FILES = ("app.py", "package.json", "tests/test_app.py", "tests/helpers.py", "logo.bin")
LIST_OBJECTS = ("rev-list", "--objects", "--missing=print", "HEAD")
NEW_TEST = "import unittest\nclass T(unittest.TestCase):\n    def test_new(self): pass\n"


def test_work_and_land_download_no_file_outside_the_checkout(workspace, tmp_path):
    files = {f"other/{name}": f"# {name}\n" for name in OTHER_FILES}
    workspace.commit({"calc.py": FIX, **files})
    hub, clone = tmp_path / "hub.git", tmp_path / "clone"
    workspace.git("clone", "-q", "--bare", ".", str(hub))
    workspace.git("config", "uploadpack.allowFilter", "true", cwd=hub)
    workspace.git("clone", "-q", "--filter=blob:none", "--sparse", hub.as_uri(), str(clone))
    before = workspace.git(*LIST_OBJECTS, cwd=clone)
    assert before.count("?") >= len(files)
    agent = workspace.write_agent(
        "tester",
        f"import uuid\nopen(f'test_{{uuid.uuid4().hex}}.py', 'w').write({NEW_TEST!r})\n",
    )
    workspace.json("init", cwd=clone)
    for title in ("one", "two"):
        workspace.json("task", "add", title, cwd=clone)
    workspace.waggle(
        "work", "--agent", agent, "--jobs", "2", "--no-join", "--test", TEST, cwd=clone
    )
    workspace.json("land", cwd=clone)
    assert workspace.git(
        "ls-tree", "-r", "--name-only", "HEAD", "other", cwd=hub
    ).split() == sorted(files)
    assert workspace.git(*LIST_OBJECTS, cwd=clone) == before
