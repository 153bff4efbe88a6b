"""Tasks from a forge in `waggle work`: revisions, pull requests' outcomes and restrictions.

The tests write the entries that a reconciler would, so no forge takes part.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.queue.queue_project import CHECK_SCRIPT, TEST, QueueProject
from tests.support.race.workspace import CommandOutcome

from waggle.agents.records.remarks import Remark
from waggle.agents.reviews.reviewer import load_task_text
from waggle.base.shared_types import PullState
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import find_task
from waggle.workqueue.integration import loader
from waggle.workqueue.integration.forge_state import explain_failed_revision
from waggle.workqueue.integration.model import QueueState
from waggle.workqueue.records.forge_entries import (
    FeedbackComment,
    ForgeFeedback,
    ForgeLink,
    ForgePull,
    ForgeTask,
)
from waggle.workqueue.scheduling import retries
from waggle.workqueue.workers import reviewers, worker
from waggle.workqueue.workers.companion import CompanionRunner
from waggle.workqueue.workers.worker_setup import WorkerOptions

AGENT = """
import os, re
prompt = os.environ["WAGGLE_PROMPT"]
def write(path, text):
    os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
    open(path, "w").write(text)
exec(re.findall("DO (.*)", prompt)[-1])
"""
TOKEN = "f0rge" + "9z8y7x6w5v"


class ForgeProject(QueueProject):
    """A project whose agent runs the last line of its prompt that starts with `DO`."""

    def work(self, *args: str, status: int = 0) -> CommandOutcome:
        agent = self.write_agent("agent", AGENT)
        ran = self.waggle("work", "--agent", agent, *TEST, *args, "--json")
        assert ran.status == status, ran
        return ran

    def record(self, body: Body) -> str:
        with self.space() as space:
            return space.append(Draft(body=body), Agent(name="waggle-forge")).id

    def add_issue(
        self, number: int, code: str, depends: tuple[str, ...] = (), hold: str = ""
    ) -> str:
        return self.record(
            ForgeTask(
                title=f"issue {number}",
                prompt=f"DO {code}",
                forge="gitea",
                repository="o/r",
                number=number,
                depends=depends,
                hold=hold,
            )
        )

    def read_queue(self) -> QueueState:
        with self.space() as space:
            return loader.load_queue_state(space, ())

    def find_candidate(self, task: str) -> str:
        candidates = self.read_queue().candidates.values()
        (current,) = (
            item.id for item in candidates if item.task == task and item.is_eligible_for_branch
        )
        return current

    def record_pull(
        self, task: str, candidate: str, state: PullState = "open", merge_commit: str | None = None
    ) -> None:
        self.record(
            ForgePull(
                task=task,
                number=7,
                branch="b",
                candidate=candidate,
                state=state,
                merge_commit=merge_commit,
            )
        )

    def request_changes(self, task: str, code: str, key: str = "review-1") -> str:
        candidate = self.find_candidate(task)
        self.record_pull(task, candidate)
        comment = FeedbackComment(text=f"DO {code}", path="a.txt", line=1)
        self.record(
            ForgeFeedback(
                task=task,
                candidate=candidate,
                pull=7,
                feedback_key=key,
                source="review",
                comments=(comment,),
            )
        )
        return candidate


@pytest.fixture
def project(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[ForgeProject]:
    created = ForgeProject(tmp_path, monkeypatch, capfd)
    created.commit({"tests/check.py": CHECK_SCRIPT})
    created.json("init")
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    monkeypatch.setattr(loader, "EARLY_EXIT_MS", 0)
    yield created
    created.close()


def test_revision_replaces_the_candidate_and_closing_rejects_both(project: ForgeProject) -> None:
    task = project.add_issue(1, "write('a.txt', 'first'); write('prompt.txt', prompt)")
    project.add_issue(2, "write('b.txt', open('a.txt').read())", depends=(task,))
    project.work()
    assert "only a\ndescription" in project.content("waggle/next", "prompt.txt")
    project.request_changes(
        task, "write('a.txt', open('a.txt').read() + '!'); write('why', prompt)"
    )
    outcome = project.work().result
    assert outcome["started"] == 1
    assert [row["finding"]["line"] for row in outcome["branch"]["results"]] == ["", ""]
    assert project.content("waggle/next", "a.txt") == "first!"
    assert "```\n- a.txt:1 `first`: DO" in project.content("waggle/next", "why")
    assert "b.txt" in project.files()
    assert not project.read_queue().revisions

    project.record_pull(task, project.find_candidate(task), state="closed")
    assert project.work().result["started"] == 1
    assert project.content("waggle/next", "a.txt") == "first"
    assert "#7 was closed" in project.content("waggle/next", "prompt.txt")


def test_revision_that_conflicts_is_made_again_on_the_teammates_commit(
    project: ForgeProject,
) -> None:
    task = project.add_issue(1, "write('a.txt', 'first')")
    project.work()
    first = project.request_changes(task, "write('a.txt', 'second')")
    project.work()
    second, base = project.find_candidate(task), project.git("rev-parse", "HEAD")
    theirs = project.commit({"a.txt": "theirs"})
    project.git("reset", "-q", "--hard", base)
    project.record(
        ForgePull(task=task, number=7, branch="b", candidate=first, base=base, commit=theirs)
    )
    redo = ForgeFeedback(
        task=task, candidate=second, pull=7, feedback_key="redo", source="review", redo_on=first
    )
    code = "DO write('a.txt', open('a.txt').read() + '!'); write('why', prompt)"
    project.record(redo)
    project.record(
        replace(redo, feedback_key="later", redo_on=None, comments=(FeedbackComment(text=code),))
    )
    project.work()
    assert project.content("waggle/next", "a.txt") == "theirs!"
    assert "+second" in project.content("waggle/next", "why")
    assert project.read_queue().attempts[-1].shared_commit == theirs


@pytest.mark.parametrize("is_owed", [False, True])
def test_rebase_and_reviewers_get_what_people_added_to_the_pull_request(
    project: ForgeProject, monkeypatch: pytest.MonkeyPatch, *, is_owed: bool
) -> None:
    if is_owed:
        monkeypatch.setattr(reviewers.Reviewers, "select_available", lambda *_: None)
    script = "import sys; print('APPROVE' if 'seconds' in sys.stdin.read() else 'REJECT')"
    reviewer = ("--reviewer", project.write_agent("reviewer", script))
    task = project.add_issue(1, "write('a.txt', 'first'); write('why', prompt)")
    project.work()
    project.request_changes(task, "write('a.txt', 'second'); write('why', prompt)  # seconds")
    assert project.work(*reviewer).result["started"] == 1
    revision, base = project.find_candidate(task), project.git("rev-parse", "HEAD")
    theirs = project.commit({"a.txt": "theirs", "notes.txt": "theirs"})
    project.git("reset", "-q", "--hard", base)
    project.record(
        ForgePull(task=task, number=7, branch="b", candidate=revision, base=base, commit=theirs)
    )
    project.commit({"a.txt": "main"})
    assert project.work(*reviewer).result["started"] == 1
    assert project.content("waggle/next", "notes.txt") == "theirs"
    prompt = project.content("waggle/next", "why")
    assert "-second" in prompt.partition("commits that people have pushed")[2]
    assert "Maintainers later wrote" in prompt
    assert project.read_queue().attempts[-1].shared_commit == theirs


@pytest.mark.parametrize(
    ("code", "runs", "reason"),
    [("pass", 1, "changed nothing"), ("write('broken', 'x')", 2, "tried 2 times")],
)
def test_unsuccessful_revision_ends_and_keeps_the_candidate(
    project: ForgeProject, code: str, runs: int, reason: str
) -> None:
    task = project.add_issue(1, "write('a.txt', 'first')")
    project.work()
    candidate = project.request_changes(task, code)
    outcome = project.work().result
    assert (outcome["started"], outcome["branch"]["counts"]) == (runs, {"done": 1})
    queue = project.read_queue()
    assert not queue.revisions
    assert reason in explain_failed_revision([item for item in queue.attempts if item.revises])
    assert project.find_candidate(task) == candidate


def test_reviewer_knows_why_the_user_sent_a_change_back(project: ForgeProject) -> None:
    task = project.add_issue(1, "write('a.txt', 'first')")
    project.work()
    candidate = project.find_candidate(task)
    project.record(Remark(task=task, candidate=candidate, text="Round up", path="a.txt", slot=9))
    project.json("reject", candidate, "--reason", "Return seconds")
    with project.space() as space:
        text = load_task_text(space, find_task(space.refresh_view(), task))
    assert text.index("precedence") < text.index("Return seconds") < text.index("a.txt: Round up")


def test_merge_with_a_persons_edits_lands_although_the_issue_closes(project: ForgeProject) -> None:
    task = project.add_issue(1, "write('a.txt', 'first')")
    project.work()
    candidate = project.request_changes(task, "write('a.txt', 'too late')")
    merged = project.commit({"a.txt": "edited by a person"})
    project.record_pull(task, candidate, state="merged", merge_commit=merged)
    project.record(TaskEdit(task=task, over=(task,), state="dropped"))
    project.add_issue(2, "write('b.txt', open('a.txt').read())", depends=(task,))
    outcome = project.work().result
    assert (outcome["started"], outcome["branch"]["counts"]) == (1, {"done": 2})
    assert project.content("waggle/next", "b.txt") == "edited by a person"


def test_held_task_waits_and_its_duplicate_never_starts(project: ForgeProject) -> None:
    task = project.add_issue(1, "write('a.txt', 'first')", hold="its text changed")
    duplicate = project.add_issue(1, "write('a.txt', 'second')")
    project.add_issue(2, "write('b.txt', open('a.txt').read())", depends=(duplicate,))
    agent = project.write_agent("agent", AGENT)
    assert project.waggle("work", "--agent", agent, *TEST, "--json").result["started"] == 0
    project.record(ForgeLink(task=task))
    assert project.work().result["started"] == 2
    assert project.content("waggle/next", "b.txt") == "first"


@pytest.mark.parametrize("by_worker", [True, False])
def test_only_local_tasks_land(project: ForgeProject, *, by_worker: bool) -> None:
    project.add_issue(1, "write('forge.txt', 'x')")
    project.task("local", "--prompt", "DO write('local.txt', 'x')")
    project.work(*(["--land"] if by_worker else []))
    assert project.json("land")["in_pull_requests"] == 1
    assert project.files("main") & {"forge.txt", "local.txt"} == {"local.txt"}
    assert "forge.txt" in project.files()


def test_branch_for_a_pull_request_has_only_local_tasks(project: ForgeProject) -> None:
    issue = project.add_issue(1, "write('forge.txt', 'x')")
    project.task("local", "--prompt", "DO write('local.txt', 'x')")
    later = project.task("later", "--prompt", "DO write('later.txt', 'x')", "--depends", issue)
    project.work()
    assert project.json("land", "--as", "chores")["in_pull_requests"] == 2
    assert project.files("chores") & {"forge.txt", "local.txt", "later.txt"} == {"local.txt"}
    candidates = {item.task: item.id for item in project.read_queue().candidates.values()}
    for task in (issue, later):
        refused = project.waggle("land", candidates[task], "--as", "single")
        assert f"(task {issue[:8]}). That task comes from an issue" in refused.err
    assert not project.git("branch", "--list", "single")


def test_change_to_ci_files_needs_review(project: ForgeProject) -> None:
    project.add_issue(1, "write('.gitea/workflows/ci.yml', 'on: push')")
    project.waggle("work", "--agent", project.write_agent("agent", AGENT), *TEST)
    (candidate,) = project.read_queue().candidates.values()
    assert candidate.awaits_review
    assert ".gitea/workflows/ci.yml" in candidate.review


def test_forge_task_gets_neither_the_network_nor_the_token(
    project: ForgeProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("GITEA_TOKEN", "COPY"):
        monkeypatch.setenv(name, TOKEN)
        project.env[name] = TOKEN
    with socket.create_server(("127.0.0.1", 0)) as server:
        reaches = f"socket.socket().connect_ex({server.getsockname()}) == 0"
        has_token = f"any({TOKEN[:5]!r} + '9z' in value for value in os.environ.values())"
        code = f"import socket; write('NAME', str(({reaches}, {has_token})))"
        task = project.add_issue(1, code.replace("NAME", "forge"))
        project.task("local", "--prompt", "DO " + code.replace("NAME", "local"))
        project.work("--env", "GITEA_TOKEN", "--network", "any")
        assert project.content("waggle/next", "forge") == "(False, False)"
        assert project.content("waggle/next", "local") == "(True, False)"
        comment = "DO " + code.replace("NAME", "remark")
        ran = project.waggle("remark", project.find_candidate(task), comment)
        assert ran.status == 0, ran
    newest = max(project.read_queue().candidates.values(), key=lambda item: item.at)
    assert project.content(newest.commit, "remark") == "(False, False)"


def test_without_a_sandbox_only_local_tasks_run(project: ForgeProject) -> None:
    task = project.add_issue(1, "write('forge.txt', 'x')")
    project.task("local", "--prompt", "DO write('local.txt', 'x')")
    agent = project.write_agent("agent", AGENT)
    for command in (("work",), ("race", "--task", task)):
        ran = project.waggle(*command, "--agent", agent, *TEST, "--no-box", "--json")
        assert ran.status != 0
        assert "need a sandbox" in ran.result["error"]["message"]
    assert project.files() & {"forge.txt", "local.txt"} == {"local.txt"}


def test_copilot_does_not_get_the_login_of_gh(project: ForgeProject) -> None:
    """Copilot and `gh` are replaced by stubs."""
    home = project.directory / "home"
    settings = {
        ".config/gh/hosts.yml": "oauth_token: gho_stored",
        ".copilot/mcp-config.json": f'{{"mcpServers": {{"hub": {{"env": {{"PAT": "{TOKEN}"}}}}}}}}',
    }
    for path, text in settings.items():
        (home / path).parent.mkdir(parents=True, exist_ok=True)
        (home / path).write_text(text)
    report = (
        "(env; cat ~/.config/gh/* ~/.copilot/mcp-config.json) | grep -oE 'gho_|f0rge|hub\"' >seen"
    )
    for name, script in (("gh", "echo gho_kept"), ("secret-tool", "exit 1"), ("copilot", report)):
        (project.agents / name).write_text(f"#!/bin/sh\n{script}\n")
        (project.agents / name).chmod(0o755)
    search_path = f"{project.agents}{os.pathsep}{project.env['PATH']}"
    project.env |= {"HOME": str(home), "PATH": search_path, "GH_TOKEN": TOKEN}
    project.add_issue(1, "pass")
    project.waggle("work", "--agent", "copilot", "--no-reviewer", *TEST)
    (candidate,) = project.read_queue().candidates.values()
    assert project.content(candidate.commit, "seen") == 'hub"'
    assert TOKEN in (home / ".copilot/mcp-config.json").read_text()


def test_companion_runs_before_the_worker_exits_and_after_a_candidate(
    project: ForgeProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    candidate_counts: list[int] = []

    class Intake:
        interval_s = 3600.0

        def run_round(self, options: WorkerOptions) -> None:
            assert options.agents
            if not candidate_counts:
                project.add_issue(1, "write('a.txt', 'x')")
            candidate_counts.append(len(project.read_queue().candidates))

        def report_round(self) -> None:
            pass

    monkeypatch.setattr(
        worker,
        "CompanionRunner",
        lambda context, wakeup: CompanionRunner(replace(context, companion=Intake()), wakeup),
    )
    assert project.work().result["started"] == 1
    assert (candidate_counts[0], candidate_counts[-1]) == (0, 1)


def test_only_a_task_from_an_issue_is_told_about_its_pull_request(project: ForgeProject) -> None:
    # Without a template, a plain command would not be told in either case.
    project.commit({".github/pull_request_template.md": "## Why\n"})
    project.add_issue(1, "write('issue.txt', prompt)")
    project.task("DO write('local.txt', prompt)")

    project.work()

    from_issue = project.content("waggle/next", "issue.txt")
    assert "description of a pull request" in from_issue
    assert "> ## Why" in from_issue
    local = project.content("waggle/next", "local.txt")
    assert "pull request" not in local
    assert "## Why" not in local
