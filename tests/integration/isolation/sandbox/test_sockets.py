"""Which Unix sockets a program in bubblewrap can reach. The tests create all of them."""

from __future__ import annotations

import contextlib
import os
import shlex
import socket
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.support.sandbox.bubblewrap import as_root_and_user, host
from tests.support.sandbox.host import AS_USER, Host

from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import mounts, overlays, withheld
from waggle.isolation.sandbox.bubblewrap import BubblewrapSandbox
from waggle.isolation.sandbox.policy import SandboxPolicy

__all__ = ["host"]

Listen = Callable[[Path], Path]
CLIENT = """
import os, socket, sys
for path in sys.argv[1:]:
    os.chdir(os.path.dirname(path))  # fails unless the directory is visible
    if socket.socket(socket.AF_UNIX).connect_ex(os.path.basename(path)) == 0:
        print(os.path.basename(path))
print("end")
"""


def build_client(*paths: Path) -> str:
    """Return a command that prints the names of those `paths` that it can connect to."""
    return shlex.join([os.path.realpath(sys.executable), "-ISc", CLIENT, *map(str, paths)])


@pytest.fixture
def listen() -> Iterator[Listen]:
    """Listen on a path. The kernel lists only its name, so nothing can find it by that list."""
    with contextlib.ExitStack() as stack:

        def listen_on(path: Path) -> Path:
            path.parent.mkdir(parents=True, exist_ok=True)
            with contextlib.chdir(path.parent):
                stack.enter_context(socket.create_server(path.name, family=socket.AF_UNIX))
            return path

        yield listen_on


@pytest.fixture
def make_system_dir() -> Iterator[Callable[[str], Path]]:
    with contextlib.ExitStack() as stack:

        def make_in(parent: str) -> Path:
            if not os.access(parent, os.W_OK):
                pytest.skip(f"{parent} is not writable")
            return Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))

        yield make_in


@as_root_and_user
def test_only_granted_sockets_work_wherever_the_others_are(
    host: Host, listen: Listen, make_system_dir: Callable[[str], Path]
) -> None:
    data, output, tools = host.home / "data:a,b", host.home / "output", host.home / "tools"
    host.env["PATH"] += f"{os.pathsep}{tools}"
    host.write({"build/large": "x" * (mounts.COPIED_BYTES_MAX + 1), "small.log/x": ""})
    paths = [
        listen(make_system_dir("/opt") / "system"),
        listen(tools / "on-path"),
        listen(host.home / ".npm" / "in-cache"),
        listen(host.repo_root / "build" / "mounted"),
        listen(host.repo_root / "small.log" / "copied"),
        listen(host.repo_root / ".git" / "fsmonitor--daemon.ipc"),
        listen(host.repo_root / ".git" / "modules" / "lib" / "fsmonitor--daemon.ipc"),
        listen(data / "readable"),
        named := listen(host.home / "named"),
        granted := listen(data / "granted"),
        listen(output / "writable"),
        listen(runtime := host.directory / "runtime" / "in-runtime-dir"),
    ]
    host.env["XDG_RUNTIME_DIR"] = str(runtime.parent)
    outcome = host.run(
        build_client(*paths),
        readable=(str(data), str(granted), str(runtime.parent)),
        writable=(str(output),),
        exposed_paths=(str(named),),
    )
    assert outcome.out.split() == ["granted", "writable", "in-runtime-dir", "end"], outcome
    assert "socket" not in outcome.isolation_message


def test_socket_that_appears_during_a_run_does_not_work(host: Host, listen: Listen) -> None:
    data, signals = host.home / "data", host.home / "signals"
    data.mkdir()
    signals.mkdir()
    os.mkfifo(signals / "pipe")
    script = f"cat {signals}/pipe; test -S {data}/late && {build_client(data / 'late')}"
    process = host.start(script, readable=(str(data),), writable=(str(signals),))
    with process:
        with (signals / "pipe").open("w"):  # this returns once the run has started
            listen(data / "late")
        assert '"out": "end\\n"' in process.communicate()[0]


def test_run_sees_later_changes_in_a_readable_directory(host: Host) -> None:
    data, signals = host.home / "data", host.home / "signals"
    host.write({"state": "old\n", "next": "new\n"}, data)
    signals.mkdir()
    os.mkfifo(signals / "pipe")
    script = (
        f"cat {data}/state; test -e {data}/go; cat {signals}/pipe; "
        f"timeout 60 sh -c 'until test -e {data}/go; do :; done'; cat {data}/state {data}/go"
    )
    process = host.start(script, readable=(str(data),), writable=(str(signals),))
    with process:
        with (signals / "pipe").open("w"):  # this returns once the run has looked up both names
            (data / "next").replace(data / "state")
            (data / "go").write_text("go\n")
        assert '"out": "old\\nnew\\ngo\\n"' in process.communicate()[0]


def test_directory_with_mounts_below_it_is_shown_whole(host: Host, listen: Listen) -> None:
    """A user's overlay cannot have such a layer, as in /snap or a container's /etc."""
    data, volume = host.home / "my data", host.home / "volume"
    host.write({"file": "file\n", "dir/x": "dir\n", "mounted/covered": ""}, data)
    host.write({"x": "mounted\n"}, volume)
    (data / "link").symlink_to("file")
    paths = [listen(data / "top"), listen(data / "dir" / "deep"), listen(data / "granted")]
    listen(volume / "below")
    prepare = f'mount --bind {volume} "{data}/mounted" && exec "$@"'
    host.user_prefix = ("unshare", "-Urm", "sh", "-c", prepare, "sh", *AS_USER)
    client = build_client(*paths, data / "mounted" / "below")
    script = f"cd '{data}'; cat link dir/x mounted/x; touch new || {client}"
    outcome = host.run(script, readable=(str(data), str(data / "granted")))
    assert outcome.out.split() == ["file", "dir", "mounted", "granted", "end"], outcome
    assert "socket" not in outcome.isolation_message


@pytest.mark.parametrize("cause", ["no namespace", "too many entries"])
def test_sandbox_without_a_view_says_so_and_hides_listed_sockets(
    tmp_path: Path, cause: str
) -> None:
    host = Host(tmp_path, as_root=True)
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as data,
        socket.create_server(f"{data}/not granted", family=socket.AF_UNIX),
        socket.create_server(f"{data}/granted", family=socket.AF_UNIX),
    ):
        if cause == "no namespace":
            (tmp_path / "tools").mkdir()
            (tmp_path / "tools" / "unshare").symlink_to("/bin/false")
            host.env["PATH"] = f"{tmp_path}/tools{os.pathsep}{host.env['PATH']}"
        else:
            host.write({f"{n}/x": "" for n in range(overlays.SPLIT_ENTRIES_MAX)}, Path(data))
            prepare = f'mount -t tmpfs tmpfs {data}/0 && exec "$@"'
            host.user_prefix = ("unshare", "-Urm", "sh", "-c", prepare, "sh", *AS_USER)
        client = build_client(Path(data, "not granted"), Path(data, "granted"))
        outcome = host.run(client, readable=(data, f"{data}/granted"))
    assert (outcome.backend, outcome.out) == ("bubblewrap", "granted\nend\n"), outcome
    place = "the system's" if cause == "no namespace" else data
    assert f"through a Unix socket in {place}" in outcome.isolation_message
    assert "cannot mount an overlay" in outcome.isolation_message


def test_var_shows_only_tools_and_advice_names_the_rest(
    host: Host, make_system_dir: Callable[[str], Path]
) -> None:
    state, links = make_system_dir("/var/lib"), make_system_dir("/opt")
    for name in ("on-path", "linked"):
        host.write({f"{name}/bin/{name}": f"#!/bin/sh\necho {name}\n"}, state)
        (state / name / "bin" / name).chmod(0o755)
    host.write({"data": "private\n"}, state)
    (links / "linked").symlink_to(state / "linked/bin/linked")
    host.env["PATH"] += f"{os.pathsep}{state}/on-path/bin{os.pathsep}{links}"
    outcome = host.run(f"on-path; linked; cat {state}/data")
    assert outcome.out == "on-path\nlinked\n", outcome
    repository = find_repository(str(host.repo_root), {})
    sandbox = BubblewrapSandbox(repository, str(host.runs_dir), SandboxPolicy(), host.env)
    suspects = withheld.find_suspects(sandbox, "make test", outcome.err)
    assert withheld.format_withheld(sandbox, suspects)[1].endswith(f"--readable {state}/data")


def test_program_starts_with_the_users_locale_and_signals(host: Host) -> None:
    """Python, which mounts the overlays, changes both for itself."""
    host.env = {name: host.env[name] for name in ("HOME", "PATH")}
    host.env["PYTHONCOERCECLOCALE"] = "0"  # for the driver; the sandbox's script ignores it
    outcome = host.run('echo "${LC_CTYPE-unset}"; yes | head -n 1')
    assert (outcome.out, outcome.err) == ("unset\ny\n", "")
