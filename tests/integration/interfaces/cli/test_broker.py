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

from waggle.agents.records.runs import Run, RunPlan, list_runs
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate, get_origin
from waggle.core.votes.families import get_agent_family
from waggle.core.votes.votes import Vote
from waggle.core.winners.leaderboard import load_briefing
from waggle.interfaces import system
from waggle.interfaces.broker.client import REQUEST_BYTES_MAX
from waggle.interfaces.broker.permissions import ADDED_TASKS_MAX
from waggle.interfaces.commands import operation
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.race.broker_launcher import MAX_CONNECTIONS, BrokerLauncher
from waggle.interfaces.mcp.tools import RESOURCES

ANN, BEN = 1, 2
"""The slots of the two runs in the race."""
MARKER = "marigold"
"""A word in everything that Ann writes, which Ben must never see."""


class BrokeredRace:
    """A race of two agents, each with its own tree and broker socket."""

    def __init__(self, workspace: Workspace) -> None:
        self.workspace = workspace
        workspace.json("init")
        self.older_task = workspace.json("task", "add", "rename the bees")["task"]["id"]
        self.context = Context(
            cwd=str(workspace.repo_root), environ=workspace.env, runtime=system.create_runtime()
        )
        body = TaskAdd(title="make the test pass", base=workspace.git("rev-parse", "HEAD"))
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
        self.trees = {slot: workspace.directory / "runs" / str(slot) / "tree" for slot in self.runs}
        self.sockets = {slot: self.open_socket(run) for slot, run in self.runs.items()}

    def open_socket(self, run: Run) -> str:
        """Check out a run's tree and open its broker socket."""
        tree = self.trees[run.slot]
        if not tree.exists():
            self.workspace.git("clone", "-q", str(self.workspace.repo_root), str(tree))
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
        return self.workspace.run_in_subprocess(*arguments, cwd=cwd or self.trees[slot], env=env)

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
            if "waggle.interfaces.broker.server" in child.cmdline()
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
def race(workspace: Workspace) -> Iterator[BrokeredRace]:
    """Yield a race with two broker sockets."""
    brokered = BrokeredRace(workspace)
    yield brokered
    brokered.close()


# --- identity and location ---------------------------------------------------------------------


def test_agent_identity_ignores_environment(race: BrokeredRace) -> None:
    ran = race.waggle(
        ANN, "fact", "add", "hive", "door", "south", WAGGLE_AGENT="ben", WAGGLE_MODEL="other"
    )
    assert (ran.status, ran.err) == (0, ""), ran
    assert ran.out.startswith("Recorded that hive: door is south")
    (fact,) = race.workspace.entries("fact.assert")
    assert fact["by"] == {"name": "ann", "model": "m", "vendor": "v"}


@pytest.mark.parametrize(
    "arguments", [("--as", "ben"), ("--model", "x"), ("--vendor", "x"), ("--space", "other")]
)
def test_agent_cannot_claim_another_identity(
    race: BrokeredRace, arguments: tuple[str, ...]
) -> None:
    assert arguments[1] in race.expect_refusal(ANN, "beat", *arguments)
    assert (
        race.run_over_socket(ANN, "beat", "--as", "ann").status == 0
    )  # as its instructions recommend


def test_only_broker_verifies_identity(race: BrokeredRace) -> None:
    """A track record belongs to the agent that earned it, not to any that claims its model."""
    race.publish(ANN)
    race.workspace.write({"calc.py": FIX})
    race.workspace.waggle(
        "publish", race.task, "--as", "me", "--model", "m", env={"WAGGLE_RUN": "run-1"}
    )
    vouched = {
        entry["by"]["name"]: entry.get("raced", False)
        for entry in race.workspace.entries("candidate.publish")
    }
    assert vouched == {"ann": True, "me": False}
    by, writer = Agent(name="me", model="m"), "replica/me"
    assert get_agent_family(by, writer, raced=True) != get_agent_family(by, writer, raced=False)


def test_brokered_output_matches_direct_output(race: BrokeredRace) -> None:
    race.workspace.json("fact", "add", "hive", "door", "süd \t→")
    for arguments in (
        ("fact", "get", "hive"), ("fact", "get", "hive", "--json"), ("fact", "get", "none"),
        ("fact", "--help"), ("--version",), ("task", "show", "--no-such-option"), ("nonsense",),
        ("help",), ("help", "agents"), ("help", "task", "take"), ("help", "nonsense"), ("-h",),
    ):  # fmt: skip
        brokered, direct = race.waggle(ANN, *arguments), race.workspace.waggle(*arguments)
        assert (brokered.status, brokered.out, brokered.err) == (
            direct.status,
            direct.out,
            direct.err,
        )


def test_command_outside_race_tree_runs_locally(race: BrokeredRace, tmp_path: Path) -> None:
    other = tmp_path / "other"
    race.workspace.git("init", "-q", str(other))
    assert race.waggle(ANN, "init", cwd=other).status == 0
    assert (other / ".git" / "waggle").is_dir()
    assert race.waggle(ANN, "task", "list", "--json", cwd=other).object["tasks"] == []


def test_sandbox_path_of_repository_maps_to_agent_tree(race: BrokeredRace) -> None:
    """The sandbox mounts the run's tree at the repository's path, so the agent sends that."""
    (race.trees[ANN] / "calc.py").write_text(FIX)
    ran = race.waggle(ANN, "publish", "--json", cwd=race.workspace.repo_root / "tests")
    commit = ran.object["candidate"]["commit"]
    assert race.workspace.content(commit, "calc.py") == FIX.rstrip("\n")


def test_broker_is_found_without_environment_variable(race: BrokeredRace) -> None:
    """Without a sandbox, codex passes little more than PATH and HOME to its MCP servers."""
    ran = race.workspace.run_in_subprocess("beat", cwd=race.trees[BEN])
    assert ran.status == 0
    assert "ben" in ran.out
    own = race.trees[ANN] / ".git"
    own.rename(race.trees[ANN] / "elsewhere")
    own.symlink_to(race.workspace.repo_root / ".git")
    race.open_socket(race.runs[ANN])
    assert not os.path.lexists(race.workspace.repo_root / ".git" / "waggle-door"), (
        "the broker followed a symlink"
    )


ALLOWED = {name for name in operation.COMMAND_NAMES if operation.load_command(name).in_race}


# --- refusals ----------------------------------------------------------------------------------


def test_disallowed_commands_are_refused_with_reason(race: BrokeredRace) -> None:
    before = race.workspace.refs("refs/")
    for name in sorted(set(operation.COMMAND_NAMES) - ALLOWED - {"mcp", "lock"}):
        arguments = shlex.split(operation.load_command(name).example)[1:]
        if name == "import":
            arguments = ["import", "QUEUE.md"]
        assert f"`waggle {name}`" in race.expect_refusal(ANN, *arguments), name
    assert race.workspace.refs("refs/") == before


def test_broker_holds_lock_while_command_runs_in_sandbox(race: BrokeredRace) -> None:
    script = "pwd; test $WAGGLE_FENCE -gt 0 && touch ../held; until test -e ../go; do :; done"
    broker_env = {"WAGGLE_DOOR": race.sockets[ANN]}
    argv = [sys.executable, "-m", "waggle", "lock", "staging", "--", "sh", "-c", script]
    with subprocess.Popen(
        argv, cwd=race.trees[ANN], env={**race.workspace.env, **broker_env}, stdout=subprocess.PIPE
    ) as first:
        marker_file = race.trees[ANN].parent / "held"
        wait_until(marker_file.exists, "the first agent holds the lock")
        refused = race.waggle(BEN, "lock", "staging", "--", "echo", "mine")
        assert (refused.out, "holds the lock staging" in refused.err) == ("", True), refused
        (race.trees[ANN].parent / "go").touch()
        assert first.communicate()[0].decode().strip() == str(race.trees[ANN])
        assert first.returncode == 0
    for _ in range(2):
        ran = race.waggle(BEN, "lock", "staging", "--", "sh", "-c", "echo mine; exit 3")
        assert (ran.status, ran.out) == (3, "mine\n"), ran
    assert race.waggle(BEN, "lock", "staging", "--wait=1", "--", "true").status == 0
    assert race.expect_refusal(BEN, "lock", "staging", "--space", "other", "--", "true")


@pytest.mark.parametrize("sent_signal", [signal.SIGINT, signal.SIGKILL])
def test_command_never_outlives_its_lock(race: BrokeredRace, sent_signal: signal.Signals) -> None:
    run_dir = race.trees[ANN].parent
    script = "echo $$ > ../pid; mv ../pid ../up; until test -e ../go; do :; done"
    lock = [sys.executable, "-m", "waggle", "lock", "staging", "--", "sh", "-c", script]
    argv = ["env", "--default-signal=INT", *lock]  # background scripts ignore SIGINT
    env = {**race.workspace.env, "WAGGLE_DOOR": race.sockets[ANN]}
    with subprocess.Popen(argv, cwd=race.trees[ANN], env=env, stderr=subprocess.PIPE) as first:
        wait_until((run_dir / "up").exists, "the lock is held")
        first.send_signal(sent_signal)
        if sent_signal is signal.SIGINT:
            assert b"stopped" in first.communicate()[1]
            assert first.returncode == 130
            assert not is_alive(int((run_dir / "up").read_text()))
        else:
            refused = race.waggle(BEN, "lock", "staging", "--", "echo", "mine")
            assert "holds the lock staging" in refused.err, (
                "the running command still holds the lock"
            )
            (run_dir / "go").touch()
    ran = race.waggle(BEN, "lock", "staging", "--wait", "30", "--", "echo", "mine")
    assert (ran.status, ran.out) == (0, "mine\n"), ran


def test_agent_cannot_set_task_commands_or_edit_other_tasks(race: BrokeredRace) -> None:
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
        assert option in race.expect_refusal(ANN, "task", "add", "x", option, "checks")
    own = race.run_over_socket(ANN, "task", "add", "x", "--json").object["task"]["id"]
    assert "files the tests use" in race.expect_refusal(ANN, "task", "edit", own, "--work", "**")
    assert race.run_over_socket(ANN, "task", "done", own).status == 0
    for task in (race.task, race.older_task):
        for arguments in (
            ("take",),
            ("edit", "--title", "y"),
            ("done",),
            ("remove",),
            ("release",),
        ):
            race.expect_refusal(ANN, "task", arguments[0], task, *arguments[1:])
    race.expect_refusal(ANN, "task", "take")
    race.expect_refusal(ANN, "publish", race.older_task)
    race.expect_refusal(ANN, "publish", "--commit", "HEAD")


def test_no_file_outside_the_tree_is_read(race: BrokeredRace, tmp_path: Path) -> None:
    tree, secret = race.trees[ANN], tmp_path / "secret"
    secret.write_text(MARKER)
    (tree / "link").symlink_to(secret)
    (tree / "folder").symlink_to(tmp_path)
    os.mkfifo(tree / "pipe")
    for path in ("/etc/passwd", str(secret), "../../../secret", "tests/../../../../secret"):
        assert "outside" in race.expect_refusal(ANN, "publish", "--file", path)
    for path in ("link", "folder/secret", "pipe", "tests", ".", "none"):
        ran = race.run_over_socket(ANN, "publish", "--file", path, "--json")
        assert ran.object["error"]["code"] == "not_found", path
    os.remove(tree / "pipe")
    result = race.run_over_socket(ANN, "publish", "--json").object["candidate"]
    assert MARKER not in race.workspace.git("log", "-p", "--format=%H", result["commit"])
    assert race.run_over_socket(ANN, "publish", "--file", "tests/calc_exam.py").status == 0


# --- other agents' work ------------------------------------------------------------------------


def test_other_agents_are_hidden_until_own_candidate_is_published(race: BrokeredRace) -> None:
    (race.trees[ANN] / "own.txt").write_text("hers")  # or both save the same commit
    race.run_over_socket(ANN, "checkpoint", "--note", MARKER)
    race.run_over_socket(ANN, "fact", "add", MARKER, "door", MARKER, "--key", "k")
    race.run_over_socket(ANN, "task", "add", f"rename the bees {MARKER}")
    race.run_over_socket(ANN, "beat", "--note", MARKER)
    for slot, printed in ((ANN, MARKER), (BEN, "his own")):
        with open(race.context.space.get_run_path(race.task, f"run-{slot}.log"), "w") as log:
            log.write(printed)
    candidate = publish_with_briefing(race, ANN)
    saved = race.workspace.git("for-each-ref", "--format=%(objectname)", "refs/waggle-checkpoint,*")
    targets = {
        "show": [[], [race.task], [candidate], [candidate[:8]]],
        "choose": [[], ["--rule", "size"]],
        "diff": [[candidate], [candidate[:8]]],
        "vote": [[candidate, "--up"]],
        "task show": [[], [race.task]],
        "fact get": [[MARKER]],
        "fact history": [[MARKER]],
        "fact search": [["door"], [MARKER[:4]]],
        "transcript": [["ann"], ["1"], [race.task, "ann"], ["--find", MARKER[:4], "ann"]],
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
                ran = race.run_over_socket(BEN, *name.split(), *arguments, *form)
                output = (ran.out + ran.err).replace(MARKER, "", _count_allowed_echoes(arguments))
                assert MARKER not in output, (name, arguments, ran)
                assert candidate[:8] not in output.replace(" ".join(arguments), ""), (
                    name,
                    arguments,
                    ran,
                )
                assert not saved or saved[:12] not in output
    assert "his own" in race.run_over_socket(BEN, "transcript", "ben").out
    # One broker serves both agents, so what it read for one must not leak to the other.
    for slot, sees in ((ANN, True), (BEN, False), (ANN, True)):
        assert (candidate in race.run_over_socket(slot, "choose", "--json").out) is sees
    rows = race.run_over_socket(BEN, "task", "list", "--json").object["tasks"]
    assert {row["candidates"] for row in rows} == {0}


def test_facts_read_as_if_the_other_attempt_had_written_none(race: BrokeredRace) -> None:
    race.workspace.json("fact", "add", "hive", "door", "south")
    race.workspace.json("fact", "add", "hive", "roof", "flat")
    reads = (
        "prime", "fact conflicts", "fact get hive", "fact history hive", "fact search south",
        "fact search hive", "fact search 南边", "fact search which door", "fact get HIVE",
        "fact get hive DOOR", "fact get queen",
    )  # fmt: skip

    def read_all(slot: int) -> list[list[str]]:
        outcomes = (race.run_over_socket(slot, *read.split()) for read in reads)
        return [sorted((ran.out + ran.err).splitlines()) for ran in outcomes]

    before = read_all(BEN)
    for fact in (
        "hive door 在南边 --supersedes all",
        "hive roof steep",
        "Hive door x",
        "Queen a b",
    ):
        assert race.run_over_socket(ANN, "fact", "add", *fact.split()).status == 0

    assert read_all(BEN) == before
    assert all(own != other for own, other in zip(read_all(ANN), before, strict=True))


def publish_with_briefing(race: BrokeredRace, slot: int) -> str:
    """Publish a candidate whose report and review contain the marker, and return its id."""
    space, published = race.context.space, race.publish(slot)
    commit = get_origin(space.refresh_view(), published).commit
    body = Candidate(
        task=race.task, commit=commit, result="1" * 40, report=MARKER, follow_ups=(MARKER,)
    )
    candidate = space.append(Draft(body=body), Agent(name=race.runs[slot].name)).id
    review = Vote(candidate=candidate, score=100, is_review=True, reason=MARKER, check=MARKER)
    space.append(Draft(body=review), Agent(name="reviewer"))
    return candidate


def test_agents_vote_is_never_a_review(race: BrokeredRace) -> None:
    candidate = race.publish(ANN)
    race.publish(BEN)
    assert race.run_over_socket(BEN, "vote", candidate, "--up", "--is-review").status == 2
    assert race.run_over_socket(BEN, "vote", candidate, "--up", "--reason=RISK: low").status == 0
    assert load_briefing(race.context.space, candidate).review is None


def _count_allowed_echoes(arguments: list[str]) -> int:
    """Return how often a response may repeat the marker because the request contained it."""
    return 3 * sum(MARKER[:4] in word for word in arguments)


def test_published_agent_can_review_but_not_publish_again(race: BrokeredRace) -> None:
    anns_candidate = race.publish(ANN)
    message = race.expect_refusal(BEN, "vote", anns_candidate, "--up")
    assert message == race.expect_refusal(BEN, "vote", "0" * 64, "--up")  # ids cannot be probed
    race.publish(BEN)
    ben = race.runs[BEN]
    assert race.run_over_socket(BEN, "vote", anns_candidate, "--up").status == 0
    assert not race.broker.has_seen_candidates(ben)
    assert f"{MARKER}1" in race.run_over_socket(BEN, "diff", anns_candidate).out
    assert "ann" in race.run_over_socket(BEN, "choose").out
    assert race.broker.has_seen_candidates(ben)
    assert not race.broker.has_seen_candidates(race.runs[ANN])
    assert "seen the other candidates" in race.expect_refusal(BEN, "publish")


def test_number_of_added_tasks_is_limited(
    race: BrokeredRace,
) -> None:
    for number in range(ADDED_TASKS_MAX):
        ran = race.run_over_socket(ANN, "task", "add", f"bee {number}", "--json")
        assert ran.status == 0, ran
    ran = race.run_over_socket(ANN, "task", "add", "one more", "--json")
    assert ran.object["error"]["code"] == "limit"
    assert race.run_over_socket(BEN, "task", "add", "of another agent").status == 0


def test_idempotency_keys_are_scoped_to_the_run(race: BrokeredRace) -> None:
    first = race.run_over_socket(
        ANN, "fact", "add", "a", "b", MARKER, "--key", "k", "--json"
    ).object
    again = race.run_over_socket(
        ANN, "fact", "add", "a", "b", MARKER, "--key", "k", "--json"
    ).object
    other = race.run_over_socket(BEN, "fact", "add", "a", "b", "c", "--key", "k", "--json").object
    assert first["fact"]["id"] == again["fact"]["id"] != other["fact"]["id"]


def test_prime_shows_only_the_race_task(race: BrokeredRace) -> None:
    race.publish(ANN)
    output = race.waggle(BEN, "prime").out
    assert race.task[:8] in output
    assert race.older_task[:8] not in output
    assert "task take" not in output


# --- over MCP ----------------------------------------------------------------------------------


@pytest.fixture
def mcp_clients(race: BrokeredRace) -> Iterator[dict[int, PipeClient]]:
    """Yield an MCP client for each run that passes on only the broker's variable."""
    clients = {
        slot: PipeClient(race.workspace, race.trees[slot], WAGGLE_DOOR=race.sockets[slot])
        for slot in race.runs
    }
    yield clients
    for client in clients.values():
        client.close()


def test_mcp_client_acts_as_its_run(race: BrokeredRace, mcp_clients: dict[int, PipeClient]) -> None:
    mcp_clients[ANN].call("fact_add", entity="hive", attribute="door", value="south")
    (fact,) = race.workspace.entries("fact.assert")
    assert fact["by"]["name"] == "ann"
    shown = mcp_clients[ANN].call("fact_get", entity="hive")
    assert shown["registers"][0]["value"] == "south"


def test_mcp_has_same_restrictions_as_cli(
    race: BrokeredRace, mcp_clients: dict[int, PipeClient]
) -> None:
    anns_candidate, ben = race.publish(ANN), mcp_clients[BEN]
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
        for name in (anns_candidate, race.task):
            uri = re.sub("{.*}", name, entry.uri)
            output = json.dumps(ben.request("resources/read", {"uri": uri}))
            assert MARKER not in output
            assert anns_candidate[:8] not in output.replace(uri, "").replace(
                anns_candidate, "", 2 * (name == anns_candidate)
            )


def send_oversized_line(client: PipeClient) -> None:
    """Send one line that is far over the size limit."""
    assert client.process.stdin is not None
    for _ in range(100):
        os.write(client.process.stdin.fileno(), b"x" * (REQUEST_BYTES_MAX // 10))


def test_misbehaving_mcp_client_does_not_affect_others(
    race: BrokeredRace, mcp_clients: dict[int, PipeClient]
) -> None:
    with pytest.raises(BrokenPipeError):
        send_oversized_line(mcp_clients[ANN])
    status, _, output = mcp_clients[ANN].wait_for_exit()
    assert status in {0, 7}  # 7 if it was still sending
    assert "Traceback" not in output
    mcp_clients[BEN].send("nonsense")
    assert mcp_clients[BEN].receive()["error"]["code"] == -32700
    assert mcp_clients[BEN].call("tasks")["tasks"]
    assert mcp_clients[BEN].disconnect()[0] == 0
    assert race.run_over_socket(ANN, "prime").status == 0


def test_tools_are_preloaded_if_mcp_is_configured(race: BrokeredRace) -> None:
    def is_loaded() -> bool:
        return any("msgspec" in entry.path for entry in race.broker_process.memory_maps())

    (race.trees[ANN] / ".mcp.json").write_text('{"mcpServers": {"waggle": {}}}')
    race.open_socket(race.runs[ANN])
    wait_until(is_loaded, "the tools are loaded")


# --- misbehaving agents ------------------------------------------------------------------------


def test_malformed_request_closes_only_its_connection(race: BrokeredRace) -> None:
    assert race.run_over_socket(ANN, "prime").status == 0
    half = race.connect(ANN)
    half.sendall(b"\0\0\1\0vote")
    for payload in (b"GET / HTTP/1.1\r\n\r\n", (1 << 30).to_bytes(4) + b"x", b"\xff" * 9):
        with race.connect(ANN) as connection:
            connection.sendall(payload)
            connection.shutdown(socket.SHUT_WR)
            with pytest.raises(AssertionError):
                read_response(connection)
    with race.connect(ANN) as connection, pytest.raises(OSError, match=r"(?i)pipe|reset"):
        connection.sendall((1 << 30).to_bytes(4) + bytes(1 << 28))  # far over the limit
    assert race.broker_process.memory_info().rss < 300 * 2**20
    half.close()
    assert race.run_over_socket(ANN, "prime").status == 0


def test_connection_flood_does_not_block_other_agents(race: BrokeredRace) -> None:
    idle = [race.connect(ANN) for _ in range(3 * MAX_CONNECTIONS)]
    assert race.run_over_socket(BEN, "prime").status == 0
    for connection in idle:
        connection.close()
    wait_until(lambda: _is_responding(race), "the broker answers after the connections close")


def _is_responding(race: BrokeredRace) -> bool:
    try:
        return race.run_over_socket(ANN, "prime").status == 0
    except AssertionError, ConnectionError:
        return False


def test_oversized_command_is_refused_before_sending(race: BrokeredRace) -> None:
    half = "x" * 100_000  # one argument is limited to 128 KiB
    ran = race.waggle(ANN, "fact", "search", *[half] * (REQUEST_BYTES_MAX // len(half) + 1))
    assert ran.status == 4
    assert "the limit is" in ran.err


def test_other_users_are_rejected(race: BrokeredRace) -> None:
    directory = os.path.dirname(race.sockets[ANN])
    assert stat.S_IMODE(os.stat(directory).st_mode) == 0o700
    if os.getuid() != 0:
        pytest.skip("switching users requires root")
    os.chmod(directory, 0o711)  # noqa: S103 - needed for this test
    os.chmod(race.sockets[ANN], 0o777)  # noqa: S103 - needed for this test
    code = (
        "import os, socket, sys\nos.setuid(65534)\n"
        "s = socket.socket(socket.AF_UNIX)\ns.connect(sys.argv[1])\n"
        "s.sendall((6).to_bytes(4) + b'/\\0beat')\nprint(s.recv(9))"
    )
    result = subprocess.run(
        [sys.executable, "-c", code, race.sockets[ANN]],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.stdout.strip() == "b''" or "Error" in result.stderr, result


# --- the broker process ------------------------------------------------------------------------


IDLE_RACE = """\
import os, socket, sys, time
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.race.broker_launcher import BrokerLauncher
from waggle.core.log.format.entry import Agent
from waggle.agents.records.runs import list_runs

context = Context(cwd=os.getcwd(), environ=os.environ, runtime=system.create_runtime())
broker = BrokerLauncher(context, sys.argv[1])
run = list_runs(context.space.refresh_view(), sys.argv[1])[0]
socket.socket(socket.AF_UNIX).connect(broker.open(run, Agent(name="ann"), os.getcwd()))
broker._watchers[0].join()
print(broker._process.pid, flush=True)
time.sleep(3600)
"""
"""A program that starts a broker, prints its process id and waits to be killed."""


def test_broker_exits_when_race_is_killed(race: BrokeredRace) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", IDLE_RACE, race.task],
        cwd=race.workspace.repo_root, env=race.workspace.env, stdout=subprocess.PIPE, text=True,
    ) as killed:  # fmt: skip
        assert killed.stdout is not None
        broker_pid = int(killed.stdout.readline())
        assert is_alive(broker_pid)
        killed.send_signal(signal.SIGKILL)
    wait_until(lambda: not is_alive(broker_pid), "the broker exits after its race is killed")


def test_broker_is_restarted_for_next_run(race: BrokeredRace) -> None:
    assert race.run_over_socket(ANN, "prime").status == 0
    race.broker_process.kill()
    ran = race.waggle(ANN, "prime")
    assert ran.status == 7
    assert "cannot connect to the race" in ran.err
    race.sockets[BEN] = race.open_socket(race.runs[BEN])
    assert race.run_over_socket(BEN, "prime").status == 0


def test_broker_starts_only_on_first_call(race: BrokeredRace) -> None:
    """A race whose agents never call `waggle` pays for no process."""
    children = psutil.Process().children()
    running = [child for child in children if child.status() != psutil.STATUS_ZOMBIE]
    assert not [child for child in running if "waggle.interfaces.broker.server" in child.cmdline()]
    assert race.run_over_socket(ANN, "prime").status == 0
    assert race.broker_process.is_running()


def test_brokered_call_loads_only_the_client(race: BrokeredRace) -> None:
    """A call costs little more than starting Python, because the broker does all the work."""
    ran = race.waggle(ANN, "task", "list", PYTHONPROFILEIMPORTTIME="1")
    assert ran.status == 0, ran
    imported = {line.rpartition("|")[2].strip() for line in ran.err.splitlines()}
    assert {name for name in imported if name.startswith("waggle")} == {
        "waggle", "waggle.old_names", "waggle.base", "waggle.base.errors", "waggle.interfaces",
        "waggle.interfaces.broker", "waggle.interfaces.broker.client", "waggle.interfaces.system",
    }  # fmt: skip
    assert imported.isdisjoint({"click", "json", "msgspec", "pygit2", "sqlite3"})


def test_client_imports_almost_nothing() -> None:
    code = (
        "import sys\nbefore = set(sys.modules)\n"
        "import waggle.__main__, waggle.interfaces.broker.client\n"
        "print(*sorted(set(sys.modules) - before))"
    )
    result = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert set(result.stdout.split()) == {
        "__future__", "_socket", "gc", "waggle", "waggle.__main__", "waggle.old_names",
        "waggle.interfaces", "waggle.interfaces.broker", "waggle.interfaces.broker.client",
    }  # fmt: skip


def test_socket_stays_open_until_the_broker_has_received_it(race: BrokeredRace) -> None:
    """macOS can flush a socket whose only reference is a message in transit."""

    def is_open_here(path: str) -> bool:
        return any(item.laddr == path for item in psutil.Process().net_connections("unix"))  # type: ignore[comparison-overlap]

    assert race.run_over_socket(BEN, "prime").status == 0
    (race.trees[BEN] / ".mcp.json").write_text('{"mcpServers": {"waggle": {}}}')
    path, broker = race.sockets[BEN], race.broker_process
    wait_until(lambda: not is_open_here(path), "the first socket is handed over")
    broker.suspend()
    try:
        wait_until(lambda: broker.status() == psutil.STATUS_STOPPED, "the broker is suspended")
        race.open_socket(race.runs[BEN])
        assert is_open_here(path)
    finally:
        broker.resume()
    wait_until(lambda: not is_open_here(path), "the second socket is handed over")
    assert race.run_over_socket(BEN, "prime").status == 0
