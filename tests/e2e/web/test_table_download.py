"""A download gives the labels that a written output gives: a person's, and none of a model's."""

from __future__ import annotations

import json
import os
import subprocess
import time
from pathlib import Path
from typing import Any

import httpx
import pytest
from tests.support.tables import edit_output
from tests.support.web.fixtures import PASSPHRASE, WebProject
from tests.support.web.tables import TEAMS, decide_table, list_tickets, map_approved_values
from tests.support.workbooks.cells import edit_workbook
from tests.support.workbooks.readers import read_cells
from tests.support.workbooks.samples import build_rows

from waggle.agents.tables.table_result import DecidedTable

# Warnings are how a run tells a program about copies and offers, which its result has too.
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")
RECORD = {
    "type": "object",
    "properties": {"team": TEAMS, "code": {"type": "string"}},
    "required": ["team", "code"],
}


class Analyst:
    """Works on six open rows. The first of two models leads with billing, the other with sales."""

    def __init__(self, project: WebProject, directory: Path, suffix: str, kind: str) -> None:
        self._project = project
        self._is_record = kind == "record"
        self._rows = directory / f"tickets{suffix}"
        self.out = directory / f"out{suffix}"
        lines = ["text", *list_tickets(6)]
        if suffix == ".csv":
            self._rows.write_text("\n".join(lines))
        else:
            self._rows.write_bytes(build_rows([[line] for line in lines]))
        self._table = self.run()
        project.start_web_ui()

    def build_answer(self, team: str) -> object:
        return {"team": team, "code": "007"} if self._is_record else team

    def run(self, *, leader: str = "billing", **options: Any) -> DecidedTable:
        def ant(_prompt: str) -> str:
            return f"ANSWER: {json.dumps(self.build_answer('billing'))}"

        def bee(_prompt: str) -> str:
            return f"ANSWER: {json.dumps(self.build_answer('sales'))}"

        agents = (ant, bee) if leader == "billing" else (bee, ant)
        schema = RECORD if self._is_record else TEAMS
        options = {"out": self.out, **options}
        return decide_table(self._project, self._rows, schema, agents=agents, **options)

    def answer_on_page(self, number: int, team: str) -> None:
        status = self._project.submit_form(
            "approve",
            table=self._table.name,
            result=self._table.rows[number - 1].task,
            text=json.dumps(self.build_answer(team)),
        )
        assert status.startswith("done")

    def request_download(self) -> httpx.Response:
        url = httpx.URL(f"{self._project.url}table/{self._table.name}/download")
        origin = f"http://{url.netloc.decode()}"
        return httpx.post(url, data={"file": ""}, headers={"Origin": origin})

    def download(self) -> Path:
        path = self.out.with_stem("download")
        path.write_bytes(self.request_download().raise_for_status().content)
        return path

    def correct(self, path: Path, teams: dict[int, str]) -> None:
        column = "answer.team" if self._is_record else "answer"
        if path.suffix == ".csv":
            edit_output(path, {number - 1: {column: team} for number, team in teams.items()})
            # A file's time comes from a coarser clock than that of a decision.
            os.utime(path, ns=(time.time_ns(), time.time_ns()))
            return
        assert read_cells(path.read_bytes(), "Data")[1, 2] == column
        edit_workbook(path, "Data", {f"B{number + 1}": team for number, team in teams.items()})

    def expect_labels(self, table: DecidedTable, teams: dict[int, str]) -> None:
        expected = {number: self.build_answer(team) for number, team in teams.items()}
        assert map_approved_values(table) == expected


@pytest.fixture(params=[".csv plain", ".csv record", ".xlsx plain", ".xlsx record"])
def analyst(
    request: pytest.FixtureRequest,
    web_project: WebProject,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> Analyst:
    # A run in this process signs labels too, and cannot ask for a passphrase.
    key = web_project.env["WAGGLE_OPERATOR_KEY"]
    subprocess.run(["ssh-keygen", "-q", "-p", "-P", PASSPHRASE, "-N", "", "-f", key], check=True)
    monkeypatch.setenv("WAGGLE_OPERATOR_KEY", key)
    return Analyst(web_project, tmp_path, *request.param.split())


def test_corrections_in_a_download_and_later_answers_on_the_page_all_survive(
    analyst: Analyst,
) -> None:
    for number in (1, 2):
        analyst.answer_on_page(number, "sales")
    download = analyst.download()
    analyst.answer_on_page(2, "billing")
    analyst.answer_on_page(3, "sales")
    analyst.correct(download, {1: "support", 3: "support", 4: "sales"})
    table = analyst.run(labels_from=download)
    labels = {1: "support", 2: "billing", 3: "sales", 4: "sales"}
    analyst.expect_labels(table, labels)
    assert len(table.labels_not_taken) == 2  # the page has other answers for rows 2 and 3

    analyst.answer_on_page(5, "sales")
    analyst.download().replace(analyst.out)
    analyst.answer_on_page(5, "billing")
    assert analyst.run().kept_copies == ()  # nobody has edited it

    analyst.answer_on_page(6, "sales")
    download = analyst.download()
    analyst.correct(download, {6: "support"})
    download.replace(analyst.out)
    table = analyst.run(labels_from=analyst.run().labels_offered)
    analyst.expect_labels(table, labels | {5: "billing", 6: "support"})
    assert table.labels_not_taken == ()


@pytest.mark.parametrize("analyst", [".csv plain", ".xlsx record"], indirect=True)
def test_a_leader_that_changes_before_the_download_is_no_label(analyst: Analyst) -> None:
    assert analyst.run(leader="sales", out=None).rows[0].value == analyst.build_answer("sales")
    download = analyst.download()
    analyst.correct(download, {1: "support", 2: "billing"})
    table = analyst.run(labels_from=download)
    analyst.expect_labels(table, {1: "support"})
    # Row 2 now looks as it did in the first output, and the later rows as if typed into that.
    assert len(table.labels_not_taken) == 5
    assert all("`approved`" in refusal for refusal in table.labels_not_taken)


@pytest.mark.parametrize("analyst", [".csv plain", ".xlsx record"], indirect=True)
def test_a_leader_that_changes_after_the_download_hides_no_correction(analyst: Analyst) -> None:
    download = analyst.download()
    analyst.correct(download, {1: "sales"})
    table = analyst.run(leader="sales", labels_from=download)
    analyst.expect_labels(table, {1: "sales"})
    assert table.labels_not_taken == ()

    analyst.correct(download, {2: "sales"})  # an output has meanwhile shown that answer too
    table = analyst.run(leader="sales", labels_from=download)
    analyst.expect_labels(table, {1: "sales"})
    assert len(table.labels_not_taken) == 5


@pytest.mark.parametrize("analyst", [".csv plain"], indirect=True)
def test_nothing_is_downloaded_unless_its_answers_are_on_record(
    analyst: Analyst, web_project: WebProject
) -> None:
    [record] = Path(web_project.repo_root).glob(".git/waggle/tables/**/written.json")
    record.unlink()
    record.mkdir()  # so that it cannot be written
    assert analyst.request_download().status_code == 400
