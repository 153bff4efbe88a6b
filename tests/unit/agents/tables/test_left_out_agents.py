"""An agent that was clearly worse stays out until as many known rows clear it."""

from msgspec.structs import replace

from waggle.agents.tables.left_out_agents import list_kept_out, update_left_out
from waggle.agents.tables.listing import TableListing
from waggle.agents.tables.track_record import KnownOutcome, replay_known_rows, select_agents

LISTING = TableListing(
    name="table",
    question="",
    source="first.csv",
    schema="",
    lead=2,
    attempts=None,
    limit=None,
    compared_fields=(),
    has_other_evidence=False,
    agents={name: f"model {name}" for name in "wab"},
    rows=[],
)


def score(count, wrong="", names="wab", first=0, unusable=""):
    samples = {name: ["no" if name in wrong else "yes"] for name in names}
    outcome = KnownOutcome(samples, frozenset(["yes"]), frozenset(unusable))
    return [replace(outcome, step=str(first + number)) for number in range(count)]


def run(listing, outcomes, names="wab"):
    return replace(listing, left_out=update_left_out(listing, names, outcomes))


def test_fewer_rows_neither_clear_an_agent_nor_lower_the_number_that_would():
    listing = run(LISTING, score(10, wrong="w"))
    for outcomes in (score(9), score(6, wrong="w"), [], score(20, names="ab")):
        listing = run(listing, outcomes)
        assert list_kept_out(listing, score(9)) == ["w"]
    assert list_kept_out(listing, score(10)) == []
    assert run(listing, score(10)).left_out == {}
    assert len(run(listing, score(12, wrong="w")).left_out["w"].steps) == 12


def test_an_outage_or_unusable_replies_keep_no_agent_out():
    assert run(LISTING, score(10, names="ab")).left_out == {}
    assert run(LISTING, score(10, wrong="w", unusable="w")).left_out == {}


def test_an_agent_that_the_lead_needs_is_asked_but_not_cleared():
    assert run(LISTING, score(10, wrong="w"), "wa").left_out == {}
    listing = run(run(LISTING, score(10, wrong="w")), score(10, wrong="w"), "wa")
    assert select_agents("wa", {}, 2, list_kept_out(listing, [])) == ["a", "w"]


def test_the_lead_takes_the_better_of_two_agents_that_are_kept_out():
    outcomes = score(6, wrong="wa") + score(6, wrong="w", first=6)
    listing = run(replace(LISTING, lead=1), outcomes)
    assert select_agents("wab", {}, 2, list_kept_out(listing, [])) == ["b", "a"]


def test_another_model_does_not_inherit_the_record_of_its_name():
    outcomes = score(10, wrong="w")
    listing = replace(run(LISTING, outcomes), agents=LISTING.agents | {"w": "new"})
    assert list_kept_out(run(listing, outcomes), []) == []
    assert list_kept_out(run(listing, score(6, wrong="w", first=10)), []) == ["w"]


def test_the_estimate_replays_only_the_agents_that_are_asked():
    assert replay_known_rows(score(1, wrong="w"), "wab", 2, None) == [None]
    assert replay_known_rows(score(1, wrong="w"), "wab", 2, None, ["w"]) == [True]
