"""Generators for small, adversarial worlds: several logs with every kind of entry.

There is one generator per kind. Ids, agents, tasks and commands are few, so that entries interact:
repeated votes, self-votes, self-checks, votes on candidates that never arrive, and attempts to
supersede another author's candidate.

This module has the core's kinds. It adds those of the other packages only if they are present, so
that the core's tests run without them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import strategies as st
from msgspec import Struct
from tests.support.properties import fact_entries, task_entries
from tests.support.properties.sample_ids import TREES, UNKNOWN_ID

from waggle.base.utils.ids import REPLICA_CHARS, derive_replica_id
from waggle.core.log.format.chain import make_initial_head, parse_lines_until_invalid
from waggle.core.log.format.entry import Agent, Body, Entry, build_decoders, decode_envelope
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.log.format.sshsig import format_public_key, sign_message
from waggle.core.log.view.trust import (
    DECISION_KINDS,
    Admit,
    AdoptOperator,
    Distrust,
    Trust,
    TrustDecision,
)
from waggle.core.state.answers import AnswersUsed
from waggle.core.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.core.state.device_names import DeviceName
from waggle.core.state.effects import (
    EffectApproval,
    EffectEnd,
    EffectReport,
    EffectRequest,
    EffectResolution,
    EffectStart,
)
from waggle.core.state.facts import FactAssert, FactRetract
from waggle.core.state.file_modes import FileMode
from waggle.core.state.file_saves import FileOffer, FileSave
from waggle.core.state.members import Join, Leave
from waggle.core.state.pauses import WorkPause
from waggle.core.state.retirement import DeviceFinish, DeviceRetire
from waggle.core.state.sagas import SagaReport
from waggle.core.state.task_entries import TaskAdd, TaskBound, TaskEdit, TaskRemove
from waggle.core.votes.candidates import AttachedCommits, Candidate
from waggle.core.votes.checks import MUTATED_TESTS, PEER_TESTS, Check
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.comparisons import Comparison, FailedTest
from waggle.core.votes.question_records import BallotRequest, JudgeAnnouncement
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.votes.tiebreak import Answer, Value
from waggle.core.votes.verdicts import Verdict, VerdictRecord
from waggle.core.votes.votes import Vote
from waggle.interfaces.registry import REGISTRY, is_package_present

START_MS = 1_767_225_600_000
SPACE = "main"
DECODERS = build_decoders({*DECISION_KINDS, *(kind for fold in REGISTRY for kind in fold.kinds)})


def key(number: int) -> Ed25519PrivateKey:
    """Return the n-th key: 0 to 9 for replicas, 10 and 11 for operators, 12 for an outsider."""
    return Ed25519PrivateKey.from_private_bytes(bytes([number + 1]) * 32)


def public(number: int) -> bytes:
    """Return the n-th public key."""
    return key(number).public_key().public_bytes_raw()


OPERATORS = frozenset(format_public_key(public(number)) for number in (10, 11))
AGENTS = (
    Agent(name="ann", model="m1", vendor="v1"),
    Agent(name="ann", model="m2"),
    Agent(name="bob", vendor="v1"),
    Agent(name="cat"),
    Agent(name="dan", session="s1", model="m1"),
)


class Log:
    """One replica's log: raw lines, their ids, and its clock."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.replica = derive_replica_id(public(number))
        self.at = START_MS << 16
        self.lines: list[bytes] = []
        self.ids: list[str] = []

    def append(self, at: int, encoded: bytes) -> str:
        """Append a line and return its id."""
        self.at = max(self.at + 1, at)
        self.lines.append(prepend_timestamp(self.at, encoded))
        links, refusal = parse_lines_until_invalid(
            make_initial_head(SPACE, self.replica), self.lines[:]
        )
        assert refusal is None
        self.ids.append(links[-1].id)
        return self.ids[-1]

    def branch(self, count: int) -> Log:
        """Return a fork of this log that shares its first `count` entries."""
        twin = Log(self.number)
        twin.lines, twin.ids = self.lines[:count], self.ids[:count]
        twin.at = decode_envelope(twin.lines[-1]).at if twin.lines else twin.at
        return twin


class EntryGenerator:
    """Growing logs, with the ids that later entries can refer to."""

    def __init__(self, random: Random, replicas: int = 3, *, decisions: int = 0) -> None:
        """Create empty logs. `decisions` is the weight of trust decisions; others total 30."""
        self.random = random
        self.kinds = (*_WEIGHTED_KINDS, *DECISION_KINDS * decisions)
        self.logs = [Log(number) for number in range(replicas)]
        self.now_ms = START_MS
        self.tasks: list[str] = []
        self.edits: list[str] = []
        self.claims: list[str] = []
        self.facts: list[str] = []
        self.candidates: list[tuple[str, str]] = []
        """Candidate ids with their task ids."""
        self.candidates_by_writer: dict[str, list[str]] = {}
        """Candidates by writer."""
        self.made_ms = START_MS
        """The time of the last ruling or trust decision."""
        self.log, self.by = self.logs[0], AGENTS[0]
        """The writer of the next entry."""
        self.valid_rulings: set[Body] = set()
        """The rulings and answers that are validly signed. A forgery can share their signature."""
        self.valid_decisions: list[TrustDecision] = []
        """The validly signed trust decisions."""

    def task(self) -> str:
        """Return a task id, sometimes an unknown one."""
        return self.random.choice([*self.tasks, *self.tasks, UNKNOWN_ID])

    def candidate(self, task: str | None = None) -> str:
        """Return a candidate id, sometimes an unknown one."""
        known = [entry for entry, of in self.candidates if task in (None, of)]
        return self.random.choice([*known, *known, *known, UNKNOWN_ID])

    def step(self) -> None:
        """Possibly advance the clock, and append a random entry to a random log."""
        self.now_ms += self.random.choice((0, 0, 1, 40))
        self.log, self.by = self.random.choice(self.logs), self.random.choice(AGENTS)
        kind = self.random.choice(self.kinds if self.tasks else (TaskAdd,))
        self.write(self.log, self.by, GENERATORS[kind](self))

    def write(self, log: Log, by: Agent, value: Body, was: str | None = None) -> str:
        """Append a body to a log."""
        encoded = encode_body(value.KIND, by.fields(), msgspec.to_builtins(value), was=was)
        entry = log.append(self.now_ms << 16, encoded)
        if isinstance(value, TaskAdd):
            self.tasks.append(entry)
        if isinstance(value, TaskEdit):
            self.edits.append(entry)
        if isinstance(value, TaskClaim):
            self.claims.append(entry)
        if isinstance(value, FactAssert | FactRetract):
            self.facts.append(entry)
        if isinstance(value, Candidate):
            self.candidates.append((entry, value.task))
            self.candidates_by_writer.setdefault(f"{log.replica}/{by.name}", []).append(entry)
        return entry

    def write_junk(self, log: Log) -> None:
        """Append an entry of an unknown kind or with invalid fields."""
        kind, fields = self.random.choice(
            (
                ("vote.retract", {"candidate": self.candidate()}),
                ("vote.cast", {"candidate": self.candidate(), "score": 101}),
                ("vote.cast", {"candidate": "no id", "score": 100}),
                ("candidate.publish", {"task": self.task(), "result": "XYZ"}),
                ("task.edit", {"task": self.task(), "state": "lost"}),
                ("fact.assert", {"attribute": "two\nlines", "entity": "db", "value": "one"}),
                ("check.record", {"candidate": self.candidate()}),
            )
        )
        log.append(self.now_ms << 16, encode_body(kind, AGENTS[0].fields(), fields))


COMMITS = ("ab" * 20, "cd" * 20)
VERDICTS = (Verdict(kind="verified"), Verdict(kind="needs_review"), Verdict(kind="failed"))


def _candidate(world: EntryGenerator) -> Candidate:
    task = world.task()
    own = world.candidates_by_writer.get(f"{world.log.replica}/{world.by.name}", [])
    commit = world.random.choice((None, *COMMITS))
    return Candidate(
        task=task,
        commit=commit,
        base=commit and world.random.choice((None, "ef" * 20)),
        passed=world.random.random() < 0.5,
        rivals=world.random.random() < 0.5,
        text=world.random.choice((None, "x", "\u00fc\n")),
        result=f"{world.random.randrange(3):032x}",
        size=world.random.randrange(3),
        confidence=world.random.choice((None, 0, 55, 95, 100)),
        supersedes=world.random.choice((None, *own, world.candidate(task))),
        flags=world.random.choice(((), ("edits a test",))),
        raced=world.random.random() < 0.5,
        blind=world.random.random() < 0.5,
        on=world.random.choice((None, (), (world.candidate(),))),
        review=world.random.choice((None, None, "deploy/run.sh needs a person")),
        verdict=world.random.choice((None, None, *VERDICTS)),
        report=world.random.choice(("", "Stored quotes keep the old fee.")),
        conclusion=world.random.choice((None, (0, 1))),
        malformed=world.random.choice(("", "", "", "it has no conclusion")),
    )


def _ballot_request(world: EntryGenerator) -> BallotRequest:
    task = world.task()
    judges = world.random.choice((("ann-judge",), ("ann-judge", "bob-judge")))
    return BallotRequest(task=task, candidates=(world.candidate(task),), judges=judges)


def _judge_announcement(world: EntryGenerator) -> JudgeAnnouncement:
    judge = world.random.choice(("ann-judge", "bob-judge"))
    return JudgeAnnouncement(task=world.task(), judge=judge, text_hash=world.random.choice("ab"))


def _vote(world: EntryGenerator) -> Vote:
    score = world.random.choice((0, 0, 30, 50, 51, 100, 100))
    raced = world.random.random() < 0.5
    return Vote(
        candidate=world.candidate(),
        score=score,
        blind=world.random.random() < 0.5,
        raced=raced,
        is_review=world.random.random() < 0.5,
        risk=world.random.choice(("", "low", "high", "severe")),
    )


def _verdict(world: EntryGenerator) -> VerdictRecord:
    return VerdictRecord(candidate=world.candidate(), verdict=world.random.choice(VERDICTS))


def _comparison(world: EntryGenerator) -> Comparison:
    task, failures = world.task(), ((), (FailedTest(test="test_a", assertion="1 != 2"),))
    first = world.candidate(task)
    return Comparison(
        first=first,
        second=world.candidate(task),
        level=world.random.choice(("same change", "similar", "different files")),
        similarity=world.random.choice((0, 60, 100)),
        first_failed=world.random.choice(failures),
        second_failed=world.random.choice(failures),
        preferred=world.random.choice((None, first)),
    )


def _check(world: EntryGenerator) -> Check:
    return Check(
        candidate=world.candidate(),
        command=world.random.choice(("make test", "lint")),
        environment=world.random.choice(("linux", "mac", MUTATED_TESTS, PEER_TESTS)),
        exit=world.random.choice((0, 0, 1, -9)),
        duration_ms=world.random.randrange(3),
        tail=world.random.choice(("", "ok")),
        exam=world.random.random() < 0.7,
        tests=world.random.choice((None, 1, 2)),
        taken_back=world.random.choice(((), ("setup.py",), ("Makefile", "setup.py"))),
        breaks_edited=world.random.randrange(2),
    )


def _ruling(world: EntryGenerator) -> Ruling:
    task = world.task()
    candidate = world.random.choice((None, world.candidate(task), world.candidate()))
    return _sign_statement(world, Ruling(task=task, candidate=candidate, **_UNSIGNED))


def _rejection(world: EntryGenerator) -> Rejection:
    task = world.task()
    candidate = world.random.choice((world.candidate(task), world.candidate(task), UNKNOWN_ID))
    return _sign_statement(world, Rejection(task=task, candidate=candidate, **_UNSIGNED))


def _pause(world: EntryGenerator) -> WorkPause:
    choice = world.random.choice
    return _sign_statement(
        world, WorkPause(over=choice((True, False)), reason=choice(("", "red")), **_UNSIGNED)
    )


def _retirement(world: EntryGenerator) -> DeviceRetire:
    replica, last = world.random.choice("ab") * REPLICA_CHARS, world.random.randrange(5)
    return _sign_statement(world, DeviceRetire(replica=replica, last=last, **_UNSIGNED))


_UNSIGNED: Mapping[str, Any] = {"made": 0, "operator": "", "signature": ""}


def _sign_statement[StatementT: (Ruling, Rejection, WorkPause, DeviceRetire)](
    world: EntryGenerator, statement: StatementT
) -> StatementT:
    """Sign an operator's statement, usually correctly."""
    number = world.random.choice((10, 10, 11, 12))
    made = world.random.choice((world.now_ms - 50, world.now_ms, world.made_ms, world.now_ms + 5))
    world.made_ms = made
    unsigned = msgspec.structs.replace(
        statement, made=made, operator=format_public_key(public(number))
    )
    trick = world.random.random()
    signer = 12 if trick < 0.1 else number
    space = "elsewhere" if 0.1 < trick < 0.2 else SPACE
    signature = sign_message(key(signer), unsigned.get_bytes_to_sign(space), unsigned.SEAL)
    signed = msgspec.structs.replace(unsigned, signature=signature)
    if 0.2 < trick < 0.3:  # signed for something else
        signed = msgspec.structs.replace(signed, made=made + 1)
    elif trick >= 0.2 and number != 12:
        world.valid_rulings.add(signed)
    return signed


CALLS = ("python fares#split(10, 3)", "python fares#split(9, 2)")


def _value(world: EntryGenerator) -> Value:
    call, value = world.random.choice(CALLS), world.random.choice(("[4, 3, 3]", "[3, 3, 4]"))
    return Value(candidate=world.candidate(), call=call, value=value)


def _answer(world: EntryGenerator) -> Answer:
    number = world.random.choice((None, 10, 10, 11, 12))
    made = world.random.choice((world.now_ms - 50, world.now_ms, world.made_ms))
    world.made_ms = made
    unsigned = Answer(
        task=world.task(),
        call=world.random.choice(CALLS),
        value=world.random.choice(("[4, 3, 3]", "[3, 3, 4]")),
        made=made,
        operator="" if number is None else format_public_key(public(number)),
    )
    if number is None:  # a judge's
        return unsigned
    trick = world.random.random()
    signer = 12 if trick < 0.1 else number
    space = "elsewhere" if 0.1 < trick < 0.2 else SPACE
    signature = sign_message(key(signer), unsigned.get_bytes_to_sign(space), unsigned.SEAL)
    signed = msgspec.structs.replace(unsigned, signature=signature)
    if 0.2 < trick < 0.3:  # signed for something else
        signed = msgspec.structs.replace(signed, value="[]")
    elif trick >= 0.2 and number != 12:
        world.valid_rulings.add(signed)
    return signed


def _trust_decision(
    world: EntryGenerator, make: Callable[[dict[str, Any]], TrustDecision]
) -> TrustDecision:
    """Return a trust decision, usually a valid one. `make` adds the fields of its kind."""
    number = world.random.choice((10, 10, 10, 11, 11, 12))
    made = world.random.choice((world.now_ms - 50, world.now_ms, world.made_ms, world.made_ms))
    world.made_ms = made
    unsigned = make(
        {
            "replica": world.random.choice([log.replica for log in world.logs]),
            "reason": world.random.choice(("", "its key\nwas stolen")),
            "made": made,
            "operator": format_public_key(public(number)),
            "signature": "",
        }
    )
    trick = world.random.random()
    signer = 12 if trick < 0.1 else number
    space = "elsewhere" if 0.1 < trick < 0.2 else SPACE
    signature = sign_message(key(signer), unsigned.get_bytes_to_sign(space), unsigned.SEAL)
    decision = msgspec.structs.replace(unsigned, signature=signature)
    if 0.2 < trick < 0.3:  # signed for something else
        decision = msgspec.structs.replace(decision, made=decision.made + 1)
    elif trick >= 0.2 and number != 12:
        world.valid_decisions.append(decision)
    return decision


def _trust(world: EntryGenerator) -> TrustDecision:
    return _trust_decision(world, lambda fields: Trust(**fields))


def _distrust(world: EntryGenerator) -> TrustDecision:
    last = world.random.choice((0, world.random.randrange(30), 2**53))
    return _trust_decision(world, lambda fields: Distrust(last=last, **fields))


def _accept_operator(world: EntryGenerator) -> TrustDecision:
    """Accept an existing operator's key or an invalid one. test_admission.py covers the rest."""
    keys = (format_public_key(public(10)), format_public_key(public(11)), "nobody")
    return _trust_decision(
        world, lambda fields: AdoptOperator(signer=world.random.choice(keys), **fields)
    )


def _admit(world: EntryGenerator) -> TrustDecision:
    def make(fields: dict[str, Any]) -> TrustDecision:
        logs = [log for log in world.logs if log.replica == fields["replica"]]
        ids = [entry for log in logs for entry in (*log.ids, *log.ids[-3:] * 3)]
        return Admit(entry=world.random.choice([*ids, UNKNOWN_ID]), **fields)

    return _trust_decision(world, make)


def _attached_commits(world: EntryGenerator) -> AttachedCommits:
    return AttachedCommits(commits=tuple(world.random.sample(COMMITS, k=1)))


def _chosen(world: EntryGenerator) -> ResultChosen:
    return ResultChosen(candidate=world.candidate())


def _answers_used(world: EntryGenerator) -> AnswersUsed:
    text_hash = world.random.choice((None, "0" * 32))
    return AnswersUsed(task=world.task(), candidates=(world.candidate(),), text_hash=text_hash)


def _join(world: EntryGenerator) -> Join:
    return Join(roles=world.random.choice(((), ("build", "deploy"))), lease=60)


def _leave(world: EntryGenerator) -> Leave:
    return Leave(reason=world.random.choice(("", "done\n")))


def _request(world: EntryGenerator) -> EffectRequest:
    values = ("version=1.4",) * world.random.randrange(2)
    answers = (UNKNOWN_ID,) * len(values)
    return EffectRequest(
        offer="deploy", values=values, effect="deploy-1.4", within_s=60, candidates=answers
    )


def _approval(world: EntryGenerator) -> EffectApproval:
    ids = [entry for log in world.logs for entry in log.ids]
    return EffectApproval(
        request=world.random.choice([*ids, UNKNOWN_ID]),
        refused=world.random.random() < 0.3,
        made=world.random.randrange(9),
        operator="nobody",
        signature="none",
    )


def _started(world: EntryGenerator) -> EffectStart:
    return EffectStart(effect="deploy-1.4", run=world.random.choice(("0" * 16, "1" * 16)))


def _saga_report(world: EntryGenerator) -> SagaReport:
    return SagaReport(saga="trip-7", state=world.random.choice(("running", "stopped", "ended")))


def _resolved(world: EntryGenerator) -> EffectResolution:
    return EffectResolution(effect="deploy-1.4", run=world.random.choice(("0" * 16, "1" * 16)))


def _ended(world: EntryGenerator) -> EffectEnd:
    state: Any = world.random.choice(("done", "open", "in doubt"))
    run = world.random.choice(("0" * 16, "1" * 16))
    return EffectEnd(effect="deploy-1.4", run=run, state=state, ended_ms=world.random.randrange(9))


def _effect_report(world: EntryGenerator) -> EffectReport:
    ids = [entry for log in world.logs for entry in log.ids]
    state: Any = world.random.choice(("waiting", "running", "done"))
    return EffectReport(task=world.random.choice([*ids, UNKNOWN_ID]), offer="deploy", state=state)


def _file_save(world: EntryGenerator) -> FileSave:
    choice = world.random.choice
    return FileSave(
        path=choice(("MEMORY.md", "notes/a.txt")),
        base=choice((None, *TREES)),
        text=choice((None, *TREES)),
        rules=choice((2, 3)),
        guessed=choice(((), (1, 4))),
        candidate=choice((None, None, UNKNOWN_ID)),
        step=choice((0, 1)),
    )


def _file_mode(world: EntryGenerator) -> FileMode:
    choice = world.random.choice
    return FileMode(
        path=choice(("MEMORY.md", "notes")),
        stamp=choice((True, False)),
        is_default=choice((True, False)),
    )


def _file_offer(world: EntryGenerator) -> FileOffer:
    save = _file_save(world)
    candidate = world.random.choice((world.candidate(world.task()), UNKNOWN_ID))
    return FileOffer(candidate=candidate, path=save.path, base=save.base, text=save.text)


GENERATORS: dict[type[Body], Callable[[EntryGenerator], Body]] = {
    TaskAdd: task_entries.add,
    TaskBound: task_entries.bound,
    TaskEdit: task_entries.edit,
    TaskRemove: task_entries.remove,
    TaskClaim: task_entries.claim,
    TaskRenew: task_entries.renew,
    TaskRelease: task_entries.release,
    Candidate: _candidate,
    AttachedCommits: _attached_commits,
    Vote: _vote,
    BallotRequest: _ballot_request,
    JudgeAnnouncement: _judge_announcement,
    Check: _check,
    VerdictRecord: _verdict,
    Comparison: _comparison,
    Ruling: _ruling,
    Rejection: _rejection,
    WorkPause: _pause,
    DeviceFinish: lambda _world: DeviceFinish(),
    DeviceName: lambda world: DeviceName(name=world.random.choice(("", "laptop", "a b"))),
    DeviceRetire: _retirement,
    Value: _value,
    Answer: _answer,
    ResultChosen: _chosen,
    AnswersUsed: _answers_used,
    Join: _join,
    Leave: _leave,
    FactAssert: fact_entries.generate_assertion,
    FactRetract: fact_entries.generate_retraction,
    Trust: _trust,
    Distrust: _distrust,
    Admit: _admit,
    AdoptOperator: _accept_operator,
    EffectRequest: _request,
    EffectApproval: _approval,
    EffectStart: _started,
    EffectEnd: _ended,
    EffectResolution: _resolved,
    SagaReport: _saga_report,
    EffectReport: _effect_report,
    FileSave: _file_save,
    FileMode: _file_mode,
    FileOffer: _file_offer,
}
if is_package_present("agents"):
    from tests.support.properties import agent_entries

    GENERATORS.update(agent_entries.GENERATORS)
if is_package_present("workqueue"):
    from tests.support.properties import queue_entries

    GENERATORS.update(queue_entries.GENERATORS)

_WEIGHTED_KINDS: tuple[type[Body], ...] = (
    *(kind for kind in GENERATORS if kind not in DECISION_KINDS),
    *(Candidate,) * 5,
    *(Vote,) * 8,
    *(Check,) * 4,
    *(Value,) * 3,
    *(Answer,) * 2,
    *(Ruling,) * 2,
    *(TaskEdit,) * 2,
    *(FactAssert,) * 3,
)


class GeneratedWorld(Struct, frozen=True):
    """A finished world: its logs, and which rulings and trust decisions are valid."""

    logs: tuple[Log, ...]
    valid_rulings: frozenset[Body]
    valid_decisions: tuple[TrustDecision, ...]

    @property
    def entries(self) -> list[Entry]:
        """All valid entries of known kinds, one log after another."""
        return [entry for log in self.logs for entry in decode_entries(log.replica, log.lines)]


def decode_entries(replica: str, lines: Sequence[bytes]) -> list[Entry]:
    """Return the valid entries of known kinds in a log."""
    links, refusal = parse_lines_until_invalid(make_initial_head(SPACE, replica), lines)
    assert refusal is None
    entries = []
    for link in links:
        decode = DECODERS.get(link.envelope.kind)
        if decode is None:
            continue
        try:
            value = decode(link.line)
        except msgspec.ValidationError:
            continue
        entries.append(
            Entry(
                id=link.id,
                replica=replica,
                seq=link.seq,
                at=link.envelope.at,
                by=link.envelope.by,
                body=value,
            )
        )
    return entries


def generate_world(
    random: Random, steps: int, kinds: tuple[type[Body], ...] = ()
) -> GeneratedWorld:
    """Generate a world in `steps` steps, using only `kinds` if any are given."""
    world = EntryGenerator(random)
    world.kinds = kinds or world.kinds
    for _ in range(steps):
        world.step()
        if random.random() < 0.1:
            world.write_junk(random.choice(world.logs))
    return GeneratedWorld(
        tuple(world.logs), frozenset(world.valid_rulings), tuple(world.valid_decisions)
    )


@st.composite
def worlds(draw: st.DrawFn, *kinds: type[Body], max_steps: int = 60) -> GeneratedWorld:
    """Generate worlds of all or some kinds. Hypothesis prints the seed of a failing one."""
    seed = draw(st.integers(0, 2**32 - 1), label="world seed")
    return generate_world(Random(seed), draw(st.integers(1, max_steps), label="steps"), kinds)


def shuffle_into_batches(random: Random, entries: Sequence[Entry]) -> list[list[Entry]]:
    """Return the entries in random order and batches, with some duplicated."""
    again = [entry for entry in entries if random.random() < 0.3]
    order = [*entries, *again]
    random.shuffle(order)
    batches = []
    while order:
        size = random.choice((1, 2, 7, 50))
        batches.append(order[:size])
        del order[:size]
    return batches
