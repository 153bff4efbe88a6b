"""The tie-break question: derived from tests, run on every candidate, and kept as a test."""

from __future__ import annotations

import asyncio
import getpass
import os
import select
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from tests.support.race.tied_candidates import BASE, FIRST, LAST, TESTS, build_writer_script
from tests.support.race.workspace import PYTHON, WAIT_TIMEOUT_S, Workspace, wait_until

from waggle.core.votes.tiebreak import find_best_question
from waggle.testrunner.comparison.differential import (
    LANGUAGES,
    WARM_UP_FILES_MIN,
    run_probe_program,
)
from waggle.testrunner.ecosystems.calls import NO_VALUE, Sources

LOSES = "return [total // parts] * parts"


JUDGE = """import re, sys
asked = sys.stdin.read()
assert "Make it fair" in asked and "first" not in asked, asked
values = dict(re.findall(r"^ +([0-9])  (.*)$", asked, re.MULTILINE))
rising = [n for n, value in values.items() if eval(value) == sorted(set(eval(value)))]
print("The larger ones come last.")
print(rising[0])
"""


def test_answer_decides_the_race_and_persists(workspace: Workspace) -> None:
    workspace.commit({"shares.py": BASE, "tests/test_shares.py": TESTS, "conftest.py": ""})
    bodies = {"loses": LOSES, "first": FIRST, "last": LAST, "also": f"{FIRST}  #"}
    agents = [
        workspace.write_agent(name, build_writer_script(body)) for name, body in bodies.items()
    ]
    args = [arg for item in agents for arg in ("--agent", item)]
    test = ("--test", f"{sys.executable} -m pytest -q", "--json")
    judge = workspace.write_agent("judge", JUDGE)
    outcome = workspace.waggle("race", "Make it fair", *args, *test, "--judge", judge)
    (question,) = outcome.result["questions"]
    assert question["call"].startswith("split(")
    by_agent = {
        agent_name: n
        for n, item in enumerate(question["answers"], 1)
        for agent_name in item["agents"]
    }
    assert by_agent["first"] == by_agent["also"] == 1, "the most common value comes first"
    assert len(set(by_agent.values())) == 3
    right = question["answers"][by_agent["last"] - 1]["value"]
    assert (question["judge"], question["answer"]) == ("judge", right)
    assert "come last" in question["said"]
    assert outcome.result["winner"]["author"] == "last"
    assert all(item["checks"]["failed"] == 1 for item in outcome.result["rivals"])
    # The operator's answer overrides the judge's.
    keyed = ("question", "--answer", str(by_agent["first"]), "--key", "k")
    answered = workspace.json(*keyed)
    assert workspace.json(*keyed)["questions"][0]["answer"] == answered["questions"][0]["answer"]
    assert answered["leads"] in {"first", "also"}
    judged, own = workspace.entries("question.answer")
    assert "signature" not in judged
    assert judged["by"]["name"] == "judge"
    assert own["signature"]
    # Later candidates are tested against it too.
    task = outcome.result["task"]
    late = workspace.write_agent("late", build_writer_script(LOSES))
    more = workspace.waggle("race", "--resume", "--task", task, "--agent", late, "--json")
    assert more.result["winner"]["author"] in {"first", "also"}
    (item,) = (item for item in more.result["rivals"] if item["author"] == "late")
    assert item["checks"] == {"passed": 1, "failed": 1, "flaky": 0}
    # If no value is correct, the operator supplies one, and no candidate passes yet.
    assert workspace.json("question", "--value", "[0]")["leads"] is None


def test_question_is_answered_with_one_key_in_a_terminal(workspace: Workspace) -> None:
    pty = pytest.importorskip("pty")
    test_source = (
        "from shares import split\n\ndef one():\n    assert split(10, 2) == [5, 5]\n\none()\n"
    )
    workspace.commit({"shares.py": BASE, "tests/test_shares.py": test_source})
    agents = [
        workspace.write_agent(name, build_writer_script(body))
        for name, body in (("a", FIRST), ("b", LAST))
    ]
    test = f"PYTHONPATH=. {PYTHON} tests/test_shares.py"
    args = ["race", "x", "--agent", agents[0], "--agent", agents[1], "--test", test]
    child, terminal = pty.fork()
    if not child:
        os.chdir(workspace.repo_root)
        command = [sys.executable, "-m", "waggle", *args]
        os.execve(sys.executable, command, {**workspace.env, "TERM": "xterm"})  # noqa: S606
    shown = b""
    keys = {b"any other key to skip.": b"2", b"(leave empty to skip): ": b"\n"}
    deadline = time.monotonic() + 3 * WAIT_TIMEOUT_S
    while True:
        if time.monotonic() > deadline:
            os.kill(child, signal.SIGKILL)  # Fail rather than hang on an unknown prompt.
        try:
            if select.select([terminal], [], [], 0.2)[0]:
                shown += os.read(terminal, 65536)
                continue
        except OSError:  # the command has exited
            break
        # It is waiting. Input typed before it reads is dropped, so this may take a second try.
        for prompt, key in keys.items():
            if shown.rstrip(b"\r\n").endswith(prompt):
                os.write(terminal, key)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0, shown
    assert b"Added a test to the task" in shown
    assert len(workspace.entries("question.answer")) == 1


def test_interrupted_judge_is_counted_in_the_costs(workspace: Workspace) -> None:
    test_source = (
        "from shares import split\n\ndef one():\n    assert split(10, 2) == [5, 5]\n\none()\n"
    )
    workspace.commit({"shares.py": BASE, "tests/test_shares.py": test_source})
    first = workspace.write_agent("first", build_writer_script(FIRST))
    last = workspace.write_agent("last", build_writer_script(LAST))
    judge = workspace.write_agent(
        "judge", workspace.mark_script("asked") + workspace.wait_script("never")
    )
    test = f"PYTHONPATH=. {PYTHON} tests/test_shares.py"
    race = workspace.start(
        "race", "x", "--agent", first, "--agent", last, "--test", test, "--judge", judge
    )
    wait_until(lambda: workspace.count_marks("asked") == 1, "the judge starts")
    race.process.send_signal(signal.SIGINT)
    assert race.finish().status == 0
    assert [entry["name"] for entry in workspace.entries("ask.end")] == ["judge"]


def test_candidates_of_a_large_project_do_not_run_cached_code(workspace: Workspace) -> None:
    """All three versions have the same size, which is how Python recognizes cached bytecode."""
    source = "def scale(n):\n    return n {} 2\n"
    test = "from shares import scale\n\ndef one():\n    assert scale(2) == 4\n\none()\n"
    filler = {f"data/{number}": "" for number in range(WARM_UP_FILES_MIN)}
    workspace.commit({**filler, "shares.py": source.format("-"), "tests/test_shares.py": test})
    workspace.env.pop("PYTHONDONTWRITEBYTECODE", None)
    adds, doubles = (
        workspace.write_agent(name, f"open('shares.py', 'w').write({source.format(sign)!r})\n")
        for name, sign in (("adds", "+"), ("doubles", "*"))
    )
    command = f"PYTHONPATH=. {PYTHON} tests/test_shares.py"
    outcome = workspace.race("--agent", adds, "--agent", doubles, "--test", command)
    (question,) = outcome.result["questions"]
    number = int(question["call"].removeprefix("scale(").removesuffix(")"))
    values = {side["agents"][0]: int(side["value"]) for side in question["answers"]}
    assert values == {"adds": number + 2, "doubles": number * 2}
    progress = [event["message"] for event in outcome.events if event["event"] == "asking"]
    assert any("candidate 2 of 2" in message for message in progress)


def test_missing_question_is_explained(workspace: Workspace) -> None:
    workspace.commit({"notes.txt": "x\n"})
    agents = [
        workspace.write_agent(name, f"open('notes.txt', 'w').write({name!r})\n")
        for name in ("a", "b")
    ]
    workspace.race("--agent", agents[0], "--agent", agents[1], "--test", "true")
    status, error = workspace.expect_error("question")
    assert (status, error["code"]) == (3, "not_found")
    assert "they change no such files" in error["message"]


TICKET = """import time


class Ticket:
    def __init__(self, name):
        self.name = name

    def __repr__(self):
        return f"<Ticket of {{time.time_ns()}}>"


def ticket(name):
    return Ticket({})
"""


def test_nondeterministic_values_raise_no_question(workspace: Workspace) -> None:
    """Two candidates behave the same, but their values contain the current time."""
    test = 'from tickets import ticket\n\n\ndef test_a():\n    assert ticket("a").name == "a"\n'
    workspace.commit({"tickets.py": TICKET.format('""'), "test_tickets.py": test})
    bodies = {"one": "name", "other": "str(name)"}
    agents = [
        workspace.write_agent(name, f"open('tickets.py', 'w').write({TICKET.format(body)!r})\n")
        for name, body in bodies.items()
    ]
    args = [arg for item in agents for arg in ("--agent", item)]
    outcome = workspace.race(*args, "--test", f"{sys.executable} -m pytest -q")
    assert (outcome.result["equals"], outcome.result["questions"]) == (2, [])
    warnings = [event["message"] for event in outcome.events if event["event"] == "warning"]
    assert any(
        "the same values for all" in item and "change from run to run" in item for item in warnings
    ), warnings


def test_calls_are_found_in_tests_and_varied() -> None:
    def find_calls(changed: str) -> list[str]:
        tests = [("test_a.py", TESTS), ("test_b.py", "not python (")]
        sources = Sources(paths=frozenset(), changed=[(changed, BASE)], tests=tests)
        return [str(call) for call in LANGUAGES["python"].find_calls(sources)]

    call_texts = find_calls("src/shares.py")
    assert call_texts[:3] == ["split(10, 2)", "split(9, 3)", "split(7, parts=1)"]
    assert "split(11, 2)" in call_texts
    assert find_calls("other.py") == []


def test_calls_are_found_in_docstring_examples() -> None:
    text = 'def split(n, by):\n    """Share.\n\n    >>> split(10, 3)\n    [4, 3, 3]\n    """\n'
    sources = Sources(paths=frozenset(), changed=[("src/shop/shares.py", text)], tests=[])
    found_calls = LANGUAGES["python"].find_calls(sources)
    assert (found_calls[0].location, str(found_calls[0])) == ("shop.shares", "split(10, 3)")


def test_question_with_the_most_even_split_is_chosen() -> None:
    question = find_best_question(
        [
            ("f(1)", {"a": "1", "b": "1", "c": "1", "d": "1"}),
            ("f(2)", {"a": "1", "b": "1", "c": "1", "d": "2"}),
            ("f(3)", {"a": "1", "b": "1", "c": "2", "d": "2"}),
            ("f(4)", {"a": "1", "b": "2", "c": "2", "d": "1"}),
            ("f(5)", {"a": "1", "b": "2", "c": "3", "d": "raises ValueError"}),
        ]
    )
    assert question is not None
    assert question.call == "f(3)"
    assert find_best_question([("f(1)", {"a": "1", "b": "1"})]) is None


JAVASCRIPT = {
    "package.json": '{"type": "commonjs"}',
    "shares.js": "exports.split = () => { throw new Error('to do') };\n",
    "test/shares.test.js": """const test = require("node:test");
const assert = require("node:assert");
const { split } = require("../shares");

for (const [total, parts] of [[10, 2], [9, 3]]) {
  test(`${total} by ${parts}`, () => assert.equal(split(total, parts)[0], total / parts));
}
""",
}
GO = {
    "go.mod": "module shares\n\ngo 1.18\n",
    "shares.go": "package shares\n\nfunc Split(total, parts int) []int { panic(1) }\n",
    "shares_test.go": """package shares

import "testing"

func TestSplit(t *testing.T) {
	for _, one := range []struct{ total, parts int }{{10, 2}, {total: 9, parts: 3}} {
		if Split(one.total, one.parts)[0] != one.total/one.parts {
			t.Fatal(one)
		}
	}
}
""",
}
RUST = {
    "Cargo.toml": '[package]\nname = "shares"\nversion = "0.1.0"\nedition = "2021"\n',
    "Cargo.lock": 'version = 3\n\n[[package]]\nname = "shares"\nversion = "0.1.0"\n',
    "src/lib.rs": "pub fn split(_: u32, _: u32) -> Vec<u32> { todo!() }\n",
    "tests/shares.rs": """use shares::split;

#[test]
fn even() {
    assert_eq!(split(10, 2), vec![5, 5]);
    assert_eq!(split(9, 3), vec![3, 3, 3]);
}
""",
}
IMPLEMENTATIONS = {
    "shares.js": (
        """exports.split = (total, parts) => {
  TRAP
  const share = Math.floor(total / parts);
  return Array.from({ length: parts }, (_, n) => share + (ONE ? 1 : 0));
};
""",
        ("n < total % parts", "false"),
        "if (total === 11) while (true);",
    ),
    "shares.go": (
        """package shares

import "os"

func Split(total, parts int) []int {
	if total < 0 {
		os.Exit(3)
	}
	TRAP
	found := make([]int, parts)
	for n := range found {
		found[n] = total / parts
		if ONE {
			found[n]++
		}
	}
	return found
}
""",
        ("n < total%parts", "false"),
        "for total == 11 {\n\t}",
    ),
    "src/lib.rs": (
        """pub fn split(total: u32, parts: u32) -> Vec<u32> {
    TRAP
    (0..parts).map(|n| total / parts + u32::from(ONE)).collect()
}
""",
        ("n < total % parts", "n > parts"),
        "if total == 11 { std::process::exit(3) }",
    ),
}


@pytest.mark.parametrize(
    ("program", "files", "source"),
    [("node", JAVASCRIPT, "shares.js"), ("go", GO, "shares.go"), ("cargo", RUST, "src/lib.rs")],
)
def test_other_languages(tmp_path: Path, program: str, files: dict[str, str], source: str) -> None:
    """A call that hangs, crashes or does not compile affects no other call."""
    if shutil.which(program) is None:
        pytest.skip(f"needs {program}")
    text, (right, wrong), trap = IMPLEMENTATIONS[source]
    (language,) = (item for item in LANGUAGES.values() if item.files.search(source))
    values_by_variant: dict[str, dict[str, str]] = {}
    for name, item, extra in (("right", right, ""), ("loses", wrong, ""), ("traps", right, trap)):
        work = {**files, source: text.replace("ONE", item).replace("TRAP", extra)}
        tree = tmp_path / name
        for path, content in work.items():
            (tree / path).parent.mkdir(parents=True, exist_ok=True)
            (tree / path).write_text(content)
        tests = [item for item in work.items() if language.tests.search(item[0])]
        sources = Sources(paths=frozenset(work), changed=[(source, work[source])], tests=tests)
        calls = dict(enumerate(language.find_calls(sources)))
        probe = asyncio.run(run_probe_program(make_runner(tree), str(tree), language, calls, ()))
        assert probe.started
        values_by_variant[name] = {
            str(calls[number]): value for number, value in probe.values.items()
        }
    split = next(call for call in values_by_variant["right"] if call.endswith("plit(11, 2)"))
    assert "6" in values_by_variant["right"][split], values_by_variant
    assert "6" not in values_by_variant["loses"][split], values_by_variant
    assert values_by_variant["traps"].pop(split) == NO_VALUE
    assert values_by_variant["traps"] == {
        call: values_by_variant["right"][call] for call in values_by_variant["traps"]
    }
    assert len(values_by_variant["traps"]) > 10


def make_runner(tree: Path) -> Callable[[str, float], Awaitable[str]]:
    """Return a runner that uses the user's real caches. Go takes a minute with an empty one."""
    home = Path("~" + getpass.getuser()).expanduser()
    env = {
        "GOCACHE": str(home / ".cache" / "go-build"),
        "RUSTUP_HOME": str(home / ".rustup"),
        "CARGO_HOME": str(home / ".cargo"),
        **os.environ,
    }

    async def run(command: str, timeout_s: float) -> str:
        process = await asyncio.create_subprocess_shell(
            command, cwd=tree, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        out, _ = await asyncio.wait_for(process.communicate(), timeout_s)
        return out.decode()

    return run


def test_question_is_found_non_interactively_and_after_setup(workspace: Workspace) -> None:
    """The question stays open, with the command that answers it."""
    test_source = (
        "from shares import split\n\ndef one():\n    assert split(10, 2) == [5, 5]\n\none()\n"
    )
    workspace.commit(
        {"shares.py": BASE, "tests/test_shares.py": test_source, ".gitignore": "made\n"}
    )
    agents = [
        workspace.write_agent(name, build_writer_script(body))
        for name, body in (("a", FIRST), ("b", LAST))
    ]
    args = [arg for item in agents for arg in ("--agent", item)]
    test = f"test -e made && PYTHONPATH=. {PYTHON} tests/test_shares.py"
    outcome = workspace.race(*args, "--test", test, "--setup", "touch made")
    (question,) = outcome.result["questions"]
    assert question["call"].startswith("split(")
    assert question["answer"] is None
    assert not list(workspace.worktrees.rglob("set-up"))
