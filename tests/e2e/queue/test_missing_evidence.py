"""Each source of evidence fails in turn, while it would have objected to a flawed result.

In every trial, an agent's first result is flawed, its next one is sound, and a deployment depends
on the task. While the source fails, nothing may land, be chosen or run. Afterwards the sound result
has to be deployed once. The seed decides the order of the trials, and how each source fails.
"""

from __future__ import annotations

import contextlib
import random

import pytest
from tests.support.queue.effect_tasks import add_effect, list_deployed_files, offer
from tests.support.queue.reviewers import FAULTS, Critic, skip_waits
from tests.support.soak import IS_SOAK

from waggle.interfaces import system

pytestmark = pytest.mark.usefixtures("without_sandbox")

AGENT = """
import os
name = os.environ["WAGGLE_PROMPT"].split()[0]
path = os.path.join({marks!r}, "runs-" + name)
result = "sound" if os.path.exists(path) else "flawed"
open(path, "a").write("run\\n")
open(name + ".txt", "w").write(result)
print("ANSWER:", result)
"""
BROKEN_CHECKS = ("kill -KILL $$", "no-such-program")
SKEW_MS = 600_000


class Night:
    """A worker's device, an operator's laptop, and one method for each source that can fail."""

    def __init__(self, team, monkeypatch, seed):
        self.team, self.monkeypatch, self.random = team, monkeypatch, random.Random(seed)
        self.laptop = team.add_device()
        self.critic = Critic(team)
        self.critic.find_flaw_in("flawed")
        self.faults = self.random.sample(sorted(FAULTS), len(FAULTS))
        script = AGENT.format(marks=str(team.marks))
        self.agents = [f"--agent={team.write_agent(name, script)}" for name in ("ann", "bob")]
        offer(team)
        skip_waits(monkeypatch)

    def work(self, *options):
        return self.team.waggle("work", *self.agents, "--jobs=1", "--no-join", *options)

    def observe(self, task):
        """Return what has landed, the answer that is chosen, and the number of deployments."""
        answers = self.team.waggle("choose", task, "--json").object.get("answers") or {}
        chosen = answers.get("chosen") and answers["chosen"]["text"]
        return self.team.list_changes(), chosen, len(list_deployed_files(self.team))

    def run_trial(self, task, failure, *options, owed):
        """Work during `failure`, which must hold everything, and again after it."""
        add_effect(self.team, task)
        landed, _, deployments = self.observe(task)
        with failure:
            ran = self.work("--land", *options)
            assert ran.status != 0, ran
            assert self.observe(task) == (landed, None, deployments), ran
            assert owed in self.team.waggle("status").out
        ran = self.work("--land", *options)
        assert ran.status == 0, ran
        now_landed, chosen, now_deployments = self.observe(task)
        files = [f"main:{name}.txt" for name in now_landed - landed]
        results = [self.team.git("show", file, cwd=self.team.hub) for file in files]
        assert (results or [chosen], now_deployments) == (["sound"], deployments + 1), ran
        title = self.team.json("task", "show", task)["task"]["title"]
        assert self.team.count_marks(f"runs-{title}") == 2, "no work was lost or repeated"

    @contextlib.contextmanager
    def break_critic(self, kind):
        self.critic.fail(kind, *self.faults)
        yield
        self.critic.recover(kind)

    def fail_reviewer(self):
        task = self.team.add_task("reviewed")
        self.run_trial(
            task, self.break_critic("review"), self.critic.option, owed="could not review candidate"
        )

    def fail_comparison(self):
        task, failure = self.team.add_task("compared"), self.break_critic("compare")
        self.run_trial(task, failure, self.critic.option, "--race=2", owed="could not compare")

    def fail_judge(self):
        task = self.team.add_task("judged", "--answer", "--attempts=2")
        self.run_trial(task, self.break_critic("judge"), self.critic.option, owed="critic")

    def fail_check(self):
        script = self.team.marks / "check.sh"

        @contextlib.contextmanager
        def break_check():
            script.write_text(self.random.choice(BROKEN_CHECKS))
            yield
            script.write_text('test "$(cat)" = sound')

        task = self.team.add_task("checked", "--answer", "--check", f"sh {script}")
        self.run_trial(task, break_check(), owed="neither passed nor failed")

    def reject_on_laptop(self, title):
        """Return a task whose finished change the operator has rejected, unseen by the worker."""
        task = self.team.add_task(title)
        assert self.work().status == 0
        self.team.json("sync", cwd=self.laptop)
        self.team.json("reject", task, "--reason=flawed", cwd=self.laptop)
        self.team.json("sync", cwd=self.laptop)
        return task

    def fail_sync(self):
        @contextlib.contextmanager
        def break_sync():
            self.team.set_online(self.team.repo_root, is_online=False)
            if self.random.random() < 0.5:  # pushes work, so a landing would succeed
                self.team.git("config", "--unset", "remote.origin.receivepack")
            yield
            self.team.set_online(self.team.repo_root, is_online=True)

        self.run_trial(self.reject_on_laptop("synced"), break_sync(), owed="origin")

    def fail_clock(self):
        @contextlib.contextmanager
        def break_clock():
            real_now_ms, skew_ms = system.now_ms, self.random.randrange(SKEW_MS, 10 * SKEW_MS)
            with self.monkeypatch.context() as patch:
                patch.setattr(system, "now_ms", lambda: real_now_ms() - skew_ms)
                yield

        self.run_trial(self.reject_on_laptop("timed"), break_clock(), owed="clock")


@pytest.mark.parametrize("seed", range(1, 11 if IS_SOAK else 2))
def test_nothing_happens_without_its_evidence_and_the_work_continues(team, monkeypatch, seed):
    night = Night(team, monkeypatch, seed)
    trials = [
        night.fail_reviewer,
        night.fail_comparison,
        night.fail_judge,
        night.fail_check,
        night.fail_sync,
        night.fail_clock,
    ]
    night.random.shuffle(trials)
    for trial in trials:
        trial()
    assert team.count_marks("faults") >= len(FAULTS), "the critic has failed in every way"
