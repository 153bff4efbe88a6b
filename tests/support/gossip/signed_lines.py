"""The lines of a fixed log, with a signed head."""

from __future__ import annotations

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from waggle.base.utils.clock import make_timestamp
from waggle.base.utils.ids import derive_replica_id
from waggle.core.log.format.chain import make_initial_head, parse_lines_until_invalid
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.log.format.signed_lines import SignedLines, Signer, sign_lines

KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
PUBLIC = KEY.public_key().public_bytes_raw()
REPLICA = derive_replica_id(PUBLIC)
LINES = tuple(
    prepend_timestamp(
        make_timestamp(1_767_225_600_000, n),
        encode_body("task.add", {"name": "ann"}, {"title": f"Ω {n}"}),
    )
    for n in range(3)
)


def compute_entry_ids() -> list[str]:
    links, refusal = parse_lines_until_invalid(make_initial_head("main", REPLICA), LINES)
    assert refusal is None, refusal
    return [link.id for link in links]


def sign_test_lines(first: int = 1) -> SignedLines:
    return sign_lines(Signer(KEY), "main", first, LINES[first - 1 :], compute_entry_ids()[-1])
