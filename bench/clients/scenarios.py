"""What the scenarios with the real Claude Code and Codex have in common."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

from bench.clients.install import install
from bench.clients.race import SampleProject, create_sample_project
from bench.clients.script import BUG, FILE, FIX, Conversation, Reply, build_shell_call
from bench.pages import get_page, write_results_section

CLIENTS = ("claude", "codex")


def run_then_reply(conversation: Conversation, command: str, final_message: str) -> Reply:
    """Run `command` first, and reply with `final_message` once it has run."""
    call = build_shell_call(conversation, command)
    if call and not conversation.results:
        return call
    return Reply(text=final_message)


def create_project(directory: Path, programs: Mapping[str, Path], address: str) -> SampleProject:
    """Return a project whose tests pass, with all `programs` on PATH."""
    project = create_sample_project(directory, programs["claude"], address)
    project.environ["PATH"] = f"{programs['codex']}{os.pathsep}{project.environ['PATH']}"
    # The model opens no tunnels, so as a proxy it keeps clients from reaching their vendors.
    project.environ.update(https_proxy=address.rpartition("/")[0], no_proxy="127.0.0.1")
    source = project.project / FILE
    source.write_text(source.read_text(encoding="utf-8").replace(BUG, FIX), encoding="utf-8")
    (project.project / ".gitignore").write_text("__pycache__/\n", encoding="utf-8")
    for args in (("add", "-A"), ("commit", "-qm", "Fix add")):
        project.run("git", *args).check_returncode()
    return project


def write_table(page: Path, heading: str, outcomes: Mapping[str, Mapping[str, bool]]) -> bool:
    """Write a section with one column of checks for each run; return whether all passed."""
    rows = [f"| check | {' | '.join(outcomes)} |", "|---" * (len(outcomes) + 1) + "|"]
    for check in next(iter(outcomes.values())):
        cells = ("yes" if checks[check] else "no" for checks in outcomes.values())
        rows.append(f"| {check} | {' | '.join(cells)} |")
    table = "\n".join(rows)
    print(table)
    write_results_section(page, f"## {heading}\n\n{table}")
    return all(all(checks.values()) for checks in outcomes.values())


def main(run: Callable[..., bool]) -> None:
    """Install both clients, `run` a scenario, and exit with 1 if a check fails."""
    parser = argparse.ArgumentParser(description=run.__doc__)
    parser.add_argument("--install", type=Path, default=Path.home() / ".cache" / "waggle-clients")
    parser.add_argument("--out", type=Path, default=get_page("clients"))
    parser.add_argument("--verbose", action="store_true", help="print each command's output")
    options = parser.parse_args()
    programs = {client: install(client, options.install) for client in CLIENTS}
    sys.exit(0 if run(programs, options.out, verbose=options.verbose) else 1)
