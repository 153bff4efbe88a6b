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
from waggle.interfaces.commands.landing.landed import Landed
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
from waggle.interfaces.commands.tasks.edit_text import TaskList, TaskWritten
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
    test: str | Sequence[str] | None
    exam: str | Sequence[str] | None
    exam_files: str | PathLike[str] | None
    setup: str | None
    work: str | Sequence[str] | None
    protect: str | Sequence[str] | None
    results: str | Sequence[str] | None
    rule: str | None
    base: str | None
    task: TaskLike | None
    resume: bool
    jobs: int | None
    timeout: float | None
    silence_timeout: float
    writable: str | PathLike[str] | Sequence[str | PathLike[str]] | None
    readable: str | PathLike[str] | Sequence[str | PathLike[str]] | None
    env: str | Sequence[str] | None
    port: int | Sequence[int] | None
    network: str | Sequence[str] | None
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
    vote_on: str | Sequence[str] | None
    rows: str | PathLike[str] | None
    sheet: str | None
    out: str | PathLike[str] | None
    known: str | None
    limit: int | None
    budget: float | None
    share: str | None
    labels_from: str | Sequence[str] | None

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
        reason: str = ...,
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
        supersedes: str | Sequence[str] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactWritten:
        """Record a fact. A fact is a note that all agents and devices can look up, such as the host of a database. This command replaces your own previous value. Other agents' values are replaced only if you name them with --supersedes."""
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
        supersedes: str | Sequence[str] | None = ...,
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
        """Connect this project to GitHub, GitLab or Gitea. This detects the forge from the git remote, checks your token, creates waggle's labels and writes [forge] to .waggle.toml. The token comes from WAGGLE_FORGE_TOKEN, the forge's usual variables, `gh` or `glab`, and is never stored. Working with a forge needs a remote for waggle's log. If none was chosen, this asks for one in a terminal, and refuses in a script. Running it again keeps the existing settings, and updates the name of a repository that was renamed."""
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
        gone: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> LedgerLocation:
        """Create the project's ledger, and store its address. Only effects, locks, `task take --exclusive` and `choose --final` need a ledger. They are refused in a clone that has a git remote, until this command has named a place. Other clones find a ledger on origin or on the log's remote by themselves. It is safe to repeat this command. The ledger holds the keys and the output of effects. Creating it does not share the log. In a repository without any remote, the ledger is created automatically. WHERE is refused if it lacks effects of the previous ledger, or if waggle cannot find that out."""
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
        """List known devices and their trust status. Each device records its work in a log. This shows how many entries of each log this device accepts, and why it ignores any others. It also lists the pools of invited workers."""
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
        """Trust devices and accept their logs. waggle then uses the work that those devices record. This applies here, and on every device that accepts your decisions, for example because it trusts this one with --operator. `waggle init` prints a device's full id, which works before anything has been synced. If no remote was chosen for the log, this asks for one in a terminal, and refuses in a script."""
    def distrust(
        self,
        replica: str,
        *,
        reason: str,
        after: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TrustDecisionRecorded:
        """Stop accepting a device's log. waggle then ignores the work that the device has recorded, except for the first entries that --after keeps. Those also stay trusted, if they were trusted before and all of them have arrived on this device. The command lists the tasks whose result changes because of this. Nothing is deleted, and `waggle members trust` undoes this."""
    def admit(
        self,
        replica: str,
        entry: str,
        *,
        reason: str,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TrustDecisionRecorded:
        """Accept a log up to a given entry. Use this if waggle ignores a device's entries because they are dated in the future. It also resolves a fork, in which a log has two conflicting histories: name an entry of the one to keep."""
    def invite(
        self,
        *,
        pool: str,
        expires: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Invited:
        """Print a secret that lets workers join. On another machine, put the secret in WAGGLE_INVITE, or in the file that WAGGLE_INVITE_FILE names, and run `waggle work` in a clone. waggle then trusts that worker to claim tasks, publish candidates, vote and run tests. The worker cannot add tasks, approve, trust or invite. The secret is shown only once. This command also syncs. If no remote was chosen for the log, it asks for one in a terminal, and refuses in a script."""
    def revoke(
        self,
        pool: str,
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Revoked:
        """Revoke a pool's invitations and stop its workers. A pool is the group of workers that joined with `waggle members invite --pool NAME`. This command syncs first, and keeps the work that they have sent until then. Nothing later is accepted. You can create a new invitation to the same pool afterwards."""
    def archive(
        self,
        remotes: str | Sequence[str] = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Archived:
        """Archive the logs of retired devices. Each device's log has a git ref of its own on the remote, so many short-lived workers leave many refs. This command syncs, and then replaces the refs of retired devices with one archive ref. Nothing is lost, and it is safe to interrupt. Syncing also does this by itself, in batches."""
    def retire(
        self,
        devices: str | Sequence[str] = ...,
        *,
        idle: float | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Retired:
        """Retire devices that will not return. An invited worker retires itself when it finishes; use this for those that were killed. A retired device is hidden from `waggle members`, and its log can be archived. This does not end your trust in it: its work stays accepted, and so is anything that it records later."""

class _Task:
    def add(
        self,
        title: str,
        *,
        prompt: str | None = ...,
        base: str | None = ...,
        rule: str | None = ...,
        test: str | Sequence[str] | None = ...,
        setup: str | None = ...,
        work: str | Sequence[str] | None = ...,
        protect: str | Sequence[str] | None = ...,
        results: str | Sequence[str] | None = ...,
        voter: str | Sequence[str] | None = ...,
        depends: TaskLike | Sequence[TaskLike] | None = ...,
        priority: int = ...,
        label: str | Sequence[str] | None = ...,
        review: bool = ...,
        assignee: str | None = ...,
        onto: str | None = ...,
        answer: bool = ...,
        attempts: int = ...,
        lead: int | None = ...,
        check: str | None = ...,
        schema: str | PathLike[str] | None = ...,
        explain: bool = ...,
        vote_on: str | Sequence[str] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskAdded:
        """Add a task for agents to work on. With --attempts, this also pushes waggle's log to the remote if you trust other devices, so that their workers can attempt the task too."""
    def list(
        self,
        *,
        state: Literal["open", "done", "dropped"] = ...,
        label: str | Sequence[str] | None = ...,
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
        label: str | Sequence[str] | None = ...,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskRows:
        """List tasks that are ready to be claimed. A task is ready if it is open, unclaimed, not waiting for another task, and not assigned to another agent. A task that needs answers from several agents is ready as long as it needs one from you, even if others have claimed it."""
    def show(
        self,
        task: TaskLike | None = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskDetail:
        """Show a task's details. Shows its prompt and state, any conflicting edits, who has claimed it, the tasks that it depends on, and those that depend on it."""
    def edit(
        self,
        task: TaskLike,
        *,
        title: str | None = ...,
        prompt: str | None = ...,
        note: str | None = ...,
        priority: int | None = ...,
        label: str | Sequence[str] | None = ...,
        no_labels: bool = ...,
        depends: TaskLike | Sequence[TaskLike] | None = ...,
        no_depends: bool = ...,
        state: Literal["open", "done", "dropped"] | None = ...,
        review: bool = ...,
        no_review: bool = ...,
        assignee: str | None = ...,
        no_assignee: bool = ...,
        work: str | Sequence[str] | None = ...,
        protect: str | Sequence[str] | None = ...,
        no_globs: bool = ...,
        keep: bool = ...,
        supersedes: str | Sequence[str] | None = ...,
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
        """Edit a task. Values that other agents wrote are kept as conflicts unless you name them with `--supersedes`. If you change the prompt or the note, or the title of a task without a prompt, running agents continue with the new text. Candidates that have not landed are then out of date until an agent revises them, unless you pass `--keep`. `--answer`, `--no-answer`, `--attempts` and `--lead` apply only until the task has started. To correct a goal, use the id that `waggle status` shows for it. `--prompt` rewords the goal, and `--goal-test`, `--work`, `--protect` and `--rounds` change how it is checked. Agents cannot use those four options on a goal."""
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
        supersedes: str | Sequence[str] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskWritten:
        """Mark a task as done and release your claim. If the task asks for an answer and you have published one, this ends only your own attempt. waggle chooses an answer once the task has as many as it needs."""
    def remove(
        self,
        task: TaskLike,
        *,
        supersedes: str | Sequence[str] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskWritten:
        """Remove a task. If someone else has edited the task, it is kept unless you name that edit with `--supersedes`. This prevents you from removing a task whose latest edit you have not seen."""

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
        remote: str | Sequence[str] | None = ...,
        name: str | None = ...,
        agent: str | Sequence[str] | None = ...,
        remove: bool = ...,
        write: bool = ...,
        draft: str | None = ...,
        rounds: int | None = ...,
        writable: str | PathLike[str] | Sequence[str | PathLike[str]] | None = ...,
        readable: str | PathLike[str] | Sequence[str | PathLike[str]] | None = ...,
        env: str | Sequence[str] | None = ...,
        port: int | Sequence[int] | None = ...,
        sandbox: Literal["auto", "bubblewrap", "seatbelt", "container", "none"] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Initialised:
        """Set up waggle in this repository. Creates waggle's store under .git. It is safe to run again. Also proposes test commands and services for .waggle.toml, from the CI workflow, compose files and package scripts, but runs none of them. --write adds them to the file and keeps what it already has. With --draft, an agent writes the settings in a sandbox. waggle runs each draft there, and shows the agent the result so that it can improve the draft. waggle stops after three rounds without progress, and writes the best draft that passed. If none passed but one has only a few failing tests, waggle writes that one and names the tests. Review and commit the file yourself. The sandbox options apply only to --draft."""
    def plan(
        self,
        goal: str,
        *,
        agent: str,
        test: str | Sequence[str] | None = ...,
        yes: bool = ...,
        network: str | Sequence[str] | None = ...,
        sandbox: Literal["auto", "bubblewrap", "seatbelt", "container", "none"] | None = ...,
        port: int | Sequence[int] | None = ...,
        rounds: int | None = ...,
        goal_test: str | None = ...,
        work: str | Sequence[str] | None = ...,
        protect: str | Sequence[str] | None = ...,
        readable: str | PathLike[str] | Sequence[str | PathLike[str]] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Planned:
        """Have an agent propose tasks for a goal. The agent inspects the repository in a sandbox, and its changes are discarded. You then choose which of the tasks to add. With --rounds or --goal-test, a last task asks an agent whether the goal is met. If it is not, workers add the tasks that this agent proposes as another round, without asking you. --goal-test without --rounds allows 3 rounds. waggle runs the goal's test once before the planning starts. Later runs ignore the agents' changes to the test's own files, so that agents cannot weaken it."""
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
        """Show details of a task or candidate. For a task, lists its candidates, how each agent's run ended, and the work in progress that was saved (checkpoints)."""
    def publish(
        self,
        task: TaskLike | None = ...,
        *,
        commit: str | None = ...,
        path: str | PathLike[str] | None = ...,
        text: str | None = ...,
        file: str | PathLike[str] | Sequence[str | PathLike[str]] | None = ...,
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
        test: str | Sequence[str] | None = ...,
        results: str | Sequence[str] | None = ...,
        setup: str | None = ...,
        timeout: float | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Checked:
        """Test a candidate and record the result. The tests run in a clean checkout, and the result counts for the ranking unless the candidate is your own. For an answer, this runs the command that its question was given with --check."""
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
        """Show the ranking of a task's candidates. Explains why each candidate ranks where it does, and lists votes against the winner. If the task is open and allows several attempts, waggle first fetches the latest candidates from the devices that you trust."""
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
        """Pick a task's winner as `approve` does, or pick none. Your decision overrides the ranking, and is signed with your key. Only the operator, the person who has that key, can do this."""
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
        """Commit pending log entries to git. waggle first saves new entries in a local database. This command writes them to git in signed commits, and sends nothing. You rarely need it, because `waggle sync` does the same."""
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
        """Rebuild the view from the logs. The view is the local database from which commands read tasks, candidates and facts. It is only a cache of the logs, so nothing is lost. Use this if the view is damaged."""
    def digest(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Digest:
        """Print a digest of this device's state. Compare the digests of two devices to check that they agree. This also prints how many entries of each device's log are accepted. Devices that accept the same entries and trust the same devices have the same digest."""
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
        """Exchange logs with git remotes. Each device records its tasks, candidates and decisions in a log. This command sends this device's log, fetches those of other devices, and forwards any that a remote lacks. The log has no remote until you choose one. If it has none, the REMOTE that you name becomes its remote; without a name, waggle asks in a terminal, and refuses in a script. If it has one, REMOTE is used only this time. It is safe to repeat this command."""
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
        """Show progress and what needs your attention. With --verbose, the report has every item and every quotation in full. It goes to standard output, and the debug log goes to standard error. To see only the report, add `2>/dev/null`."""
    def join(
        self,
        *,
        role: str | Sequence[str] | None = ...,
        lease: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Joined:
        """Join as a member that other agents can see. Members appear in `waggle members`, which tells other agents who is still working. The membership lasts for --lease seconds, and each `waggle beat` starts that time again."""
    def beat(
        self,
        *,
        note: str | None = ...,
        doing: TaskLike | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> HeartbeatRecorded:
        """Send a heartbeat to renew your membership. This tells other agents that you are still working, and joins if you are not a member. Only the latest heartbeat is kept, so heartbeats do not make the log grow."""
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
        """Write QUEUE.md, FACTS.md and MEMBERS.md. They list the tasks, the saved facts, and the agents that have joined. These files are for agents that work with files rather than commands. Files that waggle did not generate are left unchanged."""
    def import_(
        self,
        path: str | PathLike[str] = ...,
        *,
        test: str | Sequence[str] | None = ...,
        dry_run: bool = ...,
        status: str | Sequence[str] | None = ...,
        optional: bool = ...,
        tag: str | None = ...,
        rewrite: bool = ...,
        onto: str | None = ...,
        routine: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Imported:
        """Import tasks from a list, plan or export. Reads Markdown lists, the tasks.md of spec-kit, Kiro and OpenSpec, Backlog.md tasks, Task Master's tasks.json, Ralph's prd.json, Beads' issues.jsonl, `gh issue list --json`, and CSV from Jira or Linear. Importing a file again applies its edits and adds no duplicates. A file that waggle did not generate is left unchanged unless you pass --rewrite. If you trust other devices, waggle first fetches their tasks, in case they imported the file. With --routine, waggle reads no file. It adds the tasks of a routine in .waggle.toml now, without waiting for the routine's schedule. Only the operator, not an agent, may do that."""
    def held(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> HeldList:
        """List entries quarantined as possible secrets. If something that you or an agent records looks like it contains a secret, waggle keeps it out of the log, so that it is never synced. This shows where each suspected secret is, but not its value. If it is a false alarm, `waggle release` adds the entry to the log."""
    def release(
        self,
        id: str,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> ReleasedEntry:
        """Add a quarantined entry to the log. `waggle held` lists such entries. Check first that the entry contains no secret, because the log is permanent and is synced. This needs your operator key, so agents in a sandbox cannot do it. To release your claim on a task, use `waggle task release` instead."""
    def doctor(
        self,
        *,
        remote: str | Sequence[str] | None = ...,
        minutes: float = ...,
        quick: bool = ...,
        test: str | Sequence[str] | None = ...,
        setup: str | None = ...,
        timeout: float = ...,
        writable: str | PathLike[str] | Sequence[str | PathLike[str]] | None = ...,
        readable: str | PathLike[str] | Sequence[str | PathLike[str]] | None = ...,
        env: str | Sequence[str] | None = ...,
        port: int | Sequence[int] | None = ...,
        sandbox: Literal["auto", "bubblewrap", "seatbelt", "container", "none"] | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> DoctorReport:
        """Check for problems and suggest fixes. This verifies the .waggle.toml in your working tree: it runs each test command on your last commit as a worker would, and lists which steps of your CI those commands cover. It fails if the settings cannot tell a good change from a bad one. If the file has a [forge] table, it also checks the token for GitHub, GitLab or Gitea. --remote and --minutes check the remote instead."""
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
        """Show tokens and money spent by agents. A cost is what the agent reports, or else its tokens at its --price or at its model's list price. The figures are grouped by task, by agent and by day, where a day runs from noon to noon. Besides attempts at tasks, they include reviews, judges' votes, plans, drafts of settings, and the calls to models that `decide` makes in Python. Plans and drafts belong to no task."""
    def work(
        self,
        *,
        agent: str | Sequence[str] | None = ...,
        test: str | Sequence[str] | None = ...,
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
        label: str | Sequence[str] | None = ...,
        listen: str | None = ...,
        health_timeout: float = ...,
        notify: str | None = ...,
        timeout: float | None = ...,
        silence_timeout: float = ...,
        writable: str | PathLike[str] | Sequence[str | PathLike[str]] | None = ...,
        readable: str | PathLike[str] | Sequence[str | PathLike[str]] | None = ...,
        env: str | Sequence[str] | None = ...,
        port: int | Sequence[int] | None = ...,
        network: str | Sequence[str] | None = ...,
        sandbox: Literal["auto", "bubblewrap", "seatbelt", "container", "none"] | None = ...,
        no_box: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> QueueRunResult:
        """Run agents on the task queue and merge passing changes. This starts a worker. The workers on all devices share the tasks, and merge the changes that pass into one tested branch, `waggle/next` (the merge queue). To update your own branch to it, run `waggle land`. If the repository has a remote, the worker builds on the remote's branch. waggle's log stays on this device unless you have chosen a remote for it. When no other task is left, an idle agent also attempts a task that another agent is working on, and the first change that passes is accepted. --no-join turns that off. If .waggle.toml has a [forge] section, the worker turns labelled issues into tasks, and their changes into pull requests. If a task is assigned to an effect, which is a command in this clone's effects.toml such as a deployment, the worker runs that command instead of an agent. The worker also adds tasks for goals that are not met yet, and starts routines when they are due."""
    def next(
        self,
        onto: str | None = ...,
        *,
        branch: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> BranchShape:
        """Show which changes would land, and what holds up the rest. waggle collects the accepted changes on the branch `waggle/next`, which is your branch plus one commit for each change. `waggle land` lands them. If some tasks are meant for a second branch, their changes are collected on `waggle/onto/BRANCH/next`."""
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
        """Land the accepted changes on your branch, or push them. waggle collects these changes on the branch `waggle/next`; `waggle next` lists them. Your branch moves to exactly the code that was tested, or does not move at all. The commits go through your commit hooks, and are signed and signed off if git is configured for that. If your branch is on a remote, this runs your pre-push hook, pushes to the remote, and leaves your local branch as it is. With `--as NAME`, your branch does not move. waggle pushes all accepted changes, or the one candidate that you name, to the branch NAME, and prints a text for a pull request."""
    def combine(
        self,
        first: CandidateLike,
        second: CandidateLike,
        *,
        take: str | Sequence[str] | None = ...,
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
        """Pick a task's winner, or approve a change in review. An approval overrides the ranking, and unblocks the tasks that waited for it. This command runs no agents or tests, and lands nothing. If one of the candidates cannot be approved, none is. Only the operator, the person who has the key that signs decisions, can approve. To answer a question that waits for a person, name its id and give the answer in `--text`. Approving a rejected candidate undoes the rejection. If a candidate has landed and has since disappeared from its branch, approving it lets it land again."""
    def reject(
        self,
        results: CandidateLike | Sequence[CandidateLike],
        *,
        reason: str,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Rejected:
        """Reject candidates. A rejected candidate cannot win or land. The next best candidate takes over, or a worker tries the task again and gives your reason to the agent. If the candidate has already landed, the next `waggle land` reverts it. Only the operator, the person who has the key that signs decisions, can reject."""
    def pause(
        self,
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Paused:
        """Pause `waggle work` on all devices. Until `waggle resume`, workers start no agent or reviewer, and no effect starts that is queued, requested or acts on an answer. An agent that is already running finishes its attempt; to end it now, run `waggle stop TASK`. Only a person can pause, not an agent. A pause does not stop what you or a program start directly: a race, the agents of `space.decide`, or a `once` or saga that has no `after`."""
    def resume(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Paused:
        """Resume `waggle work` on all devices. This ends `waggle pause`. Workers also try each client once that a usage limit or an error has paused. Only a person can do this, not an agent."""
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
        """Show an agent's transcript for a task. Includes the model's messages, its tool calls, the start of their results, and the run's duration and cost. For a plain command, shows its output. Transcripts are available only on the device where the agent ran. The exception is a question asked with `decide` in Python: any device can show its prompt, and the replies of the Python functions and models that answered it."""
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
        at: str | Sequence[str] | None = ...,
        agent: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> RevisionResult | SentMessage:
        """Send a message to a task's or candidate's agent. If the agent is running, it is interrupted, and then continues with your message. If you name a candidate, its agent revises it. The agent starts from the candidate's files, and keeps its earlier conversation if it supports that. The revision is a new candidate, and the old one is kept."""
    def share(
        self,
        paths: str | Sequence[str] = ...,
        *,
        claude: bool = ...,
        stop: bool = ...,
        delete: bool = ...,
        stamp: bool = ...,
        no_stamp: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SharedItems:
        """Share text files between devices. Edits are merged line by line, so writing a file changes only the lines that were edited, on all devices. Each Markdown file of a new share ends with a stamp, which is a comment that names its version, so that a write removes only lines that its writer has seen. `--claude` shares Claude Code's own memory directory under the name `claude-memory`."""
    def stats(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Stats:
        """Show how often coordination failures occurred. These happen when agents or devices work at the same time, such as two agents claiming the same task. This command counts them in the log, and says how waggle handles each kind."""
    def answer(
        self,
        task: TaskLike,
        text: str,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Answered:
        """Reply to an agent that needs input, and resume its task. If the task is in the queue, it continues when a worker (`waggle work`) picks it up. If the agent asked during a race, this command resumes the agent immediately."""
    def services(
        self,
        *,
        allow: bool = ...,
        commit: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> ServiceList:
        """List services, and allow those outside the sandbox. A service is a program that your tests need, such as a database, as declared in .waggle.toml. This shows every command and file that would run outside the sandbox. If one of them changes, you have to allow it again. Also stops such services if an earlier run left them running."""
