"""Which merges of a batch a reviewer's reply objects to."""

import pytest

from waggle.agents.reviews.merge_review import ShownMerge, count_fitting_merges, parse_objections
from waggle.agents.reviews.prompt_diff import DIFF_CHARS_MAX
from waggle.agents.reviews.reviewer import parse_review


@pytest.mark.parametrize(
    ("message", "objected"),
    [
        ("They fit.\nAPPROVE", set()),
        ("OBJECTION 1: none\nAPPROVE", set()),
        ("OBJECTION 2: both set ttl\nREJECT", {1}),
        ("- **Objection 1:** twice\n**OBJECTION to merge 3**: dead code\nREJECT", {0, 2}),
        ("OBJECTION 2:\nboth set ttl\nREJECT", {1}),
        ("OBJECTION 2: both set ttl\nAPPROVE", {1}),
        ("Something is defined twice.\nREJECT", {0, 1, 2}),
        ("REJECT", {0, 1, 2}),
        ("OBJECTION 0: twice\nREJECT", {0, 1, 2}),
        ("OBJECTION 1: twice\nOBJECTION 4: twice\nREJECT", {0, 1, 2}),
    ],
)
def test_objections(message, objected):
    objections = parse_objections(parse_review(message), message, 3)
    assert objections.keys() == objected
    assert all(objections.values()), "an empty objection would be stored as an approval"


@pytest.mark.parametrize(("shares", "count"), [((1, 1, 1), 3), ((6, 6), 1), ((20, 1), 1)])
def test_a_batch_is_split_rather_than_truncated(shares, count):
    merges = [ShownMerge(title="", lines="x" * (DIFF_CHARS_MAX * n // 10)) for n in shares]
    assert count_fitting_merges(merges) == count
