"""The servers that waggle can run without a command: PostgreSQL and Redis."""

from __future__ import annotations

import contextlib
import glob
import hashlib
import os
import re
import shutil
import signal
import tempfile
from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.files import fsync_paths, read_file, translate_write_errors, write_file
from waggle.base.utils.process import run_process, try_run_process
from waggle.isolation.sandbox.base import SCRIPT_PYTHON
from waggle.isolation.sandbox.cloning import copy_path
from waggle.isolation.sandbox.service_spec import Service, ServiceError
from waggle.isolation.sandbox.services import unprivileged

INITDB_TIMEOUT_S = 300.0
VERSION_TIMEOUT_S = 30.0
BYTE_ORDER = "by byte values"
_COLLATION_FILE = "waggle-collation"
_REDIS_RELAY = "redis_relay.py"
_INITDB_OPTIONS = ("-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
_INITDB_VARIANTS = (
    ("--wal-segsize=1", "--locale-provider=icu", "--icu-locale=en-US", "--lc-ctype=C.UTF-8"),
    ("--wal-segsize=1", "--locale-provider=icu", "--icu-locale=en-US"),
    ("--wal-segsize=1",),
)
"""Best first. With ICU, text sorts as in the usual container image, and not by byte values."""
_POSTGRES_SETTINGS = (
    "fsync=off", "synchronous_commit=off", "full_page_writes=off", "shared_buffers=32MB",
    "dynamic_shared_memory_type=mmap", "lc_messages=C", "timezone=UTC",
)  # fmt: skip


class Instance(Struct, frozen=True, kw_only=True):
    """Where one instance of a service runs."""

    name: str
    service: Service
    port: int
    password: str
    is_private: bool
    """Whether only its own run can connect to it."""
    directory: str
    """A path for its files, which does not exist yet."""
    visible_directory: str
    """The same path as the run sees it."""
    socket_dirs: tuple[str, ...]
    runs_dir: str


class Server(Struct, frozen=True, kw_only=True):
    """How the supervisor runs one instance."""

    argv: tuple[str, ...] = ()
    ready_text: str = ""
    """What it prints once it is ready. PostgreSQL opens its port before it accepts logins."""
    stop_signal: int = signal.SIGTERM
    data_dir: str = ""
    """If set, the server refuses to run as root, and must own this directory."""
    env: dict[str, str] = {}
    """The variables that lead clients to it."""


class ServicePreset(Struct, frozen=True, kw_only=True):
    """A server that waggle knows how to find and run."""

    programs: tuple[str, ...]
    extra_dirs: tuple[str, ...] = ()
    """Globs of the directories outside PATH in which packages install it."""
    install_hint: str
    prepare: Callable[[str, Instance], Server]
    """Creates an instance's files, given the path of the program."""


def find_program(name: str, service: Service, environ: Mapping[str, str]) -> str:
    """Return the program of the preset of `service`. Raise `environment` if it is missing."""
    preset = PRESETS[service.kind or ""]
    installed = [path for pattern in preset.extra_dirs for path in glob.glob(pattern)]
    installed.sort(key=lambda path: list(map(int, re.findall(r"\d+", path))), reverse=True)
    search_path = os.pathsep.join((environ.get("PATH", os.defpath), *installed))
    for program in preset.programs:
        if found := shutil.which(program, path=search_path):
            return found
    raise WaggleError(
        "environment",
        f"nothing was started: service {name} needs {preset.programs[0]}, which is not installed",
        f"Install it with {preset.install_hint}, or put it on PATH. It need not be running.",
    )


def read_version(program: str) -> str:
    """Return the version that the server `program` reports."""
    argv = (os.path.abspath(program), "--version")
    output = try_run_process(argv, cwd=os.sep, environ={}, timeout_s=VERSION_TIMEOUT_S).stdout
    version = re.search(rb"\d+(?:\.\d+)*", output)
    return version[0].decode() if version else "of an unknown version"


def read_collation(program: str, name: str, service: Service, runs_dir: str) -> str:
    """Return how the PostgreSQL `service` sorts text, which depends on what `program` supports."""
    cluster = _ensure_empty_cluster(os.path.realpath(program), name, service, runs_dir)
    return read_file(os.path.join(cluster, _COLLATION_FILE)).decode()


def _prepare_redis(program: str, instance: Instance) -> Server:
    os.mkdir(instance.directory)
    shutil.copy(os.path.join(os.path.dirname(__file__), _REDIS_RELAY), instance.directory)
    relay = (*SCRIPT_PYTHON, os.path.join(instance.visible_directory, _REDIS_RELAY))
    hosts = "127.0.0.1,::1" if instance.is_private else "127.0.0.1"
    return Server(
        argv=(*relay, str(instance.port), hosts, os.path.abspath(program), "--save", ""),
        ready_text="eady to accept connections",
    )


def _prepare_postgres(program: str, instance: Instance) -> Server:
    program = os.path.realpath(program)
    cluster = _ensure_empty_cluster(program, instance.name, instance.service, instance.runs_dir)
    copy_path(cluster, instance.directory)
    if not instance.is_private:  # any user of this machine could otherwise run programs through it
        roles = _list_roles(instance.service)
        statements = [f"ALTER ROLE \"{role}\" PASSWORD '{instance.password}'" for role in roles]
        _run_sql(program, instance.name, instance.directory, statements)
        write_file(
            os.path.join(instance.directory, "pg_hba.conf"), b"host all all 127.0.0.1/32 md5\n"
        )
    settings = (
        *_POSTGRES_SETTINGS,
        f"listen_addresses=127.0.0.1{',::1' if instance.is_private else ''}",
        f"unix_socket_directories={','.join(instance.socket_dirs)}",
    )
    data_dir, port = instance.visible_directory, str(instance.port)
    return Server(
        argv=(program, "-D", data_dir, "-p", port, *(f"--{setting}" for setting in settings)),
        ready_text="ready to accept connections",
        stop_signal=signal.SIGQUIT,  # SIGKILL would leave a System V segment on a shared machine
        data_dir=data_dir,
        env={"PGHOST": "127.0.0.1", "PGPORT": port, "PGPASSWORD": instance.password},
    )


def _list_roles(service: Service) -> list[str]:
    """Return the superusers: PostgreSQL's own, the project's, and the clients' default."""
    import pwd  # imported lazily, so that `--help` works on Windows

    try:
        login = pwd.getpwuid(os.geteuid()).pw_name.replace('"', "")
    except KeyError:  # a container's user may have no name
        login = "postgres"
    return list(dict.fromkeys(("postgres", service.user or "postgres", login)))


def _ensure_empty_cluster(program: str, service_name: str, service: Service, runs_dir: str) -> str:
    """Return a cluster that no code of the project has touched, creating it on first use."""
    cache_dir = os.path.join(runs_dir, "clusters")
    owner = service.user or "postgres"
    statements = [f'CREATE ROLE "{role}" SUPERUSER LOGIN' for role in _list_roles(service)[1:]]
    statements += [
        f'CREATE DATABASE "{name}" OWNER "{owner}"'
        for name in dict.fromkeys(service.databases or (owner,))
        if name != "postgres"
    ]
    inputs = (program, os.stat(program).st_mtime_ns, _INITDB_OPTIONS, _INITDB_VARIANTS, statements)
    key = hashlib.sha256(ascii(inputs).encode()).hexdigest()[:16]
    cluster = os.path.join(cache_dir, f"postgres-2-{key}")
    if os.path.isdir(cluster):
        return cluster
    with translate_write_errors(cache_dir):
        os.makedirs(cache_dir, exist_ok=True)
        new_cluster = tempfile.mkdtemp(prefix="postgres-new-", dir=cache_dir)
    try:
        initdb = (os.path.join(os.path.dirname(program), "initdb"), "-D", new_cluster)
        for options in _INITDB_VARIANTS:  # initdb empties the directory again if it fails
            if not (problem := _run_as_owner((*initdb, *_INITDB_OPTIONS, *options), new_cluster)):
                break
        _raise_for_problem(service_name, problem)
        _run_sql(program, service_name, new_cluster, statements)
        collation = "with ICU's en-US" if "--locale-provider=icu" in options else BYTE_ORDER
        write_file(os.path.join(new_cluster, _COLLATION_FILE), collation.encode())
        # PostgreSQL rebuilds these maps on demand, and they are a quarter of the files to copy.
        for path in glob.glob("base/*/*_[fv]*m", root_dir=new_cluster):
            os.remove(os.path.join(new_cluster, path))
        fsync_paths(
            os.path.join(top, name) for top, _, names in os.walk(new_cluster) for name in names
        )
        with contextlib.suppress(OSError):  # another run was faster
            os.rename(new_cluster, cluster)
    finally:
        shutil.rmtree(new_cluster, ignore_errors=True)
    return cluster


def _run_sql(program: str, name: str, cluster: str, statements: Sequence[str]) -> None:
    options = ("-F", "--exit_on_error=on", "--dynamic_shared_memory_type=mmap")
    argv = (program, "--single", *options, "-D", cluster, "postgres")
    _raise_for_problem(name, _run_as_owner(argv, cluster, "\n".join([*statements, ""])))


def _run_as_owner(argv: Sequence[str], cluster: str, stdin: str = "") -> str:
    """Run one of PostgreSQL's programs on `cluster`. Return "" or why it failed."""
    launcher = (*SCRIPT_PYTHON, unprivileged.__file__, cluster)
    try:
        completed = run_process(
            (*(launcher if os.geteuid() == 0 else ()), *argv),
            cwd=os.sep,
            environ={},
            timeout_s=INITDB_TIMEOUT_S,
            data=stdin.encode(),
        )
    except OSError as error:
        return f"cannot start {argv[0]}: {error.strerror}"
    output = completed.stderr.strip()[-1000:]
    return "" if completed.status == 0 else output or f"{argv[0]} did not finish"


def _raise_for_problem(name: str, problem: str) -> None:
    if problem:
        summary = f"service {name} cannot create its data"
        raise ServiceError(name, "start", summary, output=problem)


PRESETS = {
    "postgres": ServicePreset(
        programs=("postgres",),
        extra_dirs=(
            "/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/opt/homebrew/opt/postgresql*/bin",
            "/usr/local/opt/postgresql*/bin", "/Applications/Postgres.app/Contents/Versions/*/bin",
        ),
        install_hint="`apt install postgresql` or `brew install postgresql`",
        prepare=_prepare_postgres,
    ),
    "redis": ServicePreset(
        programs=("redis-server", "valkey-server"),
        install_hint="`apt install redis-server` or `brew install redis`",
        prepare=_prepare_redis,
    ),
}  # fmt: skip
