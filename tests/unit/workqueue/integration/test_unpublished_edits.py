"""Edits to the settings that the target lacks are refused, and the named command publishes them."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from waggle.base.errors import InvalidError
from waggle.workqueue.integration.target import read_fetched_target
from waggle.workqueue.integration.unpublished_edits import require_published_settings
from waggle.workqueue.settings.policy import read_policy

IDENTITY = {
    f"GIT_{role}_{field}": "a@example.invalid"
    for role in ("AUTHOR", "COMMITTER")
    for field in ("NAME", "EMAIL")
}
START = """
mkdir sub; echo 1 > sub/code; echo 'tests = ["true"]' > .waggle.toml
git symbolic-ref HEAD refs/heads/main; git add -A; git commit -qm start; git branch release
"""
REMOTE = """
git init -q --bare .git/hub; git remote add origin "$PWD/.git/hub"
git push -q origin main release; git remote set-head origin main
"""
EDIT = """echo 'review = ["db/**"]' >> .waggle.toml;"""
COMMIT = "git add -A; git commit -qm edit;"
PUSH = "git push -q origin HEAD:main;"
REMOVE = f"git rm -q .waggle.toml; {COMMIT} {PUSH}"


def push_elsewhere(change):
    return f"git switch -q --detach origin/main; {change} {COMMIT} {PUSH} git switch -q main;"


NEW_CODE = push_elsewhere("echo 2 > sub/code;")
REVIEW_NOTHING = push_elsewhere("echo review = [] > .waggle.toml;")
NEW_SETTING = push_elsewhere("echo 'signoff = true' >> .waggle.toml;")


@pytest.fixture
def clone(world):
    repository = world.create_repository()

    class Clone:
        def run(self, script, directory=""):
            cwd = Path(repository.work_tree, directory)
            subprocess.run(["sh", "-ec", script], cwd=cwd, env=os.environ | IDENTITY, check=True)

        def check(self, onto="main"):
            """Return the target's settings, unless they are refused."""
            target = read_fetched_target(repository, onto)
            require_published_settings(repository, target, "refused")
            return read_policy(repository, target.commit)

        def publish(self, onto="main"):
            with pytest.raises(InvalidError) as caught:
                self.check(onto)
            self.run(re.search("run `(.*?)`", caught.value.next_step)[1], "sub")
            return self.check(onto)

    Clone().run(START)
    return Clone()


@pytest.mark.parametrize(
    "script",
    [
        EDIT,
        f"{EDIT} git add -A",
        f"{EDIT} git add -A; git restore --source=HEAD .waggle.toml",
        f"{EDIT} {COMMIT}",
        f"{REMOVE} {EDIT}",
        f"{REMOVE} {EDIT} echo .waggle.toml > .gitignore",
        f"{NEW_CODE} {EDIT}",
        f"{NEW_CODE} {EDIT} echo 3 > sub/code",
        f"{NEW_CODE} {EDIT} echo 3 > sub/code; {COMMIT}",
        f"git switch -qc feature; {EDIT} {COMMIT} git push -q origin feature",
        f"git switch -q --detach; {EDIT}",
        f"{EDIT} {COMMIT} git switch -q release",
    ],
)
def test_the_named_command_publishes_an_edit(clone, script):
    clone.run(REMOTE + script)
    assert clone.publish().review == ("db/**",)


@pytest.mark.parametrize("script", [EDIT, f"git switch -qc feature; {EDIT} {COMMIT}"])
def test_the_named_command_needs_no_remote(clone, script):
    clone.run(script)
    assert clone.publish().review == ("db/**",)


def test_a_diverged_clone_keeps_the_settings_of_both_sides(clone):
    clone.run(f"{REMOTE} {NEW_SETTING} {EDIT} {COMMIT}")
    settings = clone.publish()
    assert (settings.review, settings.signoff) == (("db/**",), True)


@pytest.mark.parametrize("script", ["rm .waggle.toml", "git rm -q .waggle.toml"])
def test_a_deletion_is_an_edit(clone, script):
    clone.run(REMOTE + script)
    assert clone.publish().tests == ()


@pytest.mark.parametrize(
    "script",
    [
        NEW_SETTING,
        f"{NEW_SETTING} git switch -qc feature; echo 3 > sub/code; {COMMIT}",
        f"{NEW_SETTING} git checkout -q origin/main -- .waggle.toml",
        f"git switch -q --orphan pages; echo 1 > page; {COMMIT}",
        """printf '# why\\r\\ntests = [ "true" ]\\r\\n' > .waggle.toml""",
        "git sparse-checkout set --no-cone /sub",
        # The edit was squashed into the target, which has changed that setting since.
        f"{push_elsewhere(EDIT + 'echo 2 > sub/code;')} {REVIEW_NOTHING} {EDIT} {COMMIT}",
    ],
)
def test_a_clone_without_edits_of_its_own_is_not_refused(clone, script):
    clone.run(REMOTE + script)
    clone.check()


@pytest.mark.parametrize("script", [f"{EDIT} {COMMIT}", f"{REMOTE} {EDIT} {COMMIT} {PUSH}"])
def test_only_unpublished_settings_of_main_stop_another_target(clone, script):
    clone.run(script)
    assert clone.check("release").review == ()
    clone.run("printf '[budget]\\nnight = 1\\n' >> .waggle.toml")
    settings = clone.publish("release")
    assert (settings.budget.night, settings.review) == (1, ())


def test_an_invalid_edit_is_not_offered_for_publishing(clone):
    clone.run(f"{REMOTE} echo 'reveiw = []' >> .waggle.toml")
    with pytest.raises(InvalidError) as caught:
        clone.check()
    assert "`review`" in caught.value.next_step
    assert "git push" not in caught.value.next_step
