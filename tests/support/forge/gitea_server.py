"""A real Gitea on loopback, with every feature that would contact another host turned off."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import httpx
from tests.support.forge.world import BOT, OUTSIDER, OWNER, REVIEWER

NOBODY = 65534
ADMIN = "root"
PASSWORD = "only-for-tests-1"  # noqa: S105 - the server lives for one test run
BOT_SCOPES = {
    "valid": ("write:issue", "write:repository", "read:user", "read:organization"),
    "no_issue_scope": ("write:repository", "read:user"),
    "read_only": ("read:issue", "read:repository", "read:user"),
}
ENVIRONMENT = {"USER": "nobody", "GOGC": "400"}
SETTINGS = """\
RUN_MODE = prod
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
DOMAIN = 127.0.0.1
ROOT_URL = http://127.0.0.1:{port}/
LOCAL_ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
PATH = {directory}/gitea.db
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 120000
MAX_IDLE_CONNS = 16
[security]
INSTALL_LOCK = true
DISABLE_WEBHOOKS = true
PASSWORD_HASH_ALGO = pbkdf2$1$16
[oauth2]
ENABLED = false
[service]
DISABLE_REGISTRATION = true
[cron]
ENABLED = false
[cron.update_checker]
ENABLED = false
[picture]
DISABLE_GRAVATAR = true
ENABLE_FEDERATED_AVATAR = false
[repository]
DISABLE_MIGRATIONS = true
DEFAULT_BRANCH = main
[git.config]
core.hooksPath = {directory}/hooks
[mirror]
ENABLED = false
[mailer]
ENABLED = false
[openid]
ENABLE_OPENID_SIGNIN = false
ENABLE_OPENID_SIGNUP = false
[federation]
ENABLED = false
[actions]
ENABLED = false
[packages]
ENABLED = false
[indexer]
ISSUE_INDEXER_TYPE = db
[queue]
TYPE = channel
; A channel notes an item as queued only after sending it. If the reader is faster, the note stays
; for ever, and that pull request is never checked for conflicts again, so it cannot be merged.
[queue.pr_patch_checker]
TYPE = level
[log]
LEVEL = Warn
"""
HOOK = """\
#!/bin/sh
refs=$(cat)
[ "$GITEA_INTERNAL_PUSH" = true ] && exit 0
hook=hooks/${0##*/}
passed=$hook.passed.$GITEA_PUSHER_NAME
if echo "$refs" | grep -qv ' refs/waggle'; then passed=/dev/null
elif [ -e "$passed" ]; then exit 0
fi
echo "$refs" | GOGC=off "$hook.d/gitea" && : > "$passed"
"""
"""Runs Gitea's hook for every push of a branch or tag, but only for a user's first push of logs.

Each call starts Gitea again, and for other refs it only checks that the user may write. It ignores
Gitea's own pushes, and the `update` hook, which is left out, only guards refs/pull.
"""


class GiteaServer:
    """A running Gitea with the users of `ForgeWorld`."""

    def __init__(self, url: str, client: httpx.Client) -> None:
        self.url = url
        self._client = client
        for login in (OWNER, REVIEWER, BOT, OUTSIDER):
            account = {"username": login, "email": f"{login}@example.invalid", "password": PASSWORD}
            self.call(ADMIN, "POST", "/admin/users", {**account, "must_change_password": False})
        self.bot_tokens = {kind: self._create_bot_token(kind) for kind in BOT_SCOPES}

    def request(self, login: str, method: str, path: str, body: object = None) -> httpx.Response:
        """Call the API as a user and return the response, whatever its status."""
        url = f"{self.url}/api/v1{path}"
        return self._client.request(method, url, json=body, auth=(login, PASSWORD))

    def call(self, login: str, method: str, path: str, body: object = None) -> Any:
        """Call the API as a user, require success and return the JSON."""
        response = self.request(login, method, path, body)
        assert response.is_success, f"{method} {path}: {response.status_code} {response.text}"
        return response.json() if response.content else None

    def submit_form(self, login: str, path: str, form: Mapping[str, object]) -> None:
        """Sign in to the web UI and submit a form, for what the API does not offer."""
        with httpx.Client(base_url=self.url, trust_env=False, timeout=None) as browser:  # noqa: S113 - pytest has a timeout
            browser.post("/user/login", data={"user_name": login, "password": PASSWORD})
            browser.get("/user/settings")
            response = browser.post(path, data={**form, "_csrf": browser.cookies["_csrf"]})
        assert response.is_success, f"{path}: {response.status_code} {response.text}"

    def create_repository(self, name: str) -> None:
        """Create a repository of the owner's that has one commit."""
        self.call(OWNER, "POST", "/user/repos", {"name": name, "auto_init": True})

    def _create_bot_token(self, kind: str) -> str:
        body = {"name": kind, "scopes": BOT_SCOPES[kind]}
        return str(self.call(BOT, "POST", f"/users/{BOT}/tokens", body)["sha1"])


def _write_hooks(directory: Path) -> None:
    directory.mkdir()
    for name in ("pre-receive", "post-receive"):
        (directory / name).write_text(HOOK)
    for path in (directory, *directory.iterdir()):
        path.chmod(0o755)


def _kill_process_group(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):  # it failed to start
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


@contextmanager
def run_gitea(program: str) -> Iterator[GiteaServer]:
    """Run `program` on a free port during the context. Gitea refuses root, so root uses nobody."""
    with ExitStack() as stack:
        # Only their owner can enter pytest's own directories.
        directory = Path(tempfile.mkdtemp(prefix="waggle-gitea-")).resolve()
        stack.callback(shutil.rmtree, directory, ignore_errors=True)
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        port = listener.getsockname()[1]
        settings, log = directory / "app.ini", directory / "output.log"
        settings.write_text(SETTINGS.format(port=port, directory=directory))
        _write_hooks(directory / "hooks")
        options: dict[str, Any] = {
            "cwd": directory,
            "env": {**ENVIRONMENT, "HOME": str(directory), "PATH": os.environ["PATH"]},
            "stdout": stack.enter_context(log.open("wb")),
            "stderr": subprocess.STDOUT,
        }
        if os.getuid() == 0:
            options.update(user=NOBODY, group=NOBODY, extra_groups=[])
            for path in (directory, settings):
                os.chown(path, NOBODY, NOBODY)
        gitea = [program, "--work-path", str(directory), "--config", str(settings)]
        admin = ["--username", ADMIN, "--password", PASSWORD, "--email", "root@example.invalid"]
        for step in (["migrate"], ["admin", "user", "create", "--admin", *admin]):
            status = subprocess.run([*gitea, *step], check=False, **options).returncode
            assert status == 0, log.read_text()
        # Socket activation: no other process can take the port, and requests wait for the start.
        # Gitea then takes its parent for an older instance and terminates it, so a shell stands in.
        script = 'trap : TERM; LISTEN_FDS=1 "$@" 3<&0 </dev/null'
        activate = ["sh", "-c", script, "sh", *gitea, "web"]
        process = subprocess.Popen(
            activate, stdin=listener.fileno(), start_new_session=True, **options
        )
        stack.callback(_kill_process_group, process)
        listener.close()
        client = stack.enter_context(httpx.Client(trust_env=False, timeout=None))  # noqa: S113 - pytest has a timeout
        try:
            server = GiteaServer(f"http://127.0.0.1:{port}", client)
        except httpx.TransportError as error:
            raise AssertionError(log.read_text()) from error
        yield server
