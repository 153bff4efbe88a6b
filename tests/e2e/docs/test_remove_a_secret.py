"""The queue works, and the file stays gone, after the steps of docs/how-to/remove-a-secret.md."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest
from tests.support.docs.console_examples import DOCS, ShellSession
from tests.support.soak import IS_SOAK

PAGE = (DOCS / "how-to/remove-a-secret.md").read_text()
SYNC, FILTER_REMOTE, UPDATE, PRUNE = re.findall(r"(?ms)^```sh\n(.*?)^```$", PAGE)
FILTER_REPO = "git filter-repo --invert-paths --path people.csv"
FILTER_BRANCH = """\
FILTER_BRANCH_SQUELCH_WARNING=1 git filter-branch \\
    --index-filter 'git rm -q --cached --ignore-unmatch people.csv' -- --all
git for-each-ref --format='delete %(refname)' refs/original | git update-ref --stdin
git reflog expire --expire=now --all
git gc -q --prune=now"""
FILTER = f"{FILTER_REPO} --force" if shutil.which("git-filter-repo") else FILTER_BRANCH
AGENT = """\
prompt=$(cat)
case $prompt in *'private row'*) set -- leak;; esac
name=$(echo "$prompt" | grep -oE 'landed-task|waiting-task|open-task|other-task' | head -1)
echo "$name" > "$name.txt"
if [ "$1" = leak ]; then echo 'another private row' >> people.csv; fi
"""
"""Like a real agent, it repeats a leak that a rebase prompt shows it."""
PLACES = ("on main", "only in a candidate")
WORK = "waggle work --no-box --no-join --agent 'sh agent.sh'"


class Team:
    """A remote and two clones, with a landed, a waiting and two open tasks."""

    def __init__(self, directory: Path, *, is_on_main: bool) -> None:
        directory.mkdir()
        self.session = ShellSession(directory)
        self.session.env["URL"] = str(directory / "hub.git")
        for role in ("AUTHOR", "COMMITTER"):
            self.session.env |= {f"GIT_{role}_NAME": "Ann", f"GIT_{role}_EMAIL": "a@b.invalid"}
        self.run(".", 'git init -q --bare -b main "$URL"; git init -q -b main one')
        (directory / "one/agent.sh").write_text(AGENT)
        (directory / "one/.waggle.toml").write_text('tests = ["test -f agent.sh"]\n')
        if is_on_main:
            (directory / "one/people.csv").write_text("a private row\n")
        self.run("one", 'git remote add origin "$URL"; git add .; git commit -m start')
        self.run(
            "one",
            "git push -u origin main; waggle init --remote origin; waggle task add landed-task",
        )
        self.run("one", f"{WORK} --land; git pull --ff-only; waggle task add waiting-task")
        self.run("one", WORK.replace("agent.sh", "agent.sh leak"))
        self.run("one", "waggle task add open-task")
        self.run(
            ".",
            'git clone "$URL" two; cd two; waggle init --remote origin; waggle task add other-task',
        )
        for clone in ("one", "two", "one"):
            self.run(clone, SYNC)
        assert self.has_file("hub.git")

    def run(self, directory: str, script: str) -> str:
        self.session.cwd = self.session.directory / directory
        output = "\n".join(self.session.run(f"(set -e\n{script}\n)"))
        assert self.session.status == 0, f"{script}\n{output}"
        return output

    def has_file(self, directory: str) -> bool:
        return "people.csv" in self.run(directory, "git rev-list --objects --all")

    def check_queue(self) -> None:
        output = self.run("one", f"{WORK} --land")
        self.run("two", SYNC)
        assert not self.has_file("hub.git")
        subjects = self.run("hub.git", "git log --format=%s main").split()
        assert sorted(subjects) == ["landed-task", "open-task", "start", "waiting-task"], output
        self.run(
            ".", 'git clone --no-local "$URL" new; cd new; waggle init --remote origin; waggle sync'
        )
        for clone in ("one", "two", "new"):
            assert "other-task" in self.run(clone, "waggle verify; waggle rebuild; waggle tasks")
        self.run("one", "waggle doctor; waggle status")


@pytest.fixture
def team(tmp_path: Path, request: pytest.FixtureRequest) -> Team:
    return Team(tmp_path / "work", is_on_main=request.param == "on main")


@pytest.mark.parametrize("team", PLACES, indirect=True)
def test_the_documented_steps(team: Team) -> None:
    assert FILTER_REPO in FILTER_REMOTE
    team.run(".", FILTER_REMOTE.replace(FILTER_REPO, FILTER))
    for step in (UPDATE, PRUNE):
        for clone in ("two", "one"):
            team.run(clone, step)
    assert not any(map(team.has_file, ("one", "two")))
    team.check_queue()


@pytest.mark.parametrize("team", PLACES if IS_SOAK else PLACES[1:], indirect=True)
def test_clones_that_were_not_cleaned_do_not_push_the_file_back(team: Team) -> None:
    team.run(".", FILTER_REMOTE.replace(FILTER_REPO, FILTER))
    team.check_queue()


@pytest.mark.parametrize("team", PLACES if IS_SOAK else PLACES[:1], indirect=True)
def test_clones_that_were_filtered_in_place(team: Team) -> None:
    for clone in ("one", "two"):
        team.run(clone, f'{FILTER}\ngit remote get-url origin || git remote add origin "$URL"')
    refspecs = "'refs/waggle/*:refs/waggle/*' 'refs/waggle-work/*:refs/waggle-work/*'"
    team.run("one", f"git push --force --prune origin main {refspecs}")
    assert "open-task" in team.run("two", "waggle sync; waggle doctor; waggle log")
    team.check_queue()
