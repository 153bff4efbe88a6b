"""Every version must read and write exactly the bytes that version 1 wrote.

The files in golden/ never change. A failure here means that the log format has changed: existing
ids would no longer resolve and existing segments would no longer verify.
"""

from __future__ import annotations

from hashlib import sha1
from pathlib import Path

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from waggle.base.git.commit_objects import encode_commit
from waggle.base.utils.clock import make_timestamp
from waggle.base.utils.ids import compute_genesis_hash, derive_replica_id
from waggle.core.log.format.chain import Refusal, make_initial_head, parse_lines_until_invalid
from waggle.core.log.format.entry import Agent, Body, build_decoders, get_body_fields
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.log.format.segment import (
    ENTRIES_FILE,
    SegmentStatement,
    add_commit_signature,
    format_commit_identity,
    format_segment_message,
    parse_segment_message,
    split_entry_lines,
    validate_segment,
)
from waggle.core.log.format.sshsig import format_public_key, sign_message, verify_and_get_public_key
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.checks import Check
from waggle.core.votes.votes import Vote
from waggle.interfaces.registry import REGISTRY

GOLDEN = Path(__file__).parent / "golden"
KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
PUBLIC = KEY.public_key().public_bytes_raw()
REPLICA = derive_replica_id(PUBLIC)
SPACE = "main"
AT = 1_767_225_600_000
ANN = Agent(name="ann", session="s-1")
BOB = Agent(name="Bob Béla", model="some-model", vendor="some-vendor")
TASK, CANDIDATE = "11" * 32, "22" * 32

WRITTEN: tuple[tuple[int, Agent, Body, str | None, str | None], ...] = (
    (
        make_timestamp(AT),
        ANN,
        TaskAdd(title='Quote "this" \\ and Ω, 😀', tests=("true",)),
        "first",
        None,
    ),
    (
        make_timestamp(AT, 1),
        BOB,
        Candidate(task=TASK, result="ab" * 16, text="a\nb\t\x01"),
        None,
        None,
    ),
    (
        make_timestamp(AT, 0xFFFF),
        ANN,
        Vote(candidate=CANDIDATE, score=0, blind=True),
        None,
        "33" * 32,
    ),
    (
        make_timestamp(AT + 1),
        ANN,
        Check(candidate=CANDIDATE, command="t", environment="e", exit=-1),
        None,
        None,
    ),
)
UNKNOWN = prepend_timestamp(
    make_timestamp(AT + 2),
    encode_body("later.kind", {"name": "ann"}, {"new": {"z": [1, None], "é": "x"}}),
)


def encode_lines() -> list[bytes]:
    """Encode the lines with the current code."""
    known_kinds = [
        prepend_timestamp(
            at, encode_body(value.KIND, by.fields(), get_body_fields(value), key=key, was=was)
        )
        for at, by, value, key, was in WRITTEN
    ]
    return [*known_kinds, UNKNOWN]


def compute_git_id(kind: bytes, data: bytes) -> str:
    return sha1(b"%b %d\0%b" % (kind, len(data), data), usedforsecurity=False).hexdigest()


def encode_segment() -> tuple[bytes, str]:
    """Encode the segment with the current code and return its commit and signature."""
    blob = b"".join(item + b"\n" for item in encode_lines())
    row = b"100644 %b\0%b" % (ENTRIES_FILE.encode(), bytes.fromhex(compute_git_id(b"blob", blob)))
    links, _ = parse_lines_until_invalid(make_initial_head(SPACE, REPLICA), encode_lines())
    statement = SegmentStatement(space=SPACE, replica=REPLICA, first=1, last=5, hash=links[-1].id)
    unsigned = encode_commit(
        tree=compute_git_id(b"tree", row),
        parents=["44" * 20],
        author=format_commit_identity(REPLICA, AT // 1000),
        text=format_segment_message(statement, [link.envelope.kind for link in links]),
    )
    signature = sign_message(KEY, unsigned)
    return add_commit_signature(unsigned, signature), signature


def build_golden_files() -> dict[str, bytes]:
    """Return the golden files as the current code writes them."""
    commit, signature = encode_segment()
    links, _ = parse_lines_until_invalid(make_initial_head(SPACE, REPLICA), encode_lines())
    ids = [compute_genesis_hash(SPACE, REPLICA), *(link.id for link in links)]
    return {
        "entries.jsonl": b"".join(item + b"\n" for item in encode_lines()),
        "ids": "".join(f"{item}\n" for item in ids).encode(),
        "frame.commit": commit,
        "frame.id": compute_git_id(b"commit", commit).encode() + b"\n",
        "signature": signature.encode() + b"\n",
        "allowed_signers": (
            f'{REPLICA}@waggle.invalid namespaces="git" {format_public_key(PUBLIC)}\n'.encode()
        ),
    }


@pytest.mark.parametrize("name", build_golden_files())
def test_encoding_matches_version_1(name: str) -> None:
    assert build_golden_files()[name] == (GOLDEN / name).read_bytes()


def test_version_1_data_can_be_read() -> None:
    commit = (GOLDEN / "frame.commit").read_bytes()
    statement = parse_segment_message(commit.partition(b"\n\n")[2].decode())
    links = validate_segment(
        make_initial_head(SPACE, REPLICA),
        statement,
        split_entry_lines((GOLDEN / "entries.jsonl").read_bytes()),
    )
    assert not isinstance(links, Refusal)
    assert [link.id for link in links] == (GOLDEN / "ids").read_text().split()[1:]
    decoders = build_decoders({kind for fold in REGISTRY for kind in fold.kinds})
    for (at, by, value, key, was), link in zip(WRITTEN, links, strict=False):
        envelope = link.envelope
        assert (envelope.at, envelope.by, envelope.key, envelope.was) == (at, by, key, was)
        assert decoders[envelope.kind](link.line) == value
    assert links[-1].envelope.kind == "later.kind"


def test_version_1_signature_verifies() -> None:
    signature = (GOLDEN / "signature").read_text()
    commit = (GOLDEN / "frame.commit").read_bytes()
    folded = b"\ngpgsig " + signature.strip().replace("\n", "\n ").encode()
    assert commit.count(folded) == 1
    assert verify_and_get_public_key(signature, commit.replace(folded, b"")) == PUBLIC


def test_allowed_signers_names_replica_of_its_key() -> None:
    principal, _, key = (GOLDEN / "allowed_signers").read_text().split(" ", 2)
    assert key.split()[:2] == format_public_key(PUBLIC).split()
    assert derive_replica_id(PUBLIC) == principal.removesuffix("@waggle.invalid")


def test_golden_lines_are_canonical() -> None:
    for raw in (GOLDEN / "entries.jsonl").read_bytes().splitlines():
        assert msgspec.json.encode(msgspec.json.decode(raw), order="sorted") == raw
