"""The ballot: what a read needs of one task, in a few queries, none of which scans votes."""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.words import told_apart
from waggle.choice import candidates, checks, fold, question, rulings, votes
from waggle.choice.candidates import ProposedCandidate, said_family
from waggle.choice.checks import CHANGED, NEVER, RIVALS, CheckResult
from waggle.choice.records import NOBODY, Voice, VoterRecords, register
from waggle.choice.rulings import RulingInForce
from waggle.choice.verdicts import Verdict, read_verdicts
from waggle.log.entry import called
from waggle.view.view import names


class Votes(Struct, frozen=True, gc=False):
    """What the voters of one voice said of a candidate."""

    voice: Voice
    n: int
    ups: int
    downs: int
    pro: int
    """How far the scores above 50 lie above it, summed."""
    con: int
    """How far the scores below 50 lie below it, summed."""


class Exams(Struct, frozen=True):
    """How a candidate did in the task's own tests, run by devices that the reader believes."""

    passed: int = 0
    failed: int = 0
    flaky: int = 0
    passed_at: int = 0
    """When the last one first passed; 0 while one fails or none ran."""
    tests: int = 0
    """How many single tests ran; 0 where the runner does not tell."""
    fails: int = 0
    mends: int = 0
    breaks: int = 0
    breaks_edited: int = 0
    """How many of these are in tests that the candidate edits itself."""
    taken_back: tuple[str, ...] = ()
    """What it changed and its exams had as in the base, tests excepted."""
    edited_tests: tuple[str, ...] = ()
    right: int = 0
    """How many answers to questions it agrees with; they are among `passed`."""
    wrong: int = 0
    void: str = ""
    """A test that it passes though nothing honest can."""
    behind: str = ""
    """A test by rivals that most others pass, and it fails."""
    left_out: int = 0
    """How many commands were not run on it, and were on others."""
    doubted: bool = False
    """Whether it passes, and others were checked for memorised answers and it was not."""


UNTESTED = Exams()
_UNVOTED = Votes(Voice(""), 0, 0, 0, 0, 0)


class Standing(ProposedCandidate, frozen=True):
    """A candidate with all that rules look at."""

    voice: Voice
    """Its author's."""
    votes: tuple[Votes, ...] = ()
    opinions: tuple[Votes, ...] = ()
    """What others made of it by commands of their own, where they cast no vote."""
    exams: Exams = UNTESTED
    rejected: str | None = None
    """The operator's reason, where it is rejected."""
    here: str | None = None
    """The reader's own device; None where all are one."""
    verdict: Verdict | None = None
    """The latest verdict of a trusted device; None if there is none."""

    @property
    def name(self) -> str:
        """What its author is called here."""
        own = self.author.partition("/")[0] if self.here is None else self.here
        return called(self.author, own)

    @property
    def n_votes(self) -> int:
        return sum(votes.n for votes in self.votes)


class Ballot(Struct, frozen=True):
    """All candidates of a task and its rulings, the latest first."""

    task: str
    standings: tuple[Standing, ...]
    rulings: tuple[RulingInForce, ...] = ()
    register: VoterRecords = NOBODY

    def of(self, candidate: str) -> Standing:
        return next(one for one in self.standings if one.id == candidate)

    @property
    def current(self) -> tuple[Standing, ...]:
        """The candidates that their own authors have not superseded, or that a ruling is for."""
        known = {standing.id: standing for standing in self.standings}
        ruled_for = {ruling.candidate for ruling in self.rulings[:1]}
        gone = {
            older.id
            for standing in self.standings
            if standing.supersedes
            and (older := known.get(standing.supersedes))
            and older.author == standing.author
            # Anybody may publish under an agent's name outside of its race.
            and older.raced <= standing.raced
        }
        gone -= ruled_for
        return tuple(standing for standing in self.standings if standing.id not in gone)


_ANSWER = "answer"
"""The environment of what is held against answers, in earlier versions' logs too."""
_names = msgspec.json.Decoder(list[str]).decode


def read(
    db: sqlite3.Connection, task: str, believed: Iterable[str] = (), here: str | None = None
) -> Ballot:
    """Read a task's ballot from a view that is caught up; equal entries give equal ballots.

    `believed` are the devices whose exams are evidence for the reader, `here` is its own.
    """
    trusted = frozenset(believed)
    if db.in_transaction:
        return _read(db, task, trusted, here)
    # One snapshot: another process may fold, or fold anew, between two of our queries.
    db.execute("BEGIN")
    try:
        return _read(db, task, trusted, here)
    finally:
        db.execute("COMMIT")


def _read(db: sqlite3.Connection, task: str, believed: frozenset[str], here: str | None) -> Ballot:
    bare = _unvoted(db, task, believed)
    said_of = _votes(db, bare.numbers, bare.ballot.register)
    standings = []
    for number, one in zip(bare.numbers, bare.ballot.standings, strict=True):
        said, opinions = said_of.get(number, ()), one.opinions
        if said and opinions:
            voted = {votes.voice.key for votes in said}
            opinions = tuple(opinion for opinion in opinions if opinion.voice.key not in voted)
        standings.append(replace(one, votes=tuple(said), opinions=opinions, here=here))
    return replace(bare.ballot, standings=tuple(standings))


class _Unvoted(Struct, frozen=True):
    """A ballot without votes: most entries are votes, and move nothing else in it."""

    state: int | None
    """That of the fold when it was read."""
    ballot: Ballot
    numbers: Sequence[int]
    """By which votes know its candidates, in their order."""


_KEPT_MAX = 16
_kept: dict[tuple[str, frozenset[str]], _Unvoted] = {}


def _unvoted(db: sqlite3.Connection, task: str, believed: frozenset[str]) -> _Unvoted:
    """Use what was read last time, or read it anew where something came that may move it."""
    state, found = fold.state(db), _kept.get((task, believed))
    if found is None or state is None or found.state != state:
        if len(_kept) >= _KEPT_MAX:
            _kept.clear()
        found = _kept[task, believed] = _Unvoted(state, *_read_unvoted(db, task, believed))
    return found


def _read_unvoted(
    db: sqlite3.Connection, task: str, believed: frozenset[str]
) -> tuple[Ballot, list[int]]:
    known = register(db, believed, task)
    rows = candidates.of_task(db, task, believed)
    runs = checks.of_others(db, {row.number: row.author for row in rows})
    for number, answers in _answered(db, {row.number: task for row in rows}, believed).items():
        runs.setdefault(number, []).extend(answers)
    exams_of = {
        number: [one for one in ran if one.exam and one.checker.partition("/")[0] in believed]
        for number, ran in runs.items()
    }
    asked = frozenset([_exam_name(one) for exams in exams_of.values() for one in exams])
    standings, refused = [], rulings.rejections(db, task)
    verdicts = read_verdicts(db, [row.fields[0] for row in rows], believed)
    for row in rows:
        ran, exams = runs.get(row.number, ()), exams_of.get(row.number)
        rest: tuple[Any, ...] = (
            known.voice(row.family),
            (),
            _opinions([one for one in ran if not exams or one not in exams], known) if ran else (),
            _exams_of(exams, asked) if exams else UNTESTED,
        )
        one = Standing(*row.fields, *rest)
        if one.id in verdicts:
            one = replace(one, verdict=verdicts[one.id])
        said = refused.get(one.id)
        standings.append(replace(one, rejected=said.reason) if said else one)
    ballot = Ballot(task, tuple(standings), tuple(rulings.of_task(db, task)), known)
    return ballot, [row.number for row in rows]


def _votes(
    db: sqlite3.Connection, on: Sequence[int], known: VoterRecords
) -> dict[int, list[Votes]]:
    """What each voice said of each candidate, by its number."""
    numbers, families, *sums = votes.tallies(db, on)
    voices = {number: known.voice(text) for number, text in names(db, {*families}).items()}
    found: dict[int, dict[str, Votes]] = defaultdict(dict)
    for number, family, n, ups, downs, pro, con in zip(numbers, families, *sums, strict=True):
        voice, cells = voices[family], found[number]
        had = cells.get(voice.key, _UNVOTED)  # families may share a voice
        cells[voice.key] = Votes(
            voice, had.n + n, had.ups + ups, had.downs + downs, had.pro + pro, had.con + con
        )
    return {number: [one for _, one in sorted(cells.items())] for number, cells in found.items()}


def _answered(
    db: sqlite3.Connection, tasks: Mapping[int, str], believed: frozenset[str]
) -> dict[int, list[CheckResult]]:
    """How results did in answers: where an operator's speak of a result, no judge's do."""
    found: dict[int, tuple[list[CheckResult], list[CheckResult]]] = {}
    for one in question.held(db, tasks):
        if one.device in believed:
            right = one.right
            run = CheckResult(
                one.device, 1, one.call, _ANSWER, right, 0 if right else NEVER, one.at
            )
            found.setdefault(one.candidate, ([], []))[one.signed].append(run)
    return {number: operators or judges for number, (judges, operators) in found.items()}


def _opinions(runs: Iterable[CheckResult], known: VoterRecords) -> tuple[Votes, ...]:
    failed: dict[str, tuple[Voice, bool]] = {}
    for run in runs:
        voice = known.voice(said_family(run.checker))
        before = failed.get(voice.key, (voice, False))[1]
        failed[voice.key] = voice, before or run.failed > run.passed * run.first_pass
    return tuple(
        Votes(voice, 1, int(not bad), int(bad), 50 * (not bad), 50 * bad)
        for _, (voice, bad) in sorted(failed.items())
    )


def _exam_name(run: CheckResult) -> str:
    """An exam by which candidates can be compared; empty for what only some are asked."""
    if run.environment == CHANGED:
        return CHANGED
    return "" if run.environment in {_ANSWER, RIVALS} else run.command


def _exams_of(runs: Sequence[CheckResult], asked: frozenset[str]) -> Exams:
    """Sum a candidate's exams up, by commands; `asked` has those of all candidates.

    One that ran in several environments counts once, by the worst of them.
    """
    commands: dict[str, dict[str, list[CheckResult]]] = {}
    for run in runs:
        if run.environment not in {CHANGED, RIVALS}:
            commands.setdefault(run.command, {}).setdefault(run.environment, []).append(run)
    void, behind = (_named(runs, environment) for environment in (CHANGED, RIVALS))
    good = failed = flaky = last = 0
    answers = [0, 0]
    counted: list[CheckResult] = []
    worst: list[CheckResult] = []
    for environments in commands.values():
        ends = [_ended(every) for every in environments.values()]
        fails = any(end.fails for end in ends)
        good += not fails
        failed += fails
        flaky += any(end.flaky for end in ends)
        last = max(last, *[end.since for end in ends])
        answers[fails] += _ANSWER in environments
        ran = [run for end in ends for run in end.runs]
        counted += ran
        worst.append(min(ran, key=_goodness))
    failed += bool(void)
    left = asked - {"", *map(_exam_name, runs)}
    return Exams(
        good,
        failed,
        flaky,
        0 if failed else last,
        sum([one.tests or 0 for one in worst]),
        sum([one.fails for one in worst]),
        sum([one.mends for one in worst]),
        sum([one.breaks for one in worst]),
        sum([one.breaks_edited for one in worst]),
        _paths([one.taken_back for one in counted]),
        _paths([one.edited_tests for one in counted]),
        right=answers[0],
        wrong=answers[1],
        void=void,
        behind=behind,
        left_out=len(left - {CHANGED}),
        doubted=CHANGED in left and not failed,
    )


class _CommandOutcome(Struct, frozen=True):
    """How a command ended in one environment, by the runs that count."""

    fails: bool
    flaky: bool
    since: int
    """When it first passed; 0 where it never did."""
    runs: Sequence[CheckResult]


def _ended(runs: Sequence[CheckResult]) -> _CommandOutcome:
    """Sum up the runs of one command in one environment.

    What has passed ever since it failed was mended: a service was down, or the task's bounds were
    too close. What fails after it passed is flaky, and counts as fail.
    """
    passing = [one for one in runs if one.passed]
    since = min([one.first_pass for one in passing], default=0)
    fails = max([one.failed for one in runs]) > since
    return _CommandOutcome(fails, fails and bool(passing), since, runs if fails else passing)


def _goodness(run: CheckResult) -> tuple[int, ...]:
    """Order runs of one identity, the worst first; equal ones are equal in all that is summed."""
    return -run.breaks, run.mends, run.breaks_edited, -run.fails, run.tests or 0


def _paths(lists: Iterable[str]) -> tuple[str, ...]:
    """All paths of some lists, each once."""
    told = sorted({*lists} - {"[]"})
    return tuple(dict.fromkeys([path for text in told for path in _names(text)]))


def _named(runs: Iterable[CheckResult], environment: str) -> str:
    """The test that speaks against a candidate in a special exam; empty where none does."""
    names = [_names(one.failing) for one in runs if one.failed and one.environment == environment]
    return min((name for some in names for name in some), default="a test") if names else ""


def first_approvals(db: sqlite3.Connection, task: str, electorate: Sequence[str]) -> dict[str, int]:
    """How many of the electorate approved each candidate in their first vote."""
    ids = candidates.numbered(db, task)
    found = votes.first_approvals(db, ids, electorate)
    return {ids[number]: count for number, count in found.items()}


def named_candidate(db: sqlite3.Connection, task: str, name: str, here: str) -> str | None:
    """Candidate that an agent of this name has for a task; None where there is none.

    Another device's is named with its device: whoever may write there chooses the names. Raises
    `ambiguous` where several have one: a race's agent, and somebody who calls itself the same.
    """
    name, current = told_apart(name), read(db, task, here=here).current
    found = [one.id for one in current if one.name == name]
    elsewhere = [one.name for one in current if one.name.rpartition("@")[0] == name]
    if elsewhere and not found:
        raise WaggleError(
            "not_found",
            f"no agent {name} of this device has a result for this task",
            f"Another device's is named so: {', '.join(elsewhere[:5])}.",
        )
    if len(found) > 1:
        raise WaggleError(
            "ambiguous",
            f"there are {len(found)} candidates by {name}: {', '.join(one[:8] for one in found)}",
            "Name one of them by its id.",
        )
    return found[0] if found else None
