"""Runs the console examples of the tutorials and walkthroughs, and checks their output.

A `console` block is a shell session. A line that starts with `$ ` is a command, lines that start
with `> ` continue it, and everything up to the next command is its output, including stderr. All
commands of a document run in order, in bash, in one initially empty directory; `cd` and `$?` carry
over.

Output that varies between runs is matched as follows:

  520cf762            an id (8 or more hex digits, with at least one letter and one digit)
                      matches any id, and the same one from then on; commands that contain
                      it receive the real id
  2026-01-01 00:00:00Z, 23:00:05, 0.3 s, 27 ms
                      a time matches any time
  [..]                matches anything within a line
  [...]               on its own line, matches any number of lines

`<!-- capture NAME: PATTERN -->` before a block applies PATTERN, a regular expression with one
group, to all output so far. Later commands get the last match as `$NAME`.
"""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest
from tests.support import model_server
from tests.support.docs.console_examples import (
    BLOCK,
    DOCUMENTS,
    EXAMPLES,
    FORGE_TUTORIAL,
    PLATFORM_TUTORIAL,
    ShellSession,
    parse_steps,
    run_examples,
    shell_session,
)
from tests.support.hints import list_unexplained_ids
from tests.support.workbooks.cells import edit_workbook, read_records

from waggle.agents.tables.spot_checks import list_rows_to_check
from waggle.agents.tables.table_result import DecidedRow

__all__ = ["shell_session"]

MODEL_TUTORIAL = "local-model"
TABLE_TUTORIAL = "label-a-table"
SPECIAL_TUTORIALS = {FORGE_TUTORIAL, MODEL_TUTORIAL, PLATFORM_TUTORIAL, TABLE_TUTORIAL}


@pytest.mark.parametrize("name", sorted(DOCUMENTS.keys() - SPECIAL_TUTORIALS))
def test_document_output_matches(name: str, shell_session: ShellSession) -> None:
    commands = run_examples(shell_session, name, DOCUMENTS[name].read_text())
    assert commands > 3, "the document shows nothing"


def test_model_tutorial_output_matches(shell_session: ShellSession) -> None:
    """A real model's replies vary, so a fake gives those that the tutorial shows."""

    def reply(request: model_server.Request) -> model_server.Completion:
        if "planet" in request.prompt:
            return model_server.text("ANSWER: Mercury")
        return model_server.text("23")

    with model_server.run_model_server(model_server.Ollama(["smollm2"]), reply) as server:
        shell_session.env["OLLAMA_HOST"] = server.url
        run_examples(shell_session, MODEL_TUTORIAL, DOCUMENTS[MODEL_TUTORIAL].read_text())
    assert len(server.chat_requests) == 3


def test_table_tutorial_output_matches(shell_session: ShellSession) -> None:
    """The first model says "sales" to everything, and the others disagree on one ticket."""

    def reply(request: model_server.Request) -> model_server.Completion:
        model, ticket = request.body["model"], request.prompt.splitlines()[0]
        team = "support"
        if model == "smollm2" or "quote" in ticket:
            team = "sales"
        elif re.search("charged|invoice|card", ticket) or ("paid" in ticket and "llama" in model):
            team = "billing"
        return model_server.text(json.dumps({"value": team, "confidence": 80}))

    text = DOCUMENTS[TABLE_TUTORIAL].read_text()
    first_run, review, correction = re.split(
        "## Settle the open rows|## Correct the workbook", text
    )
    directory = shell_session.directory
    shutil.copy(EXAMPLES / "tickets.xlsx", directory)
    models = model_server.Ollama(["smollm2", "llama3.2", "qwen2.5:1.5b"])
    with model_server.run_model_server(models, reply) as server:
        shell_session.env["OLLAMA_HOST"] = server.url
        run_examples(shell_session, TABLE_TUTORIAL, first_run)
        review_as_in_the_tutorial(shell_session)
        run_examples(shell_session, TABLE_TUTORIAL, review)
        assert len(server.chat_requests) == 6 * 3 + 34 * 2
        edit_workbook(directory / "labelled.xlsx", "Tickets", {"E8": "billing"})
        run_examples(shell_session, TABLE_TUTORIAL, correction)
    answers = [row["answer"] for row in read_records(directory / "labelled.xlsx", "Tickets")]
    assert answers[6:9] == ["billing", "sales", "support"]


def review_as_in_the_tutorial(shell_session: ShellSession) -> None:
    """Give the approvals that the page gives. tests/e2e/web follows its lists in a browser."""
    records = read_records(shell_session.directory / "labelled.xlsx", "Tickets")
    rows = [
        DecidedRow(
            number=n, status=row["answer_status"], value=row["answer"], task=row["answer_task"]
        )
        for n, row in enumerate(records, 2)
    ]
    checked = list_rows_to_check(rows)[:20]
    answers = {row.task: row.value for row in checked} | {rows[8].task: "support"}
    wrong = next(row for row in checked if row.value == "support" and row.number != 8)
    answers[wrong.task] = "sales"
    commands = [f"waggle approve {task} --text {answer}" for task, answer in answers.items()]
    printed = shell_session.run(" && ".join(commands))
    assert shell_session.status == 0, printed


def test_expected_documents_exist() -> None:
    names = DOCUMENTS.keys()
    assert names >= {"first-race", "voting-by-hand", "crash-and-resume", "secrets-are-held"}
    assert names >= {"three-clones", "live", "judged-elsewhere", "first-queue-run", "three-devices"}


@pytest.mark.parametrize("name", sorted(DOCUMENTS))
def test_hints_name_the_ids_that_the_output_shows(name: str) -> None:
    for block in BLOCK.finditer(DOCUMENTS[name].read_text()):
        for command, output in parse_steps(block[3] or ""):
            assert list_unexplained_ids("\n".join(output)) == [], command


def test_a_hint_with_another_id_is_detected() -> None:
    assert list_unexplained_ids("task a1b2c3d4: `waggle approve 00ff00ff`") == ["00ff00ff"]
    assert list_unexplained_ids("task a1b2c3d4: `waggle show a1b2c3d4`") == []


def test_mismatches_are_detected(tmp_path: Path) -> None:
    """Wrong text, a changed id, and a missing or extra line must all fail."""
    session = ShellSession(tmp_path)
    assert session.match_lines(["task a1b2c3d4 in 0.1 s", "[...]", "x [..] z"],
                         ["task 00ff00ff in 7.3 s", "1", "2", "x y z"])  # fmt: skip
    assert session.real_ids == {"a1b2c3d4": "00ff00ff"}
    assert session.match_lines(["again a1b2c3d4"], ["again 00ff00ff"])
    assert not session.match_lines(["again a1b2c3d4"], ["again 00ff00fe"])
    assert not session.match_lines(["words"], ["word"])
    assert not session.match_lines(["one"], ["one", "two"])
    assert not session.match_lines(["one", "two"], ["one"])
    assert not session.match_lines([], ["more"])
