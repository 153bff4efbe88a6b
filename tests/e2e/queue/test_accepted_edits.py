"""Accepting a result applies its agent's edits to shared files, exactly once."""

import pytest
from msgspec.structs import replace
from tests.support.race.workspace import wait_until

from waggle.agents.runs import agent_edits, edit_offers
from waggle.base.utils import local_files
from waggle.base.utils.sqlite import hold_lock
from waggle.core.files import synchronizer
from waggle.core.files.merged_text import UnreadableTextError, build_edit_draft
from waggle.core.files.textmerge.merge import MERGE_RULES_VERSION
from waggle.core.files.textmerge.stamp import add_stamp, remove_stamps
from waggle.core.files.watcher import LOCK_NAME
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.file_saves import UNRECORDED_RULES, FileSave
from waggle.interfaces.commands.shared_files import candidate_edits
from waggle.workqueue.records.forge_entries import ForgePull
from waggle.workqueue.scheduling import retries

START = "- one\n- two\n"
LEARN = "open('MEMORY.md', 'a').write('- ' + name + '\\n')"
ONLY_LEARN = f"{LEARN}; os.remove(name + '.txt')"
SOMEONE = Agent(name="someone")


@pytest.fixture(autouse=True)
def share_memory(team, monkeypatch):
    monkeypatch.setattr(synchronizer, "SAVE_DELAY_S", 0)
    monkeypatch.setattr(synchronizer, "WRITE_BACK_DELAY_S", 0)
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    team.write({"MEMORY.md": START})
    team.json("share", "MEMORY.md")


def read_memory(team, device=None):
    return remove_stamps(((device or team.repo_root) / "MEMORY.md").read_text())


def save_edit(team, base, text, rules=MERGE_RULES_VERSION):
    """Save an edit with its exact base, which a write to the disk would leave to a guess."""
    with team.space() as space:
        draft = build_edit_draft(space, FileSave, "MEMORY.md", (base, text))
        space.append(replace(draft, body=replace(draft.body, rules=rules)), SOMEONE)
    team.json("files")


def queue_change(team):
    """Return a task and its candidate, which adds `- a` to the memory and has not landed."""
    task = team.add_task(f"a: {LEARN}")
    team.work()
    assert read_memory(team) == START
    return task, team.json("choose", task)["winner"]["id"]


def test_an_edit_is_applied_once_however_often_it_is_accepted(team):
    _, candidate = queue_change(team)
    for _ in range(2):
        assert team.json("apply", candidate)["shared"] == ["MEMORY.md"]
        assert read_memory(team) == f"{START}- a\n"
        assert team.json("apply", "--undo")["shared"] == ["MEMORY.md"]
        assert read_memory(team) == START
    team.json("apply", candidate)
    save_edit(team, f"{START}- a\n", START)
    team.json("land")
    assert team.json("apply", "--undo")["shared"] == []
    assert read_memory(team) == START


def test_a_killed_landing_is_made_up_for_and_a_rejection_reverts_it(team):
    _, candidate = queue_change(team)
    assert team.kill_during_push("land", after=True)
    team.json("sync")
    assert read_memory(team) == f"{START}- a\n"
    team.json("reject", candidate, "--reason", "wrong")
    assert read_memory(team) == START


def test_a_deleted_line_stays_deleted_when_two_devices_see_a_merge(team):
    other = team.add_device()
    team.json("share", "MEMORY.md", cwd=other)
    task, candidate = queue_change(team)
    team.sync_all()
    merged = ForgePull(task=task, number=1, branch="b", candidate=candidate, state="merged")
    with team.space() as space:
        space.append(Draft(body=merged), SOMEONE)
    team.json("sync", "--send")
    assert read_memory(team) == f"{START}- a\n"
    save_edit(team, f"{START}- a\n", START)
    team.json("sync", cwd=other)  # it has the merge, but not the first device's saves
    assert read_memory(team, other) == f"{START}- a\n"
    team.sync_all()
    assert read_memory(team) == read_memory(team, other) == START


def test_a_device_without_the_file_rebases_and_lands_the_edit(team):
    other = team.add_device()
    team.add_task(f"a: open('NEWS', 'a').write('a'); os.path.exists('MEMORY.md') and {LEARN}")
    team.work()
    (team.colleague / "NEWS").write_text("theirs\n")
    team.git("commit", "-qam", "Conflict", cwd=team.colleague)
    team.git("push", "-q", cwd=team.colleague)
    team.sync_all()
    team.work("--land", cwd=other)
    assert (team.list_changes(), team.count_marks("a")) == ({"a"}, 2)
    assert "MEMORY.md" not in team.git("ls-tree", "--name-only", "main", cwd=team.hub)
    team.sync_all()
    assert read_memory(team) == f"{START}- a\n"


def test_a_repair_keeps_the_edits_of_the_candidate_that_it_continues(team):
    code = f"open('ok', 'w') if os.path.getsize({str(team.marks / 'a')!r}) > 4 else {LEARN}"
    task = team.add_task(f"a: {code}", "--test", "test -e ok")
    team.work()
    team.json("approve", task)
    team.work("--land")
    assert (team.count_marks("a"), read_memory(team)) == (2, f"{START}- a\n")


def list_refs_with_text(team, text, repository):
    refs = team.git("for-each-ref", "--format=%(refname)", cwd=repository).split()
    return [ref for ref in refs if team.git("log", "--format=%h", "-S", text, ref, cwd=repository)]


def test_a_checkpoint_brings_its_edits_to_another_device_and_then_disappears(team):
    other = team.add_device()
    team.json("share", "MEMORY.md", cwd=other)
    wait = f"open({str(team.marks / 'wrote')!r}, 'w'), __import__('time').sleep(90)"
    scribble = "open('MEMORY.md', 'a').write('- scr' + 'atch\\n')"
    erase = "(t := open('MEMORY.md').read()), open('MEMORY.md', 'w').write(t.split('- scr')[0])"
    is_second = f"os.path.exists({str(team.marks / 'wrote')!r})"
    team.add_task(f"a: ({erase}) if {is_second} else ({LEARN}, {scribble}, {wait})")
    running = team.start("work", "--agent", team.agent)
    wait_until((team.marks / "wrote").exists, "the agent's edit")
    running.process.terminate()
    running.finish()
    team.sync_all()
    (ref,) = list_refs_with_text(team, "scratch", team.hub)
    assert ref.startswith("refs/waggle-work/")
    team.work("--land", cwd=other)
    assert read_memory(team, other) == f"{START}- a\n"
    team.sync_all()
    assert list_refs_with_text(team, "scratch", team.hub) == []
    assert team.git("for-each-ref", "refs/waggle-checkpoint,*", cwd=other) == ""


def test_the_edits_of_an_agent_that_asked_reach_the_device_that_continues(team):
    other = team.add_device()
    team.json("share", "MEMORY.md", cwd=other)
    ask = f"{LEARN}, os.remove(name + '.txt'), print('QUESTION: Which one?')"
    task = team.add_task(f"a: os.path.getsize({str(team.marks / 'a')!r}) > 4 or ({ask})")
    team.work(statuses=(0, 10))
    team.sync_all()
    team.json("answer", task, "The first.", cwd=other)
    team.work("--land", cwd=other)
    assert (team.list_changes(), read_memory(team, other)) == ({"a"}, f"{START}- a\n")


def test_an_untrusted_devices_edit_gets_in_only_if_a_person_applies_it(team):
    _, candidate = queue_change(team)
    team.json("sync")
    stranger = team.directory / "stranger"
    team.git("clone", "-q", team.hub.as_uri(), str(stranger))
    for command in (["init", "--remote", "origin"], ["share", "MEMORY.md"], ["sync"]):
        team.json(*command, cwd=stranger)
    assert read_memory(team, stranger) == START
    team.json("apply", candidate, cwd=stranger)
    assert read_memory(team, stranger) == f"{START}- a\n"


def test_an_edit_whose_text_is_missing_is_reported_once_and_applied_later(team, monkeypatch):
    def refuse(_space, oid):
        raise UnreadableTextError(oid)

    queue_change(team)
    with monkeypatch.context() as patch:
        patch.setattr(edit_offers, "read_blob_text", refuse)
        assert "has not applied the edits" in team.waggle("land").err
        assert not team.waggle("files").err
    team.json("files")
    assert read_memory(team) == f"{START}- a\n"


def test_an_upgrade_does_not_replay_an_old_landing(team, monkeypatch):
    queue_change(team)
    with monkeypatch.context() as patch:
        patch.setattr(candidate_edits, "keep_accepted_edits", lambda *_: None)
        team.json("land")
    (team.repo_root / ".git/waggle" / local_files.ACCEPTED_EDITS.pattern).unlink()
    team.json("sync")
    assert read_memory(team) == START


def test_what_an_earlier_version_has_applied_is_not_applied_again(team):
    queue_change(team)
    save_edit(team, START, f"{START}- a\n", rules=UNRECORDED_RULES)
    save_edit(team, f"{START}- a\n", START)
    team.json("land")
    assert read_memory(team) == START


def test_a_person_who_overrules_an_answer_replaces_its_edits(team):
    script = "open('MEMORY.md', 'a').write('- {}\\n'); print('ANSWER: 1')"
    agents = [f"--agent={name}={team.write_agent(name, script.format(name))}" for name in "xy"]
    result = team.race("--answer", *agents).result
    winner, loser = result["winner"], result["rivals"][0]
    assert read_memory(team) == f"{START}- {winner['author']}\n"
    team.json("approve", loser["id"])
    assert read_memory(team) == f"{START}- {loser['author']}\n"


@pytest.mark.parametrize("options", [(), ("--land",)])
def test_a_task_that_only_updates_the_memory_is_done(team, options):
    first = team.add_task(f"a: {ONLY_LEARN}")
    team.add_task("b: assert '- a' in open('MEMORY.md').read()", "--depends", first)
    team.work(*options)
    assert (team.count_marks("a"), team.count_marks("b")) == (1, 1)
    assert not team.json("task", "list")["tasks"]
    assert read_memory(team) == f"{START}- a\n"


@pytest.mark.parametrize("options", [("--test", "test -e ok"), ("--review",)])
def test_a_note_does_not_finish_a_task_that_asks_for_more(team, options):
    task = team.add_task(f"a: {ONLY_LEARN}", *options)
    team.work(statuses=(0, 10))
    assert [item["id"] for item in team.json("task", "list")["tasks"]] == [task]
    assert read_memory(team) == START


@pytest.mark.parametrize(("reply", "is_done"), [("APPROVE", True), ("REJECT", False), ("?", False)])
def test_a_note_finishes_a_task_only_with_the_reviewers_approval(team, reply, is_done):
    script = f"import sys; print({reply!r} if '+- a' in sys.stdin.read() else 'no diff')"
    team.add_task(f"a: {ONLY_LEARN}")
    team.work("--reviewer", f"r={team.write_agent('r', script)}", statuses=(0, 10))
    assert (not team.json("task", "list")["tasks"]) == is_done
    assert read_memory(team) == (f"{START}- a\n" if is_done else START)


@pytest.mark.parametrize("setting", ['review = ["*.md"]', 'hold_risk = "high"'])
@pytest.mark.parametrize("command", ["work", "race"])
def test_a_note_waits_for_a_person_if_the_project_would_hold_a_change(team, setting, command):
    team.commit({".waggle.toml": f'tests = ["true"]\nplaceholder_tests = true\n{setting}\n'})
    team.git("push", "-q")
    task = team.add_task(f"a: {ONLY_LEARN}")
    options = ("--task", task) if command == "race" else ()
    ran = team.waggle(command, *options, "--agent", team.agent)
    assert "To accept those edits" in ran.out + ran.err
    assert [item["id"] for item in team.json("task", "list")["tasks"]] == [task]
    assert read_memory(team) == START


def test_an_agent_gets_a_save_that_the_daemon_has_not_written_yet(team):
    with team.space() as space, hold_lock(space.store_dir, LOCK_NAME, 0):
        edit = (START, f"{START}- new\n")
        space.append(build_edit_draft(space, FileSave, "MEMORY.md", edit), SOMEONE)
        team.add_task("a: assert '- new' in open('MEMORY.md').read()")
        team.work("--land")
    assert (team.list_changes(), read_memory(team)) == ({"a"}, START)


def test_dropping_the_stamp_is_no_edit_and_the_stamp_is_never_offered(team):
    team.json("share", "--stamp", "MEMORY.md")
    team.add_task(f"a: open('MEMORY.md', 'w').write({START!r})")
    team.add_task(f"b: {LEARN}")
    team.work("--land")
    saves = team.json("files", "log", "MEMORY.md")["saves"]
    assert [save["lines"] for save in saves] == [["+ - b"], ["+ - one", "+ - two"]]
    assert (team.repo_root / "MEMORY.md").read_text() == add_stamp(f"{START}- b\n")


def test_edits_that_are_not_kept_are_named(team, monkeypatch):
    monkeypatch.setattr(agent_edits, "OFFERS_MAX", 1)
    team.json("share", "notes")
    write = "[open(f'notes/{n}.md', 'wb').write(t) for n, t in enumerate([b'0', b'1', b'\\xff'])]"
    team.add_task(f"a: os.mkdir('notes'); {write}")
    ran = team.waggle("work", "--agent", team.agent, "--land", "--json")
    warnings = " ".join(event["message"] for event in ran.events if event["event"] == "warning")
    assert "left out: notes/1.md" in warnings
    assert "not regular files: notes/2.md" in warnings
    assert [path.name for path in (team.repo_root / "notes").iterdir()] == ["0.md"]


def test_an_agent_that_cleans_its_tree_does_not_delete_the_memory(team):
    team.json("share", "notes")
    team.add_task("a: os.system('git clean -qfX; mkdir notes; echo new > notes/new.md')")
    team.work("--land")
    assert (team.list_changes(), read_memory(team)) == ({"a"}, START)


def test_an_invited_worker_cannot_accept_its_own_edit(team):
    task = team.add_task(f"a: {LEARN}")
    secret = team.waggle("members", "invite", "--pool", "ci").out.strip()
    team.json("sync")
    worker = team.directory / "worker"
    team.git("clone", "-q", team.hub.as_uri(), str(worker))
    for command in (["init", "--remote", "origin"], ["share", "MEMORY.md"], ["sync"]):
        team.json(*command, cwd=worker)
    home = team.directory / "home"
    home.mkdir()
    env = {"WAGGLE_INVITE": secret, "HOME": str(home), "XDG_CONFIG_HOME": str(home)}
    ran = team.run_in_subprocess("work", "--agent", team.agent, "--land", cwd=worker, env=env)
    assert team.list_changes() == {"a"}, ran
    warning = team.waggle("sync").err
    assert (task[:8] in warning, read_memory(team)) == (True, START)
    team.follow_advice(warning, -1)
    assert read_memory(team) == f"{START}- a\n"
