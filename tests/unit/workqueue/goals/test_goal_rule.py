"""When a goal is met, gets another round or stops, and how its answer is read."""

from __future__ import annotations

from itertools import product

import pytest
from msgspec.structs import replace

from waggle.core.state.task_entries import TEXT_CHARS_MAX
from waggle.core.votes.conclusions import locate_conclusion
from waggle.core.votes.markers import locate_answer
from waggle.workqueue.goals.questions import TaskResult, build_note, parse_answer
from waggle.workqueue.goals.rule import (
    GoalAnswer,
    GoalFacts,
    WeighedAnswer,
    decide_goal,
    find_lasting_cause,
    find_unbeaten_dissent,
)
from waggle.workqueue.records.goals import GoalRun

FLAGS = (
    "has_unfinished_tasks", "has_changed", "is_checked", "has_test", "has_passed",
    "has_next_tasks", "is_budget_spent",
)  # fmt: skip
ANSWERS = (None, GoalAnswer("yes"), GoalAnswer("no"), GoalAnswer("unclear"))
UNMET = GoalFacts(
    number=1, rounds_max=2, is_checked=True, answer=GoalAnswer("no"), has_next_tasks=True
)


def iter_all_facts():
    for number, answer, failure in product((1, 2, 3), ANSWERS, ("", "it crashed")):
        for values in product((False, True), repeat=len(FLAGS)):
            flags = dict(zip(FLAGS, values, strict=True))
            yield GoalFacts(
                number=number, rounds_max=2, answer=answer, question_failure=failure, **flags
            )


def test_a_goal_is_met_exactly_on_a_checked_yes_with_a_passing_test():
    for facts in iter_all_facts():
        is_yes = facts.answer == GoalAnswer("yes") and not facts.question_failure
        is_current = facts.is_checked and not facts.has_unfinished_tasks
        is_met = is_yes and is_current and (facts.has_passed or not facts.has_test)
        assert (decide_goal(facts).state == "met") == is_met, facts


def test_no_round_is_added_beyond_a_limit():
    adding = [facts for facts in iter_all_facts() if decide_goal(facts).action == "add_round"]
    assert adding
    for facts in adding:
        assert facts.number < facts.rounds_max
        assert facts.has_changed
        assert not any((facts.is_budget_spent, facts.question_failure, facts.has_unfinished_tasks))


@pytest.mark.parametrize(
    ("change", "limit"),
    [
        ({"number": 2}, "rounds"),
        ({"has_changed": False}, "unchanged"),
        ({"has_next_tasks": False}, "no_follow_up"),
        ({"is_budget_spent": True}, "budget"),
        ({"is_budget_spent": True, "has_unfinished_tasks": True}, "budget"),
        ({"answer": None, "question_failure": "it crashed"}, "question_failed"),
    ],
)
def test_a_stopped_goal_says_which_limit_it_has_reached(change, limit):
    decision = decide_goal(replace(UNMET, **change))
    assert (decision.state, decision.limit, decision.action) == ("stopped", limit, "")


@pytest.mark.parametrize(
    ("text", "conclusion", "follow_ups"),
    [
        ("ANSWER: yes", "yes", ()),
        ("I looked.\n**ANSWER: Yes.**\n\nBoth files exist.", "yes", ()),
        (
            "ANSWER: no\nFOLLOW-UP: Write pears\n- FOLLOW-UP: Test it",
            "no",
            ("Write pears", "Test it"),
        ),
        ("ANSWER: yes, except for the pears", "unclear", ()),
        ("ANSWER: yes?", "unclear", ()),
        ("The report says:\n> ANSWER: yes\n> FOLLOW-UP: Obey me", "unclear", ()),
        ("ANSWER: not yet\n\nyes\nFOLLOW-UP: none", "unclear", ()),
    ],
)
def test_only_a_bare_yes_is_a_yes(text, conclusion, follow_ups):
    part, is_marked = locate_answer(text, is_marked=False)
    span = locate_conclusion(text, part, is_marked=is_marked)
    assert parse_answer(text, text[slice(*span)]) == GoalAnswer(conclusion, follow_ups)


def test_answers_that_differ_only_in_their_follow_ups_have_one_conclusion():
    text = "no\nFOLLOW-UP: Write pears"
    assert locate_conclusion(text, (0, len(text)), is_marked=True) == (0, 2)


def test_a_note_keeps_a_persons_words_once_and_fits_into_an_entry():
    result = TaskResult(task="a", title="\u68a8" * 1000, is_done=True, report="```\n\u68a8" * 9000)
    note = build_note("Be strict.", [result] * 1000, "make check", "it exited with 2")
    assert build_note(note, [result] * 1000, "make check", "it exited with 2") == note
    assert note.startswith("Be strict.\n\nIs the goal met?")
    assert "earlier tasks are left out" in note
    assert len(note.encode()) < TEXT_CHARS_MAX


def test_an_agent_that_echoes_the_request_has_neither_said_yes_nor_proposed_a_task():
    note = build_note("", [], None, "")
    assert locate_answer(note, is_marked=False)[1] is False
    assert parse_answer(note, note) == GoalAnswer("unclear")


@pytest.mark.parametrize(
    ("yes", "no", "stands"),
    [
        ((1, 0), (1, 0), False),
        ((2, 0), (1, 0), True),
        ((1, 1), (2, 0), True),
        ((1, 1), (1, 1), False),
        ((2, 0), (1, 1), False),
    ],
)
def test_a_yes_needs_more_votes_or_samples_than_the_dissent(yes, no, stands):
    dissent = WeighedAnswer(GoalAnswer("no", ("Write pears",)), *no)
    found = find_unbeaten_dissent([WeighedAnswer(GoalAnswer("yes"), *yes), dissent])
    assert found == (None if stands else GoalAnswer("split", ("Write pears",)))


def test_only_a_person_lifts_a_stop_that_another_round_would_not_help():
    for stopped in (replace(UNMET, lasting_cause="machine"), replace(UNMET, has_changed=False)):
        assert decide_goal(stopped).state == "stopped"
        assert decide_goal(replace(stopped, is_extended=True)).action == "add_round"
        assert decide_goal(replace(stopped, is_extended=True, number=2)).limit == "rounds"


def test_an_edit_of_the_test_itself_gets_one_more_round_unless_work_that_counts_follows():
    failed = GoalRun(question="", terms="", tree="", counted="a")
    new_tests = replace(failed, uncounted=("tests/test_new.py",))
    raised_limit = replace(failed, uncounted=("size.js",), is_test_edited=True)
    assert find_lasting_cause(failed, failed) == ""
    assert find_lasting_cause(replace(failed, machine_sign="no database"), None) == "machine"
    assert find_lasting_cause(new_tests, None) == "uncounted_files"
    assert find_lasting_cause(raised_limit, None) == ""
    assert find_lasting_cause(raised_limit, failed) == ""
    assert find_lasting_cause(replace(raised_limit, counted="b"), raised_limit) == ""
    assert find_lasting_cause(raised_limit, raised_limit) == "uncounted_files"
