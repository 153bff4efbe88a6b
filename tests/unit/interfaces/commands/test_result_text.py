"""The commands on results say what happened first, keep every warning, and advise as actions."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from waggle.agents.races.race import Failure
from waggle.base.actions import UserAction, format_command_line
from waggle.core.votes.briefings import Briefing, ChangeReview
from waggle.core.votes.verdicts import Verdict
from waggle.interfaces.commands.race.message import SentMessage, format_sent_message
from waggle.interfaces.commands.race.output import RaceResult, RunShape, format_race
from waggle.interfaces.commands.race.stop import StoppedRace, stop
from waggle.interfaces.commands.results.apply import AppliedShape, apply
from waggle.interfaces.commands.results.approve import (
    Approvals,
    Decision,
    Rejected,
    approve,
    reject,
)
from waggle.interfaces.commands.results.output import (
    CandidateShape,
    Choice,
    PlaceShape,
    format_ranking,
)
from waggle.interfaces.commands.results.question import Asked, QuestionShape, SideShape, question

DECISION = Decision(
    candidate="c", task="t", title="Tax", agent="ann", verdict=Verdict(kind="verified")
)
CANDIDATE = CandidateShape(
    id="c", author="ann", commit="1", size=1, confidence=None, checks={}, votes={}, answers={},
    tests={"ran": 470, "failed": 0, "breaks": 0}, tested="468/470 passed, 2 skipped",
    breaks_edited=0, taken_back=(), edited_tests=(), flags=(), summary=None, at="",
    verdict=Verdict(kind="verified"),
)  # fmt: skip


def split_lines(lines: Iterable[str | UserAction]) -> tuple[str, list[str]]:
    """Return the sentences, which must name no command, and the commands of the actions."""
    shown = list(lines)
    text = "\n".join(line for line in shown if isinstance(line, str))
    assert "`waggle" not in text
    return text, [format_command_line(line) for line in shown if isinstance(line, UserAction)]


def build_choice(candidate: CandidateShape) -> Choice:
    return Choice(
        task="t", title="Tax", status="leading", rule="", what_if=False, winner=candidate,
        rivals=[], places=[PlaceShape(rank=1, candidate=candidate, by="only", why="")], why=[],
        said="", disagreed=[],
    )  # fmt: skip


def show_race(candidate: CandidateShape, failing: tuple[str, ...] = ()) -> str:
    run = RunShape(
        slot=1, agent="ann", status="done", duration_ms=0, candidate=candidate.id, note="",
        until=None, tokens=None, cost_microusd=None, model=None,
    )  # fmt: skip
    failure = Failure(agent="ann", command="pytest", output="", log="", failing=failing)
    result = RaceResult(
        task="t", status="leading", winner=candidate, rivals=[], why=[], runs=[run],
        failures=[failure] if failing else [], touched=[], unfinished=[], kept={}, equals=0,
        questions=[], choice=build_choice(candidate), passed=not failing,
    )  # fmt: skip
    return "\n".join(format_race(result))


def test_a_rejection_says_what_it_cannot_undo() -> None:
    result = Rejected(
        results=["c"], instead={"t": None}, rejected=[replace(DECISION, state="failed")],
        landed=["c"], deployed=["It ran."],
    )  # fmt: skip
    text, commands = split_lines(reject.show(result))
    assert text.startswith("Rejected ann's change for “Tax”")
    assert all(part in text for part in ("task has failed", "will revert 1", "It ran."))
    assert commands == ["waggle task edit t --note TEXT", "waggle land", "waggle approve c"]


def test_a_rejection_asks_for_a_worker_only_if_no_worker_runs() -> None:
    decision = replace(DECISION, state="ready")
    result = Rejected(results=["c"], instead={"t": None}, rejected=[decision])
    assert split_lines(reject.show(result))[1] == ["waggle work", "waggle approve c"]
    text, commands = split_lines(reject.show(replace(result, has_worker=True)))
    assert "A worker is running" in text
    assert commands == ["waggle approve c"]


def test_an_approval_keeps_its_warnings_and_its_branch() -> None:
    verdict = Verdict(kind="verified", is_review_owed=True)
    decision = replace(DECISION, verdict=verdict, state="done", landed="d")
    result = Approvals(
        ruling="r", task="t", candidate="c", approved=[decision], released=[], to_land=2, onto="v1"
    )
    text, commands = split_lines(approve.show(result))
    assert text.startswith("Approved ann's change for “Tax”")
    assert "reviewer has not seen" in text
    assert commands == ["waggle reject d --reason TEXT", "waggle land --onto v1"]


def test_apply_does_not_claim_a_submodule_and_does_not_cut_a_warning() -> None:
    flag = f"{'Long. ' * 50}Run `git mv a b`."
    result = AppliedShape(
        task="t", candidate="c", author="ann", paths=[], submodules=["lib"], flags=(flag,)
    )
    text, _ = split_lines(apply.show(result))
    assert text.startswith("Applying ann's changes did not change any file")
    assert flag in text


def test_a_tie_break_says_if_there_is_nothing_to_ask() -> None:
    result = Asked(task="t", questions=[], leads="ann")
    assert "no input on which" in split_lines(question.show(result))[0]
    asked = QuestionShape(call="f(1)", answers=[SideShape(value="2", agents=["ann"])], answer=None)
    _, commands = split_lines(question.show(replace(result, questions=[asked])))
    assert commands == ["waggle question t --answer N", "waggle question t --value TEXT"]


def test_a_stopped_race_is_named_and_can_be_resumed() -> None:
    result = StoppedRace(task="t", title="Tax", agent=None, status=None, candidate=None)
    text, commands = split_lines(stop.show(result))
    assert text.startswith("Stopped the race for “Tax”")
    assert commands == ["waggle race --resume --task t"]


def test_a_message_that_reached_some_agents_says_what_it_waits_for() -> None:
    result = SentMessage(task="t", message="m", delivered_to=["ann"], waiting="Later.", missed=[])
    delivered, waiting = format_sent_message(result)
    assert "delivered to ann" in delivered
    assert waiting.endswith("Later.")


def test_a_race_counts_the_failing_tests_and_then_names_them() -> None:
    tests = {"ran": 470, "failed": 3, "breaks": 3}
    failed = replace(CANDIDATE, tests=tests, verdict=Verdict(kind="failed"))
    assert "3 tests fail: a, b and 1 more" in show_race(failed, ("a", "b", "c"))
    unfixed = replace(failed, tests=tests | {"failed": 1, "breaks": 0})
    assert "1 test still fails: a" in show_race(unfixed, ("a",))


def test_a_long_row_keeps_the_number_of_skipped_tests() -> None:
    assert "468/470 passed, 2 skipped" in show_race(replace(CANDIDATE, author="a" * 40))


def test_a_race_does_not_cut_the_reason_of_a_verdict() -> None:
    reason = "A hook says no. " * 10 + "Fix it."
    assert reason in show_race(replace(CANDIDATE, verdict=Verdict(kind="failed", reason=reason)))


def test_a_ranking_names_a_persons_approval_before_the_reviewers() -> None:
    review = ChangeReview(reviewer="codex", decision="approved", risk="high", reason="", check="")
    verdict = Verdict(kind="needs_review", approved_by="codex")
    candidate = replace(
        CANDIDATE, verdict=verdict, decision="approved", briefing=Briefing(review=review)
    )
    text = "\n".join(format_ranking(build_choice(candidate)))
    assert text.index("approved by a person") < text.index("codex")
    assert "approved by a person" in show_race(candidate)
