"""Devices that reconcile with one forge, and stand-ins for what their agents leave in the log."""

from __future__ import annotations

import os
from collections.abc import Mapping

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec.structs import replace
from tests.conftest import World, git
from tests.support.forge.world import ForgeWorld

from waggle.agents.records.agent_questions import RunQuestion
from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.journal.config import update_config
from waggle.core.log.journal.operator_key import derive_public_key
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.store_creation import initialize_store
from waggle.core.log.view.trust import Trust
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.comparisons import Comparison
from waggle.core.votes.rulings import Ruling
from waggle.core.votes.verdicts import Verdict
from waggle.forge.driver import ForgeDriver
from waggle.forge.pacer import Pacer
from waggle.forge.reconciler import RoundReport, reconcile, sync_log
from waggle.forge.round import Round
from waggle.testrunner.comparison.contenders import list_uncompared_pairs
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.records import forge as forge_state
from waggle.workqueue.scheduling.retries import ATTEMPTS_MAX
from waggle.workqueue.scheduling.rivals import group_rivals_by_task, list_passing_ids
from waggle.workqueue.scheduling.scheduler import ScheduledTask
from waggle.workqueue.settings.forge_settings import ForgeSettings

TESTS = ("true",)
AGENT = Agent(name="agent")
_OPERATOR_KEY = Ed25519PrivateKey.from_private_bytes(b"\1" * 32)


class Device:
    """One clone with its store. Tasks are named by the numbers of their issues."""

    def __init__(self, space: LocalSpace, forge: ForgeWorld, **settings: object) -> None:
        self.space = space
        self.forge = forge
        location = forge.location
        self.settings = msgspec.convert(location.to_dict() | settings, ForgeSettings)

    def reconcile(
        self,
        driver: ForgeDriver | None = None,
        *,
        dry_run: bool = False,
        wait_s: float = 0,
        pacer: Pacer | None = None,
    ) -> RoundReport:
        """Run one round, which may fail."""
        driver = driver or self.forge.open_driver()
        return reconcile(
            self.space,
            driver,
            self.settings,
            os.environ,
            tests=TESTS,
            dry_run=dry_run,
            wait_s=wait_s,
            pacer=pacer,
        )

    def reconcile_cleanly(self) -> list[str]:
        """Run one round that must finish its work, and return what it did."""
        report = self.reconcile()
        assert (report.failed, report.planned, report.busy) == ((), (), ""), report
        return [f"{step.subject}: {step.action}" for step in report.done]

    def open_round(self, driver: ForgeDriver | None = None) -> Round:
        driver = driver or self.forge.open_driver()
        return Round(self.space, driver, self.settings, os.environ, tests=TESTS)

    def sync(self) -> None:
        """Exchange logs with the remote."""
        sync_log(self.open_round(), self.space.resolve_remotes((), os.getcwd()))

    def append(self, *bodies: Body) -> str:
        """Append entries as an agent, and return the id of the last."""
        return self.space.append_all([Draft(body=body) for body in bodies], AGENT)[-1].id

    def trust(self, replica: str) -> None:
        decision = Trust(
            replica=replica,
            made=self.space.next_decision_time(0),
            operator=derive_public_key(_OPERATOR_KEY),
            signature="",
        )
        signed = decision.get_bytes_to_sign(self.space.name)
        self.append(replace(decision, signature=sign_message(_OPERATOR_KEY, signed, decision.SEAL)))

    def approve(self, candidate: str) -> None:
        """Approve a candidate as the operator."""
        ruling = Ruling(
            task=self.open_round().take_snapshot().queue.candidates[candidate].task,
            candidate=candidate,
            made=self.space.next_decision_time(0),
            operator=derive_public_key(_OPERATOR_KEY),
            signature="",
        )
        signed = ruling.get_bytes_to_sign(self.space.name)
        self.append(replace(ruling, signature=sign_message(_OPERATOR_KEY, signed, ruling.SEAL)))

    # --- reading ---------------------------------------------------------------------------------

    def read_links(self) -> dict[int, forge_state.TaskIssueLink]:
        """Return the link of each issue's latest task, and check that it has no rival."""
        round_ = self.open_round()
        links = round_.read_links(round_.space.read_snapshot()).values()
        shown = [link for link in links if link.duplicate_of is None]
        assert len({(link.number, link.generation) for link in shown}) == len(shown)
        return {link.number: link for link in shown}

    def get_task(self, number: int) -> Task:
        task = self.read_links()[number].task
        return find_task(self.space.view.db, task)

    def get_scheduled(self, number: int) -> ScheduledTask:
        return self.open_round().take_snapshot().tasks[self.read_links()[number].task]

    # --- agents ----------------------------------------------------------------------------------

    def plan_run(self, number: int | str) -> RunPlan:
        """Return the next run of an issue's task, or of a task with that id, from the target."""
        task = number if isinstance(number, str) else self.read_links()[number].task
        snapshot = self.open_round().take_snapshot()
        slot = 1 + sum(attempt.task == task for attempt in snapshot.queue.attempts)
        return RunPlan(
            task=task, slot=slot, name="agent", command="agent", base=snapshot.target.commit, on=()
        )

    def ask(self, number: int, question: str) -> None:
        """Record a run that ends with a question."""
        run = self.plan_run(number)
        self.append(
            run,
            RunQuestion(task=run.task, slot=run.slot, text=question),
            RunEnd(task=run.task, slot=run.slot, status="empty"),
        )

    def fail(self, number: int, note: str) -> None:
        """Record so many failed runs that the task fails."""
        for _ in range(ATTEMPTS_MAX):
            run = self.plan_run(number)
            end = RunEnd(
                task=run.task, slot=run.slot, status="crashed", duration_ms=10**6, note=note
            )
            self.append(run, end)

    def publish(
        self,
        number: int | str,
        files: Mapping[str, str],
        rebases: str | None = None,
        **fields: object,
    ) -> str:
        """Record a run with an accepted candidate that writes `files`, and return its id."""
        run = replace(self.plan_run(number), refits=rebases)
        work_tree = self.space.repository.work_tree
        assert work_tree
        assert run.base
        git(work_tree, "read-tree", run.base)
        for path, text in files.items():
            blob = git(work_tree, "hash-object", "-w", "--stdin", data=text.encode())
            git(work_tree, "update-index", "--add", "--cacheinfo", f"100644,{blob},{path}")
        tree = git(work_tree, "write-tree")
        commit = git(work_tree, "commit-tree", tree, "-p", run.base, "-m", "candidate")
        body = Candidate(
            task=run.task, commit=commit, base=run.base, result=tree, on=(), passed=True
        )
        body = replace(body, **{"verdict": Verdict(kind="verified"), **fields})
        self.append(run)
        candidate = self.space.append(Draft(body=body, commits=(commit,)), AGENT).id
        self.append(RunEnd(task=run.task, slot=run.slot, status="done", candidate=candidate))
        self._compare_rivals(run.task)
        return candidate

    def _compare_rivals(self, task: str) -> None:
        """Record that no test separates the candidates of `task`, as a worker would find."""
        if not list_uncompared_pairs(self.space, task):
            return
        rivals = group_rivals_by_task(load_queue_state(self.space, ())).get(task, [])
        for first, second in list_uncompared_pairs(self.space, task, list_passing_ids(rivals)):
            self.append(
                Comparison(first=first.id, second=second.id, level="same files", similarity=0)
            )


def create_devices(
    world: World,
    forge: ForgeWorld,
    clone_url: str,
    count: int = 1,
    prefix: str = "device",
    **settings: object,
) -> list[Device]:
    """Clone the forge's repository `count` times, as devices that trust each other."""
    devices = []
    for index in range(count):
        path = world.directory / f"{prefix}-{index}"
        git(world.directory, "clone", "-q", "--template=", clone_url, str(path))
        repository = find_repository(str(path), {})
        initialize_store(repository, world.runtime, (derive_public_key(_OPERATOR_KEY),))
        update_config(repository.store_dir, remotes=("origin",))
        devices.append(Device(world.open_space(repository), forge, **settings))
    if count > 1:
        for device in devices:
            devices[0].trust(device.space.replica)
        for device in devices:
            device.sync()
    return devices
