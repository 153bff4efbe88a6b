"""Where a token comes from, and which host may get it. Connections stay on loopback."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.forge.scripted import Reply, run_scripted_server

from waggle.forge.errors import ForgeError
from waggle.forge.factory import open_driver
from waggle.forge.http import HttpClient, HttpOptions
from waggle.forge.model import ForgeLocation
from waggle.forge.tokens import Token, find_token
from waggle.isolation.catalog.forges import ForgeKind
from waggle.isolation.sandbox.forge_tokens import (
    COMMAND_VARIABLE,
    FILE_VARIABLE,
    list_token_paths,
    remove_tokens,
)


def locate(kind: ForgeKind, host: str) -> ForgeLocation:
    return ForgeLocation(kind=kind, url=f"https://{host}", repository="o/r")


@pytest.mark.parametrize(
    ("kind", "host", "remote_host", "settings", "source"),
    [
        ("github", "github.com", "github.com", "GITHUB_TOKEN GH_TOKEN", "GH_TOKEN"),
        ("github", "github.com", "github.com", "GH_TOKEN WAGGLE_FORGE_TOKEN", "WAGGLE_FORGE_TOKEN"),
        ("github", "h.test", "h.test", "GITHUB_TOKEN GITLAB_TOKEN GITEA_TOKEN", None),
        ("github", "h.test", "h.test", "GH_TOKEN GH_ENTERPRISE_TOKEN", "GH_ENTERPRISE_TOKEN"),
        ("github", "h.test", "h.test", "GH_ENTERPRISE_TOKEN GH_HOST=other.test", None),
        ("github", "h.test", "h.test", "GH_TOKEN GITHUB_SERVER_URL=https://h.test", "GH_TOKEN"),
        ("gitlab", "gitlab.com", "gitlab.com", "GITLAB_TOKEN", "GITLAB_TOKEN"),
        ("gitlab", "gitlab.com", "gitlab.com", "CI_JOB_TOKEN", None),
        ("gitlab", "h.test", "h.test", "GITLAB_TOKEN", None),
        ("gitlab", "h.test:8443", "h.test", "GITLAB_TOKEN GITLAB_HOST=h.test:8443", "GITLAB_TOKEN"),
        ("gitea", "h.test", "h.test", "GITEA_TOKEN= FORGEJO_TOKEN", "FORGEJO_TOKEN"),
        ("gitea", "other.test", "h.test", "WAGGLE_FORGE_TOKEN GITEA_TOKEN", None),
        ("gitea", "other.test", "h.test", "WAGGLE_FORGE_TOKEN_COMMAND=pwd", None),
        ("gitea", "h.test", "alias", "GITEA_TOKEN WAGGLE_FORGE_HOST=h.test", "GITEA_TOKEN"),
        ("gitea", "h.test", "h.test", "WAGGLE_FORGE_TOKEN WAGGLE_FORGE_HOST=other.test", None),
    ],
)
def test_a_token_goes_only_to_its_host(
    tmp_path: Path, kind: ForgeKind, host: str, remote_host: str, settings: str, source: str | None
) -> None:
    environ = {"PATH": str(tmp_path)}
    for setting in settings.split():
        name, is_set, value = setting.partition("=")
        environ[name] = value if is_set else "abc123\n"
    if source is None:
        with pytest.raises(ForgeError) as caught:
            find_token(locate(kind, host), environ, remote_host)
        assert caught.value.failure == "no_token"
    else:
        token = find_token(locate(kind, host), environ, remote_host)
        assert (token.source, token.secret, "abc123" in repr(token)) == (source, "abc123", False)


@pytest.mark.parametrize(
    ("kind", "program", "arguments"),
    [("github", "gh", "auth token --hostname"), ("gitlab", "glab", "config get token --host")],
)
def test_a_stored_login_is_used_without_the_environments_tokens(
    tmp_path: Path, kind: ForgeKind, program: str, arguments: str
) -> None:
    script = f'[ "$*" = "{arguments} h.test" ] && echo "stored$GH_ENTERPRISE_TOKEN$GITLAB_TOKEN"'
    (tmp_path / program).write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / program).chmod(0o755)
    environ = {"PATH": str(tmp_path), "GH_ENTERPRISE_TOKEN": "x", "GITLAB_TOKEN": "y"}
    remote_host = "alias" if kind == "github" else "h.test"
    assert find_token(locate(kind, "h.test"), environ, remote_host).secret == "stored"  # noqa: S105 - not a secret
    with pytest.raises(ForgeError, match="on a different host"):
        find_token(locate(kind, "other.test"), environ, "alias")


def test_glabs_default_token_goes_to_no_unconfirmed_host(tmp_path: Path) -> None:
    (tmp_path / "glab").write_text("#!/bin/sh\necho default\n")
    (tmp_path / "glab").chmod(0o755)
    environ = {"PATH": str(tmp_path)}
    with pytest.raises(ForgeError, match="on a different host"):
        find_token(locate("gitlab", "other.test"), environ, "gitlab.com")
    assert find_token(locate("gitlab", "gitlab.com"), environ, "alias").source == "`glab`"


def test_a_malformed_token_is_refused_without_being_shown() -> None:
    with pytest.raises(ForgeError) as caught:
        Token("abc123\nX-Header: 1")
    assert (caught.value.failure, "abc123" in caught.value.message) == ("bad_token", False)


@pytest.mark.parametrize("kind", ["github", "gitlab", "gitea"])
def test_only_the_user_can_choose_plain_http(kind: ForgeKind) -> None:
    location = ForgeLocation(kind=kind, url="http://h.test", repository="o/r")

    def open_for(remote_url: str, **environ: str) -> ForgeLocation:
        environ["WAGGLE_FORGE_TOKEN"] = "abc123"  # noqa: S105 - not a secret
        options = HttpOptions(now_ms=lambda: 0, sleep_s=lambda _seconds: None, environ=environ)
        with closing(open_driver(location, remote_url, options)) as driver:
            return driver.location

    with pytest.raises(ForgeError, match="not encrypted"):
        open_for("https://h.test/o/r")
    assert open_for("http://h.test/o/r") == location
    assert open_for("git@h.test:o/r", WAGGLE_FORGE_HOST="http://h.test") == location


@pytest.mark.parametrize("source", [FILE_VARIABLE, COMMAND_VARIABLE, "glab"])
def test_a_rejected_token_is_read_again_once(tmp_path: Path, source: str) -> None:
    stored, issued = tmp_path / "stored", tmp_path / "issued"
    # Like the real one, this glab stores a new token only when it contacts the forge.
    script = f'case $1 in config) cat "{stored}";; auth) cp "{issued}" "{stored}";; esac'
    (tmp_path / "glab").write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / "glab").chmod(0o755)
    settings = {FILE_VARIABLE: str(issued), COMMAND_VARIABLE: f'cat "{issued}"', "glab": ""}
    environ = {"PATH": f"{tmp_path}:{os.defpath}", source: settings[source]}
    for path in (stored, issued):
        path.write_text("first\n")
    with run_scripted_server() as server:
        location = ForgeLocation(kind="gitlab", url=server.url, repository="o/r")
        options = HttpOptions(now_ms=lambda: 0, sleep_s=lambda _seconds: None)
        token = find_token(location, environ, "127.0.0.1")
        with closing(HttpClient(location, token, options)) as client:
            issued.write_text("second\n")
            server.expect(Reply(status=401), Reply(7))
            assert client.send("POST", "/notes", int) == 7
            sent = [headers["authorization"] for headers in server.request_headers]
            assert sent == ["Bearer first", "Bearer second"]

            server.expect(Reply(status=401), Reply(7))
            with pytest.raises(ForgeError, match="rejected the token"):
                client.get("/user", int)
            assert len(server.requests) == 1


def test_a_command_makes_one_token_for_all_rounds_and_one_for_each_rejection() -> None:
    environ = {COMMAND_VARIABLE: "echo token-$$"}
    with run_scripted_server() as server:
        location = ForgeLocation(kind="gitea", url=server.url, repository="o/r")
        tokens = [find_token(location, environ, "127.0.0.1") for _ in range(2)]
        assert tokens[0].secret == tokens[1].secret
        options = HttpOptions(now_ms=lambda: 0, sleep_s=lambda _seconds: None)
        server.expect(*[Reply(status=401)] * 3)
        with closing(HttpClient(location, tokens[0], options)) as client, pytest.raises(ForgeError):
            client.get("/user", int)
        sent = [headers["authorization"] for headers in server.request_headers]
        assert sent[1:] == [f"Bearer {find_token(location, environ, '127.0.0.1').secret}"]


@pytest.mark.parametrize(
    ("name", "value"), [(FILE_VARIABLE, "token"), (COMMAND_VARIABLE, "echo abc123; exit 1")]
)
def test_a_source_that_fails_is_reported_and_not_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, value: str
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "token").write_text("abc123")
    with pytest.raises(ForgeError, match=f"got no token from {name}") as caught:
        find_token(locate("gitea", "h.test"), {name: value, "GITEA_TOKEN": "other"}, "h.test")
    assert "abc123" not in caught.value.message + caught.value.next_step


def test_sandboxes_get_neither_source_of_a_token(tmp_path: Path) -> None:
    path = tmp_path / "secrets/token"
    path.parent.mkdir()
    path.touch()
    environ = {FILE_VARIABLE: str(path), COMMAND_VARIABLE: "make-token"}
    assert (remove_tokens(environ, environ), list_token_paths({})) == ({}, [])
    assert list_token_paths(environ) == [str(path.parent)]
    path.with_name("other").touch()
    assert list_token_paths(environ) == [str(path)]
