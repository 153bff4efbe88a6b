"""No message offers a way out of the sandbox. The sockets here are our own, and never contacted."""

from __future__ import annotations

import ast
import os
import re
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.source_tree import SOURCE, list_nodes_by_module

from waggle.isolation.sandbox import access_advice
from waggle.isolation.sandbox.access_advice import Grant, advise_access

WIDENING = re.compile(
    r"--(?:readable|writable|env|port|network|no-sandbox|sandbox none)(?![\w-])"
    r"|WAGGLE_(?:READABLE|WRITABLE|ENV) *="
)
NOT_ADVICE = {
    # These correct an option that the user has passed.
    "isolation/sandbox/backend.py": ("Correct the path in",),
    "isolation/sandbox/services/checks.py": ("Remove --port",),
    "workqueue/settings/local_servers.py": ("from --port and",),
    "workqueue/settings/precedence.py": ("passed it to the tests with --env",),
    "workqueue/settings/saved_sandbox.py": ("was started with --no-sandbox",),
    "workqueue/settings/untrusted_tasks.py": ("If you passed --no-sandbox",),
    "workqueue/settings/sandbox_access.py": (
        "contradicts", "take only a variable's name", "Export the variable", "--env number",
    ),
    "workqueue/settings/policy.py": ("--network: ", "Pass one host for each option"),
    # A user without any sandbox has to choose between that and not starting.
    "isolation/sandbox/refusal.py": ("pass --no-sandbox", "pass --sandbox none"),
    # These are in the help, which shows how an option is written.
    "interfaces/cli/help_topics.py": ("--env PGHOST --port 5432",),
    # These are the name of an option, or belong to another program.
    "interfaces/commands/parameters.py": ("--no-sandbox",),
    "isolation/sandbox/services/redis_relay.py": ("--port",),
    "interfaces/web/serve.py": ("--port",),
}  # fmt: skip


def iter_widening_texts(nodes: list[ast.AST]) -> Iterator[str]:
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        is_text = isinstance(node, ast.Constant) and node not in docstrings
        if is_text and WIDENING.search(text := str(node.value)):
            yield text


def test_only_one_module_writes_an_option_that_widens_the_sandbox() -> None:
    found = [
        (name, text)
        for path, nodes in list_nodes_by_module().items()
        if (name := path.relative_to(SOURCE).as_posix()) != "isolation/sandbox/access_advice.py"
        for text in iter_widening_texts(nodes)
        if not any(part in text for part in NOT_ADVICE.get(name, ()))
    ]
    assert found == [], "write this advice with advise_access"


@pytest.mark.parametrize("source", ['a = f"add --readable {path}"', 'a = " ".join(["--env", b])'])
def test_advice_in_another_module_is_found(source: str) -> None:
    assert list(iter_widening_texts(list(ast.walk(ast.parse(source)))))


@pytest.fixture
def environ(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Return the variables of a user who has some data and several sockets."""
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    directories = (
        "home/data/a", "home/vm/run", "home/.colima", "home/Library/vm", "home/.ssh",
        "home/.config", "home/linked", "home/remote", "session/a", "temp",
    )  # fmt: skip
    for name in directories:
        Path(name).mkdir(parents=True)
        Path(name, "file").touch()
    with socket.socket(socket.AF_UNIX) as server:
        server.bind("home/vm/run/api")
    links = {"alias": "vm/run/api", "linked/a": "../vm/run/api", "up": "..", "state": ".colima"}
    for name, target in links.items():
        os.symlink(target, f"home/{name}")
    return {
        "HOME": f"{tmp_path}/home",
        "XDG_RUNTIME_DIR": f"{tmp_path}/session",
        "TMPDIR": f"{tmp_path}/temp",
        "CONTAINER_HOST": f"unix://{tmp_path}/home/remote/stopped",
        "DOCKER_HOST": "tcp://localhost:4243",
        "BUILDER_TOKEN": "unix:///builder",
    }


def advise_path(name: str, environ: dict[str, str]) -> str:
    return advise_access("Add", Grant("read", os.path.abspath(name)), environ=environ)


@pytest.mark.parametrize("name", ["data", "data/a/file", "vm/run/file", ".colima/file", ".ssh"])
def test_ordinary_files_are_offered(name: str, environ: dict[str, str]) -> None:
    assert advise_path(f"home/{name}", environ) == f"Add --readable ~/{name}"


@pytest.mark.parametrize(
    "name",
    [
        "home/vm/run/api", "home/alias", "home/gone.sock", "home/remote", "home/remote/stopped",
        "home", "home/up", "home/.config", "session", "session/a", "temp",
        "/", "/tmp", "/run", "/var", "/var/run", "/run/user/12345",  # noqa: S108
    ],
)  # fmt: skip
def test_socket_or_shared_directory_is_refused(name: str, environ: dict[str, str]) -> None:
    advice = advise_path(name, environ)
    assert "--" not in advice.replace(os.getcwd(), "")
    assert "[services]" in advice


@pytest.mark.parametrize(
    "name", ["vm", "vm/run", "linked", ".colima", "state", "Library/vm", "missing"]
)
def test_path_that_may_hold_a_socket_is_not_offered(name: str, environ: dict[str, str]) -> None:
    assert advise_path(f"home/{name}", environ).startswith("Add --readable PATH. PATH must contain")


def test_directory_that_is_too_large_to_inspect_is_not_offered(
    environ: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(access_advice, "ENTRIES_INSPECTED_MAX", 1)
    assert "--readable PATH" in advise_path("home/data", environ)


@pytest.mark.parametrize(
    "need",
    [
        *(Grant("variable", name) for name in ("DOCKER_HOST", "CONTAINER_HOST", "BUILDER_TOKEN")),
        *(Grant("variable", name) for name in ("XDG_RUNTIME_DIR", "SSH_AUTH_SOCK")),
        Grant("port", "2375"),
        Grant("port", "4243"),
        Grant("host", "engine.test:2376"),
        Grant("socket", "/nowhere/db"),
    ],
)
def test_way_to_an_engine_is_left_out(need: Grant, environ: dict[str, str]) -> None:
    advice = advise_access("Add", need, Grant("variable", "SHOP_TOKEN"), environ=environ)
    assert advice.startswith("Add --env SHOP_TOKEN. Do not share ")
    assert advice.count("--") == 1
