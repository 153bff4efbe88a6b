from __future__ import annotations

import os
import random
import shlex
import shutil
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import psutil
import pytest
from tests.support.race.workspace import wait_until
from tests.support.sandbox.bubblewrap import as_root_and_user, host
from tests.support.sandbox.host import Host

from waggle.isolation.sandbox import landlock

__all__ = ["host"]

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="sandboxes require Linux")


@as_root_and_user
def test_worktree_is_mounted_at_the_repository_path(host: Host) -> None:
    host.write({"a.txt": "my own edit\n", "untracked.txt": "mine\n"})
    outcome = host.run("pwd; cat a.txt; ls; echo two > a.txt; echo new > b.txt; git status -s")
    assert outcome.backend == "bubblewrap", outcome
    assert outcome.out.splitlines() == [str(host.repo_root), "one", "a.txt", " M a.txt", "?? b.txt"]
    assert host.git("diff", "--name-status", host.base, outcome.tree) == "M\ta.txt\nA\tb.txt"
    assert (host.repo_root / "a.txt").read_text() == "my own edit\n"
    assert not (host.repo_root / "b.txt").exists()


@as_root_and_user
def test_untracked_files_are_provided_and_the_originals_unchanged(host: Host) -> None:
    many = {f".venv/lib/m{n}.py": "x\n" for n in range(2100)}
    host.write({**many, ".venv/pyvenv.cfg": "", "build/out.txt": "built\n", "local.log": "kept\n"})
    host.write({"loose/pyvenv.cfg": "", "loose/lib/tool.py": "x\n"})
    script = (
        "set -e; cat build/out.txt local.log; git status -s; rm -rf build; echo mine > local.log;"
        " rm -rf .venv/lib; echo new > .venv/new; ls .venv loose"
    )
    outcome = host.run(script)
    assert outcome.status == 0, outcome
    assert outcome.out.split() == [
        "built", "kept", ".venv:", "new", "pyvenv.cfg", "loose:", "lib", "pyvenv.cfg",
    ]  # fmt: skip
    assert outcome.tree == host.git("rev-parse", f"{host.base}^{{tree}}")
    assert len(list((host.repo_root / ".venv/lib").iterdir())) == 2100
    assert (host.repo_root / "local.log").read_text() == "kept\n"
    assert (host.repo_root / "build/out.txt").exists()
    assert host.run("ls .venv; cat local.log").out.split() == ["new", "pyvenv.cfg", "mine"]


def test_setup_output_is_provided_but_not_part_of_the_candidate(host: Host) -> None:
    many = {f".venv/lib/m{n}.py": "x\n" for n in range(2100)}
    host.write({**many, ".venv/pyvenv.cfg": ""})
    setup = host.run(
        "mkdir -p deps ~/.tool; echo dep > deps/one; echo lib > .venv/added; echo t > ~/.tool/t;"
        " seq 2100 | (mkdir heavy; cd heavy; xargs touch)",
        run="set-up",
        network=True,
    )
    assert setup.status == 0, setup
    script = "cat deps/one .venv/added ~/.tool/t; ls heavy | wc -l; echo work > w; echo x > heavy/x"
    for run in ("one", "two"):
        outcome = host.run(script, run=run, prepared="set-up")
        assert outcome.out.split() == ["dep", "lib", "t", "2100"], outcome
        assert host.git("diff", "--name-only", host.base, outcome.tree) == "w"
    assert not (host.repo_root / ".venv" / "added").exists()


@as_root_and_user
def test_secrets_are_hidden_unless_exposed(host: Host) -> None:
    mark, began = "m4rked", int(time.time()) - 1
    secret_paths = (
        ".ssh/id",
        ".aws/credentials",
        ".config/tool/token",
        ".netrc",
        ".local/share/x/key",
        ".cargo/credentials.toml",
        "work/other/file",
        ".bashrc",
    )
    host.write(dict.fromkeys(secret_paths, f"token={mark}\n"), host.home)
    host.write({".git/waggle/key": mark, "open/one": mark, "dir/mine": mark})
    host.env.update(SOME_TOKEN=mark, DATABASE_URL=f"postgres://me:{mark}@far.example/db")
    # Search only files as new as these, because reading everything takes half a minute.
    search = (
        "find / '(' -path /proc -o -path /sys -o -path /usr ')' -prune -o"
        f" -type f -newermt @{began} -exec grep -Il {mark} {{}} + 2>/dev/null"
    )
    assert host.run(f"{search}; env | grep {mark}").out == ""
    opened = host.run(search, run="two", readable=(str(host.home / ".aws"),))
    assert opened.out.split() == [str(host.home / ".aws/credentials")]
    assert (
        host.run("env | grep -c ^SOME_TOKEN", run="three", allowed_keys=("SOME_TOKEN",)).out
        == "1\n"
    )


ESCAPE_ATTEMPTS = (
    "mount -o remount,rw,bind /",
    "mount -o remount,rw /usr",
    "umount -l {top}",
    "umount -l /etc/shadow",
    "unshare --user --map-root-user --mount umount {top}",
    "unshare --user --map-root-user --mount mount -o remount,rw,bind /usr",
    "unshare --mount umount {top}",
    ": >> /proc/sys/kernel/core_pattern",
    "grep . /etc/shadow",
    "touch /run/waggle/objects/0/x",
    "touch /usr/x",
    "touch /x",
    ": > /dev/tty",
)
"""Commands that must fail in a sandbox. None of them would harm the machine."""


@as_root_and_user
def test_sandbox_cannot_be_escaped(host: Host) -> None:
    tries = "\n".join(f"({command}) && echo '{command}'" for command in ESCAPE_ATTEMPTS)
    outcome = host.run(f"{tries}\necho end".format(top=host.repo_root), network=True)
    assert (outcome.backend, outcome.out) == ("bubblewrap", "end\n"), outcome


@as_root_and_user
def test_symlinks_at_mount_points_are_not_followed(host: Host) -> None:
    many = {f"packages/app/node_modules/m{n}": "x\n" for n in range(2100)}
    host.write({".gitignore": "node_modules\n*.log\n"})
    host.commit({"packages/app/index.js": "1\n", "packages/lib/index.js": "1\n"})
    host.write({**many, "packages/lib/node_modules/one": "1\n"})
    (host.home / ".npm").mkdir()
    aim = host.home / "aim"
    aim.mkdir()
    attack = (
        f"for way in /oldroot /newroot ''; do ln -s $way{aim} ~/link; done; rm -rf ~/.npm;"
        f" mv packages packages2; mkdir packages; ln -s /oldroot{aim} packages/app; true"
    )
    assert host.run(attack).status == 0
    again = host.run("ls packages")
    assert again.out == "app\n", again
    assert list(aim.iterdir()) == []
    host.git("rm", "-rq", "--cached", "packages")
    shutil.move(host.repo_root / "packages" / "app", host.home / "kept")
    (host.repo_root / "packages" / "app").symlink_to(f"/oldroot{aim}")
    host.commit({})
    (host.repo_root / "packages" / "app").unlink()
    shutil.move(host.home / "kept", host.repo_root / "packages" / "app")
    assert host.run("true", run="committed").status == 0
    assert list(aim.iterdir()) == []


@as_root_and_user
def test_only_agents_reach_the_network(host: Host) -> None:
    script = "ls /sys/class/net >/dev/null; cat /proc/net/dev | wc -l"
    host_line_count = len(Path("/proc/net/dev").read_text().splitlines())
    assert host.run(script, network=True).out == f"{host_line_count}\n"
    assert host.run(script, network=False).out == "3\n"  # two header lines and the loopback device


@as_root_and_user
def test_host_abstract_sockets_are_unreachable(host: Host) -> None:
    """X11 and D-Bus use abstract sockets, which would be a way out of the sandbox."""
    if landlock.get_abi_version() < landlock.SCOPING_MIN_ABI:
        pytest.skip("this kernel cannot scope abstract sockets")
    name = f"waggle-{os.getpid()}"
    script = f"import socket; socket.socket(socket.AF_UNIX).connect(chr(0) + {name!r})"
    with socket.socket(socket.AF_UNIX) as desktop:
        desktop.bind(f"\0{name}")
        desktop.listen()
        outcome = host.run(f"{sys.executable} -c {shlex.quote(script)}", network=True)
    assert "PermissionError" in outcome.err, outcome


@as_root_and_user
def test_test_run_reaches_only_forwarded_ports(host: Host) -> None:
    client_script = (
        "import socket, sys\n"
        "for port in sys.argv[1:]:\n"
        "    try:\n"
        "        with socket.create_connection(('localhost', int(port))) as way:\n"
        "            way.sendall(b'x' * 100_000); way.shutdown(socket.SHUT_WR)\n"
        "            print(sum(len(piece) for piece in iter(lambda: way.recv(9999), b'')))\n"
        "    except OSError: print('refused')\n"
    )
    with EchoServer() as forwarded, EchoServer() as other:
        script = (
            f"{sys.executable} -c {shlex.quote(client_script)} {forwarded.port} {other.port} "
            f"{forwarded.port}; exit 7"
        )
        outcome = host.run(script, ports=(forwarded.port,))
    assert (outcome.status, outcome.out.split()) == (7, ["100000", "refused", "100000"]), outcome


class EchoServer(socketserver.ThreadingTCPServer):
    """A local TCP echo server."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            while piece := self.request.recv(9999):
                self.request.sendall(piece)

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.port: int = self.server_address[1]
        threading.Thread(target=self.serve_forever).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


@as_root_and_user
def test_exposing_a_common_parent_reveals_no_runs_store_or_keys(host: Host) -> None:
    host.write({".git/waggle/key": "secret\n", "a.txt": "my edit\n"})
    host.write({"operator.key": "secret\n"}, host.home / "keys")
    parent_dir, keys = str(host.directory), str(host.home / "keys")
    outcome = host.run(
        f"cat a.txt; ls .git/waggle; ls -A {host.runs_dir}; ls {keys}; echo x > {parent_dir}/mark",
        writable=(parent_dir,),
        hidden=(keys,),
    )
    assert outcome.out == "one\n", outcome
    assert (host.directory / "mark").read_text() == "x\n"


@as_root_and_user
def test_named_files_are_read_only_and_not_captured(host: Host) -> None:
    host.write({"agent.sh": "echo inside\n"})
    host.write({"agent.sh": "echo outside\n"}, host.home)
    named = (str(host.repo_root / "agent.sh"), str(host.home / "agent.sh"))
    for _ in range(2):  # the second time is like a resumed race
        outcome = host.run(
            f"sh {named[0]}; sh {named[1]}; echo x >> {named[1]}", exposed_paths=named
        )
        assert outcome.out == "inside\noutside\n", outcome
        assert outcome.tree == host.git("rev-parse", f"{host.base}^{{tree}}")
    assert (host.home / "agent.sh").read_text() == "echo outside\n"


def test_command_line_arguments_cannot_expose_home_or_root(host: Host) -> None:
    host.write({"notes": "mine\n"}, host.home)
    shown = ("/", str(host.home), str(host.directory), str(host.repo_root), "/tmp")  # noqa: S108
    assert (
        host.run("ls ~; ls / | grep -c mnt; touch /tmp/x", exposed_paths=shown).out == "work\n0\n"
    )


def test_a_command_line_may_name_its_standard_input(host: Host) -> None:
    assert host.run("cat a.txt", exposed_paths=("/dev/stdin", "/proc/self/fd/0")).out == "one\n"


def test_repository_that_is_the_home_directory_stays_hidden(host: Host) -> None:
    host.env["HOME"] = str(host.repo_root)
    host.write({".ssh/id": "mine\n", ".npm/x": "x\n"})
    outcome = host.run("ls -A; echo x > ~/x; echo two > a.txt; ls -A ~")
    assert ".ssh" not in outcome.out.split(), outcome
    assert host.git("diff", "--name-only", host.base, outcome.tree) == "a.txt"


@as_root_and_user
def test_waggle_and_git_work_inside(host: Host) -> None:
    host.git("tag", "v1")
    outcome = host.run(
        "waggle --version && git describe --tags && git log --oneline main | wc -l"
        " && echo x > a.txt && git commit -qam inside && git log -1 --format=%an"
    )
    assert outcome.out.splitlines()[1:] == ["v1", "1", "agent"], outcome
    assert host.git("rev-parse", "main") == host.base


def test_user_symlinks_keep_their_targets(host: Host) -> None:
    """If the home directory is behind a symlink, environments use the path that the user sees."""
    (host.directory / "link").symlink_to("home")
    real, linked = host.repo_root, host.directory / "link" / "work" / "project"
    host.repo_root = linked
    host.write({".venv/pyvenv.cfg": "", "notes": "mine\n"})
    host.env["HOME"] = str(host.directory / "link")
    outcome = host.run(f"ls -d {linked}/.venv; ls -d {real}/.venv; cat {linked}/notes; echo ~")
    assert outcome.out.split() == [f"{linked}/.venv", f"{real}/.venv", f"{host.directory}/link"], (
        outcome
    )


def test_a_login_shell_has_the_users_path(host: Host) -> None:
    host.env["PATH"] = f"{host.home}/bin:{host.env['PATH']}"
    assert f"{host.home}/bin:" in host.run("bash -lc 'echo $PATH'").out


def test_program_behind_a_symlink_chain_runs(host: Host) -> None:
    """As with Homebrew and conda, PATH has a symlink to a symlink into an installation."""
    bin_, prefix = host.directory / "bin", host.directory / "kept"
    (prefix / "share/calc-1/bin").mkdir(parents=True)
    (prefix / "bin").mkdir()
    bin_.mkdir()
    (prefix / "share/calc-1/bin/calc").write_text("#!/bin/sh\necho four\n")
    (prefix / "share/calc-1/bin/calc").chmod(0o755)
    (prefix / "bin/calc").symlink_to("../share/calc-1/bin/calc")
    (bin_ / "calc").symlink_to(prefix / "bin/calc")
    host.env["PATH"] = f"{bin_}:{host.env['PATH']}"
    assert host.run("calc").out == "four\n"


def test_tools_in_a_covered_part_of_the_system_run_and_other_files_stay_hidden() -> None:
    """The sandbox has the machine's /var, but its own /var/tmp and home directory."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        host = Host(Path(directory), as_root=False)
        for name, root in (("shared", host.directory), ("personal", host.home)):
            host.write({f"bin/{name}": f"#!/bin/sh\necho {name}\n", "diary": "private\n"}, root)
            (root / "bin" / name).chmod(0o755)
            host.env["PATH"] = f"{root}/bin:{host.env['PATH']}"
        outcome = host.run(f"shared; personal; cat ~/diary {directory}/diary")
    assert outcome.backend == "bubblewrap", outcome
    assert outcome.out.split() == ["shared", "personal"], outcome


@pytest.mark.parametrize(
    "command",
    [
        "{folder}/envs/one/bin/python -c 'import extra'",
        "../../../envs/one/bin/python -c 'import extra'",
        "{folder}/not/../envs/one/bin/python -c 'import extra'",
        "{shown} -c 'print(\"its own package\")'",
        "PYTHON={folder}/envs/one/bin/python; (cd /; $PYTHON -c 'import extra')",
        ". '{folder}/envs/one/bin/activate' && python -c 'import extra'",
    ],
)
def test_program_named_by_a_command_comes_with_its_installation(host: Host, command: str) -> None:
    """The environment is next to the project, as on platforms that have one per customer."""
    (host.directory / "not").mkdir()
    venv = host.directory / "envs" / "one"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(venv)], check=True)
    (packages,) = venv.glob("lib/python*/site-packages")
    (packages / "extra.py").write_text("print('its own package')\n")
    shown = host.directory / "not" / os.path.relpath(sys.executable, host.directory / "not")
    line = command.format(folder=host.directory, shown=shown)
    outcome = host.run(line)
    assert outcome.out == "its own package\n", outcome
    if line.startswith("/"):
        argv = shlex.split(line)
        assert host.run("", run="two", argv=argv, exposed_paths=argv[:1]).out == "its own package\n"


def test_linked_worktree_and_bare_repository_can_be_sandboxed(host: Host) -> None:
    main = host.repo_root
    host.repo_root = host.home / "linked"
    host.git("worktree", "add", "-q", str(host.repo_root), cwd=main)
    outcome = host.run("pwd; echo two > a.txt")
    assert outcome.out == f"{host.repo_root}\n", outcome
    assert host.git("diff", "--name-only", host.base, outcome.tree) == "a.txt"
    host.repo_root = host.home / "bare.git"
    host.git("clone", "-q", "--bare", str(main), str(host.repo_root), cwd=main)
    outcome = host.run("pwd; echo two > a.txt", run="bare")
    assert outcome.out == "/run/waggle/bare\n", outcome
    assert host.git("diff", "--name-only", host.base, outcome.tree) == "a.txt"


@as_root_and_user
@pytest.mark.parametrize("killed", ["starter", "box"])
def test_no_process_outlives_its_sandbox(host: Host, killed: str) -> None:
    """This includes processes that start their own session or ignore signals."""
    mark = f"9{os.getpid()}.{random.randrange(10**6)}"
    script = (
        f"setsid sleep {mark} & nohup sleep {mark} >/dev/null 2>&1 & (setsid sleep {mark} &) &"
        f" trap '' TERM HUP INT; touch {host.directory}/up; sleep {mark}"
    )
    with host.start(script, writable=(str(host.directory),)) as starter:
        wait_until(
            lambda: (host.directory / "up").exists() and len(find_sleepers(mark)) >= 4,
            "all four sleep",
        )
        sandboxes = [
            child for child in psutil.Process(starter.pid).children() if child.is_running()
        ]
        (sandboxes[0] if killed == "box" else starter).kill()
        wait_until(lambda: not find_sleepers(mark), "all have ended")


def find_sleepers(mark: str) -> list[psutil.Process]:
    """Return the `sleep` processes whose duration is `mark`."""
    processes = psutil.process_iter(["cmdline"])
    return [process for process in processes if process.info["cmdline"] == ["sleep", mark]]


def test_concurrent_git_repack_does_not_break_an_agent(host: Host) -> None:
    # Simulates a directory that disappears between being listed and being read.
    (host.repo_root / ".git/objects/00").symlink_to("packed")
    assert host.run("cat a.txt", network=True).out == "one\n"


def test_agent_cannot_find_other_agents_objects(host: Host) -> None:
    """Other agents' files are objects in the user's repository as soon as they are saved."""
    host.run("true", network=True)
    host.run("echo rival-words > a.txt", run="two", network=True)
    search = "git cat-file --batch-all-objects --batch | grep -ac -e rival-words -e ^one$"
    for run in ("one", "three"):
        assert host.run(search, run=run, network=True).out == "1\n"
    assert host.run(search, run="exam").out == "2\n"
