"""A project without agents, whose log and target a test changes one event at a time."""

from __future__ import annotations

import os

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec.structs import replace
from tests.conftest import World

from waggle.agents.records.runs import RunEnd, RunPlan, list_runs
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.format.statements import SignedStatement
from waggle.core.log.journal.operator_key import derive_public_key
from waggle.core.log.space import Draft
from waggle.core.log.store_creation import initialize_store
from waggle.core.state.task_entries import TaskAdd, TaskEdit
from waggle.core.state.tasks import read_task_fields
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.verdicts import Verdict
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.records.targets import TargetAssign
from waggle.workqueue.scheduling.question_cache import QuestionCache
from waggle.workqueue.scheduling.snapshot import Snapshot, take_snapshot
from waggle.workqueue.scheduling.task_states import StateRecorder

TESTS = ("true",)
WORKER = Agent(name="worker-1")
_KEY = Ed25519PrivateKey.from_private_bytes(b"\1" * 32)


class ProjectLife:
    def __init__(self, world: World) -> None:
        self.world = world
        self.repository = world.create_repository("life", "-b", "main")
        self.git("commit", "-q", "--allow-empty", "-m", "Start")
        initialize_store(self.repository, world.runtime, (derive_public_key(_KEY),))
        self.space = world.open_space(self.repository)
        self.merges = MergeCache(self.repository)
        self.questions = QuestionCache(self.space)
        self._states = StateRecorder()
        self.tasks: list[str] = []
        self.task_by_candidate: dict[str, str] = {}

    def git(self, *args: str, data: str = "") -> str:
        return self.world.git(self.repository, *args, data=data.encode())

    def append(self, body: Body, *commits: str) -> str:
        self.world.clock.advance_ms(1000)
        return self.space.append(Draft(body=body, commits=commits), Agent(name="ann")).id

    def decide(self, kind: type[SignedStatement], **fields: object) -> None:
        """Append a statement of the operator."""
        made = self.world.clock() + 1000
        body = kind(made=made, operator=derive_public_key(_KEY), signature="", **fields)
        signature = sign_message(_KEY, body.get_bytes_to_sign("main"), body.SEAL)
        self.append(replace(body, signature=signature))

    def add(self, **fields: object) -> str:
        self.tasks.append(self.append(replace(TaskAdd(title=f"Task {len(self.tasks)}"), **fields)))
        return self.tasks[-1]

    def edit(self, task: str, **changes: object) -> None:
        fields = read_task_fields(self.space.refresh_view(), task).items()
        over = tuple(head.id for name, field in fields if name in changes for head in field.heads)
        self.append(replace(TaskEdit(task=task, over=over), **changes))

    def publish(self, task: str, path: str = "", **fields: object) -> str:
        """Record a run with an accepted candidate that writes `path`, or a file of its own."""
        base = self.git("rev-parse", "main")
        blob = self.git("hash-object", "-w", "--stdin", data=f"{self.world.clock()}\n")
        self.git("read-tree", base)
        self.git("update-index", "--add", "--cacheinfo", f"100644,{blob},{path or blob}")
        tree = self.git("write-tree")
        commit = self.git("commit-tree", tree, "-p", base, "-m", "Change")
        slot = len(list_runs(self.space.refresh_view(), task)) + 1
        self.append(TargetAssign(task=task, onto="main"))
        self.append(RunPlan(task=task, slot=slot, name="ann", command="ann", base=base, on=()))
        body = Candidate(task=task, commit=commit, base=base, result=tree, on=(), passed=True)
        candidate = self.append(replace(body, verdict=Verdict(kind="verified"), **fields), commit)
        self.append(RunEnd(task=task, slot=slot, status="done", candidate=candidate))
        self.task_by_candidate[candidate] = task
        return candidate

    def commit(self, tree_of: str, message: str) -> None:
        commit = self.git("commit-tree", f"{tree_of}^{{tree}}", "-p", "main", "-m", message)
        self.git("update-ref", "refs/heads/main", commit)

    def take_snapshot(self, **options: object) -> Snapshot:
        return take_snapshot(self.space, self.merges, "main", TESTS, os.environ, **options)

    def refresh(self) -> Snapshot:
        """Refresh as a worker does."""
        snapshot = self.take_snapshot(is_complete=False, questions=self.questions)
        self._states.record_states(self.space, WORKER, snapshot)
        return snapshot

    def land(self) -> None:
        """Land the branch, and refresh until its tasks have settled."""
        self.git("update-ref", "refs/heads/main", self.refresh().tip)
        self.refresh()
        self.refresh()
