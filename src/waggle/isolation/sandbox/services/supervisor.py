"""A script that starts a program's services, runs their `init` commands, and then the program.

    python supervisor.py PLAN COMMAND ...

PLAN is the JSON file of a `SupervisorPlan` (run.py). Two sockets lead to waggle. On `report_fd`,
each failure is one line of JSON, and its end means that waggle has died. On `connect_fd`, each byte
asks for a connection to the published port. The script does not import waggle, because it runs in
sandboxes.
"""

from __future__ import annotations

import contextlib
import json
import os
import queue
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from types import SimpleNamespace

FAILED_STATUS = 125
RESTARTS_MAX = 3
"""How often a service is started again for an agent, which may stop it to try a change."""
OUTPUT_BYTES_MAX = 1500
_POLL_INTERVAL_S = 0.02
_READY_COMMAND_INTERVAL_S = 0.2
_STOP_GRACE_S = 2.0


class AbortError(Exception):
    """The program must not start or continue."""


def connect_to_port(port: int) -> socket.socket | None:
    """Return a connection to `port` on either loopback address, or None."""
    for host in ("127.0.0.1", "::1"):
        with contextlib.suppress(OSError):  # nothing listens there
            return socket.create_connection((host, port))
    return None


def start_thread(function: Callable[[], object]) -> None:
    threading.Thread(target=function, daemon=True).start()


class Supervisor:
    """The services of one program."""

    def __init__(self, plan_path: str) -> None:
        with open(plan_path, encoding="utf-8") as file:
            fields = json.load(file)
        # Set any earlier, the project's variables would reach the launchers outside the sandbox.
        for service in fields["services"]:
            os.environ.update(service["env"])
        self.services = [
            SimpleNamespace(**service)
            for service in fields.pop("services")
            if not service["is_skipped"]
        ]
        self.plan = SimpleNamespace(**fields)
        self.directory = os.path.dirname(plan_path)
        self.reports = socket.socket(fileno=self.plan.report_fd)
        self.requests = socket.socket(fileno=self.plan.connect_fd)
        for channel in (self.reports, self.requests):
            channel.set_inheritable(False)
        self.env = {
            name: value for name, value in os.environ.items() if name not in self.plan.private_names
        }
        self.servers: dict[subprocess.Popen[bytes], SimpleNamespace] = {}
        self.exits: queue.SimpleQueue[subprocess.Popen[bytes]] = queue.SimpleQueue()
        self.restarts = 0
        self.is_stopping = False

    def run(self, command: list[str]) -> int:
        """Run `command` with its services, and return its exit status. Raise `AbortError`."""
        for number in (signal.SIGTERM, signal.SIGINT):  # waggle signals the command itself
            signal.signal(number, lambda *_: setattr(self, "is_stopping", True))
        start_thread(self._end_with_waggle)
        for is_preset in (True, False):  # the project's own servers may need the database
            group = [service for service in self.services if service.is_preset == is_preset]
            for service, server in [(service, self._start_server(service)) for service in group]:
                if problem := self._wait_until_ready(service, server):
                    self._stop_server(server)
                    self._report(service, "start", f"service {service.name} {problem}")
        for service in self.services:
            log = f"{service.name}-init"
            if service.init and (
                status := self._wait(
                    self._spawn([*self.plan.env_argv, "sh", "-c", service.init], log)
                )
            ):
                name = f"`init` of service {service.name} (`{service.init}`)"
                ending = "was stopped" if self.is_stopping else f"exited with status {status}"
                self._report(service, "init", f"{name} {ending}", log)
        if self.is_stopping:
            return 128 + signal.SIGTERM
        start_thread(self._serve_connections)
        return self._wait(self._watch(subprocess.Popen(command, close_fds=False)))

    def _spawn(self, argv: list[str], log: str) -> subprocess.Popen[bytes]:
        """Start a command of a service, with its output in the file for `log`."""
        with open(os.path.join(self.directory, f"{log}.log"), "ab") as output:
            process = subprocess.Popen(
                [*self._build_guard_argv(), *argv],
                cwd=self.plan.root,
                env=self.env | self.plan.service_env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                process_group=0,
            )
        return self._watch(process)

    def _build_guard_argv(self) -> list[str]:
        rules = self.plan.guard_rules
        return [*_build_script_argv("../landlock.py"), *rules, "--"] if rules else []

    def _watch(self, process: subprocess.Popen[bytes]) -> subprocess.Popen[bytes]:
        def announce_exit() -> None:
            process.wait()
            self.exits.put(process)

        start_thread(announce_exit)
        return process

    def _start_server(self, service: SimpleNamespace) -> subprocess.Popen[bytes] | None:
        if not service.argv:  # it runs outside the sandbox
            return None
        argv = service.argv if service.is_preset else [*self.plan.env_argv, *service.argv]
        if service.data_dir and os.geteuid() == 0:
            argv = [*_build_script_argv("unprivileged.py"), service.data_dir, *argv]
        server = self._spawn(argv, service.name)
        self.servers[server] = service
        return server

    def _wait_until_ready(
        self, service: SimpleNamespace, server: subprocess.Popen[bytes] | None
    ) -> str:
        """Return "" once `service` is ready, or else what happened instead."""
        deadline = threading.Timer(service.timeout_s, int)
        deadline.daemon = True
        deadline.start()
        while not self._is_ready(service):
            if self.is_stopping:
                return "was not ready when its run was stopped"
            if server and server.returncode is not None:
                return f"exited with status {server.returncode} before it was ready"
            if deadline.finished.is_set():
                return f"was not ready after {service.timeout_s:g} s"
            time.sleep(_READY_COMMAND_INTERVAL_S if service.ready else _POLL_INTERVAL_S)
        deadline.cancel()
        return ""

    def _is_ready(self, service: SimpleNamespace) -> bool:
        if service.ready_text not in self._read_output(service.name):
            return False
        if service.ready:
            probe = self._spawn([*self.plan.env_argv, "sh", "-c", service.ready], service.name)
            try:
                return probe.wait(service.timeout_s) == 0
            except subprocess.TimeoutExpired:
                os.killpg(probe.pid, signal.SIGKILL)
                return False
        if connection := connect_to_port(service.port):
            connection.close()
        return connection is not None

    def _wait(self, process: subprocess.Popen[bytes]) -> int:
        """Return the exit status of `process`, and deal with the servers that exit before it."""
        while (exited := self.exits.get()) is not process:
            service = self.servers.get(exited)
            if service is None or self.is_stopping:
                continue
            self._stop_server(exited)
            if self.plan.restarts_servers and self.restarts < RESTARTS_MAX:
                self.restarts += 1
                self._start_server(service)
                continue
            message = f"service {service.name} exited with status {exited.returncode} while in use"
            try:
                self._report(service, "run", message)
            except AbortError:
                process.kill()
                raise
        return process.returncode if process.returncode >= 0 else 128 - process.returncode

    def _read_output(self, log: str) -> str:
        try:
            with open(os.path.join(self.directory, f"{log}.log"), "rb") as file:
                file.seek(max(0, file.seek(0, os.SEEK_END) - OUTPUT_BYTES_MAX))
                return file.read().decode(errors="replace").strip()
        except OSError:  # it has printed nothing here, or the program has removed the file
            return ""

    def _report(self, service: SimpleNamespace, stage: str, message: str, log: str = "") -> None:
        """Tell waggle of a failure. Raise `AbortError` unless the program can do without it."""
        output = self._read_output(log or service.name)
        is_fatal = stage in service.fatal_stages
        fault = {"service": service.name, "stage": stage, "is_fatal": is_fatal}
        line = json.dumps({**fault, "message": message, "output": output})
        with contextlib.suppress(OSError):  # waggle reads only after the run, so never block
            self.reports.send(f"{line}\n".encode(), socket.MSG_DONTWAIT)
        if is_fatal:
            raise AbortError

    def _serve_connections(self) -> None:
        with contextlib.suppress(OSError):  # waggle has closed the socket
            self.requests.sendall(b".")  # the program is starting
            while self.requests.recv(1):
                connection = connect_to_port(self.plan.published_port)
                socket.send_fds(self.requests, [b"."], [connection.fileno()] if connection else [])
                if connection:
                    connection.close()

    def _end_with_waggle(self) -> None:
        """Kill the run once waggle has died, because there may be no PID namespace to do so."""
        with contextlib.suppress(OSError):  # it died with unread reports
            self.reports.recv(1)
        self.is_stopping = True
        self.stop_servers()
        os.killpg(0, signal.SIGKILL)

    def _stop_server(self, server: subprocess.Popen[bytes] | None) -> None:
        if server and (service := self.servers.pop(server, None)):
            with contextlib.suppress(OSError, subprocess.TimeoutExpired):  # it is killed next
                os.killpg(server.pid, service.stop_signal)
                server.wait(_STOP_GRACE_S)
            with contextlib.suppress(OSError):  # its whole group has exited
                os.killpg(server.pid, signal.SIGKILL)

    def stop_servers(self) -> None:
        """Stop the servers, the last one first."""
        for server in reversed(list(self.servers)):
            self._stop_server(server)


def _build_script_argv(name: str) -> list[str]:
    path = os.path.normpath(os.path.join(os.path.dirname(__file__), name))
    return [sys.executable, "-I", "-S", path]


def main(plan_path: str, *command: str) -> int:
    """Run `command` under a supervisor, and return the exit status."""
    supervisor = Supervisor(plan_path)
    try:
        return supervisor.run(list(command))
    except AbortError:  # waggle has the reason
        return FAILED_STATUS
    except OSError as error:
        sys.stderr.write(f"cannot start {error.filename or command[0]}: {error.strerror}\n")
        return 127
    finally:
        supervisor.stop_servers()


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
