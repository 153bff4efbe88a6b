"""With TLS, only peers that have a certificate from the same authority are accepted."""

from __future__ import annotations

import datetime as dt
import ipaddress
import socket
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from tests.support.gossip.nodes import PeerGroup

DAY = dt.timedelta(days=1)


class Authority:
    """A certificate authority for peers at 127.0.0.1."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, directory.name)])
        directory.mkdir()
        signed = self._sign_certificate(
            self.name, self.key, x509.BasicConstraints(ca=True, path_length=0)
        )
        self.ca = self._write_file("ca.pem", signed.public_bytes(serialization.Encoding.PEM))

    def _sign_certificate(
        self, name: x509.Name, key: ec.EllipticCurvePrivateKey, extension: x509.ExtensionType
    ) -> x509.Certificate:
        now = dt.datetime.now(dt.UTC)
        builder = x509.CertificateBuilder(
            issuer_name=self.name, subject_name=name, public_key=key.public_key(),
            serial_number=x509.random_serial_number(), not_valid_before=now - DAY,
            not_valid_after=now + DAY,
        )  # fmt: skip
        return builder.add_extension(extension, critical=True).sign(self.key, hashes.SHA256())

    def _write_file(self, name: str, data: bytes) -> str:
        path = self.directory / name
        path.write_bytes(data)
        return str(path)

    def issue_peer_settings(self, name: str) -> dict[str, Any]:
        """Return the settings of a peer with its own certificate."""
        key = ec.generate_private_key(ec.SECP256R1())
        alt_name = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
        subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
        pem = serialization.Encoding.PEM
        secret = key.private_bytes(
            pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        return {
            "meeting": None,
            "ca": self.ca,
            "certificate": self._write_file(
                f"{name}.pem", self._sign_certificate(subject, key, alt_name).public_bytes(pem)
            ),
            "key": self._write_file(f"{name}.key", secret),
        }


@pytest.mark.parametrize("credential", ["a forged certificate", "none"])
@pytest.mark.parametrize("mode", ["client", "peer"])
def test_only_peers_certified_by_the_same_authority_are_accepted(
    nodes: PeerGroup, tmp_path: Path, mode: str, credential: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        endpoint = f"tls/127.0.0.1:{server.getsockname()[1]}"
    ours, theirs = Authority(tmp_path / "ours"), Authority(tmp_path / "theirs")
    hub = nodes.start(mode="router", listen=(endpoint,), **ours.issue_peer_settings("hub"))
    # The intruder trusts our authority, so that only its own certificate can stop it.
    foreign = theirs.issue_peer_settings("stranger") | {"ca": ours.ca}
    if credential == "none":
        foreign = {"meeting": None, "ca": ours.ca}
    intruder = nodes.start(mode=mode, connect=(endpoint,), **foreign)
    friend = nodes.start(mode=mode, connect=(endpoint,), **ours.issue_peer_settings("friend"))
    friend.wait_for_connection(hub)
    for _ in range(5):
        intruder.send_command("said", "let me in")
        friend.send_command("said", "hello")
    hub.wait_for_event(friend, "said", "hello", times=5)
    assert hub.count_events(intruder.replica, "here") == 0
    assert hub.count_events(intruder.replica, "said", "let me in") == 0
