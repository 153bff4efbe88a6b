"""A write costs the same however many other tasks exist.

Each command runs in copies of two spaces, which differ only in tasks that it does not concern.
The tests count work, because a duration would depend on the machine and its load.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import sqlite3
import subprocess
from collections import Counter
from contextlib import contextmanager
from itertools import chain
from pathlib import Path

import pytest
from tests.conftest import ANN, git, rebind_key_to_journal
from tests.support.race.workspace import run_json_in_process

from waggle.agents.records.agent_questions import RunQuestion
from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.config import update_config
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.claims import TaskClaim
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.task_entries import TaskAdd, TaskEdit
from waggle.core.votes import track_records
from waggle.core.votes.candidate_entries import Candidate
from waggle.core.votes.votes import Vote
from waggle.core.winners import chosen_digests
from waggle.interfaces import system
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.commands.registry import OPERATIONS
from waggle.interfaces.registry import FOLDS
from waggle.workqueue.records.branch import ResultChosen, ResultLanded

FEW = 20
"""How many other tasks of each kind the small space has. It exceeds the samples of recent runs."""
MORE = 60
"""How many more of each kind a large space has."""
NOISE_STEPS_MAX = 2 * MORE
"""Ids are random, so counts vary a little. Visiting a row takes at least three steps."""
SCAN_STEPS_MAX = 40
"""What a rebuild of the queue may spend on a finished task: it scans the ids, and loads nothing.

Loading such a task takes more than 500 steps.
"""
FINISHED_KINDS = 3
EXIT_HELD = 5
WORKER = Agent(name=f"{WORKER_NAME_PREFIX}test")

CASES = {
    "task add": [
        "task add Another",
        "task add Another --depends {question}",
        "task add Another --answer --lead 2",
    ],
    "task edit": ["task edit {open} --priority 1"],
    # Without an id, it chooses among all ready tasks.
    "task take": ["task take {open}", "task take {question} --as cay"],
    "task release": ["task take {open}; task release {open}"],
    "task done": [
        "task done {open} --note finished",
        (
            "task take {question} --as cay; publish {question} --text 42 --as cay;"
            " task done {question} --as cay"
        ),
    ],
    "fact add": ["fact add db host one"],
    "fact retract": ["fact add db host one; fact retract db host"],
    "fact import": ["fact import facts.jsonl"],
    "publish": [
        "publish {open} --text idea",
        # Without a path, it searches this device's candidates for the latest commits.
        "publish {open} --path facts.jsonl",
        "publish {question} --text 42 --as cay",
    ],
    "vote": ["vote {first} --up --as judge", "vote {answer} --up --as judge"],
    "check": ["check {first} --test true"],
    "checkpoint": ["checkpoint {open}"],
    "combine": ["combine {first} {second}"],
    "ask": ["ask deploy --key once"],
    "effects approve": ["ask deploy --key once; effects approve once"],
    "join": ["join --as cay"],
    "beat": ["join --as cay; beat --as cay"],
    "leave": ["join --as cay; task take {open} --as cay; leave --as cay"],
    "members retire": ["members retire {laptop}"],
    "pause": ["pause"],
    "resume": ["pause; resume"],
    "release": ["release {held}"],
    "files restore": ["files restore notes.md --at {save}"],
}
"""Command lines for each command. Of those that `;` separates, only the last is counted."""

QUEUE_CASES = {
    "task edit": ["task edit {queued} --note more", "task edit {queued} --title Other --keep"],
    "task remove": ["task remove {queued}"],
    "approve": ["approve {queued_change}", "approve {answer}"],
    "reject": ["reject {queued_change} --reason no", "reject {answer} --reason no"],
    "ruling": ["ruling {raced} {second}"],
    "remark": ["remark {queued} more"],
    "stop": ["stop {running}"],
    "answer": ["answer {asking} EUR"],
}
"""These rebuild the queue's branches, so their cost may depend on the work that has not landed."""

EXEMPTIONS = {
    "import": "it compares a list with all tasks",
    "race": "it runs agents, whose prompts describe the other tasks",
    "plan": "it runs an agent, whose prompt lists the open tasks",
    "question": "it runs the candidates' code to find where they differ",
    "members trust": "trust decides which entries of all tasks count",
    "members distrust": "trust decides which entries of all tasks count",
    "members admit": "trust decides which entries of all tasks count",
}


def open_space(project):
    return LocalSpace(find_repository(str(project), {}), "main", FOLDS, system.create_runtime())


def append_all(space, bodies, by=ANN):
    return [written.id for written in space.append_all([Draft(body=item) for item in bodies], by)]


def commit_file(project, name):
    """Return a commit that adds the file `name` to main, without moving main."""
    git(project, "checkout", "-q", "--detach")
    (project / name).write_text(name)
    git(project, "add", name)
    git(project, "commit", "-qm", name)
    commit = git(project, "rev-parse", "HEAD")
    git(project, "checkout", "-q", "main")
    return commit


def add_worked_tasks(space, titles, commit, **fields):
    """Add tasks for which a worker has made `commit`, and return their ids and the candidates'."""
    base, tree = git(space.repository.work_tree, "rev-parse", f"{commit}^", f"{commit}:").split()
    tasks = append_all(space, [TaskAdd(title=title, base=base) for title in titles])
    plans = [RunPlan(task=task, slot=1, name="sh", command="sh", on=()) for task in tasks]
    append_all(space, plans, WORKER)
    fields |= {"commit": commit, "base": base, "result": tree, "on": (), "passed": True}
    changes = append_all(space, [Candidate(task=task, **fields) for task in tasks], WORKER)
    pairs = list(zip(tasks, changes, strict=True))
    ends = [RunEnd(task=task, slot=1, status="done", candidate=change) for task, change in pairs]
    append_all(space, ends, WORKER)
    return pairs


def add_answered_tasks(space, titles, **fields):
    """Add tasks that each have a text with a vote, and return their ids and the texts'."""
    tasks = append_all(space, [TaskAdd(title=title, **fields) for title in titles])
    texts = append_all(space, [Candidate(task=task, text="42", result="a" * 64) for task in tasks])
    append_all(space, [Vote(candidate=text, score=100) for text in texts], Agent(name="judge"))
    return list(zip(tasks, texts, strict=True))


def make_titles(count):
    return [os.urandom(8).hex() for _ in range(count)]


def add_finished_tasks(project, count):
    """Add `count` each of landed tasks, questions with a chosen answer, and dropped tasks."""
    main = git(project, "rev-parse", "main")
    with open_space(project) as space:
        landed = add_worked_tasks(space, make_titles(count), main)
        changes = tuple(change for _, change in landed)
        append_all(space, [ResultLanded(candidates=changes, commit=main, onto="main", local=True)])
        answered = add_answered_tasks(space, make_titles(count), wants_answer=True)
        append_all(space, [ResultChosen(candidate=text) for _, text in answered], WORKER)
        edits = [
            TaskEdit(task=task, over=(task,), state="done", result=result)
            for task, result in (*landed, *answered)
        ]
        append_all(space, edits, WORKER)
        dropped = append_all(space, [TaskAdd(title=title) for title in make_titles(count)])
        append_all(space, [TaskEdit(task=task, over=(task,), state="dropped") for task in dropped])


def add_open_tasks(project, count):
    """Add `count` each of claimed tasks, tasks with a candidate, questions and their dependents.

    The questions lack the claims that keep older versions away, so a write could add those.
    """
    with open_space(project) as space:
        claimed = append_all(space, [TaskAdd(title=title) for title in make_titles(count)])
        append_all(space, [TaskClaim(task=task, lease_s=3600) for task in claimed])
        add_answered_tasks(space, make_titles(count))
        questions = add_answered_tasks(space, make_titles(count), wants_answer=True, attempts=3)
        append_all(
            space, [TaskAdd(title=f"After {task}", depends=(task,)) for task, _ in questions]
        )


def create_project(project):
    """Create a project with what the commands act on, and return the names for `CASES`."""

    def run(line, cwd=project, status=0):
        return run_json_in_process(cwd, *shlex.split(line), status=status)

    git(project.parent, "init", "-q", "-b", "main", project.name)
    (project / ".waggle.toml").write_text('tests = ["true"]\nplaceholder_tests = true\n')
    git(project, "add", ".")
    git(project, "commit", "-qm", "Start")
    git(project, "merge", "-q", commit_file(project, "landed"))
    run("init")
    laptop = project.parent / "laptop"
    git(project.parent, "clone", "-q", project.name, laptop.name)
    names = {"laptop": run("init", laptop)["replica"]}
    run("task add Elsewhere --priority 9", laptop)
    run("seal", laptop)
    run(f"sync {laptop}")
    update_config(str(project / ".git/waggle"), remotes=())  # a send is no part of a write's cost
    run(f"members trust {names['laptop']} --reason mine")

    for name, options in (
        ("open", ""),
        ("raced", "--test true"),
        ("question", "--answer --lead 2"),
    ):
        names[name] = run(f"task add {name} {options}")["task"]["id"]
    for name in ("first", "second"):
        published = run(
            f"publish {names['raced']} --commit {commit_file(project, name)} --as {name}"
        )
        names[name] = published["candidate"]["id"]
    names["answer"] = run(f"publish {names['question']} --text 42 --as bob")["candidate"]["id"]
    with open_space(project) as space:
        names |= add_queue_tasks(space, commit_file(project, "queued"))

    (project / "notes.md").write_text("one\n")
    run("share notes.md")
    names["save"] = run("files log notes.md")["saves"][0]["id"]
    (project / "notes.md").write_text("two\n")
    run("files")
    (project / "facts.jsonl").write_text('{"entity": "db", "attribute": "host", "value": "one"}\n')
    run(f"fact add db token ghp_{'aB3dE6gH9jK2' * 3}", status=EXIT_HELD)
    names["held"] = run("held")["held"][0]["id"]
    return names


def add_queue_tasks(space, commit):
    """Add a task in review, a running one and one whose agent has a question. Return their ids."""
    ((queued, change),) = add_worked_tasks(space, ["queued"], commit, review="it edits tests")
    running, asking = append_all(space, [TaskAdd(title="running"), TaskAdd(title="asking")])
    bodies = [
        TaskClaim(task=running, lease_s=3600),
        RunPlan(task=running, slot=1, name="sh", command="sh", on=()),
        RunPlan(task=asking, slot=1, name="sh", command="sh", on=()),
        RunQuestion(task=asking, slot=1, text="Which currency?"),
        RunEnd(task=asking, slot=1, status="empty"),
    ]
    append_all(space, bodies, WORKER)
    return {"queued": queued, "queued_change": change, "running": running, "asking": asking}


def copy_project(project, destination):
    """Copy `project` so that the copy is the same device."""
    shutil.copytree(project, destination)
    rebind_key_to_journal(str(destination / ".git/waggle"))
    return destination


def catch_up(project):
    """Take a snapshot of the queue and commit the journal, as a worker would have by now."""
    run_json_in_process(project, "next")
    run_json_in_process(project, "seal")
    # Each commit verifies the segment before it, which must therefore be small in all projects.
    run_json_in_process(project, "fact", "add", "project", project.name, "ready")
    run_json_in_process(project, "seal")


class Projects:
    """The same project with few other tasks, with more finished ones, and with more of all."""

    def __init__(self, directory: Path) -> None:
        self.environ = {
            "HOME": str(directory),
            "XDG_CONFIG_HOME": str(directory / "config"),
            "WAGGLE_SANDBOX": "none",
        }
        self.directory = directory
        self.names = {}

    def create_once(self):
        if self.names:
            return
        self.small = self.directory / "small"
        names = create_project(self.small)
        add_finished_tasks(self.small, FEW)
        add_open_tasks(self.small, 2)
        catch_up(self.small)
        self.more_finished = copy_project(self.small, self.directory / "finished")
        add_finished_tasks(self.more_finished, MORE)
        catch_up(self.more_finished)
        self.large = copy_project(self.more_finished, self.directory / "large")
        add_open_tasks(self.large, MORE)
        catch_up(self.large)
        self.names = names


@pytest.fixture(scope="module")
def shared_projects(tmp_path_factory):
    return Projects(tmp_path_factory.mktemp("projects"))


@pytest.fixture
def projects(shared_projects, monkeypatch):
    """Return the projects. The first test creates them, because only a test is isolated."""
    for name, value in shared_projects.environ.items():
        monkeypatch.setenv(name, value)
    # This cache may lag behind by some batches of entries, and the batches here are huge.
    monkeypatch.setattr(chosen_digests, "LAG_BATCHES_MAX", 1)
    shared_projects.create_once()
    return shared_projects


@contextmanager
def count_work():
    """Count the steps of SQLite's virtual machine, and the programs that are started."""
    work = Counter()
    start_program = subprocess.Popen.__init__

    def count_step():
        work["steps"] += 1

    def open_connection(database, **options):
        del options["is_lock"]
        db = sqlite3.connect(database, **options)
        db.set_progress_handler(count_step, 1)
        return db

    def count_program(*args, **kwargs):
        work["programs"] += 1
        start_program(*args, **kwargs)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("waggle.base.utils.sqlite._connection_opener", open_connection)
        patch.setattr(subprocess.Popen, "__init__", count_program)
        yield work


def count_entries(project):
    """Bring the view up to date, and return how many entries it has."""
    with open_space(project) as space:
        accepted, _ = space.count_accepted_and_unaccepted()
    return sum(accepted.values())


def list_tasks_named(project, count):
    """Return the tasks that the latest `count` entries refer to, except those that they add."""
    entries = run_json_in_process(project, "log", f"--limit={count}")["entries"][:count]
    named = {json.loads(entry["line"]).get("task") for entry in entries}
    return named - {None, *(entry["id"] for entry in entries)}


def measure_case(template, directory, case, concerned):
    """Return the work of the last command in `case`, in a copy of the project `template`."""
    project = copy_project(template, directory / template.name)
    *preparations, command = map(shlex.split, case.split(";"))
    for arguments in preparations:
        run_json_in_process(project, *arguments)
    entries_before = count_entries(project)
    with count_work() as work:
        run_json_in_process(project, *command)
    work["entries"] = count_entries(project) - entries_before
    work["other tasks"] = len(list_tasks_named(project, work["entries"]) - concerned)
    return work


def list_cases():
    """Yield each case with the number of times that it rebuilds the queue."""
    for line in chain(*CASES.values()):
        yield pytest.param(line, 0, id=line)
    for line in chain(*QUEUE_CASES.values()):
        # An approval first looks whether the change still fits onto the branch.
        is_approval = line == "approve {queued_change}"
        yield pytest.param(line, 2 if is_approval else 1, id=line)


def test_every_command_that_writes_has_a_case_or_a_reason():
    writers = {name for name in OPERATIONS if load_command(name).writes}
    assert writers - EXEMPTIONS.keys() == CASES.keys() | QUEUE_CASES.keys()
    assert writers >= EXEMPTIONS.keys()
    for name, lines in (*CASES.items(), *QUEUE_CASES.items()):
        assert all(line.split(";")[-1].strip().startswith(name) for line in lines)


@pytest.mark.parametrize(("case", "rebuilds"), list(list_cases()))
def test_other_tasks_add_no_work(projects, tmp_path, monkeypatch, case, rebuilds):
    if case.startswith("combine"):
        # It ranks the result, by a window of recent candidates that the small project must fill.
        monkeypatch.setattr(track_records, "CANDIDATES_MAX", FEW)
    case = case.format(**projects.names)
    if rebuilds:
        # The stored status expires with time, and deriving it again would count as a rebuild.
        case = f"next; {case}"
    larger = projects.more_finished if rebuilds else projects.large
    concerned = set(projects.names.values())

    few = measure_case(projects.small, tmp_path, case, concerned)
    many = measure_case(larger, tmp_path, case, concerned)

    assert few["steps"] > 0
    assert many["other tasks"] == 0
    assert many["entries"] == few["entries"]
    assert many["programs"] == few["programs"]
    scan_steps = rebuilds * SCAN_STEPS_MAX * FINISHED_KINDS * MORE
    assert many["steps"] <= few["steps"] + scan_steps + NOISE_STEPS_MAX
