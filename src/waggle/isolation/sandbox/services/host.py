"""Services whose `start` and `stop` commands run outside the sandbox, with this device's consent.

Each one has a directory beside the run directories for as long as it may be running:

    lock          locked while waggle or the service's keeper is responsible for it
    record.json   its commands, from which a later sweep can stop it
    compose.yaml  an empty project, which ends Compose's search of the parent directories
    files/        the commands' working directory, with only the service's `files`
"""

from __future__ import annotations

import contextlib
import glob
import hashlib
import os
import re
import shlex
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import IO

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils import local_files
from waggle.base.utils.files import (
    fsync_paths,
    read_cache_file,
    translate_write_errors,
    write_file,
    write_private_file,
)
from waggle.base.utils.text import sanitize_line
from waggle.isolation.sandbox import variables
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.service_spec import Service, ServiceError, Services
from waggle.isolation.sandbox.services import compose_rules, keeper

MESSAGE_CHARS_MAX = 1500
SWEEPS_CONCURRENT_MAX = 4
_DIR_PREFIX = "host-service-"
_LOCK_FILE = "lock"


class _Record(Struct, frozen=True, kw_only=True):
    """What a keeper needs to know about one run's service."""

    name: str
    run_id: str
    start: str
    stop: str
    timeout_s: float
    hostname: str
    """Several machines can share a home directory, and with it the records."""
    engine: dict[str, str]
    """The variables that select the container engine, which `stop` must share with `start`."""


# --- Consent -----------------------------------------------------------------------------------


def get_files(services: Services, service: Service) -> dict[str, bytes]:
    """Return the content of each of the service's `files`."""
    return {path: services.files[path] for path in service.files}


def find_refusal(services: Services, service: Service) -> str:
    """Return why a service with `start` cannot be allowed, or "" if it can."""
    commands = {"start": service.start or "", "stop": service.stop or ""}
    problems = compose_rules.iter_problems(commands, get_files(services, service))
    return sanitize_line(next(problems, ""), MESSAGE_CHARS_MAX)


def is_allowed(repository: Repository, services: Services, service: Service) -> bool:
    """Return whether this device has consented to exactly these commands and files."""
    return os.path.exists(_get_consent_path(repository, services, service))


def allow_services(repository: Repository, services: Services) -> None:
    """Record this device's consent to all services with `start`, or raise `invalid`."""
    for name, service in _check_host_services(services).items():
        path = _get_consent_path(repository, services, service)
        with translate_write_errors(path):
            os.makedirs(os.path.dirname(path), exist_ok=True)
        write_private_file(path, f"{name}\n")


def require_allowed_services(repository: Repository, services: Services) -> None:
    """Raise `invalid` if a service is refused, and `not_allowed` if one lacks consent."""
    for name, service in _check_host_services(services).items():
        if not is_allowed(repository, services, service):
            command = format_services_command(repository, services)
            raise WaggleError(
                "not_allowed",
                f"service {name} was not started: it runs commands outside the sandbox, and this "
                "device has not allowed them in their current form",
                "You have not allowed those commands from .waggle.toml yet, or they have changed "
                "since you did. "
                f"Read them with `{command}`. If you trust them, run `{command} --allow` yourself; "
                "an agent must ask its user.",
            )


def format_services_command(repository: Repository, services: Services) -> str:
    """Return the command that shows exactly `services`, from any directory."""
    commit = ["--commit", services.commit[:12]] if services.commit else []
    directory = repository.work_tree or repository.git_dir
    return shlex.join(["waggle", "-C", directory, "services", *commit])


def _check_host_services(services: Services) -> dict[str, Service]:
    """Return the services with `start`, or raise `invalid` if one is refused."""
    found = {name: service for name, service in services.declared.items() if service.start}
    for name, service in found.items():
        if refusal := find_refusal(services, service):
            raise WaggleError(
                "invalid",
                f"service {name} was not started, and cannot be allowed with these settings: "
                f"{refusal}",
                "Give it a Compose file that only waggle uses, such as compose.waggle.yaml, with "
                "just an image, its environment and `127.0.0.1::PORT`. List that file in `files`, "
                "pass `-f compose.waggle.yaml -p {id}` in both commands, and commit the change.",
            )
    return found


def _get_consent_path(repository: Repository, services: Services, service: Service) -> str:
    content = [service.start, service.stop, sorted(get_files(services, service).items())]
    digest = hashlib.sha256(msgspec.json.encode(content)).hexdigest()
    return local_files.SERVICE_CONSENT.get_path(repository.store_dir, digest)


# --- Starting and stopping ---------------------------------------------------------------------


class HostService(Struct, kw_only=True):
    """A service's directory, which this process has locked, and the keeper that runs in it."""

    directory: str
    record: _Record
    environ: Mapping[str, str]
    lock: IO[bytes]
    process: subprocess.Popen[bytes] | None = None
    port: int = 0
    """The port of this machine on which the service listens."""

    def stop(self) -> str:
        """Run `stop`. Return "", or a warning that the service may still be running."""
        with self.lock:
            output = self.process.communicate(b"\n")[0] if self.process else b""
            record_path = os.path.join(self.directory, keeper.RECORD_FILE)
            if not output and os.path.exists(record_path):  # there is no keeper, or it was killed
                output = self.spawn_keeper("stop").communicate()[0]
            if not os.path.exists(record_path):
                return ""
        problem = output.decode() or "`stop` could not be run"
        return _describe_leftover(self.directory, self.record, problem)

    def spawn_keeper(self, action: str) -> subprocess.Popen[bytes]:
        """Start a keeper that shares the lock, in its own session so that Ctrl-C spares it."""
        return subprocess.Popen(
            [sys.executable, "-I", "-S", keeper.__file__, action],
            cwd=self.directory,
            env=_build_environment(self.record, self.environ),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            pass_fds=(self.lock.fileno(),),
            start_new_session=True,
        )


def start_host_service(sandbox: Sandbox, name: str, service: Service, run_id: str) -> HostService:
    """Run a service's `start`. Raise ServiceError, after running `stop`, if that fails."""
    services = sandbox.policy.services
    assert services is not None  # noqa: S101 - `service` is one of them
    require_allowed_services(
        sandbox.repository, msgspec.structs.replace(services, declared={name: service})
    )
    record = _Record(
        name=name,
        run_id=run_id,
        start=(service.start or "").replace("{id}", run_id),
        stop=(service.stop or "").replace("{id}", run_id),
        timeout_s=service.timeout,
        hostname=socket.gethostname(),
        engine={
            key: sandbox.environ[key]
            for key in variables.ENGINE_VARIABLES
            if key in sandbox.environ
        },
    )
    with translate_write_errors(sandbox.runs_dir):
        directory = _create_service_dir(sandbox.runs_dir, get_files(services, service))
        lock = _lock_service_dir(directory)
    # The record comes last, because a sweep stops every service that has one and is not locked.
    record_text = msgspec.json.encode(record).decode()
    write_private_file(os.path.join(directory, keeper.RECORD_FILE), record_text)
    running = HostService(directory=directory, record=record, environ=sandbox.environ, lock=lock)
    running.process = running.spawn_keeper("start")
    assert running.process.stdout is not None  # noqa: S101 - a pipe was requested
    answer = running.process.stdout.readline().decode().strip()
    if answer.isdigit():
        running.port = int(answer)
        return running
    problem = sanitize_line(answer, MESSAGE_CHARS_MAX) or "the process that ran `start` ended"
    clauses = (f"service {name} did not start: {problem}", running.stop())
    raise ServiceError(name, "start", ". ".join(filter(None, clauses)))


def stop_abandoned_services(runs_dir: str, environ: Mapping[str, str]) -> list[str]:
    """Stop the services that a power cut or a failed `stop` left. Warn about those that remain."""
    directories = sorted(glob.glob(os.path.join(glob.escape(runs_dir), f"{_DIR_PREFIX}*")))
    with ThreadPoolExecutor(SWEEPS_CONCURRENT_MAX) as pool:
        warnings = pool.map(lambda directory: _stop_if_abandoned(directory, environ), directories)
        return [warning for warning in warnings if warning]


def _stop_if_abandoned(directory: str, environ: Mapping[str, str]) -> str:
    record_path = os.path.join(directory, keeper.RECORD_FILE)
    with contextlib.suppress(BlockingIOError, FileNotFoundError):  # it is in use, or was stopped
        # Another user's record must never choose what this user runs.
        if os.path.exists(record_path) and os.lstat(directory).st_uid == os.getuid():
            with _lock_service_dir(directory) as lock:
                record = read_cache_file(record_path, _Record)
                if record is None:
                    return (
                        _describe_damaged_record(directory) if os.path.exists(record_path) else ""
                    )
                if record.hostname != socket.gethostname():
                    problem = f"it was started on {record.hostname}, and can only be stopped there"
                    return _describe_leftover(directory, record, problem)
                service = HostService(
                    directory=directory, record=record, environ=environ, lock=lock
                )
                return service.stop()
    return ""


def _create_service_dir(runs_dir: str, files: Mapping[str, bytes]) -> str:
    """Create a service's directory, durably because `stop` needs it after a power cut."""
    os.makedirs(runs_dir, exist_ok=True)
    directory = os.path.abspath(tempfile.mkdtemp(prefix=_DIR_PREFIX, dir=runs_dir))
    work_dir = os.path.join(directory, keeper.WORK_DIR)
    os.mkdir(work_dir)
    contents = {os.path.join(work_dir, path): data for path, data in files.items()}
    contents[os.path.join(directory, "compose.yaml")] = b"services: {}\n"
    for path, data in contents.items():
        os.makedirs(os.path.dirname(path), exist_ok=True)
        write_file(path, data)
        os.chmod(path, 0o755 if data.startswith(b"#!") else 0o644)
    fsync_paths({runs_dir, *contents, *map(os.path.dirname, contents)})
    return directory


def _lock_service_dir(directory: str) -> IO[bytes]:
    """Return the locked lock file, or raise BlockingIOError if another process has it."""
    import fcntl  # Windows has none, and must still be able to import this module

    with contextlib.ExitStack() as undo:
        lock = undo.enter_context(open(os.path.join(directory, _LOCK_FILE), "ab"))
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        undo.pop_all()
    return lock


def _build_environment(record: _Record, environ: Mapping[str, str]) -> dict[str, str]:
    """Return the user's variables without Compose's, and without secrets that no command names."""
    named = set(re.findall(r"\w+", f"{record.start} {record.stop}"))
    filtered = variables.filter_variables(
        environ, lambda name: name in named or variables.is_session_variable(name), network=True
    )
    kept = {
        name: value
        for name, value in filtered.items()
        if not name.startswith("COMPOSE_") and name not in variables.ENGINE_VARIABLES
    }
    return {**kept, **record.engine, "COMPOSE_PROJECT_NAME": record.run_id}


def _describe_leftover(directory: str, record: _Record, problem: str) -> str:
    return (
        f"The service {sanitize_line(record.name)} ({record.run_id}) may still be running, because "
        f"waggle could not stop it: {sanitize_line(problem.strip(), MESSAGE_CHARS_MAX)}. To try "
        f"again, run `waggle services`. If you have stopped it yourself, remove {directory}"
    )


def _describe_damaged_record(directory: str) -> str:
    return (
        "A service that waggle started may still be running, and waggle cannot stop it, because "
        "its record is damaged. Stop it yourself (`docker compose ls` lists Compose projects), "
        f"then remove {directory}"
    )
