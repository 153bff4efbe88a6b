"""Written by `python tools/methods.py` from the operations; do not edit."""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from inspect import Signature
from os import PathLike
from typing import Literal, Protocol, TypedDict

from msgspec import Struct

from waggle.api.references import CandidateLike, TaskLike
from waggle.commands.context import Call
from waggle.commands.device.bug import BugReport
from waggle.commands.device.doctor import Examined
from waggle.commands.device.init import Initialised
from waggle.commands.device.sync import Synced
from waggle.commands.effects.effects import Approved, AskedFor, Effects, LedgerAt, Resolved
from waggle.commands.facts.facts import (
    FactConflicts,
    FactHistory,
    FactHits,
    FactsKnown,
    FactWritten,
)
from waggle.commands.facts.import_export import FactsExported, FactsImported
from waggle.commands.landing.combine import Combined
from waggle.commands.landing.land import Landed
from waggle.commands.landing.output import BranchShape
from waggle.commands.log.log import (
    Digest,
    EntryList,
    HeldList,
    LetGo,
    Rebuilt,
    SealResult,
    Verified,
)
from waggle.commands.log.stats import Stats
from waggle.commands.members.heartbeat import Beaten, Joined, Left
from waggle.commands.members.trust import Decreed, MemberList
from waggle.commands.operation import AnyOperation
from waggle.commands.race.clean import Cleaned
from waggle.commands.race.stop import StoppedRace
from waggle.commands.race.transcript import Transcript
from waggle.commands.results.apply import AppliedShape, Difference
from waggle.commands.results.approve import Approvals, Rejected
from waggle.commands.results.check import Checked
from waggle.commands.results.choose import Ruled, Shown
from waggle.commands.results.output import Choice
from waggle.commands.results.publish import CheckpointSaved, Published
from waggle.commands.results.question import Asked
from waggle.commands.results.vote import Voted
from waggle.commands.shared_files.share import RestoredFile, SaveList, SharedItems, SharedList
from waggle.commands.status.prime import Prime
from waggle.commands.status.status import StatusShape
from waggle.commands.taskfile.import_tasks import Imported
from waggle.commands.taskfile.render import Rendered
from waggle.commands.tasks.claims import Released, Taken
from waggle.commands.tasks.edit import TaskAdded, TaskList, TaskWritten
from waggle.commands.tasks.listing import TaskDetail, TaskRows
from waggle.commands.worker.answer import Answered
from waggle.commands.worker.cost import Costs
from waggle.commands.worker.pause import Paused
from waggle.commands.worker.plan import Planned
from waggle.commands.worker.remark import SentBack
from waggle.commands.worker.work import Worked
from waggle.log.entry import Agent
from waggle.web.serve import PageClosed

class Opening(Protocol):
    def __call__(
        self, by: str | Agent | None, key: str | None, *, reads: bool
    ) -> AbstractContextManager[Call]: ...

METHODS: tuple[str, ...]

def python_name(name: str) -> str: ...
def signature(operation: AnyOperation) -> Signature: ...
def request_of(
    operation: AnyOperation, args: Sequence[object], given: dict[str, object]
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
    writable: str | PathLike[str] | Sequence[str | PathLike[str]]
    readable: str | PathLike[str] | Sequence[str | PathLike[str]]
    port: int | Sequence[int]
    no_box: bool
    checkpoint_every: float
    max_size: int
    judge: str | None
    land: bool

class _Effects:
    def __call__(
        self,
        *,
        all: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Effects:
        """List effects that run, are in doubt, or wait for approval."""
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
        """Say whether an effect in doubt has happened."""
    def approve(
        self,
        request: str,
        *,
        refuse: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Approved:
        """Allow, as the operator, what somebody asked for; signed with your key."""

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
        """Write down a fact. It replaces your own last value, and others' only where you name it."""
    def get(
        self,
        entity: str,
        attribute: str | None = ...,
        *,
        as_of: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactsKnown:
        """Show what is known of an entity, who says so, since when, and where they disagree."""
    def history(
        self,
        entity: str,
        attribute: str | None = ...,
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactHistory:
        """Show every fact that was written of an entity, the latest first."""
    def search(
        self,
        words: str | Sequence[str],
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactHits:
        """Search what is known, in entities, attributes and values."""
    def conflicts(
        self,
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactConflicts:
        """List what agents disagree on, with the command that settles each."""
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
        """Take a fact back: your own, and others' only where you name it. Nothing is erased."""
    def import_(
        self,
        file: str | PathLike[str],
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactsImported:
        """Import facts from lines of JSON. Bad lines are told; a repeat adds nothing."""
    def export(
        self,
        file: str | PathLike[str] | None = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> FactsExported:
        """Write every current value as a line of JSON; what is in conflict has a line each."""

class _Files:
    def __call__(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SharedList:
        """List shared files, and what became of old copies that were written over newer ones."""
    def log(
        self,
        file: str | PathLike[str],
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SaveList:
        """Show who (which device) changed a shared file, when, and what."""
    def restore(
        self,
        file: str | PathLike[str],
        *,
        at: str,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> RestoredFile:
        """Let a shared file hold what it held after a save; that is a new save, and erases nothing."""

class _Ledger:
    def init(
        self,
        at: str = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> LedgerAt:
        """Begin the ledger of this project, once for all devices; safe to repeat. Only effects, locks and final choices need it. Without a remote it lies in this repository, and begins by itself."""
    def move(
        self,
        to: str,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> LedgerAt:
        """Move the ledger; or follow it on this device, where another one moved it."""
    def restore(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> LedgerAt:
        """Bring a ledger back that was deleted or went back, from what this device knows of it. What is done in either copy is done; all else in which they differ is in doubt."""

class _Members:
    def __call__(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> MemberList:
        """List the devices that are known, how far each one's log counts, and why."""
    def trust(
        self,
        replica: str,
        *,
        reason: str = ...,
        operator: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Decreed:
        """Let a device's whole log count, here and for all whose operator you are."""
    def distrust(
        self,
        replica: str,
        *,
        reason: str,
        after: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Decreed:
        """Let a device's log count no further than an entry. Nothing is lost; trust undoes it."""
    def admit(
        self,
        replica: str,
        entry: str,
        *,
        reason: str,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Decreed:
        """Let a log count through an entry: though from the future, or one of two histories."""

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
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskAdded:
        """Add a task, for agents to propose candidates for."""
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
        """List tasks with how they stand: open ones, the most urgent first."""
    def ready(
        self,
        *,
        label: str | Sequence[str] = ...,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskRows:
        """List the tasks to work on: open, waiting for no other, claimed by nobody."""
    def show(
        self,
        task: TaskLike | None = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskDetail:
        """Show a task: its fields, conflicts, claims, what it waits for and what waits for it."""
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
        supersedes: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskWritten:
        """Edit a task. What other agents wrote stays beside it unless `--supersedes` names it."""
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
        """Claim a task, or renew your claim: others see that you work on it, and until when."""
    def release(
        self,
        task: TaskLike,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Released:
        """Give up your claim on a task, so that others see it as ready again. What was held as a suspected secret is let go by `waggle release`."""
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
        """Say that a task is done, and give up your claim on it."""
    def remove(
        self,
        task: TaskLike,
        *,
        supersedes: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskWritten:
        """Take a task out of the list; an edit that you did not see keeps it there."""

class MethodGroup:
    def __init__(self, opening: Opening, words: str = ...) -> None: ...
    effects: _Effects
    fact: _Fact
    files: _Files
    ledger: _Ledger
    members: _Members
    task: _Task
    def init(
        self,
        *,
        remote: str | Sequence[str] = ...,
        agent: str | Sequence[str] = ...,
        remove: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Initialised:
        """Make waggle's store in this repository, under .git; safe to repeat."""
    def plan(
        self,
        goal: str,
        *,
        agent: str,
        test: str | Sequence[str] = ...,
        yes: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Planned:
        """Let an agent look at the repository and propose tasks; you take all, some or none. It works in a box, and what it changes there is thrown away. Nothing is added unasked."""
    def tasks(
        self,
        *,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> TaskList:
        """List tasks, newest first."""
    def show(
        self,
        id: CandidateLike | TaskLike | None = ...,
        *,
        blind: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Shown:
        """Show a task with its candidates, runs and checkpoints, or one candidate."""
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
        """Publish a candidate: the work tree as it is, a commit, a text or files. What was published here for other tasks is left out of the work tree's, but for what this task depends on; `--path .` takes all."""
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
        """Vote on a candidate. Your last vote counts; votes on your own candidate do not."""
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
        """Run tests on a candidate in a clean worktree and record the outcome. On your own candidate it counts for nothing."""
    def checkpoint(
        self,
        task: TaskLike | None = ...,
        *,
        note: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> CheckpointSaved:
        """Save the work tree as progress on a task; it stays on this machine."""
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
        """Show which candidate is chosen, why, its rivals, and who disagreed."""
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
        """Ask what is right where results differ that pass the same tests. The input on which they differ most is found; your answer decides, and stays as a test."""
    def ruling(
        self,
        task: TaskLike,
        candidate: CandidateLike,
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Ruled:
        """Decide as the operator, signed with your key. Beats every rule."""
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
        """Show what a candidate changes, against its base or another candidate."""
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
        """Put the winner into your work tree, uncommitted. All of it goes in, or nothing where that would lose changes of yours. The race's task is done with it. Where another leads than you were shown, you are asked first, or told."""
    def clean(
        self,
        *,
        yes: bool = ...,
        older: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Cleaned:
        """Show how much room finished races take (folders of runs, transcripts), and give it back. Work that is nowhere else stays, and is named: delete its folder when you have what you need."""
    def ask(
        self,
        effect: str,
        arguments: str | Sequence[str] = ...,
        *,
        within: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> AskedFor:
        """Ask for an effect that you have no secrets for: whoever has them carries it out once. `--key` names the intention, so that asking again asks for the same. It works offline, too."""
    def log(
        self,
        *,
        limit: int = ...,
        raw: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> EntryList:
        """Show the entries of all logs of the space, newest first."""
    def seal(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SealResult:
        """Commit what is journalled to git, signed."""
    def verify(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Verified:
        """Verify every log from its first entry: signatures, hashes, order, content."""
    def rebuild(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Rebuilt:
        """Fold the view anew from logs and journal. It is disposable; nothing is lost."""
    def digest(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Digest:
        """Print the admitted vector and the view's digest: equal vectors, equal digests."""
    def sync(
        self,
        remotes: str | Sequence[str] = ...,
        *,
        timeout: float = ...,
        unpushed: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Synced:
        """Exchange logs with git remotes: one fetch, one push of what they lack. Repeat at will."""
    def web(
        self,
        *,
        port: int = ...,
        demo: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> PageClosed:
        """Show on a page in the browser what waits for you, and take your word on it."""
    def prime(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Prime:
        """Show an agent where it stands: its tasks, what is ready, open votes, what is known."""
    def status(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> StatusShape:
        """Show on one screen where entries are, what is to be done, and who is there."""
    def join(
        self,
        *,
        role: str | Sequence[str] = ...,
        lease: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Joined:
        """Take part as a member that others see, until the lease lapses; `beat` renews it."""
    def beat(
        self,
        *,
        note: str | None = ...,
        doing: TaskLike | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Beaten:
        """Give a sign of life: renew the membership, and say what you are at. Leaves no history."""
    def leave(
        self,
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Left:
        """Take part no longer; `join` or `beat` makes you a member again."""
    def render(
        self,
        folder: str | PathLike[str] = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Rendered:
        """Write QUEUE.md, FACTS.md and MEMBERS.md, for agents that work with files. A file that somebody else wrote is left as it is."""
    def import_(
        self,
        path: str = ...,
        *,
        test: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Imported:
        """Take an edited QUEUE.md in: new lines are tasks, changed ones edits, missing ones gone. Of a queue that waggle did not write, each item of a list is a task and gets its number; everything else stays as it is."""
    def held(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> HeldList:
        """List what looked like a secret and was kept out of the log."""
    def release(
        self,
        id: str,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> LetGo:
        """Append a held draft as it is: you looked, and it is no secret. Operator only. A task that you took is given back by `waggle task release`."""
    def doctor(
        self,
        *,
        remote: str | Sequence[str] = ...,
        minutes: float = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Examined:
        """Say what is wrong here, if anything, and the safe next step."""
    def bug(
        self,
        file: str | PathLike[str] = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> BugReport:
        """Write down what whoever mends waggle needs: versions, sizes, what the doctor finds."""
    def cost(
        self,
        task: TaskLike | None = ...,
        *,
        since: str | None = ...,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Costs:
        """Show what agents took: tokens and money by task, agent and night, as their clients say. Answers are what agents gave for `plan`, or as judges; a plan is of no task."""
    def work(
        self,
        *,
        agent: str | Sequence[str] = ...,
        test: str | Sequence[str] = ...,
        setup: str | None = ...,
        onto: str | None = ...,
        land: bool = ...,
        until: str = ...,
        jobs: int | None = ...,
        race: int = ...,
        no_join: bool = ...,
        reviewer: str | None = ...,
        no_reviewer: bool = ...,
        budget: float | None = ...,
        label: str | Sequence[str] = ...,
        timeout: float | None = ...,
        writable: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        readable: str | PathLike[str] | Sequence[str | PathLike[str]] = ...,
        port: int | Sequence[int] = ...,
        no_box: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Worked:
        """Let agents work off the tasks, beside all other devices, until one tested branch stands. That is `waggle/next`; `waggle land` moves yours to it. An agent that has no task left joins another one at its task, and the first result that passes counts; not so with --no-join."""
    def next(
        self,
        onto: str | None = ...,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> BranchShape:
        """Show the branch `waggle/next`: what would land, what does not fit, what waits."""
    def land(
        self,
        what: CandidateLike | None = ...,
        *,
        as_: str | None = ...,
        no_verify: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Landed:
        """Move your branch to exactly what was tested, or not at all. The commits pass your commit hooks, and are signed and signed off if git is set up for that. With `--as NAME`, a branch gets one candidate, or all, and the text for a pull request."""
    def combine(
        self,
        first: CandidateLike,
        second: CandidateLike,
        *,
        take: str | Sequence[str] = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Combined:
        """Lay two results on one another, and test what comes of it as a result of its own."""
    def approve(
        self,
        result: CandidateLike | Sequence[CandidateLike],
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Approvals:
        """Approve candidates as the operator, all or none, and release the tasks held behind them. This runs no agent and no test. It also undoes a rejection."""
    def reject(
        self,
        results: CandidateLike | Sequence[CandidateLike],
        *,
        reason: str,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Rejected:
        """Reject candidates as the operator: the next best one takes over, or the task is retried."""
    def pause(
        self,
        *,
        reason: str = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Paused:
        """Let `waggle work` stop on all devices, as the operator; what runs is kept to go on from."""
    def resume(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Paused:
        """Let `waggle work` go on on all devices, as the operator."""
    def transcript(
        self,
        task: TaskLike | None = ...,
        agent: str | None = ...,
        *,
        find: str = ...,
        from_: int | None = ...,
        limit: int = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Transcript:
        """Read what an agent said and did at a task, with what it took. Its model's words, its tool calls and the beginning of what they gave; of a plain command, its lines. Transcripts stay on the device where the agent worked."""
    def stop(
        self,
        task: TaskLike | None = ...,
        *,
        agent: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> StoppedRace:
        """Stop a race that runs in another terminal or program, as Ctrl-C does there."""
    def remark(
        self,
        result: CandidateLike,
        text: str | Sequence[str],
        *,
        at: str | Sequence[str] = ...,
        agent: str | None = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SentBack:
        """Send a result back to its agent with remarks; what it makes of them stands beside the old. The agent goes on from the result's files and, where its client can, with its conversation."""
    def share(
        self,
        paths: str | Sequence[str] = ...,
        *,
        claude: bool = ...,
        stop: bool = ...,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> SharedItems:
        """Share ordinary files: whoever writes one changes only what they changed, on all devices."""
    def stats(
        self,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Stats:
        """Show how often things went wrong here by the log, beside what keeps each from doing harm."""
    def answer(
        self,
        task: TaskLike,
        text: str,
        *,
        by: str | Agent | None = ...,
        key: str | None = ...,
    ) -> Answered:
        """Answer an agent's question, so that it resumes its task. A worker resumes a task of the queue. An agent that asked in a race is resumed immediately."""
