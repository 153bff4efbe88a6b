"""Deriving the forge from a remote's URL."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.forge.scripted import Reply, run_scripted_server

from waggle.base.errors import WaggleError
from waggle.forge.detect import detect_forge
from waggle.forge.factory import open_driver
from waggle.forge.http import HttpOptions
from waggle.forge.http_transport import HttpTransport
from waggle.forge.model import ForgeLocation
from waggle.isolation.catalog.forges import ForgeKind

OPTIONS = HttpOptions(now_ms=lambda: 0, sleep_s=lambda _seconds: None)
MISSING = Reply(status=404)


@pytest.fixture
def _offline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(HttpTransport, "exchange", lambda *_: pytest.fail("a request was made"))


@pytest.mark.usefixtures("_offline")
@pytest.mark.parametrize(
    ("remote", "kind", "url", "expected"),
    [
        ("https://ann:word@GitHub.com/o/r.git/", None, "", "https://api.github.com o/r"),
        ("git@github.com:o/r.git", None, "", "https://api.github.com o/r"),
        ("ssh://git@ssh.github.com:443/o/r", None, "", "https://api.github.com o/r"),
        ("http://github.com/o/r", None, "", "https://api.github.com o/r"),
        ("acme@acme.ghe.com:o/r", None, "", "https://api.acme.ghe.com o/r"),
        ("https://gitlab.com/g/s/r.git", None, "", "https://gitlab.com/api/v4 g/s/r"),
        ("git@codeberg.org:o/r.js.git", None, "", "https://codeberg.org/api/v1 o/r.js"),
        ("https://h.test:443/o/r", "github", "", "https://h.test/api/v3 o/r"),
        ("http://h.test:3000/git/o/r", "gitea", "", "http://h.test:3000/git/api/v1 o/r"),
        ("ssh://git@h.test:2222/g/s/r.git", "gitlab", "", "https://h.test/api/v4 g/s/r"),
        ("git@[::1]:o/r", "gitea", "", "https://[::1]/api/v1 o/r"),
        ("https://h.test/x/g/r", "gitlab", "https://h.test/x/", "https://h.test/x/api/v4 g/r"),
        ("git@h.test:x/g/r", "gitlab", "https://h.test/x", "https://h.test/x/api/v4 x/g/r"),
        ("work:o/r", None, "https://github.com", "https://api.github.com o/r"),
    ],
)
def test_locations(remote: str, kind: ForgeKind | None, url: str, expected: str) -> None:
    location = detect_forge(remote, OPTIONS, kind, url)
    assert f"{location.api_url} {location.repository}" == expected


@pytest.mark.usefixtures("_offline")
@pytest.mark.parametrize(
    "remote",
    [
        "", "/srv/r.git", "../a:b", "file:///srv/o/r", "ext::ssh o/r", "https://[/o/r",
        "https://ann:word@github.com:x/o/r", "https://ann:word@github.com/o", "github.com:o/..",
        "https://github.com/o/r%3Fx",
    ],
)  # fmt: skip
def test_an_unusable_remote_is_refused_without_its_password(remote: str) -> None:
    with pytest.raises(WaggleError) as caught:
        detect_forge(remote, OPTIONS)
    assert caught.value.code == "invalid"
    assert "word" not in caught.value.message


@pytest.mark.parametrize(
    ("replies", "kind", "prefix", "repository"),
    [
        ([Reply({"version": "1.25.5"})], "gitea", "", "o/r"),
        ([MISSING, Reply({"message": "401 Unauthorized"}, 401)], "gitlab", "", "x/o/r"),
        (
            [MISSING] * 2 + [Reply({}, 401, {"X-GitHub-Enterprise-Version": "3"})],
            "github",
            "",
            "o/r",
        ),
        ([MISSING] * 3 + [Reply({"message": "Only signed in user"}, 403)], "gitea", "/x", "o/r"),
        ([MISSING] * 4 + [Reply({"version": "18", "revision": "a"})], "gitlab", "/x", "o/r"),
    ],
)
def test_a_self_hosted_forge_is_probed_without_credentials(
    replies: list[Reply], kind: ForgeKind, prefix: str, repository: str
) -> None:
    with run_scripted_server() as server:
        server.expect(*replies)
        location = detect_forge(server.url.replace("://", "://ann:word@") + "/x/o/r.git", OPTIONS)
    assert location == ForgeLocation(kind=kind, url=server.url + prefix, repository=repository)
    assert not any("authorization" in headers for headers in server.request_headers)


@pytest.mark.parametrize(
    ("reply", "code"),
    [
        (Reply(b'<html "version">', headers={"Content-Type": "text/html"}), "not_found"),
        (Reply(status=0), "unreachable"),
    ],
)
def test_another_kind_of_server_is_not_taken_for_a_forge(reply: Reply, code: str) -> None:
    with run_scripted_server() as server:
        server.expect(reply, reply, reply)
        with pytest.raises(WaggleError) as caught:
            detect_forge(f"{server.url}/o/r", OPTIONS)
    assert (caught.value.code, "[forge]" in caught.value.next_step) == (code, True)


@pytest.mark.skipif(not shutil.which("ssh"), reason="ssh is not installed")
@pytest.mark.parametrize(
    ("remote", "url", "expected"),
    [
        ("git@Work:o/r.git", "", "https://git.example.com"),
        ("ssh://git@github.com-me:22/o/r", "", "https://github.com"),
        ("git@github.com:o/r", "", "https://github.com"),
        ("git@lan.example.com:o/r", "", "https://lan.example.com"),
        ("git@tunnel.example.com:o/r", "", "https://tunnel.example.com"),
        ("git@other.example.com:o/r", "", "https://other.example.com"),
        ("git@Work:o/r.git", "https://git.example.com", "https://git.example.com"),
        ("git@web.example.com:o/r", "https://web.example.com", "https://web.example.com"),
    ],
)
def test_an_ssh_alias_leads_to_its_host_which_gets_the_token(
    tmp_path: Path, remote: str, url: str, expected: str
) -> None:
    hosts = {
        "Work": "git.example.com", "github.com-me": "ssh.github.com", "github.com": "localhost",
        "lan.example.com": "192.0.2.1", "web.example.com": "ssh.example.com",
        "tunnel.example.com": "localhost",
    }  # fmt: skip
    config = tmp_path / "config"
    config.write_text("".join(f"Host {alias}\nHostName {host}\n" for alias, host in hosts.items()))
    environ = {"PATH": os.environ["PATH"], "GIT_SSH_COMMAND": f"ssh -F '{config}'"}
    options = replace(OPTIONS, environ={**environ, "WAGGLE_FORGE_TOKEN": "abc123"})
    location = detect_forge(remote, options, "github", url)
    assert (location.url, location.repository) == (expected, "o/r")
    open_driver(location, remote, options).close()
