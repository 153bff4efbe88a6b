"""A real SMTP server on loopback, which requires STARTTLS and a login."""

from __future__ import annotations

import asyncio
import email
import email.policy
import socket
import ssl
import threading
from collections.abc import Iterator
from email.message import EmailMessage
from pathlib import Path

import pytest
from aiosmtpd.smtp import SMTP, AuthResult, Envelope
from tests.support.sync.hosts import write_self_signed_certificate

USER = "me@example.org"
PASSWORD = "an app password"  # noqa: S105 - of the test's own server


class MailServer:
    """What the server has received, and how it replies."""

    def __init__(self, certificate: str) -> None:
        self.certificate = certificate
        self.port = 0
        self.reply: str | None = "250 OK"
        """The reply to a message. With None, the server keeps the message and disconnects."""
        self.received: list[tuple[list[str], EmailMessage]] = []
        """The recipients in each message's envelope, and the message."""

    async def handle_DATA(self, server: SMTP, _session: object, envelope: Envelope) -> str:  # noqa: N802 - aiosmtpd's name
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        self.received.append((envelope.rcpt_tos, message))
        if self.reply is None:
            server.transport.abort()
        return self.reply or "250 OK"


def _authenticate(*arguments: object) -> AuthResult:
    is_known = tuple(arguments[-1]) == (USER.encode(), PASSWORD.encode())
    return AuthResult(success=is_known, handled=False)


@pytest.fixture
def mail_server(tmp_path: Path) -> Iterator[MailServer]:
    """Yield a server. A client must trust its certificate, for example through SSL_CERT_FILE."""
    mail = MailServer(write_self_signed_certificate(tmp_path / "mail.pem"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(mail.certificate)
    loop = asyncio.new_event_loop()

    def create_session() -> SMTP:
        return SMTP(
            mail,
            hostname="localhost",
            loop=loop,
            tls_context=context,
            require_starttls=True,
            auth_required=True,
            authenticator=_authenticate,
        )

    async def serve(stop: asyncio.Event) -> None:
        listener = await loop.create_server(create_session, sock=bound)
        await stop.wait()
        listener.close()
        sessions = asyncio.all_tasks() - {asyncio.current_task()}
        await asyncio.gather(*sessions, return_exceptions=True)  # their clients have exited

    # The loop runs only in its own thread, because Playwright may have one running in this one.
    bound = socket.create_server(("127.0.0.1", 0))
    mail.port = bound.getsockname()[1]
    stop = asyncio.Event()
    thread = threading.Thread(target=loop.run_until_complete, args=(serve(stop),))
    thread.start()
    yield mail
    loop.call_soon_threadsafe(stop.set)
    thread.join()
    loop.close()
