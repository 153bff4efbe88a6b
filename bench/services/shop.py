"""The Django shop in examples/shop, and the PostgreSQL server of its developer."""

from __future__ import annotations

import ctypes
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.speed.fixtures import run_git

EXAMPLE = Path(__file__).resolve().parents[2] / "examples" / "shop"
DEVELOPER_PRODUCT = "My own product"
_CLONE_NEWNET = 0x40000000


def create_shop(directory: Path, settings: str = "") -> Path:
    """Create a repository with the shop and its .env. `settings` becomes .waggle.toml."""
    shutil.copytree(EXAMPLE, directory, ignore=shutil.ignore_patterns("__pycache__", ".venv"))
    shutil.copy(directory / ".env.example", directory / ".env")
    if settings:
        (directory / ".waggle.toml").write_text(settings)
    for args in (("init", "-b", "main"), ("add", "."), ("commit", "-m", "Open the shop")):
        run_git(directory, *args)
    return directory


def find_postgres_dir() -> Path | None:
    """Return the directory of Debian's PostgreSQL server, if one is installed."""
    return max(
        (path.parent for path in Path("/usr/lib/postgresql").glob("*/bin/initdb")), default=None
    )


def run_sql(statement: str) -> str:
    """Run `statement` in the database that the shop's .env names, and return its rows."""
    url = (EXAMPLE / ".env.example").read_text().strip().partition("=")[2]
    return subprocess.check_output(["psql", url, "-XAtqc", statement], text=True).strip()


@contextmanager
def enter_private_network() -> Iterator[None]:
    """Give this thread, and whatever it starts, an empty loopback. Only root can do that."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net", "rb") as original:
        if libc.unshare(_CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            if libc.setns(original.fileno(), _CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "cannot leave the network namespace")


@contextmanager
def serve_developer_database(shop_dir: Path) -> Iterator[list[str]]:
    """Serve one product on port 5432 of a private network, which the caller joins.

    Yield a list that afterwards holds the server's log line for each connection of the caller.
    """
    programs = find_postgres_dir()
    assert programs, "PostgreSQL is not installed"
    as_nobody = ("unshare", "--user")  # PostgreSQL refuses to run as root.
    with enter_private_network(), tempfile.TemporaryDirectory() as name:
        data, log = Path(name, "data"), Path(name, "log")
        options = "-o", "-F -k '' -c log_connections=on -c dynamic_shared_memory_type=mmap"

        def control_server(*args: str | Path) -> None:
            argv = [*as_nobody, programs / "pg_ctl", "--silent", "-D", data, *args]
            subprocess.run(argv, check=True, cwd=name)

        control_server("init", "-o", "--auth=trust --username=shop --no-sync --locale=C")
        control_server("start", "--log", log, *options)
        try:
            subprocess.run(["createdb", "-hlocalhost", "-p5432", "-Ushop", "shop"], check=True)
            subprocess.run(
                [sys.executable, "manage.py", "migrate", "-v0"], check=True, cwd=shop_dir
            )
            run_sql(f"insert into shop_product(name, cents) values ('{DEVELOPER_PRODUCT}', 1)")  # noqa: S608 - a constant
            connections: list[str] = []
            offset = len(log.read_text())
            yield connections
            lines = log.read_text()[offset:].splitlines()
            connections += [line for line in lines if "connection received" in line]
        finally:
            control_server("stop", "--mode=immediate")
