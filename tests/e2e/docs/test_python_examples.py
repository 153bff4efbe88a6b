"""The Python examples in the docs and the example platform run and pass type checks."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from functools import partial
from pathlib import Path
from textwrap import indent

import pytest
from tests.support.race.workspace import Workspace

ROOT = Path(__file__).resolve().parents[3]
PLATFORM = ROOT / "examples" / "platform" / "service.py"
PREAMBLE = """
import waggle

def my_function(prompt: str) -> None: ...
async def ask_model(prompt: str) -> str: return prompt
"""
FUNCTION_HEADER = (
    "\nasync def example_{}(space: waggle.Space, result: waggle.RaceResult) -> None:\n"
)


def read_python_blocks(page: str) -> list[str]:
    return re.findall(r"```python\n(.*?)```", (ROOT / page).read_text("utf-8"), re.DOTALL)


def test_docs_link_to_the_platform_example_and_it_stays_short() -> None:
    assert "examples/platform/service.py)" in (ROOT / "docs/how-to/python.md").read_text("utf-8")
    assert len(PLATFORM.read_text("utf-8").splitlines()) <= 100


def test_examples_pass_a_strict_type_checker(tmp_path: Path) -> None:
    """With the project's settings, mypy reuses what `make lint` has cached about waggle."""
    program, *short = read_python_blocks("docs/how-to/python.md")
    short += read_python_blocks("README.md")
    whole = tmp_path / "invoices.py"
    whole.write_text(program)
    functions = [FUNCTION_HEADER.format(n) + indent(text, "    ") for n, text in enumerate(short)]
    examples = tmp_path / "documented_examples.py"
    examples.write_text("".join([PREAMBLE, *functions]))
    process = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", whole, examples, PLATFORM.relative_to(ROOT)],
        cwd=ROOT, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert process.returncode == 0, process.stdout


@pytest.mark.long
def test_the_platform_serves_its_customers(workspace: Workspace) -> None:
    process = subprocess.run(
        [sys.executable, str(PLATFORM)],
        env=workspace.env,
        capture_output=True,
        text=True,
        check=False,
    )
    assert process.returncode == 0, process.stderr
    events = [json.loads(line) for line in process.stdout.splitlines()]
    accepted = [event for event in events if event["event"] == "accepted"]
    assert {event["customer"] for event in accepted} == {"ann", "bob"}
    assert {(event["author"], *event["changed"]) for event in accepted} == {
        ("careful", "prices.py")
    }


def test_the_guides_program_pays_only_what_was_approved(workspace: Workspace) -> None:
    workspace.write({"invoices.py": read_python_blocks("docs/how-to/python.md")[0]})
    workspace.json("init")
    start = partial(
        subprocess.Popen,
        [sys.executable, "invoices.py"],
        cwd=workspace.repo_root,
        env=workspace.env,
        stdout=subprocess.PIPE,
        text=True,
    )
    answers = {"Pay 20 for A-17?": "true", "Pay 90000 for A-18?": "false"}
    with start() as program:
        while answers and program.poll() is None:
            for item in workspace.json("status")["attention"]:
                workspace.json("approve", item["task"], "--text", answers.pop(item["title"]))
        assert program.communicate()[0] == "paid 20 for A-17\n"
    with start() as repeat:
        assert repeat.communicate()[0] == ""
    assert (program.returncode, repeat.returncode) == (0, 0)
