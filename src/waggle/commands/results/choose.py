"""The `choose`, `ruling` and `show` commands, for comparing and deciding between candidates."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, Annotated, TypedDict

import msgspec

from waggle.agents.events import format_run_status
from waggle.agents.runs.answer_states import record_answer_states
from waggle.commands.answer_text import (
    DETAILED,
    WHOLE,
    AnswerLimits,
    TaskAnswers,
    format_answers,
    format_text,
)
from waggle.commands.answers import build_task_answers, list_untrusted_devices, read_texts
from waggle.commands.context import Context, Durable
from waggle.commands.forge_links import ForgeLinks, format_links, read_forge_links
from waggle.commands.operation import (
    TASK,
    Arg,
    ReasonOpt,
    TaskWithCandidatesArg,
    Tool,
    arg,
    operation,
    opt,
)
from waggle.commands.results import last_shown, output
from waggle.commands.results.review_diff import ReviewDiff, format_review_diff, list_review_diffs
from waggle.commands.shared_attempts import fetch_attempts
from waggle.commands.status_refresh import refresh_snapshot
from waggle.commands.verdict_text import format_finding
from waggle.errors import WaggleError
from waggle.log import statements
from waggle.log.entry import format_writer
from waggle.ranking import candidates, rulings, votes
from waggle.ranking.ballot import BallotCandidate
from waggle.ranking.findings import RankingFinding
from waggle.ranking.outcome import Outcome
from waggle.ranking.rulings import Ruling
from waggle.state.agent_questions import QUESTION_NOTE_PREFIX, list_questions
from waggle.state.remarks import format_location, list_review_comments
from waggle.state.runs import Run, RunStatus, list_latest_checkpoints, list_runs
from waggle.state.tasks import Task
from waggle.utils.model import Model
from waggle.utils.text import format_timestamp, quote_untrusted, sanitize_line, shorten_id
from waggle.view.trust import get_trusted_replicas
from waggle.workqueue.scheduling import leaderboard, status_cache
from waggle.worktree.diff import SensitiveFile

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


def build_ranking_model(
    context: Context, task: Task, outcome: Outcome, *, what_if: bool = False, top: int | None = None
) -> output.Choice:
    """Return the result model for `outcome`, limited to the first `top` ranks."""
    winner = outcome.winner
    places = [
        output.PlaceShape(
            rank=place.rank,
            candidate=output.build_candidate_model(place.candidate),
            by=place.by,
            why=place.reason,
        )
        for place in outcome.places[: top or None]
    ]
    db = context.space.refresh_view()
    downvotes = votes.list_rejections(db, winner.id) if winner else ()
    ranked = [place.candidate for place in outcome.places]
    answers = None
    if task.body.wants_answer:
        answers = build_task_answers(context.space, task, outcome, top=top)
    return output.Choice(
        task=task.id,
        title=task.body.title,
        status=outcome.status,
        rule=outcome.rule,
        what_if=what_if,
        winner=output.build_candidate_model(winner) if winner else None,
        rivals=[
            place.candidate for place in places if winner is None or place.candidate.id != winner.id
        ],
        places=places,
        why=[f"{place.by}: {place.why}" for place in places if place.why],
        said=outcome.said,
        disagreed=[
            format_writer(voter, context.space.replica)
            + (f": {sanitize_line(reason)}" if reason else "")
            for voter, reason in downvotes
        ],
        obeyed=output.find_sensitive_files(context, winner),
        finding=outcome.finding,
        queued=any(candidates.get_origin(db, place.candidate.id).worked for place in places),
        answers=answers,
        texts={} if answers else read_texts(context.space, ranked[: len(places)]),
        untrusted=list(list_untrusted_devices(ranked)),
    )


@operation(
    "choose",
    example="waggle choose 3f2a91c4 --top 3",
    show=output.format_ranking,
    reads=True,
    tool=Tool(
        "Show the ranking: the winner, why it won, and who disagreed.",
        arguments=(TASK, Arg("rule", "try another rule"), Arg("top", "only the top N")),
    ),
    in_race="results",
)
def choose(
    context: Context,
    task: TaskWithCandidatesArg = None,
    *,
    rule: Annotated[str | None, opt("preview the ranking under a different rule", "RULE")] = None,
    top: Annotated[int | None, opt("show only the top K candidates", "K", minimum=1)] = None,
    final: Annotated[
        bool,
        opt(
            "make the winner final on all devices (operator only; needs a ledger; the first call "
            "wins)"
        ),
    ] = False,
) -> output.Choice:
    """Show the ranking of a task's candidates.

    Explains why each candidate ranks where it does, and lists votes against the winner. For an
    open task with several attempts, it first fetches the logs if you trust other devices.
    """
    resolved_task = context.resolve_task(task, with_candidates=True)
    notes = fetch_attempts(context, resolved_task)
    resolved_task = context.resolve_task(resolved_task.id)
    outcome = leaderboard.rank_candidates(context.space, resolved_task.id, rule)
    if final:
        _record_final_ruling(context, resolved_task, outcome.winner)
        outcome = leaderboard.rank_candidates(context.space, resolved_task.id)
    choice = build_ranking_model(context, resolved_task, outcome, what_if=rule is not None, top=top)
    if not resolved_task.visible and task is None:
        remove = context.format_follow_up_command(f"task remove {shorten_id(resolved_task.id)}")
        notes.append(f"an untrusted device removed this task; run `{remove}` to remove it here too")
    if outcome.winner is not None and rule is None:
        last_shown.record_leader(context, resolved_task.id, outcome.winner.id)
    if outcome.winner is not None and outcome.winner.checks.lacks_cheat_check:
        check = context.render_command(f"waggle check {shorten_id(outcome.winner.id)}")
        notes.append(f"run `{check}` to check the top candidate for code that subverts assertions")
    return msgspec.structs.replace(choice, notes=notes)


def _record_final_ruling(context: Context, task: Task, winner: BallotCandidate | None) -> None:
    """Record a ruling for `winner`, or for the candidate that another device finalized first."""
    from waggle.ledger import factory
    from waggle.ledger.base import WriteConflictError

    if winner is None:
        raise WaggleError(
            "not_found", "there is no winner to finalize", "Run `waggle choose` to see why."
        )
    key = context.load_operator_key()
    chosen = winner.id
    try:
        factory.open_ledger(context.space).put(f"final/{task.id}", chosen.encode(), None)
    except WriteConflictError as conflict:
        chosen = (conflict.current or b"").decode()
        try:
            context.resolve_candidate(chosen)
        except WaggleError as error:
            raise WaggleError(
                "behind",
                f"another device finalized candidate {shorten_id(chosen)}, which has not been "
                "synced yet",
                "Run `waggle sync`, then repeat the command.",
            ) from error
    record_ruling(context, key, task.id, chosen, "finalized for all devices")


class Ruled(Model, frozen=True, kw_only=True):
    """The recorded ruling."""

    ruling: str
    task: str
    candidate: str | None
    landed: str | None = None
    """Another candidate of the task that has landed, and stays until it is rejected."""
    durable: Durable = Durable()
    title: str = ""
    """The task's title."""


def format_ruling(result: Ruled) -> Iterator[str]:
    winner = shorten_id(result.candidate) if result.candidate else "none of the candidates"
    yield f"ruled for {winner}; this overrides the ranking"
    yield f"this decides task {shorten_id(result.task)} {quote_untrusted(result.title, 120)}"
    if result.landed:
        yield format_already_landed_warning(result.landed)


def format_already_landed_warning(candidate: str) -> str:
    """Explain that a ruling does not remove a `candidate` that has already landed."""
    name = shorten_id(candidate)
    return f"{name} has already landed; to revert it, run `waggle reject {name} --reason TEXT`"


@operation(
    "ruling",
    example='waggle ruling 3f2a91c4 8c1d22aa --reason "the only one that keeps the API"',
    show=format_ruling,
    writes=True,
    race_refusal="only the operator can make rulings",
)
def ruling(
    context: Context,
    task: Annotated[str, arg("TASK", "the task id")],
    candidate: Annotated[str, arg("CANDIDATE", "the winning candidate, or `none`")],
    *,
    reason: ReasonOpt = "",
) -> Ruled:
    """Pick a task's winner, overriding the ranking.

    Only the operator can do this. The ruling is signed with your key.
    """
    key = context.load_operator_key()
    resolved_task = context.resolve_task(task)
    chosen = None if candidate == "none" else context.resolve_candidate(candidate, resolved_task.id)
    if (
        chosen is not None
        and candidates.get_task_id(context.space.refresh_view(), chosen) != resolved_task.id
    ):
        raise WaggleError(
            "invalid", "that candidate is not one of this task's", "See `waggle show TASK`."
        )
    ruled = record_ruling(context, key, resolved_task.id, chosen, reason)
    if ruled.candidate is not None:
        last_shown.record_leader(context, ruled.task, ruled.candidate)
    return ruled


def record_ruling(
    context: Context, key: Ed25519PrivateKey, task: str, candidate: str | None, reason: str
) -> Ruled:
    """Sign and append a ruling for `candidate`, or for none if it is None."""
    leaderboard.require_current_text(context.space, task, candidate or "", "no ruling was made")
    written, body = context.append(sign_ruling(context, key, task, candidate, reason))
    record_answer_states(context.space)
    context.space.commit_journal()
    landed = find_other_landed_candidate(context, task, body.candidate)
    refresh_snapshot(context, task)
    return Ruled(
        ruling=written.id,
        task=body.task,
        title=context.resolve_task(body.task).body.title,
        candidate=body.candidate,
        landed=landed,
        durable=Durable(frame=True),
    )


def sign_ruling(
    context: Context, key: Ed25519PrivateKey, task: str, candidate: str | None, reason: str
) -> Ruling:
    """Return a ruling on `task` for `candidate`, or for none, signed with `key`."""
    space = context.space
    unsigned = Ruling(
        task=task,
        candidate=candidate,
        reason=reason,
        made=space.next_decision_time(rulings.get_latest_decision_time(space.refresh_view(), task)),
        operator="",
        signature="",
    )
    return statements.sign_statement(key, unsigned, unsigned.get_bytes_to_sign(space.name))


def find_other_landed_candidate(context: Context, task: str, candidate: str | None) -> str | None:
    """Return the candidate of `task` that has landed, unless that is `candidate`."""
    landed = status_cache.find_accepted_candidate(context.space.store_dir, task, landed=True)
    return landed if landed != candidate else None


# --- show ----------------------------------------------------------------------------------------

MAX_CANDIDATES_SCANNED = 20
"""How many candidates are scanned for sensitive files. Each scan runs git."""
ANSWER_BYTES_SHOWN = 80


class CheckpointShape(Model, frozen=True, kw_only=True):
    """The latest checkpoint of a run."""

    run: str
    commit: str
    n: int
    size: int


class ShownRun(TypedDict):
    """The outcome of one run, as a plain dictionary."""

    slot: int
    agent: str
    status: RunStatus
    exit: int | None
    duration_ms: int
    candidate: str | None
    note: str
    log: str | None
    answer: str | None
    """The answer to the question that the agent asked, if it has one."""


def format_run_note(run: ShownRun) -> str:
    """Return the note of `run`, with the answer in place of a question that was answered."""
    if run["answer"] is None:
        return run["note"]
    answered = f"its question was answered: {quote_untrusted(run['answer'], ANSWER_BYTES_SHOWN)}"
    return "\n".join(
        answered if line.startswith(QUESTION_NOTE_PREFIX) else line
        for line in run["note"].splitlines()
    )


class ReviewCommentShape(Model, frozen=True, kw_only=True):
    """A review comment that sent a candidate back to its agent."""

    id: str
    candidate: str
    by: str
    text: str
    path: str | None
    """The file that the comment refers to; None for the whole candidate."""
    line: int | None
    at: str


MadeRemark = ReviewCommentShape  # the released name


class Shown(Model, frozen=True, kw_only=True):
    """A task with its candidates and runs."""

    task: str
    title: str
    prompt: str
    base: str | None
    candidates: list[output.CandidateShape]
    runs: list[ShownRun]
    checkpoints: list[CheckpointShape]
    failures: list[output.FailedCheck] = msgspec.field(default_factory=list)
    """The output of failed tests."""
    obeyed: dict[str, list[SensitiveFile]] = msgspec.field(default_factory=dict)
    """For each candidate, the changed files that the user's tools would load or run."""
    remarks: list[ReviewCommentShape] = msgspec.field(default_factory=list)
    """Review comments on the task's candidates, oldest first."""
    in_review: list[ReviewDiff] = msgspec.field(default_factory=list)
    """The candidates that wait for approval, with their changes to test files."""
    review_reason: str = ""
    """Why the queue holds a candidate of this task in review."""
    forge: ForgeLinks | None = None
    """The task's issue and pull request. A blind review omits them."""
    finding: RankingFinding = RankingFinding()
    """What the task's candidates show about each other. A blind review omits it."""
    answers: TaskAnswers | None = None
    """The texts and the votes on them, if the task asks for an answer."""
    texts: dict[str, str] = msgspec.field(default_factory=dict)
    """For any other task, the text of each candidate that is one."""


def _choose_limits(result: Shown) -> AnswerLimits:
    return WHOLE if len(result.candidates) == 1 else DETAILED


def _format_candidate(result: Shown, candidate: output.CandidateShape) -> Iterator[str]:
    author = sanitize_line(candidate.author or "(hidden)", 40)
    yield f"  {shorten_id(candidate.id)}  {author:<20} {candidate.tested}"
    text = result.texts.get(candidate.id, "")
    lines_max = _choose_limits(result).first_lines
    for line in format_text(candidate.id, text, lines_max, blind=candidate.author is None):
        yield f"    {line}"
    verdict = candidate.verdict
    is_answered = any(run["candidate"] == candidate.id and run["answer"] for run in result.runs)
    if verdict and verdict.kind == "needs_input" and is_answered:
        yield "      unfinished: its agent stopped to ask a question, which was answered"
    else:
        lines = output.format_candidate_verdict(candidate, brief=False)
        yield from (f"      {line}" for line in lines)
    if candidate.summary:
        yield f"      {quote_untrusted(candidate.summary, output.QUOTE_BYTES_MAX)}"
    for comment in (comment for comment in result.remarks if comment.candidate == candidate.id):
        place = (
            f" at {sanitize_line(format_location(comment.path, comment.line))}"
            if comment.path
            else ""
        )
        yield (
            f"      {comment.by} commented{place}: "
            f"{quote_untrusted(comment.text, output.QUOTE_BYTES_MAX)}"
        )
    yield from (f"      ! {sanitize_line(flag)}" for flag in candidate.flags)
    yield from (f"      {line}" for line in output.format_reverted_files(candidate))
    yield from (f"      {line}" for line in output.format_denied_hosts(candidate))
    yield from (
        f"      {line}"
        for line in output.format_sensitive_files(result.obeyed.get(candidate.id, ()))
    )
    failed = [failure for failure in result.failures if failure.candidate == candidate.id]
    if verdict and verdict.already_failing and verdict.kind != "failed":
        failed = []  # The verdict already names these tests, and they do not count against it.
    named = verdict.failing_tests if verdict else ()
    yield from output.format_failed_checks(failed, "      ", already_named=named)
    for diff in (diff for diff in result.in_review if diff.candidate == candidate.id):
        yield from (f"      {line}" for line in format_review_diff(diff))


def _format_task_details(result: Shown) -> Iterator[str]:
    yield f"task {shorten_id(result.task)}  {sanitize_line(result.title)}"
    yield from format_links(result.forge)
    if result.prompt != result.title:
        yield from (f"  {sanitize_line(line)}" for line in result.prompt.splitlines()[:20])
    reasons = {candidate.verdict.reason for candidate in result.candidates if candidate.verdict}
    if result.review_reason and result.review_reason not in reasons:
        yield f"in review: {sanitize_line(result.review_reason, 2000)}"
    yield from format_finding(result.finding, above=result.review_reason, brief=False)
    if result.answers:
        yield from format_answers(result.answers, _choose_limits(result))
    else:
        for candidate in result.candidates:
            yield from _format_candidate(result, candidate)
    for run in result.runs:
        text = format_run_note(run)
        repeats_verdict = text.partition("\n")[0] in reasons
        note = f": {sanitize_line(text, 120)}" if text and not repeats_verdict else ""
        status = format_run_status(str(run["status"]), wants_answer=bool(result.answers))
        yield f"  run {run['slot']}  {run['agent']:<20} {status}{note}"
        if run["log"]:
            yield f"      output: {run['log']}"
    for checkpoint in result.checkpoints:
        yield (
            f"  checkpoint {checkpoint.n} of {checkpoint.run}: {checkpoint.size} bytes, "
            f"commit {checkpoint.commit[:12]}"
        )


@operation(
    "show",
    example="waggle show 3f2a91c4 --blind",
    show=_format_task_details,
    reads=True,
    tool=Tool(
        "List a task's candidates without authors, models or votes.",
        arguments=(Arg("id", "task or candidate id; default your newest with candidates"),),
        name="candidates",
        fixed=(("blind", True),),
        hidden=(
            "runs",
            "checkpoints",
            "failures",
            "remarks",
            "in_review",
            "review_reason",
            "forge",
        ),
        depth=1,
    ),
    in_race="results",
)
def show(
    context: Context,
    id_: Annotated[
        str | None,
        arg(
            "[TASK|CANDIDATE]",
            "a task, candidate or agent name (default: your newest task with candidates)",
        ),
    ] = None,
    *,
    blind: Annotated[
        bool, opt("hide authors, their summaries and votes, for an unbiased review")
    ] = False,
) -> Shown:
    """Show details of a task or candidate.

    For a task, lists its candidates, runs and checkpoints.
    """
    task, candidate_id = context.resolve_task_or_candidate(id_, newest=True)
    return _build_task_details(context, task, candidate_id, blind=blind)


def _build_task_details(
    context: Context, task: Task, candidate_id: str | None, *, blind: bool
) -> Shown:
    db = context.space.refresh_view()
    all_candidates = leaderboard.load_ballot(context.space, task.id).candidates
    selected = [entry for entry in all_candidates if candidate_id in (None, entry.id)]
    # Runs and checkpoints would reveal agent names.
    task_runs, task_checkpoints = (
        ([], []) if blind else (list_runs(db, task.id), list_latest_checkpoints(db, task.id))
    )
    local_runs = list_runs(db, task.id, context.space.replica)
    logs = {run.slot: context.space.get_run_path(task.id, f"{run.label}.log") for run in local_runs}
    answers = _find_answers_by_run(context, task.id)
    queue_task = status_cache.find_task(context.space.store_dir, task.id)
    in_review = [] if blind else list_review_diffs(context, selected, queue_task)
    task_answers = None
    if task.body.wants_answer:
        task_answers = build_task_answers(context.space, task, only=candidate_id, blind=blind)
    return Shown(
        task=task.id,
        title=task.body.title,
        prompt=task.prompt,
        base=task.body.base,
        candidates=[output.build_candidate_model(entry, blind=blind) for entry in selected],
        runs=[
            _build_run_details(
                run, logs.get(run.slot) if run in local_runs else None, answers.get(run)
            )
            for run in task_runs
        ],
        checkpoints=[
            CheckpointShape(run=entry.run, commit=entry.commit, n=entry.n, size=entry.size)
            for entry in task_checkpoints
        ],
        failures=[]
        if blind
        else output.list_failed_checks(
            context, task.id, [entry.id for entry in selected if entry.checks.failed]
        ),
        obeyed={
            entry.id: sensitive_files
            for entry in selected[:MAX_CANDIDATES_SCANNED]
            if (sensitive_files := output.find_sensitive_files(context, entry))
        },
        remarks=[]
        if blind
        else _list_review_comments(context, task, {entry.id for entry in selected}),
        in_review=in_review,
        review_reason=queue_task.why
        if in_review and queue_task and queue_task.state == "review"
        else "",
        forge=None if blind else read_forge_links(context.space).get(task.id),
        finding=RankingFinding() if blind else leaderboard.load_finding(context.space, task.id),
        answers=task_answers,
        texts={} if task_answers else read_texts(context.space, selected),
    )


def _list_review_comments(
    context: Context, task: Task, candidate_ids: Collection[str]
) -> list[ReviewCommentShape]:
    return [
        ReviewCommentShape(
            id=comment.id,
            candidate=comment.candidate,
            by=format_writer(comment.by, context.space.replica),
            text=comment.text,
            path=comment.path,
            line=comment.line,
            at=format_timestamp(comment.at),
        )
        for comment in list_review_comments(context.space.refresh_view(), task.id)
        if comment.candidate in candidate_ids
    ]


def _find_answers_by_run(context: Context, task: str) -> dict[Run, str | None]:
    db = context.space.refresh_view()
    return {
        run: question.answer
        for question in list_questions(db, get_trusted_replicas(db, context.space.replica), task)
        for run in list_runs(db, task, question.replica)
        if run.slot == question.slot
    }


def _build_run_details(run: Run, log: str | None, answer: str | None) -> ShownRun:
    return {
        "slot": run.slot,
        "agent": run.name,
        "status": run.status or "unfinished",
        "exit": run.exit,
        "duration_ms": run.duration_ms,
        "candidate": run.candidate,
        "note": run.note,
        "log": log if log and os.path.exists(log) else None,
        "answer": answer,
    }
