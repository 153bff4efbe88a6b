"""The task page, which compares candidates by test results, changes and review opinions."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache, lru_cache
from hashlib import blake2b

import msgspec
from msgspec import Struct

from waggle.agents.records.runs import Run, list_runs
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import format_size
from waggle.core.log.format.device_labels import label_agent
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.ignored_decisions import describe_ignored_decisions
from waggle.core.state.question_terms import read_terms
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes import candidates, checks
from waggle.core.votes.ballot import BallotCandidate, summarize_checks
from waggle.core.votes.checks import CheckResult
from waggle.core.votes.outcome import Outcome, Place
from waggle.core.votes.verdicts import Verdict
from waggle.core.votes.warning_list import list_page_warnings, read_flags
from waggle.core.winners import leaderboard
from waggle.core.winners.task_answers import build_task_answers, list_untrusted_devices
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.results import lookup
from waggle.interfaces.commands.states.queue_state import read_queue_tasks
from waggle.interfaces.commands.states.stage_reader import read_stage, read_stages
from waggle.interfaces.commands.tasks.goal_endings import read_goal_title
from waggle.interfaces.commands.tasks.listing import task_show
from waggle.interfaces.web import diff_view, result_matrix
from waggle.interfaces.web.answer_count import read_answer_count
from waggle.interfaces.web.briefing_cards import build_briefing_cards, list_opinions
from waggle.interfaces.web.diff_view import SideBySide
from waggle.interfaces.web.goal_page import find_goal_page
from waggle.interfaces.web.race_headline import fails_other_tests
from waggle.interfaces.web.race_page import find_item, read_headline
from waggle.interfaces.web.result_matrix import Column, CommandOutcomes
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.interfaces.web.task_attempts import list_attempts
from waggle.interfaces.web.task_form import read_task_form
from waggle.isolation.sandbox.network.hosts import filter_valid_entries
from waggle.isolation.worktree import undo_log
from waggle.isolation.worktree.commits import to_display_path
from waggle.isolation.worktree.diff import measure_change
from waggle.testrunner.runs import case_store
from waggle.testrunner.suites import baselines
from waggle.workqueue.decisions.review_diffs import list_review_diffs
from waggle.workqueue.decisions.selection import resolve_candidate_revision

LINE_COUNTS_CACHED_MAX = 10_000
LINES_BYTES_MAX = 200_000
"""Larger candidates show their size in bytes instead of lines."""
HIDDEN_TEST_PREFIX = "kept-back test "
"""The prefix that marks the command of a hidden test in the log."""
TITLES_MAX = 1500
"""The maximum number of matrix cells with tooltips. Further rows are drawn without them."""


class CandidateRow(Struct, frozen=True, kw_only=True):
    """A table row for one candidate, or for several identical ones."""

    id: str
    name: str
    commit: str | None
    """The commit or tree that holds its files."""
    base: str | None
    """The commit that its files are compared with."""
    text: str | None
    """Its content, if it is text rather than a change to files."""
    lines: str
    visible: PassCount | None
    hidden: PassCount | None
    flags: Sequence[str] = ()
    warnings: Sequence[str] = ()
    denied_hosts: Sequence[str] = ()
    rank: int = 0
    confidence: int | None = None
    ups: int = 0
    downs: int = 0
    duration_ms: int = 0
    cost_microusd: int | None = None
    model: str = ""
    slot: int | None = None
    """The slot of its agent's run on this device, which locates the transcript."""
    verdict: Verdict | None = None
    approved: bool = False
    fails_other_tests: bool = False
    is_out: bool = False
    """Whether it is rejected or out of date, so that its verdict no longer speaks for it."""


class PassCount(Struct, frozen=True):
    """The number of passing tests and the total."""

    passed: int
    total: int


class Challenge(Struct, frozen=True, kw_only=True):
    """The leader, and the candidate that passes the most tests that the leader fails."""

    leader: int
    challenger: int | None
    more: int = 0
    """The number of tests that the other candidate passes and the leader fails."""
    fewer: int = 0


def build_task_page(context: Context, request: PageRequest) -> PageView:
    """Build a task's page: a comparison of its candidates, or its details if it has none."""
    task = context.resolve_task(request.path["task"])
    outcome = leaderboard.rank_candidates(context.space, task.id)
    agent_question = find_item(request, task, "question")
    names_hidden = request.get_query_param("names") == "no"
    if task.body.wants_answer and names_hidden:
        return _build_blind_answers_page(context, task)
    if task.body.wants_answer or not outcome.places:
        return _build_details_page(context, request, task, outcome)
    groups = _group_identical_candidates(outcome)
    if names_hidden:
        groups.sort(key=lambda group: _compute_shuffle_key(task.id, group[0].candidate.result))
    columns = result_matrix.build_columns(_iter_test_outcomes(context, groups), len(groups))
    rows = _build_candidate_rows(context, task, groups)
    comparison = _find_best_challenger(groups, columns)
    if names_hidden:
        rows = [_anonymize_row(row, n) for n, row in enumerate(rows)]
        comparison = Challenge(leader=0, challenger=1 if len(rows) > 1 else None)
    chosen = _select_rows_to_compare(request, rows, comparison)
    test_matrix = result_matrix.arrange_matrix(columns)
    diff = _build_side_by_side(context, request, task, [rows[n] for n in chosen])
    tooltip_rows = TITLES_MAX // max(len(test_matrix.columns), 1)
    queue_status = None if names_hidden else read_queue_tasks(context.space).get(task.id)
    ranked = [] if names_hidden else [place.candidate for place in outcome.places]
    cards = build_briefing_cards(context.space, task, ranked)
    return PageView(
        template="compare.html",
        title=task.body.title,
        nav="tasks",
        values={
            "task": task,
            "outcome": None if names_hidden else outcome,
            "headline": read_headline(context, outcome),
            "names_hidden": names_hidden,
            "rows": rows,
            "cards": cards,
            "untrusted": list_untrusted_devices(ranked),
            "ignored_decisions": describe_ignored_decisions(context.space, [task.id]),
            "matrix": test_matrix,
            "tooltip_rows": tooltip_rows,
            "paths": {
                n: result_matrix.draw_row_paths(test_matrix, n)
                for n in range(tooltip_rows, len(rows))
            },
            "failing_tests": _list_failing_tests(test_matrix.columns, rows),
            "base_counts": _count_baseline_passes(columns, chosen[0]),
            "comparison": comparison,
            "chosen": chosen,
            "compared": diff,
            "anchor_id": request.get_query_param("at"),
            "anchor": _parse_comment_anchor(request, diff),
            "question": None if names_hidden else find_item(request, task, "tie-break"),
            "agent_question": None if names_hidden else agent_question,
            "stage": None if names_hidden else read_stage(context.space, task.id),
            "diffs": {
                review_diff.candidate: review_diff
                for review_diff in list_review_diffs(
                    context.space, context.repository, ranked, queue_status
                )
            },
            "opinions": list_opinions(context.space, ranked, cards),
            "has_runs": bool(list_runs(context.space.refresh_view(), task.id)),
            "applied": None if names_hidden else _find_applied_author(context, task),
            # Running actions would reveal agent names.
            **({"actions": ()} if names_hidden else {}),
        },
    )


# --- candidate table -----------------------------------------------------------------------------


def _group_identical_candidates(outcome: Outcome) -> list[list[Place]]:
    """Group the ranked candidates by content, so that identical ones share a row."""
    return list(group_by(outcome.places, lambda place: place.candidate.result).values())


def _build_candidate_rows(
    context: Context, task: Task, groups: Sequence[Sequence[Place]]
) -> list[CandidateRow]:
    db, view = context.space.refresh_view(), context.space.read_snapshot()
    run_by_candidate = {run.candidate: run for run in list_runs(db, task.id) if run.candidate}
    local_slots = {run.candidate: run.slot for run in list_runs(db, task.id, context.space.replica)}
    logged_counts = _read_logged_pass_counts(context, task)
    size_labels = [format_candidate_size(context, group[0].candidate) for group in groups]
    rows = []
    for n, group in enumerate(groups):
        first = group[0].candidate
        files = _find_candidate_commit(context, first)
        run = next(
            (
                run_by_candidate[member.candidate.id]
                for member in group
                if member.candidate.id in run_by_candidate
            ),
            None,
        )
        visible, hidden = logged_counts.get(first.id, (None, None))
        verdict = first.verdict
        # The shared run leaves out the tests that a candidate adds, so it can miss its failure.
        is_full = visible is not None and visible.passed == visible.total
        if is_full and verdict and verdict.kind == "failed" and verdict.tests_failed:
            visible = PassCount(verdict.tests_ran - verdict.tests_failed, verdict.tests_ran)
        rows.append(
            CandidateRow(
                id=first.id,
                name=" = ".join(
                    dict.fromkeys(label_agent(place.candidate.name) for place in group)
                ),
                commit=files,
                base=first.base,
                text=None if files else decode_candidate_text(first),
                lines=size_labels[n],
                visible=visible,
                hidden=hidden,
                flags=tuple(_iter_candidate_warnings(first, run)),
                warnings=list_page_warnings(first.verdict, read_flags(view, first.id)),
                denied_hosts=filter_valid_entries(
                    host for place in group for host in place.candidate.denied_hosts
                ),
                rank=n + 1,
                confidence=first.confidence,
                ups=sum(votes.ups for place in group for votes in place.candidate.votes),
                downs=sum(votes.downs for place in group for votes in place.candidate.votes),
                duration_ms=run.duration_ms if run else 0,
                cost_microusd=run.cost_microusd if run else None,
                model=(run.used_model or run.model or "") if run else "",
                slot=local_slots.get(run.candidate) if run else None,
                verdict=first.verdict,
                approved=first.is_chosen_by_operator,
                fails_other_tests=any(fails_other_tests(place.candidate) for place in group),
                is_out=first.rejected is not None or first.is_outdated,
            )
        )
    return rows


def _find_candidate_commit(context: Context, candidate: BallotCandidate) -> str | None:
    """Return a candidate's commit or tree, or None if it is text or not on this device."""
    try:
        return resolve_candidate_revision(context.space, candidate)
    except WaggleError:
        return candidate.commit


def decode_candidate_text(candidate: BallotCandidate) -> str:
    """Return a candidate's text, or the names of its files."""
    content = msgspec.json.decode(candidate.content)
    return content if isinstance(content, str) else "\n".join(content or ())


def _iter_candidate_warnings(candidate: BallotCandidate, run: Run | None) -> Iterator[str]:
    if candidate.rejected is not None:
        yield "rejected"
    if candidate.is_outdated:
        yield "out of date"
    if candidate.checks.cheated_test:
        yield "hard-codes test answers"
    extended = candidate.verdict.extended_tests if candidate.verdict else ()
    if set(candidate.checks.edited_tests).difference(extended):
        yield "edited tests"
    if run and run.status in _STATUS_FLAGS:
        yield _STATUS_FLAGS[run.status]


_STATUS_FLAGS: Mapping[str | None, str] = {
    "crashed": "agent crashed", "timeout": "timed out", "limit": "exceeded a limit",
    "stopped": "stopped",
}  # fmt: skip


def _read_logged_pass_counts(
    context: Context, task: Task
) -> Mapping[str, tuple[PassCount | None, PassCount | None]]:
    """Return the visible and hidden pass counts that the log records for each candidate."""
    view = context.space.read_snapshot()
    task_candidates = candidates.list_for_task(view, task.id)
    ids = {candidate.number: candidate.fields[0] for candidate in task_candidates}
    checks_by_number = checks.read_non_author_checks(
        view.db, {candidate.number: candidate.author for candidate in task_candidates}
    )
    return {
        ids[number]: (
            _sum_pass_counts(check_results, view, hidden=False),
            _sum_pass_counts(check_results, view, hidden=True),
        )
        for number, check_results in checks_by_number.items()
    }


def _sum_pass_counts(
    check_results: Iterable[CheckResult], view: ViewSnapshot, *, hidden: bool
) -> PassCount | None:
    """Count as `waggle show` does. The matrix lacks the tests that a candidate adds."""
    test_runs = [
        check
        for check in check_results
        if check.is_test_run
        and view.trusts(check.checker)
        and check.command.startswith(HIDDEN_TEST_PREFIX) == hidden
    ]
    summary = summarize_checks(test_runs, frozenset(), None)
    return PassCount(summary.tests - summary.fails, summary.tests) if summary.tests else None


@lru_cache(LINE_COUNTS_CACHED_MAX)
def _format_line_counts(git_dir: str, base: str, commit: str) -> str:
    _, added, removed = measure_change(Repository(git_dir, None), base, commit)
    return f"+{added} \N{MINUS SIGN}{removed}"


def format_candidate_size(context: Context, candidate: BallotCandidate) -> str:
    """Return a candidate's added and removed lines, or its size if they cannot be counted."""
    commit = candidate.commit if candidate.size < LINES_BYTES_MAX else None
    if candidate.base and commit and context.space.objects.is_object_readable(commit):
        return _format_line_counts(context.repository.common_dir, candidate.base, commit)
    return format_size(candidate.size)


# --- per-test results ----------------------------------------------------------------------------


def _iter_test_outcomes(
    context: Context, groups: Sequence[Sequence[Place]]
) -> Iterable[CommandOutcomes]:
    """Yield the per-test outcomes of each command from the test runs on this device."""
    results_by_command: dict[tuple[bool, str, str], dict[int, case_store.StoredOutcomes]] = {}
    for n, group in enumerate(groups):
        for place in reversed(group):
            for test_results in case_store.load_outcomes(context.space, place.candidate.id):
                results_by_command.setdefault(
                    (test_results.is_hidden, test_results.command, test_results.notes), {}
                )[n] = test_results
    for (is_hidden, command, notes), by_row in results_by_command.items():
        base = baselines.load_baseline(context.space, notes).get(command)
        if base and base.results and base.results.outcomes:
            yield CommandOutcomes(
                is_hidden=is_hidden,
                base=base.results.outcomes,
                changed={n: row_results.changed for n, row_results in by_row.items()},
                messages={n: row_results.messages for n, row_results in by_row.items()},
            )


class FailingTest(Struct, frozen=True, kw_only=True):
    """A test that at least one candidate fails."""

    file: str
    name: str
    failing: Sequence[str]
    message: str


def _list_failing_tests(
    columns: Iterable[Column], rows: Sequence[CandidateRow]
) -> list[FailingTest]:
    failing_tests = []
    for column in columns:
        failing = [
            n
            for n, state in enumerate(column.states)
            if state in {result_matrix.FAILS, result_matrix.BROKE}
        ]
        if failing:
            names = [rows[n].name for n in failing]
            message = next((column.messages[n] for n in failing if n in column.messages), "")
            failing_tests.append(
                FailingTest(file=column.file, name=column.name, failing=names, message=message)
            )
    return failing_tests


def _count_baseline_passes(
    columns: Sequence[Column], row: int
) -> tuple[PassCount | None, PassCount | None]:
    """Count the baseline of the candidate in `row`. Others may have started from another commit."""
    columns = [column for column in columns if column.states[row] != result_matrix.UNKNOWN]
    counts = []
    for hidden in (False, True):
        states = [column.base for column in columns if column.is_hidden == hidden]
        counts.append(
            PassCount(states.count(result_matrix.PASSES), len(states)) if states else None
        )
    return counts[0], counts[1]


def _find_best_challenger(
    groups: Sequence[Sequence[Place]], columns: Sequence[Column]
) -> Challenge:
    """Pick the candidate that passes most of the leader's failures, or else the runner-up."""
    eligible = [n for n, group in enumerate(groups) if n and group[0].candidate.rejected is None]
    if not eligible:
        return Challenge(leader=0, challenger=1 if len(groups) > 1 else None)
    extra_passes = {
        n: len(result_matrix.find_tests_only_row_passes(columns, n, 0)) for n in eligible
    }
    challenger = max(eligible, key=lambda n: (extra_passes[n], -n))
    return Challenge(
        leader=0,
        challenger=challenger,
        more=extra_passes[challenger],
        fewer=len(result_matrix.find_tests_only_row_passes(columns, 0, challenger)),
    )


# --- blind review --------------------------------------------------------------------------------


@cache
def _get_shuffle_secret() -> bytes:
    return system.create_runtime().entropy(16)


def _compute_shuffle_key(task: str, result: str) -> bytes:
    """Return a sort key that reveals nothing and is stable while the server runs."""
    return blake2b(f"{task} {result}".encode(), key=_get_shuffle_secret()).digest()


def _anonymize_row(row: CandidateRow, n: int) -> CandidateRow:
    """Return `row` without its author, rank, votes and verdict."""
    letter = chr(ord("A") + n) if n < 26 else f"No. {n + 1}"
    return CandidateRow(
        id=row.id,
        name=letter,
        commit=row.commit,
        base=row.base,
        text=row.text,
        lines=row.lines,
        visible=row.visible,
        hidden=row.hidden,
    )


# --- applied changes -----------------------------------------------------------------------------


def _find_applied_author(context: Context, task: Task) -> str | None:
    """Return the author of the candidate that is applied to the working tree, if any."""
    if context.repository.work_tree is None:
        return None
    with undo_log.lock_undo_log(context.repository) as records_dir:
        record = undo_log.find_latest_record_dir(records_dir, task.id, None)
        return undo_log.read_record(record).author if record else None


# --- side-by-side diff ---------------------------------------------------------------------------


def _select_rows_to_compare(
    request: PageRequest, rows: Sequence[CandidateRow], comparison: Challenge
) -> list[int]:
    """Return the rows to show side by side: those requested, or the leader and challenger."""
    indexes = []
    for name, default in (("a", comparison.leader), ("b", comparison.challenger)):
        prefix = request.get_query_param(name)
        matches = (n for n, row in enumerate(rows) if prefix and row.id.startswith(prefix))
        indexes.append(next(matches, default))
    if indexes[0] == indexes[1]:
        indexes[1] = next((n for n in range(len(rows)) if n != indexes[0]), None)
    return [index for index in indexes if index is not None]


def _build_side_by_side(
    context: Context, request: PageRequest, task: Task, pair: Sequence[CandidateRow]
) -> SideBySide | str | None:
    """Return the diff of `pair`, an error message if it is unavailable, or None for text."""
    left, right = pair[0], pair[1] if len(pair) > 1 else None
    if any(row.text is not None for row in pair):
        return None
    try:
        for row in pair:
            leaderboard.require_candidate_files(
                context.space, lookup.load_candidate(context, row.id, task.id)
            )
        return diff_view.build_side_by_side(
            context.repository.common_dir,
            left.base,
            (left.commit or "", right.commit if right else None),
            right_base=pair[-1].base,
            file=request.get_query_int("file", 0, 10**6)
            if request.get_query_param("file")
            else None,
            part=request.get_query_int("part", 0, 10**6),
        )
    except WaggleError as error:
        return f"{error.message}. {error.next_step}"


class CommentAnchor(Struct, frozen=True, kw_only=True):
    """The line that a review comment refers to."""

    side: int
    """0 for the left candidate, 1 for the right."""
    path: str
    line: int

    def __str__(self) -> str:
        return f"{self.path}:{self.line}"


_LINE_REFERENCE = re.compile(r"(\d{1,6})([lr])(\d{1,9})")


def _parse_comment_anchor(
    request: PageRequest, diff: SideBySide | str | None
) -> CommentAnchor | None:
    """Parse the `at` query parameter: a file index, a side and a line number."""
    match = _LINE_REFERENCE.fullmatch(request.get_query_param("at"))
    if match is None or not isinstance(diff, SideBySide):
        return None
    side = "lr".index(match[2])
    file = next(
        (compared_file for compared_file in diff.files if compared_file.n == int(match[1])), None
    )
    changed = file and (file.left, file.right)[side]
    return (
        CommentAnchor(side=side, path=to_display_path(changed.path), line=int(match[3]))
        if changed
        else None
    )


# --- tasks with answers, or without any candidates -----------------------------------------------


def _build_blind_answers_page(context: Context, task: Task) -> PageView:
    return PageView(
        template="blind_answers.html",
        title=task.body.title,
        nav="tasks",
        values={"task": task, "answers": build_task_answers(context.space, task, blind=True)},
    )


def _build_details_page(
    context: Context, request: PageRequest, task: Task, outcome: Outcome
) -> PageView:
    # A goal's question shows the goal. Its own answers and votes are behind a link.
    if not request.get_query_param("votes"):
        goal_page = find_goal_page(context.space, task.id, request.attention)
        if goal_page:
            return goal_page
    attempts = list_attempts(context, task)
    details = task_show(context, task.id)
    dependencies = list_tasks_by_id(
        context.space.refresh_view(), [item.id for item in details.needs]
    )
    count = None
    if details.answers:
        count = read_answer_count(context.space, task, outcome, details.answers)
    return PageView(
        template="task_details.html",
        title=task.body.title,
        nav="tasks",
        values={
            "details": details,
            "edit_form": read_task_form(context.space, task),
            "terms": read_terms(task.body),
            "is_step": bool(task.body.step),
            "count": count,
            "goal_title": read_goal_title(context, task.id),
            "titles": {item.id: item.body.title for item in dependencies},
            "stages": read_stages(context.space, dependencies),
            "attempts": attempts,
            "agent_question": find_item(request, task, "question"),
            "has_runs": bool(attempts),
        },
    )
