"""The pure rule that says what an open question needs next."""

from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.errors import WaggleError
from waggle.core.state.question_terms import apply_terms, replace_terms
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.answer_choice import AnswerEvidence, decide_answer
from waggle.core.votes.answer_rule import Terms, propose_next_step
from waggle.core.votes.answer_tally import count_answers
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.candidates import ProposedCandidate
from waggle.core.votes.question_records import RequestedBallot
from waggle.core.votes.track_records import VoterGroup
from waggle.core.votes.votes import Opinion

JUDGE = "here/judy-judge"


def build_answer(number, conclusion, author):
    fields = dict.fromkeys(ProposedCandidate.__struct_fields__)
    fields |= {"id": f"{conclusion}{number}", "author": author, "at": number}
    return BallotCandidate(**fields | {"result": conclusion, "content": '""'}, group=VoterGroup(""))


def propose(samples, *, votes=(), checks=None, requests=(), announced=(), **terms):
    """Return the action and its subject. Each letter of `samples` is one, and `?` is malformed."""
    authors = [f"here/model{number}" for number in range(len(samples))]
    answers = [
        build_answer(number, conclusion, authors[number])
        for number, conclusion in enumerate(samples)
        if conclusion != "?"
    ]
    tally = count_answers(
        answers,
        authors=frozenset(authors),
        votes=[Opinion(answer, voter, score, "") for voter, answer, score in votes],
        outcomes=checks,
        requests=requests,
        announced_judges=announced,
    )
    proposal = propose_next_step(Terms(has_check=checks is not None, **terms), tally)
    subject = "".join(item.first.result for item in proposal.conclusions)
    return proposal.action.value, subject or proposal.count


def judge(**scores):
    """Return the arguments for a ballot in which the judge gave `scores`, by answer."""
    return {
        "requests": [RequestedBallot(tuple(scores), (JUDGE,))],
        "votes": [(JUDGE, answer, score) for answer, score in scores.items() if score is not None],
    }


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        ("", ("sample", 2)),
        ("a", ("sample", 1)),
        ("aa", ("choose", "a")),
        ("ab", ("sample", 2)),
        ("a?", ("sample", 1)),
        ("abbb", ("choose", "b")),
        ("abcd", ("sample", 2)),
        ("abcde", ("ask a judge", 0)),
        ("?????", ("ask a person", 0)),
    ],
)
def test_a_lead_takes_only_the_samples_that_it_lacks(samples, expected):
    assert propose(samples, lead=2, attempts=6) == expected


@given(st.text("aab?c", min_size=12, max_size=12), st.integers(1, 4), st.integers(4, 12))
def test_sampling_in_rounds_stops_where_sampling_one_by_one_does(stream, lead, attempts):
    def find_leader(samples):
        counts = sorted(((samples.count(letter), letter) for letter in "abc"), reverse=True)
        return counts[0][1] if counts[0][0] - counts[1][0] >= lead else None

    taken = 0
    while (step := propose(stream[:taken], lead=lead, attempts=attempts))[0] == "sample":
        taken += step[1]
    assert taken <= attempts
    first = next((size for size in range(attempts + 1) if find_leader(stream[:size])), None)
    if first is None:
        assert step[0] != "choose"
    else:
        assert (step, taken) == (("choose", find_leader(stream[:first])), first)


@pytest.mark.parametrize(
    ("samples", "checks", "lead", "expected"),
    [
        ("aab", {}, 1, ("check", "ab")),
        ("aab", {"a0": False}, 1, ("check", "b")),
        ("aab", {"a0": False, "b2": True}, 1, ("choose", "b")),
        ("aab", {"a0": False, "b2": True}, 2, ("sample", 1)),
        ("aab", {"b2": True}, 1, ("choose", "b")),
        ("aa", {}, 2, ("check", "a")),
        ("aaaa", {"a0": False}, 1, ("ask a person", 0)),
    ],
)
def test_a_check_outranks_the_count(samples, checks, lead, expected):
    assert propose(samples, checks=checks, lead=lead, attempts=4) == expected


def test_nothing_but_an_approval_decides_a_question_for_a_person():
    answers = (build_answer(0, "a", "here/model0"), build_answer(1, "a", "here/model1"))
    tally = count_answers(
        answers, authors=frozenset("ab"), votes=[], outcomes=None, requests=(), announced_judges=()
    )
    values = {
        "approved": (None, "a1"),
        "elected": (frozenset(), frozenset({"a0"})),
        "chosen_at": ({}, {"a0": 1}),
        "relied_on_by": ({}, {"a0": "effect"}),
        "needs_approval": (False, True),
        "electorate": ((), (JUDGE,)),
        "terms": [Terms(lead=lead, attempts=4, needs_person=True) for lead in (0, 1, 3)],
    }
    for combination in product(*values.values()):
        fields = dict(zip(values, combination, strict=True))
        decision = decide_answer(AnswerEvidence(answers=answers, tally=tally, **fields))
        assert (decision.chosen and decision.chosen.id) == fields["approved"], fields
        assert decision.propose().action.value == "ask a person"


def test_no_vote_rescues_a_conclusion_that_failed_the_check():
    outcome = propose("aa", checks={"a0": False}, lead=1, attempts=2, **judge(a0=100))
    assert outcome == ("ask a person", 0)


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (0, 100, ("choose", "b")),
        (100, 100, ("ask a person", 0)),
        (0, 0, ("ask a person", 0)),
        (50, 0, ("ask a person", 0)),  # striking out the other one is not a lead
        (100, None, ("ask a judge", 0)),
    ],
)
def test_after_a_failed_count_the_judge_must_approve_exactly_one(first, second, expected):
    assert propose("aab", lead=2, attempts=3, **judge(a0=first, b2=second)) == expected


@pytest.mark.parametrize("lead", [0, 2])
def test_an_owed_ballot_comes_before_any_agreement(lead):
    assert propose("aaa", lead=lead, attempts=3, **judge(a0=None)) == ("ask a judge", 0)


@pytest.mark.parametrize(("is_named", "expected"), [(False, "ask a judge"), (True, "choose")])
def test_only_a_named_judge_takes_over_the_ballot_of_a_named_judge(is_named, expected):
    owed = RequestedBallot(("a0", "b1"), ("there/strict-judge",), is_named=True)
    later = RequestedBallot(("a0", "b1"), (JUDGE,), is_named)
    votes = judge(a0=100, b1=0)["votes"]
    assert propose("ab", attempts=2, votes=votes, requests=[later, owed])[0] == expected


@pytest.mark.parametrize("scores", list(product((0, 50, 100), repeat=3)))
def test_only_what_a_named_judge_has_approved_is_chosen(scores):
    ballot = judge(**dict(zip(("a0", "b1", "c2"), scores, strict=True)))
    ballot["requests"] = [RequestedBallot(("a0", "b1", "c2"), (JUDGE,), is_named=True)]
    action, subject = propose("abc", attempts=3, **ballot)
    approved = "".join(name for name, score in zip("abc", scores, strict=True) if score == 100)
    assert (subject if action == "choose" else "") == approved


def test_an_announced_judge_delays_the_choice_but_no_sample():
    announced = ["there/strict-judge"]
    assert propose("a", attempts=2, announced=announced) == ("sample", 1)
    assert propose("aa", attempts=2, announced=announced) == ("ask a judge", 0)
    ballot = judge(a0=100)
    assert propose("a", announced=announced, **ballot) == ("ask a judge", 0)
    ballot["requests"] = [RequestedBallot(("a0",), (JUDGE,), is_named=True)]
    assert propose("a", announced=announced, **ballot) == ("choose", "a")


def test_an_authors_approval_answers_no_objection():
    votes = [("here/model0-judge", "a0", 100), ("here/model1-judge", "a0", 0)]
    assert propose("ab", attempts=2, votes=votes) == ("choose", "b")
    assert propose("ab", attempts=2, votes=[*votes, ("here/pat", "a0", 100)]) == ("choose", "ab")


@pytest.mark.parametrize(
    ("rule", "terms", "expected"),
    [
        (None, {"lead": 1}, (1, 4)),
        (None, {"lead": 2}, (2, 8)),
        (None, {"lead": 5}, (5, 35)),
        (None, {"lead": 20}, (20, 100)),
        (None, {"check": "true"}, (1, 4)),
        ("ahead(3)", {}, (0, 1)),
        ("ahead(3)", {"attempts": 5}, (3, 5)),
        ("ahead(3)", {"check": "true"}, (3, 15)),
        ("ahead(3)", {"attempts": 2}, (0, 2)),
    ],
)
def test_terms_have_these_defaults(rule, terms, expected):
    body = apply_terms(TaskAdd(title="Which?", wants_answer=True, rule=rule), **terms)
    assert (body.lead, body.attempts) == expected


@pytest.mark.parametrize(
    ("fields", "terms", "problem"),
    [
        ({}, {"lead": 3, "attempts": 2}, "out of reach"),
        ({}, {"attempts": 17}, "at most 16"),
        ({}, {"check": " "}, "empty"),
        ({"rule": "support"}, {"lead": 2}, "cannot be combined with --rule"),
        ({"wants_answer": False}, {"lead": 2}, "apply only to a question"),
    ],
)
def test_contradictory_terms_are_refused(fields, terms, problem):
    with pytest.raises(WaggleError, match=problem):
        apply_terms(TaskAdd(**{"title": "Which?", "wants_answer": True, **fields}), **terms)


@pytest.mark.parametrize(
    ("samples", "evidence", "expected"),
    [
        ("aa", {}, "a"),
        ("ab", {}, None),
        ("ab", judge(a0=100, b1=0), None),
        ("aab", judge(a0=100, b2=0), "a"),
        ("aab", judge(a0=0, b2=100), None),
        ("aa", judge(a0=50) | {"announced": ["here/other-judge"]}, None),
        ("ab", {"votes": [("here/pat", "b1", 100), ("here/sam", "b1", 100)]}, "b"),
        ("aab", {"votes": [("here/model1", "a0", 100)]}, None),
        ("aabb", {"votes": [("here/pat", "a0", 100), ("here/pat", "a1", 100)]}, None),
    ],
)
def test_a_margin_counts_each_author_and_approver_once(samples, evidence, expected):
    proposal = propose(samples, margin=2, **evidence)
    assert proposal == (("choose", expected) if expected else ("ask a judge", 0))


@given(
    st.text("abc", min_size=1, max_size=6),
    st.lists(st.tuples(st.integers(0, 5), st.sampled_from([0, 50, 100])), max_size=6),
    st.integers(1, 3),
)
def test_a_margin_never_samples_and_chooses_only_what_is_ahead(samples, ballots, margin):
    support = {letter: samples.count(letter) for letter in "abc"}
    votes = []
    for voter, (position, score) in enumerate(ballots):
        index = position % len(samples)
        votes.append((f"here/voter{voter}", f"{samples[index]}{index}", score))
        support[samples[index]] += score == 100
    action, chosen = propose(samples, margin=margin, votes=votes)
    assert action != "sample"
    if action == "choose":
        assert support.pop(chosen) - max(support.values()) >= margin


def test_an_edit_keeps_the_meaning_that_ahead_was_stored_with():
    def edit(body, lead, attempts):
        edited = replace_terms(body, wants_answer=True, lead=lead, attempts=attempts)
        return edited.lead, edited.attempts, edited.margin

    stored = TaskAdd(title="Which?", wants_answer=True, rule="ahead(2)")
    assert edit(stored, 0, None) == (2, 8, 0)
    assert edit(apply_terms(stored), 0, 3) == (0, 3, 2)
    assert edit(apply_terms(stored), 2, None) == (2, 8, 0)


def test_a_vote_that_nobody_can_win_gives_the_score_and_the_options() -> None:
    answers = [
        build_answer(number, conclusion, f"here/model{number}")
        for number, conclusion in enumerate("aabb")
    ]
    tally = count_answers(
        answers,
        authors=frozenset(answer.author for answer in answers),
        votes=[],
        outcomes=None,
        requests=(),
        announced_judges=(),
    )
    reason = propose_next_step(Terms(lead=2, attempts=5), tally).reason
    assert reason.startswith("The agents disagree, 2 votes to 2.")
    assert "`--lead 2`" in reason
    assert "`--attempts 5`" in reason
