"""The names under which judges vote."""

import pytest

from waggle.agents.reviews.answer_jury import Judges
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_tally import Tally


@pytest.mark.parametrize(
    ("spec", "name"),
    [("sh ann.sh", "ann-judge"), ("sh judge.sh", "judge"), ("port-judge=sh a.sh", "port-judge")],
)
def test_a_name_says_judge_once(spec, name):
    assert list(Judges(named=spec).list_specs()) == [name]
    assert list(Judges(named=spec).list_specs(AnswerDecision())) == [name]


@pytest.mark.parametrize(
    "decision",
    [
        pytest.param(AnswerDecision(electorate=("*/judge-judge",)), id="a named voter"),
        pytest.param(
            AnswerDecision(tally=Tally(judges=frozenset({"here/judge-judge"}))), id="asked before"
        ),
        pytest.param(
            AnswerDecision(tally=Tally(authors=frozenset({"here/judge"}))), id="also an author"
        ),
    ],
)
def test_the_suffix_stays_where_the_question_relies_on_it(decision):
    assert list(Judges(named="sh judge.sh").list_specs(decision)) == ["judge-judge"]
