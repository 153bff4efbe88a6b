"""What a user stored with an earlier version opens whole, continues, and repeats no call or effect.

tests/stores/record.py describes the state in which each store was left.
"""

from __future__ import annotations

import csv
import shutil
import time
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.legacy_stores import LABEL_COMMAND, ORIGIN_URL, RecordedStore, serve_table_models

from waggle.interfaces import system

STORES = Path(__file__).parents[2] / "stores" / "200da00b6"
REMAINING_SAGA_CALLS = ["cancel oslo flight", "sleep in bern", "drive in bern"]
WORDING = (
    ".action", ".caption", ".cause", ".caveats", ".label", ".next_actors.text", ".next_step",
    ".outcome", ".summary", ".verdict.reason", ".why",
)  # fmt: skip
"""The endings of the fields that have waggle's own sentences, which any version may reword."""

FIELDS_OF_A_DROPPED_REMOTE = (".has_remote", ".last_sync", ".spread.remotes", "status.remotes")
"""The endings of the fields that change for the store that pushed its log unasked."""


@pytest.fixture
def open_store(tmp_path, monkeypatch, capfd):
    def unpack(name: str) -> RecordedStore:
        return RecordedStore(STORES / f"{name}.tar.xz", tmp_path, monkeypatch, capfd)

    with monkeypatch.context() as patch:
        patch.setenv("TZ", "UTC")  # as in the recording
        time.tzset()
        yield unpack
    time.tzset()


def find_differences(
    old: object, new: object, field: str = ""
) -> Iterator[tuple[str, object, object]]:
    """Yield each field of the JSON value `old` that `new` lacks or changes. It may add fields."""
    if isinstance(old, dict) and isinstance(new, dict):
        for name, value in old.items():
            if name in new:
                yield from find_differences(value, new[name], f"{field}.{name}")
            else:
                yield f"{field}.{name}", value, "(missing)"
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for old_item, new_item in zip(old, new, strict=True):
            yield from find_differences(old_item, new_item, field)
    elif old != new:
        is_reworded = field.endswith(WORDING) and all(
            isinstance(item, str) and item for item in (old, new)
        )
        if not is_reworded:
            yield field, old, new


@pytest.mark.parametrize("view", ["kept", "rebuilt"])
@pytest.mark.parametrize("name", sorted(path.name.split(".")[0] for path in STORES.iterdir()))
def test_everything_that_the_old_version_showed_is_still_shown(open_store, monkeypatch, name, view):
    store = open_store(name)
    if view == "rebuilt":  # otherwise this version may never read the old entries
        for directory in list(store.root.glob("*/.git/waggle/**/view")):
            shutil.rmtree(directory)
    monkeypatch.setattr(system, "now_ms", lambda: store.shown["now_ms"])
    differences = []
    for command in store.shown["commands"]:
        outcome = store.waggle(*command["args"], "--json", cwd=store.root / command["clone"])
        assert outcome.status == command["status"], outcome
        differences += find_differences(command["output"], outcome.object, command["args"][0])
    if name == "queue":
        differences = [
            item for item in differences if not item[0].endswith(FIELDS_OF_A_DROPPED_REMOTE)
        ]
    assert differences == []
    for clone in {command["clone"] for command in store.shown["commands"]}:
        assert store.json("verify", cwd=store.root / clone)["verified"]
    assert store.take_calls() == []


@pytest.mark.parametrize("source", ["working directory", "checkpoint"])
def test_a_killed_queue_continues_and_lands(open_store, source):
    store = open_store("queue")
    if source == "checkpoint":
        shutil.rmtree(store.root / "home" / ".cache")
    store.work("--land")
    assert sorted(store.take_calls()) == [
        "finish cherries", "review cherries", "review dates", "write dates",
    ]  # fmt: skip
    commits = store.git("log", "--reverse", "--format=", "--name-only", "main", cwd=store.origin)
    assert [name for name in commits.split() if name.endswith(".txt")] == [
        "apples.txt", "berries.txt", "cherries.txt", "dates.txt",
    ]  # fmt: skip
    assert store.git("show", "main:cherries.txt", cwd=store.origin) == "first half\nsecond half"
    assert store.json("task", "list")["tasks"] == []
    assert store.json("cost")["total"]["cost_microusd"] == 4 * 300_000


def test_a_log_that_was_pushed_unasked_stays_here_until_a_remote_is_chosen(open_store):
    store = open_store("queue")
    pushed = store.list_origin_refs()
    store.work("--land")
    assert store.waggle("sync").status != 0
    assert store.list_origin_refs() == pushed
    assert read_settings(store.repo_root)["remotes"] == []

    store.json("sync", "origin")
    log = f"refs/waggle/main/{store.json('status')['replica']}"
    assert store.list_origin_refs()[log] == store.git("rev-parse", log) != pushed[log]


@pytest.mark.parametrize(
    ("name", "clone"), [("devices", "one"), ("devices", "two"), ("service", "one")]
)
def test_a_kept_remote_is_stored_once_and_does_not_follow_origin(open_store, name, clone):
    store = open_store(name)
    store.repo_root = store.root / clone
    store.json("status")
    settings = read_settings(store.repo_root)
    assert settings["remotes"] == ["origin"]
    store.json("sync")
    assert read_settings(store.repo_root) == settings

    store.origin = store.root / "public.git"
    store.git("init", "-q", "--bare", str(store.origin))
    store.git("remote", "set-url", "origin", str(store.origin))
    assert store.waggle("sync").status != 0
    assert store.list_origin_refs() == {}


def read_settings(clone: Path) -> dict[str, object]:
    return tomllib.loads((clone / ".git" / "waggle" / "config.toml").read_text())


def test_a_workers_saved_settings_still_serve_other_commands(open_store):
    """They have `--network defaults`, and only a worker would replace them."""
    store = open_store("queue")
    (berries,) = store.json("next")["results"]
    store.json("check", berries["result"])
    store.json("land")
    assert store.git("show", "main:berries.txt", cwd=store.origin) == "berries"
    assert store.take_calls() == []


def test_recorded_costs_count_against_the_budget_of_their_day(open_store):
    store = open_store("queue")
    store.set_clock(days_after_recording=0)
    assert store.work("--budget", "0.6")["started"] == 0
    assert store.take_calls() == []


def test_two_devices_keep_syncing_tasks_and_shared_files(open_store):
    store = open_store("devices")
    one, two = store.root / "one", store.root / "two"
    store.json("sync", cwd=one)
    store.work(cwd=two)
    assert store.take_calls() == ["write berries", "review berries"]
    for clone in (two, one):
        store.json("sync", cwd=clone)
    store.work("--land", cwd=one)
    assert store.take_calls() == []
    files = store.git("ls-tree", "--name-only", "main", cwd=store.origin).split()
    assert {"apples.txt", "berries.txt"} <= set(files)
    for clone in (one, two):
        lines = (clone / "NOTES.md").read_text().splitlines()
        assert [line for line in lines if line.startswith("- ")] == [
            "- first, says one", "- middle", "- last, says two",
        ]  # fmt: skip


def test_chains_continue_after_a_doubt_and_a_question(open_store):
    store = open_store("service")
    assert store.run_service("invoices") == {
        "A-1": "receipt for pay 20 for A-1",
        "A-2": "UndecidedError",
        "A-3": "OpenQuestionError",
    }
    assert store.take_calls() == []

    (question,) = store.json("status")["notices"]
    store.json("approve", question["task"], "--text", "yes")
    store.json("effects", "resolve", "pay-A-2", "--not-done", "--reason", "the bank has nothing")
    assert store.run_service("invoices") == {
        "A-1": "receipt for pay 20 for A-1",
        "A-2": "receipt for pay 30 for A-2",
        "A-3": "receipt for pay 40 for A-3",
    }
    assert store.take_calls() == ["pay 30 for A-2", "pay 40 for A-3"]


def test_sagas_finish_their_steps_or_their_rollback(open_store):
    store = open_store("service")
    for calls in (REMAINING_SAGA_CALLS, []):
        assert store.run_service("trips") == {
            "rome": "receipt for fly to rome",
            "oslo": "FailedError",
            "bern": "receipt for fly to bern",
        }
        assert store.take_calls() == calls
    assert store.json("effects")["stopped_sagas"] == []


def test_a_ledger_on_origin_stays_there(open_store):
    store = open_store("service")
    deploy = ("once", "deploy", "--", "effect", "deploy")
    assert store.waggle(*deploy).status == 0
    assert store.take_calls() == ["deploy"]

    fresh = store.root / "fresh"
    store.git("clone", "-q", ORIGIN_URL, str(fresh))
    store.json("init", cwd=fresh)
    assert store.waggle(*deploy, cwd=fresh).status == 0
    assert store.take_calls() == []
    # Without the log, only the ledger tells this clone what the old version has run.
    assert store.run_service("trips", cwd=fresh)["rome"] == "receipt for fly to rome"
    assert store.take_calls() == REMAINING_SAGA_CALLS


def test_a_local_only_store_pushes_nothing_and_keeps_its_ledger(open_store):
    store = open_store("local_only")

    def deploy(key: str) -> tuple[int, str]:
        arguments = {"deploy-2": ["3"]}.get(key, [])
        outcome = store.waggle("once", key, "--", "effect", key, *arguments)
        return outcome.status, outcome.out

    assert deploy("deploy-1") == (0, "deploy-1 has run\n")
    assert deploy("deploy-2")[0] == 124  # in doubt
    assert deploy("deploy-3") == deploy("deploy-3") == (0, "deploy-3 has run\n")
    store.work()
    assert store.waggle("sync").status != 0
    assert store.take_calls() == ["deploy-3", "write apples", "review apples"]
    assert store.list_origin_refs() == {}
    assert "local_only" not in read_settings(store.repo_root)


def test_a_goal_is_met_in_its_second_round(open_store):
    store = open_store("goal")
    (goal,) = store.work("--land")["goals"]
    assert (goal["state"], goal["round"]) == ("met", 2)
    assert store.take_calls() == ["write pears", "review pears", "check the goal"]
    assert {"apples.txt", "pears.txt"} <= set(store.git("ls-tree", "--name-only", "main").split())


def test_a_routine_finishes_its_run_and_starts_only_the_next(open_store):
    store = open_store("routine")
    store.set_clock(days_after_recording=0)
    (request,) = store.json("effects")["requests"]
    store.json("effects", "approve", request["id"])
    store.work()
    assert store.take_calls() == ["mail All is well."]

    store.set_clock(days_after_recording=1)
    (routine,) = store.work()["routines"]
    assert [run["state"] for run in routine["periods"]] == ["unfinished", "done", "done"]
    assert store.take_calls() == ["summarize"]


def test_a_table_keeps_its_labels_and_asks_only_about_the_new_row(open_store):
    store = open_store("table")
    with serve_table_models(store.calls) as variables:
        assert store.waggle(*LABEL_COMMAND, env=variables).status == 10  # a row is open
        rows = read_rows(store.repo_root / "labelled.csv")
        store.json("approve", rows["quote"]["answer_task"], "--text", "sales")
        assert store.waggle(*LABEL_COMMAND, env=variables).status == 0
    assert sorted(store.take_calls()) == ["ask large about invoice", "ask small about invoice"]
    rows = read_rows(store.repo_root / "labelled.csv")
    assert {text: (row["answer"], row["answer_status"]) for text, row in rows.items()} == {
        "refund": ("billing", "known"),
        "crash": ("support", "decided"),
        "locked": ("sales", "approved"),
        "quote": ("sales", "approved"),
        "invoice": ("billing", "decided"),
    }


def read_rows(path: Path) -> dict[str, dict[str, str]]:
    """Return the rows of a table's output by their text."""
    with path.open(newline="", encoding="utf-8-sig") as file:
        return {row["text"]: row for row in csv.DictReader(file)}
