"""The choice, recounted from raw entries in plain Python: slow, obvious, and made for comparing.

Written from the definitions (DESIGN, "Choice"), not from the code that it is held against.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from hashlib import blake2b

from waggle.choice.candidates import Candidate, family_of
from waggle.choice.checks import CHANGED, RIVALS, Check
from waggle.choice.question import Answer, Value
from waggle.choice.rulings import Rejection, Ruling
from waggle.choice.verdicts import VerdictRecord
from waggle.choice.votes import Vote
from waggle.log.entry import Entry
from waggle.view.trust import Admit, Decree, Distrust, Trust

Key = int | tuple[int, ...]


class Recount:
    """Everything there is to know about the choices of a set of entries."""

    def __init__(self, entries: Iterable[Entry], valid_rulings: frozenset[tuple[str, int]]) -> None:
        """`valid_rulings` are the rulings that count, by signature and time."""
        unique = {entry.id: entry for entry in entries}.values()
        self.candidates = {e.id: e for e in unique if isinstance(e.body, Candidate)}
        self.voices: dict[str, str] = {}
        """Whose voice a candidate's author has, as the reader knows them."""
        self.votes = [e for e in unique if isinstance(e.body, Vote)]
        self.checks = [e for e in unique if isinstance(e.body, Check)]
        self.verdict_records = [e for e in unique if isinstance(e.body, VerdictRecord)]
        self.rulings = [
            e
            for e in unique
            if isinstance(e.body, Ruling) and (e.body.signature, e.body.made) in valid_rulings
        ]
        self.verdicts = self.rulings + [
            e
            for e in unique
            if isinstance(e.body, Rejection) and (e.body.signature, e.body.made) in valid_rulings
        ]
        """What operators said of single results, too."""
        self.answers = [
            e
            for e in unique
            if isinstance(e.body, Answer)
            and (not e.body.operator or (e.body.signature, e.body.made) in valid_rulings)
        ]
        self.values = [e for e in unique if isinstance(e.body, Value)]

    # --- rulings and exams -----------------------------------------------------------------

    def rejected(self, task: str) -> set[str]:
        """Give the results of a task of which the latest word is a rejection."""
        last: dict[str, bool] = {}
        for entry in sorted(self.verdicts, key=lambda e: (_word(e).made, _rejects(e))):
            if _word(entry).task == task and _word(entry).candidate is not None:
                last[_word(entry).candidate or ""] = _rejects(entry)
        return {candidate for candidate, rejects in last.items() if rejects}

    def latest_rulings(self, task: str) -> list[Entry]:
        """Give each operator's latest ruling on a task, the latest of all first.

        Without those for what was rejected since.
        """
        by_operator: dict[str, Entry] = {}
        for entry in sorted(self.rulings, key=lambda e: (_ruling(e).made, e.id)):
            if _ruling(entry).task == task:
                by_operator[_ruling(entry).operator] = entry
        order = sorted(by_operator.values(), key=lambda e: (_ruling(e).made, _ruling(e).operator))
        refused = self.rejected(task)
        return [e for e in order[::-1] if _ruling(e).candidate not in refused]

    def ruled(self, candidate: str) -> int:
        """1 where the latest ruling names this result, -1 where it came after it, else 0."""
        entry = self.candidates[candidate]
        rulings = self.latest_rulings(_candidate(entry).task)
        if candidate in self.rejected(_candidate(entry).task):
            return -1
        if not rulings:
            return 0
        ruling = _ruling(rulings[0])
        named = self.candidates.get(ruling.candidate or "")
        if named is not None and _candidate(named).task == ruling.task:
            same = _candidate(named).result == _candidate(entry).result
            if same:
                return 1
        return -1 if entry.at >> 16 <= ruling.made else 0

    def exams(self, candidate: str) -> list[Entry]:
        """Give the exams that count for a candidate: not its author's own."""
        author = self.candidates[candidate].writer
        return [
            e
            for e in self.checks
            if _check(e).exam and _check(e).candidate == candidate and e.writer != author
        ]

    def answered(self, candidate: str) -> dict[str, list[tuple[bool, int]]]:
        """Give how a candidate did in answers: by call, of each device whether right and when."""
        task = _candidate(self.candidates[candidate]).task
        latest = {
            (_value(e).call, e.replica): e
            for e in sorted(self.values, key=lambda e: e.at)
            if _value(e).candidate == candidate
        }
        found: dict[bool, dict[str, list[tuple[bool, int]]]] = {True: {}, False: {}}
        for (call, device), entry in latest.items():
            mine = [e for e in self.answers if (_answer(e).task, _answer(e).call) == (task, call)]
            signed = [e for e in mine if _answer(e).operator]
            heard = signed or [e for e in mine if e.replica == device]
            if heard:
                right = _answer(max(heard, key=lambda e: (_answer(e).made, e.id))).value
                row = (_value(entry).value == right, entry.at)
                found[bool(signed)].setdefault(call, []).append(row)
        return found[True] or found[False]

    # --- votes -----------------------------------------------------------------

    def ballots(self) -> dict[tuple[str, str], list[Entry]]:
        """Give each voter's votes on each candidate, in the order they were cast."""
        cast: dict[tuple[str, str], list[Entry]] = defaultdict(list)
        for entry in sorted(self.votes, key=lambda e: e.at):
            cast[_vote(entry).candidate, entry.writer].append(entry)
        return cast

    def counts(self, candidate: str, voter: str) -> bool:
        """Tell whether a voter's vote counts: not where it votes on its own."""
        return candidate in self.candidates and self.candidates[candidate].writer != voter

    def tally_rows(self) -> list[tuple[object, ...]]:
        """Per candidate and family: voters, ups, downs, how far above and below 50."""
        sums: dict[tuple[str, str], list[int]] = defaultdict(lambda: [0] * 5)
        for (candidate, voter), votes in self.ballots().items():
            if self.counts(candidate, voter):
                final = _last_vote(votes)
                last, row = _vote(final), sums[candidate, _family(final)]
                row[0] += 1
                row[1] += last.score > 50
                row[2] += last.score < 50
                row[3] += max(last.score - 50, 0)
                row[4] += max(50 - last.score, 0)
        return sorted((candidate, family, *row) for (candidate, family), row in sums.items())

    def vote_rows(self) -> list[tuple[object, ...]]:
        """Per candidate and voter: the last vote, the first, the record's, and if it counts."""
        rows: list[tuple[object, ...]] = []
        for (candidate, voter), votes in sorted(self.ballots().items()):
            first, last = votes[0], _last_vote(votes)
            record = next(one for one in votes if _vote(one).raced == _vote(last).raced)
            rows.append(
                (candidate, voter, _family(last), _vote(last).score, last.at, _vote(first).score,
                 first.at, _vote(record).score, record.at, _family(record),
                 _vote(last).reason or "", int(_vote(last).blind), int(_vote(last).raced),
                 int(self.counts(candidate, voter)))
            )  # fmt: skip
        return rows

    def candidate_rows(self) -> list[tuple[object, ...]]:
        """Everything of each candidate, as the view's digest gives it."""
        rows: list[tuple[object, ...]] = []
        for entry in sorted(self.candidates.values(), key=lambda e: e.id):
            c = _candidate(entry)
            content = json.dumps([*c.files] if c.files else c.text, ensure_ascii=False)
            flags = json.dumps(c.flags, separators=(",", ":"))
            rows.append(
                (entry.id, c.task, entry.writer, _family(entry), entry.at, c.commit, c.base,
                 c.result, c.size, c.tokens, c.confidence, c.supersedes, flags, c.summary, content,
                 int(c.raced), int(c.blind), worked(c), c.person, c.review,
                 json.dumps(c.held_for, separators=(",", ":")), c.repeats, c.message,
                 self.ruled(entry.id))
            )  # fmt: skip
        return rows

    # --- choosing --------------------------------------------------------------------------

    def running(self, task: str) -> list[Entry]:
        """Give a task's candidates less those that their own authors superseded."""
        mine = [e for e in self.candidates.values() if _candidate(e).task == task]
        by_id = {e.id: e for e in mine}
        rulings = self.latest_rulings(task)
        named = _ruling(rulings[0]).candidate if rulings else None
        gone = {
            older.id
            for e in mine
            if (older := by_id.get(_candidate(e).supersedes or ""))
            and older.writer == e.writer
            and (_candidate(e).raced or not _candidate(older).raced)
        }
        return [e for e in mine if e.id not in gone or e.id == named]

    def last_scores(self, candidate: str) -> list[int]:
        """Give the last scores of the voters that count."""
        return [
            _vote(_last_vote(votes)).score
            for (of, voter), votes in self.ballots().items()
            if of == candidate and self.counts(of, voter)
        ]

    def ups(self, candidate: str) -> int:
        """Count approvals."""
        return sum(score > 50 for score in self.last_scores(candidate))

    def identities(self, candidate: str) -> list[list[Entry]]:
        """Give the counted checks of each command in each environment."""
        found: dict[tuple[str, str], list[Entry]] = defaultdict(list)
        for entry in self.exams(candidate):
            if _check(entry).environment in {CHANGED, RIVALS}:
                continue
            found[_check(entry).command, _check(entry).environment].append(entry)
        return list(found.values())

    def passed_and_failed(self, candidate: str) -> tuple[int, int]:
        """Count commands that pass, and those that somewhere never did or failed after that."""
        bad = set()
        for one in self.identities(candidate):
            first = min((e.at for e in one if not _check(e).exit), default=0)
            if any(_check(e).exit and e.at > first for e in one):
                bad.add(_check(one[0]).command)
        answers = self.answered(candidate).values()
        failed = len(bad) + sum(not all(right for right, _ in one) for one in answers)
        passed = len(self.commands(candidate)) + len(answers) - failed
        return passed, failed + self.caught(candidate, CHANGED)

    def commands(self, candidate: str) -> set[str]:
        """Give the commands that a candidate sat."""
        return {_check(one[0]).command for one in self.identities(candidate)}

    def caught(self, candidate: str, environment: str) -> bool:
        """Tell whether a special exam speaks against a candidate."""
        return any(
            _check(e).environment == environment and _check(e).exit for e in self.exams(candidate)
        )

    def lot(self, candidate: str) -> tuple[bytes, str]:
        """Give what decides between equals: drawn by task and author, then the id."""
        entry = self.candidates[candidate]
        drawn = f"{_candidate(entry).task} {entry.writer}".encode()
        return blake2b(drawn, digest_size=8).digest(), candidate

    def key(self, rule: str, number: int, entry: Entry) -> Key:
        """Give a rule's key for one candidate: higher is better."""
        running = self.running(_candidate(entry).task)
        same = [e for e in running if _candidate(e).result == _candidate(entry).result]
        scores = self.last_scores(entry.id)
        downs = sum(score < 50 for score in scores)
        passed, failed = self.passed_and_failed(entry.id)
        passes = [
            min(e.at for e in group if _check(e).exit == 0)
            for group in self.identities(entry.id)
            if any(_check(e).exit == 0 for e in group)
        ]
        passes += [
            min(at for right, at in one if right)
            for one in self.answered(entry.id).values()
            if any(right for right, _ in one)
        ]
        rivals = [self.ups(e.id) for e in running if e.id != entry.id]
        voices = {self.voices[e.id] for e in same}
        authors = [len({e.writer for e in same if self.voices[e.id] == one}) for one in voices]
        confidence = _candidate(entry).confidence
        task = _candidate(entry).task
        sat = [self.commands(i) for i, e in self.candidates.items() if _candidate(e).task == task]
        whole = passed and set[str]().union(*sat) <= self.commands(entry.id)
        kind = self.find_verdict_kind(entry)
        answers = self.answered(entry.id).values()
        is_wrong = any(not right for given in answers for right, _ in given)
        has_failed = failed or kind == "failed"
        tier = 0 if has_failed else 4 if whole else 3
        if kind == "needs_review" and not is_wrong:
            tier = 1 if failed else 2
        tested = (-1 if self.caught(entry.id, CHANGED) else tier, 0, 0, passed, -failed)
        keys: dict[str, Callable[[], Key]] = {
            "newest": lambda: entry.at,
            "earliest": lambda: -entry.at,
            "approvals": lambda: self.ups(entry.id),
            "votes": lambda: self.ups(entry.id) - downs,
            "checks": lambda: (*tested, -self.caught(entry.id, RIVALS)),
            "first_pass": lambda: -max(passes) if passed and not has_failed else -(2**63),
            "threshold": lambda: int(self.ups(entry.id) >= number),
            "ahead": lambda: int(self.ups(entry.id) - max(rivals, default=0) >= number),
            "agreement": lambda: sum(131072 - (131072 >> n) for n in authors),
            "size": lambda: -_candidate(entry).size,
            "confidence": lambda: -1 if confidence is None else confidence,
            "unflagged": lambda: (-len(_candidate(entry).flags), kind == "verified"),
        }
        return keys[rule]()

    def find_verdict_kind(self, candidate: Entry) -> str | None:
        """Return the kind of the latest verdict, which may be in the candidate's own entry."""
        given = [(candidate, _candidate(candidate).verdict)] + [
            (entry, entry.body.verdict)
            for entry in self.verdict_records
            if isinstance(entry.body, VerdictRecord) and entry.body.candidate == candidate.id
        ]
        known = [(entry.at, entry.replica, verdict.kind) for entry, verdict in given if verdict]
        return max(known)[2] if known else None

    def order(self, task: str, stages: Iterable[tuple[str, int]]) -> list[str]:
        """Give the ids of a task's candidates, the best first."""
        rulings = self.latest_rulings(task)
        named = _ruling(rulings[0]).candidate if rulings else None
        refused = self.rejected(task)
        keyed = {
            e.id: (
                e.id not in refused,
                e.id == named,
                self.ruled(e.id),
                *(self.key(*stage, e) for stage in stages),
            )
            for e in self.running(task)
        }
        return sorted(sorted(keyed, key=self.lot), key=keyed.__getitem__, reverse=True)

    def first_approvals(self, task: str, electorate: Iterable[str]) -> dict[str, int]:
        """Count, per candidate, who of the electorate approved it in their first vote."""
        allowed, counts = {*electorate}, dict[str, int]()
        for (candidate, voter), votes in self.ballots().items():
            if (
                self.counts(candidate, voter)
                and voter in allowed
                and _candidate(self.candidates[candidate]).task == task
                and _vote(votes[0]).score > 50
            ):
                counts[candidate] = counts.get(candidate, 0) + 1
        return counts


def worked(body: Candidate) -> int:
    """Tell what a worker says of a result: none made it, it fails, passes, or has rivals too."""
    if body.on is None:
        return 0
    return (1, 1, 2, 3)[2 * body.passed + body.rivals]


def admitted(
    chains: Sequence[Sequence[tuple[str, int]]],
    decrees: Iterable[Decree],
    latest_ms: int,
    *,
    listed: bool = True,
) -> list[str]:
    """Give the ids that count of one log: from its chains (ids and stamps), entry by entry.

    `decrees` are the valid ones on this log; nothing after `latest_ms` counts by itself; `listed`
    tells whether the log counts where nothing is decreed.
    """
    rest = [[entry for entry, _ in one] for one in chains if one]
    admits = [one for one in decrees if isinstance(one, Admit)]
    for admit in sorted(admits, key=lambda one: (one.made, one.entry), reverse=True):
        if any(admit.entry in one for one in rest):
            rest = [one for one in rest if admit.entry in one]
    lifted = {
        entry
        for one in rest
        for admit in admits
        if admit.entry in one
        for entry in one[: one.index(admit.entry) + 1]
    }
    at = {entry: stamp >> 16 for one in chains for entry, stamp in one}
    trust = [one for one in decrees if isinstance(one, Trust | Distrust)]
    ranked = sorted(trust, key=lambda one: (one.made, -_last(one)))
    limit = _last(ranked[-1]) if ranked else 2**63 if listed else 0
    counted: list[str] = []
    while len(counted) < limit:
        nexts = {one[len(counted)] for one in rest if len(one) > len(counted)}
        if len(nexts) != 1:
            break
        (entry,) = nexts
        if at[entry] > latest_ms and entry not in lifted:
            break
        counted.append(entry)
    return counted


def _last(decree: Decree) -> int:
    return decree.last if isinstance(decree, Distrust) else 2**63


def _family(entry: Entry) -> str:
    assert isinstance(entry.body, Candidate | Vote)
    return family_of(entry.by, entry.writer, raced=entry.body.raced)


def _candidate(entry: Entry) -> Candidate:
    assert isinstance(entry.body, Candidate)
    return entry.body


def _vote(entry: Entry) -> Vote:
    assert isinstance(entry.body, Vote)
    return entry.body


def _last_vote(votes: Sequence[Entry]) -> Entry:
    """Give the vote that counts: the last one, of those that a race vouches for where one is."""
    return ([e for e in votes if _vote(e).raced] or votes)[-1]


def _check(entry: Entry) -> Check:
    assert isinstance(entry.body, Check)
    return entry.body


def _value(entry: Entry) -> Value:
    assert isinstance(entry.body, Value)
    return entry.body


def _answer(entry: Entry) -> Answer:
    assert isinstance(entry.body, Answer)
    return entry.body


def _word(entry: Entry) -> Ruling | Rejection:
    assert isinstance(entry.body, Ruling | Rejection)
    return entry.body


def _rejects(entry: Entry) -> bool:
    return isinstance(entry.body, Rejection)


def _ruling(entry: Entry) -> Ruling:
    assert isinstance(entry.body, Ruling)
    return entry.body
