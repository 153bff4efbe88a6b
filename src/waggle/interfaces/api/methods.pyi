"""Written by `make generate` from the commands; do not edit."""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from inspect import Signature
from os import PathLike
from typing import Literal, Protocol, TypedDict

from msgspec import Struct

from waggle.core.log.format.entry import Agent
from waggle.interfaces.api.references import CandidateLike, TaskLike
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.bug import BugReport
from waggle.interfaces.commands.device.doctor import DoctorReport
from waggle.interfaces.commands.device.init_result import Initialised
from waggle.interfaces.commands.device.services import ServiceList
from waggle.interfaces.commands.device.sync import Synced
from waggle.interfaces.commands.effects.effects import (
    Approved,
    EffectRequested,
    Effects,
    LedgerLocation,
    Resolved,
)
from waggle.interfaces.commands.facts.facts import (
    FactConflicts,
    FactHistory,
    FactHits,
    FactsKnown,
    FactWritten,
)
from waggle.interfaces.commands.facts.import_export import FactsExported, FactsImported
from waggle.interfaces.commands.forge.init import ForgeInitialized
from waggle.interfaces.commands.forge.rounds import ForgeSynced
from waggle.interfaces.commands.landing.combine import Combined
from waggle.interfaces.commands.landing.land import Landed
from waggle.interfaces.commands.landing.output import BranchShape
from waggle.interfaces.commands.log.log import (
    Digest,
    EntryList,
    HeldList,
    Rebuilt,
    ReleasedEntry,
    SealResult,
    Verified,
)
from waggle.interfaces.commands.log.stats import Stats
from waggle.interfaces.commands.members.archive import Archived
from waggle.interfaces.commands.members.heartbeat import HeartbeatRecorded, Joined, Left
from waggle.interfaces.commands.members.pools import Invited, Revoked
from waggle.interfaces.commands.members.retirement import Retired
from waggle.interfaces.commands.members.trust import MemberList, TrustDecisionRecorded
from waggle.interfaces.commands.operation import AnyOperation
from waggle.interfaces.commands.parameters import RequestSchema
from waggle.interfaces.commands.race.clean import Cleaned
from waggle.interfaces.commands.race.message import SentMessage
from waggle.interfaces.commands.race.stop import StoppedRace
from waggle.interfaces.commands.race.transcript import Transcript
from waggle.interfaces.commands.results.apply import AppliedShape, Difference
from waggle.interfaces.commands.results.approve import Approvals, Rejected
from waggle.interfaces.commands.results.check import Checked
from waggle.interfaces.commands.results.choose import Ruled
from waggle.interfaces.commands.results.output import Choice
from waggle.interfaces.commands.results.publish import CheckpointSaved, Published
from waggle.interfaces.commands.results.question import Asked
from waggle.interfaces.commands.results.show import Shown
from waggle.interfaces.commands.results.try_candidates import Tried
from waggle.interfaces.commands.results.vote import Voted
from waggle.interfaces.commands.shared_files.share import (
    RestoredFile,
    SaveList,
    SharedItems,
    SharedList,
)
from waggle.interfaces.commands.status.prime import Prime
from waggle.interfaces.commands.status.status import StatusShape
from waggle.interfaces.commands.taskfile.import_tasks import Imported
from waggle.interfaces.commands.taskfile.render import Rendered
from waggle.interfaces.commands.tasks.add import TaskAdded
from waggle.interfaces.commands.tasks.claims import Released, Taken
from waggle.interfaces.commands.tasks.edit import TaskList, TaskWritten
from waggle.interfaces.commands.tasks.listing import TaskDetail, TaskRows
from waggle.interfaces.commands.worker.answer import Answered
from waggle.interfaces.commands.worker.cost import Costs
from waggle.interfaces.commands.worker.pause import Paused
from waggle.interfaces.commands.worker.plan import Planned
from waggle.interfaces.commands.worker.remark import RevisionResult
from waggle.interfaces.commands.worker.work import QueueRunResult
from waggle.interfaces.web.serve import WebUiStopped

class ContextOpener(Protocol):
    def __call__(
        self, by: str | Agent | None, key: str | None, *, reads: bool
    ) -> AbstractContextManager[Context]: ...

METHODS: tuple[str, ...]

def to_python_name(name: str) -> str: ...
def build_signature(operation: AnyOperation) -> Signature: ...
def build_request(
    operation: AnyOperation | RequestSchema, args: Sequence[object], kwargs: dict[str, object]
) -> Struct: ...

class RaceOptions(TypedDict, total=False):
    n: int
    test: str | Sequence[str]
    exam: str | Sequence[str]
    exam_files: str | PathLike[str] | None
    setup: str | None
    work: str | Sequence[str]
    protect: str | Sequence[str]
    results: str | Sequence[str]
    rule: str | None
    base: str | None
    task: TaskLike | None
    resume: bool
    jobs: int | None
    timeout: float | None
    silence_timeout: float
    writable: str | PathLike[str] | Sequence[str | PathLike[str]]
    readable: str | PathLike[str] | Sequence[str | PathLike[str]]
    env: str | Sequence[str]
    port: int | Sequence[int]
    network: str | Sequence[str]
    sandbox: Literal["auto", "bubblewrap", "seatbelt", "container", "none"] | None
    no_box: bool
    checkpoint_every: float
    max_size: int
    judge: str | None
    land: bool
    answer: bool
    no_reviewer: bool
    lead: int | None
    attempts: int | None
    check: str | None
    schema: str | PathLike[str] | None
    explain: bool
    vote_on: str | Sequence[str]
    rows: str | PathLike[str] | None
    out: str | PathLike[str] | None
    known: str | None
    limit: int | None
    budget: float | None
    share: str | None
    labels_from: str | None

class _Effects:
    def __call__(
        self,
        *,
        all: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Effects:
        """List effects that need attention or are running. An effect needs attention if it is waiting for approval, or in doubt because its outcome is unknown."""
    def resolve(
        self,
        effect: str,
        *,
        done: bool = ...,
        not_done: bool = ...,
        gone: bool = ...,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Resolved:
        """Record whether an effect in doubt happened."""
    def approve(
        self,
        request: str,
        *,
        refuse: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Approved:
        """Approve a requested effect. Only the operator can do this. The approval is signed with your key. If the effect gets answers, the approval covers exactly the texts that `waggle effects` shows."""

class _Fact:
    def add(
        self,
        entity: str,
        attribute: str,
        value: str,
        *,
        source: str | None = ...,
        supersedes: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactWritten:
        """Record a fact. It replaces your own previous value. Other agents' values are replaced only if you name them with --supersedes."""
    def get(
        self,
        entity: str,
        attribute: str | None = ...,
        *,
        as_of: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactsKnown:
        """Show the facts about an entity. Includes who recorded each fact, when, and any conflicts."""
    def history(
        self,
        entity: str,
        attribute: str | None = ...,
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactHistory:
        """Show an entity's fact history, newest first."""
    def search(
        self,
        words: str | Sequence[str],
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactHits:
        """Search facts and shared files. Facts that have all words in their entity, attribute or value come first, then such lines of this device's shared files, and then partial matches. Words are also found inside text without spaces, such as Chinese, Japanese or Thai."""
    def conflicts(
        self,
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactConflicts:
        """List conflicting facts and how to resolve them."""
    def retract(
        self,
        entity: str,
        attribute: str,
        *,
        source: str | None = ...,
        supersedes: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactWritten:
        """Retract a fact. Retracts your own value, and other agents' values only if you name them with --supersedes. The history is kept."""
    def import_(
        self,
        file: str | PathLike[str],
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactsImported:
        """Import facts from a JSON Lines file. Invalid lines are reported and skipped. Importing the same file again adds nothing."""
    def export(
        self,
        file: str | PathLike[str] | None = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactsExported:
        """Export current facts as JSON Lines. Conflicting values get one line each."""

class _Files:
    def __call__(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SharedList:
        """List shared files and their sync state. Also reports conflicts, stale copies, and lines that a write may have removed by accident."""
    def log(
        self,
        file: str | PathLike[str],
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SaveList:
        """Show the history of a shared file."""
    def restore(
        self,
        file: str | PathLike[str],
        *,
        at: str | None = ...,
        removed_by: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> RestoredFile:
        """Restore a shared file to an earlier save, or put back removed lines. The restore is recorded as a new save, so no history is lost."""

class _Forge:
    def init(
        self,
        *,
        kind: Literal["github", "gitlab", "gitea", "forgejo"] | None = ...,
        url: str | None = ...,
        repository: str | None = ...,
        label: str | None = ...,
        mode: Literal["task", "batch"] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> ForgeInitialized:
        """Connect this project to GitHub, GitLab or Gitea. This detects the forge from the git remote, checks your token, creates waggle's labels and writes [forge] to .waggle.toml. The token comes from WAGGLE_FORGE_TOKEN, the forge's usual variables, `gh` or `glab`, and is never stored. Running it again keeps the existing settings, and updates the name of a repository that was renamed."""
    def sync(
        self,
        *,
        dry_run: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> ForgeSynced:
        """Turn issues into tasks and candidates into pull requests. This polls the forge once and starts no agents; `waggle work` does the same periodically. It also records CI results, reviews, merges and answers. It is safe to interrupt, and to run on several devices. A dry run uses the log as of the last sync, and can preview a [forge] table that is only in your working tree."""

class _Ledger:
    def init(
        self,
        at: str = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> LedgerLocation:
        """Create the project's ledger. Run this once for all devices; it is safe to repeat. Only effects, locks, `task take --exclusive` and `choose --final` need a ledger. Without a remote, it is created automatically in this repository."""
    def move(
        self,
        to: str,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> LedgerLocation:
        """Move the ledger to another location. If another device has already moved it, this points this device at the new location."""
    def restore(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> LedgerLocation:
        """Restore a deleted or rolled-back ledger. The ledger is restored from this device's copy. An effect that is done in either copy stays done. Any other effect on which the copies differ is marked as in doubt. This also takes over a ledger that a distrusted device wrote last, for which no copy is needed."""

class _Members:
    def __call__(
        self,
        *,
        all: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> MemberList:
        """List known devices and their trust status. Shows how much of each device's log is accepted, and why, and the pools of invited workers."""
    def trust(
        self,
        replica: str,
        others: str | Sequence[str] = ...,
        *,
        reason: str = ...,
        operator: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TrustDecisionRecorded:
        """Trust devices and accept their logs. This applies here and on every device that has you as its operator. `waggle init` prints a device's full id, which works before anything has been synced."""
    def distrust(
        self,
        replica: str,
        *,
        reason: str,
        after: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TrustDecisionRecorded:
        """Stop accepting a device's log. Entries up to --after stay accepted, and trusted if they were and have all arrived. The result lists the decisions that this reopens. Nothing is deleted. `waggle members trust` undoes this."""
    def admit(
        self,
        replica: str,
        entry: str,
        *,
        reason: str,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TrustDecisionRecorded:
        """Accept a log up to a given entry. Use this for entries dated in the future, or to choose one history of a forked log."""
    def invite(
        self,
        *,
        pool: str,
        expires: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Invited:
        """Print a secret that lets workers join. `waggle work` in any clone with the secret in WAGGLE_INVITE, or in the file that WAGGLE_INVITE_FILE names, is trusted to claim, publish, vote and test. It cannot add tasks, approve, trust or invite. The secret is shown only once. This command also syncs."""
    def revoke(
        self,
        pool: str,
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Revoked:
        """Revoke a pool's invitations and stop its workers. This syncs first, and keeps what the workers have written until then. Nothing later is accepted. A new invitation to the same pool works again."""
    def archive(
        self,
        remotes: str | Sequence[str] = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Archived:
        """Archive the logs of retired devices. Syncs, and then replaces their refs on each remote with one archive ref. Nothing is lost, and it is safe to interrupt. Syncing also does this by itself, in batches."""
    def retire(
        self,
        devices: str | Sequence[str] = ...,
        *,
        idle: float | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Retired:
        """Retire devices that will not return. An invited worker retires itself when it finishes; use this for those that were killed. A retired device is hidden and its log can be archived. Its entries count, and so do new ones."""

class _Task:
    def add(
        self,
        title: str,
        *,
        prompt: str | None = ...,
        base: str | None = ...,
        rule: str | None = ...,
        test: str | Sequence[str] = ...,
        setup: str | None = ...,
        work: str | Sequence[str] = ...,
        protect: str | Sequence[str] = ...,
        results: str | Sequence[str] = ...,
        voter: str | Sequence[str] = ...,
        depends: TaskLike | Sequence[TaskLike] = ...,
        priority: int = ...,
        label: str | Sequence[str] = ...,
        review: bool = ...,
        assignee: str | None = ...,
        onto: str | None = ...,
        answer: bool = ...,
        attempts: int = ...,
        lead: int | None = ...,
        check: str | None = ...,
        schema: str | PathLike[str] | None = ...,
        explain: bool = ...,
        vote_on: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskAdded:
        """Add a task for agents to work on. With --attempts, also sends the log to the remote if you trust other devices."""
    def list(
        self,
        *,
        state: Literal["open", "done", "dropped"] = ...,
        label: str | Sequence[str] = ...,
        mine: bool = ...,
        conflicts: bool = ...,
        all: bool = ...,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskRows:
        """List open tasks by priority."""
    def ready(
        self,
        *,
        label: str | Sequence[str] = ...,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskRows:
        """List tasks that are ready to be claimed. A task is ready if it is open, unclaimed, not waiting for another task, and not assigned to another agent. A question is ready while it has a place for you."""
    def show(
        self,
        task: TaskLike | None = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskDetail:
        """Show a task's details. Includes its fields, conflicts, claims, dependencies and dependents."""
    def edit(
        self,
        task: TaskLike,
        *,
        title: str | None = ...,
        prompt: str | None = ...,
        note: str | None = ...,
        priority: int | None = ...,
        label: str | Sequence[str] = ...,
        no_labels: bool = ...,
        depends: TaskLike | Sequence[TaskLike] = ...,
        no_depends: bool = ...,
        state: Literal["open", "done", "dropped"] | None = ...,
        review: bool = ...,
        no_review: bool = ...,
        assignee: str | None = ...,
        no_assignee: bool = ...,
        work: str | Sequence[str] = ...,
        protect: str | Sequence[str] = ...,
        no_globs: bool = ...,
        keep: bool = ...,
        supersedes: str | Sequence[str] = ...,
        onto: str | None = ...,
        answer: bool = ...,
        no_answer: bool = ...,
        attempts: int | None = ...,
        lead: int | None = ...,
        rounds: int | None = ...,
        goal_test: str | None = ...,
        no_goal_test: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskWritten:
        """Edit a task. Values that other agents wrote are kept as conflicts unless you name them with `--supersedes`. A new prompt or note, or a new title if there is no prompt, redirects running agents. Candidates that have not landed are then out of date until an agent revises them, unless you pass `--keep`. `--answer`, `--no-answer`, `--attempts` and `--lead` apply only until the task has started. A person corrects a goal through its question: `--prompt` rewords it, and `--goal-test`, `--work`, `--protect` and `--rounds` change how it is checked."""
    def take(
        self,
        task: TaskLike | None = ...,
        *,
        lease: int = ...,
        anyway: bool = ...,
        exclusive: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Taken:
        """Claim a task, or renew your claim. Other agents can see that you are working on it, and until when."""
    def release(
        self,
        task: TaskLike,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Released:
        """Release your claim on a task. Other agents then see it as ready again. To release an entry that was quarantined as a possible secret, use `waggle release` instead."""
    def done(
        self,
        task: TaskLike,
        *,
        result: CandidateLike | None = ...,
        note: str | None = ...,
        supersedes: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskWritten:
        """Mark a task as done and release your claim. On a question that you have answered, this ends your attempt, and the question is decided once it has the answers that it needs."""
    def remove(
        self,
        task: TaskLike,
        *,
        supersedes: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskWritten:
        """Remove a task. The task is kept if it has an edit that you have not seen."""

class MethodGroup:
    def __init__(self, open_context: ContextOpener, prefix: str = ...) -> None: ...
    effects: _Effects
    fact: _Fact
    files: _Files
    forge: _Forge
    ledger: _Ledger
    members: _Members
    task: _Task
    def init(
        self,
        *,
        remote: str | Sequence[str] = ...,
        name: str | None = ...,
        agent: str | Sequence[str] = ...,
        remove: bool = ...,
        write: bool = ...,
        draft: str | None = ...,
        rounds: int | None = ...,
        writable: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        readable: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        env: str | Sequence[str] = ...,
        port: int | Sequence[int] = ...,
        sandbox: Literal["auto", "bubblewrap", "seatbelt", "container", "none"] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Initialised:
        """Set up waggle in this repository. Creates waggle's store under .git. It is safe to run again. Also proposes test commands and services for .waggle.toml, from the CI workflow, compose files and package scripts, but runs none of them. --write adds them to the file and keeps what it already has. With --draft, an agent writes the settings in a sandbox. waggle runs them there, returns the result to the agent until three rounds made no progress, and writes the best draft that passed. If none did, it writes one with only a few failing tests, if any, and names them. Review and commit it yourself. The sandbox options apply only to --draft."""
    def plan(
        self,
        goal: str,
        *,
        agent: str,
        test: str | Sequence[str] = ...,
        yes: bool = ...,
        network: str | Sequence[str] = ...,
        sandbox: Literal["auto", "bubblewrap", "seatbelt", "container", "none"] | None = ...,
        port: int | Sequence[int] = ...,
        rounds: int | None = ...,
        goal_test: str | None = ...,
        work: str | Sequence[str] = ...,
        protect: str | Sequence[str] = ...,
        readable: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Planned:
        """Have an agent propose tasks for a goal. The agent inspects the repository in a sandbox, and its changes are discarded. You then choose which of the tasks to add. With --rounds or --goal-test, the plan ends in the question whether the goal is met. If it is not, workers add the answer's follow-ups as the next round, without asking you. --goal-test alone allows 3 rounds. That test runs once before the agent starts, and agents' changes to its files never count."""
    def tasks(
        self,
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskList:
        """List tasks newest first, with less detail than `task list`."""
    def show(
        self,
        id: CandidateLike | TaskLike | None = ...,
        *,
        blind: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Shown:
        """Show details of a task or candidate. For a task, lists its candidates, runs and checkpoints."""
    def publish(
        self,
        task: TaskLike | None = ...,
        *,
        commit: str | None = ...,
        path: str | PathLike[str] | None = ...,
        text: str | None = ...,
        file: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        confidence: int | None = ...,
        summary: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Published:
        """Publish a candidate for a task. A candidate is the working tree (the default), a commit, text or files. Changes in the working tree that were already published for other tasks are omitted, unless this task depends on them. Use `--path .` to include everything."""
    def vote(
        self,
        candidate: CandidateLike,
        *,
        up: bool | None = ...,
        down: bool | None = ...,
        score: int | None = ...,
        reason: str | None = ...,
        blind: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Voted:
        """Vote on a candidate, as evidence for its ranking. Only your most recent vote counts. Votes on your own candidate are ignored."""
    def check(
        self,
        candidate: CandidateLike,
        *,
        test: str | Sequence[str] = ...,
        results: str | Sequence[str] = ...,
        setup: str | None = ...,
        timeout: float | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Checked:
        """Test a candidate and record the result. The tests run in a clean worktree. Checking your own candidate does not affect its rank. For an answer, this runs the --check of its question."""
    def try_(
        self,
        candidates: CandidateLike | Sequence[CandidateLike],
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Tried:
        """Run candidates' applications and print their links. Each candidate runs the command in [try] of .waggle.toml in the sandbox, with its own services, until you press Ctrl-C. If one application fails, the others keep running and the exit status is 10."""
    def checkpoint(
        self,
        task: TaskLike | None = ...,
        *,
        note: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> CheckpointSaved:
        """Save work in progress on a task. The checkpoint contains your working tree and stays on this device."""
    def choose(
        self,
        task: TaskLike | None = ...,
        *,
        rule: str | None = ...,
        top: int | None = ...,
        final: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Choice:
        """Show the ranking of a task's candidates. Explains why each candidate ranks where it does, and lists votes against the winner. For an open task with several attempts, it first fetches the logs if you trust other devices."""
    def question(
        self,
        task: TaskLike | None = ...,
        *,
        answer: int | None = ...,
        value: str | None = ...,
        judge: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Asked:
        """Break a tie between changes by picking the right output. For candidates that pass the same tests, waggle finds the input on which they disagree most and asks which output is correct. Your answer decides the ranking and is kept as a test."""
    def ruling(
        self,
        task: TaskLike,
        candidate: CandidateLike,
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Ruled:
        """Pick a task's winner as `approve` does, or pick none. Only the operator can do this. The ruling is signed with your key."""
    def diff(
        self,
        candidate: CandidateLike | TaskLike | None = ...,
        other: CandidateLike | None = ...,
        *,
        stat: bool = ...,
        text: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Difference:
        """Show a candidate's changes. The candidate is compared with its base commit, or with another candidate if you name one. For a running task, show what its agent has changed so far; name the agent if it has several."""
    def apply(
        self,
        task: CandidateLike | TaskLike | None = ...,
        *,
        candidate: CandidateLike | None = ...,
        undo: bool = ...,
        yes: bool = ...,
        merge: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> AppliedShape:
        """Copy a candidate's changes into your working tree. Applies the winner by default and commits nothing. If your own changes would be lost, nothing is applied. The race's task is marked as done. If the top candidate has changed since it was last shown to you, waggle asks first, or warns you when there is no terminal."""
    def clean(
        self,
        *,
        yes: bool = ...,
        older: int = ...,
        table: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Cleaned:
        """Free the disk space used by finished tasks. Lists the worktrees, transcripts and test logs of finished races and landed tasks, and asks before deleting them. Workers can keep running. Work that exists nowhere else is kept and listed: delete its directory yourself once you have what you need. Also stops services that earlier runs left running outside the sandbox."""
    def ask(
        self,
        effect: str,
        arguments: str | Sequence[str] = ...,
        *,
        within: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> EffectRequested:
        """Request a run-once effect that needs secrets you lack. A device that has the secrets runs it once. `--key` identifies the request, so repeating it does not run the effect twice. This also works offline."""
    def log(
        self,
        *,
        limit: int = ...,
        raw: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> EntryList:
        """Show log entries from all devices, newest first."""
    def seal(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SealResult:
        """Commit pending log entries to git. Entries that are only in the journal are written to git in signed commits."""
    def verify(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Verified:
        """Verify the integrity of all logs. Checks signatures, hashes, order and content, starting at each log's first entry."""
    def rebuild(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Rebuilt:
        """Rebuild the view from the logs. The view is a cache of the logs and the journal, so nothing is lost."""
    def digest(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Digest:
        """Print a digest of this device's state. Also prints the accepted position in each log. Devices with the same positions and trust have the same digest."""
    def sync(
        self,
        remotes: str | Sequence[str] = ...,
        *,
        timeout: float = ...,
        unpushed: bool = ...,
        skip_refused: bool = ...,
        send: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Synced:
        """Exchange logs with git remotes. Sends this device's log, fetches the others, and forwards what the remotes lack. It is safe to repeat."""
    def web(
        self,
        *,
        port: int = ...,
        demo: bool = ...,
        public_url: str | None = ...,
        sign_in: bool = ...,
        sign_out_all: bool = ...,
        forget_public_url: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> WebUiStopped:
        """Open the web UI. The web UI shows what needs your attention and lets you review, approve and land candidates. With `--public-url`, a phone can use it through your own TLS proxy. The phone signs in once with a QR code, and every change needs your passphrase. The local URL then has another port."""
    def prime(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Prime:
        """Show an agent its tasks and next steps. Lists its claimed tasks, ready tasks, the outcomes of tasks that it added, candidates to vote on and recent facts."""
    def status(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> StatusShape:
        """Show progress and what needs your attention."""
    def join(
        self,
        *,
        role: str | Sequence[str] = ...,
        lease: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Joined:
        """Join as a member that other agents can see. The membership lasts until its lease expires. `waggle beat` renews it."""
    def beat(
        self,
        *,
        note: str | None = ...,
        doing: TaskLike | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> HeartbeatRecorded:
        """Send a heartbeat to renew your membership. Heartbeats leave no history."""
    def leave(
        self,
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Left:
        """End your membership. `waggle join` or `waggle beat` makes you a member again."""
    def render(
        self,
        folder: str | PathLike[str] = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Rendered:
        """Write QUEUE.md, FACTS.md and MEMBERS.md. These files are for agents that work with files rather than commands. Files that waggle did not generate are left unchanged."""
    def import_(
        self,
        path: str | PathLike[str] = ...,
        *,
        test: str | Sequence[str] = ...,
        dry_run: bool = ...,
        status: str | Sequence[str] = ...,
        optional: bool = ...,
        tag: str | None = ...,
        rewrite: bool = ...,
        onto: str | None = ...,
        routine: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Imported:
        """Import tasks from a list, plan or export. Reads Markdown lists, the tasks.md of spec-kit, Kiro and OpenSpec, Backlog.md tasks, Task Master's tasks.json, Ralph's prd.json, Beads' issues.jsonl, `gh issue list --json`, and CSV from Jira or Linear. Importing a file again applies its edits and adds no duplicates. A file that waggle did not generate is left unchanged unless you pass --rewrite. If you trust other devices, their logs are fetched first. With --routine, the operator adds the tasks of a routine in .waggle.toml outside its schedule."""
    def held(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> HeldList:
        """List entries quarantined as possible secrets."""
    def release(
        self,
        id: str,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> ReleasedEntry:
        """Add a quarantined entry to the log. Use this after checking that it contains no secret. Only the operator can do this. To release your claim on a task, use `waggle task release` instead."""
    def doctor(
        self,
        *,
        remote: str | Sequence[str] = ...,
        minutes: float = ...,
        quick: bool = ...,
        test: str | Sequence[str] = ...,
        setup: str | None = ...,
        timeout: float = ...,
        writable: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        readable: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        env: str | Sequence[str] = ...,
        port: int | Sequence[int] = ...,
        sandbox: Literal["auto", "bubblewrap", "seatbelt", "container", "none"] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> DoctorReport:
        """Check for problems and suggest fixes. This verifies the .waggle.toml in your working tree: it runs each test command on your last commit as a worker would, lists the steps of CI, and fails if the settings cannot judge a change. With [forge], it checks the token. --remote and --minutes check the remote instead."""
    def bug(
        self,
        file: str | PathLike[str] = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> BugReport:
        """Write a bug report template with diagnostics. The report lists versions, log sizes and the findings of `waggle doctor`."""
    def cost(
        self,
        task: TaskLike | None = ...,
        *,
        since: str | None = ...,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Costs:
        """Show tokens and money spent by agents. Costs are grouped by task, agent and day (noon to noon), as the agents' clients report them. Besides attempts at a task, it counts reviews, judgments, plans, drafts of settings and an endpoint's samples in `decide`. Plans and drafts belong to no task."""
    def work(
        self,
        *,
        agent: str | Sequence[str] = ...,
        test: str | Sequence[str] = ...,
        setup: str | None = ...,
        onto: str | None = ...,
        land: bool = ...,
        until: str = ...,
        max_tasks: int | None = ...,
        allow_failing_target: bool = ...,
        jobs: int | None = ...,
        race: int = ...,
        no_join: bool = ...,
        cheapest_first: bool = ...,
        reviewer: str | None = ...,
        no_reviewer: bool = ...,
        budget: float | None = ...,
        label: str | Sequence[str] = ...,
        listen: str | None = ...,
        health_timeout: float = ...,
        notify: str | None = ...,
        timeout: float | None = ...,
        silence_timeout: float = ...,
        writable: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        readable: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        env: str | Sequence[str] = ...,
        port: int | Sequence[int] = ...,
        network: str | Sequence[str] = ...,
        sandbox: Literal["auto", "bubblewrap", "seatbelt", "container", "none"] | None = ...,
        no_box: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> QueueRunResult:
        """Run agents on the task queue and merge passing changes. Workers on all devices share the queue and build one tested branch, `waggle/next`. `waggle land` updates your branch to it. An agent with no task left joins another agent's task, and the first passing candidate is accepted; --no-join turns that off. If the repository has a remote, the worker builds on the remote's branch and syncs waggle's log with it. With [forge] in .waggle.toml, labelled issues become tasks and their candidates become pull requests. A task that is assigned to an effect in this clone's effects.toml runs it, which needs no agent. Goals get their next rounds, and routines their periods."""
    def next(
        self,
        onto: str | None = ...,
        *,
        branch: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> BranchShape:
        """Show what would land, what conflicts and what waits. The integration branch `waggle/next` is the target branch plus one commit for each accepted candidate. Each further target has its own, `waggle/onto/BRANCH/next`."""
    def land(
        self,
        what: CandidateLike | None = ...,
        *,
        as_: str | None = ...,
        no_verify: bool = ...,
        onto: str | None = ...,
        allow_stale_log: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Landed:
        """Move your branch to the tested waggle/next, or push it. The branch moves to exactly what was tested, or not at all. The commits go through your commit hooks, and are signed and signed off if git is configured for that. With `--as NAME`, one candidate or all of them are pushed to a new branch, and the text for a pull request is printed. If the branch is on a remote, this pushes to it and leaves your local branch as it is."""
    def combine(
        self,
        first: CandidateLike,
        second: CandidateLike,
        *,
        take: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Combined:
        """Merge two candidates and test the result."""
    def approve(
        self,
        result: CandidateLike | Sequence[CandidateLike],
        *,
        reason: str = ...,
        text: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Approvals:
        """Pick a task's winner, or approve a change in review. Only the operator can approve, and an approval overrides the ranking. Either all of the candidates are approved or none, and tasks that waited for them are unblocked. No agents or tests are run. Approving also undoes a rejection, and offers a landed candidate again if its branch has lost it."""
    def reject(
        self,
        results: CandidateLike | Sequence[CandidateLike],
        *,
        reason: str,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Rejected:
        """Reject candidates. Only the operator can reject. The next best candidate takes over, or the task is retried."""
    def pause(
        self,
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Paused:
        """Pause `waggle work` on all devices. Only the operator can do this. Running attempts are checkpointed so that they can be resumed."""
    def resume(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Paused:
        """Resume `waggle work` on all devices. Only the operator can do this."""
    def transcript(
        self,
        task: TaskLike | None = ...,
        agent: str | None = ...,
        *,
        find: str = ...,
        from_: int | None = ...,
        limit: int = ...,
        follow: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Transcript:
        """Show an agent's transcript for a task. Includes the model's messages, its tool calls, the start of their results, and the run's duration and cost. For a plain command, shows its output. Transcripts are available only on the device where the agent ran. For a step of `decide`, any device shows the prompt and the replies of its functions and endpoints."""
    def stop(
        self,
        task: TaskLike | None = ...,
        *,
        agent: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> StoppedRace:
        """Stop the agents of a task. Their work is saved. For a race on this device, this is the same as Ctrl-C. No worker starts another agent on the task until `waggle remark` or `waggle task edit` continues it."""
    def remark(
        self,
        result: CandidateLike,
        text: str | Sequence[str],
        *,
        at: str | Sequence[str] = ...,
        agent: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> RevisionResult | SentMessage:
        """Send a message to a task's or candidate's agent. An agent that is running is interrupted, and continues with the message. For a candidate, the agent continues from its files and, if its client supports it, from its conversation. The revision is a new candidate, and the old one is kept."""
    def share(
        self,
        paths: str | Sequence[str] = ...,
        *,
        claude: bool = ...,
        stop: bool = ...,
        stamp: bool = ...,
        no_stamp: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SharedItems:
        """Share text files between devices. Edits are merged line by line, so writing a file changes only the lines that were edited, on all devices. With `--stamp`, a write can remove only lines that its writer has seen. `--claude` moves Claude Code's memory into `claude-memory/`, and with `--stop` moves it back."""
    def stats(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Stats:
        """Show how often coordination failures occurred. Counts them in the log, and names the mechanism that handles each."""
    def answer(
        self,
        task: TaskLike,
        text: str,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Answered:
        """Reply to an agent that needs input, and resume its task. A worker resumes a task from the queue. An agent that asked during a race is resumed immediately."""
    def services(
        self,
        *,
        allow: bool = ...,
        commit: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> ServiceList:
        """List services, and allow those outside the sandbox. Shows every command and file that would run outside the sandbox. Consent ends when one of them changes. Also stops such services if an earlier run left them running."""
