"""Verdicts: whether a candidate completes its task, with the evidence, as stored in the log.

`testrunner/verdicts` decides them. A worker publishes the verdict inside the candidate's own
entry, so no device ever sees one without the other. `race`, `combine` and `check` test a candidate
after it is published and append a `candidate.verdict` entry.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, ClassVar, Literal

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from waggle.base.utils.model import Model
from waggle.base.utils.parsing import prepare_type
from waggle.base.utils.text import format_test_names
from waggle.core.log.format.entry import Body, Count, Entry, Id
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import Tables, build_upsert_sql, encode_json_array
from waggle.core.votes.doubts import DOUBTS_MAX, Doubt, describe_doubt
from waggle.core.votes.skipped_tests import (
    SkippedTests,
    append_skipped_count,
    describe_skipped_tests,
)

CAVEAT_LABEL = "caveat: "
OPENED_BY_TASK = "--work"
"""In place of a reviewer's name: the task allows the candidate's edits to tests."""
NO_PROOF_REASON = "no test fails without this change"
NAMES_MAX = 20
"""A verdict lists at most this many tests, files or packages of each kind."""
NAME_CHARS_MAX = 200
REASON_CHARS_MAX = 1000

VerdictKind = Literal[
    "verified", "unverified", "no_code_change", "needs_review", "needs_input", "failed"
]
Names = Annotated[
    tuple[Annotated[str, Meta(max_length=NAME_CHARS_MAX)], ...], Meta(max_length=NAMES_MAX)
]
_ReasonText = Annotated[str, Meta(max_length=REASON_CHARS_MAX)]


class Verdict(Model, frozen=True, kw_only=True):
    """Whether a candidate does its task, and the evidence for that."""

    kind: VerdictKind
    """The verdict itself. `verified` means that a test fails without the change and passes with it.
    """
    reason: _ReasonText = ""
    """One sentence that explains `kind`."""
    proving_tests: Names = ()
    """Tests that pass with the change, and fail or do not build without it."""
    changed_expectations: Names = ()
    """Existing tests that fail, vanish or are skipped because of the change."""
    failing_tests: Names = ()
    """Tests that fail with the change and count against it."""
    broken_tests: Names = ()
    """Existing tests that pass without the change and, as they were written, fail with it."""
    already_failing: Names = ()
    """Tests that fail both with and without the change."""
    edited_tests: Names = ()
    """Existing test files that the candidate edits or deletes."""
    added_packages: Names = ()
    """Dependencies that the candidate adds."""
    stray_files: Names = ()
    """New files that look like leftovers, such as backups, scratch scripts and logs."""
    test_count_change: Annotated[int, Meta(ge=-(2**31), le=2**31)] | None = None
    """How many more tests run than on the start commit; None if that was not measured."""
    counted_with: _ReasonText = ""
    """The digest of the queue's test commands, if that number was measured with them."""
    approved_by: _ReasonText = ""
    """The reviewer agent that approved it, or `--work` if the task allows these edits."""
    flaky_tests: Names = ()
    """Tests that failed and then passed on the same tree. They neither prove nor fail a change."""
    inherited_flaky_tests: Names = ()
    """Tests that were also flaky with only the queued changes below it, but not on the target.

    The test of the merge queue looks for the change that causes that.
    """
    caveats: Names = ()
    """What the test runs could not show, such as a changed file that no test loaded."""
    shares_target_failure: bool = False
    """Whether it failed only on what the target fails too, so that a retry would not help."""
    proves_only_build: bool = False
    """Whether `proving_tests` do not build without the change, as opposed to failing."""
    is_untested: bool = False
    """Whether it needs review because tests did not run on it, or did not see its change."""
    commands: Names = ()
    """The test commands that ran on the candidate, if they were recorded.

    Compatibility: earlier versions did not record them.
    """
    skipped_commands: Names = ()
    """The test commands that did not run on it, because it changes none of their paths."""
    unexcused_failures: Names = ()
    """Names or globs of the tests that fail on the target, perhaps because of the set-up.

    They could not check the change, so it waits for a person unless `known_failures` lists them.
    """
    is_review_owed: bool | None = None
    """Whether the reviewer has yet to be asked. None unless the queue put off its review."""
    extended_tests: Names = ()
    """Those of `edited_tests` that only gained tests."""
    tests_ran: Count = 0
    """How many tests ran on the candidate; 0 if that was not recorded."""
    tests_failed: Count = 0
    """How many tests failed on the candidate."""
    skipped_tests: SkippedTests | None = None
    """The tests that were skipped on the candidate; None if none were, or that was not recorded."""
    doubts: Annotated[tuple[Doubt, ...], Meta(max_length=DOUBTS_MAX)] = ()
    """What keeps the change from landing by itself. No reviewer can clear a doubt."""

    @property
    def needs_person(self) -> bool:
        """Whether one of its doubts makes the change wait for a person's approval."""
        return any(doubt.needs_approval for doubt in self.doubts)

    @property
    def rewritten_tests(self) -> tuple[str, ...]:
        """The existing test files in which the candidate does more than add tests."""
        return tuple(path for path in self.edited_tests if path not in self.extended_tests)

    @property
    def is_accepted(self) -> bool:
        """Whether the candidate may land without the operator's approval."""
        if self.kind == "needs_review":
            return not self.awaits_review
        return self.kind in {"verified", "unverified", "no_code_change"}

    @property
    def awaits_review(self) -> bool:
        """Whether only a missing approval keeps the candidate from being accepted."""
        return self.kind == "needs_review" and (self.needs_person or not self.approved_by)


def add_doubts(verdict: Verdict, doubts: Iterable[Doubt]) -> Verdict:
    """Return `verdict` with `doubts`. One that needs an approval turns a pass into a review."""
    if verdict.kind in {"failed", "needs_input"}:
        return verdict
    distinct = dict.fromkeys((*verdict.doubts, *doubts))
    verdict = replace(verdict, doubts=tuple(distinct)[:DOUBTS_MAX])
    if verdict.kind == "needs_review" or not verdict.needs_person:
        return verdict
    first = next(doubt for doubt in verdict.doubts if doubt.needs_approval)
    return replace(verdict, kind="needs_review", reason=describe_doubt(first)[:REASON_CHARS_MAX])


def format_verdict_label(verdict: Verdict) -> str:
    """Return the verdict's name as users read it, such as `no code change`."""
    if verdict.kind == "needs_review" and verdict.is_accepted:
        return "reviewed"
    return verdict.kind.replace("_", " ")


def format_verdict(verdict: Verdict) -> str:
    """Return the verdict's name and reason on one line."""
    text = format_verdict_label(verdict)
    if verdict.reason:
        text += f": {verdict.reason}"
    if verdict.is_accepted:
        return append_skipped_count(text, verdict.skipped_tests)
    return text


def format_proof_label(verdict: Verdict) -> str:
    """Return what introduces the `proving_tests` of `verdict`."""
    if verdict.proves_only_build:
        return "does not build without it"
    return "proven by"


def iter_evidence_lines(verdict: Verdict, names_max: int = NAMES_MAX) -> Iterator[str]:
    """Yield one line for each kind of evidence in `verdict`, with at most `names_max` names.

    Reviewers get these lines in their prompts, so their words must not change.
    """
    groups = (
        (format_proof_label(verdict), verdict.proving_tests),
        ("changed expectations", verdict.changed_expectations),
        ("failing tests", verdict.failing_tests),
        ("already failing", verdict.already_failing),
        ("flaky tests", verdict.flaky_tests),
        ("edited test files", verdict.rewritten_tests),
        ("added tests to", verdict.extended_tests),
    )
    for title, names in groups:
        if names:
            yield f"{title}: {_format_stored_names(names, names_max)}"
    if verdict.skipped_tests:
        yield describe_skipped_tests(verdict.skipped_tests, names_max)
    yield from iter_warning_lines(verdict, names_max)
    if verdict.approved_by:
        yield format_approval(verdict)


def iter_warning_lines(verdict: Verdict, names_max: int) -> Iterator[str]:
    """Yield the part of the evidence that even a list of changes must show."""
    for sentence in map(describe_doubt, verdict.doubts):
        if sentence != verdict.reason:
            yield sentence
    if verdict.added_packages:
        yield f"added packages: {_format_stored_names(verdict.added_packages, names_max)}"
    if verdict.stray_files:
        yield f"stray files: {_format_stored_names(verdict.stray_files, names_max)}"
    for caveat in verdict.caveats[:names_max]:
        yield CAVEAT_LABEL + caveat


def format_approval(verdict: Verdict) -> str:
    """Return the line of evidence that names the agent or the option that approved a candidate."""
    if verdict.approved_by == OPENED_BY_TASK:
        return f"approved by: {verdict.approved_by} (an option of the task)"
    return f"approved by: {verdict.approved_by} (an agent)"


def explain_approval(verdict: Verdict) -> str:
    """Return the line of `format_approval` as people read it."""
    if verdict.approved_by == OPENED_BY_TASK:
        return (
            f"the task allows this change's edits to tests or test settings (`{OPENED_BY_TASK}`), "
            "so they were accepted without anyone having to look at them"
        )
    return format_approval(verdict)


def _format_stored_names(names: tuple[str, ...], names_max: int) -> str:
    """List `names` without claiming a total if the verdict could not store all of them."""
    if len(names) < NAMES_MAX:
        return format_test_names(names, names_max)
    shown = format_test_names(names[:names_max], names_max)
    hidden = len(names) - names_max
    if hidden > 0:
        return f"{shown} and at least {hidden} more"
    return f"{shown} and possibly more"


class VerdictRecord(Body, frozen=True, kw_only=True, omit_defaults=True):
    """The verdict on a candidate that was tested after it was published."""

    KIND: ClassVar[str] = "candidate.verdict"
    REFS: ClassVar[tuple[str, ...]] = ("candidate",)
    candidate: Id
    """The candidate that was tested."""
    verdict: Verdict
    """What the tests showed."""


SCHEMA = """
CREATE TABLE candidate_verdict(candidate TEXT, replica TEXT, verdict TEXT NOT NULL,
  at INTEGER NOT NULL, PRIMARY KEY(candidate, replica)) WITHOUT ROWID;
"""
DIGESTS: Mapping[str, str] = {
    "candidate_verdict": "SELECT * FROM candidate_verdict ORDER BY candidate, replica"
}
_UPSERT = build_upsert_sql("candidate_verdict", "candidate, replica", "verdict, at")
_decode_verdict = msgspec.json.Decoder(prepare_type(Verdict)).decode


def store_verdict(tables: Tables, entry: Entry, candidate: str, verdict: Verdict) -> None:
    """Fold the verdict on `candidate` that `entry` carries; each device's latest one is kept."""
    encoded = msgspec.json.encode(verdict).decode()
    tables.db.execute(_UPSERT, (candidate, entry.replica, encoded, entry.at))


def read_verdicts(view: ViewSnapshot, candidates: Iterable[str]) -> dict[str, Verdict]:
    """Return the latest verdict by a trusted device for each of `candidates` that has one.

    Devices that have not synced can both give an owed review. A rejection by either one stands.
    """
    rows = view.db.execute(
        "SELECT candidate, replica, verdict FROM json_each(?) AS wanted"
        " JOIN candidate_verdict ON candidate = wanted.value ORDER BY at, replica",
        (encode_json_array(candidates),),
    )
    verdicts: dict[str, Verdict] = {}
    for candidate, replica, verdict in rows:
        earlier = verdicts.get(candidate)
        is_final = earlier and earlier.kind == "failed" and earlier.is_review_owed is False
        if view.trusts(replica) and not is_final:
            verdicts[candidate] = _decode_verdict(verdict)
    return verdicts
