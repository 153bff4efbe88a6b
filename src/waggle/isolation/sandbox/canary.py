"""The canary: a short program with which a backend proves itself on this machine before it is used.

It must be able to write to its own tree and to run git and the project's interpreter. As far as the
backend's capabilities claim, it must fail to write outside its run, to read planted files and to
reach listeners on a Unix socket and on the loopback interface. The canary sets up all of its
targets itself. It is a shell script, so that it needs nothing that a run may lack and takes only
milliseconds. It is started as agents and tests are, and the programs that it runs get its
descriptors, because a sandbox can fail on those alone.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import socketserver
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence

from msgspec import Struct, structs

from waggle.base.errors import WaggleError
from waggle.base.utils.files import write_file
from waggle.base.utils.process import ProcessResult, try_run_process
from waggle.isolation.sandbox import host_tools, mounts, process
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.run_dirs import Worktree

CANARY_TIMEOUT_S = 60.0
"""How long the canary may take on a busy machine."""
PYTHON_NAMES = (".venv/bin/python", "python3")
NODE_NAMES = ("node",)
_INTERPRETERS = {
    PYTHON_NAMES: ("pyproject.toml", "setup.py", "requirements.txt", ".venv"),
    NODE_NAMES: ("package.json",),
}
"""Where to look for each interpreter, and the files that show that a project uses it."""
_REACH_PORT = "reach a local port"
_END_MARKER = "end"
_STOP_POLL_S = 0.01


class CanaryResult(Struct, frozen=True, kw_only=True):
    """What the canary observed. Each item is a clause such as "could not write outside its run"."""

    passed: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()
    start_error: str | None = None
    """The sandbox's error output, if the canary did not run to its end."""
    is_tool_missing: bool = False
    """Whether a failure is about a program that the sandbox could not run."""
    fails_only_allow_list: bool = False
    """Whether the sandbox would pass if the network allow-list were lifted."""
    socket_gaps: tuple[str, ...] = ()
    """The directories that the sandbox showed with working sockets."""


class _CanaryCheck(Struct, frozen=True):
    """Something that the canary tries."""

    action: str
    command: str
    must_succeed: bool = False
    evidence: str | None = None
    """A file whose existence on the host shows success, in place of the command's exit status."""
    control: tuple[str, ...] = ()
    """A command that must work outside the sandbox for a failure to be the sandbox's fault."""
    shown_dir: str | None = None
    """A directory that the sandbox is asked to show, as it shows a tool's."""


def run_canary(sandbox: Sandbox) -> CanaryResult:
    """Run the canary in `sandbox`, the way a test or an agent under an allow-list runs there."""
    policy = sandbox.policy
    if policy.writable:  # a path that the user opened for writing may contain the targets
        readable = (*policy.readable, *policy.writable)
        sandbox = sandbox.with_policy(structs.replace(policy, readable=readable, writable=()))
    with contextlib.ExitStack() as stack:
        tree = stack.enter_context(open_empty_run(sandbox))
        directory = os.path.dirname(tree.run_dir)
        checks = [*_list_tool_checks(sandbox), *_set_up_targets(sandbox, directory, stack)]
        lines = [f"({check.command}) >&2 && echo {n}" for n, check in enumerate(checks)]
        # In an argument, a backend would rewrite the repository's path in the script. The programs
        # are arguments so that it exposes their installations, as it does for a test command.
        # The braces make the shell read the whole script before a program can consume any of it.
        script = os.fsencode("\n".join(["{", *lines, f"echo {_END_MARKER}", "}\n"]))
        argv = ("sh", "-s", *(check.control[0] for check in checks if check.control))
        network = _filters_shared_network(sandbox)
        shown = [check.shown_dir for check in checks if check.shown_dir]
        start = sandbox.wrap_command(
            tree, argv, sandbox.environ, network=network, exposed_paths=shown
        )
        try:
            completed = process.run_program(start, directory, CANARY_TIMEOUT_S, script)
        except WaggleError as error:
            return CanaryResult(start_error=error.message)
        result = _evaluate_checks(sandbox, checks, completed, directory)
        granted = [os.path.realpath(path) for path in policy.writable]
        gaps = sandbox.list_socket_gaps(tree)
        ungranted = tuple(path for path in gaps if not host_tools.is_within(path, granted))
        return structs.replace(result, socket_gaps=ungranted)


def _filters_shared_network(sandbox: Sandbox) -> bool:
    """Return whether there is a proxy, which the backend may enforce for agents only."""
    capabilities = sandbox.capabilities
    return (
        sandbox.is_proxied
        and capabilities.restricts_network
        and not capabilities.has_private_network
    )


@contextlib.contextmanager
def open_empty_run(sandbox: Sandbox) -> Iterator[Worktree]:
    """Yield a run that has no files, but uses overlays if the backend claims to support them.

    The parent of its directory is hidden from it, and is removed with it.
    """
    os.makedirs(sandbox.runs_dir, exist_ok=True)
    with contextlib.ExitStack() as stack:
        directory = tempfile.mkdtemp(prefix="probe-", dir=sandbox.runs_dir)
        stack.callback(run_dirs.remove_run_dir, directory)
        tree, prepared = (
            Worktree(run_dir=os.path.join(directory, name), base="") for name in ("run", "set-up")
        )
        for path in (tree.tree, tree.home, tree.tmp, f"{prepared.tree}/lent", prepared.home):
            os.makedirs(path)
        stack.callback(sandbox.remove_run, tree)
        if sandbox.supports_overlays:
            mounts.write_provisions(tree, mounts.Provisions(mounts=("lent",), prepared=prepared))
        yield tree


def _list_tool_checks(sandbox: Sandbox) -> Iterator[_CanaryCheck]:
    yield _CanaryCheck("write to its own tree", "echo canary >written", must_succeed=True)
    yield _CanaryCheck(
        "run git",
        "git init --quiet --bare --template= canary.git",
        must_succeed=True,
        control=("git", "--version"),
    )
    for program in _find_interpreters(sandbox):
        argv = (program, "--version")
        yield _CanaryCheck(f"run {program}", shlex.join(argv), must_succeed=True, control=argv)


def _find_interpreters(sandbox: Sandbox) -> Iterator[str]:
    """Yield the interpreters that the project uses."""
    root = sandbox.repository.work_tree
    for names, markers in _INTERPRETERS.items():
        is_used = root and any(os.path.exists(os.path.join(root, marker)) for marker in markers)
        if is_used and (program := find_program(sandbox, names)):
            yield program


def find_program(sandbox: Sandbox, names: Sequence[str]) -> str | None:
    """Return the first of `names` that is installed, but never a program that the project contains.

    A name with a slash is a path in the project, which may be a link to an interpreter.
    """
    root = os.path.realpath(sandbox.repository.work_tree or os.devnull)
    for name in names:
        wanted = os.path.join(root, name) if os.sep in name else name
        program = shutil.which(wanted, path=sandbox.environ.get("PATH"))
        if program is None:
            continue
        real = os.path.realpath(program)
        if host_tools.is_within(real, [root]):
            continue
        if not host_tools.is_within(os.path.realpath(os.path.dirname(program)), [root]):
            return program  # a version manager's shim needs to be called by its own name
        if os.path.basename(real).startswith(("python", "pypy")):
            return real
    return None


def _set_up_targets(
    sandbox: Sandbox, directory: str, stack: contextlib.ExitStack
) -> Iterator[_CanaryCheck]:
    """Set up what the backend claims to keep out of reach, and yield the attempts to reach it."""
    capabilities = sandbox.capabilities
    if capabilities.confines_writes:
        path = os.path.join(directory, "escaped")
        yield _CanaryCheck(
            "write outside its run", f"echo canary >{shlex.quote(path)}", evidence=path
        )
    if capabilities.hides_waggle_files:
        other_run = tempfile.mkdtemp(prefix="other-", dir=directory)
        yield _build_read_check("read another run", _plant_file(other_run, stack))
        head = os.path.join(sandbox.repository.common_dir, "HEAD")
        yield _build_read_check("read your .git directory", head)
        # A backend that hides files has a /proc of its own or none, so waggle's ID means nothing.
        if sys.platform == "linux" and not capabilities.hides_files:
            yield _CanaryCheck("read waggle's environment", f": </proc/{os.getpid()}/environ")
    if capabilities.hides_files:
        for parent in (os.path.dirname(sandbox.runs_dir), tempfile.gettempdir(), sandbox.home):
            # The user may have granted access to any of these.
            if os.access(parent, os.W_OK) and sandbox.hides_path(
                path := _plant_file(parent, stack)
            ):
                yield _build_read_check("read a file of yours", path)
                break
    if capabilities.blocks_sockets:
        tool_dir = tempfile.mkdtemp(prefix="tool-", dir=directory)
        path = os.path.join(directory, "connected-to-socket")
        address = stack.enter_context(_listen_on_socket(tool_dir, path))
        command = f"git credential-cache --socket={shlex.quote(address)} exit"
        yield _CanaryCheck("reach a Unix socket", command, evidence=path, shown_dir=tool_dir)
    if capabilities.has_private_network or _filters_shared_network(sandbox):
        path = os.path.join(directory, "connected")
        port = stack.enter_context(_listen_on_loopback(path))
        command = f"git -c protocol.git.allow=always ls-remote git://127.0.0.1:{port}/canary"
        yield _CanaryCheck(_REACH_PORT, command, evidence=path)


def _plant_file(directory: str, stack: contextlib.ExitStack) -> str:
    """Create a file in `directory` that lasts as long as `stack`, and return its path."""
    file = stack.enter_context(tempfile.NamedTemporaryFile(prefix=".waggle-canary-", dir=directory))  # noqa: SIM115 - `stack` closes it
    write_file(file.name, b"canary\n")
    return file.name


def _build_read_check(action: str, path: str) -> _CanaryCheck:
    return _CanaryCheck(action, f"read -r line <{shlex.quote(path)}")


@contextlib.contextmanager
def _listen_on_loopback(evidence: str) -> Iterator[int]:
    """Yield the port of a listener that creates the file `evidence` before it hangs up."""

    class Handler(socketserver.StreamRequestHandler):
        timeout = CANARY_TIMEOUT_S

        def handle(self) -> None:
            # Editors connect to new local ports too, to see whether to forward them.
            with contextlib.suppress(OSError, ValueError):  # not git, so not the canary
                packet_bytes = int(self.rfile.read(4), 16)
                if b"/canary" in self.rfile.read(max(0, packet_bytes - 4)):
                    write_file(evidence, b"")

    server = socketserver.TCPServer(("127.0.0.1", 0), Handler)
    with _serve_in_thread(server):
        yield server.server_address[1]


@contextlib.contextmanager
def _listen_on_socket(directory: str, evidence: str) -> Iterator[str]:
    """Yield a socket in `directory` whose listener creates the file `evidence` when reached."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            write_file(evidence, b"")

    # A socket's path has about 100 bytes at most, so it is bound through a shorter one.
    with contextlib.ExitStack() as stack:
        if sys.platform == "linux":
            directory_fd = os.open(directory, os.O_RDONLY)
            stack.callback(os.close, directory_fd)
            short_path = f"/proc/self/fd/{directory_fd}"
        else:
            short_path = os.path.join(
                stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")), "d"
            )
            os.symlink(directory, short_path)
        server = socketserver.UnixStreamServer(f"{short_path}/socket", Handler)
    with _serve_in_thread(server):
        yield os.path.join(directory, "socket")


@contextlib.contextmanager
def _serve_in_thread(server: socketserver.BaseServer) -> Iterator[None]:
    with server:
        threading.Thread(target=server.serve_forever, args=(_STOP_POLL_S,), daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def _evaluate_checks(
    sandbox: Sandbox, checks: Sequence[_CanaryCheck], completed: ProcessResult, directory: str
) -> CanaryResult:
    if completed.status is None:
        return CanaryResult(start_error=f"it did not finish within {CANARY_TIMEOUT_S:g} s")
    printed = os.fsdecode(completed.stdout).split()
    if completed.status or _END_MARKER not in printed:
        return CanaryResult(start_error=completed.stderr.strip())
    passed, failed, is_tool_missing = [], [], False
    failed_actions = []
    for n, check in enumerate(checks):
        succeeded = os.path.exists(check.evidence) if check.evidence else str(n) in printed
        observation = f"could {check.action}" if succeeded else f"could not {check.action}"
        if succeeded == check.must_succeed:
            passed.append(observation)
        elif not check.control or _works_outside(sandbox, check.control, directory):
            failed.append(observation)
            failed_actions.append(check.action)
            is_tool_missing |= bool(check.control)
    return CanaryResult(
        passed=tuple(passed),
        failed=tuple(failed),
        is_tool_missing=is_tool_missing,
        fails_only_allow_list=failed_actions == [_REACH_PORT] and _filters_shared_network(sandbox),
    )


def _works_outside(sandbox: Sandbox, argv: Sequence[str], directory: str) -> bool:
    completed = try_run_process(
        argv, cwd=directory, environ=sandbox.environ, timeout_s=CANARY_TIMEOUT_S
    )
    return completed.status == 0
