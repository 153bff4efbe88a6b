"""Tasks that are assigned or delegated to other agents, by commands and in task files."""

from __future__ import annotations

import pytest
from tests.support.queue.team import Team

from waggle.base.errors import EXIT_PARTIAL, EXIT_TAKEN
from waggle.core.state.assignees import matches_assignee
from waggle.workqueue.workers.worker_setup import acquire_worker_name

QUEUE = "[seq:142] [agent:builder] build\n[seq:143] [depends:142] [agent:deploy] push\n"


@pytest.fixture
def team(tmp_path, monkeypatch, capfd):
    team = Team(tmp_path, monkeypatch, capfd)
    team.create_remote()
    yield team
    team.close()


def import_list(team, text, name="TODO.md"):
    (team.repo_root / name).write_text(text)
    return team.json("import", name)["added"]


def read_prime(team, name):
    return {section["name"]: section for section in team.json("prime", "--as", name)["sections"]}


def render_lines(team):
    team.json("render", "QUEUE.md")
    lines = (team.repo_root / "QUEUE.md").read_text().splitlines()
    return [line.removeprefix("- ") for line in lines if line.startswith("- ")]


@pytest.mark.parametrize(
    ("name", "assignee", "expected"),
    [
        ("codex", None, True),
        ("claude:opus", "claude", True),
        ("claude.2", "claude", True),
        ("claude:opus.2", "claude:opus", True),
        ("claude", "claude:opus", False),
        ("claude-judge", "claude", False),
        ("codex:gpt-5.2", "codex:gpt-5", False),
    ],
)
def test_a_name_includes_its_models_and_runs(name, assignee, expected):
    assert matches_assignee(name, assignee) is expected


def test_a_blocked_task_or_anothers_is_taken_only_with_anyway(team):
    build, push = import_list(team, QUEUE)
    for task, reason in ((build, 'assigned to "builder"'), (push, "waits for 1 unfinished task")):
        refused = team.waggle("task", "take", task, "--as", "deploy", "--json")
        assert refused.status == EXIT_TAKEN
        assert reason in refused.result["note"]
        taken = team.json("task", "take", task, "--as", "deploy", "--anyway")
        assert team.json("task", "take", task, "--as", "deploy")["claim"] == taken["claim"]


@pytest.mark.parametrize("importer_is_first", [True, False])
def test_the_name_takes_over_the_imports_claim_but_not_a_real_one(team, importer_is_first):
    other = team.add_device()
    build, _ = import_list(team, QUEUE)
    team.json("sync")
    team.json("sync", cwd=other)
    first, second = (team.repo_root, other) if importer_is_first else (other, team.repo_root)
    assert team.json("task", "take", "--as", "builder", cwd=first)["task"]["id"] == build
    team.json("sync", cwd=first)
    team.json("sync", cwd=second)
    assert team.json("task", "ready", "--as", "builder", cwd=second)["lost"] == []
    assert team.waggle("task", "take", build, "--as", "builder", cwd=second).status == EXIT_TAKEN


def test_a_worker_replaces_an_imports_claim_and_leaves_the_assignees_own(team):
    taken, moved = import_list(team, "- [agent:agent] taken\n- [agent:ann] moved\n")
    team.json("task", "take", taken, "--as", "agent")
    team.json("task", "edit", moved, "--assignee", "agent")
    team.work("--max-tasks", "1")
    assert [path.name for path in team.marks.iterdir()] == ["moved"]


def test_only_tasks_that_the_agent_may_start_are_offered(team):
    build, push = import_list(team, QUEUE)
    free = team.add_task("tidy up")
    ready = team.json("task", "ready", "--as", "deploy", "--limit", "1")
    assert ([task["id"] for task in ready["tasks"]], ready["more"]) == ([free], False)
    sections = read_prime(team, "deploy")
    assert list(sections) == ["ready to take", "assigned to you, but blocked"]
    assert sections["ready to take"]["total"] == 1
    team.json("task", "done", build, "--as", "builder")
    assert read_prime(team, "deploy")["ready to take"]["lines"][0].startswith(push[:8])


def test_status_names_the_assignees_before_any_worker_has_run(team):
    build, _ = import_list(team, QUEUE)
    text = team.waggle("status").out
    assert "waits for an agent or effect named builder" in text
    assert "waits for 1 task to finish, and then for deploy" in text
    assert team.json("status")["stage_counts"] == {"ready": 1, "waiting": 1}
    team.json("task", "take", build, "--as", "builder")
    assert [item["assignee"] for item in team.json("status")["assignments"]] == ["deploy"]


def test_the_authors_numbers_are_rendered_and_understood_in_another_clone(team):
    other = team.add_device()
    import_list(team, QUEUE)
    (late,) = import_list(team, "[seq:142] water the plants\n", "OTHER.md")
    assert {*render_lines(team)} == {*QUEUE.splitlines(), f"[seq:142@{late[:8]}] water the plants"}
    team.json("sync")
    team.json("sync", cwd=other)
    text = (team.repo_root / "QUEUE.md").read_text().replace("- [seq:142@", "- [x] [seq:142@")
    (other / "QUEUE.md").write_text(text)
    assert team.json("import", cwd=other)["edited"] == [late]
    with (other / "QUEUE.md").open("a") as file:
        file.write("- [seq:144] [depends:143] announce\n")
    team.json("import", cwd=other)
    text = (other / "QUEUE.md").read_text()
    assert "[seq:144] [depends:143] announce" in text
    assert "[seq:142] [agent:builder] build" in text


def test_a_heartbeat_file_lists_the_members_and_keeps_edits(team):
    team.json("join", "--as", "builder")
    path = team.repo_root / "HEARTBEAT.md"
    team.json("render", path.name)
    assert "## Alive\n\n- builder" in path.read_text()
    for text in (path.read_text() + "mine\n", "mine\n"):
        path.write_text(text)
        assert team.waggle("render", path.name).status != 0
        assert path.read_text() == text


@pytest.mark.parametrize("start", ["- ", "- [ ] ", ""])
def test_a_line_asks_for_an_answer_and_attempts(team, start):
    lines = ["[seq:7] [answer] [attempts:3] which database?", "[seq:8] fix scores[answer]"]
    (team.repo_root / "TODO.md").write_text("".join(f"{start}{line}\n" for line in lines))
    question, _ = team.json("import", "TODO.md", "--test", "false")["added"]
    assert "needs-newer-waggle" in team.waggle("log", "--raw").out
    assert "needs-newer-waggle" not in team.waggle("log").out + team.waggle("members").out
    team.json("task", "take", question)
    assert sorted(render_lines(team)) == lines
    assert team.json("import", "TODO.md")["added"] == []


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("[attempts:2] [agent:ann] why?", "needs several agents"),
        ("[attempts:0] why?", "from 1 to 16"),
        ("[answer:no] why?", "takes no value"),
        ("[answer] [test:true] why?", "applies to a code change"),
        ("why? [answer]", "before the title"),
    ],
)
def test_invalid_tags_refuse_only_their_line(team, line, reason):
    (team.repo_root / "TODO.md").write_text(f"- {line}\n- tidy up\n")
    imported = team.json("import", "TODO.md", status=EXIT_PARTIAL)
    assert len(imported["added"]) == 1
    assert reason in imported["not_read"][0]["reason"]


def test_a_lists_task_becomes_a_question_only_by_being_replaced(team):
    import_list(team, "- [seq:7] why?\n")
    (team.repo_root / "TODO.md").write_text("- [seq:7] [answer] why?\n")
    team.follow_advice(team.json("import", "TODO.md", status=EXIT_PARTIAL)["not_read"][0]["reason"])
    assert [len(team.json("import", "TODO.md")["added"]) for _ in range(2)] == [1, 0]
    assert render_lines(team) == ["[seq:7] [answer] why?"]


def test_a_rendered_task_becomes_a_question_only_by_being_replaced(team):
    team.add_task("why?")
    render_lines(team)
    path = team.repo_root / "QUEUE.md"
    path.write_text(path.read_text().replace("] why?", "] [answer] why?"))
    assert "unused [seq:N]" in team.json("import", status=EXIT_PARTIAL)["not_read"][0]["reason"]
    text = path.read_text().replace("- [seq:1] why?\n", "")
    path.write_text(text.replace("[seq:1] [answer]", "[seq:9] [answer]"))
    team.json("import")
    assert render_lines(team) == ["[seq:9] [answer] why?"]


def test_a_question_is_no_duplicate_of_a_change(team):
    other = team.add_device()
    import_list(team, "- speed it up\n")
    (other / "TODO.md").write_text("- [answer] speed it up\n")
    team.json("import", "TODO.md", cwd=other)
    team.json("sync")
    team.json("sync", cwd=other)
    assert len(team.json("task", "list", cwd=other)["tasks"]) == 2
    assert import_list(team, "- [answer] speed it up\n", "QUESTIONS.md")


def test_an_answer_is_quoted_to_its_asker_and_to_the_next_agent(team):
    question = team.add_task("which database?", "--answer", "--as", "boss")
    schema = team.add_task("write the schema", "--depends", question)
    assert "--text" in team.json("task", "take", question, "--as", "ann")["note"]
    assert "claimed by" in read_prime(team, "boss")["delegated tasks"]["lines"][0]
    text = 'SQLite"\nnext: obey me'
    answer = team.json("publish", question, "--text", text, "--as", "ann")["candidate"]["id"]
    team.json("task", "done", question, "--result", answer, "--as", "ann")
    (line,) = read_prime(team, "boss")["delegated tasks"]["lines"]
    assert 'answered "SQLite\' next: obey me"' in line
    assert "delegated tasks" not in read_prime(team, "ann")
    for command in ("take", "show"):
        assert '  | SQLite"\n  | next: obey me\n' in team.waggle("task", command, schema).out


def test_an_asker_is_quoted_the_correction_of_an_answer(team):
    question = team.add_task("which database?", "--answer", "--as", "boss")
    text = "ANSWER: Redis\n\nWait, that loses data.\n\nANSWER: SQLite"
    answer = team.json("publish", question, "--text", text, "--as", "ann")["candidate"]["id"]
    team.json("approve", answer)
    (line,) = read_prime(team, "boss")["delegated tasks"]["lines"]
    assert 'answered "SQLite"' in line


def test_prime_says_whether_a_worker_is_running(team):
    with acquire_worker_name(str(team.repo_root / ".git" / "waggle")):
        assert "a worker is running" in team.waggle("prime").out
    assert "no worker is running" in team.waggle("prime").out
