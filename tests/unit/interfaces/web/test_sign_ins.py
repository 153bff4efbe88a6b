"""Links and cookies: single use, expiry, revocation and what is stored."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import get_args

import pytest

from waggle.base.utils import local_files
from waggle.interfaces.web.sign_in_page import build_refusal
from waggle.interfaces.web.sign_ins import (
    LINK_VALID_MS,
    REMEMBERED_MS,
    SIGN_IN_VALID_MS,
    SignIns,
    TokenState,
)

ORIGIN = "https://desk.example.net"


class Clone:
    """The sign-ins of a store, with a clock that the test sets."""

    def __init__(self, directory: Path) -> None:
        self.now_ms = 0
        self.file = directory / local_files.SIGN_INS.pattern
        self.sign_ins = SignIns(str(directory), lambda: self.now_ms)

    def create_link(self) -> str:
        return self.sign_ins.create_link(ORIGIN).rpartition("/")[2]

    def sign_in(self) -> str:
        cookie = self.sign_ins.redeem_link(ORIGIN, self.create_link())
        assert cookie is not None
        return cookie

    def get_state(self, cookie: str) -> str:
        return self.sign_ins.get_state("cookie", ORIGIN, cookie)


@pytest.fixture
def clone(tmp_path: Path) -> Clone:
    return Clone(tmp_path)


def test_link_signs_in_one_of_several_concurrent_browsers(clone: Clone) -> None:
    link = clone.create_link()
    with ThreadPoolExecutor(4) as pool:
        cookies = list(pool.map(clone.sign_ins.redeem_link, [ORIGIN] * 4, [link] * 4))
    assert [clone.get_state(cookie) for cookie in cookies if cookie] == ["valid"]
    assert clone.sign_ins.get_state("link", ORIGIN, link) == "used"


def test_link_expires(clone: Clone) -> None:
    link = clone.create_link()
    clone.now_ms = LINK_VALID_MS - 1
    assert clone.sign_ins.get_state("link", ORIGIN, link) == "valid"
    clone.now_ms += 1
    assert clone.sign_ins.get_state("link", ORIGIN, link) == "expired"
    assert clone.sign_ins.redeem_link(ORIGIN, link) is None


def test_cookie_expires_and_is_later_forgotten(clone: Clone) -> None:
    cookie = clone.sign_in()
    states = []
    for now_ms in (SIGN_IN_VALID_MS - 1, SIGN_IN_VALID_MS, SIGN_IN_VALID_MS + REMEMBERED_MS):
        clone.now_ms = now_ms
        clone.create_link()  # a write, which drops old tokens
        states.append(clone.get_state(cookie))
    assert states == ["valid", "expired", "missing"]


def test_token_works_only_as_its_own_kind_and_at_its_own_origin(clone: Clone) -> None:
    link, cookie = clone.create_link(), clone.sign_in()
    assert {clone.get_state(text) for text in (link, "", "é\udc80")} == {"missing"}
    assert clone.sign_ins.redeem_link(ORIGIN, cookie) is None
    assert clone.sign_ins.redeem_link(f"{ORIGIN}:8443", link) is None
    assert clone.sign_ins.get_state("cookie", f"{ORIGIN}:8443", cookie) == "missing"


def test_one_sign_in_or_all_of_them_are_revoked(clone: Clone) -> None:
    phone, tablet, link = clone.sign_in(), clone.sign_in(), clone.create_link()
    clone.sign_ins.revoke_cookie(ORIGIN, phone)
    assert (clone.get_state(phone), clone.get_state(tablet)) == ("revoked", "valid")
    assert clone.sign_ins.revoke_all() == 1
    assert clone.get_state(tablet) == "revoked"
    assert clone.sign_ins.redeem_link(ORIGIN, link) is None


def test_file_is_private_has_no_token_and_admits_nobody_once_damaged(clone: Clone) -> None:
    link, cookie = clone.create_link(), clone.sign_in()
    stored = clone.file.read_text()
    assert link not in stored
    assert cookie not in stored
    assert clone.file.stat().st_mode & 0o777 == 0o600
    clone.file.write_text(stored[:-1])
    assert clone.get_state(cookie) == "missing"
    assert clone.get_state(clone.sign_in()) == "valid"


@pytest.mark.parametrize("state", sorted({*get_args(TokenState)} - {"valid", "used"}))
def test_refusal_names_the_state_and_how_to_sign_in(state: TokenState) -> None:
    text = bytes(build_refusal("cookie", state, is_write=True).body).decode()
    assert {"missing": "has no sign-in"}.get(state, state) in text
    assert "Nothing was done." in text
    assert "waggle web --sign-in" in text
