"""`race --rows` in real processes."""

import asyncio
import csv
import os
import pty
import random
import re
import shlex
import signal
import subprocess
import sys
import threading
from collections import Counter
from contextlib import suppress

import pytest
from tests.conftest import git
from tests.support import model_server as mock
from tests.support.model_server import Held, Ollama, run_model_server
from tests.support.race.workspace import Workspace
from tests.support.tables import edit_output

import waggle

QUESTION = "Which team? {{text}}"
MODELS = ["one", "two", "three", "four"]
AGENTS = [word for model in MODELS for word in ("--agent", f"ollama:{model}")]
TABLE = ["race", QUESTION, "--rows", "in.csv", "--out", "out.csv"]
OFFER_OF_LABELS = b"ask the same thing."


def write_rows(directory, count):
    (directory / "in.csv").write_text("text\n" + "".join(f"ticket {n}\n" for n in range(count)))


def read_output(directory):
    with open(directory / "out.csv", newline="") as file:
        return list(csv.DictReader(file))


def read_row(request):
    return int(re.search(r"ticket (\d+)", request.prompt)[1])


def start_waggle(directory, server, *args, **streams):
    environ = {**os.environ, "OLLAMA_HOST": server.url, "TERM": "xterm"}
    argv = [sys.executable, "-m", "waggle", *args]
    streams.setdefault("stdin", subprocess.DEVNULL)
    return subprocess.Popen(argv, cwd=directory, env=environ, **streams)


def run_waggle(directory, server, *args):
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with start_waggle(directory, server, *args, **streams) as process:
        return process.stdout.read(), process.wait()


@pytest.fixture
def server():
    with run_model_server(Ollama(MODELS), lambda _: mock.text("sales")) as running:
        yield running


def test_twenty_kills_change_no_finished_row_and_pay_for_none_again(tmp_path, server):
    """Each reply has its run's number, so a row that was asked again would change its answer."""
    git(tmp_path, "init", "-q")
    chance = random.Random(0)
    write_rows(tmp_path, 200)
    is_due = threading.Event()
    finished = {}
    asked = []

    def reply(request):
        asked.append(read_row(request))
        if len(asked) >= kill_after:
            is_due.set()
        text = mock.text(f"run {run // 8}" if request.body["model"] == "two" else f"run {run // 4}")
        # However late the kill comes, rows must be left for the next run.
        return Held(text) if run < 20 and len(asked) > kill_after + 4 else text

    server.script = reply
    for run in range(21):
        asked.clear()
        is_due.clear()
        kill_after = chance.randint(1, 15)
        with start_waggle(tmp_path, server, *TABLE, *AGENTS, "--jobs", "8") as process:
            if run < 20:
                assert is_due.wait(120)
                process.send_signal(signal.SIGKILL)
        assert finished.keys().isdisjoint(asked)
        with waggle.open(tmp_path) as space:
            priced = [f"ollama:{model} --price 1/1" for model in MODELS]
            options = {"agents": priced, "out": "out.csv", "budget": 0}  # only writes the output
            asyncio.run(space.decide_rows(QUESTION, "in.csv", **options))
        rows = dict(enumerate(read_output(tmp_path)))
        assert {number: rows[number] for number in finished} == finished
        finished = {n: row for n, row in rows.items() if row["answer_status"] != "pending"}
    assert len(finished) == 200
    assert Counter(row["answer_status"] for row in finished.values())["failed"] == 0


def test_a_table_is_run_settled_and_deleted_outside_a_repository(tmp_path, server, temporary_home):
    server.script = lambda request: mock.text(request.body["model"] * read_row(request) + "x")
    write_rows(tmp_path, 2)
    _, status = run_waggle(tmp_path, server, *TABLE, *AGENTS, "--key", "first")
    assert status == 10
    line, _ = run_waggle(tmp_path, server, "status")
    name = re.fullmatch(r"(table-\w+) in.csv: 1 open, 1 decided\n.*`waggle web`\.\n", line)[1]
    for command in (["cost"], ["cost", "--space", name]):
        costs, status = run_waggle(tmp_path, server, *command)
        assert ("tokens" in costs, status) == (True, 0), costs
    task = read_output(tmp_path)[1]["answer_task"]
    assert "twox" in run_waggle(tmp_path, server, "choose", task[:8])[0]
    for command in (["show"], ["task", "show"]):
        assert "ticket 1" in run_waggle(tmp_path, server, *command, task)[0]
    assert run_waggle(tmp_path, server, "approve", task, "--text", "legal")[1] == 0
    assert run_waggle(tmp_path, server, *TABLE, *AGENTS, "--key", "first")[1] == 0
    assert [row["answer"] for row in read_output(tmp_path)] == ["x", "legal"]
    assert "not in a git repository" in run_waggle(tmp_path, server, "task", "add", "x")[0]
    assert run_waggle(tmp_path, server, "clean", "--table", name)[1] == 2
    assert run_waggle(tmp_path, server, "clean", "--table", name, "--yes")[1] == 0
    files = [path for path in temporary_home.rglob("*") if path.is_file()]
    assert [path for path in files if b"ticket" in path.read_bytes()] == []
    assert sorted(os.listdir(tmp_path)) == ["in.csv", "out.csv"]


def test_a_terminal_shows_the_progress_and_ctrl_c_keeps_the_rows(tmp_path, server):
    held = Held(mock.text("sales"))
    server.script = lambda request: held if read_row(request) == 2 else mock.text("sales")
    write_rows(tmp_path, 3)
    terminal, its_end = pty.openpty()
    shown = b""
    with start_waggle(tmp_path, server, *TABLE, *AGENTS, stdout=its_end, stderr=its_end) as process:
        os.close(its_end)
        while b"2 of 3 rows, 0 open, about" not in shown:
            shown += os.read(terminal, 4096)
        name = run_waggle(tmp_path, server, "status")[0].split()[0]
        assert run_waggle(tmp_path, server, "clean", "--table", name, "--yes")[1] == 9  # busy
        process.send_signal(signal.SIGINT)
        with suppress(OSError):  # Linux reports the end of a terminal as an error
            while chunk := os.read(terminal, 4096):
                shown += chunk
    os.close(terminal)
    assert b"run the same command again" in shown
    statuses = [row["answer_status"] for row in read_output(tmp_path)]
    assert statuses == ["decided", "decided", "pending"]


def reword_in_terminal(directory, server, replies, *, is_interrupted=False):
    """Reword a table with one label. Return what the terminal has shown, and the exit status."""
    write_rows(directory, 1)
    run_waggle(directory, server, *TABLE, *AGENTS)
    row = read_output(directory)[0]["answer_task"]
    run_waggle(directory, server, "approve", row, "--text", "x")
    terminal, its_end = pty.openpty()
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), its_end)
    args = ("race", "Who? {{text}}", *TABLE[2:], *AGENTS)
    with start_waggle(directory, server, *args, **streams) as process:
        os.close(its_end)
        shown = b""
        try:
            for question, reply in replies.items():
                while question not in shown:
                    shown += os.read(terminal, 4096)
                if is_interrupted:
                    process.send_signal(signal.SIGINT)
                os.write(terminal, reply)
            with suppress(OSError):  # Linux reports the end of a terminal as an error
                while chunk := os.read(terminal, 4096):
                    shown += chunk
        finally:
            os.close(terminal)
    return shown, process.returncode


def test_a_terminal_shows_both_prompts_and_asks_before_anything_is_paid(tmp_path, server):
    end_of_input = b"\x04"
    replies = {OFFER_OF_LABELS: b"y\n", b"New passphrase": end_of_input}
    shown, _ = reword_in_terminal(tmp_path, server, replies)
    assert re.search(rb"Which team\?.*\n.*Who\?", shown)
    assert (read_output(tmp_path)[0]["answer"], len(server.chat_requests)) == ("x", 2)


def test_ctrl_c_at_the_offer_of_labels_stops_the_run(tmp_path, server):
    # Python notices a signal that arrives just before it reads only once the line has come.
    replies = {OFFER_OF_LABELS: b"y\n"}
    _, status = reword_in_terminal(tmp_path, server, replies, is_interrupted=True)
    assert (status in (130, -signal.SIGINT), len(server.chat_requests)) == (True, 2)


def test_programs_and_a_check_see_the_project_and_nobody_judges_unasked(workspace: Workspace):
    workspace.commit({"teams.txt": "sales\n", "check.sh": "grep -qxf teams.txt\n"})
    mark = workspace.mark_script("asked")
    reader = workspace.write_agent("reader", f"{mark}print('ANSWER:', open('teams.txt').read())")
    script = "import sys\nprint('ANSWER:', 'legal' if 'ticket 2' in sys.stdin.read() else 'sales')"
    other = workspace.write_agent("other", mark + script)
    workspace.write({"in.csv": "text,team\nticket 0,sales\nticket 1,\nticket 2,\n"})
    options = ["--agent", other, "--agent", reader, "--known", "team", "--check", "sh check.sh"]
    outcome = workspace.waggle(*TABLE, *options)
    assert outcome.status == 10, outcome
    assert [(row["answer"], row["answer_status"]) for row in read_output(workspace.repo_root)] == [
        ("sales", "known"),
        ("sales", "decided"),
        ("sales", "open"),
    ]
    assert workspace.count_marks("asked") == 6
    assert workspace.entries("task.add") == []


def test_options_of_the_other_kind_of_race_are_refused(workspace: Workspace):
    assert "only with --rows" in workspace.waggle("race", "x", "--out", "out.csv").err
    assert "--land cannot be combined" in workspace.waggle(*TABLE, *AGENTS, "--land").err


def test_the_advised_options_take_the_labels_of_a_table_and_of_a_file(tmp_path):
    write_rows(tmp_path, 3)
    reworded = ["race", "Whose is it? {{text}}", *TABLE[2:], *AGENTS]
    with run_model_server(Ollama(MODELS), lambda _: mock.text("sales")) as server:
        run_waggle(tmp_path, server, *TABLE, *AGENTS)
        row = read_output(tmp_path)[0]["answer_task"]
        run_waggle(tmp_path, server, *reworded)
        run_waggle(tmp_path, server, "approve", row, "--text", "legal")
        edit_output(tmp_path / "out.csv", {1: {"answer": "support"}})
        printed, _ = run_waggle(tmp_path, server, *reworded)
        advice = max(re.findall(r"`(--labels-from [^`]+)`", printed), key=len)
        printed, status = run_waggle(tmp_path, server, *reworded, *shlex.split(advice))
    assert [row["answer"] for row in read_output(tmp_path)] == ["legal", "support", "sales"]
    assert (status, "--labels-from" in printed) == (0, False)


def test_a_known_column_that_another_replaces_is_announced(tmp_path, server):
    (tmp_path / "in.csv").write_text("text,a,b\nticket 0,legal,sales\n")
    for options, is_announced in ((["--known=a", "--known", "b"], True), (["--known=b"], False)):
        printed, _ = run_waggle(tmp_path, server, *TABLE, *AGENTS, *options)
        assert ("last `--known`" in printed) == is_announced
        assert read_output(tmp_path)[0]["answer"] == "sales"
