"""What `work`, `next`, `land` and `status` show of the branch and its tasks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

import msgspec

from waggle.base.shape import Shape
from waggle.base.words import clock, counted, few, printable, short
from waggle.choice.verdicts import Verdict
from waggle.log.entry import called
from waggle.ops import verdict_text
from waggle.space import LocalSpace
from waggle.work.picture import Picture

SHOWN_MAX = 10
STATES = ("failed", "needs_input", "review", "running", "ready", "waiting", "done", "dropped")
_STATE_NAMES = {"review": "in review", "needs_input": "with a question"}


class TaskStanding(Shape, frozen=True, kw_only=True):
    """How a task stands."""

    task: str
    title: str
    state: str
    why: str
    """What it waits for, who works on it, or why it or its last attempt failed."""
    result: str | None
    agent: str | None
    """Who made the result."""
    base: str | None = None
    """The commit that the result was made on, and what changed since is the result."""
    commit: str | None = None
    stands_on: tuple[str, ...] = ()
    """Of a task on the branch: those there that it depends on."""
    verdict: Verdict | None = None
    """The verdict on `result`."""
    waits_for: tuple[str, ...] = ()
    """The tasks that have to be done or approved first."""


class NotFitting(Shape, frozen=True, kw_only=True):
    """A result that would count, and why it does not stand on the branch."""

    result: str
    task: str
    title: str
    why: str
    verdict: Verdict | None = None


class BranchShape(Shape, frozen=True, kw_only=True):
    """The branch: what would land, and whether it passes."""

    onto: str
    """The target's name."""
    base: str
    tip: str
    tested: bool
    """Whether all of it passed the tests together."""
    results: list[TaskStanding]
    """What would land, in order."""
    taken_back: list[str]
    """Results that have landed and that it reverses."""
    unfit: list[NotFitting]
    stuck: str
    tasks: list[TaskStanding]
    """All tasks but those that are done and those that were dropped."""
    counts: dict[str, int]
    """Tasks by state."""
    tests_fail: bool = False
    """Whether it was tested, and tests fail that do not fail on the target."""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on it and are excused because the target fails them too."""
    verdicts: dict[str, int] = msgspec.field(default_factory=dict)
    """What would land, counted by verdict."""
    in_review: list[TaskStanding] = msgspec.field(default_factory=list)
    """Tasks whose candidates wait for approval, in the order of `waggle/review`."""
    held: list[TaskStanding] = msgspec.field(default_factory=list)
    """Finished tasks that stay on `waggle/review` until those in `waits_for` are approved."""
    review_tip: str | None = None
    """The last commit of `waggle/review`."""


def branch_shape(space: LocalSpace, picture: Picture) -> BranchShape:
    """Describe the branches and tasks of `picture` for people and programs."""
    work, branch, scheduled = picture.work, picture.branch, picture.tasks
    placed = [work.results[candidate].task for candidate in branch.results]
    results = [_describe_task(space, picture, task, placed) for task in placed]
    counts = Counter[str](task.state for task in scheduled.values())
    unfinished = [
        _describe_task(space, picture, task.task, placed)
        for task in scheduled.values()
        if task.state not in {"done", "dropped"}
    ]
    unfinished.sort(key=lambda task: (STATES.index(task.state), work.tasks[task.task].at))
    order = {candidate: n for n, candidate in enumerate(picture.review_branch.results)}
    finished = [task for task in unfinished if task.result]
    finished.sort(key=lambda task: order.get(task.result or "", len(order)))
    return BranchShape(
        onto=picture.target.name,
        base=picture.target.commit,
        tip=picture.tip,
        tested=picture.is_tested,
        results=results,
        taken_back=list(branch.taken_back),
        unfit=_list_unfit(picture),
        stuck=branch.stuck,
        tasks=unfinished,
        counts={state: counts[state] for state in STATES if counts[state]},
        tests_fail=picture.trees[-1] in work.failing,
        already_failing=picture.already_failing,
        verdicts=verdict_text.count_labels(task.verdict for task in results),
        in_review=[task for task in finished if task.state == "review"],
        held=[task for task in finished if task.state == "waiting"],
        review_tip=picture.review_tips[-1],
    )


def _describe_task(
    space: LocalSpace, picture: Picture, task: str, placed: Sequence[str]
) -> TaskStanding:
    work, scheduled = picture.work, picture.tasks[task]
    candidate = work.results.get(scheduled.result or "")
    why = scheduled.why
    if scheduled.state == "running":
        why = called(why, space.replica)
    elif scheduled.state == "ready" and scheduled.ready_ms > space.outside.now_ms():
        why = f"again at {clock(scheduled.ready_ms)}: {why}"
    elif scheduled.state == "waiting" and not why:
        titles = [work.tasks[other].title for other in scheduled.waits_for if other in work.tasks]
        why = f"for {few(titles, 3)}"
    return TaskStanding(
        task=task,
        title=work.tasks[task].title,
        state=scheduled.state,
        why=why,
        result=scheduled.result,
        agent=called(candidate.author, space.replica) if candidate else None,
        base=candidate.base if candidate else None,
        commit=candidate.commit if candidate else None,
        stands_on=tuple(other for other in work.tasks[task].depends if other in placed),
        verdict=candidate.verdict if candidate else None,
        waits_for=scheduled.waits_for,
    )


def _list_unfit(picture: Picture) -> list[NotFitting]:
    """Return the candidates of unfinished tasks that fit on neither branch, the oldest first."""
    work, reasons = picture.work, picture.review_branch.unfit
    unfit = sorted((work.results[candidate] for candidate in reasons), key=lambda made: made.at)
    return [
        NotFitting(
            result=candidate.id,
            task=candidate.task,
            title=work.tasks[candidate.task].title,
            why=reasons[candidate.id],
            verdict=candidate.verdict,
        )
        for candidate in unfit
        if picture.tasks[candidate.task].state != "done"
        if picture.tasks[candidate.task].result is None
    ]


def list_unfinished(shape: BranchShape) -> list[tuple[TaskStanding, NotFitting | None]]:
    """Return each task that is on neither branch, with its latest candidate that does not fit."""
    on_review_branch = {task.task for task in (*shape.in_review, *shape.held)}
    latest = {candidate.task: candidate for candidate in shape.unfit}
    return [
        (task, latest.get(task.task)) for task in shape.tasks if task.task not in on_review_branch
    ]


def show_branch(shape: BranchShape) -> Iterator[str]:
    """Yield what would land, what waits for approval, and every other open task once."""
    yield from _show_next(shape)
    yield from _show_review(shape)
    yield from _show_tasks(shape)


def _show_next(shape: BranchShape) -> Iterator[str]:
    if shape.results or shape.taken_back:
        verdicts = f" ({verdict_text.format_counts(shape.verdicts)})" if shape.verdicts else ""
        candidates = counted(len(shape.results), "candidate")
        yield f"{candidates} on waggle/next{verdicts}, {_format_test_state(shape)}"
    elif not shape.stuck:
        yield f"nothing to land: {shape.onto} has everything that was accepted"
    if shape.already_failing:
        yield f"  {verdict_text.format_already_failing(shape.already_failing, shape.onto)}"
    # What no test proves is never left out: it could be mistaken for a finished feature.
    latest = {task.task for task in shape.results[-SHOWN_MAX:]}
    shown = [
        task
        for task in shape.results
        if task.task in latest or verdict_text.format_caveat(task.verdict)
    ]
    for task in shown:
        yield _format_candidate(task)
        yield from _show_accepted_verdict(task.verdict)
    if len(shown) < len(shape.results):
        yield f"  and {len(shape.results) - len(shown)} more: `waggle next --json` has all"
    if shape.taken_back:
        yield f"taken back: {few([short(candidate) for candidate in shape.taken_back], 5)}"
    if shape.stuck:
        yield f"nothing can land: {shape.stuck}"


def _format_test_state(shape: BranchShape) -> str:
    if shape.tested:
        return f"tested together: {'no new failures' if shape.already_failing else 'they pass'}"
    return "tested together: tests fail" if shape.tests_fail else "not tested together yet"


def _format_candidate(task: TaskStanding) -> str:
    agent = printable(task.agent or "", 40)
    return f"  {short(task.result or '')}  {printable(task.title, 60)}  ({agent})"


def _show_accepted_verdict(verdict: Verdict | None) -> Iterator[str]:
    lines = verdict_text.format_verdict_lines(verdict, accepted=True, brief=True)
    yield from (f"      {line}" for line in lines)


def _show_review(shape: BranchShape) -> Iterator[str]:
    if not shape.in_review and not shape.held:
        return
    if shape.in_review:
        held = f", {len(shape.held)} held" if shape.held else ""
        yield f"on waggle/review: {len(shape.in_review)} in review{held}"
    else:
        yield f"{len(shape.held)} finished and held"
    for task in shape.in_review:
        yield _format_candidate(task)
        yield from verdict_text.format_with_reason("      needs review", task.why)
        if task.verdict and not task.verdict.awaits_review:  # A rule asks for it, not the tests.
            yield from _show_accepted_verdict(task.verdict)
        else:
            evidence = verdict_text.format_evidence(task.verdict, brief=True, reason=task.why)
            yield from (f"      {line}" for line in evidence)
    names = {task.task: short(task.result or task.task) for task in shape.tasks}
    for task in shape.held:
        behind = few([names.get(other, short(other)) for other in task.waits_for], 5)
        yield f"{_format_candidate(task)}  held behind {behind}"
        yield from _show_accepted_verdict(task.verdict)
    if shape.in_review:
        candidates = [task.result or "" for task in shape.in_review]
        yield f"read the changed tests: `waggle show {short(candidates[0])}`"
        yield f"release everything: `{verdict_text.format_approve_command(candidates)}`"


def _show_tasks(shape: BranchShape) -> Iterator[str]:
    counts = {**shape.counts, "held": len(shape.held)}
    counts["waiting"] = counts.get("waiting", 0) - len(shape.held)
    named = {_STATE_NAMES.get(state, state): count for state, count in counts.items() if count}
    yield f"tasks: {verdict_text.format_counts(named)}" if named else "no tasks"
    unfinished = list_unfinished(shape)
    shown = max(SHOWN_MAX, sum(task.state in {"failed", "needs_input"} for task, _ in unfinished))
    for task, unfit in unfinished[:shown]:
        state = "question" if task.state == "needs_input" else task.state
        heading = f"{state:<8} {short(task.task)}  {printable(task.title, 50)}"
        if task.state == "needs_input":
            yield heading
            yield from verdict_text.format_question(task.task, task.why)
            continue
        yield from verdict_text.format_with_reason(heading, task.why)
        if unfit is not None and not task.why.endswith(unfit.why):
            yield f"  {short(unfit.result)} does not fit: {printable(unfit.why, len(unfit.why))}"
    if len(unfinished) > shown:
        yield f"and {len(unfinished) - shown} more: `waggle next --json` has all"
