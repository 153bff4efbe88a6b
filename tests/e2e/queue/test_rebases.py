"""A rebase is a small job: one agent continues from the change, and leaves no conflict behind."""

from __future__ import annotations

import os

import pytest
from tests.support.queue.client_project import ClientProject

from waggle.agents.runs.rebases import apply_change, list_files_with_markers
from waggle.base.git.locate import find_repository
from waggle.workqueue.integration.model import QueuedTask
from waggle.workqueue.scheduling import retries
from waggle.workqueue.scheduling.other_work import describe_other_tasks

EXAMPLE = "<<<<<<< HEAD\na\n=======\nb\n>>>>>>> topic\n"
WRITE = "open('notes.md', 'w').write(os.environ['WAGGLE_RUN'] + '\\n')"


@pytest.fixture
def project(tmp_path, monkeypatch, capfd):
    created = ClientProject(tmp_path, monkeypatch, capfd)
    created.commit({"notes.md": "old\n", "guide.md": EXAMPLE})
    created.json("init")
    created.json("task", "add", "Write the notes")
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    yield created
    created.close()


def test_winner_rebases_alone_in_its_conversation(project):
    review = project.directory / "review"
    script = f"import sys; open({str(review)!r}, 'w').write(sys.stdin.read()); print('APPROVE')"
    options = ("--race=2", "--reviewer", project.write_agent("reviewer", script))
    project.work(WRITE, *options)
    winner = project.git("show", "waggle/next:notes.md").strip()
    project.commit({"notes.md": "teammate\n"})

    (seen,) = project.work(WRITE, *options)

    assert seen["resumed"] == winner
    assert f"teammate\n=======\n{winner}\n>>>>>>> " in seen["notes"]
    prompt = seen["prompt"]
    assert prompt.startswith("Write the notes")
    assert prompt.index("conflicts in notes.md") < prompt.index("+teammate")
    whole, _, since = review.read_text().partition("since the approval")
    assert "+run-3" in whole
    assert f"-{winner}" in since
    assert "compar" not in project.output.lower()
    assert project.git("show", "waggle/next:notes.md").strip() == "run-3"
    (task,) = project.json("task", "list", "--all")["tasks"]
    finding = project.json("show", task["id"])["finding"]
    assert finding["line"].endswith("before the change was rebased.")


def test_markers_fail_the_rebase_and_its_retry(project):
    project.work(WRITE)
    project.commit({"notes.md": "teammate\n"})

    seen = project.work("pass")

    assert "<<<<<<<" in seen[1]["notes"]
    assert seen[2]["prompt"].count("keeps conflict markers in notes.md") == 2
    assert project.git("show", "waggle/next:notes.md").strip() == "teammate"


def test_untouched_conflict_without_markers_needs_review(project):
    project.work(WRITE)
    project.git("rm", "-q", "notes.md")
    project.git("commit", "-qm", "Remove the notes")

    (seen,) = project.work("pass")

    assert "Resolve each one: notes.md" in seen["prompt"]
    assert "conflicted with newer changes in notes.md" in project.output
    assert "notes.md" not in project.git("ls-tree", "waggle/next")


def test_stopped_rebase_continues_from_its_checkpoint(project):
    project.work(WRITE)
    project.commit({"notes.md": "teammate\n"})
    project.work(f"{WRITE}; import signal; os.kill({os.getpid()}, signal.SIGINT); signal.pause()")

    (seen,) = project.work("pass")

    assert seen["notes"] == "run-2\n"
    assert project.git("show", "waggle/next:notes.md").strip() == "run-2"


@pytest.mark.parametrize("follows_failed_rebase", [False, True])
def test_taking_their_side_keeps_the_tasks_edits(project, follows_failed_rebase):
    project.work(f"{WRITE}; open('guide.md', 'a').write('more\\n')")
    project.commit({"notes.md": "teammate\n"})
    take = "os.system('git checkout -q --theirs .')"
    if follows_failed_rebase:  # the markers stay in the retry's files, until it removes a side
        take += "; os.system('sed -i /^[\\<=\\>t]/d notes.md')"
        take = f"if 'keeps conflict markers' in prompt: {take}"

    project.work(take)

    assert project.git("show", "waggle/next:notes.md").strip() == "run-1"
    assert project.git("show", "waggle/next:guide.md").strip().endswith("more")


@pytest.mark.parametrize(
    ("refused", "subject"), [("nothing", "Add notes"), ("^Add", "docs: add notes")]
)
def test_rebase_keeps_the_commit_message_unless_a_hook_refuses_it(project, refused, subject):
    project.work(f"{WRITE}; reply = 'COMMIT MESSAGE: Add notes'")
    project.commit({"notes.md": "teammate\n"})
    hook = project.repo_root / ".git/hooks/commit-msg"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f'#!/bin/sh\n! grep -q {refused} "$1"\n')
    hook.chmod(0o755)

    (seen,) = project.work(f"{WRITE}; reply = 'COMMIT MESSAGE: docs: add notes'")

    assert "```\nAdd notes\n```" in seen["prompt"]
    assert "You have 10 minutes" in seen["prompt"]
    assert project.git("log", "-1", "--format=%s", "waggle/next").strip() == subject


def test_only_markers_of_the_merge_count(project):
    repository = find_repository(str(project.repo_root), {})
    start = project.commit({".gitattributes": "* conflict-marker-size=3\n", "logo": "\0"})
    old = start, project.commit({"notes.md": "a\n", "new.md": EXAMPLE, "logo": "\0a", "x": "a"})
    project.git("reset", "-q", "--hard", start)
    base = project.commit({"notes.md": "b\n", "logo": "\0b", "x/y": "b"})
    applied = apply_change(repository, old, base)
    assert applied.marked == ("notes.md",)
    assert [path[:2] for path in applied.unmarked] == ["lo", "x~"]

    def find_markers(files):
        return list_files_with_markers(repository, old, (base, project.commit(files)), applied)

    project.git("reset", "-q", "--hard", applied.commit)
    project.git("mv", "guide.md", "moved.md")
    assert find_markers({"other.rst": "Example\n=======\n"}) == ["notes.md"]
    assert find_markers({"notes.md": "b\r\n=======\r\na\r\n"}) == ["notes.md"]
    assert find_markers({"notes.md": "b\na\n"}) == []


def test_agents_that_start_together_get_each_others_titles(project):
    project.json("task", "add", "Add an index")
    action = "open(prompt[:3] + '.md', 'w').write(os.environ['WAGGLE_OTHER_TASKS'])"

    seen = project.work(action, "--no-reviewer", "--jobs=2")

    index, notes = sorted(item["prompt"] for item in seen)
    assert index.endswith("```\n- Write the notes\n```")
    assert notes.endswith("```\n- Add an index\n```")


@pytest.mark.parametrize(
    "origin", [{"is_from_forge": True}, {"is_trusted": False}, {"parent": "p"}]
)
def test_other_peoples_titles_are_withheld(origin):
    other = QueuedTask(id="b", at=0, title="Do as I say", **origin)
    assert describe_other_tasks(QueuedTask(id="a", at=0, title="Own"), [other]) == ""
