"""Every write from the public origin is checked against the key file, at a limited rate."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from waggle.base.errors import WaggleError
from waggle.core.log.journal import operator_key
from waggle.interfaces.web.passphrase_gate import (
    DELAY_S_MAX,
    FAILURES_BEFORE_DELAY,
    FIRST_DELAY_S,
    PassphraseGate,
    compute_delay_s,
)

RIGHT = "honey comb"


class Operator:
    """A key with a passphrase, and a gate whose clock the test sets."""

    def __init__(self, directory: Path) -> None:
        self.now_s = 0.0
        self.key = directory / "operator.key"
        self.environ = {"WAGGLE_OPERATOR_KEY": str(self.key)}
        self.gate = PassphraseGate(self.environ, lambda: self.now_s)
        builder = serialization.PrivateFormat.OpenSSH.encryption_builder()
        self.write_key(builder.kdf_rounds(1).build(RIGHT.encode()))

    def write_key(self, encryption: serialization.KeySerializationEncryption) -> None:
        self.key.write_bytes(
            Ed25519PrivateKey.generate().private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, encryption
            )
        )

    def enter(self, passphrase: str) -> str:
        """Return "ok", or the code of the error."""
        try:
            self.gate.require_passphrase(passphrase)
        except WaggleError as error:
            return error.code
        return "ok"


@pytest.fixture
def operator(tmp_path: Path) -> Operator:
    return Operator(tmp_path)


def test_delay_doubles_up_to_a_maximum() -> None:
    assert [compute_delay_s(failures) for failures in range(6)] == [0, 0, 0, 15, 30, 60]
    assert compute_delay_s(10_000) == DELAY_S_MAX


def test_right_passphrase_is_not_remembered_and_an_empty_one_is_no_guess(
    operator: Operator,
) -> None:
    assert operator.enter(RIGHT) == "ok"
    assert {operator.enter("") for _ in range(2 * FAILURES_BEFORE_DELAY)} == {"not_allowed"}
    assert operator.enter(RIGHT) == "ok"


def test_nothing_is_checked_during_the_delay_and_success_resets_it(operator: Operator) -> None:
    for _ in range(FAILURES_BEFORE_DELAY):
        assert operator.enter("wrong") == "not_allowed"
    operator.now_s = FIRST_DELAY_S - 1
    assert (operator.enter("wrong"), operator.enter(RIGHT)) == ("limit", "limit")
    operator.now_s += 1
    assert operator.enter("wrong") == "not_allowed"
    with pytest.raises(WaggleError) as raised:
        operator.gate.require_passphrase(RIGHT)
    assert "Try again in 30 seconds." in raised.value.next_step
    operator.now_s += 2 * FIRST_DELAY_S
    assert [operator.enter(text) for text in (RIGHT, "wrong", RIGHT)] == ["ok", "not_allowed", "ok"]


def test_concurrent_guesses_get_no_extra_checks(operator: Operator) -> None:
    with ThreadPoolExecutor(12) as pool:
        codes = list(pool.map(operator.enter, ["wrong"] * 12))
    assert codes.count("not_allowed") == FAILURES_BEFORE_DELAY
    assert codes.count("limit") == 12 - FAILURES_BEFORE_DELAY


def test_nothing_passes_once_the_key_is_unprotected_damaged_or_gone(operator: Operator) -> None:
    operator.write_key(serialization.NoEncryption())
    assert {operator.enter(text) for text in ("", RIGHT)} == {"not_allowed"}
    assert not operator_key.is_correct_passphrase(operator.environ, RIGHT)
    operator.key.write_text("ab" * 32)  # the format of older versions
    with pytest.raises(WaggleError, match=r"requires a passphrase.*it has none") as raised:
        operator.gate.require_passphrase(RIGHT)
    assert "ssh-keygen" not in raised.value.next_step
    operator.key.write_text("not a key")
    assert operator.enter(RIGHT) == "damaged"
    operator.key.unlink()
    assert operator.enter(RIGHT) == "not_found"
