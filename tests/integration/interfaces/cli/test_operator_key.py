"""The operator key is unlocked on the terminal and is useless without its passphrase."""

from __future__ import annotations

import os
import pty
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from waggle.base.errors import WaggleError
from waggle.core.log.journal import operator_key

SEED = bytes(range(32))


@pytest.fixture
def environ(tmp_path: Path) -> dict[str, str]:
    return {"WAGGLE_OPERATOR_KEY": str(tmp_path / "keys" / "operator.key")}


def reply_with(*replies: str) -> operator_key.PassphrasePrompt:
    remaining = list(replies)
    return lambda _prompt: remaining.pop(0)


def test_unprotected_key_gets_passphrase_on_first_terminal_use(
    environ: dict[str, str],
) -> None:
    public = operator_key.ensure_public_key(environ, SEED)
    assert operator_key.derive_public_key(operator_key.load_private_key(environ)) == public, (
        "scripts are not prompted"
    )
    assert (
        operator_key.derive_public_key(operator_key.load_private_key(environ, reply_with("")))
        == public
    ), "an empty passphrase skips the step"
    assert (
        operator_key.derive_public_key(
            operator_key.load_private_key(environ, reply_with("a bee", "a bee"))
        )
        == public
    )
    assert (
        operator_key.derive_public_key(
            operator_key.load_private_key(environ, reply_with("wrong", "a bee"))
        )
        == public
    )
    for ask in (None, reply_with("no", "no", "no")):
        with pytest.raises(WaggleError) as caught:
            operator_key.load_private_key(environ, ask)
        assert caught.value.code == "not_allowed"
    assert operator_key.ensure_public_key(environ, bytes(32)) == public, (
        "other repositories need no passphrase"
    )


def test_concurrent_initialization_creates_one_key(environ: dict[str, str]) -> None:
    """A program may start many races in new repositories, and each store records this key."""
    ready = threading.Barrier(8)

    def create_key(number: int) -> str:
        ready.wait()
        return operator_key.ensure_public_key(environ, bytes([number]) * 32)

    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(create_key, range(8))) == {
            operator_key.derive_public_key(operator_key.load_private_key(environ))
        }


def test_a_mistyped_new_passphrase_changes_nothing(environ: dict[str, str]) -> None:
    operator_key.ensure_public_key(environ, SEED)
    with pytest.raises(WaggleError, match="do not match"):
        operator_key.load_private_key(environ, reply_with("one", "two"))
    assert operator_key.load_private_key(environ)


def test_key_from_earlier_version_still_works(environ: dict[str, str]) -> None:
    path = Path(environ["WAGGLE_OPERATOR_KEY"])
    path.parent.mkdir()
    path.write_text(SEED.hex() + "\n")
    public = operator_key.derive_public_key(operator_key.load_private_key(environ))
    assert operator_key.ensure_public_key(environ, bytes(32)) == public
    assert (
        operator_key.derive_public_key(operator_key.load_private_key(environ, reply_with("x", "x")))
        == public
    )


def test_a_key_whose_public_part_was_lost_is_not_replaced(environ: dict[str, str]) -> None:
    public = operator_key.ensure_public_key(environ, SEED)
    operator_key.load_private_key(environ, reply_with("a bee", "a bee"))
    Path(f"{environ['WAGGLE_OPERATOR_KEY']}.pub").unlink()
    with pytest.raises(WaggleError) as caught:
        operator_key.ensure_public_key(environ, bytes(32))
    assert caught.value.code == "not_allowed"
    assert operator_key.ensure_public_key(environ, bytes(32), reply_with("a bee")) == public
    assert (
        operator_key.derive_public_key(operator_key.load_private_key(environ, reply_with("a bee")))
        == public
    )


def test_ssh_keygen_can_read_the_key(environ: dict[str, str]) -> None:
    public = operator_key.ensure_public_key(environ, SEED)
    operator_key.load_private_key(environ, reply_with("a bee", "a bee"))
    process = subprocess.run(
        ["ssh-keygen", "-y", "-P", "a bee", "-f", environ["WAGGLE_OPERATOR_KEY"]],
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert process.stdout.split()[:2] == public.split()[:2]


def test_passphrase_is_read_from_terminal_without_echo(environ: dict[str, str]) -> None:
    public = operator_key.ensure_public_key(environ, SEED)
    code = (
        "import os\nfrom waggle.core.log.journal import operator_key\n"
        "print('as', operator_key.derive_public_key(operator_key.load_private_key(os.environ)))"
    )
    pid, terminal = pty.fork()
    if pid == 0:
        os.execve(sys.executable, [sys.executable, "-c", code], {**os.environ, **environ})  # noqa: S606 - no shell is needed
    output = b""
    for prompt in (b"New passphrase", b"Repeat the passphrase"):
        while prompt not in output:
            output += os.read(terminal, 1000)
        os.write(terminal, b"a bee\n")
    while public.encode() not in output:
        output += os.read(terminal, 1000)
    os.waitpid(pid, 0)
    assert b"a bee" not in output
    assert (
        operator_key.derive_public_key(operator_key.load_private_key(environ, reply_with("a bee")))
        == public
    )
