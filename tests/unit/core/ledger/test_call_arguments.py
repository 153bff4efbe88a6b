"""The ledger outlives every version, so the digests that versions have recorded must match."""

import pytest
from msgspec.structs import replace

from waggle.core.ledger.call_arguments import list_argument_digests
from waggle.core.winners.step_result import DecidedStep

STEP = DecidedStep(
    value={"b": 1, "a": 2}, text="30", task="t", candidate="c", samples=2, digest="d", chain="h"
)


@pytest.mark.parametrize(
    ("args", "named", "of_0_23", "of_0_28"),
    [
        ((30, "EUR"), {}, "5de3", "5de3"),
        ((STEP,), {}, "3e51", "7a77"),
        ((), {"steps": [STEP]}, "0da7", "ac82"),
    ],
)
def test_a_call_has_the_digests_that_earlier_versions_recorded(args, named, of_0_23, of_0_28):
    assert list_argument_digests("pay", args, named) == (of_0_23, of_0_28)


def test_a_step_with_another_value_matches_no_digest():
    digests = list_argument_digests("pay", [replace(STEP, value=3)], {})
    assert len(digests) == 2
    assert set(digests).isdisjoint(list_argument_digests("pay", [STEP], {}))
