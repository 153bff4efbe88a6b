"""Real workers take issues on a real Gitea with a protected main to their outcomes."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path

import pytest
from tests.support.forge.gitea import GiteaWorld
from tests.support.forge.project import ForgeProject
from tests.support.forge.world import BOT, OUTSIDER

from waggle.forge.model import PullRequest

AGENT = """
import json, os, re, sys
prompt = sys.stdin.read()
name = re.search(r"Create (\\w+)\\.txt", prompt)[1]
with open(f"{MARKS}/{name}.{os.urandom(8).hex()}.json", "w") as file:
    json.dump({"prompt": prompt, "environment": dict(os.environ)}, file)
for needed in re.findall(r"from (\\w+)\\.txt", prompt):
    assert os.path.exists(f"{needed}.txt"), f"started before {needed}"
if name == "currency" and "Use euros" not in prompt:
    print("QUESTION: Which currency should I use?")
    sys.exit()
signals = {"lint says no": "fixed", "Use euros": "euros"}
text = next((text for signal, text in signals.items() if signal in prompt), "first")
if name == "unwanted":
    text = os.urandom(8).hex()
with open(f"{name}.txt", "w") as file:
    file.write(text)
with open("MEMORY.md", "a") as file:
    file.write(f"- {name}: {text}\\n")
"""
BLOCKERS = {"walls": "ground"}
EXPECTED_TEXTS = {
    **dict.fromkeys(("ground", "walls", "outside"), "first"),
    "red": "fixed",
    "currency": "euros",
}
NAMES = (*EXPECTED_TEXTS, "unwanted")


class Maintainer:
    """Plays CI and the people on the forge, reacting once to each commit of a pull request."""

    def __init__(self, project: ForgeProject, issues: dict[str, int]) -> None:
        self.project, self.world = project, project.world
        self.driver = self.world.open_driver()
        self.issues = issues
        self.names = {f"waggle/issue-{number}": name for name, number in issues.items()}
        self.handled: set[tuple[int, str]] = set()
        self.merged: list[str] = []
        self.closed_text = ""
        self.has_answered = False

    def list_bot_comments(self, name: str) -> list[str]:
        issue = self.driver.get_issue(self.issues[name])
        assert issue is not None
        return [item.body for item in self.driver.list_comments(issue) if item.author == BOT]

    def react(self) -> bool:
        """Handle whatever is new on the forge, and return whether there was anything."""
        if not self.has_answered and "Which currency" in str(self.list_bot_comments("currency")):
            self.world.comment_on_issue(self.issues["currency"], "HIJACK", author=OUTSIDER)
            self.world.comment_on_issue(self.issues["currency"], "Use euros")
            self.has_answered = True
            return True
        for pull in self.driver.list_pull_requests("waggle/"):
            if (pull.number, pull.head) not in self.handled:
                self.handled.add((pull.number, pull.head))
                self._judge(pull)
                return True
        return False

    def _judge(self, pull: PullRequest) -> None:
        name = self.names[pull.branch]
        assert name not in BLOCKERS or BLOCKERS[name] in self.merged, "opened before its blocker"
        text = self.project.read_remote_file(pull.head, f"{name}.txt")
        if (name, text) == ("red", "first"):
            self.world.report_check(pull.head, "lint", "failure", description="lint says no")
        elif name == "unwanted" and not self.closed_text:
            self.closed_text = text
            self.world.close_pull_request(pull.number)
        else:
            self.world.report_check(pull.head, "lint", "success")
            self.world.submit_review(pull.number, "approved")
            self.world.merge_pull_request(pull.number)
            self.merged.append(name)


def open_issues(world: GiteaWorld) -> dict[str, int]:
    issues = {}
    for name in NAMES:
        body = f"Create {name}.txt" + (f" from {BLOCKERS[name]}.txt" if name in BLOCKERS else "")
        author = {"author": OUTSIDER} if name == "outside" else {}
        issues[name] = world.create_issue(f"Add {name}", body, **author)
    for name, blocker in BLOCKERS.items():
        world.add_blocker(issues[name], issues[blocker])
    return issues


def are_settled(project: ForgeProject, devices: tuple[Path, ...]) -> bool:
    rounds = (project.json("forge", "sync", "--dry-run", cwd=device) for device in devices)
    return not any(result["planned"] for result in rounds)


@pytest.mark.timeout(1800)  # Gitea and the workers start hundreds of processes
def test_two_devices_take_each_kind_of_issue_to_its_outcome(forge_project: ForgeProject) -> None:
    project, world = forge_project, forge_project.world
    project.activate_forge()
    devices = (project.repo_root, project.add_trusted_device())
    for device in devices:
        project.json("share", "MEMORY.md", cwd=device)
    issues = open_issues(world)
    project.json("forge", "sync")
    world.edit_issue(issues["outside"], body="Create outside.txt. HIJACK", actor=OUTSIDER)
    agent = project.write_agent("agent", f"MARKS = {str(project.marks)!r}\n{AGENT}")
    workers = [project.start_worker(agent, device) for device in devices]

    maintainer = Maintainer(project, issues)
    while len(maintainer.merged) < len(issues):
        project.wait_for_workers(maintainer.react, f"more happens after {maintainer.merged}")
    project.wait_for_workers(lambda: not maintainer.driver.list_issues("waggle"), "issues close")
    # A stopped worker waits only briefly for a slow round to give up its lease.
    project.wait_for_workers(lambda: are_settled(project, devices), "nothing is left to record")
    output = "".join(worker.stop() for worker in workers)

    texts = {name: project.read_remote_file("main", f"{name}.txt") for name in NAMES}
    assert texts.pop("unwanted") != maintainer.closed_text
    assert texts == EXPECTED_TEXTS
    pull_counts = Counter(maintainer.names.values())
    pull_counts["unwanted"] += 1
    assert pull_counts == {
        name: len(maintainer.driver.find_pull_requests(branch, "main"))
        for branch, name in maintainer.names.items()
    }
    assert str(maintainer.list_bot_comments("outside")).count("does not give the current text") == 1
    assert str(maintainer.list_bot_comments("currency")).count("Which currency") == 1
    for device in devices:
        output += str(project.json("forge", "sync", cwd=device))
    for device in devices:
        assert project.json("forge", "sync", cwd=device)["done"] == []
        tasks = project.json("task", "list", "--all", cwd=device)["tasks"]
        assert sorted(
            (
                task["forge"]["issue"]["number"],
                task["state"],
                task["forge"]["pull_request"]["state"],
            )
            for task in tasks
        ) == [(number, "done", "merged") for number in sorted(issues.values())]
    for device in (*devices, *devices):
        project.json("sync", cwd=device)
    learned = (devices[0] / "MEMORY.md").read_text().splitlines()
    assert {f"- {name}: {text}" for name, text in EXPECTED_TEXTS.items()} <= set(learned)
    assert f"- unwanted: {maintainer.closed_text}" not in learned

    runs = [
        json.loads(path.read_text()) for path in project.marks.glob("*.json") if path.stat().st_size
    ]
    assert len(runs) >= len(NAMES) + 3
    assert "HIJACK" not in str(runs)
    assert world.get_token() not in str(runs) + output
    assert project.find_stored_copies(world.get_token(), devices) == []
