"""Measure what a fresh PostgreSQL adds to a run, and whether it keeps runs apart. Needs root."""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import Any

from bench import pages
from bench.clients.install import PACKAGES, install
from bench.clients.model import ScriptedModel
from bench.clients.script import Conversation, Reply, build_shell_call
from bench.clients.settings import configure_clients
from bench.cpu_counter import open_cpu_counter
from bench.services import shop
from bench.speed import fixtures
from bench.speed.commands import WAGGLE
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import report_progress
from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.service_spec import Service, Services
from waggle.isolation.worktree import run_dirs
from waggle.testrunner.runs import runner

PAIRS = 15
CANDIDATES = 8
RACES = 5
CLIENTS = ("claude", "codex")
CLIENT_STEPS_MAX = 20
SETTINGS = """\
[services.db]
kind = "postgres"
user = "shop"
init = "python manage.py migrate"
init_for_tests = false
"""
CHANGE_AND_TEST = "sh agent.sh && python manage.py test"
START_TIME = "select pg_postmaster_start_time()"


def time_run(env: runner.TestEnvironment, commit: str, command: str) -> tuple[float, float]:
    """Return the CPU and wall seconds to check out `commit`, run `command` and clean up."""

    async def run() -> None:
        directory = os.path.join(env.sandbox.runs_dir, "cost")
        tree = await runner.check_out_commit(env, directory, commit)
        process_end = await runner.run_in_sandbox(env, tree, command, f"{directory}.log", None)
        assert not process_end.exit, f"`{command}` failed"
        run_dirs.remove_run_dir(directory)

    with open(open_cpu_counter(), "rb", buffering=0) as counter:
        started = time.perf_counter()
        asyncio.run(run())
        return struct.unpack("Q", counter.read(8))[0] / 1e9, time.perf_counter() - started


def measure_cost(directory: Path) -> list[str]:
    """Return the section that compares a run with and without PostgreSQL."""
    repo_dir = shop.create_shop(directory / "shop")
    subprocess.run([WAGGLE, "init"], cwd=repo_dir, check=True, capture_output=True)
    repository = find_repository(str(repo_dir), {})
    commit = fixtures.run_git(repo_dir, "rev-parse", "HEAD")

    def open_environment(services: Services | None) -> runner.TestEnvironment:
        policy, runs_dir = SandboxPolicy(services=services), os.environ["WAGGLE_WORKTREES"]
        sandbox = backend.select_sandbox(
            repository, runs_dir, policy, os.environ, choice="bubblewrap"
        )
        return runner.TestEnvironment(repository=repository, sandbox=sandbox, environ=os.environ)

    declared = {"db": Service(kind="postgres", user="shop")}
    plain = open_environment(None)
    served = open_environment(Services(declared=declared, files={}, commit=commit))
    time_run(plain, commit, "true")
    first_s, _ = time_run(served, commit, "psql -h localhost -U shop -c 'select 1'")
    pairs = [[time_run(env, commit, "true") for env in (plain, served)] for _ in range(PAIRS)]
    added = [after[0] - before[0] for before, after in pairs]
    added_s = statistics.median(added)
    lines = ["## Cost of a run", "", f"| Median of {PAIRS} | CPU | Wall time |", "|---|---|---|"]
    for title, samples in zip(("No services", "PostgreSQL"), zip(*pairs, strict=True), strict=True):
        cpu_s, wall_s = map(statistics.median, zip(*samples, strict=True))
        lines.append(f"| {title} | {cpu_s:.2f} s | {wall_s:.2f} s |")
    return [
        *lines,
        "",
        (
            f"PostgreSQL adds {added_s:.2f} s of CPU ({min(added):.2f} to {max(added):.2f} s). "
            f"The first run, which creates the cached cluster, took {first_s:.2f} s of CPU."
        ),
    ]


def run_race(repo_dir: Path, *options: str, **env: str) -> dict[str, Any]:
    """Race on the discount field and return the result, whether or not a candidate passed."""
    argv = [str(WAGGLE), "race", "Add a discount field", *options, "--no-reviewer", "--json"]
    process = subprocess.run(
        argv, cwd=repo_dir, env={**os.environ, **env}, capture_output=True, text=True, check=False
    )
    result: dict[str, Any] = json.loads(process.stdout.splitlines()[-1])
    assert "runs" in result, result
    return result


def list_candidates(result: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the candidates of a race."""
    return [candidate for candidate in (result["winner"], *result["rivals"]) if candidate]


def format_verdict(candidate: dict[str, Any]) -> str:
    """Return a candidate's verdict with its test results, including flaky ones."""
    verdict = candidate["verdict"] or {"kind": "no verdict"}
    flaky = len(verdict.get("flaky_tests", ()))
    return f"{verdict['kind']}, {candidate['tested']}, {flaky} flaky"


def measure_agreement(directory: Path) -> list[str]:
    """Return the section on the verdicts of identical candidates."""
    verdicts, passing_agents = Counter[str](), 0
    # The comment keeps waggle from recognizing the change and reusing a test result.
    agent = f"""sh -c 'echo "# $WAGGLE_AGENT" >> shop/models.py; {CHANGE_AND_TEST}'"""
    for number in range(RACES):
        report_progress(f"race {number + 1} of {RACES}")
        repo_dir = shop.create_shop(directory / f"shop{number}", SETTINGS)
        result = run_race(repo_dir, "--agent", f"a={agent}", "-n", str(CANDIDATES))
        verdicts.update(map(format_verdict, list_candidates(result)))
        passing_agents += sum(run["status"] == "done" for run in result["runs"])
    total = CANDIDATES * RACES
    return [
        "## Identical candidates",
        "",
        "| Verdict | Candidates |",
        "|---|---|",
        *(f"| {verdict} | {count} |" for verdict, count in verdicts.most_common()),
        "",
        f"The agents' own test runs passed for {passing_agents} of {total}.",
    ]


def choose_reply(conversation: Conversation) -> Reply:
    """Have a client change the shop and run its tests, and then note which server it used."""
    note_server = f"psql -h localhost -U shop -Atc '{START_TIME}' > server.txt"
    command = f"echo discount test | {CHANGE_AND_TEST} && {note_server}; touch done.txt"
    if conversation.results:  # A client may return from a command that is still running.
        command = "until [ -e done.txt ]; do sleep 1; done; echo done-$((6 * 7))"
    if "done-42" in conversation.text or conversation.results >= CLIENT_STEPS_MAX:
        return Reply(text="Added the field.")
    return build_shell_call(conversation, command) or Reply(text="A discount field")


def measure_clients(directory: Path) -> list[str]:
    """Return the section on real clients beside the developer's server."""
    programs = [install(client, Path.home() / ".cache" / "waggle-clients") for client in CLIENTS]
    repo_dir = shop.create_shop(directory / "shop", SETTINGS)
    with (
        shop.serve_developer_database(repo_dir) as connections,
        ScriptedModel(choose_reply) as model,
    ):
        env = configure_clients(directory / "home", model.get_scenario_url("repair"))
        env["PATH"] = os.pathsep.join([*map(str, programs), os.environ["PATH"]])
        result = run_race(repo_dir, *(f"--agent={client}" for client in CLIENTS), **env)
        query = f"select string_agg(name, ','), ({START_TIME}) from shop_product"  # noqa: S608 - a constant
        products, _, developer_server = shop.run_sql(query).partition("|")
    lines = [
        "## Real clients",
        "",
        "| Client | Its tests passed, on the server started at | Verdict |",
        "|---|---|---|",
    ]
    servers = {developer_server}
    for candidate in sorted(list_candidates(result), key=lambda candidate: candidate["author"]):
        client, server = candidate["author"], "**they did not**"
        if fixtures.run_git(repo_dir, "ls-tree", candidate["commit"], "server.txt"):
            server = fixtures.run_git(repo_dir, "show", f"{candidate['commit']}:server.txt")
            servers.add(server)
        lines.append(
            f"| {client} {PACKAGES[client].version} | {server} | {format_verdict(candidate)} |"
        )
    others, is_kept = len(connections) - 1, products == shop.DEVELOPER_PRODUCT  # One is `query`.
    return [
        *lines,
        "",
        (
            f"The developer's server, started at {developer_server}, received {others} connections "
            f"during the race and {'kept' if is_kept else 'lost'} its row. The clients used "
            f"{len(servers - {'', developer_server})} servers of their own."
        ),
    ]


PARTS = {"cost": measure_cost, "agreement": measure_agreement, "clients": measure_clients}


def main() -> None:
    """Run the measurements and update the page."""
    parser = argparse.ArgumentParser(prog="python -m bench services", description=__doc__)
    parser.add_argument("--part", action="append", choices=PARTS, help="measure only this part")
    options = parser.parse_args()
    os.environ["PATH"] = f"{os.path.dirname(sys.executable)}{os.pathsep}{os.environ['PATH']}"
    for part in options.part or PARTS:
        with tempfile.TemporaryDirectory(prefix="waggle-bench-") as name:
            directory = Path(name).resolve()
            fixtures.isolate_environment(directory)
            machine = format_machine_info(directory, os.getloadavg()[0])
            text = "\n".join([*PARTS[part](directory), "", *machine])
        print(text)
        pages.write_results_section(pages.get_page("services"), text)


if __name__ == "__main__":
    main()
