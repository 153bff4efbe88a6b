"""One program's services: prepares them outside the sandbox, reads their failures, cleans up."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import tempfile
import threading
from collections.abc import Callable, Iterable, Sequence
from typing import Literal, Self, TypeAlias

import msgspec
from msgspec import Struct
from msgspec.structs import asdict, replace

from waggle.base.utils.files import translate_write_errors, write_private_file
from waggle.base.utils.parsing import decode_json
from waggle.base.utils.ports import find_free_port
from waggle.base.utils.process import INTERRUPT_FIRST_ENV, STOPS_CHILDREN_ENV
from waggle.base.utils.text import sanitize_line
from waggle.isolation.sandbox import landlock
from waggle.isolation.sandbox.base import ProgramStart, Sandbox
from waggle.isolation.sandbox.host_tools import is_within
from waggle.isolation.sandbox.policy import SupervisorEndpoint
from waggle.isolation.sandbox.project_variables import build_env_argv
from waggle.isolation.sandbox.service_spec import POSTGRES_SOCKET_DIR, Service, ServiceError, Stage
from waggle.isolation.sandbox.services import checks, host, presets
from waggle.isolation.sandbox.services.presets import Instance, Server
from waggle.isolation.worktree.run_dirs import Worktree, remove_run_dir

Role: TypeAlias = Literal["agent", "reviewer", "setup", "test", "try"]
"""What the program is. The first three may start although the project's own commands fail: an
agent may be there to repair them, and before the setup their dependencies are missing."""
REPORT_BYTES_MAX = 256 * 1024
_SECRET_BYTES = 12
_ID_BYTES = 6


class _PlannedService(Server, frozen=True, kw_only=True):
    name: str
    port: int
    is_preset: bool
    is_skipped: bool
    ready: str | None
    timeout_s: float
    init: str | None
    fatal_stages: tuple[Stage, ...]


class SupervisorPlan(Struct, frozen=True, kw_only=True):
    """What supervisor.py does."""

    services: list[_PlannedService]
    root: str
    report_fd: int
    connect_fd: int
    published_port: int | None
    restarts_servers: bool
    private_names: tuple[str, ...]
    """The program's variables that services do not get."""
    env_argv: tuple[str, ...] = ()
    """The command that gives `run`, `ready` and `init` the project's variables."""
    service_env: dict[str, str] = {}
    guard_rules: tuple[str, ...] = ()
    """The arguments of landlock.py for every command of a service, if they must be confined."""


class _Fault(Struct, frozen=True, kw_only=True):
    service: str
    stage: Stage
    is_fatal: bool
    message: str
    output: str


class ServiceRun:
    """The services of one program. Without any, every method leaves its argument as it is."""

    def __init__(
        self, role: Role, warn: Callable[[str], None], *, published_port: int | None = None
    ) -> None:
        """`published_port` is the port in the run that `connect` leads to."""
        self._role = role
        self._warn = warn
        self._published_port = published_port
        self._planned: list[_PlannedService] = []
        self._outside: list[host.HostService] = []
        self._resources = contextlib.ExitStack()
        self._lock = threading.Lock()
        """A cancelled caller may close the run while a worker thread still opens it."""
        self._is_closed = False
        self._directory = ""
        self._reports: socket.socket | None = None
        self._requests: socket.socket | None = None
        self._request_lock = asyncio.Lock()
        self._connections: asyncio.Queue[socket.socket | None] = asyncio.Queue()
        self.started = asyncio.Event()
        """With a published port: set once the services are ready and the program starts."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Stop the services outside the sandbox, and remove the files of all."""
        if self._published_port and self._requests is not None:
            asyncio.get_running_loop().remove_reader(self._requests)
        while not self._connections.empty():
            if unclaimed := self._connections.get_nowait():
                unclaimed.close()
        for warning in await asyncio.shield(asyncio.to_thread(self._close)):
            self._warn(warning)

    def _close(self) -> list[str]:
        with self._lock:
            self._is_closed = True
            warnings = [service.stop() for service in reversed(self._outside)]
            self._resources.close()
        return list(filter(None, warnings))

    def open(self, sandbox: Sandbox, tree: Worktree, entropy: Callable[[int], bytes]) -> Sandbox:
        """Prepare the services, and return the sandbox in which to wrap the program's command.

        This blocks. Raise `ServiceError`, or the errors of `checks.require_usable_services`.
        """
        services = sandbox.policy.services
        with self._lock:
            if self._is_closed or not (services or self._published_port):
                return sandbox
            checks.require_usable_services(sandbox)
            with translate_write_errors(tree.tmp):
                self._directory = tempfile.mkdtemp(prefix=".services-", dir=tree.tmp)
            self._resources.callback(remove_run_dir, self._directory)
            self._visible_directory = sandbox.to_sandbox_path(tree, self._directory)
            self._variables = sandbox.policy.project_variables
            self._root = sandbox.to_sandbox_path(tree, tree.tree)
            declared, forwarded = services.declared if services else {}, dict[int, int]()
            for name, service in declared.items():
                self._planned.append(self._plan_service(sandbox, name, service, entropy, forwarded))
            return sandbox.with_policy(
                replace(sandbox.policy, supervisor=self._build_endpoint(sandbox, tree, forwarded))
            )

    def _build_endpoint(
        self, sandbox: Sandbox, tree: Worktree, forwarded: dict[int, int]
    ) -> SupervisorEndpoint:
        endpoint = SupervisorEndpoint(args=(os.path.join(self._visible_directory, "plan.json"),))
        services = sandbox.policy.services
        if not sandbox.has_own_ports:
            own = (*(item.port for item in self._planned), *filter(None, [self._published_port]))
            usual = (item.usual_port for item in services.declared.values()) if services else ()
            denied = tuple(port for port in usual if port not in own)
            return replace(endpoint, own_ports=own, denied_ports=denied)
        socket_dir = None
        if services and POSTGRES_SOCKET_DIR in self._list_socket_dirs(sandbox):
            # Programs can replace anything in `tree.tmp`, so a mount must not come from there.
            socket_dir = tempfile.mkdtemp(prefix="sockets-", dir=tree.run_dir)
            self._resources.callback(remove_run_dir, socket_dir)
        return replace(endpoint, forwarded_ports=forwarded, socket_dir=socket_dir)

    def _list_socket_dirs(self, sandbox: Sandbox) -> tuple[str, ...]:
        """Return the usual directories of PostgreSQL's socket that are the run's own."""
        if not sandbox.capabilities.keeps_repository_path:
            return ()
        policy = sandbox.policy
        granted = [os.path.realpath(path) for path in (*policy.readable, *policy.writable)]
        usual = (POSTGRES_SOCKET_DIR, *(() if self._role == "reviewer" else ("/tmp",)))  # noqa: S108
        return tuple(path for path in usual if not is_within(path, granted))

    def _plan_service(
        self,
        sandbox: Sandbox,
        name: str,
        service: Service,
        entropy: Callable[[int], bytes],
        forwarded: dict[int, int],
    ) -> _PlannedService:
        """Prepare one service. If it runs outside, add its ports to `forwarded`."""
        run_id, password = f"waggle_{entropy(_ID_BYTES).hex()}", entropy(_SECRET_BYTES).hex()
        is_private = sandbox.has_service_network
        port = service.usual_port if is_private else find_free_port()
        if service.start:
            self._outside.append(host.start_host_service(sandbox, name, service, run_id))
            port = _choose_port_for_outside_service(
                name, service, self._outside[-1].port, is_private=is_private
            )
            forwarded[port] = self._outside[-1].port

        def fill(text: str | None) -> str:
            text = (text or "").replace("{port}", str(port)).replace("{id}", run_id)
            return text.replace("{password}", password)

        # Without Landlock, nothing would keep a candidate's commands from its reviewer's answer.
        runs_project_code = self._role != "reviewer" or landlock.get_abi_version() > 0
        server = Server(
            argv=("sh", "-c", fill(service.run)) if service.run and runs_project_code else ()
        )
        if service.kind:
            instance = Instance(
                name=name,
                service=service,
                port=port,
                password=password,
                is_private=is_private,
                directory=os.path.join(self._directory, f"{name}.data"),
                visible_directory=os.path.join(self._visible_directory, f"{name}.data"),
                socket_dirs=self._list_socket_dirs(sandbox),
                runs_dir=sandbox.runs_dir,
            )
            program = presets.find_program(name, service, sandbox.environ)
            server = presets.PRESETS[service.kind].prepare(program, instance)
        env = server.env | {key: fill(value) for key, value in service.env.items()}
        skips_init = self._role == "setup" or (self._role == "test" and not service.init_for_tests)
        return _PlannedService(
            **asdict(replace(server, env=env)),
            name=name,
            port=port,
            is_preset=not service.run,
            ready=fill(service.ready) if runs_project_code and self._role != "setup" else None,
            is_skipped=not (server.argv or service.start),
            timeout_s=service.timeout,
            init=fill(service.init) if runs_project_code and not skips_init else None,
            fatal_stages=_list_fatal_stages(self._role, service),
        )

    def attach(
        self, start: ProgramStart, private_names: Iterable[str] = (), hidden: Sequence[str] = ()
    ) -> ProgramStart:
        """Return `start` with the descriptors of the supervisor, which sets services' variables.

        Services do not get the variables in `private_names`. A reviewer's cannot read the `hidden`
        paths or write outside their own directory, because they run a candidate's code.
        """
        with self._lock:
            if self._is_closed or not self._directory:
                return start
            self._reports, report_end = map(self._resources.enter_context, socket.socketpair())
            self._requests, connect_end = map(self._resources.enter_context, socket.socketpair())
            env = {key: value for item in self._planned for key, value in item.env.items()}
            plan = SupervisorPlan(
                services=self._planned,
                root=self._root,
                report_fd=report_end.fileno(),
                connect_fd=connect_end.fileno(),
                published_port=self._published_port,
                env_argv=build_env_argv(self._variables, start.env),
                restarts_servers=self._role == "agent",
                private_names=(INTERRUPT_FIRST_ENV, STOPS_CHILDREN_ENV, *{*private_names} - {*env}),
            )
            if self._role == "reviewer" and landlock.get_abi_version() > 0:
                own_dirs = (self._visible_directory, POSTGRES_SOCKET_DIR)
                rules = (*(f"--hide={path}" for path in hidden), *own_dirs)
                plan = replace(plan, guard_rules=rules, service_env={"TMPDIR": own_dirs[0]})
            text = msgspec.json.encode(plan).decode()
            write_private_file(os.path.join(self._directory, "plan.json"), text)
            if self._published_port:
                asyncio.get_running_loop().add_reader(self._requests, self._receive_reply)
            logs = {"WAGGLE_SERVICE_LOGS": self._visible_directory}
            return replace(start, env=start.env | logs, fds=(plan.report_fd, plan.connect_fd))

    def raise_for_failure(self, log: str, *, was_stopped: bool) -> None:
        """Raise `ServiceError` if a service ended the run, and warn of other failures.

        `was_stopped` is whether waggle signalled the run, which also ends its servers.
        """
        if self._reports is None:
            return
        data = b""
        with contextlib.suppress(OSError):  # nothing was reported
            data = self._reports.recv(REPORT_BYTES_MAX, socket.MSG_DONTWAIT)
        for line in data.splitlines():
            try:
                fault = decode_json(line, _Fault)
            except ValueError, msgspec.DecodeError:  # the socket's buffer was full
                continue
            if was_stopped and fault.stage == "run":
                continue
            message = f"{fault.message}:\n{fault.output}" if fault.output else fault.message
            if fault.is_fatal:
                with open(log, "a", encoding="utf-8") as file:
                    file.write(f"\nwaggle: {message}\n")
                raise ServiceError(
                    fault.service, fault.stage, fault.message, log, output=fault.output
                )
            if self._role != "setup":
                last_line = sanitize_line(fault.output.rpartition("\n")[2])
                self._warn(
                    f"The {self._role} ran without a fully working service, because "
                    f"{sanitize_line(fault.message)}. The last output was: {last_line}"
                )

    def _receive_reply(self) -> None:
        """Take the supervisor's next byte: first that it is ready, then an answer to `connect`."""
        assert self._requests is not None  # noqa: S101 - `attach` registers this as its reader
        _, descriptors, _, _ = socket.recv_fds(self._requests, 1, 1)
        if self.started.is_set():
            self._connections.put_nowait(
                socket.socket(fileno=descriptors[0]) if descriptors else None
            )
        self.started.set()

    async def connect(self) -> socket.socket | None:
        """Return a connection to the published port, or None if nothing listens there.

        The supervisor connects and sends the socket out, so none of this machine's enters the run.
        Cancel this once the program has ended.
        """
        if self._requests is None or self._is_closed or not self.started.is_set():
            return None
        async with self._request_lock:
            self._requests.sendall(b".")
            return await self._connections.get()


def _choose_port_for_outside_service(
    name: str, service: Service, outside_port: int, *, is_private: bool
) -> int:
    """Return the port at which a run finds a service that listens on `outside_port`."""
    if outside_port == service.usual_port and not service.has_variable_with("{port}"):
        raise ServiceError(
            name,
            "start",
            f"service {name} was not used, because its `start` command printed the usual port "
            f"{outside_port}, where your own server may be listening. Its `env` does not contain "
            f"{{port}}, so agents and tests could change your own data",
        )
    if not is_private:
        return outside_port
    # If it shares the developer's server, settings that name the usual port must lead nowhere.
    return find_free_port() if outside_port == service.usual_port else service.usual_port


def _list_fatal_stages(role: Role, service: Service) -> tuple[Stage, ...]:
    if role in {"test", "try"}:
        return ("start", "init", "run")
    return () if service.run else ("start",)
