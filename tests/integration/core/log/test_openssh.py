"""Signatures are the same as those of OpenSSH, and each side verifies the other's."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from tests.support.logstore.signatures import KEY, PUBLIC, SIGNED

from waggle.core.log.format.sshsig import format_public_key, verify_and_get_public_key


@pytest.mark.skipif(shutil.which("ssh-keygen") is None, reason="ssh-keygen is not installed")
def test_signatures_interoperate_with_openssh(tmp_path: Path) -> None:
    key = tmp_path / "key"
    raw = KEY.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.OpenSSH,
        serialization.NoEncryption(),
    )
    key.write_bytes(raw)
    key.chmod(0o600)
    message, signers = tmp_path / "message", tmp_path / "signers"
    message.write_bytes(b"message")
    signers.write_text(f"me {format_public_key(PUBLIC)}\n")
    subprocess.run(
        ["ssh-keygen", "-q", "-Y", "sign", "-n", "git", "-f", key, message],
        check=True,
        capture_output=True,
    )
    openssh_signature = (tmp_path / "message.sig").read_text()
    assert openssh_signature.strip() == SIGNED
    assert verify_and_get_public_key(openssh_signature, b"message") == PUBLIC
    subprocess.run(
        ["ssh-keygen", "-Y", "verify", "-n", "git", "-I", "me", "-f", signers, "-s",
         tmp_path / "message.sig"],
        input=b"message", check=True, capture_output=True,
    )  # fmt: skip
