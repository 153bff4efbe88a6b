"""Signed invitations, and the logs into which a test writes them."""

from __future__ import annotations

import os

import msgspec
from tests.support.properties.worlds import SPACE, START_MS, Log, key, public

from waggle.core.log.format.entry import Body
from waggle.core.log.format.invitations import Invite
from waggle.core.log.format.line import encode_body
from waggle.core.log.format.sshsig import format_public_key
from waggle.core.log.format.statements import SignedStatement, sign_statement

SEEDS = 200 if os.environ.get("WAGGLE_TESTS") == "soak" else 8
OPERATOR, OUTSIDER = 10, 12
OLD, NEW, NIGHTLY, FORGED = 20, 21, 22, 23
"""The keys of four invitations. The revocation of `ci` lies between the first two."""


def sign[S: SignedStatement](statement: S, signer: int = OPERATOR) -> S:
    return sign_statement(key(signer), statement, SPACE)


def encode(body: Body) -> bytes:
    return encode_body(body.KIND, {"name": "ann"}, msgspec.to_builtins(body))


def write(log: Log, *bodies: Body, at_ms: int = START_MS - 1000) -> None:
    log.at = log.at if log.ids else 0
    for body in bodies:
        log.append(at_ms << 16, encode(body))


def make_invite(inviter: Log, number: int, pool: str, made: int) -> Invite:
    public_key, expires = format_public_key(public(number)), START_MS - 500
    return Invite(
        pool=pool, public_key=public_key, expires=expires, replica=inviter.replica, made=made,
        operator="", signature="",
    )  # fmt: skip
