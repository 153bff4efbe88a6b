"""Result types for candidates and rankings, and their text output."""

from __future__ import annotations

import glob
import os
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from itertools import chain
from typing import Literal

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.shared_types import SensitiveFile
from waggle.base.utils.model import Model
from waggle.base.utils.process import hash_file, read_last_lines
from waggle.base.utils.text import (
    format_test_name,
    format_timestamp,
    format_truncated_list,
    sanitize_line,
    shorten_id,
    shorten_prose,
)
from waggle.core.log.format.device_labels import label_agent, label_sentence
from waggle.core.state.task_stage import TaskStage, append_stage
from waggle.core.state.voters import ANSWER_RULE
from waggle.core.sync.last_sync import LastSync
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.briefings import Briefing
from waggle.core.votes.checks import list_failures
from waggle.core.votes.evidence import format_test_summary
from waggle.core.votes.finding_text import format_choices
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.outcome import Status, get_rule_label
from waggle.core.votes.rules import (
    DEFAULT_RULE,
    count_approvals,
    count_effective_voters,
    count_rejections,
    format_fixed_point,
)
from waggle.core.votes.track_records import UNTRUSTED_GROUP
from waggle.core.votes.verdicts import Verdict, explain_approval
from waggle.core.votes.warning_list import quote_untrusted_flag
from waggle.core.winners.answer_shapes import TaskAnswers
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.output.answer_text import (
    SUMMARY,
    format_answers,
    format_ignored_decisions,
    format_next_step,
    format_text,
    format_untrusted_devices,
)
from waggle.interfaces.commands.output.briefing_lines import format_briefing
from waggle.interfaces.commands.output.last_sync import format_last_sync
from waggle.interfaces.commands.output.verdict_text import format_finding, format_verdict_lines

MAX_PATHS_SHOWN = 5
FLAG_CHARS_MAX = 1000
"""Limits a warning that an untrusted device wrote. waggle's own are shorter."""
QUOTE_BYTES_MAX = 200
"""How much of an agent's text is shown. It is quoted, to set it apart from waggle's output."""


class CandidateShape(Model, frozen=True, kw_only=True):
    """A candidate as it appears in command results."""

    id: str
    """The id of the candidate."""
    author: str | None
    """The name of its author, or None in a blind review."""
    commit: str | None
    """The commit with the change, or None for an answer or files."""
    size: int
    """The size of the new content, in bytes."""
    confidence: int | None
    """The author's own confidence, in percent."""
    checks: dict[str, int]
    """Counts of the task's test commands, by outcome."""
    tests: dict[str, int]
    """Counts of individual tests, if the test runner reports them."""
    tested: str = ""
    """A short summary of the test results."""
    breaks_edited: int
    """The number of tests it breaks in test files that it also edits."""
    taken_back: tuple[str, ...]
    """Changed files, other than tests, that were reverted for the test run."""
    edited_tests: tuple[str, ...]
    """Test files that it edited. The base commit's versions were run."""
    answers: dict[str, int]
    """How many answered questions it gets right and wrong."""
    votes: dict[str, int | str]
    """A summary of the votes on it. It is empty in a blind review."""
    flags: tuple[str, ...]
    """The warnings that the candidate was published with."""
    summary: str | None
    """Its author's summary, in one line."""
    at: str
    """When it was published."""
    verdict: Verdict | None = None
    """Whether it completes its task, with evidence; None if no trusted device has judged it."""
    decision: Literal["approved", "rejected"] | None = None
    """The operator's decision on it."""
    denied_hosts: tuple[str, ...] = ()
    """The hosts that the network allow-list kept its author from reaching."""
    briefing: Briefing = Briefing()
    """What its author and its reviewer wrote, in the agents' own words. A blind review omits it."""


def build_candidate_model(candidate: BallotCandidate, *, blind: bool = False) -> CandidateShape:
    """Return the result model of a candidate. `blind` hides its author, votes and claims."""
    votes: dict[str, int | str] = {
        "up": count_approvals(candidate),
        "down": count_rejections(candidate),
        "voters": candidate.vote_count,
        "effective": format_fixed_point(count_effective_voters(candidate)),
    }
    flags = candidate.flags
    if candidate.group.key == UNTRUSTED_GROUP:  # Trusted devices' flags are written by waggle.
        flags = tuple(map(quote_untrusted_flag, flags))
    verdict = candidate.verdict
    if blind and verdict is not None:
        verdict = msgspec.structs.replace(
            verdict, approved_by="", is_review_owed=None
        )  # An approval would reveal a vote.
    return CandidateShape(
        id=candidate.id,
        author=None if blind else candidate.name,
        commit=candidate.commit,
        size=candidate.size,
        confidence=None if blind else candidate.confidence,
        checks={
            "passed": candidate.checks.passed,
            "failed": candidate.checks.failed,
            "flaky": candidate.checks.flaky,
        },
        tests={
            "ran": candidate.checks.tests,
            "failed": candidate.checks.fails,
            "mends": candidate.checks.fixes,
            "breaks": candidate.checks.breaks,
        },
        tested=format_test_summary(candidate),
        breaks_edited=candidate.checks.breaks_edited,
        taken_back=candidate.checks.restored_paths,
        edited_tests=candidate.checks.edited_tests,
        answers={"right": candidate.checks.right_answers, "wrong": candidate.checks.wrong_answers},
        votes={} if blind else votes,
        flags=(*flags, format_test_summary(candidate)) if candidate.checks.cheated_test else flags,
        summary=None if blind else candidate.summary,
        at=format_timestamp(candidate.at),
        verdict=verdict,
        decision=None if blind else find_decision(candidate),
        briefing=Briefing() if blind else candidate.briefing,
        denied_hosts=() if blind else _list_denied_hosts(candidate),
    )


def _list_denied_hosts(candidate: BallotCandidate) -> tuple[str, ...]:
    if not candidate.denied_hosts:
        return ()
    from waggle.isolation.sandbox.network.hosts import filter_valid_entries

    return filter_valid_entries(candidate.denied_hosts)


def find_decision(candidate: BallotCandidate) -> Literal["approved", "rejected"] | None:
    """Return the operator's decision on a candidate, if there is one."""
    if candidate.rejected is not None:
        return "rejected"
    return "approved" if candidate.is_chosen_by_operator else None


def format_candidate_verdict(candidate: CandidateShape, *, brief: bool = True) -> Iterator[str]:
    """Yield the verdict of `candidate` and its evidence, in full unless `brief`."""
    approved = candidate.decision == "approved"
    if candidate.decision and candidate.verdict is None:
        yield f"{candidate.decision} by a person"
    lines = format_verdict_lines(candidate.verdict, accepted=approved, brief=brief)
    for number, line in enumerate(lines):
        if (
            candidate.verdict
            and candidate.briefing.review
            and line == explain_approval(candidate.verdict)
        ):
            continue  # The briefing says so.
        is_overruled = number == 0 and candidate.decision == "rejected"
        yield f"rejected by a person; its verdict was {line}" if is_overruled else line


def format_verdict_and_briefing(candidate: CandidateShape, *, brief: bool) -> Iterator[str]:
    """Yield what agents wrote about `candidate`, and its verdict. A person's decision is first."""
    briefing = format_briefing(candidate.briefing, brief=brief)
    verdict = format_candidate_verdict(candidate, brief=brief)
    if candidate.decision:
        yield from chain(verdict, briefing)
    else:
        yield from chain(briefing, verdict)


class PlaceShape(Model, frozen=True, kw_only=True):
    """One rank: the candidate, the criterion that puts it ahead of the next, and why."""

    rank: int
    """The position in the ranking, from 1."""
    candidate: CandidateShape
    """The candidate at this rank."""
    by: str
    """The criterion that puts it ahead of the next candidate."""
    why: str
    """How that criterion separates them, for people."""


class Choice(Model, frozen=True, kw_only=True):
    """The ranking of a task's candidates."""

    task: str
    """The id of the task."""
    title: str
    """The title of the task."""
    status: Status
    """How far the choice of a winner has come."""
    rule: str
    """The ranking rule that was applied."""
    what_if: bool
    """Whether a rule other than the task's was requested."""
    winner: CandidateShape | None
    """The leading candidate, or None if there is none."""
    rivals: list[CandidateShape]
    """The other candidates, in the order of the ranking."""
    places: list[PlaceShape]
    """The candidates in order, starting with the best."""
    why: list[str]
    """The reasons for the order, one for each rank that has one."""
    said: str
    """A sentence that explains why the top candidate ranks first."""
    disagreed: list[str]
    """The voters who are against the winner, with their reasons."""
    notes: list[str] = msgspec.field(default_factory=list)
    """Further things to know, for people."""
    obeyed: list[SensitiveFile] = msgspec.field(default_factory=list)
    """Files that the winner changes and that the user's tools would load or run."""
    finding: RankingFinding = RankingFinding()
    """Whether the candidates agree, one is better, or they disagree, with the evidence."""
    queued: bool = False
    """Whether the candidates came from the queue."""
    answers: TaskAnswers | None = None
    """The texts and the votes on them, if the task asks for an answer."""
    texts: dict[str, str] = msgspec.field(default_factory=dict)
    """For any other task, the text of each candidate that is one."""
    untrusted: list[str] = msgspec.field(default_factory=list)
    """The devices that have candidates but are not trusted."""
    last_sync: LastSync | None = None
    """For `choose`, when this device last synced; None if there is nothing to sync with."""
    stage: TaskStage | None = None
    """For `choose`, the state that every view shows. A previewed rule does not change it."""
    ignored_decisions: tuple[str, ...] = ()
    """As in `answers`, for a task that asks for a change."""


def build_display_names(candidates: Iterable[CandidateShape]) -> dict[str, str]:
    """Return a label for each candidate id: the agent's name, prefixed by the id if needed.

    The first word of each label is a valid command argument that needs no shell quoting.
    """
    names = {
        candidate.id: sanitize_line(candidate.author or "(hidden)", 40) for candidate in candidates
    }
    name_counts = Counter(names.values())
    return {
        candidate_id: name
        if name_counts[name] == 1 and _SHELL_SAFE_WORD.fullmatch(name)
        else f"{shorten_id(candidate_id)}  {name}"
        for candidate_id, name in names.items()
    }


_SHELL_SAFE_WORD = re.compile(r"[\w@%+=:,./-]+")
"""Matches words that need no shell quoting."""


def find_sensitive_files(
    context: Context, candidate: BallotCandidate | None
) -> list[SensitiveFile]:
    """Return the files that `candidate` changes and that the user's tools would load or run."""
    if candidate is None or candidate.commit is None:
        return []
    from waggle.isolation.worktree.diff import find_sensitive_files_in_commit

    try:
        return find_sensitive_files_in_commit(context.repository, candidate.base, candidate.commit)
    except WaggleError:
        return []  # The commit is missing or too large; `apply` and `diff` report that.


def format_sensitive_files(files: Iterable[SensitiveFile]) -> Iterator[str]:
    """Yield a warning for each file that the user's tools load or run."""
    for file in files:
        yield f"! read the change to {sanitize_line(file.path)}: {sanitize_line(file.why)}"


def format_reverted_files(candidate: CandidateShape) -> Iterator[str]:
    """Yield warnings about changes that were reverted for the candidate's test run."""
    if candidate.taken_back:
        yield (
            "! the tests ran without its changes to these files, which could sway the result: "
            f"{format_truncated_list(candidate.taken_back, MAX_PATHS_SHOWN)}"
        )
    if candidate.edited_tests and not (candidate.verdict and candidate.verdict.edited_tests):
        yield (
            "! edits tests, so waggle ran the original versions of these files: "
            f"{format_truncated_list(candidate.edited_tests, MAX_PATHS_SHOWN)}"
        )


def format_denied_hosts(candidate: CandidateShape) -> Iterator[str]:
    """Yield the hosts that the candidate's author could not reach, and how to allow them."""
    if candidate.denied_hosts:
        from waggle.isolation.sandbox.network.denials import describe_denied_hosts

        yield f"! {describe_denied_hosts(candidate.denied_hosts)}"


def format_headline(choice: Choice, *, brief: bool) -> Iterator[str]:
    """Yield which candidate ranks first and why, and what the candidates show about each other."""
    yield label_sentence(sanitize_line(choice.said, len(choice.said)))
    yield from format_finding(choice.finding, above=choice.said, brief=brief)


def _format_custom_rule(choice: Choice, default: str) -> Iterator[str]:
    """Yield the ranking rule only if somebody asked for it, and so knows its terms."""
    if choice.what_if:
        yield (
            f"This is a preview with the ranking rule `{choice.rule}`. The task keeps its own rule."
        )
    elif choice.rule != default:
        yield f"This task is ranked by the rule `{choice.rule}`."


def _format_ranked_answers(choice: Choice, answers: TaskAnswers) -> Iterator[str]:
    yield from _format_custom_rule(choice, ANSWER_RULE)
    yield from format_answers(answers, msgspec.structs.replace(SUMMARY, answers=None))
    yield from format_next_step(answers)
    yield from choice.notes


def format_ranking(choice: Choice) -> Iterator[str]:
    heading = f"task {shorten_id(choice.task)}  {shorten_prose(choice.title, 60)}"
    yield append_stage(heading, choice.stage)
    if choice.answers:
        yield from _format_ranked_answers(choice, choice.answers)
    else:
        yield from _format_ranked_changes(choice)
    yield from format_last_sync(choice.last_sync)


def _format_place_reason(place: PlaceShape) -> Iterator[str]:
    label = get_rule_label(place.by)
    if label and place.why:
        yield f"ahead of the next candidate on {label}: {place.why}"
    elif label:
        yield f"ahead of the next candidate on {label}"
    elif place.why:
        yield place.why


def _format_ranked_changes(choice: Choice) -> Iterator[str]:
    yield from _format_custom_rule(choice, DEFAULT_RULE)
    if choice.places:
        yield from format_headline(choice, brief=False)
    else:
        yield "This task has no candidates yet."
    names = build_display_names(place.candidate for place in choice.places)
    labels = {candidate: label_agent(name) for candidate, name in names.items()}
    width = 20 + max((len(labels[key]) - len(names[key]) for key in names), default=0)
    for place in choice.places:
        candidate = place.candidate
        votes = candidate.votes
        details = [candidate.tested]
        if votes.get("voters"):
            details.append(
                f"votes +{votes['up']} -{votes['down']} ({votes['effective']} independent)"
            )
        if candidate.confidence is not None:
            details.append(f"confidence {candidate.confidence}%")
        yield f"{place.rank:3}. {labels[candidate.id]:<{width}} {', '.join(details)}"
        text = format_text(candidate.id, choice.texts.get(candidate.id, ""), SUMMARY.other_lines)
        yield from (f"     {line}" for line in text)
        yield from (f"       {line}" for line in format_verdict_and_briefing(candidate, brief=True))
        for flag in candidate.flags:
            yield f"       ! {sanitize_line(flag, FLAG_CHARS_MAX)}"
        yield from (f"       {line}" for line in format_reverted_files(candidate))
        yield from (f"       {line}" for line in format_denied_hosts(candidate))
        if place.rank == 1:
            yield from (f"       {line}" for line in format_sensitive_files(choice.obeyed))
        yield from (f"       {label_sentence(line)}" for line in _format_place_reason(place))
    for line in choice.disagreed:
        yield f"voted against the winner: {line}"
    yield from format_ignored_decisions(choice.ignored_decisions)
    yield from format_untrusted_devices(choice.untrusted)
    yield from format_choices(choice.finding, queued=choice.queued)
    yield from choice.notes


# --- failures ------------------------------------------------------------------------------------
# The output of failed tests: the last lines, and the path of the full log.


class FailedCheck(Model, frozen=True, kw_only=True):
    """A test command that failed in a candidate's most recent run."""

    candidate: str
    """The id of the candidate."""
    command: str
    """The test command."""
    exit: int
    """Its exit status."""
    failing: list[str]
    """The individual failing tests, if the test runner names them."""
    tail: str
    """The end of the output, if the command ran on this device."""
    log: str | None
    """The path of the full output, if the command ran on this device."""
    has_lost_logs: bool = False
    """Whether the task ran on this device, and none of its logs is left."""


def _has_run_here(context: Context, task: str) -> bool:
    view = context.space.read_snapshot()
    if not view.has_entries("runs"):
        return False
    from waggle.agents.records.runs import list_runs

    return bool(list_runs(view.db, task, view.replica))


def list_failed_checks(context: Context, task: str, candidates: Iterable[str]) -> list[FailedCheck]:
    """Return the test commands that failed in the most recent runs of `candidates`."""
    directory = context.space.get_run_path(task)
    has_lost_logs = _has_run_here(context, task) and not glob.glob("*.log", root_dir=directory)
    failed_checks = []
    for candidate in candidates:
        failed_runs = list_failures(context.space.refresh_view(), candidate)
        logs = glob.glob(os.path.join(glob.escape(directory), f"{candidate[:12]}-*.log"))
        outputs = {hash_file(log): log for log in sorted(logs)}
        for command, status, digest, names in failed_runs:
            log = outputs.get(digest)
            failed_checks.append(
                FailedCheck(
                    candidate=candidate,
                    command=command,
                    exit=status,
                    failing=msgspec.json.decode(names, type=list[str]),
                    tail=read_last_lines(log) if log else "",
                    log=log,
                    has_lost_logs=has_lost_logs,
                )
            )
    return failed_checks


def format_failed_checks(
    checks: Iterable[FailedCheck], indent: str = "", *, already_named: Collection[str] = ()
) -> Iterator[str]:
    """Yield the last lines of output of each check, and the path of its full log.

    A check without output lists its failing tests instead, except those `already_named`.
    """
    for check in checks:
        yield (
            f"{indent}test command failed (exit {check.exit}): {sanitize_line(check.command, 100)}"
        )
        names = [format_test_name(name) for name in check.failing if name not in already_named]
        lines = check.tail.splitlines() or names
        yield from (f"{indent}  | {sanitize_line(line)}" for line in lines)
        if check.log:
            yield f"{indent}  full output: {check.log}"
        elif check.has_lost_logs:
            yield (
                f"{indent}  The output is no longer on this device. The task's logs were deleted, "
                "probably by `waggle clean`."
            )
