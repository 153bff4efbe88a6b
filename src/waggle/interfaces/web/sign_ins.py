"""The browsers that are signed in at the public origin, and the links that sign one in.

Links and cookies are random tokens, of which only hashes are stored. The file is in the store,
which sandboxes hide, and is read for each request, so that another process can revoke a sign-in.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from hmac import compare_digest
from typing import Literal, TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils import local_files
from waggle.base.utils.sqlite import hold_lock

LINK_VALID_MINUTES = 15
SIGN_IN_VALID_DAYS = 30
_DAY_MS = 24 * 3600 * 1000
LINK_VALID_MS = LINK_VALID_MINUTES * 60 * 1000
SIGN_IN_VALID_MS = SIGN_IN_VALID_DAYS * _DAY_MS
REMEMBERED_MS = 30 * _DAY_MS
"""How long a token is kept after it has expired, so that a page can say why it is refused."""
TOKEN_BYTES = 32
SIGN_IN_PATH = "/sign-in/"
_LOCK = "sign-ins"

TokenKind: TypeAlias = Literal["link", "cookie"]
TokenState: TypeAlias = Literal["valid", "missing", "expired", "revoked", "used"]


class SignInToken(Struct, frozen=True, kw_only=True):
    """What is stored about a link or a cookie."""

    kind: TokenKind
    digest: str
    expires_ms: int
    ended: Literal["revoked", "used"] | None = None


def hash_token(origin: str, secret: str) -> str:
    """Return the digest of `secret`. It covers `origin`, so that a token works at no other."""
    return hashlib.sha256(f"{origin} {secret}".encode(errors="replace")).hexdigest()


def find_token_state(
    tokens: Iterable[SignInToken], kind: TokenKind, digest: str, now_ms: int
) -> TokenState:
    """Return the state at `now_ms` of the token of this `kind` that has `digest`."""
    for token in tokens:
        if token.kind != kind or not compare_digest(token.digest.encode(), digest.encode()):
            continue
        if token.ended is not None:
            return token.ended
        if now_ms >= token.expires_ms:
            return "expired"
        return "valid"
    return "missing"


class SignIns:
    """The sign-ins of one clone."""

    def __init__(self, store_dir: str, now_ms: Callable[[], int]) -> None:
        self._store_dir = store_dir
        self._now_ms = now_ms

    def get_state(self, kind: TokenKind, origin: str, secret: str) -> TokenState:
        """Return the state of the link or cookie that has `secret`."""
        return find_token_state(self._read(), kind, hash_token(origin, secret), self._now_ms())

    def create_link(self, origin: str) -> str:
        """Return a new URL with which one browser can sign in at `origin`."""
        with self._edit() as tokens:
            secret = self._add_token(tokens, "link", origin, LINK_VALID_MS)
        return f"{origin}{SIGN_IN_PATH}{secret}"

    def redeem_link(self, origin: str, secret: str) -> str | None:
        """Use up the link that has `secret`, and return a new cookie. None if it is not valid."""
        digest = hash_token(origin, secret)
        with self._edit() as tokens:
            if find_token_state(tokens, "link", digest, self._now_ms()) != "valid":
                return None
            tokens[:] = _end_tokens(tokens, {digest}, "used")
            return self._add_token(tokens, "cookie", origin, SIGN_IN_VALID_MS)

    def revoke_cookie(self, origin: str, secret: str) -> None:
        """Sign out the browser whose cookie is `secret`."""
        with self._edit() as tokens:
            tokens[:] = _end_tokens(tokens, {hash_token(origin, secret)}, "revoked")

    def revoke_all(self) -> int:
        """Revoke every cookie and link, and return how many browsers were signed in."""
        with self._edit() as tokens:
            now_ms = self._now_ms()
            valid = [token for token in tokens if not token.ended and now_ms < token.expires_ms]
            tokens[:] = _end_tokens(tokens, {token.digest for token in valid}, "revoked")
        return sum(token.kind == "cookie" for token in valid)

    def _add_token(
        self, tokens: list[SignInToken], kind: TokenKind, origin: str, valid_ms: int
    ) -> str:
        secret = secrets.token_urlsafe(TOKEN_BYTES)
        expires_ms = self._now_ms() + valid_ms
        tokens.append(
            SignInToken(kind=kind, digest=hash_token(origin, secret), expires_ms=expires_ms)
        )
        return secret

    def _read(self) -> list[SignInToken]:
        # A damaged file admits nobody.
        return local_files.SIGN_INS.load(self._store_dir, list[SignInToken]) or []

    @contextmanager
    def _edit(self) -> Iterator[list[SignInToken]]:
        """Yield the tokens that are still remembered, and save the list afterwards."""
        with hold_lock(self._store_dir, _LOCK):
            oldest_ms = self._now_ms() - REMEMBERED_MS
            tokens = [token for token in self._read() if token.expires_ms > oldest_ms]
            yield tokens
            local_files.SIGN_INS.save(self._store_dir, tokens)


def _end_tokens(
    tokens: Iterable[SignInToken], digests: set[str], reason: Literal["revoked", "used"]
) -> list[SignInToken]:
    return [replace(token, ended=reason) if token.digest in digests else token for token in tokens]
