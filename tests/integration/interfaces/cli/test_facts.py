"""Facts from the CLI. Conflicts are as visible within one store as between two."""

from __future__ import annotations

import json
import shlex
from typing import Any

import pytest
from tests.support.race.workspace import Workspace

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import make_timestamp
from waggle.interfaces.commands.facts.facts import parse_timestamp

REGISTER = {"entity", "attribute", "value", "conflict", "heads", "seen"}
FACT = {"id", "entity", "attribute", "value", "source", "by", "at", "stamp", "supersedes"}
SECOND_MS = 1_769_860_805_000
"""2026-01-31 12:00:05 in UTC."""


@pytest.fixture
def fact_store(workspace: Workspace) -> Workspace:
    workspace.json("init")
    return workspace


def add_host_fact(workspace: Workspace, agent: str, value: str, *arguments: str) -> dict[str, Any]:
    return workspace.json("fact", "add", "db", "host", value, "--as", agent, *arguments)


def get_host_register(workspace: Workspace, *arguments: str) -> dict[str, Any]:
    """Return the single register that `fact get db host` prints."""
    (register,) = workspace.json("fact", "get", "db", "host", *arguments)["registers"]
    assert set(register) == REGISTER
    return dict(register)


def list_host_values(workspace: Workspace) -> list[tuple[str, str | None]]:
    """Return the current (agent, value) pairs, newest first."""
    heads = get_host_register(workspace)["heads"]
    return [(head["by"].partition("/")[2], head["value"]) for head in heads]


def expect_error(workspace: Workspace, *arguments: str) -> dict[str, Any]:
    ran = workspace.waggle(*arguments, "--json")
    assert ran.status != 0, ran
    return dict(ran.object["error"])


def test_fact_shows_author_time_and_source(fact_store: Workspace) -> None:
    added = add_host_fact(fact_store, "ann", "db-1", "--source", "hosts.md@4f2a9c1")
    assert set(added["fact"]) == FACT
    assert (added["notes"], added["register"]["conflict"]) == ([], False)
    register = get_host_register(fact_store)
    assert register["heads"] == [added["fact"]]
    assert (register["value"], register["conflict"]) == ("db-1", False)
    shown = fact_store.waggle("fact", "get", "db").out
    for fragment in ("host: db-1", "ann", "from hosts.md@4f2a9c1", added["fact"]["at"]):
        assert fragment in shown


def test_new_value_replaces_only_the_agents_own(fact_store: Workspace) -> None:
    first = add_host_fact(fact_store, "ann", "db-1")
    second = add_host_fact(fact_store, "ann", "db-2")
    assert second["fact"]["supersedes"] == [first["fact"]["id"]]
    assert list_host_values(fact_store) == [("ann", "db-2")]
    third = add_host_fact(fact_store, "bob", "db-3")
    assert third["fact"]["supersedes"] == []
    assert list_host_values(fact_store) == [("bob", "db-3"), ("ann", "db-2")]


def test_conflict_is_reported_with_a_command_that_resolves_it(
    fact_store: Workspace,
) -> None:
    add_host_fact(fact_store, "ann", "it's here")
    added = add_host_fact(fact_store, "bob", "db 2")
    assert added["register"]["conflict"]
    (line,) = [note for note in added["notes"] if "waggle fact add" in note]
    (listed,) = fact_store.json("fact", "conflicts")["registers"]
    assert listed == get_host_register(fact_store)
    for shown in (fact_store.waggle("fact", "get", "db"), fact_store.waggle("fact", "conflicts")):
        assert "differs: it's here" in shown.out
        assert line.strip() in shown.out
    settled = fact_store.json(*shlex.split(line)[1:], "--as", "cat")
    assert sorted(settled["fact"]["supersedes"]) == sorted(item["id"] for item in listed["heads"])
    assert list_host_values(fact_store) == [("cat", "db 2")]
    assert fact_store.json("fact", "conflicts") == {"ok": True, "total": 0, "registers": []}


def test_supersedes_does_not_cover_later_values(fact_store: Workspace) -> None:
    add_host_fact(fact_store, "ann", "db-1")
    seen = get_host_register(fact_store)["seen"]
    add_host_fact(fact_store, "bob", "db-2")
    added = add_host_fact(fact_store, "cat", "db-3", "--supersedes", seen)
    assert added["register"]["conflict"]
    assert list_host_values(fact_store) == [("cat", "db-3"), ("bob", "db-2")]
    add_host_fact(fact_store, "dan", "db-4", "--supersedes", "all")
    assert list_host_values(fact_store) == [("dan", "db-4")]


def test_equal_values_do_not_conflict_and_can_all_be_superseded(fact_store: Workspace) -> None:
    add_host_fact(fact_store, "ann", "db-1")
    assert not add_host_fact(fact_store, "bob", "db-1")["register"]["conflict"]
    assert "agrees: db-1" in fact_store.waggle("fact", "get", "db").out
    assert add_host_fact(fact_store, "ann", "db-2")["register"]["conflict"]
    assert (
        add_host_fact(fact_store, "cat", "db-3", "--supersedes", "all")["register"]["conflict"]
        is False
    )


@pytest.mark.parametrize(
    ("names", "code"),
    [("ffff", "not_found"), ("xyz", "invalid"), ("ab", "invalid")],
)
def test_invalid_supersedes_is_refused_before_writing(
    fact_store: Workspace, names: str, code: str
) -> None:
    add_host_fact(fact_store, "ann", "db-1")
    error = expect_error(fact_store, "fact", "add", "db", "host", "db-2", "--supersedes", names)
    assert error["code"] == code
    assert list_host_values(fact_store) == [("ann", "db-1")]


def test_a_fact_of_another_attribute_cannot_be_named(fact_store: Workspace) -> None:
    other = fact_store.json("fact", "add", "db", "port", "1")["fact"]["id"]
    error = expect_error(fact_store, "fact", "add", "db", "host", "db-2", "--supersedes", other)
    assert error["code"] == "not_found"
    assert "fact history" in error["next"]


def test_retraction_supersedes_own_value_and_conflicts_with_others(fact_store: Workspace) -> None:
    add_host_fact(fact_store, "ann", "db-1")
    fact_store.json("fact", "retract", "db", "host", "--as", "ann", "--source", "it is gone")
    assert list_host_values(fact_store) == [("ann", None)]
    assert expect_error(fact_store, "fact", "get", "db")["code"] == "not_found"
    assert "(retracted)" in fact_store.waggle("fact", "get", "db", "host").out
    assert fact_store.json("fact", "search", "db")["hits"] == []
    add_host_fact(fact_store, "bob", "db-2")
    assert get_host_register(fact_store)["conflict"]
    added = fact_store.json("fact", "retract", "db", "host", "--as", "cat", "--supersedes", "all")
    assert (added["fact"]["value"], added["register"]["conflict"]) == (None, False)
    assert expect_error(fact_store, "fact", "retract", "web", "host")["code"] == "not_found"


def test_history_is_complete_and_as_of_shows_past_values(fact_store: Workspace) -> None:
    facts = [
        add_host_fact(fact_store, agent, f"db-{n}")["fact"]
        for n, agent in enumerate(("ann", "bob", "ann"))
    ]
    facts.append(fact_store.json("fact", "retract", "db", "host", "--supersedes", "all")["fact"])
    assert fact_store.json("fact", "history", "db", "host")["facts"] == facts[::-1]
    assert fact_store.json("fact", "history", "db", "--limit", "1")["facts"] == facts[:-3:-1][:1]
    values = [get_host_register(fact_store, "--as-of", fact["stamp"])["value"] for fact in facts]
    assert values == ["db-0", "db-1", "db-2", None]
    then = get_host_register(fact_store, "--as-of", facts[1]["stamp"])
    assert [head["value"] for head in then["heads"]] == ["db-1", "db-0"]
    assert then["conflict"]
    assert get_host_register(fact_store, "--as-of", facts[3]["at"])["value"] is None
    before = expect_error(fact_store, "fact", "get", "db", "host", "--as-of", "2020-01-01")
    assert before["code"] == "not_found"
    assert expect_error(fact_store, "fact", "history", "web")["code"] == "not_found"


@pytest.mark.parametrize(
    ("text", "last_ms"),
    [
        ("2026-01-31T12:00:05.678Z", SECOND_MS + 678),
        ("2026-01-31 12:00:05.6", SECOND_MS + 600),
        ("2026-01-31 12:00:05Z", SECOND_MS + 999),
        ("2026-01-31T12:00Z", SECOND_MS - 5_000 + 59_999),
        ("2026-01-31", SECOND_MS - 43_205_000 + 86_399_999),
        ("1960-01-01", 0),
    ],
)
def test_partial_time_means_the_end_of_its_period(text: str, last_ms: int) -> None:
    assert parse_timestamp(text) == make_timestamp(last_ms, 0xFFFF)


def test_raw_timestamp_is_accepted_as_time() -> None:
    assert parse_timestamp(str(make_timestamp(SECOND_MS, 7))) == make_timestamp(SECOND_MS, 7)
    assert parse_timestamp("9" * 30) < 2**63


@pytest.mark.parametrize(
    "text", ["", "now", "2026-02-30", "2026-01-31T25:00Z", "2026", "12:00", "-1", "2026-01-31 12"]
)
def test_invalid_time_is_rejected(text: str) -> None:
    with pytest.raises(WaggleError, match="is not a valid time") as caught:
        parse_timestamp(text)
    assert caught.value.code == "invalid"


HOSTILE = ('"', "db OR x", "NEAR(db host)", "db*", "value:db", "\U0001f41d", "- -", "x" * 2000)


@pytest.mark.parametrize("query", HOSTILE)
def test_hostile_search_terms_match_or_are_refused(fact_store: Workspace, query: str) -> None:
    add_host_fact(fact_store, "ann", "db-1")
    ran = fact_store.waggle("fact", "search", "--json", "--", query)
    if ran.status == 0:
        assert [hit["fact"]["value"] for hit in ran.object["hits"]] in ([], ["db-1"])
    else:
        assert ran.object["error"]["code"] == "invalid", ran


def test_search_covers_only_current_values(fact_store: Workspace) -> None:
    add_host_fact(fact_store, "ann", "caf\u00e9 one")
    add_host_fact(fact_store, "bob", "cafe two")
    hits = fact_store.json("fact", "search", "CAFE", "d")["hits"]
    assert sorted(hit["fact"]["value"] for hit in hits) == ["cafe two", "caf\u00e9 one"]
    assert all(hit["conflict"] for hit in hits)
    add_host_fact(fact_store, "cat", "tea", "--supersedes", "all")
    assert fact_store.json("fact", "search", "cafe")["hits"] == []
    assert "No fact or shared file matches" in fact_store.waggle("fact", "search", "cafe").out
    assert "db host: tea" in fact_store.waggle("fact", "search", "te").out


def test_partial_matches_are_kept_apart_from_full_ones(fact_store: Workspace) -> None:
    add_host_fact(fact_store, "ann", "db-1")
    found = fact_store.json("fact", "search", "where is the db server?")
    assert found["hits"] == []
    assert [partial["hit"]["fact"]["value"] for partial in found["partial_hits"]] == ["db-1"]
    assert "Nothing matches all the words" in fact_store.waggle("fact", "search", "db server").out
    assert "all the words" not in fact_store.waggle("fact", "search", "db host").out


def test_search_covers_only_what_is_shared_of_files(fact_store: Workspace) -> None:
    secret = "ghp_" + "a1B2c3D4e5F6g7H8i9J0k1L2m3N4o5P6q7R8"
    memory = fact_store.repo_root / "MEMORY.md"
    memory.write_text(f"# Notes\n\nthe kiln is hot\nkiln token {secret}\n")
    for name in ("former.md", "private.md"):
        (fact_store.repo_root / name).write_text("kiln\n")
    fact_store.waggle("share", "MEMORY.md", "former.md")
    fact_store.waggle("share", "--stop", "former.md")
    with memory.open("a") as file:
        file.write(f"{'far ' * 200}kiln {'away ' * 200}\n")

    found = fact_store.json("fact", "search", "kiln")

    short, long = found["file_hits"]
    assert (found["hits"], found["partial_hits"]) == ([], [])
    assert short == {"path": "MEMORY.md", "line": 3, "text": "the kiln is hot"}
    assert "far kiln away" in long["text"]
    assert len(long["text"]) < 500
    assert fact_store.waggle("fact", "search", "hot").out == "MEMORY.md:3: the kiln is hot\n"


def test_keys_that_differ_in_case_or_spacing_are_named(fact_store: Workspace) -> None:
    add_host_fact(fact_store, "ann", "db-1")
    assert expect_error(fact_store, "fact", "get", "DB")["next"].count("has a value: db.") == 1
    assert ": db host." in expect_error(fact_store, "fact", "get", "db", "Host")["next"]
    added = fact_store.json("fact", "add", "D B", "host", "db-2")
    assert added["similar_keys"] == [{"entity": "db", "attribute": "host"}]
    assert not added["register"]["conflict"]
    assert "has a value: 'D B' host" in fact_store.waggle("fact", "get", "db", "host").out
    fact_store.json("fact", "retract", "D B", "host")
    assert fact_store.json("fact", "get", "db", "host")["similar_keys"] == []


def test_repeated_key_returns_the_first_write(fact_store: Workspace) -> None:
    first = add_host_fact(fact_store, "ann", "db-1", "--key", "k1")
    add_host_fact(fact_store, "bob", "db-2", "--supersedes", "all")
    again = add_host_fact(fact_store, "ann", "db-1", "--key", "k1")
    assert again["fact"] == first["fact"]
    assert list_host_values(fact_store) == [("bob", "db-2")]
    gone = [
        fact_store.json("fact", "retract", "db", "host", "--as", "bob", "--key", "k2")["fact"]
        for _ in range(2)
    ]
    assert gone[0] == gone[1]
    assert (
        expect_error(fact_store, "fact", "retract", "db", "host", "--as", "ann", "--key", "k1")[
            "code"
        ]
        == "invalid"
    )


@pytest.mark.parametrize(
    ("entity", "attribute"), [("", "a"), ("a", "two\nlines"), ("x" * 257, "a"), ("a", " b")]
)
def test_names_are_one_line_and_not_too_long(
    fact_store: Workspace, entity: str, attribute: str
) -> None:
    error = expect_error(fact_store, "fact", "add", entity, attribute, "v")
    assert error["code"] == "invalid"
    assert "256" in error["next"]


def test_long_values_are_refused_and_secrets_quarantined(fact_store: Workspace) -> None:
    assert expect_error(fact_store, "fact", "add", "a", "b", "x" * 16_385)["code"] == "invalid"
    assert (
        expect_error(fact_store, "fact", "add", "a", "b", "AKIA" + "Q3ZL7MP2XK5VN8RT")["code"]
        == "held"
    )


# --- files -------------------------------------------------------------------------------------


def format_fact_line(entity: str, value: object, **extra: str) -> str:
    return json.dumps({"entity": entity, "attribute": "is", "value": value, **extra})


def export_current_facts(workspace: Workspace) -> list[tuple[str, str, str, str | None]]:
    facts = workspace.json("fact", "export")["facts"]
    return [
        (item["entity"], item["attribute"], item["value"], item.get("source")) for item in facts
    ]


def test_export_and_import_round_trip(workspace: Workspace) -> None:
    workspace.json("init")
    for n, value in enumerate(("plain", "two\nlines \U0001f41d \x7f", "")):
        workspace.json("fact", "add", f"e{n}", "is", value, "--source", f"s{n}")
    workspace.json("fact", "retract", "e0", "is")
    for agent, value in (("ann", "one"), ("bob", "two")):
        workspace.json("fact", "add", "e3", "is", value, "--as", agent)
    exported = workspace.waggle("fact", "export").out
    assert workspace.json("fact", "export", "facts.jsonl")["count"] == 4
    assert (workspace.repo_root / "facts.jsonl").read_text() == exported

    other = Workspace(workspace.directory / "elsewhere")
    other.json("init")
    first, again = (
        other.waggle("fact", "import", "-", "--json", stdin=exported).object for _ in range(2)
    )
    assert (first["added"], first["known"], first["bad"]) == (4, 0, [])
    assert (again["added"], again["known"]) == (0, 4)
    assert export_current_facts(other) == export_current_facts(workspace)
    assert [item["value"] for item in other.json("fact", "conflicts")["registers"]] == ["two"]


def test_import_reports_bad_lines_and_accepts_the_rest(fact_store: Workspace) -> None:
    secret = "AKIA" + "Q3ZL7MP2XK5VN8RT"
    rows = [
        format_fact_line("a", "1"),
        "{",
        format_fact_line("b", ["2"]),
        "",
        format_fact_line("c", secret),
        format_fact_line("", "x"),
        format_fact_line("d", "4"),
        format_fact_line("a", "1"),
    ]
    (fact_store.repo_root / "facts.jsonl").write_text("\n".join(rows))
    ran = fact_store.waggle("fact", "import", "facts.jsonl", "--json")
    assert ran.status == 11
    assert (ran.object["added"], ran.object["known"]) == (2, 1)
    assert [item["line"] for item in ran.object["bad"]] == [2, 3, 5, 6]
    assert secret not in ran.out
    assert [item[0] for item in export_current_facts(fact_store)] == ["a", "d"]
    assert "line 3: " in fact_store.waggle("fact", "import", "facts.jsonl").out


def test_reimport_does_not_restore_superseded_values(fact_store: Workspace) -> None:
    (fact_store.repo_root / "facts.jsonl").write_text(format_fact_line("a", "old"))
    assert fact_store.json("fact", "import", "facts.jsonl")["added"] == 1
    fact_store.json("fact", "add", "a", "is", "new", "--as", "bob", "--supersedes", "all")
    again = fact_store.json("fact", "import", "facts.jsonl")
    assert (again["added"], again["known"]) == (0, 1)
    assert [item[2] for item in export_current_facts(fact_store)] == ["new"]
    assert fact_store.json("fact", "import", "facts.jsonl", "--key", "on purpose")["added"] == 1
    assert [item[2] for item in export_current_facts(fact_store)] == ["new", "old"]


def test_values_in_one_import_do_not_supersede_each_other(fact_store: Workspace) -> None:
    fact_store.json("fact", "add", "a", "is", "before")
    rows = [format_fact_line("a", f"v{n}") for n in range(3)]
    (fact_store.repo_root / "facts.jsonl").write_text("\n".join(rows))
    fact_store.json("fact", "import", "facts.jsonl")
    assert [item[2] for item in export_current_facts(fact_store)] == ["v0", "v1", "v2"]


def test_import_accepts_common_json_variants(fact_store: Workspace) -> None:
    """Covers a byte order mark, numbers, a JSON array, `--json` and jq output, and UTF-16."""
    rows = '{"entity": "a", "attribute": "is", "value": 1.10}'
    (fact_store.repo_root / "facts.jsonl").write_text(f"\ufeff{rows}\n", encoding="utf-8")
    assert fact_store.json("fact", "import", "facts.jsonl")["added"] == 1
    assert [item[2] for item in export_current_facts(fact_store)] == ["1.10"]
    indented = rows.replace("{", "{\n  ").replace("}", "\n}")
    for document in (fact_store.waggle("fact", "export", "--json").out, f"[\n{rows}\n]", indented):
        for encoding in ("utf-8", "utf-16"):
            (fact_store.repo_root / "facts.jsonl").write_text(document, encoding=encoding)
            assert fact_store.json("fact", "import", "facts.jsonl")["known"] == 1


def test_missing_paths_are_reported(fact_store: Workspace) -> None:
    assert expect_error(fact_store, "fact", "import", "nowhere.jsonl")["code"] == "not_found"
    assert expect_error(fact_store, "fact", "export", "no/folder.jsonl")["code"] == "environment"
    assert list(fact_store.repo_root.glob("tmp*")) == []


def test_malformed_id_is_reported_before_a_missing_store(workspace: Workspace) -> None:
    outcome = workspace.waggle("fact", "add", "db", "host", "a", "--supersedes", "!", "--json")
    assert json.loads(outcome.out)["error"]["code"] == "invalid"
