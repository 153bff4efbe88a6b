"""A fork proof is accepted only if it really shows two histories of one log."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.logstore.live_writers import LiveWriter

from waggle.core.log.storage.fork_proofs import ForkProof, ForkSide, verify_proof

FORK_SEQ = 4
"""The first seq at which the two histories differ."""


def make_side(writer: LiveWriter, seq: int = FORK_SEQ) -> ForkSide:
    last = len(writer.lines)
    head = writer.make_message(1, last).head
    return ForkSide(id=writer.compute_ids()[seq], head=head, lines=tuple(writer.lines[seq:]))


WRITER = LiveWriter(1).append_lines(6)
FORKED_SIDE, UNRELATED_SIDE = (
    make_side(WRITER.fork(FORK_SEQ - 1, 5)),
    make_side(LiveWriter(2).append_lines(6)),
)
ORIGINAL_SIDE = make_side(WRITER)
LOG = ("main", WRITER.replica)
PROOF = ForkProof(seq=FORK_SEQ, sides=(ORIGINAL_SIDE, FORKED_SIDE))


def test_two_signed_histories_prove_fork() -> None:
    verify_proof(LOG, PROOF)
    verify_proof(
        LOG, ForkProof(seq=FORK_SEQ, sides=(ORIGINAL_SIDE, replace(FORKED_SIDE, lines=None)))
    )
    verify_proof(
        LOG,
        ForkProof(
            seq=FORK_SEQ, sides=(ORIGINAL_SIDE, ForkSide(id=FORKED_SIDE.id, frame="ab" * 20))
        ),
    )


@pytest.mark.parametrize(
    ("log", "proof"),
    [
        (("other", WRITER.replica), PROOF),
        (("main", LiveWriter(2).replica), PROOF),
        (LOG, replace(PROOF, sides=(ORIGINAL_SIDE, ORIGINAL_SIDE))),
        (LOG, replace(PROOF, sides=(ORIGINAL_SIDE, UNRELATED_SIDE))),
        (LOG, replace(PROOF, sides=(UNRELATED_SIDE, FORKED_SIDE))),
        (LOG, replace(PROOF, seq=FORK_SEQ - 1)),
        (LOG, replace(PROOF, seq=FORK_SEQ + 1)),
        (LOG, replace(PROOF, sides=(ORIGINAL_SIDE, replace(FORKED_SIDE, id=UNRELATED_SIDE.id)))),
        (
            LOG,
            replace(
                PROOF,
                sides=(ORIGINAL_SIDE, replace(FORKED_SIDE, lines=(FORKED_SIDE.lines or ())[1:])),
            ),
        ),
        (
            LOG,
            replace(PROOF, sides=(ORIGINAL_SIDE, replace(FORKED_SIDE, head=UNRELATED_SIDE.head))),
        ),
    ],
)
def test_invalid_proofs_are_rejected(log: tuple[str, str], proof: ForkProof) -> None:
    with pytest.raises(ValueError, match=r"^its |^it belongs |signature|key"):
        verify_proof(log, proof)
