"""The CPU time of a linked step over https, in waggle and in LangGraph with the `openai` SDK."""

from __future__ import annotations

import json
import os
import re
import sys
import threading
from collections import Counter
from pathlib import Path
from typing import Any

from tests.support.sync.hosts import write_self_signed_certificate

from bench.decide import workload
from bench.decide.peers import REQUIREMENTS, describe_rounds, install_peers, measure_rounds
from bench.decide.processes import create_project, run_measured
from bench.decide.tables import divide_rounds, format_table
from bench.endpoints.server import run_label_server

CHAINS = {"waggle": "waggle_chain", "LangGraph": "langgraph_https_chain"}


class ServedModel:
    """The scripted model behind a server, which numbers a step's samples as they are asked."""

    def __init__(self) -> None:
        self._model = workload.ScriptedModel()
        self._asked: Counter[int] = Counter()
        self._lock = threading.Lock()

    def reply(self, request: dict[str, Any]) -> object:
        step, value = map(int, re.findall(r"\d+", request["messages"][-1]["content"])[:2])
        with self._lock:
            answer = self._model.answer(value, step, self._asked[step])
            self._asked[step] += 1
        return {"value": answer}


def run_https_chain(system: str, python: str, work_dir: Path, steps: int) -> tuple[float, int]:
    """Return the CPU seconds and the connections of a chain, and check its value and requests."""
    project = create_project(work_dir)
    certificate = write_self_signed_certificate(work_dir / "server.pem")
    argv = [python, "-m", f"bench.decide.{CHAINS[system]}", str(project), str(steps), "scripted"]
    with run_label_server(certificate, 0, ServedModel().reply) as server:
        environ = {
            "PATH": os.environ["PATH"],
            "HOME": str(work_dir),
            "SSL_CERT_FILE": certificate,
            "OPENAI_BASE_URL": f"https://127.0.0.1:{server.server_port}/v1",
            "OPENAI_API_KEY": "unused",
        }
        cpu_s, output = run_measured(argv, environ)
    found = (json.loads(output)["value"], server.served)
    expected = workload.compute_expected_outcome(steps)
    assert found == expected, f"{system} has the value and requests {found}, not {expected}"
    return cpu_s, server.connections


def measure_https(work_dir: Path, install_dir: Path, steps: int, repeats: int) -> str:
    """Compare chains of `steps` steps in `repeats` rounds, and return the table."""
    pythons = {"waggle": sys.executable, "LangGraph": install_peers(install_dir, REQUIREMENTS)}
    connections = dict.fromkeys(CHAINS, 0)

    def measure_chain(system: str, length: int) -> float:
        cpu_s, opened = run_https_chain(system, pythons[system], work_dir, length)
        connections[system] = max(connections[system], opened)
        return cpu_s

    costs, starts = measure_rounds(tuple(CHAINS), measure_chain, steps, repeats)
    rows = []
    for system in CHAINS:
        ratio = divide_rounds(costs[system], costs["LangGraph"])
        rows.append((system, costs[system], ratio, starts[system], connections[system]))
    header = ("System", "CPU of a step", "To LangGraph", "Start-up and first step", "Connections")
    return f"{describe_rounds(steps, repeats)}\n\n{format_table(header, rows)}"
