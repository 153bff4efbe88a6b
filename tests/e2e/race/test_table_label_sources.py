"""The command that a run of a table advises takes the labels of all its sources."""

import re
import shlex

from tests.e2e.race.test_tables import AGENTS, MODELS, TABLE, read_output, run_waggle, write_rows
from tests.support import model_server as mock
from tests.support.model_server import Ollama, run_model_server
from tests.support.tables import edit_output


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
