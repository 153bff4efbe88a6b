"""A run has the refs of CI's checkout, and ignored generated code hides no change to its schema."""

from __future__ import annotations

import json

import pytest
from tests.support.race.fixtures import workspace
from tests.support.race.workspace import FIX, PYTHON, TEST

__all__ = ["workspace"]

GENERATE = "cp schema.def client_pb.py"
TEST_SOURCE = """\
import unittest, calc, client_pb
class T(unittest.TestCase):
    def test_field(self): self.assertTrue(client_pb.email)
"""
READS_SCHEMA = f"{TEST_SOURCE}open('schema.def').read()\n"
RENAME = "sh -c 'echo address=1 >schema.def'"
EXTEND = "sh -c 'echo phone=1 >>schema.def'"


def commit_schema(workspace, setup, test_source=TEST_SOURCE):
    settings = f"tests = [{json.dumps(f'{PYTHON} -m unittest')}]\n"
    if setup:
        settings += f"setup = {json.dumps(setup)}\n"
    files = dict.fromkeys(("schema.def", "client_pb.py"), "email=1\n")
    files |= {".gitignore": "*_pb.py\n", ".waggle.toml": settings, "test_client.py": test_source}
    return workspace.commit(files)


def run_queue(workspace, agent, *options):
    workspace.waggle("init")
    workspace.waggle("task", "add", "Change it")
    ran = workspace.waggle("work", "--agent", agent, "--land", *options)
    return ran.out + ran.err


def test_agents_and_tests_compare_with_the_target(workspace):
    record = (
        "echo $(git diff --name-only origin/release) / $(git diff --name-only release...HEAD)"
        f" >>{workspace.marks}/"
    )
    workspace.commit({"calc.py": FIX})
    workspace.git("branch", "release")
    workspace.commit({"only-on-main.txt": ""})
    agent = f"sh -c 'echo X=1 >>calc.py; git commit -qam x; {record}agent'"
    run_queue(workspace, agent, "--onto", "release", "--test", f"{record}tests; {TEST}")
    assert (workspace.marks / "agent").read_text() == "calc.py / calc.py\n"
    assert (workspace.marks / "tests").read_text().startswith("/\ncalc.py / calc.py\n")
    assert not workspace.git("for-each-ref", "refs/remotes", "refs/heads/waggle-candidate")


@pytest.mark.parametrize("setup", ["", "test -f client_pb.py", "true"])
def test_an_unread_change_is_held_if_nothing_generates_the_code(workspace, setup):
    base = commit_schema(workspace, setup)
    output = run_queue(workspace, RENAME)
    assert "may not have checked the change to schema.def" in output
    assert output.count("tried to test without it") == bool(setup)
    assert workspace.git("rev-parse", "main") == base


@pytest.mark.parametrize("test_source", [TEST_SOURCE, READS_SCHEMA], ids=["held", "accepted"])
def test_a_compatible_change_lands_after_a_fresh_setup(workspace, test_source):
    generated = workspace.marks / "generated"
    setup = f"test -f client_pb.py || tee {generated} <schema.def >client_pb.py"
    commit_schema(workspace, setup, test_source)
    output = run_queue(workspace, EXTEND)
    assert "phone" in workspace.git("show", "main:schema.def"), output
    assert "phone" in generated.read_text()
    assert (workspace.repo_root / "client_pb.py").read_text() == "email=1\n"


def test_a_change_that_passed_with_old_code_does_not_land(workspace):
    base = commit_schema(workspace, f"test -f client_pb.py || {GENERATE}", READS_SCHEMA)
    raced = workspace.waggle("race", "Rename it", "--agent", RENAME, "--land", "--json")
    assert "fresh setup" in raced.result["not_landed"], raced
    workspace.waggle("approve", raced.result["winner"]["id"])
    landed = workspace.waggle("land")
    assert "1 test fails: test_field" in landed.err, landed
    assert workspace.git("rev-parse", "main") == base


@pytest.mark.parametrize(
    ("setup", "runs"),
    [(f"test -f client_pb.py || {GENERATE}", "clean clean"), ("true", "user user")],
    ids=["setup is enough", "setup needs the checkout"],
)
def test_each_tree_is_tested_in_one_environment(workspace, setup, runs):
    log = workspace.marks / "runs"
    record = f"print(getattr(client_pb, 'owner', 'clean'), file=open({str(log)!r}, 'a'))\n"
    commit_schema(workspace, setup, READS_SCHEMA.replace("assertTrue", "assertIsNotNone") + record)
    (workspace.repo_root / "client_pb.py").write_text("email=1\nowner='user'\n")
    output = run_queue(workspace, EXTEND)
    assert "phone" in workspace.git("show", "main:schema.def"), output
    assert log.read_text().split() == runs.split()


def test_a_test_that_runs_only_with_the_users_packages_keeps_running(workspace):
    optional = (
        "import unittest\ntry: import client_pb\nexcept ImportError: raise unittest.SkipTest\n"
    )
    commit_schema(workspace, "true", optional + READS_SCHEMA)
    output = run_queue(workspace, EXTEND)
    assert "tried to test without it" in output
    assert "skipped" not in output
