"""Git's network operations: what a fetch and a push change, preserve, refuse and leave behind."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest
from tests.conftest import World, git
from tests.support.sync.fetch_helpers import (
    LOGS,
    Fetcher,
    create_commit,
    format_replica_id,
    make_remote,
    write_commit_failing_fsck,
    write_log,
)
from tests.support.sync.hosts import http_host, write_self_signed_certificate

from waggle.base.errors import WaggleError
from waggle.base.git.remote import LocalState, Remote
from waggle.base.git.remote_errors import FailureKind, RemoteProblem
from waggle.base.git.small_packs import SMALL_PACKS_MAX
from waggle.base.git.subprocess_git import REPOSITORY_ENV_VARS, Git
from waggle.base.git.transport import Transport
from waggle.base.utils.process import STDERR_BYTES_MAX, Job

TIMEOUT_S = 90


def wait_until(description: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until: {description}"
        time.sleep(0.005)


def make_transport(repository: Path, timeout_s: float = 60) -> Transport:
    return Transport(str(repository / ".git"), os.environ, timeout_s)


def read_refs(repository: Path, *prefixes: str) -> dict[str, str]:
    rows = git(repository, "for-each-ref", "--format=%(refname) %(objectname)", *prefixes)
    return dict(row.split(" ") for row in rows.split("\n") if row)


# --- The user's own state ------------------------------------------------------------------------

USER_GIT_CONFIG = {
    "fetch.prune": "true",
    "fetch.pruneTags": "true",
    "fetch.recurseSubmodules": "true",
    "remote.hub.fetch": "+refs/*:refs/*",
    "remote.hub.tagOpt": "--tags",
    "remote.hub.mirror": "true",
    "push.followTags": "true",
    "push.gpgSign": "true",
    "push.recurseSubmodules": "check",
    "push.default": "matching",
}


@pytest.fixture
def configured_clone(world: World, hub: Path) -> Path:
    """Return a shallow clone whose user has their own settings, hooks, tags and branches."""
    world.create_repository("seed")
    seed = world.directory / "seed"
    for number in range(3):
        git(seed, "commit", "-q", "--allow-empty", "-m", str(number))
    git(seed, "push", "-q", str(hub), "HEAD:refs/heads/main", "HEAD:refs/tags/theirs")
    git(world.directory, "clone", "-q", "--depth=1", "--branch=main", f"file://{hub}", "here")
    clone = world.directory / "here"
    git(clone, "remote", "rename", "origin", "hub")
    git(clone, "tag", "-a", "-m", "mine", "mine")
    git(clone, "fetch", "-q", "hub", "main")
    hooks = world.directory / "hooks"
    hooks.mkdir()
    for name in ("pre-push", "reference-transaction"):
        (hooks / name).write_text("#!/bin/sh\necho a hook of the user's ran >&2; exit 1\n")
        (hooks / name).chmod(0o755)
    for name, value in {**USER_GIT_CONFIG, "core.hooksPath": str(hooks)}.items():
        git(clone, "config", name, value)
    return clone


def snapshot_user_state(clone: Path) -> dict[str, object]:
    files = ("FETCH_HEAD", "shallow", "HEAD", "config", "index")
    return {
        "refs": read_refs(clone),
        **{name: (clone / ".git" / name).read_bytes() for name in files},
    }


def make_named_remote() -> Remote:
    return Remote(name="hub", location="hub", cache_key="hub", prefix="refs/waggle")


@pytest.mark.parametrize("corrupt", [False, True])
def test_fetch_leaves_the_users_state_alone(
    hub: Path, configured_clone: Path, *, corrupt: bool
) -> None:
    git(hub, "tag", "newer", write_log(hub, 1))
    if corrupt:
        write_commit_failing_fsck(hub, format_replica_id(2))
    before = snapshot_user_state(configured_clone)
    assert set(Fetcher(configured_clone, make_named_remote()).fetch().logs) == {
        format_replica_id(1)
    }
    assert snapshot_user_state(configured_clone) == before


def test_push_moves_only_the_given_refs(hub: Path, configured_clone: Path) -> None:
    before = read_refs(hub)
    oid = create_commit(configured_clone, "ours")
    ref = f"refs/waggle/main/{format_replica_id(1)}"
    pushed = make_transport(configured_clone).push(make_named_remote(), {ref: oid})
    assert pushed.failure is None
    assert pushed.refs[ref].failure is None
    assert read_refs(hub) == {**before, ref: oid}


def test_packs_from_fetches_do_not_accumulate(hub: Path, local_repo: Path) -> None:
    directory = local_repo / ".git" / "objects" / "pack"
    kept = write_pack(local_repo, create_commit(local_repo, "kept"))
    kept.with_suffix(".keep").touch()
    loose = create_commit(local_repo, "of an agent in a race")
    fetched_commits = [create_commit(local_repo, f"of fetch {n}") for n in range(SMALL_PACKS_MAX)]
    for oid in fetched_commits:
        write_pack(local_repo, oid)
    git(local_repo, "prune-packed")
    write_log(hub, 1)
    assert set(Fetcher(local_repo, hub).fetch().logs) == {format_replica_id(1)}
    (joined,) = {*directory.glob("*.pack")} - {kept}
    index = git(local_repo, "show-index", data=joined.with_suffix(".idx").read_bytes())
    assert all(oid in index for oid in fetched_commits)
    assert loose not in index
    git(local_repo, "fsck", "--strict")


def write_pack(repository: Path, *oids: str) -> Path:
    """Write objects to a new pack."""
    path = repository / ".git" / "objects" / "pack" / "pack"
    name = git(repository, "pack-objects", "-q", str(path), data="\n".join(oids).encode())
    return path.with_name(f"pack-{name}.pack")


# --- Pushes --------------------------------------------------------------------------------------


def test_each_ref_of_a_push_succeeds_or_fails_independently(hub: Path, local_repo: Path) -> None:
    hook = hub / "hooks" / "update"
    hook.write_text('#!/bin/sh\ncase "$1" in */refused) echo "not for you" >&2; exit 1;; esac\n')
    hook.chmod(0o755)
    first, second = create_commit(local_repo, "one"), create_commit(local_repo, "two")
    ahead = git(local_repo, "commit-tree", "-m", "ahead", "-p", first, f"{first}^{{tree}}")
    names = ("new", "same", "forward", "other", "refused")
    ref_names = {name: f"refs/waggle/main/{name}" for name in names}
    git(
        local_repo,
        "push",
        "-q",
        str(hub),
        *(f"{first}:{ref_names[n]}" for n in ("same", "forward")),
    )
    git(local_repo, "push", "-q", str(hub), f"{second}:{ref_names['other']}")
    wanted = {"new": first, "same": first, "forward": ahead, "other": first, "refused": first}
    pushed = make_transport(local_repo).push(
        make_remote(hub), {ref_names[name]: oid for name, oid in wanted.items()}
    )
    assert pushed.failure is None
    kinds = {
        name: outcome.failure and outcome.failure.kind
        for name, ref in ref_names.items()
        for outcome in [pushed.refs[ref]]
    }
    assert kinds == {
        "new": None, "same": None, "forward": None, "other": "rewound", "refused": "denied",
    }  # fmt: skip
    assert read_refs(hub)[ref_names["other"]] == second
    refused = pushed.refs[ref_names["refused"]].failure
    assert refused is not None
    assert "not for you" in refused.text


def test_branch_that_blocks_the_logs_is_a_layout_failure(hub: Path, local_repo: Path) -> None:
    oid = create_commit(local_repo, "x")
    git(local_repo, "push", "-q", str(hub), f"{oid}:refs/heads/waggle")
    ref = f"refs/heads/waggle/main/{format_replica_id(1)}"
    refused = (
        make_transport(local_repo)
        .push(make_remote(hub, "refs/heads/waggle"), {ref: oid})
        .refs[ref]
        .failure
    )
    assert refused is not None
    assert refused.kind == "layout"


# --- Git's environment variables -----------------------------------------------------------------


def test_sync_honors_the_same_variables_as_git_push(
    hub: Path, local_repo: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_log(hub, 1)
    ca_file = write_self_signed_certificate(local_repo.parent / "certificate.pem")
    with http_host(hub.parent, ca_file) as host:
        remote = Remote(
            name="hub", location=host.address(hub.name), cache_key="hub", prefix="refs/waggle"
        )
        for name, value in (("GIT_SSL_CAINFO", ca_file), ("GIT_SSL_NO_VERIFY", "1")):
            assert isinstance(make_transport(local_repo).list_refs(remote, [LOGS]), RemoteProblem)
            monkeypatch.setenv(name, value)
            assert not isinstance(
                make_transport(local_repo).list_refs(remote, [LOGS]), RemoteProblem
            ), name
            monkeypatch.setenv("GIT_ALLOW_PROTOCOL", "ssh")
            assert isinstance(make_transport(local_repo).list_refs(remote, [LOGS]), RemoteProblem)
            monkeypatch.delenv("GIT_ALLOW_PROTOCOL")
            monkeypatch.delenv(name)


def test_no_variable_redirects_git_to_another_repository(
    local_repo: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Hooks and `git rebase --exec` set these variables, and git itself lists them."""
    local = set(git(local_repo, "rev-parse", "--local-env-vars").split())
    assert local - REPOSITORY_ENV_VARS == {"GIT_CONFIG_PARAMETERS", "GIT_CONFIG_COUNT"}
    tip = create_commit(local_repo, "x")
    for name in REPOSITORY_ENV_VARS:
        monkeypatch.setenv(name, "/nowhere")
    monkeypatch.setenv("GIT_LITERAL_PATHSPECS", "1")
    assert Git(str(local_repo / ".git")).resolve_commit(tip) == tip


# --- Addresses that look like commands -----------------------------------------------------------


@pytest.mark.parametrize(
    ("address", "named"),
    [
        ("ext::touch {mark}", True),
        ("ext::touch {mark}", False),
        ("-oProxyCommand=touch {mark}", False),
        ("--upload-pack=touch {mark}", False),
        ("ssh://-oProxyCommand=touch%20{mark}/x", True),
        ("-oProxyCommand=touch {mark}:x", True),
        ("file://-/x;touch {mark}", True),
        ("$(touch {mark})", True),
    ],
)
def test_address_is_never_run_as_a_command(
    local_repo: Path, address: str, monkeypatch: pytest.MonkeyPatch, *, named: bool
) -> None:
    marker = local_repo.parent / "mark"
    if named:  # this overrides all settings, git's and ours
        monkeypatch.setenv("GIT_ALLOW_PROTOCOL", "ext:file:ssh")
    location = address.format(mark=marker)
    git(local_repo, "config", "protocol.ext.allow", "always")
    remote = Remote(
        name=location if named else "hub", location=location, cache_key="hub", prefix="refs/waggle"
    )
    git_transport = make_transport(local_repo, 5)
    assert git_transport.fetch(remote, [LOGS], LocalState()).failure is not None
    assert isinstance(git_transport.list_refs(remote, [LOGS]), RemoteProblem)
    oid = create_commit(local_repo, "x")
    pushed = git_transport.push(remote, {f"refs/waggle/main/{format_replica_id(1)}": oid})
    assert pushed.failure is not None
    assert not marker.exists()


def test_configured_remote_may_be_a_command_if_git_config_allows_it(
    hub: Path, local_repo: Path
) -> None:
    write_log(hub, 1)
    git(local_repo, "config", "protocol.ext.allow", "always")
    git(local_repo, "config", "remote.hub.url", f"ext::git %s {hub}")
    assert set(Fetcher(local_repo, make_named_remote()).fetch().logs) == {format_replica_id(1)}


# --- No prompts and no leftover processes --------------------------------------------------------


def use_ssh(repository: Path, script: str) -> str:
    """Make git use a script instead of ssh. The script receives HOST and COMMAND."""
    path = repository.parent / "my-ssh"
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    git(repository, "config", "ssh.variant", "simple")
    git(repository, "config", "core.sshCommand", str(path))
    return str(path)


def is_process_alive(pid: int) -> bool:
    result = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, check=False)
    return bool(result.stdout) and not result.stdout.startswith(b"Z")


def read_pids(path: Path) -> list[int]:
    return [int(row) for row in path.read_text().split()] if path.exists() else []


INSPECT_SCRIPT = """exec >{seen} 2>&1
tty < /dev/tty; echo "askpass=$SSH_ASKPASS require=$SSH_ASKPASS_REQUIRE gcm=$GCM_INTERACTIVE"
"""


@pytest.mark.parametrize(
    ("user_environ", "expected"),
    [
        ({"SSH_ASKPASS": "/bin/dialog"}, "askpass= require=never gcm=never"),
        (
            {"SSH_ASKPASS": "/bin/vault", "SSH_ASKPASS_REQUIRE": "force", "GCM_INTERACTIVE": "1"},
            "askpass=/bin/vault require=force gcm=1",
        ),
    ],
)
def test_users_ssh_is_used_and_cannot_prompt(
    local_repo: Path, user_environ: dict[str, str], expected: str
) -> None:
    path = local_repo.parent / "seen"
    use_ssh(local_repo, INSPECT_SCRIPT.format(seen=path))
    git_transport = Transport(
        str(local_repo / ".git"), {**os.environ, **user_environ, "DISPLAY": ":0"}, 60
    )
    assert git_transport.fetch(make_remote("host:x"), [LOGS], LocalState()).failure is not None
    wait_until("ssh has looked", lambda: "askpass=" in path.read_text())
    *terminal, rest = path.read_text().strip().split("\n")
    assert rest == expected
    assert not any("/dev/pts" in row for row in terminal), "it can prompt on a terminal"


def test_no_password_dialog_is_opened(world: World, hub: Path, local_repo: Path) -> None:
    ask = world.directory / "ask"
    ask.write_text(f"#!/bin/sh\ntouch {world.directory}/asked\necho x\n")
    ask.chmod(0o755)
    with http_host(hub.parent) as host:
        host.user = "bee:honey"
        environ = {**os.environ, "SSH_ASKPASS": str(ask), "DISPLAY": ":0"}
        result = Transport(str(local_repo / ".git"), environ, 60).fetch(
            make_remote(host.address("hub.git")), [LOGS], LocalState()
        )
        assert result.failure is not None
        assert result.failure.kind == "denied"
        assert not (world.directory / "asked").exists()
        environ = {**os.environ, "GIT_ASKPASS": str(ask)}
        Transport(str(local_repo / ".git"), environ, 60).fetch(
            make_remote(host.address("hub.git")), [LOGS], LocalState()
        )
        assert (world.directory / "asked").exists(), "the credential helper was not used"


IGNORE_TERM_SCRIPT = """trap '' TERM
echo $$ >> {pids}; sleep 1000 & echo $! >> {pids}; wait; sleep 1000"""


def test_timeout_kills_git_and_all_its_children(local_repo: Path) -> None:
    pids = local_repo.parent / "pids"
    use_ssh(local_repo, IGNORE_TERM_SCRIPT.format(pids=pids))
    # On a busy machine, the limit may expire before ssh has started its child.
    while len(read_pids(pids)) < 2:
        pids.unlink(missing_ok=True)
        result = make_transport(local_repo, 1).fetch(make_remote("host:x"), [LOGS], LocalState())
        assert result.failure is not None
        assert result.failure.kind == "slow"
    wait_until("its children ended", lambda: not any(map(is_process_alive, read_pids(pids))))


@pytest.mark.parametrize("stop_signal", [signal.SIGINT, signal.SIGTERM])
def test_ctrl_c_leaves_nothing_behind(local_repo: Path, stop_signal: signal.Signals) -> None:
    pids = local_repo.parent / "pids"
    use_ssh(local_repo, f"echo $$ >> {pids}; sleep 1000 & echo $! >> {pids}; wait")
    program = (
        "import os, signal\n"
        "from waggle.base.git.remote import Remote\n"
        "from waggle.base.git.transport import Transport\n"
        "signal.signal(signal.SIGTERM, signal.default_int_handler)\n"
        "signal.signal(signal.SIGINT, signal.default_int_handler)\n"
        "remote = Remote(name='hub', location='host:x', cache_key='hub', prefix='refs/waggle')\n"
        f"Transport({str(local_repo / '.git')!r}, os.environ, 1000).list_refs(remote, ['refs/'])\n"
    )
    process = subprocess.Popen([sys.executable, "-c", program], stderr=subprocess.PIPE)
    wait_until("ssh runs", lambda: len(read_pids(pids)) == 2)
    process.send_signal(stop_signal)
    _, stderr = process.communicate(timeout=TIMEOUT_S)
    assert b"KeyboardInterrupt" in stderr
    wait_until("its children ended", lambda: not any(map(is_process_alive, read_pids(pids))))


def test_another_thread_can_cancel_the_transport_permanently(local_repo: Path) -> None:
    pids = local_repo.parent / "pids"
    use_ssh(local_repo, f"echo $$ >> {pids}; sleep 1000 & echo $! >> {pids}; wait")
    git_transport = make_transport(local_repo, 1000)
    fetching = threading.Thread(
        target=git_transport.fetch, args=(make_remote("host:x"), [LOGS], LocalState())
    )
    fetching.start()
    wait_until("ssh runs", lambda: len(read_pids(pids)) == 2)
    git_transport.cancel()
    fetching.join(TIMEOUT_S)
    assert not fetching.is_alive()
    wait_until("its children ended", lambda: not any(map(is_process_alive, read_pids(pids))))
    with pytest.raises(WaggleError, match="was interrupted"):
        git_transport.fetch(make_remote("host:x"), [LOGS], LocalState())


def test_persistent_ssh_connection_does_not_block(hub: Path, local_repo: Path) -> None:
    """This imitates ControlPersist in OpenSSH before 8.5, which keeps git's stderr open."""
    write_log(hub, 1)
    pids = local_repo.parent / "pids"
    use_ssh(
        local_repo, f'setsid sleep 1000 </dev/null >/dev/null & echo $! >> {pids}\nexec sh -c "$2"'
    )
    try:
        result = make_transport(local_repo).fetch(make_remote(f"host:{hub}"), [LOGS], LocalState())
        assert (result.failure, result.mirror.bad) == (None, {})
        assert all(map(is_process_alive, read_pids(pids))), "the connection was not kept"
    finally:
        for pid in read_pids(pids):
            with suppress(ProcessLookupError):  # the test has already failed above
                os.kill(pid, signal.SIGKILL)


def test_oversized_response_is_aborted(
    local_repo: Path, hub: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for number in range(20):
        write_log(hub, number)
    monkeypatch.setattr("waggle.base.utils.process.STDOUT_BYTES_MAX", 500)
    result = make_transport(local_repo).list_refs(make_remote(hub), [LOGS])
    assert isinstance(result, RemoteProblem)
    assert result.kind == "hostile"


def test_only_the_tail_of_long_stderr_is_kept(local_repo: Path) -> None:
    program = "import sys\nfor n in range(100_000): print(n, file=sys.stderr)"
    with Job(str(local_repo), os.environ, 60) as job:
        result = job.run([sys.executable, "-c", program])
    assert result.status == 0
    assert len(result.stderr) <= STDERR_BYTES_MAX
    assert result.stderr.endswith("99998\n99999\n")


def test_all_processes_of_a_job_share_one_time_limit(local_repo: Path) -> None:
    with Job(str(local_repo), os.environ, 1) as job:
        assert job.run(["sleep", "1000"]).status is None
        assert job.run(["touch", "started"]).status is None
    assert not (local_repo / "started").exists()


def test_missing_git_gives_an_environment_error(local_repo: Path) -> None:
    git_transport = Transport(str(local_repo / ".git"), {**os.environ, "PATH": "/nowhere"}, 60)
    with pytest.raises(WaggleError, match="cannot run git") as caught:
        git_transport.fetch(make_remote("host:x"), [LOGS], LocalState())
    assert caught.value.code == "environment"


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("Push rejected: refs outside refs/heads", "layout"),
        ("remote: Retry later", "limited"),
        ("No space left on device", "full"),
        ("fatal: project is read only", "readonly"),
        ("GitLab: You are not allowed to push code to this project", "denied"),
    ],
)
def test_hook_message_classifies_a_refused_push(
    hub: Path, local_repo: Path, message: str, expected: FailureKind
) -> None:
    hook = hub / "hooks" / "pre-receive"
    hook.write_text(f'#!/bin/sh\necho "{message}" >&2\nexit 1\n')
    hook.chmod(0o755)
    ref = f"refs/waggle/main/{format_replica_id(1)}"
    refused = (
        make_transport(local_repo)
        .push(make_remote(hub), {ref: create_commit(local_repo, "x")})
        .refs[ref]
        .failure
    )
    assert refused is not None
    assert refused.kind == expected
    assert message.removeprefix("remote: ") in refused.text
