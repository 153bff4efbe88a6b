"""Real commands leave only declared files, and no result depends on a disposable one."""

import re
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.queue.effect_tasks import add_effect, list_deployed_files, offer

from waggle.base.utils import local_files
from waggle.base.utils.local_files import FileRoot, Loss
from waggle.interfaces import system

SETTINGS = '[schedules.brief]\ncron = "0 7 * * *"\ntasks = "[answer] Write the brief"\n'
AGENT = """
import os
if os.environ.get("WAGGLE_ANSWER"):
    print("ANSWER: yes")
else:
    open(os.environ["WAGGLE_PROMPT"].split()[0] + ".txt", "w").write("done")
"""
SKIP_FINISHED = "sed '/event.:.finished/d'"
"""Every worker reports its end."""
TESTED_ELSEWHERE = {local_files.LOGGED_ATTEMPTS}
"""It takes a distrusted device and a new ledger: see integration/core/ledger/test_recovery.py."""
TABLE_STORE = r"tables/[^/]+/waggle/"
PREFIXES = {
    FileRoot.STORE: f"({TABLE_STORE})?",
    FileRoot.TARGET: "(targets/[^/]+/)?",
    FileRoot.TABLE: TABLE_STORE,
}


def find_declaration(name):
    """Return the declaration of the file whose path in the store is `name`, or None."""
    # What these contain is declared file by file.
    containers = [local_files.TARGETS]
    if re.match(TABLE_STORE, name):
        containers.append(local_files.TABLES)
    for file in local_files.list_local_files():
        if file in containers:
            continue
        pattern = re.escape(file.pattern).replace(r"\{\}", "[^/]+")
        suffix = ".+" if file.pattern.endswith("/") else "(-wal|-shm|-journal)?"  # SQLite's
        if file.root in PREFIXES and re.fullmatch(PREFIXES[file.root] + pattern + suffix, name):
            return file
    return None


def map_declarations(store):
    paths = filter(Path.is_file, store.rglob("*"))
    return {path: find_declaration(str(path.relative_to(store))) for path in paths}


@pytest.mark.parametrize("name", ["new.json", "targets/next/new", "tables/table-1/waggle/new"])
def test_an_undeclared_file_is_noticed(name):
    assert find_declaration(name) is None


@pytest.mark.usefixtures("without_sandbox")
def test_all_files_are_declared_and_no_result_needs_a_disposable_one(team, monkeypatch):
    store, notices = team.repo_root / ".git/waggle", team.marks / "notices"
    agent = team.write_agent("agent", AGENT)
    team.commit({".waggle.toml": SETTINGS, "rows.csv": "text\nfirst\nsecond\n"})
    team.git("push", "-q", "origin", "main")
    offers = offer(team)
    add_effect(team, team.add_task("apples"))
    work = ("work", "--agent", agent, "--land", "--notify", f"{SKIP_FINISHED} >> {notices}")
    team.waggle(*work)
    runtime = system.create_runtime()
    later = replace(runtime, now_ms=lambda: runtime.now_ms() + 24 * 3_600_000)
    monkeypatch.setattr(system, "create_runtime", lambda: later)
    team.add_task("plums", "--review")
    team.waggle(*work)
    race = team.waggle("race", "pears", "--agent", agent, "--json").result["task"]
    table = ("race", "Is {{text}} a word?", "--rows=rows.csv", "--out=out.csv")
    table += ("--agent=ann=echo ANSWER: yes", "--agent=bob=echo ANSWER: yes")
    assert team.waggle(*table).status == 0
    once = ("once", "mail", "--", "sh", "-c", f"echo sent >> {team.marks / 'mails'}")
    assert team.waggle(*once).status == 0
    team.json("sync")
    assert list_deployed_files(team) == [["apples.txt"]]
    assert team.json("status")["routines"][0]["periods"][0]["state"] == "done"

    def read_reports():
        commands = (["show", race], ["task", "list"], ["status"])
        reports = [team.waggle(*command).out for command in commands]
        return [re.sub(r"\d\d:\d\d(:\d\d)?", "TIME", report) for report in reports]

    def repeat_commands():
        """Return the exit statuses, and all that has happened so far."""
        statuses = [team.waggle(*command).status for command in (work, once, table)]
        marks = [(team.marks / name).read_text() for name in ("notices", "mails", "deployed")]
        output = (team.repo_root / "out.csv").read_text()
        return statuses, marks, output, team.git("rev-parse", "waggle/next", "waggle/review")

    outcomes = repeat_commands()
    assert notices.read_text().count("In review: “plums”") == 1
    for file in local_files.list_local_files():
        if file.loss is not Loss.NOTHING or file in TESTED_ELSEWHERE:
            continue
        reports = read_reports()
        # After a change of the settings, a reader derives the states itself and stores them.
        offers.write_text(offers.read_text() + "\n")
        team.json("task", "list")
        declarations = map_declarations(store)
        assert [path for path, owner in declarations.items() if owner is None] == []
        paths = [path for path, owner in declarations.items() if owner is file]
        assert paths, f"add a scenario that writes {file.pattern}"
        for path in paths:
            path.unlink()
        assert read_reports() == reports, file.pattern
        assert repeat_commands() == outcomes, file.pattern
