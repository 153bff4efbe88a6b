"""The example's Slurm array on a real Slurm, with invited workers that start from nothing."""

from __future__ import annotations

import os
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.support.fleet.slurm import SlurmCluster, start_slurm
from tests.support.race.workspace import InProcessWorkspace

ARRAY_SCRIPT = Path(__file__).parents[3] / "examples/fleet/slurm-array.sh"
TASKS = [f"task{number:02}" for number in range(12)]
CANCELLED_INDEXES = ("1", "2")
STALL_TIMEOUT_S = 300
"""The test fails if no job changes its state for this long."""
AGENT = """#!/bin/sh
read -r task
if [ -e "{marks}/stall-$SLURM_ARRAY_TASK_ID" ]; then
    echo "half of the work" > "$task.draft"
    echo "$task" > "{marks}/part-$SLURM_ARRAY_TASK_ID"
    mv "{marks}/part-$SLURM_ARRAY_TASK_ID" "{marks}/stalled-$SLURM_ARRAY_TASK_ID"
    exec sleep 3600
fi
echo "$SLURM_ARRAY_JOB_ID-$SLURM_ARRAY_TASK_ID" > "$task.txt"
"""


@pytest.fixture
def slurm() -> Iterator[SlurmCluster]:
    with start_slurm(cpus=3) as cluster:
        yield cluster


@pytest.fixture
def lead(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> InProcessWorkspace:
    """Return the operator's clone of a project with twelve tasks."""
    project = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    project.commit({".waggle.toml": 'tests = ["sh check.sh"]\n', "check.sh": "test -e calc.py\n"})
    project.git("init", "-q", "--bare", "-b", "main", str(tmp_path / "hub.git"))
    project.git("remote", "add", "origin", str(tmp_path / "hub.git"))
    project.git("push", "-q", "-u", "origin", "main")
    project.json("init", "--remote", "origin")
    for task in TASKS:
        project.json("task", "add", task)
    return project


def submit_array(slurm: SlurmCluster, lead: InProcessWorkspace, secret: str, *options: str) -> str:
    """Submit the example with a scripted agent, and return the array's id."""
    scratch = lead.directory / "scratch"
    scratch.mkdir(exist_ok=True)
    env = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", ""),
        "TMPDIR": str(scratch),
        "PROJECT_URL": str(lead.directory / "hub.git"),
        "WAGGLE_INVITE": secret,
        "WAGGLE_KEEP_AWAKE": "0",
        "WAGGLE_ENV": "SLURM_ARRAY_JOB_ID,SLURM_ARRAY_TASK_ID",
        "WAGGLE_READABLE": str(lead.agents),
        "WAGGLE_WRITABLE": str(lead.marks),
    }
    argv = ("sbatch", "--parsable", *options, str(ARRAY_SCRIPT), "--agent", f"{lead.agents}/agent")
    return slurm.run(*argv, cwd=lead.directory, env=env)


def read_job_output(lead: InProcessWorkspace) -> str:
    paths = sorted(lead.directory.glob("waggle-*.out"))
    return "\n".join(f"--- {path.name}\n{path.read_text()}" for path in paths)


def wait_for_jobs(
    slurm: SlurmCluster, lead: InProcessWorkspace, condition: Callable[[dict[str, str]], bool]
) -> None:
    """Wait until `condition` holds for the jobs' states. Fail if a job fails or all stall."""
    previous, deadline = None, 0.0
    while not condition(states := slurm.list_job_states()):
        if states != previous:
            previous, deadline = states, time.monotonic() + STALL_TIMEOUT_S
        if "FAILED" in states.values() or time.monotonic() > deadline:
            pytest.fail(f"{states}\n{read_job_output(lead)}\n{slurm.read_logs()}")
        time.sleep(0.5)


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_twelve_invited_workers_finish_twelve_tasks_although_two_are_cancelled(
    slurm: SlurmCluster, lead: InProcessWorkspace
) -> None:
    (lead.agents / "agent").write_text(AGENT.format(marks=lead.marks))
    (lead.agents / "agent").chmod(0o755)
    secret = lead.waggle("members", "invite", "--pool", "ci", "--expires", "1d").out.strip()
    stalls = [lead.marks / f"stall-{index}" for index in CANCELLED_INDEXES]
    stalled = [lead.marks / f"stalled-{index}" for index in CANCELLED_INDEXES]
    for path in stalls:
        path.touch()

    array = submit_array(slurm, lead, secret)
    wait_for_jobs(slurm, lead, lambda _states: all(path.exists() for path in stalled))
    cancelled = [f"{array}_{index}" for index in CANCELLED_INDEXES]
    slurm.run("scancel", *cancelled)
    wait_for_jobs(slurm, lead, lambda states: {states[job] for job in cancelled} == {"CANCELLED"})
    for path in stalls:
        path.unlink()
    submit_array(slurm, lead, secret, f"--array={','.join(CANCELLED_INDEXES)}")
    expected = {"COMPLETED": 12, "CANCELLED": 2}
    wait_for_jobs(slurm, lead, lambda states: Counter(states.values()) == expected)

    output = read_job_output(lead)
    assert secret not in output
    assert not list((lead.directory / "scratch").iterdir())  # the workers' disks are gone
    lead.json("sync")
    landed = lead.waggle("land")
    assert landed.status == 0, f"{landed}\n{output}"
    hub = lead.directory / "hub.git"
    files = set(lead.git("ls-tree", "--name-only", "main", cwd=hub).splitlines())
    drafts = {f"{path.read_text().strip()}.draft" for path in stalled}
    assert files >= {f"{task}.txt" for task in TASKS} | drafts, output
    jobs = {lead.git("show", f"main:{task}.txt", cwd=hub) for task in TASKS}
    assert len(jobs) == len(TASKS), output
    assert lead.json("members")["hidden"] == 14, output  # every worker retired itself
