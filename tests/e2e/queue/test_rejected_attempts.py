"""What other agents and the next attempt learn while a change is judged and rejected."""

from __future__ import annotations

from itertools import takewhile

import pytest
from tests.support.queue.reviewers import Critic

from waggle.agents.runs import checkpointer
from waggle.core.log.space import LocalSpace
from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.scheduling import joining
from waggle.workqueue.scheduling.scheduler import compute_task_states

AUTHOR = """
import os, sys
run = os.environ["WAGGLE_RUN"]
inherited = [name for name in os.listdir() if name.startswith("run-")]
was_told = "already contain the rejected change" in sys.stdin.read()
open({seen!r}, "a").write(f"{{run}} files={{bool(inherited)}} told={{was_told}}\\n")
for name in inherited:
    os.remove(name)
open(run + ".txt", "w").write("flawed-7" if run in {flawed!r} else "fine")
print("Done.\\nFOLLOW-UP: Idea of " + run)
"""


@pytest.fixture
def work(team):
    """Return a function that runs a task whose `flawed` runs the reviewer rejects."""

    def run_task(*flawed):
        critic = Critic(team)
        critic.find_flaw_in("+flawed-7")
        script = AUTHOR.format(seen=str(team.marks / "seen"), flawed=flawed)
        team.agent = team.write_agent("author", script)
        team.add_task("Write the notes")
        team.work(critic.option, "--jobs=1")

    return run_task


def describe_only_task(space):
    queue_state = load_queue_state(space, ())
    now_ms = space.runtime.now_ms()
    states = compute_task_states(queue_state, Branch(onto=""), now_ms)
    if joining.list_joinable_tasks(queue_state, states, now_ms):
        return "joinable"
    return " ".join(scheduled.state for scheduled in states.values())


def test_no_entry_of_a_delivery_makes_its_task_joinable_or_ready(team, work, monkeypatch):
    """Other workers may look after any entry, so this does too."""
    monkeypatch.setattr(joining, "JOIN_DELAY_MS", 0)
    # Only the final checkpoint is taken, however slow this machine is.
    monkeypatch.setattr(checkpointer, "wait_at_most", lambda exited, _seconds: exited)
    steps, append_all = [], LocalSpace.append_all

    def append_and_look(space, drafts, by):
        written = append_all(space, drafts, by)
        if drafts:
            with team.space() as observer:
                steps.append((drafts[0].body.KIND, describe_only_task(observer)))
        return written

    monkeypatch.setattr(LocalSpace, "append_all", append_and_look)
    work("run-1")

    kinds = [kind for kind, _ in steps]
    starts = [index for index, kind in enumerate(kinds) if kind == "run.plan"]
    assert [steps[start][1] for start in starts] == ["joinable", "joinable"]
    for start in starts:
        final_checkpoint = kinds.index("checkpoint.save", start)
        delivery = list(takewhile(lambda step: step[0] != "task.release", steps[final_checkpoint:]))
        assert {"candidate.publish", "vote.cast", "run.end"} <= {kind for kind, _ in delivery}
        assert [step for step in delivery if step[1] in {"joinable", "ready"}] == []


def test_retry_is_told_what_its_files_hold_and_has_only_its_own_follow_ups(team, work):
    work("run-1", "run-2")

    assert (team.marks / "seen").read_text().splitlines() == [
        "run-1 files=False told=False",
        "run-2 files=True told=True",
        "run-3 files=False told=False",
    ]
    follow_ups = [entry["follow_ups"] for entry in team.entries("candidate.publish")]
    assert follow_ups == [["Idea of run-1"], ["Idea of run-2"], ["Idea of run-3"]]
