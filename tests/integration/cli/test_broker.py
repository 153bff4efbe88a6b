"""The broker: an agent acts as its run, in its own tree, and cannot see other agents' work."""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import socket
import stat
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
from tests.support.mcp.pipe_client import PipeClient
from tests.support.race.workspace import (
    FIX,
    WAIT_TIMEOUT_S,
    CommandOutcome,
    Workspace,
    is_alive,
    wait_until,
)

from waggle import system
from waggle.broker.client import REQUEST_BYTES_MAX
from waggle.broker.permissions import ADDED_TASKS_MAX
from waggle.commands import operation
from waggle.commands.context import Context
from waggle.commands.race.broker_launcher import MAX_CONNECTIONS, BrokerLauncher
from waggle.log.entry import Agent
from waggle.mcp.tools import RESOURCES
from waggle.ranking.candidates import get_agent_family
from waggle.space import Draft
from waggle.state.runs import Run, RunPlan, list_runs
from waggle.state.tasks import TaskAdd

ANN, BEN = 1, 2
"""The slots of the two runs in the race."""
MARKER = "marigold"
"""A word in everything that Ann writes, which Ben must never see."""


class BrokeredRace:
    """A race of two agents, each with its own tree and broker socket."""

    def __init__(self, field: Workspace) -> None:
        self.field = field
        field.json("init")
        self.older_task = field.json("task", "add", "rename the bees")["task"]["id"]
        self.context = Context(
            cwd=str(field.repo_root), environ=field.env, runtime=system.create_runtime()
        )
        body = TaskAdd(title="make the test pass", base=field.git("rev-parse", "HEAD"))
        space, by = self.context.space, self.context.agent
        self.task = space.append(Draft(body=body), by).id
        plans = [
            RunPlan(task=self.task, slot=slot, name=name, command="true")
            for slot, name in ((ANN, "ann"), (BEN, "ben"))
        ]
        space.append_all([Draft(body=plan) for plan in plans], by)
        self.broker = BrokerLauncher(self.context, self.task)
        self.runs = {
            run.slot: run for run in list_runs(self.context.space.refresh_view(), self.task)
        }
        self.trees = {slot: field.directory / "runs" / str(slot) / "tree" for slot in self.runs}
        self.sockets = {slot: self.open_socket(run) for slot, run in self.runs.items()}

    def open_socket(self, run: Run) -> str:
        """Check out a run's tree and open its broker socket."""
        tree = self.trees[run.slot]
        if not tree.exists():
            self.field.git("clone", "-q", str(self.field.repo_root), str(tree))
            (tree.parent / "excludes").touch()
        return self.broker.open(run, Agent(name=run.name, model="m", vendor="v"), str(tree))

    def close(self) -> None:
        """End the race."""
        self.broker.close()
        self.context.close()

    def waggle(
        self, slot: int, *arguments: str, cwd: Path | None = None, **env: str
    ) -> CommandOutcome:
        """Run `waggle` as a run's agent."""
        env["WAGGLE_DOOR"] = self.sockets[slot]
        return self.field.waggle(*arguments, cwd=cwd or self.trees[slot], env=env)

    def run_over_socket(self, slot: int, *arguments: str) -> CommandOutcome:
        """Run a command through the socket directly, without a client process."""
        return read_response(self.send_request(slot, *arguments))

    def send_request(self, slot: int, *arguments: str) -> socket.socket:
        """Send a command to a run's socket and return the connection."""
        connection = self.connect(slot)
        data = "\0".join([str(self.trees[slot]), *arguments]).encode()
        connection.sendall(len(data).to_bytes(4) + data)
        return connection

    def connect(self, slot: int) -> socket.socket:
        """Connect to a run's socket."""
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(self.sockets[slot])
        connection.settimeout(WAIT_TIMEOUT_S)
        return connection

    def publish(self, slot: int) -> str:
        """Fix the bug as a run's agent, publish the fix and return the candidate's id."""
        (self.trees[slot] / "calc.py").write_text(f"# {MARKER}{slot}\n{FIX}")
        ran = self.run_over_socket(slot, "publish", "--summary", f"{MARKER} {slot}", "--json")
        return str(ran.object["candidate"]["id"])

    def expect_refusal(self, slot: int, *arguments: str) -> str:
        """Run a command that must be refused, and return the error message."""
        end = arguments.index("--") if "--" in arguments else len(arguments)
        ran = self.run_over_socket(slot, *arguments[:end], "--json", *arguments[end:])
        assert ran.status == 6, ran
        assert ran.object["error"]["code"] == "not_allowed"
        return str(ran.object["error"]["message"])

    @property
    def broker_process(self) -> psutil.Process:
        """The broker process."""
        (broker,) = [
            child
            for child in psutil.Process().children()
            if "waggle.broker.server" in child.cmdline()
        ]
        return broker


def read_response(connection: socket.socket) -> CommandOutcome:
    """Read a complete response."""
    with connection, connection.makefile("rb") as file:
        data = file.read()
    assert len(data) >= 9, data
    size = int.from_bytes(data[1:5])
    assert len(data) == 9 + size + int.from_bytes(data[5:9])
    return CommandOutcome(data[0], data[9 : 9 + size].decode(), data[9 + size :].decode())


@pytest.fixture
def racing(subprocess_workspace: Workspace) -> Iterator[BrokeredRace]:
    """Yield a race with two broker sockets."""
    race = BrokeredRace(subprocess_workspace)
    yield race
    race.close()


# --- identity and location ---------------------------------------------------------------------


def test_agent_identity_ignores_environment(racing: BrokeredRace) -> None:
    ran = racing.waggle(
        ANN, "fact", "add", "hive", "door", "south", WAGGLE_AGENT="ben", WAGGLE_MODEL="other"
    )
    assert (ran.status, ran.err) == (0, ""), ran
    assert ran.out.startswith("fact ")
    (fact,) = racing.field.entries("fact.assert")
    assert fact["by"] == {"name": "ann", "model": "m", "vendor": "v"}


@pytest.mark.parametrize(
    "arguments", [("--as", "ben"), ("--model", "x"), ("--vendor", "x"), ("--space", "other")]
)
def test_agent_cannot_claim_another_identity(
    racing: BrokeredRace, arguments: tuple[str, ...]
) -> None:
    assert arguments[1] in racing.expect_refusal(ANN, "beat", *arguments)
    assert (
        racing.run_over_socket(ANN, "beat", "--as", "ann").status == 0
    )  # as its instructions recommend


def test_only_broker_verifies_identity(racing: BrokeredRace) -> None:
    """A track record belongs to the agent that earned it, not to any that claims its model."""
    racing.publish(ANN)
    racing.field.write({"calc.py": FIX})
    racing.field.waggle(
        "publish", racing.task, "--as", "me", "--model", "m", env={"WAGGLE_RUN": "run-1"}
    )
    vouched = {
        entry["by"]["name"]: entry.get("raced", False)
        for entry in racing.field.entries("candidate.publish")
    }
    assert vouched == {"ann": True, "me": False}
    by, writer = Agent(name="me", model="m"), "replica/me"
    assert get_agent_family(by, writer, raced=True) != get_agent_family(by, writer, raced=False)


def test_brokered_output_matches_direct_output(racing: BrokeredRace) -> None:
    racing.field.json("fact", "add", "hive", "door", "süd \t→")
    for arguments in (
        ("fact", "get", "hive"), ("fact", "get", "hive", "--json"), ("fact", "get", "none"),
        ("fact", "--help"), ("--version",), ("task", "show", "--no-such-option"), ("nonsense",),
    ):  # fmt: skip
        brokered, direct = racing.waggle(ANN, *arguments), racing.field.waggle(*arguments)
        assert (brokered.status, brokered.out, brokered.err) == (
            direct.status,
            direct.out,
            direct.err,
        )


def test_command_outside_race_tree_runs_locally(racing: BrokeredRace, tmp_path: Path) -> None:
    other = tmp_path / "other"
    racing.field.git("init", "-q", str(other))
    assert racing.waggle(ANN, "init", cwd=other).status == 0
    assert (other / ".git" / "waggle").is_dir()
    assert racing.waggle(ANN, "task", "list", "--json", cwd=other).object["tasks"] == []


def test_sandbox_path_of_repository_maps_to_agent_tree(racing: BrokeredRace) -> None:
    """The sandbox mounts the run's tree at the repository's path, so the agent sends that."""
    (racing.trees[ANN] / "calc.py").write_text(FIX)
    ran = racing.waggle(ANN, "publish", "--json", cwd=racing.field.repo_root / "tests")
    commit = ran.object["candidate"]["commit"]
    assert racing.field.content(commit, "calc.py") == FIX.rstrip("\n")


def test_broker_is_found_without_environment_variable(racing: BrokeredRace) -> None:
    """Without a sandbox, codex passes little more than PATH and HOME to its MCP servers."""
    ran = racing.field.waggle("beat", cwd=racing.trees[BEN])
    assert ran.status == 0
    assert "ben" in ran.out
    own = racing.trees[ANN] / ".git"
    own.rename(racing.trees[ANN] / "elsewhere")
    own.symlink_to(racing.field.repo_root / ".git")
    racing.open_socket(racing.runs[ANN])
    assert not os.path.lexists(racing.field.repo_root / ".git" / "waggle-door"), (
        "a link led it astray"
    )


ALLOWED = {name for name in operation.COMMAND_NAMES if operation.load_command(name).in_race}


# --- refusals ----------------------------------------------------------------------------------


def test_disallowed_commands_are_refused_with_reason(racing: BrokeredRace) -> None:
    before = racing.field.refs("refs/")
    for name in sorted(set(operation.COMMAND_NAMES) - ALLOWED - {"mcp", "lock"}):
        arguments = shlex.split(operation.load_command(name).example)[1:]
        if name == "import":
            arguments = ["import", "QUEUE.md"]
        assert f"`waggle {name}`" in racing.expect_refusal(ANN, *arguments), name
    assert racing.field.refs("refs/") == before


def test_broker_holds_lock_while_command_runs_in_sandbox(racing: BrokeredRace) -> None:
    script = "pwd; test $WAGGLE_FENCE -gt 0 && touch ../held; until test -e ../go; do :; done"
    broker_env = {"WAGGLE_DOOR": racing.sockets[ANN]}
    argv = [sys.executable, "-m", "waggle", "lock", "staging", "--", "sh", "-c", script]
    with subprocess.Popen(
        argv, cwd=racing.trees[ANN], env={**racing.field.env, **broker_env}, stdout=subprocess.PIPE
    ) as first:
        marker_file = racing.trees[ANN].parent / "held"
        wait_until(marker_file.exists, "the first one has the lock")
        refused = racing.waggle(BEN, "lock", "staging", "--", "echo", "mine")
        assert (refused.out, "has the lock staging" in refused.err) == ("", True), refused
        (racing.trees[ANN].parent / "go").touch()
        assert first.communicate()[0].decode().strip() == str(racing.trees[ANN])
        assert first.returncode == 0
    for _ in range(2):
        ran = racing.waggle(BEN, "lock", "staging", "--", "sh", "-c", "echo mine; exit 3")
        assert (ran.status, ran.out) == (3, "mine\n"), ran
    assert "`waggle lock`" in racing.expect_refusal(
        BEN, "lock", "staging", "--wait=1", "--", "true"
    )


@pytest.mark.parametrize("sent_signal", [signal.SIGINT, signal.SIGKILL])
def test_command_never_outlives_its_lock(racing: BrokeredRace, sent_signal: signal.Signals) -> None:
    run_dir = racing.trees[ANN].parent
    script = "echo $$ > ../pid; mv ../pid ../up; until test -e ../go; do :; done"
    lock = [sys.executable, "-m", "waggle", "lock", "staging", "--", "sh", "-c", script]
    argv = ["env", "--default-signal=INT", *lock]  # background scripts ignore SIGINT
    env = {**racing.field.env, "WAGGLE_DOOR": racing.sockets[ANN]}
    with subprocess.Popen(argv, cwd=racing.trees[ANN], env=env, stderr=subprocess.PIPE) as first:
        wait_until((run_dir / "up").exists, "the lock is held")
        first.send_signal(sent_signal)
        if sent_signal is signal.SIGINT:
            assert b"stopped" in first.communicate()[1]
            assert first.returncode == 130
            assert not is_alive(int((run_dir / "up").read_text()))
        else:
            refused = racing.waggle(BEN, "lock", "staging", "--", "echo", "mine")
            assert "has the lock staging" in refused.err, "the command runs on, and has it"
            (run_dir / "go").touch()
    ran = racing.waggle(BEN, "lock", "staging", "--wait", "30", "--", "echo", "mine")
    assert (ran.status, ran.out) == (0, "mine\n"), ran


def test_agent_cannot_set_task_commands_or_edit_other_tasks(racing: BrokeredRace) -> None:
    forbidden = (
        "--test",
        "--setup",
        "--rule",
        "--work",
        "--protect",
        "--results",
        "--voter",
        "--base",
    )
    for option in forbidden:
        assert option in racing.expect_refusal(ANN, "task", "add", "x", option, "checks")
    own = racing.run_over_socket(ANN, "task", "add", "x", "--json").object["task"]["id"]
    assert "what tests take" in racing.expect_refusal(ANN, "task", "edit", own, "--work", "**")
    assert racing.run_over_socket(ANN, "task", "done", own).status == 0
    for task in (racing.task, racing.older_task):
        for arguments in (
            ("take",),
            ("edit", "--title", "y"),
            ("done",),
            ("remove",),
            ("release",),
        ):
            racing.expect_refusal(ANN, "task", arguments[0], task, *arguments[1:])
    racing.expect_refusal(ANN, "task", "take")
    racing.expect_refusal(ANN, "publish", racing.older_task)
    racing.expect_refusal(ANN, "publish", "--commit", "HEAD")


def test_no_file_outside_the_tree_is_read(racing: BrokeredRace, tmp_path: Path) -> None:
    tree, secret = racing.trees[ANN], tmp_path / "secret"
    secret.write_text(MARKER)
    (tree / "link").symlink_to(secret)
    (tree / "folder").symlink_to(tmp_path)
    os.mkfifo(tree / "pipe")
    for path in ("/etc/passwd", str(secret), "../../../secret", "tests/../../../../secret"):
        assert "outside" in racing.expect_refusal(ANN, "publish", "--file", path)
    for path in ("link", "folder/secret", "pipe", "tests", ".", "none"):
        ran = racing.run_over_socket(ANN, "publish", "--file", path, "--json")
        assert ran.object["error"]["code"] == "not_found", path
    os.remove(tree / "pipe")
    result = racing.run_over_socket(ANN, "publish", "--json").object["candidate"]
    assert MARKER not in racing.field.git("log", "-p", "--format=%H", result["commit"])
    assert racing.run_over_socket(ANN, "publish", "--file", "tests/calc_exam.py").status == 0


# --- other agents' work ------------------------------------------------------------------------


def test_other_agents_are_hidden_until_own_candidate_is_published(racing: BrokeredRace) -> None:
    (racing.trees[ANN] / "own.txt").write_text("hers")  # or both save the same commit
    racing.run_over_socket(ANN, "checkpoint", "--note", MARKER)
    racing.run_over_socket(ANN, "fact", "add", MARKER, "door", MARKER, "--key", "k")
    racing.run_over_socket(ANN, "task", "add", f"rename the bees {MARKER}")
    racing.run_over_socket(ANN, "beat", "--note", MARKER)
    for slot, printed in ((ANN, MARKER), (BEN, "his own")):
        with open(racing.context.space.get_run_path(racing.task, f"run-{slot}.log"), "w") as log:
            log.write(printed)
    candidate = racing.publish(ANN)
    saved = racing.field.git("for-each-ref", "--format=%(objectname)", "refs/waggle-checkpoint,*")
    targets = {
        "show": [[], [racing.task], [candidate], [candidate[:8]]],
        "choose": [[], ["--rule", "size"]],
        "diff": [[candidate], [candidate[:8]]],
        "vote": [[candidate, "--up"]],
        "task show": [[], [racing.task]],
        "fact get": [[MARKER]],
        "fact history": [[MARKER]],
        "fact search": [["door"], [MARKER[:4]]],
        "transcript": [["ann"], ["1"], [racing.task, "ann"], ["--find", MARKER[:4], "ann"]],
        "fact add": [["hive", "door", "south", "--key", "k"]],
        "task add": [["rename the bees"]],
    }
    for name in ALLOWED:
        if name in {"publish", "leave", "task take", "task release", "task done", "task remove"}:
            continue  # these print what they wrote, and `publish` would lift the restriction
        for arguments in targets.get(name, [shlex.split(operation.load_command(name).example)[2:]]):
            if name in {"task list", "task ready", "prime", "fact conflicts"}:
                arguments = []  # noqa: PLW2901 - list everything
            for form in ([], ["--json"]):
                ran = racing.run_over_socket(BEN, *name.split(), *arguments, *form)
                output = (ran.out + ran.err).replace(MARKER, "", _count_allowed_echoes(arguments))
                assert MARKER not in output, (name, arguments, ran)
                assert candidate[:8] not in output.replace(" ".join(arguments), ""), (
                    name,
                    arguments,
                    ran,
                )
                assert not saved or saved[:12] not in output
    assert "his own" in racing.run_over_socket(BEN, "transcript", "ben").out
    # One broker serves both agents, so what it read for one must not leak to the other.
    for slot, sees in ((ANN, True), (BEN, False), (ANN, True)):
        assert (candidate in racing.run_over_socket(slot, "choose", "--json").out) is sees
    rows = racing.run_over_socket(BEN, "task", "list", "--json").object["tasks"]
    assert {row["candidates"] for row in rows} == {0}


def _count_allowed_echoes(arguments: list[str]) -> int:
    """Return how often a response may repeat the marker because the request contained it."""
    return 3 * sum(MARKER[:4] in word for word in arguments)


def test_published_agent_can_review_but_not_publish_again(racing: BrokeredRace) -> None:
    anns_candidate = racing.publish(ANN)
    message = racing.expect_refusal(BEN, "vote", anns_candidate, "--up")
    assert message == racing.expect_refusal(BEN, "vote", "0" * 64, "--up")  # ids cannot be probed
    racing.publish(BEN)
    ben = racing.runs[BEN]
    assert racing.run_over_socket(BEN, "vote", anns_candidate, "--up").status == 0
    assert not racing.broker.has_seen_candidates(ben)
    assert f"{MARKER}1" in racing.run_over_socket(BEN, "diff", anns_candidate).out
    assert "ann" in racing.run_over_socket(BEN, "choose").out
    assert racing.broker.has_seen_candidates(ben)
    assert not racing.broker.has_seen_candidates(racing.runs[ANN])
    assert "seen the others" in racing.expect_refusal(BEN, "publish")


def test_number_of_added_tasks_is_limited(
    racing: BrokeredRace,
) -> None:
    for number in range(ADDED_TASKS_MAX):
        ran = racing.run_over_socket(ANN, "task", "add", f"bee {number}", "--json")
        assert ran.status == 0, ran
    ran = racing.run_over_socket(ANN, "task", "add", "one more", "--json")
    assert ran.object["error"]["code"] == "limit"
    assert racing.run_over_socket(BEN, "task", "add", "of another agent").status == 0


def test_idempotency_keys_are_scoped_to_the_run(racing: BrokeredRace) -> None:
    first = racing.run_over_socket(
        ANN, "fact", "add", "a", "b", MARKER, "--key", "k", "--json"
    ).object
    again = racing.run_over_socket(
        ANN, "fact", "add", "a", "b", MARKER, "--key", "k", "--json"
    ).object
    other = racing.run_over_socket(BEN, "fact", "add", "a", "b", "c", "--key", "k", "--json").object
    assert first["fact"]["id"] == again["fact"]["id"] != other["fact"]["id"]


def test_prime_shows_only_the_race_task(racing: BrokeredRace) -> None:
    racing.publish(ANN)
    output = racing.waggle(BEN, "prime").out
    assert racing.task[:8] in output
    assert racing.older_task[:8] not in output
    assert "task take" not in output


# --- over MCP ----------------------------------------------------------------------------------


@pytest.fixture
def wires(racing: BrokeredRace) -> Iterator[dict[int, PipeClient]]:
    """Yield an MCP client for each run that passes on only the broker's variable."""
    clients = {
        slot: PipeClient(racing.field, racing.trees[slot], WAGGLE_DOOR=racing.sockets[slot])
        for slot in racing.runs
    }
    yield clients
    for wire in clients.values():
        wire.close()


def test_mcp_client_acts_as_its_run(racing: BrokeredRace, wires: dict[int, PipeClient]) -> None:
    wires[ANN].call("fact_add", entity="hive", attribute="door", value="south")
    (fact,) = racing.field.entries("fact.assert")
    assert fact["by"]["name"] == "ann"
    shown = wires[ANN].call("fact_get", entity="hive")
    assert shown["registers"][0]["value"] == "south"


def test_mcp_has_same_restrictions_as_cli(
    racing: BrokeredRace, wires: dict[int, PipeClient]
) -> None:
    anns_candidate, ben = racing.publish(ANN), wires[BEN]
    tools = {entry["name"] for entry in ben.request("tools/list", {})["result"]["tools"]}
    assert {"publish", "vote"} <= tools
    assert not tools & {"check", "sync"}
    for tool, tool_arguments in (
        ("check", {"candidate": anns_candidate, "tests": ["touch /tmp/x"]}),
        ("sync", {}),
        ("diff", {"candidate": anns_candidate}),
        ("vote", {"candidate": anns_candidate, "score": 1}),
        ("candidates", {"id": anns_candidate}),
        ("beat", {"as": "ann"}),
    ):
        result = ben.request("tools/call", {"name": tool, "arguments": tool_arguments})["result"]
        assert result["structuredContent"]["error"]["code"] == "not_allowed", tool
    for entry in RESOURCES:
        for name in (anns_candidate, racing.task):
            uri = re.sub("{.*}", name, entry.uri)
            output = json.dumps(ben.request("resources/read", {"uri": uri}))
            assert MARKER not in output
            assert anns_candidate[:8] not in output.replace(uri, "").replace(
                anns_candidate, "", 2 * (name == anns_candidate)
            )


def send_oversized_line(wire: PipeClient) -> None:
    """Send one line that is far over the size limit."""
    assert wire.process.stdin is not None
    for _ in range(100):
        os.write(wire.process.stdin.fileno(), b"x" * (REQUEST_BYTES_MAX // 10))


def test_misbehaving_mcp_client_does_not_affect_others(
    racing: BrokeredRace, wires: dict[int, PipeClient]
) -> None:
    with pytest.raises(BrokenPipeError):
        send_oversized_line(wires[ANN])
    status, _, output = wires[ANN].wait_for_exit()
    assert status in {0, 7}  # 7 if it was still sending
    assert "Traceback" not in output
    wires[BEN].send("nonsense")
    assert wires[BEN].receive()["error"]["code"] == -32700
    assert wires[BEN].call("tasks")["tasks"]
    assert wires[BEN].disconnect()[0] == 0
    assert racing.run_over_socket(ANN, "prime").status == 0


def test_tools_are_preloaded_if_mcp_is_configured(racing: BrokeredRace) -> None:
    def is_loaded() -> bool:
        return any("msgspec" in entry.path for entry in racing.broker_process.memory_maps())

    (racing.trees[ANN] / ".mcp.json").write_text('{"mcpServers": {"waggle": {}}}')
    assert not is_loaded()
    racing.open_socket(racing.runs[ANN])
    wait_until(is_loaded, "they are loaded")


# --- misbehaving agents ------------------------------------------------------------------------


def test_malformed_request_closes_only_its_connection(racing: BrokeredRace) -> None:
    assert racing.run_over_socket(ANN, "prime").status == 0
    half = racing.connect(ANN)
    half.sendall(b"\0\0\1\0vote")
    for payload in (b"GET / HTTP/1.1\r\n\r\n", (1 << 30).to_bytes(4) + b"x", b"\xff" * 9):
        with racing.connect(ANN) as connection:
            connection.sendall(payload)
            connection.shutdown(socket.SHUT_WR)
            with pytest.raises(AssertionError):
                read_response(connection)
    with racing.connect(ANN) as connection, pytest.raises(OSError, match=r"(?i)pipe|reset"):
        connection.sendall((1 << 30).to_bytes(4) + bytes(1 << 28))  # far over the limit
    assert racing.broker_process.memory_info().rss < 300 * 2**20
    half.close()
    assert racing.run_over_socket(ANN, "prime").status == 0


def test_connection_flood_does_not_block_other_agents(racing: BrokeredRace) -> None:
    idle = [racing.connect(ANN) for _ in range(3 * MAX_CONNECTIONS)]
    assert racing.run_over_socket(BEN, "prime").status == 0
    for connection in idle:
        connection.close()
    wait_until(
        lambda: _is_responding(racing), "the agent is heard again when its connections are gone"
    )


def _is_responding(racing: BrokeredRace) -> bool:
    try:
        return racing.run_over_socket(ANN, "prime").status == 0
    except (AssertionError, ConnectionError):
        return False


def test_oversized_command_is_refused_before_sending(racing: BrokeredRace) -> None:
    half = "x" * 100_000  # one argument is limited to 128 KiB
    ran = racing.waggle(ANN, "fact", "search", *[half] * (REQUEST_BYTES_MAX // len(half) + 1))
    assert ran.status == 4
    assert "the limit is" in ran.err


def test_other_users_are_rejected(racing: BrokeredRace) -> None:
    directory = os.path.dirname(racing.sockets[ANN])
    assert stat.S_IMODE(os.stat(directory).st_mode) == 0o700
    if os.getuid() != 0:
        pytest.skip("only root can try as somebody else")
    os.chmod(directory, 0o711)  # noqa: S103 - needed for this test
    os.chmod(racing.sockets[ANN], 0o777)  # noqa: S103 - needed for this test
    code = (
        "import os, socket, sys\nos.setuid(65534)\n"
        "s = socket.socket(socket.AF_UNIX)\ns.connect(sys.argv[1])\n"
        "s.sendall((6).to_bytes(4) + b'/\\0beat')\nprint(s.recv(9))"
    )
    result = subprocess.run(
        [sys.executable, "-c", code, racing.sockets[ANN]],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.stdout.strip() == "b''" or "Error" in result.stderr, result


# --- the broker process ------------------------------------------------------------------------


def test_broker_exits_when_race_is_killed(racing: BrokeredRace) -> None:
    code = (
        "import sys, time\nfrom waggle.state.runs import list_runs as runs\nfrom waggle.cli "
        "import machine\nfrom waggle.commands.race.broker_launcher import BrokerLauncher as "
        "Door\nfrom waggle.commands.context import Context as Call\nfrom waggle.log.entry import "
        "Agent\nimport os\nctx = Call(cwd=os.getcwd(), environ=os.environ, "
        "outside=machine.outside())\ndoor = Door(ctx, sys.argv[1])\nrun = "
        "runs(ctx.space.fresh(), sys.argv[1])[0]\ndoor.open(run, Agent(name='ann'), "
        "os.getcwd())\nprint(door._program.pid, flush=True)\ntime.sleep(3600)\n"
    )
    with subprocess.Popen(
        [sys.executable, "-c", code, racing.task],
        cwd=racing.field.repo_root, env=racing.field.env, stdout=subprocess.PIPE, text=True,
    ) as killed:  # fmt: skip
        assert killed.stdout is not None
        broker_pid = int(killed.stdout.readline())
        assert is_alive(broker_pid)
        killed.send_signal(signal.SIGKILL)
    wait_until(lambda: not is_alive(broker_pid), "the program ends when its race was killed")


def test_broker_is_restarted_for_next_run(racing: BrokeredRace) -> None:
    assert racing.run_over_socket(ANN, "prime").status == 0
    racing.broker_process.kill()
    ran = racing.waggle(ANN, "prime")
    assert ran.status == 7
    assert "does not answer" in ran.err
    racing.sockets[BEN] = racing.open_socket(racing.runs[BEN])
    assert racing.run_over_socket(BEN, "prime").status == 0


def test_broker_imports_commands_only_on_first_call(racing: BrokeredRace) -> None:
    """A race whose agents never call `waggle` costs only a small idle process."""
    program = racing.broker_process
    wait_until(lambda: program.status() == psutil.STATUS_SLEEPING, "it waits")
    assert not [entry for entry in program.memory_maps() if "msgspec" in entry.path]
    assert racing.run_over_socket(ANN, "prime").status == 0
    assert [entry for entry in program.memory_maps() if "msgspec" in entry.path]


def test_brokered_call_is_nearly_as_fast_as_python_startup(racing: BrokeredRace) -> None:
    """The ratio is below 2 on an idle machine; the bound of 4 tolerates a busy one."""
    assert racing.run_over_socket(ANN, "task", "list").status == 0

    def measure_seconds(*arguments: str) -> float:
        started = time.perf_counter()
        env = {**racing.field.env, "WAGGLE_DOOR": racing.sockets[ANN]}
        result = subprocess.run(
            [sys.executable, *arguments],
            env=env,
            cwd=racing.trees[ANN],
            capture_output=True,
            check=True,
        )
        del result
        return time.perf_counter() - started

    pairs = [
        (measure_seconds("-c", "pass"), measure_seconds("-m", "waggle", "task", "list"))
        for _ in range(15)
    ]
    empty, called = (min(column) for column in zip(*pairs, strict=True))
    assert called < 4 * empty, f"{called / empty:.1f} times as long"


def test_client_imports_almost_nothing() -> None:
    code = (
        "import sys\nbefore = set(sys.modules)\nimport waggle.__main__, waggle.broker.client\n"
        "print(*sorted(set(sys.modules) - before))"
    )
    result = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert set(result.stdout.split()) == {
        "__future__", "_socket", "gc", "waggle", "waggle.__main__", "waggle.cli",
        "waggle.broker.client",
    }  # fmt: skip
