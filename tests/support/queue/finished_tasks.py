"""What a worker leaves in the log, for tests that are about what happens afterwards."""

from __future__ import annotations

from tests.support.queue.team import Team

from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.verdicts import Verdict
from waggle.workqueue.records.targets import TargetAssign

_AUTHOR = Agent(name="agent")


def record_finished_task(team: Team, name: str, task: str = "") -> tuple[str, str]:
    """Add the task `name` with an accepted candidate that writes NAME.txt, and return both ids.

    No worker, agent or test runs, and nothing is pushed. An existing `task` is used if given.
    """
    task = task or team.add_task(name)
    base = team.git("rev-parse", "origin/main")
    team.git("switch", "-q", "--detach", base)
    commit = team.commit({f"{name}.txt": name})
    tree = team.git("rev-parse", "HEAD^{tree}")
    team.git("switch", "-q", "-")

    verdict = Verdict(kind="unverified")
    plan = RunPlan(task=task, slot=1, name=_AUTHOR.name, command="agent", base=base, on=())
    body = Candidate(
        task=task, commit=commit, base=base, result=tree, on=(), passed=True, verdict=verdict
    )
    with team.space() as space:
        space.append(Draft(body=TargetAssign(task=task, onto="main")), _AUTHOR)
        space.append(Draft(body=plan), _AUTHOR)
        candidate = space.append(Draft(body=body, commits=(commit,)), _AUTHOR).id
        end = RunEnd(task=task, slot=1, status="done", candidate=candidate)
        space.append(Draft(body=end), _AUTHOR)
    return task, candidate
