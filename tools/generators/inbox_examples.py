"""Made-up situations that give each kind of inbox item.

An example has only data: titles, ids, times, and what an agent or another program has said. Every
sentence of waggle's comes from the code that words it for users, so the page cannot go out of date.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from hashlib import sha256
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.runs.paused_agents import ClientBackoff
from waggle.base.actions import Reason, UserAction, format_reason
from waggle.base.git.private_refs import format_private_ref
from waggle.base.secretscan.scanner import SecretFinding
from waggle.base.shared_types import OfferedAnswer
from waggle.base.utils.clock import make_timestamp
from waggle.base.utils.ids import DEFAULT_SPACE
from waggle.base.utils.text import format_epoch_ms, shorten_id
from waggle.core.files.doubts import FileDoubts, RemovedLines
from waggle.core.ledger.effect_doubts import EffectDoubt
from waggle.core.ledger.effects import Effect
from waggle.core.ledger.stopped_sagas import StoppedSaga
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.journal.quarantine import QuarantinedContent, QuarantinedEntry
from waggle.core.log.view.last_word import RecordedDecision
from waggle.core.log.view.statement_log import IgnoredDecision
from waggle.core.membership.agent_status import AgentShape
from waggle.core.state.answers import EffectUse
from waggle.core.state.decision_text import describe_blocked_yes
from waggle.core.state.effect_shapes import EffectTask
from waggle.core.state.effect_tasks import build_key_prefix
from waggle.core.state.effects import EffectRequest, RecordedRequest
from waggle.core.state.facts import Fact
from waggle.core.state.fields import FieldWrite
from waggle.core.state.ignored_decisions import build_operator_trust_action, describe_operator
from waggle.core.state.registers import Register
from waggle.core.state.start_gate import build_pause_block, build_unknown_kind_block
from waggle.core.state.task_lists import TaskDependency
from waggle.core.state.tasks import Task, TaskAdd
from waggle.core.sync.replication_status import RemoteStatus
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.ballot import Ballot, BallotCandidate, CheckSummary
from waggle.core.votes.briefings import Briefing, ChangeReview
from waggle.core.votes.candidates import RulingEffect
from waggle.core.votes.outcome import parse_rule_expression, rank_candidates
from waggle.core.votes.rules import DEFAULT_RULE
from waggle.core.votes.stored_reasons import describe_failing_tests
from waggle.core.votes.track_records import VoterGroup
from waggle.core.votes.verdicts import Verdict
from waggle.core.winners.corrections import explain_overruled_uses
from waggle.forge.errors import make_missing_label_error
from waggle.forge.failure_text import describe_failure
from waggle.isolation.clients.output.client_errors import describe_outage
from waggle.workqueue.attention.decision_items import list_change_choices
from waggle.workqueue.attention.facts import (
    AttentionFacts,
    BlockedYes,
    InvalidLog,
    LateNo,
    OpenRace,
    StuckTask,
    TaskConflict,
)
from waggle.workqueue.attention.forge_items import build_wait_item, list_stopped_pulls
from waggle.workqueue.attention.forge_waits import ROUND_SUBJECT, ForgeWait
from waggle.workqueue.attention.items import AttentionKind, PossibleAnswer
from waggle.workqueue.attention.queue_notices import QueueNotice
from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask
from waggle.workqueue.effects import obstacles
from waggle.workqueue.effects.rule import (
    CommitRequest,
    Dependency,
    EffectFacts,
    decide_effect,
    explain_missing_approval,
)
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.rule import GoalAnswer, GoalFacts, decide_goal
from waggle.workqueue.integration.worker_notes import WorkerNote, WorkerPlans
from waggle.workqueue.integration.worker_records import WorkerRecord
from waggle.workqueue.records.forge import StoredPull
from waggle.workqueue.records.forge_entries import ForgePull
from waggle.workqueue.routines.routine_status import PeriodStatus, RoutineStatus
from waggle.workqueue.routines.schedules import describe_problem, parse_schedules
from waggle.workqueue.routines.timing import parse_timing
from waggle.workqueue.scheduling.owed_reviews import explain_due_review
from waggle.workqueue.scheduling.scheduler import describe_failed_attempts
from waggle.workqueue.settings.policy import WorkPolicy
from waggle.workqueue.workers.start_conditions import LOW_DISK_REASON


def _make_id(name: str) -> str:
    return sha256(name.encode()).hexdigest()


_LAPTOP = _make_id("laptop")
_SERVER = _make_id("server")
_TASK = _make_id("task")
_OTHER_TASK = _make_id("other task")
_CANDIDATE = _make_id("candidate")
_REQUEST = _make_id("request")
_COMMIT = _make_id("commit")[:40]
DEVICE_NAMES = {
    _LAPTOP: "laptop",
    shorten_id(_LAPTOP): "laptop",
    _SERVER: "server",
    shorten_id(_SERVER): "server",
}
_TITLE = "Raise shipping to 600 cents"
_QUESTION = "What is the total of invoice 114?"
_DEPLOYMENT = "Deploy the site"
_HOUR_MS = 3_600_000
_DAY_MS = 24 * _HOUR_MS
_NOW_MS = 1_799_226_000_000  # Wednesday 6 January 2027, 09:00 UTC

_FACTS = AttentionFacts(now_ms=_NOW_MS, replica=_LAPTOP, user_name="kim")
_QUEUE = QueueSummary(
    seen="", onto="main", to_land=0, tested=True, stuck="", counts={}, failed=[], for_you=[],
    resting=[], cost_microusd=None,
)  # fmt: skip


class Example(Struct, frozen=True):
    """A situation in which `facts` give exactly one item of `kind`."""

    kind: AttentionKind
    situation: str
    facts: AttentionFacts


def list_examples() -> list[Example]:
    """Return all examples. Those of one kind are in the order in which the page shows them."""
    return [
        *_iter_queue_examples(),
        *_iter_answer_examples(),
        *_iter_effect_examples(),
        *_iter_unattended_examples(),
        *_iter_race_examples(),
        *_iter_worker_examples(),
        *_iter_forge_examples(),
        *_iter_conflict_examples(),
        *_iter_late_examples(),
        *_iter_sync_examples(),
        *_iter_device_examples(),
    ]


def _build_example(kind: AttentionKind, situation: str, **facts: Any) -> Example:  # noqa: ANN401 - any field
    return Example(kind, situation, replace(_FACTS, **facts))


# --- the queue -----------------------------------------------------------------------------------


def _iter_queue_examples() -> Iterator[Example]:
    task = WaitingTask(task=_TASK, title=_TITLE, why="")
    question = replace(task, why="Should open orders get the new price too?")
    yield _build_example(
        "question",
        "An agent cannot go on without a reply from you.",
        queue=replace(_QUEUE, questions=[question]),
    )
    reply = OfferedAnswer(result=_CANDIDATE, text="Shipping already costs 600 cents.", accept="")
    yield _build_example(
        "question",
        "An agent thinks that its task needs no change.",
        queue=replace(_QUEUE, questions=[replace(task, offered_answers=(reply,))]),
    )
    failure = describe_failed_attempts(3, describe_failing_tests(["test_cart.py::test_total"]))
    yield _build_example(
        "failed",
        "Every attempt at a task has failed the tests.",
        queue=replace(_QUEUE, failed=[replace(task, why=failure)]),
    )
    yield _build_example(
        "stopped", "You have run `waggle stop` on a task.", queue=replace(_QUEUE, stopped=[task])
    )
    review = ChangeReview(
        reviewer="codex",
        decision="approved",
        risk="high",
        check="Open orders get the new price too.",
    )
    risky = replace(
        task,
        why=WorkPolicy(hold_risk="high").explain_risk_hold("high"),
        result=_CANDIDATE,
        briefing=Briefing(review=review),
    )
    yield _build_example(
        "review",
        "A change has passed the tests, but your settings ask for your approval.",
        queue=replace(_QUEUE, for_you=[risky]),
    )
    unreviewed = _build_notice(_TITLE, explain_due_review(_CANDIDATE))
    yield _build_example(
        "on hold",
        "A change needs the reviewer, and no running worker has one.",
        notices=(replace(unreviewed, candidate=_CANDIDATE),),
    )
    dropped = TaskDependency(id=_OTHER_TASK, state="dropped")
    yield _build_example(
        "dependency",
        "You have given up a task that another one needs.",
        stuck_tasks=[
            StuckTask(_build_task(depends=(_OTHER_TASK,)), [dropped], gone_title="Add prices")
        ],
    )


def _build_notice(title: str, reason: Reason) -> QueueNotice:
    why = format_reason(reason)
    return QueueNotice(task=_TASK, title=title, why=why, cause=reason.cause, actions=reason.actions)


def _build_task(depends: tuple[str, ...] = ()) -> Task:
    return Task(
        id=_TASK,
        by=f"{_LAPTOP}/kim",
        at=0,
        seq=1,
        body=TaskAdd(title=_TITLE, depends=depends),
        state="open",
        visible=True,
        conflicts=0,
        blockers=0,
        gone=0,
    )


def _iter_answer_examples() -> Iterator[Example]:
    yield _build_example(
        "answer",
        "A Python program has asked a question, and no worker is running.",
        shared_steps={_TASK: _QUESTION},
        unfinished={_TASK: ()},
    )
    decision = AnswerDecision(task=_TASK, chosen=_build_candidate("kim"))
    use = EffectUse(answer=_CANDIDATE, task=_TASK, key="pay-114", at=0)
    conflict = _build_notice(_QUESTION, explain_overruled_uses(decision, [use]))
    yield _build_example(
        "answer conflict",
        "You have corrected an answer after a payment had used it.",
        notices=(replace(conflict, done=True),),
    )


# --- effects, goals and routines -----------------------------------------------------------------


def _iter_effect_examples() -> Iterator[Example]:
    request = CommitRequest(id=_REQUEST, commit=_COMMIT)
    yield _build_example(
        "effect",
        "A task is assigned to the effect `deploy`, and all that it depends on has landed.",
        effects=(_build_effect(request=request),),
    )
    asked = RecordedRequest(
        id=_REQUEST,
        by=f"{_SERVER}/claude",
        body=EffectRequest(
            offer="deploy", values=("version=1.4",), effect="deploy-1.4", within_s=3600
        ),
        requested_ms=_NOW_MS,
        until_ms=_NOW_MS + _HOUR_MS,
    )
    yield _build_example("effect", "An agent has run `waggle ask`.", requests=[asked])
    outdated = _build_effect(dependencies=(Dependency(_OTHER_TASK, "outdated"),))
    yield _build_example(
        "on hold",
        "You have corrected an answer after an agent had made a change from it.",
        effects=(outdated,),
    )
    denied = _build_effect(request=replace(request, is_approved=False, denier="You"))
    yield _build_example("on hold", "You have denied a deployment.", effects=(denied,))
    yield _build_example(
        "failed",
        "The device that runs a deployment cannot reach the git remote.",
        effects=(_build_effect(is_target_stale=True),),
    )
    record = Effect(
        state="in doubt", what="", run="", runner=_SERVER, by="", first_ms=0, exit=1,
        said="upload: connection reset",
    )  # fmt: skip
    yield _build_example(
        "in doubt",
        "A deployment's command has failed halfway.",
        effects=(_build_effect(record=record),),
    )
    doubt = EffectDoubt(key="mail-114", run="", runner=_SERVER, at_ms=_NOW_MS, message="")
    yield _build_example(
        "in doubt", "A command that `waggle once` ran has failed silently.", doubts=[doubt]
    )
    saga = StoppedSaga(name="takedown-7", runner=_SERVER, at_ms=_NOW_MS, steps=("hide",))
    yield _build_example(
        "stopped saga", "A service was killed between two steps.", stopped_sagas=[saga]
    )
    change = WaitingTask(task=_OTHER_TASK, title=_TITLE, why="", result=_CANDIDATE)
    yield _build_example(
        "landing",
        "A deployment waits only for a change that is ready in the merge queue. The item also "
        "appears if a running `waggle work --land` leaves a change for you because of a "
        "[doubt](landing-rules.md#doubts).",
        effects=(_build_effect(dependencies=(Dependency(_OTHER_TASK, "unlanded"),)),),
        queue=replace(_QUEUE, to_land=1, results=[change], landing_results=(_CANDIDATE,)),
    )


def _build_effect(**circumstances: Any) -> EffectTask:  # noqa: ANN401 - any field of `EffectFacts`
    """Return the deployment as the server reports it under these circumstances."""
    key = build_key_prefix("deploy") + _TASK[:16]
    facts = EffectFacts(task=_TASK, key=key, onto="main", tip=_COMMIT, titles={_OTHER_TASK: _TITLE})
    facts = replace(facts, **circumstances)
    decision = decide_effect(facts, _NOW_MS)
    if facts.request is not None:
        reason = explain_missing_approval(_TASK, facts.request, facts.warning)
    else:
        held = obstacles.HeldEffect(task=_TASK, offer="deploy", key=key, other=decision.other)
        actions = obstacles.list_remedies(decision.obstacle, held)
        if not actions:
            device = format_device(_SERVER)
            actions = obstacles.list_generic_remedies(decision.state, _TASK, key, device)
        reason = Reason(decision.reason, actions)
    return EffectTask(
        task=_TASK,
        title=_DEPLOYMENT,
        offer="deploy",
        key=key,
        state=decision.state,
        why=format_reason(reason),
        request=facts.request.id if facts.request else None,
        device=_SERVER,
        since="",
        needs=(_OTHER_TASK,),
        cause=reason.cause,
        actions=reason.actions,
    )


def _iter_unattended_examples() -> Iterator[Example]:
    end = decide_goal(GoalFacts(number=3, rounds_max=3, is_checked=True, answer=GoalAnswer("no")))
    goal = GoalStatus(
        task=_TASK, title="Sell jam online", state="stopped", round=3, rounds_max=3, tasks=7,
        done=7, limit=end.limit, reason=end.reason, missing=("Add a checkout page",),
    )  # fmt: skip
    yield _build_example("goal", "A goal is still not met after its last round.", goals=(goal,))

    timing = parse_timing("0 7 * * *", "UTC")
    today_ms = _NOW_MS - 2 * _HOUR_MS
    skipped = PeriodStatus(start_ms=today_ms, time=timing.format_time(today_ms), state="skipped")
    unfinished = PeriodStatus(
        start_ms=today_ms - _DAY_MS,
        time=timing.format_time(today_ms - _DAY_MS),
        state="unfinished",
        open_tasks=(_TASK,),
    )
    yield _build_example(
        "routine",
        "Yesterday's run of a daily routine is still going.",
        routines=(RoutineStatus(name="brief", periods=(skipped, unfinished)),),
    )
    schedules = parse_schedules({"brief": {"cron": "0 7 * *", "tasks": "- Write my brief"}})
    problem = describe_problem("brief", schedules.problems["brief"])
    yield _build_example(
        "routine",
        "A routine's schedule has a typo.",
        routines=(RoutineStatus(name="brief", problem=problem),),
    )


# --- races ---------------------------------------------------------------------------------------


def _iter_race_examples() -> Iterator[Example]:
    passing = CheckSummary(passed=1, tests=2, fixes=2)
    verified = Verdict(kind="verified")
    claude = replace(_build_candidate("claude"), checks=passing, verdict=verified)
    codex = replace(_build_candidate("codex"), checks=passing, verdict=verified, size=20)
    failing = replace(
        codex,
        checks=CheckSummary(failed=1, tests=2, fails=1, fixes=1),
        verdict=Verdict(kind="failed", failing_tests=("test_cart.py::test_total",)),
    )
    won = _build_race(claude, failing)
    yield _build_example(
        "winner", "A race has ended, and one change passes the tests.", races=[won]
    )
    objections = [("codex", "It rounds the price down.")]
    yield _build_example(
        "objection",
        "An agent has voted against the winner of a race.",
        races=[replace(won, objections=objections)],
    )
    tied = _build_race(claude, codex)
    yield _build_example("tie", "Two different changes pass the same tests.", races=[tied])
    options = (PossibleAnswer(value="600", by="claude"), PossibleAnswer(value="0", by="codex"))
    yield _build_example(
        "tie-break",
        "waggle has found an input on which two such changes differ.",
        races=[replace(tied, call="shipping([])", options=options)],
    )
    yield _build_example(
        "failed", "No change in a race passes the tests.", races=[_build_race(failing)]
    )
    yield _build_example(
        "stopped", "You have pressed Ctrl-C during a race.", interrupted_races={_TASK: _TITLE}
    )


def _build_candidate(agent: str) -> BallotCandidate:
    return BallotCandidate(
        id=_make_id(agent), author=f"{_LAPTOP}/{agent}", local_replica=_LAPTOP, at=1,
        result=_make_id(f"result of {agent}"), group=VoterGroup(agent), commit=_COMMIT, base=None,
        size=10, content="", raced=1, ruling_effect=RulingEffect.NONE, tokens=None,
        confidence=None, supersedes=None, summary=None, flags=(), denied_hosts=(),
    )  # fmt: skip


def _build_race(*candidates: BallotCandidate) -> OpenRace:
    outcome = rank_candidates(Ballot(_TASK, candidates), parse_rule_expression(DEFAULT_RULE))
    return OpenRace(title=_TITLE, outcome=outcome, finding=outcome.finding, briefing=Briefing())


# --- workers and agents --------------------------------------------------------------------------


def _iter_worker_examples() -> Iterator[Example]:
    ready: dict[str, tuple[str, ...]] = {_TASK: (), _OTHER_TASK: ()}
    yield _build_example(
        "paused",
        "You have run `waggle pause`.",
        block=build_pause_block("release freeze", _NOW_MS, f"{_LAPTOP}/kim"),
        unfinished=ready,
    )
    yield _build_example(
        "blocked",
        "The server has a newer version of waggle, and uses one of its new features.",
        block=build_unknown_kind_block(_SERVER, "work.freeze"),
    )
    full_disk = WorkerPlans(obstacle=LOW_DISK_REASON.cause, obstacle_reason=LOW_DISK_REASON)
    yield _build_example("worker", "The disk is almost full.", workers=[_build_note(full_disk)])
    yield _build_example(
        "no worker",
        "The laptop has restarted while `waggle work` was running.",
        worker_records=[WorkerRecord(name="worker-1", started_ms=1, seen_ms=2)],
        unfinished=ready,
    )
    logged_out = ClientBackoff(
        name="claude", why=describe_outage("login"), until=None, device=_LAPTOP, error_kind="login"
    )
    yield _build_example(
        "agent", "An agent's login has expired.", queue=replace(_QUEUE, resting=[logged_out])
    )
    silent = AgentShape(
        replica=_SERVER, name="claude", state="lapsed", since=None, back=False, level=0, phi=None,
        seen=format_epoch_ms(_NOW_MS - _HOUR_MS), until=None, lease=0, session=None, model=None,
        vendor=None, roles=(), note="", doing=_TASK, reason="",
    )  # fmt: skip
    yield _build_example(
        "unresponsive",
        "An agent that you started yourself has taken a task, and has then gone silent.",
        agents=[silent],
        holders={_TASK: f"{_SERVER}/claude"},
    )


def _build_note(plans: WorkerPlans) -> WorkerNote:
    return WorkerNote(remote=None, branch="main", plans=plans)


def _iter_forge_examples() -> Iterator[Example]:
    error = make_missing_label_error("kim/shop", "waggle")
    cause = describe_failure(ROUND_SUBJECT, "", error.message)
    reason = Reason(cause, (UserAction(label=error.next_step),))
    failure = ForgeWait(subject=ROUND_SUBJECT, key=error.failure, reason=reason, is_failure=True)
    yield _build_example(
        "forge",
        "The label that gives issues to waggle does not exist on the forge, such as GitHub.",
        forge_items=[build_wait_item(failure, {}, _LAPTOP)],
    )
    pull = ForgePull(
        task=_TASK,
        number=12,
        branch="waggle/shipping",
        candidate=_CANDIDATE,
        needs_human="CI fails (lint), and the limit of 2 revisions is reached",  # as in the log
    )
    (stopped,) = list_stopped_pulls([StoredPull(body=pull, at=0)])
    yield _build_example(
        "pull request",
        "The checks of a pull request keep failing.",
        forge_items=[build_wait_item(stopped, {_TASK: _TITLE}, _LAPTOP)],
    )


# --- data and devices ----------------------------------------------------------------------------


def _iter_conflict_examples() -> Iterator[Example]:
    removal = RemovedLines(
        path="MEMORY.md", save=_make_id("save"), at="", device=_SERVER, reason="most", count=38,
        lines=(), restore="",
    )  # fmt: skip
    yield _build_example(
        "file conflict",
        "An agent has overwritten a file that you share with `waggle share`.",
        files=FileDoubts(removed=(removal,)),
    )
    later = FieldWrite(2, f"{_SERVER}/claude", _make_id("later edit"), json.dumps(1))
    earlier = FieldWrite(1, f"{_LAPTOP}/kim", _make_id("earlier edit"), json.dumps(3))
    conflict = TaskConflict(_build_task(), {"priority": Register((later, earlier))}, _NOW_MS)
    yield _build_example(
        "task conflict",
        "Two devices have edited a task before they synced.",
        task_conflicts=[conflict],
    )
    values = (_build_fact("20", f"{_SERVER}/claude"), _build_fact("12", f"{_LAPTOP}/codex"))
    yield _build_example(
        "fact conflict",
        "Two agents have recorded different values with `waggle fact add`.",
        fact_conflicts=[Register(values)],
    )


def _build_fact(value: str, writer: str) -> Fact:
    return Fact(
        id=_make_id(value), entity="ferry", attribute="capacity", value=value, source=None,
        writer=writer, at=make_timestamp(_NOW_MS), until=0, supersedes=(),
    )  # fmt: skip


def _iter_late_examples() -> Iterator[Example]:
    rejection = RecordedDecision(
        id=_make_id("rejection"),
        no_verb="rejected",
        writer=f"{_LAPTOP}/kim",
        at=make_timestamp(_NOW_MS - _HOUR_MS),
        places=(),
        saw={},
        reason="Open orders must keep their price.",
    )
    approval = replace(rejection, yes_verb="approved", writer=f"{_SERVER}/sam", reason="")
    blocked = BlockedYes(
        id=_make_id("conflict")[:12],
        text=describe_blocked_yes(approval, rejection, "the change", _LAPTOP),
        title=_TITLE,
        yes=approval,
        no=rejection,
        task=_TASK,
        actions=list_change_choices(_CANDIDATE, _TASK, is_withdrawn=False),
    )
    yield _build_example(
        "decision conflict",
        "You have rejected a change, and a colleague has approved it before a sync.",
        blocked_yeses={_CANDIDATE: blocked},
    )
    landed = LateNo(no=rejection, title=_TITLE, task=_TASK, change=_CANDIDATE, fate="reverting")
    yield _build_example(
        "too late",
        "You have rejected a change on the laptop, and the server has landed it before a sync.",
        late_noes=[landed],
    )
    denial = replace(rejection, no_verb="denied", reason="")
    started = LateNo(no=denial, title="Pay invoice 7", task=_TASK, request=_make_id("request"))
    yield _build_example(
        "too late",
        "You have denied an effect on the laptop, and the server has run it before a sync.",
        late_noes=[started],
    )


def _iter_sync_examples() -> Iterator[Example]:
    unreachable = RemoteStatus(
        tried_ms=_NOW_MS, trouble="offline", failing_ms=_NOW_MS - 2 * _DAY_MS
    )
    yield _build_example(
        "sync", "The git remote has been unreachable for two days.", remotes={"origin": unreachable}
    )
    finding = SecretFinding(place="config.py", line=4, rule="GitHub Token")
    content = QuarantinedContent(encoded="", key=None, paths=[], commits=[], findings=[finding])
    yield _build_example(
        "secret",
        "An agent's change contains something that looks like a token.",
        quarantined=[QuarantinedEntry(id=_make_id("secret"), draft=content)],
        quarantined_count=1,
    )
    yield _build_example(
        "unpushed", "An agent has worked on top of a commit that only you have.", unpushed=["ref"]
    )


def _iter_device_examples() -> Iterator[Example]:
    yield _build_example(
        "fork",
        "The server was restored from a backup, and has then continued to work.",
        forks={_SERVER: _make_id("last entry")},
    )
    ref = format_private_ref("refused", DEFAULT_SPACE, _SERVER, _COMMIT)
    yield _build_example(
        "invalid log",
        "What waggle fetched as the server's log has a wrong signature.",
        invalid_logs={_SERVER: InvalidLog(accepted=41, refs=[ref])},
    )
    yield _build_example(
        "untrusted", "You have set up the server, but have not trusted it.", untrusted={_SERVER: 2}
    )
    summary = f"approved {shorten_id(_CANDIDATE)} for task {shorten_id(_TASK)}"
    decision = IgnoredDecision(_NOW_MS, _SERVER, _make_id("operator"), summary)
    operator = describe_operator([decision], build_operator_trust_action(decision, DEFAULT_SPACE))
    yield _build_example(
        "ignored decision",
        "You have approved a change on the server, with a key that the laptop does not trust.",
        ignored_operators=[operator],
    )
    yield _build_example(
        "upgrade", "You have upgraded waggle only on the laptop.", older_devices=(_SERVER,)
    )
