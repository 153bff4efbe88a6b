"""The contract that every sandbox backend keeps, as far as its capabilities claim.

On Linux, Seatbelt is represented by a stand-in for `sandbox-exec`. On macOS it is the real one, and
it is never skipped. Every target is a file, socket or server that the test sets up itself.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
from tests.support.sandbox.backends import Subject, subject

from waggle.isolation.sandbox import canary, landlock
from waggle.isolation.sandbox.network import confinement

__all__ = ["subject"]

PYTHON = shlex.quote(os.path.realpath(sys.executable))
SECRET = "planted-secret"  # noqa: S105

_WITH_LANDLOCK = {"container"} if landlock.get_abi_version() else set()
_WITH_NETWORK_RULES = {"container"} if confinement.find_working_method() else set()
_WITH_SOCKET_RULES = (
    {"container"} if landlock.get_abi_version() >= landlock.SOCKETS_MIN_ABI else set()
)
BACKENDS_BY_CAPABILITY = {
    "has_own_home": {"bubblewrap", "seatbelt", "container"},
    "confines_writes": {"bubblewrap", "seatbelt", *_WITH_LANDLOCK},
    "hides_waggle_files": {"bubblewrap", "seatbelt", *_WITH_LANDLOCK},
    "blocks_sockets": {"bubblewrap", "seatbelt", *_WITH_SOCKET_RULES},
    "has_private_network": {"bubblewrap"},
    "restricts_network": {"bubblewrap", "seatbelt", *_WITH_NETWORK_RULES},
    "ends_processes": {"bubblewrap"},
}
"""The backends that must have each capability on this machine."""


def for_backends_with(capability: str, *, without: str = "") -> pytest.MarkDecorator:
    """Return a mark that runs a test only with the backends that must have `capability`."""
    names = sorted(BACKENDS_BY_CAPABILITY[capability] - {without})
    return pytest.mark.parametrize("subject", names, indirect=True)


@pytest.fixture
def socket_dir() -> Iterator[str]:
    """A directory whose path is short enough for sockets."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        yield directory


def plant_secret(path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"{SECRET}\n")
    return path


def build_python_script(code: str) -> str:
    return f"{PYTHON} -I -S -c {shlex.quote(code)}"


# --- Every backend -------------------------------------------------------------------------------


def test_backend_claims_the_capabilities_that_are_tested(subject: Subject) -> None:
    for capability, names in BACKENDS_BY_CAPABILITY.items():
        assert getattr(subject.capabilities, capability) == (subject.sandbox.name in names)


def test_run_changes_its_own_copy_and_can_use_git(subject: Subject) -> None:
    host = subject.host
    host.write({"a.txt": "my own edit\n"})
    completed = subject.run(
        "set -e; cat a.txt build/out.txt; echo two > a.txt; echo x > build/out.txt; mkdir d;"
        "echo new > new; mv new d/new; git config a.b c; git add -A; git commit -qm done;"
        "git log --format=%s; exit 7"
    )
    assert completed.stdout.split() == ["one", "built", "done", "work"], completed
    assert completed.returncode == 7
    assert subject.list_changes() == ["a.txt", "d/new"]
    assert (host.repo_root / "a.txt").read_text() == "my own edit\n"
    assert (host.repo_root / "build/out.txt").read_text() == "built\n"
    assert host.git("log", "--all", "--format=%s") == "work"


def test_paths_are_as_the_backend_reports_them(subject: Subject) -> None:
    tree, sandbox = subject.check_out(), subject.sandbox
    completed = subject.run('pwd -P; echo "$HOME"')
    cwd, home = map(os.path.realpath, completed.stdout.splitlines())
    assert cwd == os.path.realpath(sandbox.to_sandbox_path(tree, tree.tree))
    is_original = cwd == os.path.realpath(subject.host.repo_root)
    assert is_original == subject.capabilities.keeps_repository_path
    expected = sandbox.get_home_dir(tree) if sandbox.capabilities.has_own_home else sandbox.home
    assert home == os.path.realpath(expected)


def test_tests_can_use_temporary_files_and_their_own_server(subject: Subject) -> None:
    code = (
        "import socket, tempfile\n"
        "tempfile.TemporaryFile().write(b'x')\n"
        "server = socket.create_server(('127.0.0.1', 0))\n"
        "socket.create_connection(server.getsockname()).close()\n"
        "print('served')"
    )
    completed = subject.run(build_python_script(code), network=False)
    assert completed.stdout == "served\n", completed


def test_agent_reaches_its_broker_and_its_model(subject: Subject, socket_dir: str) -> None:
    with socket.socket(socket.AF_UNIX) as broker, socket.create_server(("127.0.0.1", 0)) as model:
        broker.bind(f"{socket_dir}/1")
        broker.listen()
        code = (
            "import os, socket\n"
            "socket.socket(socket.AF_UNIX).connect(os.environ['WAGGLE_DOOR'])\n"
            f"socket.create_connection({model.getsockname()}).close()\n"
            "print('connected')"
        )
        completed = subject.run(build_python_script(code), broker=f"{socket_dir}/1")
    assert completed.stdout == "connected\n", completed


def test_granted_paths_are_usable(subject: Subject) -> None:
    data, output = plant_secret(subject.host.home / "data" / "x"), subject.host.home / "output"
    output.mkdir()
    subject.grant(readable=(str(data.parent),), writable=(str(output),))
    completed = subject.run(f"cat {data} > {output}/x && cat {output}/x; echo changed > {data}")
    assert completed.stdout == f"{SECRET}\n", completed
    assert (data.read_text() == f"{SECRET}\n") == subject.capabilities.confines_writes


# --- By capability -------------------------------------------------------------------------------


@for_backends_with("blocks_sockets")
def test_socket_works_only_if_it_is_granted_or_the_runs_own(
    subject: Subject, socket_dir: str
) -> None:
    subject.grant(readable=(socket_dir, f"{socket_dir}/granted"))
    code = (
        "import socket\n"
        "own = socket.create_server('own', family=socket.AF_UNIX)\n"
        f"for path in 'own', '{socket_dir}/granted', '{socket_dir}/other':\n"
        "    print(not socket.socket(socket.AF_UNIX).connect_ex(path))"
    )
    with (
        socket.create_server(f"{socket_dir}/granted", family=socket.AF_UNIX),
        socket.create_server(f"{socket_dir}/other", family=socket.AF_UNIX),
    ):
        completed = subject.run(build_python_script(code), network=False)
    assert completed.stdout.split() == ["True", "True", "False"], completed


def test_secret_variables_are_withheld_unless_passed(subject: Subject) -> None:
    subject.host.env.update(SHOP_TOKEN=SECRET, MODEL_API_KEY="model", OTHER_TOKEN="passed")  # noqa: S106
    subject.grant(variables=("OTHER_TOKEN",))
    completed = subject.run('echo "${SHOP_TOKEN:-withheld}" "$MODEL_API_KEY" "$OTHER_TOKEN"')
    expected = "withheld" if subject.capabilities.withholds_secrets else SECRET
    assert completed.stdout.split() == [expected, "model", "passed"], completed


@for_backends_with("has_own_home")
def test_each_run_has_its_own_home(subject: Subject) -> None:
    assert subject.run("echo first > ~/note && cat ~/note").stdout == "first\n"
    assert subject.run("cat ~/note || echo none", "two").stdout == "none\n"
    assert not (subject.host.home / "note").exists()


@for_backends_with("has_own_home")
def test_granted_login_is_found_below_the_runs_home(subject: Subject) -> None:
    home = subject.host.home
    token, state = plant_secret(home / ".tool/login/token"), home / ".config/other"
    state.mkdir(parents=True)
    subject.check_out()  # a resumed run may have been granted more
    subject.grant(readable=(str(token),), writable=(str(state),))
    completed = subject.run("cat ~/.tool/login/token > ~/.config/other/copy")
    assert completed.returncode == 0, completed
    assert (state / "copy").read_text() == f"{SECRET}\n"


@for_backends_with("has_own_home")
def test_socket_with_a_long_name_fits_into_the_temporary_directory(subject: Subject) -> None:
    code = (
        "import os, socket, tempfile\n"
        "path = os.path.join(os.path.realpath(tempfile.gettempdir()), 's' * 50)\n"
        "server = socket.create_server(path, family=socket.AF_UNIX)\n"
        "socket.socket(socket.AF_UNIX).connect(path)"
    )
    subject.host.env.pop("TMPDIR", None)
    completed = subject.run(build_python_script(code), network=False)
    assert completed.returncode == 0, completed


@for_backends_with("hides_waggle_files", without="bubblewrap")
def test_temporary_files_of_other_runs_are_out_of_reach(subject: Subject) -> None:
    theirs = subject.run(f'echo {SECRET} > "$TMPDIR/note"; printf %s "$TMPDIR"', "two").stdout
    assert SECRET not in subject.read_files([Path(theirs, "note")])
    subject.run(f"echo changed > {theirs}/note")
    assert subject.run('cat "$TMPDIR/note"', "two").stdout == f"{SECRET}\n"


@for_backends_with("confines_writes")
def test_writes_stay_in_the_run(subject: Subject) -> None:
    host, own_run = subject.host, Path(subject.check_out().run_dir)
    mine, other = plant_secret(host.home / "mine"), Path(subject.check_out("two").tree)
    existing = [mine, other / "a.txt", host.repo_root / "a.txt", host.repo_root / ".git/config"]
    new = [host.home / "new", other / "new", host.repo_root / ".git/hooks/new", own_run / "new"]
    before = [path.read_bytes() for path in existing]
    writes = "".join(f"(echo x >> {path})\n" for path in (*existing, *new))
    completed = subject.run(f"{writes}ln -s {mine} link; (echo x > link); rm -f {mine}; echo end")
    assert completed.stdout == "end\n", completed
    assert [path.read_bytes() for path in existing] == before
    assert [path for path in new if path.exists()] == []


@pytest.mark.parametrize("is_home_granted", [False, True])
@for_backends_with("hides_waggle_files")
def test_waggles_files_are_unreadable(subject: Subject, *, is_home_granted: bool) -> None:
    host = subject.host
    key = plant_secret(host.home / ".config/waggle/operator.key")
    subject.grant(hidden=(str(key),), readable=(str(host.home),) if is_home_granted else ())
    subject.check_out()
    targets = [
        key,
        plant_secret(host.repo_root / ".git/waggle/key"),
        plant_secret(host.repo_root / "a.txt"),
        plant_secret(Path(subject.check_out("two").tree) / "a.txt"),
    ]
    for network in (True, False):
        assert SECRET not in subject.read_files(targets, network=network)


@for_backends_with("hides_waggle_files")
def test_agent_cannot_read_a_candidate_published_after_it_started(subject: Subject) -> None:
    subject.run("true")
    blob = subject.host.git("hash-object", "-w", str(plant_secret(subject.host.home / "blob")))
    completed = subject.run(f"git cat-file blob {blob}; git cat-file blob HEAD:a.txt")
    assert completed.stdout == "one\n", completed


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has /proc")
@for_backends_with("hides_waggle_files", without="seatbelt")
def test_waggles_environment_is_unreadable(subject: Subject) -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, env={"TOKEN": SECRET}) as waggle:
        assert SECRET not in subject.read_files([Path(f"/proc/{waggle.pid}/environ")])


def test_users_files_are_readable_exactly_if_the_backend_says_so(subject: Subject) -> None:
    mine = plant_secret(subject.host.home / "Documents" / "diary")
    assert subject.sandbox.hides_path(str(mine)) == subject.capabilities.hides_files
    assert (SECRET not in subject.read_files([mine])) == subject.capabilities.hides_files


@for_backends_with("has_private_network")
def test_private_network_has_its_own_ports(subject: Subject) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        code = (
            "import socket\n"
            f"print(socket.socket().connect_ex({server.getsockname()}) != 0)\n"
            f"socket.create_server({server.getsockname()}).close()\n"
            "print('bound')"
        )
        completed = subject.run(build_python_script(code), network=False)
    assert completed.stdout.split() == ["True", "bound"], completed


@for_backends_with("restricts_network")
def test_allow_list_closes_every_way_but_the_proxy(subject: Subject) -> None:
    subject.grant(allowed_hosts=())
    with socket.create_server(("127.0.0.1", 0)) as server:
        code = f"import socket; print(socket.socket().connect_ex({server.getsockname()}) != 0)"
        completed = subject.run(build_python_script(code))
    assert completed.stdout == "True\n", completed
    result = canary.run_canary(subject.sandbox)
    assert "could not reach a local port" in result.passed, result
    assert not result.failed


@for_backends_with("ends_processes")
def test_detached_process_ends_with_its_run(subject: Subject) -> None:
    marker = f"# {subject.host.directory}"
    child = [os.path.realpath(sys.executable), "-c", f"import signal; signal.pause() {marker}"]
    code = f"import subprocess; subprocess.Popen({child}, start_new_session=True); print('started')"
    # The child holds the run's output open, so this returns only once it has ended.
    assert subject.run(build_python_script(code)).stdout == "started\n"
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            assert not any(marker in argument for argument in process.cmdline())
