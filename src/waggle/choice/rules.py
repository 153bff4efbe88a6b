"""Rules: pure functions from the candidates in the running to a key for each, higher first.

Every rule is a row of `RULES`; docs/REFERENCE.md lists them. A rule that takes a number is
written `threshold(3)`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from waggle.choice.ballot import UNTESTED, Standing
from waggle.choice.records import STRANGERS, Voice, VoterRecords
from waggle.choice.voices import ONE, SCALE_BITS, together

Key = int | tuple[int, ...]
Words = Callable[[Standing], str]
NAMED_MAX = 3
"""So many voices are named for a result; the others are counted."""


class Scores(Struct, frozen=True):
    """What a rule says: a key for each candidate by id, and a phrase for one when it is asked."""

    keys: Mapping[str, Key]
    words: Words


Score = Callable[[Sequence[Standing], int, VoterRecords], Scores]


class Rule(Struct, frozen=True, kw_only=True):
    """One rule: what it prefers, and whether its condition can be decided (see outcome.py)."""

    name: str
    prefers: str
    score: Score
    takes: str = ""
    monotone: bool = False


def _simple(key: Callable[[Standing], Key], words: Words) -> Score:
    return lambda running, _, __: Scores({one.id: key(one) for one in running}, words)


def approvals(standing: Standing) -> int:
    """How many voters approve (score above 50)."""
    return sum(votes.ups for votes in standing.votes)


def rejections(standing: Standing) -> int:
    """How many voters reject (score below 50)."""
    return sum(votes.downs for votes in standing.votes)


# --- tests -------------------------------------------------------------------------------------


def is_unproved(standing: Standing) -> bool:
    """Tell whether nobody whom the reader trusts made a candidate, tested it, or approves it."""
    if standing.voice.key != STRANGERS or standing.exams != UNTESTED:
        return False
    return not any(votes.ups and votes.voice.key != STRANGERS for votes in standing.votes)


def has_failed(standing: Standing) -> bool:
    """Return whether a candidate fails the task's tests or is ruled out by its verdict."""
    exams, verdict = standing.exams, standing.verdict
    if verdict is None:
        return bool(exams.failed)
    # Only the queue excuses tests that fail on the target.
    is_excused = verdict.already_failing and not (exams.breaks or exams.wrong or exams.void)
    # An agent that was cut off after it had fixed the failing tests can still win a race.
    is_ruled_out = verdict.kind in {"failed", "needs_input"} and not _fixes_tests_unfinished(
        standing
    )
    return is_ruled_out or bool(exams.failed and not is_excused)


def _fixes_tests_unfinished(standing: Standing) -> bool:
    verdict = standing.verdict
    if verdict is None or verdict.kind != "failed":
        return False
    return bool(verdict.proving_tests) and verdict.test_count_change is None


def _is_verified(standing: Standing) -> bool:
    return standing.verdict is not None and standing.verdict.kind == "verified"


def _describe_warnings(standing: Standing) -> str:
    return f"{len(standing.flags) or 'no'} warnings" + ", verified" * _is_verified(standing)


def _find_tier(standing: Standing) -> int:
    exams, verdict = standing.exams, standing.verdict
    if exams.void:
        return -1
    if verdict is not None and verdict.awaits_review and not exams.wrong:
        return 2 if exams.failed else 4
    if has_failed(standing) or _fixes_tests_unfinished(standing):
        return 1 if has_failed(standing) else 3
    if exams.passed and not exams.left_out:
        return 6
    return 0 if is_unproved(standing) else 5


def check_tier(standing: Standing) -> tuple[int, ...]:
    """All passed before nothing run before something failed; then who breaks least.

    Not run is not fail: a candidate that nobody tested, or with some of the tests alone, stands
    above one that failed, unless it is a stranger's, who would win all that nobody solves. Who
    cheats stands below all, and what rivals' tests say counts between equals alone. A candidate
    that needs review ranks below clean passes and above failures.
    """
    exams = standing.exams
    tier = _find_tier(standing)
    order = (tier, -exams.breaks, exams.mends, exams.passed, -exams.failed)
    return *order, -bool(exams.behind)


def tested(standing: Standing) -> str:
    """Say how a candidate did in the task's own tests."""
    exams = standing.exams
    if exams.void:
        return f"a void exam: it passes {exams.void} even if that expects a wrong value"
    if not exams.passed and not exams.failed:
        return "a stranger's, not tested here" if is_unproved(standing) else "no tests run"
    flaky = f" ({exams.flaky} flaky)" if exams.flaky else ""
    flaky += f", but fails {exams.behind}, a rival's test that most pass" if exams.behind else ""
    flaky += f", and {exams.left_out} not run" if exams.left_out else ""
    if not exams.tests:
        commands = exams.passed + exams.failed - exams.right - exams.wrong
        told = f"{exams.passed - exams.right} of {commands} test commands"
        return f"{told}{flaky}{answered(exams.right, exams.wrong)}"
    breaks = f"breaks {exams.breaks}" if exams.breaks else ""
    if 0 < exams.breaks == exams.breaks_edited:
        breaks += ", all in tests that it edits"
    compared = ", ".join(filter(None, (f"mends {exams.mends}" if exams.mends else "", breaks)))
    against = f" ({compared})" if compared else ""
    told = f"{exams.tests - exams.fails} of {exams.tests} tests{against}{flaky}"
    if exams.failed > exams.wrong and not exams.fails and not exams.breaks:
        told += ", yet their command fails"  # by a linter, say, or what it asks of coverage
    return f"{told}{answered(exams.right, exams.wrong)}"


def answered(right: int, wrong: int) -> str:
    """Say what answers to questions make of a candidate, after how it did in tests."""
    if wrong:
        return f", wrong by {wrong} of {right + wrong} answers"
    return f", right by {right} answer{'s' * (right > 1)}" if right else ""


def _first_pass(standing: Standing) -> int:
    exams = standing.exams
    return -exams.passed_at if exams.passed and not has_failed(standing) else -(2**63)


# --- voices ------------------------------------------------------------------------------------


def _groups(running: Sequence[Standing]) -> list[list[Standing]]:
    groups: dict[str, list[Standing]] = {}
    for standing in running:
        groups.setdefault(standing.result, []).append(standing)
    return list(groups.values())


def _authors(group: Sequence[Standing]) -> dict[str, tuple[Voice, int]]:
    """How many authors each voice has among equal results; an author counts once."""
    if len(group) == 1:
        return {group[0].voice.key: (group[0].voice, 1)}
    found: dict[str, tuple[Voice, set[str]]] = {}
    for one in group:
        found.setdefault(one.voice.key, (one.voice, set()))[1].add(one.author)
    return {key: (voice, len(authors)) for key, (voice, authors) in found.items()}


def effective_authors(group: Sequence[Standing]) -> int:
    """How many independent authors a group of equal results is worth, times 2**16."""
    return sum(together(n) for _, n in _authors(group).values())


def _agreement(running: Sequence[Standing], _: int, __: VoterRecords) -> Scores:
    keys: dict[str, Key] = {}
    brought: dict[str, int] = {}
    for group in _groups(running):
        worth = effective_authors(group)
        for one in group:
            keys[one.id], brought[one.id] = worth, len(group)
    return Scores(keys, lambda one: f"{brought[one.id]} candidates brought this very result")


Said = dict[str, tuple[Voice, int, int]]
"""By voice: how many say it, and how much that comes to, times 2**16."""


def _said(group: Sequence[Standing], brought: frozenset[str]) -> tuple[Said, Said]:
    """Who speaks for equal results, and who against them.

    Who approves a result stands for it as if it had brought it. Where several brought it, a voice
    counts as much as it does for one of them: the same people may speak for each. `brought` are the
    voices that have a result of their own for the task: what they reject counts for nothing, unless
    a voice stands for many.
    """
    pro: Said = {key: (voice, n, n * ONE) for key, (voice, n) in _authors(group).items()}
    con: Said = {}
    for standing in group:
        for votes in (*standing.votes, *standing.opinions):
            voice = votes.voice
            if votes.ups:
                own = voice.key == standing.voice.key
                _add(pro, voice, own + votes.ups, own * ONE + votes.pro * ONE // 50)
            if votes.downs and (voice.made_up or voice.key not in brought):
                _add(con, voice, votes.downs, votes.con * ONE // 50)
    return pro, con


def _add(said: Said, voice: Voice, n: int, much: int) -> None:
    """Note what n of a voice say of one candidate, unless they say more of an equal one."""
    before = said.get(voice.key)
    if before is None or _worth(voice, n, much) > _worth(*before):
        said[voice.key] = voice, n, much


def _numbered(said: Said) -> list[tuple[int, int]]:
    """The numbers of the voices that somebody trusts, and how much each says together."""
    return [
        (voice.number, _worth(voice, n, much))
        for key, (voice, n, much) in said.items()
        if key != STRANGERS
    ]


def _worth(voice: Voice, n: int, much: int) -> int:
    """What n of one voice say together: never quite one, where names may be made up."""
    if n == 1 and not voice.made_up:
        return much
    worth = ONE - (ONE >> min(n + 2, SCALE_BITS)) if voice.made_up else together(n)
    return worth * (much // n) >> 16


def _voices(running: Sequence[Standing], _: int, register: VoterRecords) -> Scores:
    keys: dict[str, Key] = {}
    brought = frozenset([one.voice.key for one in running])
    speaking: dict[str, tuple[Sequence[Standing], Said, Said]] = {}
    for group in _groups(running):
        pro, con = _said(group, brought)
        speaking[group[0].result] = group, pro, con
        worth = register.weights.worth(_numbered(pro)) + register.weights.against(_numbered(con))
        # Between equals rejections decide that weigh nothing, then those whom nobody trusts.
        refused = sum([much for _, much in _numbered(con)])
        unknown = _worth(*pro[STRANGERS]) if STRANGERS in pro else 0
        keys.update(dict.fromkeys([one.id for one in group], (worth, -refused, unknown)))
    every = len(set[str]().union(*[pro for _, pro, _ in speaking.values()]))
    told: dict[str, str] = {}

    def words(one: Standing) -> str:
        if one.result not in told:
            told[one.result] = _supporters(*speaking[one.result], every, register)
        return told[one.result]

    return Scores(keys, words)


def _supporters(
    group: Sequence[Standing], pro: Said, con: Said, every: int, register: VoterRecords
) -> str:
    """Say whose voices a result has, of all that speak on the task, and how many reject it."""
    weights = register.weights.approvals
    order = sorted(pro.values(), key=lambda one: (-weights[one[0].number], one[0].key))
    names: dict[str, list[str]] = {}
    for one in group:
        names.setdefault(one.voice.key, []).append(one.name)
    named = [_known_as(voice, names.get(voice.key, ()), n) for voice, n, _ in order[:NAMED_MAX]]
    more = f" and {len(order) - NAMED_MAX} more" if len(order) > NAMED_MAX else ""
    against = sum([n for key, (_, n, _) in con.items() if key != STRANGERS])
    rejected = f" ({against} reject{'s' * (against == 1)} it)" if against else ""
    return f"{len(pro)} of {every} speak for it: {', '.join(named)}{more}{rejected}"


def _known_as(voice: Voice, authors: Sequence[str], n: int = 1) -> str:
    """Name a voice with its record; where it stands for names that nobody vouches for, say so."""
    if voice.key == STRANGERS:
        return "strangers"
    # The key of a family ends in its kind and its name; that of a device is its id alone.
    name = authors[0] if authors else voice.key.partition(":")[2] or "a voter"
    if voice.made_up and n > 1:
        return f"{name} and {n - 1} more that no race vouches for"
    return f"{name} (right in {voice.right} of {voice.judged})" if voice.judged else f"{name} (new)"


def _record(running: Sequence[Standing], _: int, register: VoterRecords) -> Scores:
    weights = register.weights.approvals
    return Scores(
        {one.id: weights[one.voice.number] for one in running},
        lambda one: _known_as(one.voice, (one.name,)),
    )


# --- counting votes ----------------------------------------------------------------------------


def _threshold(running: Sequence[Standing], k: int, register: VoterRecords) -> Scores:
    return _simple(
        lambda one: int(approvals(one) >= k),
        lambda one: f"{approvals(one)} of {k} approvals",
    )(running, k, register)


def _ahead(running: Sequence[Standing], k: int, register: VoterRecords) -> Scores:
    counts = sorted((approvals(one) for one in running), reverse=True)

    def lead(one: Standing) -> int:
        own = approvals(one)
        best_rival = counts[1] if len(counts) > 1 and own == counts[0] else counts[0]
        return own - (best_rival if len(counts) > 1 else 0)

    return _simple(
        lambda one: int(lead(one) >= k), lambda one: f"ahead by {lead(one)} approvals of {k}"
    )(running, k, register)


def _net(standing: Standing) -> int:
    return approvals(standing) - rejections(standing)


_ALL = (
    Rule(
        name="newest",
        prefers="the latest; for superseding one's own, no evidence of quality",
        score=_simple(lambda one: one.at, lambda _: "published later"),
    ),
    Rule(
        name="earliest",
        prefers="the earliest; breaks ties without rewarding lateness",
        score=_simple(lambda one: -one.at, lambda _: "published earlier"),
    ),
    Rule(
        name="approvals",
        prefers="more voters who approve (score above 50)",
        score=_simple(approvals, lambda one: f"{approvals(one)} approvals"),
    ),
    Rule(
        name="votes",
        prefers="more approvals less rejections",
        score=_simple(_net, lambda one: f"{_net(one):+d} in votes"),
    ),
    Rule(
        name="checks",
        prefers="all tests passed, then nothing run, then something failed; then who breaks least",
        score=_simple(check_tier, tested),
    ),
    Rule(
        name="first_pass",
        prefers="the first whose checks all passed",
        score=_simple(_first_pass, lambda _: "passed its checks first"),
    ),
    Rule(
        name="threshold",
        prefers="at least k approvals",
        takes="k",
        monotone=True,
        score=_threshold,
    ),
    Rule(name="ahead", prefers="at least k approvals more than any rival", takes="k", score=_ahead),
    Rule(
        name="agreement",
        prefers="the result that most independent authors brought identically",
        score=_agreement,
    ),
    Rule(
        name="size",
        prefers="the smaller change, in bytes (conciseness)",
        score=_simple(lambda one: -one.size, lambda one: f"{one.size} bytes"),
    ),
    Rule(
        name="confidence",
        prefers="the higher confidence stated by its author",
        score=_simple(
            lambda one: -1 if one.confidence is None else one.confidence,
            lambda one: (
                "no confidence stated" if one.confidence is None else f"{one.confidence} % stated"
            ),
        ),
    ),
    Rule(
        name="voices",
        prefers=(
            "the result with more support: votes and equal results, weighed by the records of who"
            " gave them; relatives count once"
        ),
        score=_voices,
    ),
    Rule(name="record", prefers="the author who was right more often", score=_record),
    Rule(
        name="unflagged",
        prefers="fewer warnings that a reader should beware of; then a verified change",
        score=_simple(lambda one: (-len(one.flags), _is_verified(one)), _describe_warnings),
    ),
)
RULES: Mapping[str, Rule] = {rule.name: rule for rule in _ALL}
ALIASES: Mapping[str, str] = {"calibrated": "voices"}
"""Names that rules had before."""
DEFAULT = "checks > voices > record > unflagged > agreement"
"""The rule when a task names none; docs/CHOICE.md holds it against others on real results."""


def effective_voters(standing: Standing) -> int:
    """How many independent voters approvals and rejections are worth, times 2**16."""
    return sum(together(votes.ups + votes.downs) for votes in standing.votes)


def in_units(value: int) -> str:
    """Number of independent voters or authors with one decimal."""
    tenths = (value * 10 + ONE // 2) >> SCALE_BITS
    return f"{tenths // 10}.{tenths % 10}"
