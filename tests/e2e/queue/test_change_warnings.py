"""What a change lacks, and what the queue merged by itself, is said wherever it can land."""

from urllib.request import ProxyHandler, build_opener

import pytest

from waggle.isolation.merge import three_way

pytestmark = pytest.mark.usefixtures("without_sandbox")

KEPT_BOTH = "at the same place in NEWS"


def add_two_insertions(team, first, second):
    for name, line in (("first", first), ("second", second)):
        team.add_task(f"{name}: print({line!r}, file=open('NEWS', 'a'))")


def read_every_offer(team):
    """Return what each interface says about the changes that would land, and land them."""
    texts = {name: team.waggle(name).out for name in ("status", "next")}
    events = team.start("web").iter_events()
    url = next(event["message"] for event in events if event["event"] == "page")
    with build_opener(ProxyHandler({})).open(f"{url}next") as page:
        texts["web"] = page.read().decode()
    texts["land --as"] = team.waggle("land", "--as", "proposal").out
    return texts | {"land": team.waggle("land").out}


def test_a_file_with_both_insertions_is_named(team):
    add_two_insertions(team, "one", "two")
    results = team.work("--jobs=2")["branch"]["results"]
    assert [result["kept_both"] for result in results] == [[], ["NEWS"]]
    for interface, text in read_every_offer(team).items():
        assert KEPT_BOTH in text, interface


def test_a_squash_of_what_an_earlier_version_merged_is_recognized(team, monkeypatch):
    add_two_insertions(team, "ttl = 1", "ttl = 2")
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr(three_way, "are_independent", lambda *_: True)
        team.work("--jobs=2")
        team.squash_proposal()
    result = team.work()
    assert (result["started"], result["branch"]["counts"]) == (0, {"done": 2})
