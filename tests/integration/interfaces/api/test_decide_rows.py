"""`Space.decide_rows`, with functions and endpoints."""

import asyncio
import enum
import json
import os
import random
import re
import shutil
from collections import Counter

import pytest
from tests.conftest import git
from tests.support import model_server as mock
from tests.support.forge.scripted import Reply
from tests.support.model_server import OpenAI, run_model_server
from tests.support.tables import QUESTION, Panel, build_rows, decide, list_statuses, read_row

import waggle
from waggle.agents.runs import endpoint_calls
from waggle.agents.tables import row_records, table_run
from waggle.agents.tables.listing import RULES_VERSION
from waggle.agents.tables.table_reader import read_table, read_table_summary, summarize_table
from waggle.agents.tables.table_report import list_rows_to_review
from waggle.base.utils import local_files
from waggle.core.winners import chosen_answers
from waggle.interfaces.commands.output.table_status import format_tables, needs_person
from waggle.interfaces.commands.race.table_output import format_table_summary

MODELS = ("one", "two", "three")
ENDPOINTS = [f"openai:{model}" for model in MODELS]
Team = enum.Enum("Team", {"SALES": "sales", "BILLING": "billing"})


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(endpoint_calls, "RETRY_DELAYS_S", (0, 0, 0))
    with run_model_server(OpenAI(models=MODELS), lambda _: mock.text("sales")) as running:
        monkeypatch.setenv("OPENAI_BASE_URL", running.base_url)
        monkeypatch.setenv("OPENAI_API_KEY", OpenAI.key)
        yield running


def test_rows_get_typed_answers_and_only_new_ones_are_asked_again(space):
    panel = Panel(lambda name, row: "billing" if (name, row) == ("b", 1) else "sales")
    rows = build_rows(3)
    table = decide(space, iter([*rows, rows[0]]), panel.get_agents("abc"), type=Team)
    assert list_statuses(table) == ["decided", "open", "decided", "decided"]
    assert [row.value for row in table.rows] == [Team.SALES] * 4
    assert (len(panel.asked), table.is_complete) == (6, False)
    panel.asked.clear()
    again = decide(space, build_rows(4)[::-1], panel.get_agents("abc"), type=Team)
    assert sorted(panel.asked) == [("a", 3), ("b", 3)]
    assert again.rows[-1].task == table.rows[0].task


def test_a_persons_answer_reaches_the_next_run_and_counts_as_no_sample(space, top):
    panel = Panel(lambda name, _row: {"a": "sales", "b": "billing"}[name])
    first, second = decide(space, build_rows(2), panel.get_agents("ab")).rows
    space.approve(first.answers[1].candidate[:8])
    space.approve(second.task, text="=legal")
    table = decide(space, build_rows(2), panel.get_agents("ab"), out="out.csv")
    assert [(row.status, row.value, row.votes, row.samples) for row in table.rows] == [
        ("approved", "billing", 1, 2),
        ("approved", "=legal", 0, 2),
    ]
    assert "ticket 1,,'=legal,approved,0 of 2," in (top / "out.csv").read_text()
    assert (len(panel.asked), table.is_complete) == (4, True)


def test_rows_that_become_known_are_completed_and_change_the_order(space):
    """No agent may answer a row twice because it has got another place."""
    panel = Panel(
        lambda name, row: "billing" if name == "a" or (name, row) == ("b", 9) else "sales"
    )
    assert set(list_statuses(decide(space, build_rows(8), panel.get_agents("abc")))) == {"open"}
    rows = build_rows(10, **{f"r{row}": "Sales" for row in range(6)})
    table = decide(space, rows, panel.get_agents("abc"), known="team")
    assert [(agent.name, agent.right, agent.is_asked) for agent in table.agents] == [
        ("b", 6, True),
        ("c", 6, True),
        ("a", 0, False),
    ]
    assert max(Counter(panel.asked).values()) == 1
    assert list_statuses(table)[5:] == ["known", "open", "open", "decided", "open"]
    assert table.rows[9].value == "billing", "a tie goes to the earlier of two equal agents"
    assert (table.estimate.right, table.estimate.decided) == (6, 6)


def test_a_later_file_uses_the_last_scores_but_no_earlier_known_answer(space):
    panel = Panel(lambda name, _row: "billing" if name == "a" else "sales")
    agents = panel.get_agents("abc")
    january = build_rows(7, **{f"r{row}": "sales" for row in range(6)})
    with pytest.warns(UserWarning, match="starting with row 8"):
        repeated = decide(space, [*january, build_rows(1)[0]], agents, known="team")
    assert list_statuses(repeated)[6:] == [
        "decided",
        "known",
    ], "a known answer settles an equal row"
    panel.asked.clear()
    for count in (9, 10):
        table = decide(space, build_rows(count)[5:], agents)
        assert (list_statuses(table), table.scored) == (["open", *["decided"] * (count - 6)], 6)
    assert (table.scores_from, {name for name, _ in panel.asked}) == ("Python input", {"b", "c"})
    assert decide(space, build_rows(11, r10="sales")[10:], agents, known="team").scored == 1


def test_a_known_field_leaves_the_other_fields_to_the_vote(space):
    def reply(name, row):
        return {"team": name, "days": row if name == "a" else 0}

    fields = {"team": {"type": "string"}, "days": {"type": "integer"}}
    schema = {"type": "object", "properties": fields, "required": list(fields)}
    rows = build_rows(2, r0="sales", r1="sales")
    table = decide(space, rows, Panel(reply).get_agents("ab"), known="team", schema=schema)
    assert list_statuses(table) == ["known", "open"]
    assert [row.value for row in table.rows] == [{"team": "sales", "days": n} for n in (0, 1)]


def test_known_rows_without_a_class_give_no_estimate_and_say_so_before_paying(space):
    panel = Panel(lambda *_: "sales")
    agents = panel.get_agents("ab")
    with pytest.raises(UserWarning, match="among the known rows: billing"):
        decide(space, build_rows(3, r0="sales"), agents, known="team", type=Team)
    assert not panel.asked
    with pytest.warns(UserWarning, match="among the known rows: billing"):
        table = decide(space, build_rows(3, r0="sales"), agents, known="team", type=Team)
    assert (table.estimate, table.missing_classes) == (None, ("billing",))
    table = decide(space, build_rows(3, r0="sales", r1="billing"), agents, known="team", type=Team)
    assert {item.name: item.right for item in table.classes} == {"sales": 1, "billing": 0}
    assert table.estimate.decided == 2


def cut_off_short_replies(request):
    if request.body.get("max_completion_tokens") == 9:
        return mock.cut_off("sal")
    return mock.text("sales")


def test_an_unusable_reply_is_named_not_scored_and_asked_again_with_other_options(space, server):
    server.script = cut_off_short_replies
    rows = build_rows(2, r0="sales")
    for option in ("", "--price 1/1"):
        agents = ["openai:one", f"openai:two --max-tokens 9 {option}"]
        with pytest.warns(UserWarning, match="not use 2 replies from openai:two.*cut off"):
            table = decide(space, rows, agents, known="team")
    assert (list_statuses(table), len(server.requests)) == (["known", "open"], 4)
    assert "100 %" in (summary := "\n".join(format_table_summary(table)))
    assert not re.search(r"\b0 %|clearly worse", summary)
    table = decide(space, rows, ["openai:one", "openai:two --max-tokens 99"], known="team")
    assert (table.is_complete, table.agents[1].right, len(server.requests)) == (True, 1, 6)


@pytest.mark.parametrize(("others", "decided"), [(2, 30), (1, 0)])
def test_a_model_is_dropped_once_its_first_replies_have_all_failed(space, server, others, decided):
    server.script = cut_off_short_replies
    agents = ["openai:three --max-tokens 9", *ENDPOINTS[:others]]
    for _ in range(2):
        with pytest.warns(UserWarning, match="not use 20 replies from openai:three"):
            table = decide(space, build_rows(30), agents, jobs=1)
        assert (table.counts["decided"], "too few working models" in table.stopped) == (
            decided,
            not decided,
        )
    assert Counter(request.body["model"] for request in server.requests)["three"] == 20


def test_a_budget_that_cannot_count_a_vendor_stops_before_the_first_request(space, server, top):
    vendor = f"anthropic:one --base-url {server.base_url} --api-key-env OPENAI_API_KEY"
    agents = ["openai:two --price 1/1", vendor]
    with pytest.raises(waggle.UsageError, match=r"anthropic:one .* --price 0/0"):
        decide(space, build_rows(1), agents, budget=1, out="out.csv")
    assert (server.requests, "pending" in (top / "out.csv").read_text()) == ([], True)
    assert "budget" in decide(space, build_rows(1), agents, budget=0).stopped


@pytest.mark.filterwarnings("ignore:.*did not report how many tokens of the prompt")
def test_a_budget_names_a_priced_endpoint_that_reports_no_usage(space, server):
    message = {"role": "assistant", "content": "sales"}
    server.script = lambda _: Reply({"choices": [{"message": message, "finish_reason": "stop"}]})
    with pytest.warns(UserWarning, match="openai:one did not .* the budget does not count"):
        decide(space, build_rows(1), ["openai:one --price 1/1"], budget=1)


@pytest.mark.filterwarnings("ignore:The models have changed")
def test_the_estimate_does_not_cover_the_rows_that_other_agents_have_decided(space):
    panel = Panel(lambda name, _row: "sales" if name in "cd" else "legal")
    known = {f"r{row}": "sales" for row in range(6)}
    assert decide(space, build_rows(8, **known), panel.get_agents("ab"), known="team").estimate
    table = decide(space, build_rows(8, **known), panel.get_agents("abcd"), known="team")
    assert (table.estimate, table.decided_otherwise) == (None, 2)
    with pytest.warns(UserWarning, match="does not cover 2 rows"):
        table = decide(space, build_rows(9, **known), panel.get_agents("abcd"), known="team")
    assert (table.estimate.right, table.decided_otherwise) == (6, 2)


def test_only_tables_work_outside_a_repository_and_they_stay_after_git_init(tmp_path):
    panel = Panel(lambda *_: "sales")
    with waggle.open(tmp_path, init=True) as outside:
        first = decide(outside, build_rows(2), panel.get_agents("ab"), out="out.csv")
        outside.approve(first.rows[0].task, text="legal")
        for call in (lambda: outside.once("pay", print), lambda: outside.task.add("x")):
            with pytest.raises(waggle.NoRepositoryError):
                call()
    git(tmp_path, "init", "-q")
    with waggle.open(tmp_path, init=True) as project:
        assert [table.name for table in project.status().tables] == [first.name]
        table = decide(project, build_rows(2), panel.get_agents("ab"), out="out.csv")
    assert (list_statuses(table), len(panel.asked)) == (["approved", "decided"], 4)


def test_the_most_doubtful_rows_come_first(space):
    replies = {
        0: ["x\nCONFIDENCE: 90"] * 4,
        1: ["x\nCONFIDENCE: 99", "y", "x", "x"],
        2: ["x\nCONFIDENCE: 40"] * 4,
        3: ["w", "x", "y", "z"],
        4: ["x"] * 4,
    }
    panel = Panel(lambda name, row: replies[row]["abcd".index(name)])
    table = decide(space, build_rows(5), panel.get_agents("abcd"))
    assert [row.number - 1 for row in list_rows_to_review(table.rows)] == [3, 1, 4, 2, 0]


def test_a_bad_row_stops_no_other_and_is_tried_again(space):
    def reply(name, row):
        if (name, row) == ("b", 1):
            raise ConnectionError("try later")
        return "sales"

    panel = Panel(reply)
    secret = "ghp_" + "0123456789abcdefghijklmnopqrstuvwxyzAB"
    rows = [*build_rows(2), {"text": f"ticket 2 {secret}"}, {"text": " "}]
    table = decide(space, rows, panel.get_agents("ab"))
    assert list_statuses(table) == ["decided", "failed", "failed", "failed"]
    assert "ConnectionError: try later" in table.rows[1].problem
    assert "secret" in table.rows[2].problem
    panel.reply, panel.asked = lambda *_: "sales", []
    assert decide(space, rows, panel.get_agents("ab")).rows[1].status == "decided"
    assert panel.asked == [("b", 1)]


def test_a_run_stops_in_an_outage_and_the_next_starts_with_untried_rows(space, monkeypatch):
    monkeypatch.setattr(table_run, "OUTAGE_ROWS_MAX", 3)
    panel = Panel(lambda _name, row: "sales" if row >= 3 else 1 / 0)
    table = decide(space, build_rows(6), panel.get_agents("ab"), jobs=1)
    assert list_statuses(table) == ["failed"] * 3 + ["pending"] * 3
    assert "ZeroDivisionError" in table.stopped
    table = decide(space, build_rows(6), panel.get_agents("ab"), jobs=1)
    assert list_statuses(table) == ["failed"] * 3 + ["decided"] * 3


@pytest.mark.usefixtures("server")
def test_each_run_says_what_helps_a_row_that_stayed_open_in_an_outage(space):
    panel = Panel(lambda name, _row: name)
    for _ in range(2):
        with pytest.warns(UserWarning, match="--attempts 6|does not exist") as caught:
            table = decide(space, build_rows(1), ["openai:absent", *panel.get_agents("bc")])
        assert list_statuses(table) == ["open"]
        assert any("--attempts 6" in str(item.message) for item in caught)


def test_an_agent_does_not_confirm_itself_while_the_other_is_down(space, server):
    with pytest.warns(UserWarning, match="does not exist"):
        table = decide(space, build_rows(2), ["openai:one", "openai:absent"])
    assert [(row.status, row.samples) for row in table.rows] == [("failed", 1)] * 2
    assert Counter(request.body["model"] for request in server.requests)["one"] == 2


@pytest.mark.usefixtures("server")
def test_a_run_is_not_complete_while_an_agent_has_not_answered_the_known_rows(space):
    rows = build_rows(2, r0="sales")
    with pytest.warns(UserWarning, match="does not exist"):
        table = decide(space, rows, ["openai:absent", *ENDPOINTS[:2]], known="team")
    assert (list_statuses(table), table.is_complete) == (["known", "decided"], False)
    assert (table.agents[-1].unanswered, table.problems[0].first) == (1, 1)


@pytest.mark.parametrize(
    ("reply", "confidence"),
    [
        ("sales\nConfidence: 80%", 80),
        ("sales (CONFIDENCE: 80)", 80),
        ("sales, **confidence:** 80.", 80),
        ("sales\n\nCONFIDENCE: high", None),
        ("sales\nCONFIDENCE: 0.8", None),
    ],
)
def test_a_loosely_stated_confidence_is_no_part_of_the_answer(space, reply, confidence):
    (row,) = decide(space, build_rows(1), [lambda _: reply, lambda _: "sales"]).rows
    assert (row.status, row.value, row.answers[0].confidence) == ("decided", "sales", confidence)


@pytest.mark.parametrize("value", ["sales", {"team": "sales"}])
def test_an_endpoint_is_asked_for_its_confidence_within_the_schema(space, server, value):
    schema = {"enum": ["sales", "billing"]}
    if isinstance(value, dict):
        schema = {"type": "object", "properties": {"team": schema}, "required": ["team"]}
    replies = {"one": json.dumps({"value": value, "confidence": 70}), "two": json.dumps(value)}
    server.script = lambda request: mock.text(replies[request.body["model"]])
    (row,) = decide(space, build_rows(1), ENDPOINTS, schema=schema).rows
    assert (row.status, row.value, row.answers[0].confidence) == ("decided", value, 70)
    sent = server.requests[0].body["response_format"]["json_schema"]["schema"]
    assert list(sent["properties"]) == ["value", "confidence"]


def test_the_budget_holds_over_all_runs_although_many_rows_can_run_at_once(space, server):
    agents = [f"{spec} --price 1000/1000" for spec in ENDPOINTS]
    row_cost = decide(space, build_rows(40), agents, limit=1).cost_microusd
    for _ in range(2):
        table = decide(space, build_rows(40), agents, budget=4.5 * row_cost / 1e6)
        assert (table.counts["decided"], table.counts["pending"]) == (5, 35)
        assert "budget" in table.stopped
    assert len(server.requests) == 10
    assert [item.cost_microusd for item in space.cost().tables] == [table.cost_microusd]
    assert sum(agent.cost_microusd or 0 for agent in table.agents) == table.cost_microusd


@pytest.mark.parametrize("limit", [2, 3])
def test_a_limited_run_foretells_the_cost_of_the_rest(space, server, limit):
    agents = [f"{spec} --price 1000/1000" for spec in ENDPOINTS]
    rows = build_rows(9, r0="sales", r1="sales", r8="sales")
    trial = decide(space, rows * 2, agents, known="team", limit=limit)
    again = decide(space, rows * 2, agents, known="team", limit=limit)
    assert (again.this_run.rows, again.this_run.tokens) == (0, None)
    assert again.remaining == trial.remaining
    assert "asked no model" in "".join(format_table_summary(again))
    rest = decide(space, rows * 2, agents, known="team")
    for name in ("rows", "tokens", "cost_microusd"):
        assert getattr(rest.this_run, name) == getattr(trial.remaining, name)
    assert rest.cost_microusd == trial.this_run.cost_microusd + rest.this_run.cost_microusd
    assert (rest.remaining, len(server.requests)) == (None, 3 * 3 + 6 * 2)


def test_changed_agents_are_announced_and_a_key_asks_again(space, server):
    decide(space, build_rows(1), ENDPOINTS[:2])
    changed = ["openai:one --system terse", "openai:three"]
    changes = r"No longer given.*: openai:two\. .* options: openai:one\. Newly added: openai:three"
    with pytest.warns(UserWarning, match=changes):
        decide(space, build_rows(1), changed)
    assert len(server.requests) == 2
    decide(space, build_rows(1), changed, key="second")
    assert len(server.requests) == 4


@pytest.mark.parametrize(
    ("prompt", "options", "message"),
    [
        ("Which? {{body}}", {}, "no column 'body'"),
        ("Which?", {}, "names no column"),
        ("{{text}} {{TEAM}}", {"known": "team"}, "column 'team'.* the known answers"),
        (QUESTION, {"known": "team", "type": Team}, "legal.* on row 1 .* does not fit"),
        (QUESTION, {"lead": 3}, "3 votes ahead.* the 2 models"),
        (QUESTION, {"out": "missing/out.csv"}, "cannot write"),
        (QUESTION, {"judge": "no-such-judge"}, "no-such-judge not found"),
        (QUESTION, {"share": "nowhere"}, "nowhere"),
    ],
)
def test_a_mistake_is_reported_before_anything_is_asked(space, prompt, options, message):
    panel = Panel(lambda *_: "sales")
    call = space.decide_rows(
        prompt, build_rows(1, r0="legal"), agents=panel.get_agents("ab"), **options
    )
    with pytest.raises(waggle.WaggleError, match=message):
        asyncio.run(call)
    assert (panel.asked, space.status().tables) == ([], ())


def test_a_cancelled_run_writes_what_it_has(space, top):
    async def run_and_cancel():
        async def answer(prompt):
            if read_row(prompt) == 1:
                call.cancel()
                await asyncio.Event().wait()
            return "sales"

        options = {"agents": answer, "out": "out.jsonl", "jobs": 1}
        call = asyncio.create_task(space.decide_rows(QUESTION, build_rows(3), **options))
        await call

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(run_and_cancel())
    lines = (top / "out.jsonl").read_text().splitlines()
    assert [json.loads(line)["answer_status"] for line in lines] == [
        "decided",
        "pending",
        "pending",
    ]


@pytest.mark.parametrize("seed", range(2))
def test_the_cached_report_equals_the_one_that_is_read_afresh(space, top, seed):
    chance = random.Random(seed)
    panel = Panel(lambda *_: chance.choice("xxy"))
    table = decide(space, build_rows(6), panel.get_agents("abc"))
    with waggle.open(top, table.name) as opened:
        actions = [
            lambda row: opened.approve(chance.choice(row.answers).candidate),
            lambda row: opened.approve(row.task, text="z"),
            lambda row: opened.reject(row.answers[0].candidate, reason="wrong"),
            lambda row: opened.vote(row.answers[0].candidate, down=True),
            lambda row: opened.task.remove(row.task),
            lambda row: opened.task.edit(row.task, note="Think again."),
            lambda _: decide(space, build_rows(chance.randint(4, 8)), panel.get_agents("abc")),
        ]
        for action in chance.sample(actions * 2, 2 * len(actions)):
            action(chance.choice([row for row in table.rows if row.answers]))
            with opened.stored() as local:
                summary, cached = read_table_summary(local), read_table(local)
                os.rename(f"{local.store_dir}/rows.json", f"{local.store_dir}/rows.kept")
                table = read_table(local)
                os.rename(f"{local.store_dir}/rows.kept", f"{local.store_dir}/rows.json")
            assert (cached, summary) == (table, summarize_table(table))


@pytest.mark.parametrize("rules", ["", " 2"])
def test_a_summary_that_was_made_under_other_rules_is_made_again(space, top, rules):
    table = decide(space, build_rows(2), Panel(lambda *_: "x").get_agents("abc"))
    with waggle.open(top, table.name) as opened, opened.stored() as local:
        summary = read_table_summary(local)
        saved = local_files.TABLE_SUMMARY.load(local.store_dir, dict)
        assert set(saved) == {"premises", "summary"}  # earlier versions read these
        saved["summary"]["name"] = "stale"
        local_files.TABLE_SUMMARY.save(local.store_dir, saved)
        assert read_table_summary(local).name == "stale"

        saved["premises"] = saved["premises"].removesuffix(f" {RULES_VERSION}") + rules
        local_files.TABLE_SUMMARY.save(local.store_dir, saved)
        assert read_table_summary(local) == summary


def test_rows_stay_here_until_they_are_shared_and_another_device_then_goes_on(space, top):
    remote, other = top / "remote.git", top / "other"
    git(top, "init", "-q", "--bare", str(remote))
    git(top, "remote", "add", "origin", str(remote))
    git(top, "clone", "-q", str(remote), str(other))
    panel = Panel(lambda *_: "sales")
    agents = panel.get_agents("ab")
    rows = build_rows(4, r0="a known answer")
    name = decide(space, rows, agents, known="team", limit=2).name
    space.task.add("something else")
    space.sync("origin")
    assert "ticket" not in git(remote, "log", "--all", "-p", "--text")
    with pytest.raises(waggle.NotAllowedError, match="1 row from earlier runs"):
        decide(space, rows[1:], agents, share="origin")
    assert decide(space, rows, agents, known="team", limit=2, share="origin").shared_with
    assert name in git(remote, "for-each-ref")
    assert "a known answer" not in git(remote, "log", "--all", "-p", "--text")
    with waggle.open(other, init=True) as second:
        with pytest.raises(waggle.NotAllowedError, match="whether you trust it") as raised:
            decide(second, rows, agents, share="origin")
        with waggle.open(other, name) as table_space:
            device = re.search(r"[0-9a-f]{32}", raised.value.next_step)[0]
            trusted = table_space.members.trust(device, operator=True, reason="mine")
            assert trusted.trust_command.endswith(f"--space {name}")
        assert decide(second, rows, agents, share="origin").is_complete
    assert sorted(panel.asked) == [(name, row) for name in "ab" for row in range(4)]


@pytest.mark.filterwarnings("ignore::UserWarning")
@pytest.mark.parametrize("names", [("", ""), ("two=", "one=")], ids=["renamed", "swapped"])
def test_a_model_does_not_confirm_itself_under_another_name(space, server, names):
    decide(space, build_rows(1), ["one=openai:one", "two=openai:absent"])
    [row] = decide(space, build_rows(1), [f"{names[0]}openai:one", f"{names[1]}openai:absent"]).rows
    assert (row.status, row.samples) == ("failed", 1)
    [row] = decide(space, build_rows(1), [f"{names[0]}openai:one", f"{names[1]}openai:two"]).rows
    assert (row.status, row.samples) == ("decided", 2)
    models = Counter(request.body["model"] for request in server.requests)
    assert (models["one"], models["two"]) == (1, 1)


def answer_apart(space, top, mine, theirs):
    """Let two devices ask about one row, and then give `space` the samples of both."""
    remote, other = top / "remote.git", top / "other"
    git(top, "init", "-q", "--bare", str(remote))
    git(top, "clone", "-q", str(remote), str(other))
    rows = build_rows(1)
    decide_in(other, rows, theirs, share="origin")
    name = decide(space, rows, mine).name
    with pytest.raises(waggle.NotAllowedError, match="whether you trust it") as raised:
        decide(space, rows, mine, share=str(remote))
    with waggle.open(top, name) as opened:
        device = re.search(r"[0-9a-f]{32}", raised.value.next_step)[0]
        opened.members.trust(device, operator=True, reason="a colleague's")


@pytest.mark.filterwarnings("ignore::UserWarning")
@pytest.mark.parametrize("their_name", ["one", "theirs"])
@pytest.mark.parametrize("second", ["absent", "two"])
def test_a_model_does_not_confirm_itself_from_two_devices(space, server, top, their_name, second):
    mine = ["one=openai:one", "two=openai:absent"]
    answer_apart(space, top, mine, [f"{their_name}=openai:one", mine[1]])
    agents = [mine[0], f"two=openai:{second}"]
    table = decide(space, build_rows(1), agents, share=str(top / "remote.git"))
    [row] = table.rows
    assert (row.status, row.samples) == (("decided", 2) if second == "two" else ("failed", 1))
    assert not table.self_agreed
    models = Counter(request.body["model"] for request in server.requests)
    assert (models["one"], models["two"]) == (2, second == "two")


@pytest.mark.filterwarnings("ignore::UserWarning")
@pytest.mark.usefixtures("server")
def test_a_row_that_an_older_version_let_one_model_decide_is_reported(space, top, monkeypatch):
    mine = ["one=openai:one", "two=openai:absent"]
    answer_apart(space, top, mine, ["theirs=openai:one", mine[1]])
    with monkeypatch.context() as older:
        older.setattr(chosen_answers, "merge_repeated_turns", lambda tally: tally)
        older.setattr(row_records, "RULES_VERSION", 0)
        decide(space, build_rows(1), mine)
    table = decide(space, build_rows(1), mine)
    assert (list_statuses(table), table.rows[0].votes, table.self_agreed) == (["decided"], 1, 1)


@pytest.mark.filterwarnings("ignore::UserWarning")
@pytest.mark.usefixtures("server")
def test_two_agents_of_one_model_both_count_after_answering_apart(space, top):
    terse, kind = (f"{name}=openai:one --system {name}" for name in ("terse", "kind"))
    answer_apart(space, top, [terse, "openai:absent"], [kind, "openai:absent"])
    [row] = decide(space, build_rows(1), [terse, kind]).rows
    assert (row.status, sorted(row.answers[0].agents)) == ("decided", ["kind", "terse"])


@pytest.mark.filterwarnings("ignore::UserWarning")
@pytest.mark.parametrize(
    ("agents", "attempts", "count"),
    [
        (ENDPOINTS[:2], None, 0),
        (ENDPOINTS[:1], None, 2),
        (["openai:one", "openai:absent"], 4, 2),
        (["terse=openai:one --system terse", "kind=openai:one --system kind"], None, 2),
    ],
    ids=["two models", "one agent", "attempts", "two agents of one model"],
)
@pytest.mark.usefixtures("server")
def test_rows_that_one_model_decides_alone_are_counted(space, agents, attempts, count):
    table = decide(space, build_rows(2), agents, attempts=attempts)
    assert [(row.status, row.votes) for row in table.rows] == [("decided", 2)] * 2
    assert table.self_agreed == count
    report = "".join(format_table_summary(table))
    assert ("agreed with itself on 2 decided rows" in report) is bool(count)
    space.approve(table.rows[0].answers[0].candidate)
    assert space.status().tables[0].self_agreed == count // 2


def test_an_earlier_file_is_named_until_its_rows_are_settled(space, top):
    agents = Panel(lambda name, row: name if row < 2 else "sales").get_agents("ab")

    def run(name, *numbers):
        (top / name).write_text("text\n" + "".join(f"ticket {row}\n" for row in numbers))
        return decide(space, name, agents, out=f"out-{name}")

    run("jan.csv", 0, 1, 2)
    january = run("jan.csv", 0, 2)
    assert january.earlier_inputs == (), "a row that was deleted from its file needs nobody"
    for name, number in (("feb.csv", 3), ("mar.csv", 4)):
        with pytest.warns(UserWarning, match=r"Another file.* jan.csv.*\(1 open\)"):
            assert run(name, number).is_complete
    assert "jan.csv" in "".join(format_tables(space.status().tables))
    space.approve(january.rows[0].task, text="sales")
    assert space.status().tables[0].earlier_inputs == ()


@pytest.mark.filterwarnings("ignore:waggle saved a copy")
def test_a_replaced_table_needs_nobody_until_it_is_run_again(space, top):
    agents = Panel(lambda name, _row: name).get_agents("ab")

    def list_waiting():
        return {table.name for table in space.status().tables if needs_person(table)}

    old = decide(space, build_rows(1), agents, out=top / "out.csv")
    new = decide(space, build_rows(1), agents, out=top / "out.csv", key="second-try")
    assert [table.replaced_by for table in space.status().tables] == ["", new.name]
    assert list_waiting() == {new.name}
    decide(space, build_rows(2), agents)
    assert list_waiting() == {old.name, new.name}


@pytest.mark.filterwarnings("ignore::UserWarning")
def test_a_table_is_replaced_for_each_of_its_files(space, top):
    agents = Panel(lambda name, _row: name).get_agents("ab")

    def run(number, **options):
        (top / f"{number}.csv").write_text(f"text\nticket {number}\n")
        return decide(space, f"{number}.csv", agents, out=f"out-{number}.csv", **options)

    def read_old():
        [table] = [table for table in space.status().tables if table.name == old.name]
        return table.replaced_by, len(table.earlier_inputs)

    old = run(1)
    run(2)
    assert read_old() == ("", 1)
    new = run(1, key="second-try")
    assert read_old() == ("", 0)
    assert run(2).earlier_inputs == ()
    run(2, key="second-try")
    assert read_old() == (new.name, 0)


def test_an_earlier_file_with_rows_that_were_never_asked_is_named(space, top):
    agents = Panel(lambda *_: "sales").get_agents("ab")
    (top / "jan.csv").write_text("text\nticket 1\nticket 2\n")
    decide(space, "jan.csv", agents, limit=1)
    with pytest.warns(UserWarning, match=r"Another file.* jan.csv.*\(1 pending\)"):
        decide(space, build_rows(1), agents)


def restore(project, backup):
    shutil.rmtree(project)
    shutil.copytree(backup, project, symlinks=True)


def decide_in(project, rows, agents, **options):
    with waggle.open(project, init=True) as opened:
        return decide(opened, rows, agents, **options)


@pytest.mark.parametrize("share", [None, "origin"])
def test_a_restored_table_pays_only_for_the_rows_that_exist_nowhere(top, share):
    remote, project, backup = top / "remote.git", top / "project", top / "backup"
    git(top, "init", "-q", "--bare", str(remote))
    git(top, "clone", "-q", str(remote), str(project))
    panel = Panel(lambda *_: "sales")
    agents = panel.get_agents("ab")
    rows = build_rows(6)
    table = decide_in(project, rows, agents, limit=2, share=share)
    with waggle.open(project, table.name) as opened:
        opened.approve(table.rows[0].task, text="billing")
    shutil.copytree(project, backup, symlinks=True)
    decide_in(project, rows, agents, limit=4, share=share)
    restore(project, backup)
    panel.asked.clear()
    if share:  # a restored store cannot tell its own later rows from those of a copy elsewhere
        with pytest.raises(waggle.NotAllowedError, match="no model was asked") as raised:
            decide_in(project, rows, agents, share=share)
        device = re.search(r"[0-9a-f]{32}", raised.value.next_step)[0]
        with waggle.open(project, table.name) as opened:
            opened.members.trust(device, operator=True, reason="mine")

    table = decide_in(project, rows, agents, share=share)

    assert list_statuses(table) == ["approved", *["decided"] * 5]
    assert table.rows[0].value == "billing"
    lost = range(4 if share else 2, 6)
    assert sorted(panel.asked) == [(name, row) for name in "ab" for row in lost]
