"""The public origin allows no read without the cookie, and no write without the passphrase."""

from __future__ import annotations

import re
import shlex
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

from tests.support.ports import reserve_port
from tests.support.web.fixtures import PASSPHRASE, WebProject
from tests.support.web.public import (
    ORIGIN,
    PublicClient,
    list_forms,
    start_public_web_ui,
    start_signed_in,
)
from tests.support.web.races import run_fixing_race

from waggle.core.log.journal.web_url import read_public_url
from waggle.interfaces.web.app import PAGES
from waggle.interfaces.web.forms import FORM_COMMANDS, STOP_TRIAL_FORM
from waggle.interfaces.web.passphrase_gate import FAILURES_BEFORE_DELAY
from waggle.interfaces.web.sign_ins import SignIns

FORM_PATHS = [f"/do/{name}" for name in (*sorted(FORM_COMMANDS), STOP_TRIAL_FORM, "unknown")]
FORWARDED = {
    "X_Forwarded_For": "127.0.0.1",
    "X_Forwarded_Host": "127.0.0.1",
    "X_Forwarded_Proto": "http",
    "Forwarded": "for=127.0.0.1;host=127.0.0.1",
}


def list_page_paths(task: str) -> list[str]:
    unknown = {"item": "0" * 12, "candidate": "0" * 12, "name": f"table-{0:012}"}
    return [path.format(task=task, slot=1, **unknown) for path in PAGES]


def read_log(project: WebProject) -> object:
    return project.json("log", "--limit", "0")["entries"]


def get_store_dir(project: WebProject) -> str:
    return str(project.repo_root / ".git/waggle")


def remove_passphrase(project: WebProject) -> None:
    key = project.env["WAGGLE_OPERATOR_KEY"]
    subprocess.run(["ssh-keygen", "-q", "-p", "-P", PASSPHRASE, "-N", "", "-f", key], check=True)


def test_nothing_is_read_without_the_cookie_and_no_read_writes(web_project: WebProject) -> None:
    task = run_fixing_race(web_project)
    web_project.add_conflicting_facts("ferry", "cars", ant="20", bee="12")
    client = start_signed_in(web_project)
    local_root = urlsplit(web_project.url).path
    web_project.json("task", "add", f"see {web_project.url}")
    before = read_log(web_project), web_project.refs("refs/heads"), web_project.git("status", "-s")

    stranger = PublicClient(client.port)
    refusal = stranger.get("/")
    assert (refusal.status, "has no sign-in" in refusal.text) == (401, True)
    assert web_project.repo_root.name not in refusal.text.replace("in the project", "")
    others = ["/live", "/static/page.css", "/nowhere", "/tasks/", "/do/pause", "/sign-out"]
    loopback = f"127.0.0.1:{client.port}"  # the Host that nginx sends by default
    for path in (*list_page_paths(task), *others, local_root, f"{local_root}live"):
        for headers in ({}, {"Host": loopback}, FORWARDED, {"Cookie": f"{client.cookie}x"}):
            response = stranger.get(path, **headers)
            assert (response.status, response.text) == (401, refusal.text), (path, headers)
            assert response.headers["cache-control"] == "no-store"
        assert stranger.request("HEAD", path).status == 401
    assert client.get("/", Host="other.example.net", X_Forwarded_Host=loopback).status == 400
    assert client.get(local_root, Host=loopback).status == 404

    forms = []
    for path in list_page_paths(task):
        html = client.get(path, Host=loopback).text
        assert "Sign out" in html or path.startswith("/follow"), path
        assert local_root.strip("/") not in html
        forms += list_forms(html)
    assert {"apply", "approve", "fact add", "task add"} <= {name for name, _ in forms}
    assert [name for name, fields in forms if "passphrase" not in fields] == []
    after = read_log(web_project), web_project.refs("refs/heads"), web_project.git("status", "-s")
    assert after == before


def test_nothing_is_written_without_the_passphrase_or_from_another_origin(
    web_project: WebProject,
) -> None:
    client = start_signed_in(web_project)
    assert client.submit_form(web_project, "task add", {"title": "first"}).startswith("done")
    assert web_project.submit_form("task add", title="local").startswith("done")
    before = read_log(web_project)
    fields = {"key": "k", "title": "two\r\nlines\u202e", "passphrase": PASSPHRASE}
    loopback = f"127.0.0.1:{client.port}"
    as_local = {"Host": loopback, "Origin": f"http://{loopback}"}
    for path in FORM_PATHS:
        response = client.post(path, {**fields, "passphrase": ""}, **FORWARDED)
        assert (response.status, "needs your passphrase" in response.text) == (403, True), path
        response = client.post(path, fields, Cookie="")
        assert (response.status, "Nothing was done" in response.text) == (401, True), path
        for origin in ("", "null", "https://other.example.net", f"{ORIGIN}:8443"):
            assert client.post(path, fields, Origin=origin).status == 403, (path, origin)
        assert client.post(path, fields, Sec_Fetch_Site="same-site").status == 403
        assert client.post(path, fields, **as_local).status == 403
        assert (
            client.post(urlsplit(web_project.url).path + path[1:], fields, **as_local).status == 403
        )
    assert client.request("PUT", "/tasks", Origin=ORIGIN).status == 403
    assert client.post("/do/task add", {**fields, "prompt": "x" * 2**20}).status == 413

    for _ in range(FAILURES_BEFORE_DELAY):
        response = client.post("/do/task add", {**fields, "passphrase": "a bad guess"})
        assert response.status == 403
        assert "Nothing was done: wrong passphrase" in response.text
    assert f'value="{fields["title"]}"' in response.text  # for the next try
    assert "a bad guess" not in response.text
    assert client.post("/do/task add", fields).status == 429

    remove_passphrase(web_project)
    for passphrase in ("", PASSPHRASE):
        response = client.post("/do/task add", {**fields, "passphrase": passphrase})
        assert (response.status, "requires a passphrase" in response.text) == (403, True)
    assert read_log(web_project) == before


def test_sign_in_is_single_use_and_ends_by_expiry_or_revocation(web_project: WebProject) -> None:
    phone = PublicClient(reserve_port())
    link = start_public_web_ui(web_project, phone.port, f"{ORIGIN.upper()}:443/")
    path = link.removeprefix(ORIGIN)
    for _ in range(2):  # a preview of the link gets nothing, and leaves it valid
        preview = phone.get(path)
        assert (preview.status, "set-cookie" in preview.headers) == (200, False)
    assert phone.post(path, {}, Origin="https://other.example.net").status == 403
    cookie, *attributes = phone.sign_in(link).headers["set-cookie"].split("; ")
    assert cookie.startswith("__Host-")
    assert {"Secure", "HttpOnly", "Path=/", "SameSite=lax"} <= {*attributes}
    assert phone.get(path).headers["location"] == f"{ORIGIN}/"
    tablet = PublicClient(phone.port)
    assert "already used" in tablet.post(path, {}).text

    printed = web_project.waggle("web", "--sign-in").out
    assert "█▀" in printed
    tablet.sign_in(printed.split()[-1])
    assert tablet.post("/sign-out", {}, Origin="null").status == 403
    assert tablet.post("/sign-out", {}).status == 303
    assert "revoked" in tablet.get("/").text

    long_ago = SignIns(get_store_dir(web_project), lambda: 0)
    old_cookie = long_ago.redeem_link(ORIGIN, long_ago.create_link(ORIGIN).rpartition("/")[2])
    assert "has expired" in phone.get("/", Cookie=f"__Host-waggle={old_cookie}").text

    with phone.open_response("GET", "/live") as stream:
        assert any(line.startswith(b"data:") for line in stream)
        assert web_project.json("web", "--sign-out-all")["signed_out"] == 1
        stream.read()  # it ends
    assert "revoked" in phone.get("/").text

    assert web_project.stop_web_ui() == 0
    assert web_project.server.finish().err == ""
    assert read_public_url(get_store_dir(web_project)) == ORIGIN
    web_project.json("web", "--forget-public-url")
    assert read_public_url(get_store_dir(web_project)) is None
    assert web_project.expect_error("web", "--sign-in")[1]["code"] == "not_found"


def test_unsafe_or_incomplete_options_are_refused(web_project: WebProject) -> None:
    port = reserve_port()
    public = ("--port", str(port), "--public-url", ORIGIN)
    for options in (
        public[2:],
        (*public, "--demo"),
        (*public, "--sign-out-all"),
        (*public[:3], ""),
    ):
        assert web_project.expect_error("web", *options)[1]["code"] == "usage", options
    remove_passphrase(web_project)
    refused = web_project.waggle("web", *public)
    assert refused.status != 0
    assert "did not start: a public URL requires a passphrase" in refused.err
    assert not list(Path(get_store_dir(web_project)).glob("page.*"))
    advice = re.findall(r"`(.*?)`", refused.err)[0]
    subprocess.run([*shlex.split(advice), "-q", "-N", PASSPHRASE], check=True)
    assert start_public_web_ui(web_project, port).startswith(ORIGIN)
