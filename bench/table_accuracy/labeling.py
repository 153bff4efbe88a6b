"""Has two models in Ollama label the cities, through the command line."""

from __future__ import annotations

import csv
import json
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path

from msgspec import Struct
from tests.support.ollama import run_ollama
from tools.download_model import download_model

from bench.speed.fixtures import run_git
from bench.table_accuracy.cities import CONTINENTS, City
from waggle.agents.steps.step_agents import remove_sample_number
from waggle.agents.tables.table_reader import read_table
from waggle.agents.tables.table_result import DecidedTable
from waggle.interfaces.api.contexts import create_context

PROMPT = "On which continent is {{city}}, {{country}}?"
MODELS = {
    "smollm2-135m": "HuggingFaceTB/SmolLM2-135M-Instruct",
    "smollm2-360m": "HuggingFaceTB/SmolLM2-360M-Instruct",
}
MODEL_PARAMETERS = {
    "num_ctx": 1024,
    "num_thread": 1,  # several threads wait for each other if the machine is busy
}
WAGGLE = (sys.executable, "-m", "waggle")
OPEN_ROWS_EXIT_STATUS = 10


class Labeling(Struct, frozen=True):
    """A finished table, and what its models said about their confidence."""

    table: DecidedTable
    confidences: Mapping[str, Sequence[int | None]]
    """For each agent, that of each sample, or None if waggle could not use it."""


def label_cities(directory: Path, cities: Sequence[City], known: int) -> Labeling:
    """Run or resume the table of `cities` in `directory`. The first `known` have their answer."""
    project = directory / "project"
    project.mkdir(parents=True, exist_ok=True)
    run_git(project, "init", "--quiet")
    _write_rows(project / "cities.csv", cities, known)
    with run_ollama(directory / "ollama") as ollama:
        for name, repository in MODELS.items():
            if not ollama.has_model(name):
                weights = download_model(repository)
                ollama.import_model(name, weights, quantize="q8_0", **MODEL_PARAMETERS)
        process = subprocess.run(
            _build_command(),
            cwd=project,
            env={**os.environ, "OLLAMA_HOST": ollama.url},
            stdout=subprocess.PIPE,
            check=False,
        )
    if process.returncode not in {0, OPEN_ROWS_EXIT_STATUS}:
        sys.exit(f"The page was not changed: waggle exited with {process.returncode}.")
    name = json.loads(process.stdout.splitlines()[-1])["name"]  # after the progress
    # The output file has neither the confidences nor each model's answer.
    with closing(create_context(str(project), name)) as context:
        table = read_table(context.space)
    assert table is not None
    return Labeling(table, _read_confidences(project, table))


def _write_rows(path: Path, cities: Sequence[City], known: int) -> None:
    with path.open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(["city", "country", "continent"])
        for index, city in enumerate(cities):
            continent = city.continent if index < known else ""
            writer.writerow([city.name, city.country, continent])


def _build_command() -> list[str]:
    command = [*WAGGLE, "race", PROMPT]
    command += ["--rows", "cities.csv", "--out", "labels.csv", "--known", "continent"]
    command += ["--schema", json.dumps({"enum": CONTINENTS})]
    for name in MODELS:
        command += ["--agent", f"ollama:{name} --temperature 0"]
    # Ollama answers one request of a model at a time, so more jobs would only wait.
    return [*command, "--jobs", "4", "--json"]


def _read_confidences(project: Path, table: DecidedTable) -> dict[str, list[int | None]]:
    command = [*WAGGLE, "log", "--space", table.name, "--limit", "0", "--raw"]
    log = subprocess.run(command, cwd=project, stdout=subprocess.PIPE, check=True).stdout
    tasks = {row.task for row in table.rows}  # an earlier run can have had more rows
    confidences: dict[str, list[int | None]] = {agent.name: [] for agent in table.agents}
    for entry in map(json.loads, log.splitlines()):
        if entry["kind"] == "candidate.publish" and entry["task"] in tasks:
            agent = remove_sample_number(entry["by"]["name"])
            confidences[agent].append(entry.get("confidence"))
    return confidences
