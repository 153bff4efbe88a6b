"""Result types and text output that describe the integration branch and its tasks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence

import msgspec

from waggle.agents.races.offered_answers import list_offered_answers
from waggle.agents.races.running import format_running_details, list_running_agents
from waggle.agents.records.runs import filter_unjudged_tasks, list_race_tasks
from waggle.base.actions import format_action_lines
from waggle.base.shared_types import OfferedAnswer
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_count,
    format_truncated_list,
    join_sentences,
    quote_title,
    sanitize_line,
    shorten_id,
)
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.format.entry import format_writer
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_stage import TaskStage, count_stages
from waggle.core.task_actions import list_failure_actions
from waggle.core.votes.briefing_text import sort_riskiest_first
from waggle.core.votes.briefings import Briefing
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.finding_text import format_choices, list_choices
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.skipped_tests import SkippedTests, describe_skipped_tests
from waggle.core.votes.verdicts import Verdict
from waggle.core.votes.warning_list import (
    format_shared_warnings,
    group_shared_warnings,
    list_warnings,
    read_flags,
)
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.local_time import format_time
from waggle.interfaces.commands.output import verdict_text
from waggle.interfaces.commands.output.change_rows import (
    ChangeRow,
    build_review_row,
    format_change_rows,
    format_readiness,
    format_verdict_totals,
)
from waggle.interfaces.commands.output.notice_text import format_notices, format_other_targets
from waggle.interfaces.commands.output.offered_answers import (
    format_question_or_answers,
    get_waiting_label,
)
from waggle.interfaces.commands.output.untrusted_candidates import (
    count_untrusted_candidates,
    format_untrusted_candidates,
)
from waggle.interfaces.commands.states.forge_links import (
    ForgeLinks,
    format_brief_links,
    read_forge_links,
)
from waggle.interfaces.commands.states.stage_reader import read_queue_stages
from waggle.workqueue.attention.queue_notices import QueueNotice, build_notices
from waggle.workqueue.integration.refs import get_queue_branches
from waggle.workqueue.integration.reverts import (
    RevertedChange,
    describe_revert,
    list_reverted_changes,
)
from waggle.workqueue.integration.task_targets import (
    count_tasks_of_other_targets,
    format_onto_option,
)
from waggle.workqueue.landing.landing_holds import UNBLOCK_STEP
from waggle.workqueue.scheduling.queue_findings import load_finding
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_order import describe_deferred_retry, find_deferred_retries
from waggle.workqueue.scheduling.status_cache import select_races_outside_queue

SHOWN_MAX = 10
CHANGES_MAX = 30
STATES = (
    "failed",
    "needs_input",
    "review",
    "stopped",
    "running",
    "ready",
    "waiting",
    "done",
    "dropped",
)


class QueuedTaskState(Model, frozen=True, kw_only=True):
    """The state of a task in the queue."""

    task: str
    """The id of the task."""
    title: str
    """The title of the task."""
    state: str
    """The state of the task in the queue."""
    why: str
    """What it is waiting for, who is working on it, or why it or its last attempt failed."""
    result: str | None
    """The id of the task's candidate, if it has one."""
    agent: str | None
    """The agent that made the candidate."""
    base: str | None = None
    """The commit that the candidate is based on."""
    commit: str | None = None
    """The commit of `result`."""
    stands_on: tuple[str, ...] = ()
    """For a task on the integration branch: the tasks on that branch that it depends on."""
    verdict: Verdict | None = None
    """The verdict on `result`."""
    waits_for: tuple[str, ...] = ()
    """The tasks that have to be done or approved first."""
    forge: ForgeLinks | None = None
    """Its issue and pull request, if it has either."""
    finding: RankingFinding = RankingFinding()
    """What the task's candidates show about each other."""
    briefing: Briefing = Briefing()
    """What the author and the reviewer wrote about `result`."""
    offered_answers: tuple[OfferedAnswer, ...] = ()
    """What its agents answered instead of changing files, if that is what it waits with."""
    stage: TaskStage | None = None
    """The state that every view shows for the task."""
    is_approved: bool = False
    """Whether a person has approved `result`."""
    explains_conflict: bool = False
    """Whether `why` says why its latest candidate cannot be merged."""
    flags: tuple[str, ...] = ()
    """The warnings that `result` was published with, such as work that it lacks."""
    kept_both: tuple[str, ...] = ()
    """The files in which merging `result` kept both its lines and those of another change."""
    doubts: tuple[Doubt, ...] = ()
    """What keeps `result` from landing by itself."""


TaskStanding = QueuedTaskState  # the released name


class ExcludedCandidate(Model, frozen=True, kw_only=True):
    """An accepted candidate that is not on the integration branch, and the reason."""

    result: str
    """The id of the candidate."""
    task: str
    """The id of the task."""
    title: str
    """The title of the task."""
    why: str
    """Why it is not on the branch."""
    verdict: Verdict | None = None
    """The verdict on the candidate, if it has one."""


NotFitting = ExcludedCandidate  # the released name


class BranchShape(Model, frozen=True, kw_only=True):
    """The integration branch: what would land, and whether it passes the tests."""

    onto: str
    """The name of the target branch."""
    base: str
    """The commit of the target branch on which it is built."""
    tip: str
    """Its last commit."""
    tested: bool
    """Whether all its candidates passed the tests together."""
    results: list[QueuedTaskState]
    """What would land, in order."""
    taken_back: list[str]
    """Landed candidates that it reverts."""
    unfit: list[ExcludedCandidate]
    """The accepted candidates that are left out, with the reasons."""
    stuck: str
    """Why the integration branch is blocked, or empty if it is not."""
    tasks: list[QueuedTaskState]
    """All tasks that are neither done nor dropped."""
    counts: dict[str, int]
    """The number of tasks in each state."""
    tests_fail: bool = False
    """Whether it was tested, and tests fail that do not fail on the target."""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on it and are excused because the target fails them too."""
    verdicts: dict[str, int] = msgspec.field(default_factory=dict)
    """What would land, counted by verdict."""
    in_review: list[QueuedTaskState] = msgspec.field(default_factory=list)
    """Tasks whose candidates wait for approval, in the order of `waggle/review`."""
    held: list[QueuedTaskState] = msgspec.field(default_factory=list)
    """Finished tasks that stay on `waggle/review` until those in `waits_for` are approved."""
    review_tip: str | None = None
    """The last commit of `waggle/review`."""
    untrusted: dict[str, int] = msgspec.field(default_factory=dict)
    """The number of passing candidates that are ignored, by the untrusted device that made them."""
    race_counts: dict[str, int] = msgspec.field(default_factory=dict)
    """How many of the tasks in `counts` belong to races and not to the queue."""
    open_races: tuple[str, ...] = ()
    """The tasks in `tasks` that are `running` only because a race has claimed them."""
    notices: tuple[QueueNotice, ...] = ()
    """The tasks that do not start or land until a person acts."""
    other_targets: dict[str, int] = msgspec.field(default_factory=dict)
    """The number of tasks that have yet to land on each other branch."""
    selector: str = ""
    """The branch to pass to `--onto`; empty if it is this clone's primary target."""
    has_only_answers: bool = False
    """Whether every task asks for an answer, so that nothing can ever land."""
    stages: dict[str, int] = msgspec.field(default_factory=dict)
    """The queue's tasks without those of races, counted by the state that every view shows."""
    skipped_tests: SkippedTests | None = None
    """The tests that were skipped when it passed."""
    missing_ci_steps: Doubt | None = None
    """The steps of the project's CI that the tests leave out, and `[skipped]` does not name."""
    reverted: tuple[RevertedChange, ...] = ()
    """Why each of `taken_back` is reverted, and which candidate its task has afterwards."""


def build_branch_model(space: LocalSpace, snapshot: Snapshot) -> BranchShape:
    """Describe the branches and tasks of `snapshot` for text and JSON output."""
    queue, branch, scheduled = snapshot.queue, snapshot.branch, snapshot.tasks
    placed = [queue.candidates[candidate].task for candidate in branch.candidates]
    links = read_forge_links(space)
    states = snapshot.list_states()
    counts = Counter(states.values())
    stages = read_queue_stages(space, states, snapshot.waiting_questions)
    deferred = find_deferred_retries(queue, scheduled)
    kept_both = snapshot.review_branch.kept_both

    def describe(task: str) -> QueuedTaskState:
        model = _build_task_status_model(space, snapshot, task, placed, links, deferred)
        paths = kept_both.get(model.result or "", ())
        doubts = snapshot.list_change_doubts(model.result)
        return msgspec.structs.replace(
            model, stage=stages.get(task), kept_both=paths, doubts=doubts
        )

    results = [describe(task) for task in placed]
    unfinished = [
        describe(task.task) for task in scheduled.values() if task.state not in {"done", "dropped"}
    ]
    unfinished.sort(key=lambda task: (STATES.index(task.state), queue.tasks[task.task].at))
    order = {candidate: n for n, candidate in enumerate(snapshot.review_branch.candidates)}
    finished = [task for task in unfinished if task.result]
    finished.sort(key=lambda task: order.get(task.result or "", len(order)))
    races = select_races_outside_queue(list_race_tasks(space.refresh_view()), states, placed)
    return BranchShape(
        onto=snapshot.target.name,
        base=snapshot.target.commit,
        tip=snapshot.tip,
        tested=snapshot.has_passing_tip,
        results=results,
        taken_back=list(branch.reverted),
        reverted=list_reverted_changes(queue, branch),
        unfit=list_conflicting_candidates(snapshot),
        stuck=branch.blocked_reason,
        tasks=unfinished,
        counts={state: counts[state] for state in STATES if counts[state]},
        tests_fail=snapshot.trees[-1] in queue.failing,
        already_failing=snapshot.already_failing,
        skipped_tests=snapshot.skipped_tests,
        missing_ci_steps=snapshot.queue.missing_ci_steps,
        verdicts=verdict_text.count_labels(task.verdict for task in results),
        in_review=[task for task in finished if task.state == "review"],
        held=[task for task in finished if task.state == "waiting"],
        review_tip=snapshot.review_tips[-1],
        untrusted=count_untrusted_candidates(space),
        race_counts=dict(Counter[str](states[task] for task in races)),
        open_races=tuple(task for task in races if states[task] == "running"),
        notices=build_notices(space, snapshot.list_notices()),
        other_targets=count_tasks_of_other_targets(space, snapshot.target.name),
        selector=snapshot.target.selector,
        has_only_answers={task.wants_answer for task in queue.tasks.values()} == {True},
        stages=count_stages(stages[task] for task in stages.keys() - races),
    )


def _build_task_status_model(
    space: LocalSpace,
    snapshot: Snapshot,
    task: str,
    placed: Sequence[str],
    links: Mapping[str, ForgeLinks],
    deferred_retries: Collection[str],
) -> QueuedTaskState:
    queue, scheduled = snapshot.queue, snapshot.tasks[task]
    candidate = queue.candidates.get(scheduled.candidate or "")
    reason = scheduled.reason
    reason_is_shown = True
    if scheduled.state == "running":
        reason_is_shown = False
        agents = map(format_running_details, list_running_agents(space, task))
        reason = "; ".join(agents) or label_writer(reason, space.replica)
        if scheduled.progress:
            reason = join_sentences(reason, scheduled.progress)
    elif scheduled.state == "ready" and filter_unjudged_tasks(space.refresh_view(), [task]):
        reason_is_shown = False
        reason = (
            "Its agent has finished, but the change has not been tested or reviewed yet. `waggle "
            "work` does that."
        )
    elif task in deferred_retries:
        reason = describe_deferred_retry(scheduled)
    elif scheduled.state == "ready" and scheduled.ready_ms > space.runtime.now_ms():
        reason = join_sentences(
            f"A worker will try this task again at {format_time(scheduled.ready_ms)}.", reason
        )
    elif scheduled.state == "waiting" and not reason:
        titles = [queue.tasks[other].title for other in scheduled.waits_for if other in queue.tasks]
        reason = f"It is waiting for {format_truncated_list([*map(quote_title, titles)], 3)}."
    return QueuedTaskState(
        task=task,
        title=queue.tasks[task].title,
        state=scheduled.state,
        why=reason,
        result=scheduled.candidate,
        agent=format_writer(candidate.author, space.replica) if candidate else None,
        base=candidate.base if candidate else None,
        commit=candidate.commit if candidate else None,
        stands_on=tuple(other for other in queue.tasks[task].depends if other in placed),
        verdict=candidate.verdict if candidate else None,
        flags=read_flags(space.read_snapshot(), scheduled.candidate),
        is_approved=candidate is not None and candidate.approved,
        explains_conflict=scheduled.explains_conflict and reason_is_shown,
        waits_for=scheduled.waits_for,
        offered_answers=list_offered_answers(space, task, scheduled.reason)
        if scheduled.state == "needs_input"
        else (),
        forge=links.get(task),
        briefing=leaderboard.load_briefing(space, scheduled.candidate),
        finding=queue.findings.get(task) or load_finding(space, task, scheduled.candidate)
        if candidate or scheduled.state == "failed"
        else RankingFinding(),
    )


def list_conflicting_candidates(snapshot: Snapshot) -> list[ExcludedCandidate]:
    """Return the candidates of unfinished tasks that merge into neither branch, oldest first."""
    queue, reasons = snapshot.queue, snapshot.review_branch.excluded
    conflicting = sorted(
        (queue.candidates[candidate] for candidate in reasons), key=lambda candidate: candidate.at
    )
    return [
        ExcludedCandidate(
            result=candidate.id,
            task=candidate.task,
            title=queue.tasks[candidate.task].title,
            why=reasons[candidate.id],
            verdict=candidate.verdict,
        )
        for candidate in conflicting
        if snapshot.tasks[candidate.task].state != "done"
        if snapshot.tasks[candidate.task].candidate is None
    ]


def list_unfinished_tasks(
    branch: BranchShape,
) -> list[tuple[QueuedTaskState, ExcludedCandidate | None]]:
    """Return each task that is on neither branch, with its latest conflicting candidate."""
    on_review_branch = {task.task for task in (*branch.in_review, *branch.held)}
    latest = {candidate.task: candidate for candidate in branch.unfit}
    return [
        (task, latest.get(task.task)) for task in branch.tasks if task.task not in on_review_branch
    ]


def format_branch_status(branch: BranchShape) -> Iterator[str]:
    """Yield what would land, what waits for approval, and every other open task once."""
    landing = [*_format_integration_branch(branch), *format_untrusted_candidates(branch.untrusted)]
    review = list(_format_review_branch(branch))
    is_disputed = any(task.finding.needs_person for task in branch.in_review)
    yield from review + landing if is_disputed else landing + review
    yield from _format_unfinished_tasks(branch)
    yield from format_notices(branch.notices)
    yield from format_other_targets(branch.other_targets)


def _format_integration_branch(branch: BranchShape) -> Iterator[str]:
    if branch.results or branch.taken_back:
        yield _format_headline(branch)
    elif not branch.stuck and not branch.has_only_answers:
        if branch.unfit or branch.held:
            yield f"Nothing to land: no change is ready to land on {branch.onto}."
        else:
            yield f"Nothing to land: {branch.onto} already has every accepted change."
    for line in describe_revert(branch.reverted, "The next landing"):
        yield f"  {line}"
    shared = _group_shared_warnings(branch.results)
    shown = [
        ChangeRow(task, _list_warnings_and_links(task, shared))
        for position, task in enumerate(sort_riskiest_first(branch.results))
        if position < CHANGES_MAX or _must_be_listed(task)
    ]
    yield from format_change_rows(shown)
    if len(shown) < len(branch.results):
        yield (
            f"  … and {len(branch.results) - len(shown)} more. To list them all, run "
            f"{_format_json_command(branch)}."
        )
    yield from (f"  {line}" for line in format_shared_warnings(shared))
    if shown:
        yield f"  {format_verdict_totals(branch.results)}"
        first = shorten_id(shown[0].change.result or "")
        yield (
            "  To read the full report and the test results of a change, run `waggle show` with "
            f"its id, as in `waggle show {first}`."
        )
    if branch.already_failing:
        yield f"  {verdict_text.format_already_failing(branch.already_failing, branch.onto)}"
    if branch.skipped_tests:
        yield f"  {describe_skipped_tests(branch.skipped_tests)}"
    if branch.stuck:
        yield join_sentences("Nothing can land.", branch.stuck, UNBLOCK_STEP)


def _must_be_listed(task: QueuedTaskState) -> bool:
    """Return whether a change could be mistaken for a finished feature if it were only counted."""
    is_unproven = verdict_text.format_unverified_warning(task.verdict)
    return bool(is_unproven or task.flags or task.doubts)


def _format_json_command(branch: BranchShape) -> str:
    return f"`waggle next --json{format_onto_option(branch.selector)}`"


def _format_headline(branch: BranchShape) -> str:
    count = len(branch.results) + bool(branch.taken_back)
    name, _ = get_queue_branches(branch.selector)
    if branch.stuck:
        return f"{format_count(count, 'change')} on {name} cannot land."
    readiness = format_readiness(count, "land", tested=branch.tested, tests_fail=branch.tests_fail)
    return f"{readiness} The branch {name} has what would land on {branch.onto}:"


def _group_shared_warnings(tasks: Iterable[QueuedTaskState]) -> dict[str, list[str]]:
    return group_shared_warnings(
        (shorten_id(task.result or ""), list_warnings(task.verdict, task.flags, task.doubts))
        for task in tasks
    )


def _list_warnings_and_links(task: QueuedTaskState, shared: Container[str]) -> list[str]:
    """Return the lines below the row of `task`, without the warnings that are `shared`."""
    warnings = list_warnings(task.verdict, task.flags, task.doubts)
    lines = [warning for warning in warnings if warning not in shared and warning not in task.why]
    unproven = verdict_text.format_unverified_warning(task.verdict)
    if unproven and (reason := verdict_text.format_reason(task.verdict)) != unproven:
        lines.append(reason)  # It names test files that did not run.
    if task.forge:
        lines.append(format_brief_links(task.forge))
    return lines


def _format_finding(task: QueuedTaskState) -> Iterator[str]:
    lines = [
        *verdict_text.format_finding(task.finding, above=task.why),
        *format_choices(task.finding, queued=True),
    ]
    yield from (f"      {line}" for line in lines)


def _format_review_branch(branch: BranchShape) -> Iterator[str]:
    if not branch.in_review and not branch.held:
        return
    if branch.in_review:
        _, name = get_queue_branches(branch.selector)
        heading = (
            f"{_count_changes(branch.in_review)} in review, and will not land until you approve."
        )
        if branch.held:
            heading += f" {_count_changes(branch.held)} finished, but held for the reason below."
        yield f"{heading} The branch {name} has the code:"
    else:
        yield f"{_count_changes(branch.held)} finished, but cannot land yet:"
    shared = _group_shared_warnings((*branch.in_review, *branch.held))
    rows = [
        build_review_row(task, _list_warnings_and_links(task, shared))
        for task in sort_riskiest_first(branch.in_review)
    ]
    names = {task.task: shorten_id(task.result or task.task) for task in branch.tasks}
    for task in branch.held:
        behind = format_truncated_list(
            [names.get(other, shorten_id(other)) for other in task.waits_for], 5
        )
        reason = f"held: {sanitize_line(task.why, len(task.why))}"
        if behind:
            reason = f"held: This change depends on {behind}, which must be accepted first."
        rows.append(ChangeRow(task, [reason, *_list_warnings_and_links(task, shared)]))
    yield from format_change_rows(rows)
    yield from (f"  {line}" for line in format_shared_warnings(shared))
    yield from _format_review_advice(branch.in_review)


def _format_review_advice(in_review: Sequence[QueuedTaskState]) -> Iterator[str]:
    """Yield how to read and approve the changes `in_review`."""
    # One command for all would take a side in each disagreement, and pass over each doubt.
    agreed = [task for task in in_review if not list_choices(task.finding)]
    if not agreed:
        return
    yield (
        "To see why a change needs review, run `waggle show` with its id, as in `waggle show "
        f"{shorten_id(agreed[0].result or '')}`."
    )
    plain = [task for task in agreed if not any(doubt.needs_approval for doubt in task.doubts)]
    if len(in_review) == 1:
        subject, plain = "the change", agreed
    elif len(plain) < len(agreed):
        yield "To approve a change that has a doubt, run `waggle approve` with its id."
        subject = "the changes without a doubt or a disagreement"
    elif len(plain) < len(in_review):
        subject = "only the changes on which the agents do not disagree"
    else:
        subject = "all changes in review"
    if plain:
        command = verdict_text.format_approve_command([task.result or "" for task in plain])
        yield f"To approve {subject}, run `{command}`."


def _count_changes(tasks: Collection[QueuedTaskState]) -> str:
    return "1 change is" if len(tasks) == 1 else f"{len(tasks)} changes are"


def _format_unfinished_tasks(branch: BranchShape) -> Iterator[str]:
    counts = verdict_text.format_counts(branch.stages)
    yield f"All queued tasks: {counts}." if counts else "No tasks are queued."
    listed_elsewhere = {*branch.open_races, *(notice.task for notice in branch.notices)}
    unfinished = [
        (task, conflicting)
        for task, conflicting in list_unfinished_tasks(branch)
        if task.task not in listed_elsewhere
    ]
    shown = max(SHOWN_MAX, sum(task.state in {"failed", "needs_input"} for task, _ in unfinished))
    for task, conflicting in unfinished[:shown]:
        state: str = task.stage or task.state
        if task.state == "needs_input":
            state = get_waiting_label(task.offered_answers)
        heading = f"{state:<8} task {shorten_id(task.task)} {quote_title(task.title)}"
        if task.state == "needs_input":
            yield heading
            yield from format_question_or_answers(task.task, task.why, task.offered_answers)
            continue
        yield from verdict_text.format_heading_with_reason(heading, task.why)
        yield from _format_finding(task)
        if conflicting is not None and not task.explains_conflict:
            yield (
                f"  Its change {shorten_id(conflicting.result)} cannot be merged. "
                f"{sanitize_line(conflicting.why, len(conflicting.why))}"
            )
    if len(unfinished) > shown:
        yield (
            f"… and {len(unfinished) - shown} more. To list all unfinished tasks, run "
            f"{_format_json_command(branch)}."
        )
    if failed := [task.task for task, _ in unfinished if task.state == "failed"]:
        yield from format_action_lines(list_failure_actions(failed[0]))
    if branch.open_races:
        races, first = format_count(len(branch.open_races), "open race"), branch.open_races[0]
        yield (
            f"Apart from the queue, there {'is' if len(branch.open_races) == 1 else 'are'} "
            f"{races}. To see how the candidates of a race rank, run `waggle choose "
            f"{shorten_id(first)}`."
        )
