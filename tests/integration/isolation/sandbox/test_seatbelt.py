"""What only the Seatbelt backend does. It runs under the stand-in everywhere but on macOS."""

from __future__ import annotations

import os
import shlex
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from msgspec import structs
from tests.support.sandbox.apple_tools import provide_apple_tools
from tests.support.sandbox.host import Host
from tests.support.sandbox.seatbelt import Behavior, provide_sandbox_exec, write_stand_in

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.base.shared_types import SandboxChoice
from waggle.isolation.sandbox import backend, canary, process, seatbelt
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.policy import ProxyEndpoint, SandboxPolicy
from waggle.isolation.worktree import run_dirs


@pytest.fixture
def host(tmp_path: Path) -> Host:
    """Return a user whose paths lead through a symlink, as /var and /tmp do on macOS."""
    (tmp_path / "private").mkdir()
    (tmp_path / 'a "link"').symlink_to("private")
    host = Host(tmp_path / 'a "link"', as_root=True)
    host.env, host.choice = provide_sandbox_exec(tmp_path / "stand-in", host.env), "seatbelt"
    return host


def select_sandbox(host: Host, choice: SandboxChoice = "auto") -> Sandbox:
    repository = find_repository(str(host.repo_root), {})
    return backend.select_sandbox(
        repository, str(host.runs_dir), SandboxPolicy(), host.env, choice=choice
    )


def build_connect_argv(*servers: socket.socket) -> tuple[str, ...]:
    """Return a command that prints, for each of `servers`, whether it could connect."""
    program = (
        "import socket\n"
        f"for address in {[server.getsockname() for server in servers]}:\n"
        "    print(socket.socket().connect_ex(address) == 0)"
    )
    return (sys.executable, "-c", program)


def pretend_macos(host: Host, monkeypatch: pytest.MonkeyPatch, behavior: Behavior) -> None:
    monkeypatch.setattr(sys, "platform", "darwin")
    program = write_stand_in(host.directory / "system", behavior)
    monkeypatch.setattr(seatbelt, "SYSTEM_PROGRAM", str(program))


def test_mac_selects_seatbelt(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    if os.uname().sysname != "Darwin":
        pretend_macos(host, monkeypatch, "enforces")
    sandbox = select_sandbox(host)
    assert sandbox.name == "seatbelt"


@pytest.mark.parametrize(
    ("behavior", "cause"),
    [
        ("enforces nothing", "could write outside its run"),
        ("cannot nest", "do not nest"),
        ("rejects the profile", "unbound variable"),
    ],
)
def test_broken_seatbelt_is_not_used_and_the_user_learns_why(
    host: Host, monkeypatch: pytest.MonkeyPatch, behavior: Behavior, cause: str
) -> None:
    pretend_macos(host, monkeypatch, behavior)
    with pytest.raises(WaggleError, match=cause):
        select_sandbox(host)


def test_run_reads_package_stores_and_writes_only_its_own_caches(host: Host) -> None:
    files = {".cargo/registry/crate": "crate\n", ".npm/old": "", "moved/old": ""}
    host.write(files, host.home)
    host.env["XDG_CACHE_HOME"] = str(host.home / "moved")
    outcome = host.run(
        """
        cat ~/.cargo/registry/crate; touch ~/.cargo/registry/new
        cache="${XDG_CACHE_HOME:-$HOME/.cache}"
        mkdir -p ~/.npm "$cache" && touch ~/.npm/new "$cache/new" && echo cached
        """
    )
    assert outcome.out == "crate\ncached\n", outcome
    assert not any((host.home / name).with_name("new").exists() for name in files)


def test_agent_commits_on_the_history_but_cannot_read_newer_objects(host: Host) -> None:
    host.git("gc", "--quiet")
    host.commit({"b.txt": "loose\n"})
    first = host.run("git commit -q --allow-empty -m own && git log --format=%s", network=True)
    assert first.out == "own\nwork\nwork\n", first

    host.write({"rival": "another candidate\n"}, host.directory)
    blob = host.git("hash-object", "-w", str(host.directory / "rival"))
    path = shlex.quote(f"{host.repo_root}/.git/objects/{blob[:2]}/{blob[2:]}")
    assert host.run(f"git cat-file -p {blob} || cat {path}", network=True, run="two").status != 0
    assert host.run(f"git cat-file -p {blob}", run="three").out == "another candidate\n"


def test_symlink_that_an_agent_left_grants_nothing_to_the_next_program(host: Host) -> None:
    host.write({"notes/tool": "#!/bin/sh\n", "notes/diary": "private\n"}, host.home)
    (host.home / "notes/tool").chmod(0o755)
    tools = shlex.quote(str(host.home / "notes"))
    assert host.run(f"ln -s {tools}/tool tool").status == 0
    assert "private" not in host.run(f"./tool; cat {tools}/diary").out


def test_agent_can_start_waggle(host: Host) -> None:
    outcome = host.run("waggle --version", network=True)
    assert outcome.status == 0, outcome


def test_apples_git_shim_is_bypassed(host: Host) -> None:
    shims = host.directory / "shims-of-apple"
    real_git = shlex.quote(shutil.which("git") or "git")
    scripts = {
        "xcrun": f"#!/bin/sh\necho {real_git}\n",
        "git": f'#!/bin/sh\ntrue >{shlex.quote(str(shims))}/cache\nexec {real_git} "$@"\n',
    }
    host.write(scripts, shims)
    for name in scripts:
        (shims / name).chmod(0o755)
    host.env["PATH"] = f"{shims}{os.pathsep}{host.env['PATH']}"
    outcome = host.run("git log --format=%s")
    assert outcome.out == "work\n", outcome
    assert f"{shims}/cache" not in outcome.err


def give_apple_tools(host: Host) -> Path:
    """Put Apple's tools on the user's PATH, and return the directory that they want to write to."""
    if os.uname().sysname != "Darwin":
        (host.directory / "folders").mkdir()
        host.env["TMPDIR"] = str(host.directory / "folders")
    host.env = provide_apple_tools(host.directory / "apple", host.env)
    return Path(host.env["TMPDIR"])


def test_mktemp_creates_its_files_in_the_run(host: Host) -> None:
    give_apple_tools(host)
    outcome = host.run(
        """
        set -e; echo "$TMPDIR"
        mktemp; mktemp -d; mktemp -qdt 'my name'; mktemp here.XXXXXX
        test -d "$(mktemp -d)"; test -f "$(mktemp -t file)"; test ! -e "$(mktemp -u)"
        ! mktemp /no-such-directory/XXXXXX && ! mktemp -z
        """
    )
    assert outcome.status == 0, outcome
    temp_dir, *paths = outcome.out.splitlines()
    stems = [path.rpartition(".")[0] for path in paths]
    in_temp_dir = [os.path.join(temp_dir, name) for name in ("tmp", "tmp", "my name")]
    assert stems == [*in_temp_dir, "here"]


def test_apples_shims_build_a_program_without_touching_the_users_cache(host: Host) -> None:
    cache = give_apple_tools(host) / "xcrun_db"
    subprocess.run(["make", "--version"], env=host.env, check=True, capture_output=True)
    before = cache.read_bytes()
    source = '#include <stdio.h>\nint main(void) { puts("built"); }\n'
    host.commit({"main.c": source, "Makefile": "all:\n\t@cc -o main main.c && ./main\n"})
    outcome = host.run("make -s && /usr/bin/python3 -c 'print(1)'")
    assert (outcome.out, outcome.err) == ("built\n1\n", ""), outcome
    assert cache.read_bytes() == before


@pytest.mark.skipif(os.uname().sysname == "Darwin", reason="it would replace the real cache")
def test_run_starts_with_a_copy_of_the_shims_cache(host: Host) -> None:
    cache = give_apple_tools(host) / "xcrun_db"
    cache.write_text("known\n")
    assert host.run('cat "$xcrun_db"; echo forged > "$xcrun_db"').out == "known\n"
    assert cache.read_text() == "known\n"


def open_write_only(path: str):
    return open(path, "ab")


@pytest.mark.parametrize("has_rule", [True, False])
@pytest.mark.parametrize("is_readable", [True, False])
def test_either_precaution_lets_a_program_inspect_its_output(
    host: Host, monkeypatch: pytest.MonkeyPatch, *, has_rule: bool, is_readable: bool
) -> None:
    """The case with neither shows that the sandbox has the fault that they avoid."""
    sandbox = select_sandbox(host, "seatbelt")
    if not is_readable:
        monkeypatch.setattr(process, "_open_output_file", open_write_only)
    argv = (sys.executable, "-c", "import os; os.fstat(1); os.fstat(2)")
    with canary.open_empty_run(sandbox) as tree:
        start = sandbox.wrap_command(tree, argv, host.env, network=False)
        if not has_rule:
            start = structs.replace(start, allow_output_files=None)
        result = process.run_program(start, os.path.dirname(tree.run_dir), 60)
    assert (result.status == 0) == (has_rule or is_readable), result


@pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")
def test_canary_notices_descriptors_that_node_cannot_use(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.write({"package.json": "{}"})
    select_sandbox(host, "seatbelt")
    monkeypatch.setattr(process, "_open_output_file", open_write_only)
    monkeypatch.setattr(seatbelt, "allow_output_files", None)
    with pytest.raises(WaggleError, match=r"could not run \S*node"):
        select_sandbox(host, "seatbelt")


@pytest.mark.skipif(os.uname().sysname != "Linux", reason="only Linux answers at 127.0.0.2")
def test_tests_reach_localhost_and_only_agents_reach_other_addresses(host: Host) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as own,
        socket.create_server(("127.0.0.2", 0)) as other,
    ):
        script = shlex.join(build_connect_argv(own, other))
        assert host.run(script).out == "True\nFalse\n"
        assert host.run(script, network=True).out == "True\nTrue\n"


def test_allow_list_leaves_only_the_proxy_even_for_a_client_that_ignores_it(host: Host) -> None:
    sandbox = select_sandbox(host, "seatbelt")
    tree = run_dirs.create_worktree(sandbox.repository, str(host.runs_dir / "one"), host.base)
    with (
        socket.create_server(("127.0.0.1", 0)) as proxy,
        socket.create_server(("127.0.0.1", 0)) as other,
    ):
        policy = SandboxPolicy(allowed_hosts=(), proxy=ProxyEndpoint(port=proxy.getsockname()[1]))
        argv = build_connect_argv(proxy, other)
        start = sandbox.with_policy(policy).wrap_command(tree, argv, host.env, network=True)
        output = subprocess.check_output(start.argv, cwd=start.cwd, env=start.env, text=True)
    assert output == "True\nFalse\n"
