"""The core needs nothing of the coding product, whether that is installed or deleted."""

import json
import subprocess
import sys

import pytest
from tests.conftest import git
from tests.support.partial_copy import copy_source_without

PRODUCT = ("isolation", "testrunner", "agents", "workqueue", "forge")

VOTE = """
import sys, waggle

with waggle.open(init=True) as space:
    question = space.task.add("Name the bees", answer=True)
    task = space.task.add("Describe the hive")
    for item in (question, task):
        space.publish(item, text="Ann's", by="ann")
        candidate = space.publish(item, text="Bob's", by="bob")
        space.vote(candidate, up=True, by="cy")
        assert space.choose(item).winner.id == candidate.candidate.id
print(*sys.modules)
"""


def create_repository(path):
    git(path.parent, "init", "-q", "-b", "main", path.name)
    git(path, "commit", "-q", "--allow-empty", "-m", "Start")
    return path


def test_opening_publishing_voting_and_choosing_load_nothing_of_the_product(tmp_path):
    project = create_repository(tmp_path / "project")
    loaded = subprocess.check_output([sys.executable, "-c", VOTE], cwd=project, text=True).split()
    assert "waggle.core.winners.leaderboard" in loaded
    assert [name for name in loaded if name.startswith(tuple(f"waggle.{p}" for p in PRODUCT))] == []


@pytest.fixture
def waggle_alone(tmp_path):
    """Return a function that runs a command from a copy of the source without the product."""

    environ = copy_source_without(tmp_path / "source", PRODUCT)

    def run(device, *arguments):
        argv = [sys.executable, "-m", "waggle", *arguments, "--json"]
        ran = subprocess.run(
            argv, cwd=device, env=environ, capture_output=True, text=True, check=False
        )
        assert ran.returncode == 0, ran
        return json.loads(ran.stdout.splitlines()[-1])

    return run


def test_three_devices_vote_and_agree_without_the_product(tmp_path, waggle_alone):
    run = waggle_alone
    git(tmp_path, "clone", "-q", "--bare", str(create_repository(tmp_path / "seed")), "hub.git")
    replicas = {}
    for name in ("ann", "bob", "cy"):
        git(tmp_path, "clone", "-q", "hub.git", name)
        replicas[tmp_path / name] = run(tmp_path / name, "init", "--remote", "origin")["replica"]
    ann, bob, cy = replicas
    for device in replicas:
        others = [replica for other, replica in replicas.items() if other != device]
        run(device, "members", "trust", *others, "--operator")

    def sync_all():
        for device in (ann, bob, cy, ann, bob):
            run(device, "sync")

    task = run(ann, "task", "add", "Name the bees", "--answer")["task"]["id"]
    sync_all()
    first = run(ann, "publish", task, "--text", "Ada", "--as", "ann")["candidate"]["id"]
    second = run(bob, "publish", task, "--text", "Bea", "--as", "bob")["candidate"]["id"]
    sync_all()
    run(cy, "vote", second, "--up", "--as", "cy")
    run(cy, "sync")
    for device in (ann, bob):
        run(device, "sync")
    assert {run(device, "choose", task)["winner"]["id"] for device in replicas} == {second}
    assert len({run(device, "digest")["digest"] for device in replicas}) == 1

    run(ann, "ruling", task, first)
    assert run(ann, "task", "show", task)["result"] == first
    assert len(run(ann, "show", task)["candidates"]) == 2
    assert run(ann, "verify")["verified"]
