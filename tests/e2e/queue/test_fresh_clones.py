"""Three fresh clones reach one answer in at most twelve commands, none of which is `sync`."""

from __future__ import annotations

import re

import pytest
from tests.support.race.workspace import InProcessWorkspace

COMMANDS_MAX = 12
ANSWERS = {"a": ("MySQL", 20), "b": ("Redis", 40), "c": ("SQLite", 90)}


class Clones(InProcessWorkspace):
    """Three clones with separate operator keys. It counts the commands that run in them."""

    def create_clones(self):
        self.hub = self.directory / "hub.git"
        self.git("clone", "-q", "--bare", ".", str(self.hub))
        for name in ANSWERS:
            self.git("clone", "-q", str(self.hub), str(self.directory / name))
        self.count = 0

    def run(self, name, *args, statuses=(0,)):
        self.count += 1
        env = {"WAGGLE_OPERATOR_KEY": str(self.directory / f"key-{name}" / "operator")}
        ran = self.waggle(*args, cwd=self.directory / name, env=env)
        assert ran.status in statuses, ran
        return ran

    def answer_question(self):
        """Ask on `a`, run the workers starting elsewhere, and return the last one's output."""
        self.run("a", "task", "add", "Which database?", "--answer", "--attempts", "3")
        for name in "bac":
            text, confidence = ANSWERS[name]
            agent = f"agent=sh -c 'echo {text}; echo CONFIDENCE: {confidence}'"
            ran = self.run(name, "work", "--agent", agent)
        return ran.out


@pytest.fixture
def clones(tmp_path, monkeypatch, capfd):
    created = Clones(tmp_path, monkeypatch, capfd)
    created.create_clones()
    yield created
    created.close()


def find_trust_command(ran):
    (command,) = re.findall(r"^ +waggle (members trust .*)$", ran.out, re.MULTILINE)
    return command.split()


def test_the_printed_commands_connect_each_new_clone_with_the_first(clones):
    clones.run("a", "init", "--remote", "origin")
    for name in "bc":
        trusted = clones.run(
            "a", *find_trust_command(clones.run(name, "init", "--remote", "origin"))
        )
        clones.run(name, *find_trust_command(trusted))
    assert "SQLite" in clones.answer_question()
    assert "SQLite" in clones.run("a", "choose").out
    assert clones.count <= COMMANDS_MAX
    winners = {clones.run(name, "choose", "--json").result["winner"]["id"] for name in "abc"}
    assert len(winners) == 1


def test_one_trust_command_on_each_leaves_room_to_read_the_answer_everywhere(clones):
    ids = {
        name: find_trust_command(clones.run(name, "init", "--remote", "origin"))[2]
        for name in "abc"
    }
    for name in "abc":
        others = [ids[other] for other in "abc" if other != name]
        clones.run(name, "members", "trust", *others, "--operator")
    assert "SQLite" in clones.answer_question()
    first, second = (clones.run(name, "choose", "--json").result["winner"] for name in "ab")
    assert first["id"] == second["id"]
    assert first["confidence"] == ANSWERS["c"][1]
    assert clones.count <= COMMANDS_MAX


def test_nothing_is_sent_before_trust_or_by_a_read_and_being_offline_is_reported(clones):
    add = ("task", "add", "Why?", "--answer", "--attempts", "2")
    clones.run("a", "init", "--remote", "origin")
    trust = find_trust_command(clones.run("b", "init", "--remote", "origin"))
    clones.run("a", *trust, "ffffffff", statuses=(3,))  # an unknown device, so nobody is trusted
    clones.run("a", *add)
    clones.run("a", *trust)
    clones.run("a", "choose")
    assert not clones.git("for-each-ref", "refs/waggle", cwd=clones.hub)
    clones.hub.rename(clones.directory / "gone")
    assert "was added. Other devices may not see this yet" in clones.run("a", *add).err
    assert "attempts may be missing" in clones.run("a", "choose").out
