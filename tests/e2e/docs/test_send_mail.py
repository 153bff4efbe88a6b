"""The example sender gives an agent's text no say in the headers, and knows if it has sent."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.docs.console_examples import EXAMPLES
from tests.support.mail_server import PASSWORD, USER, MailServer, mail_server

__all__ = ["mail_server"]

TEXT = "Bcc: eve@example.org\nSubject: other\n\nGrüße\n.\nRCPT TO:<eve@example.org>\n"


def send(
    home: Path, server: MailServer, password: str = PASSWORD, *, is_trusted: bool = True
) -> subprocess.CompletedProcess[str]:
    settings = home / ".config" / "waggle" / "mail.ini"
    settings.parent.mkdir(parents=True)
    settings.write_text(
        f"[mail]\nhost = 127.0.0.1\nport = {server.port}\nuser = {USER}\n"
        f"password = {password}\nfrom = {USER}\nto = {USER}\n"
    )
    (home / "answer").write_text(TEXT, encoding="utf-8")
    environ = {"HOME": str(home), "WAGGLE_KEY": "k", "WAGGLE_ANSWER_FILE": str(home / "answer")}
    if is_trusted:
        environ["SSL_CERT_FILE"] = server.certificate
    argv = [sys.executable, EXAMPLES / "send_mail.py", "Brief"]
    return subprocess.run(argv, env=environ, capture_output=True, text=True, check=False)


def test_text_becomes_only_the_body(tmp_path: Path, mail_server: MailServer) -> None:
    assert send(tmp_path, mail_server).returncode == 0
    ((recipients, message),) = mail_server.received
    assert recipients == [USER]
    assert (message.get_all("Subject"), message["Bcc"]) == (["Brief"], None)
    assert message.get_content().splitlines() == TEXT.splitlines()


@pytest.mark.parametrize(("reply", "status"), [("451 Try later", 75), (None, 1)])
def test_only_a_refusal_allows_a_retry(
    tmp_path: Path, mail_server: MailServer, reply: str | None, status: int
) -> None:
    mail_server.reply = reply
    assert send(tmp_path, mail_server).returncode == status
    assert len(mail_server.received) == 1


@pytest.mark.parametrize("password", ["hunter2", "x\nhunter2"])
def test_wrong_password_is_not_printed(
    tmp_path: Path, mail_server: MailServer, password: str
) -> None:
    result = send(tmp_path, mail_server, password)
    assert result.returncode == 75
    assert "hunter2" not in result.stdout + result.stderr
    assert not mail_server.received


def test_unverified_server_gets_nothing(tmp_path: Path, mail_server: MailServer) -> None:
    assert send(tmp_path, mail_server, is_trusted=False).returncode == 75
    assert not mail_server.received
