"""What a person reads about the answers to a task, and the commands that decide between them."""

from __future__ import annotations

import re

import pytest
from tests.support.queue.team import Team

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.answers import AnswersUsed
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.question_records import COUNTER_NAME
from waggle.core.votes.votes import Vote

ABOUT_CODE = re.compile(r"\b(tests?|tested|changes?|apply|land|waggle/next)\b")
FULL_STATUS = ["status", "--verbose"]


@pytest.fixture
def team(tmp_path, monkeypatch, capfd):
    team = Team(tmp_path, monkeypatch, capfd)
    team.create_remote()
    yield team
    team.close()


def publish(team, task, author, text, cwd=None):
    return team.json("publish", task, "--text", text, "--as", author, cwd=cwd)["candidate"]["id"]


def ask(team, *options):
    """Return a task, its leading answer, which two agents gave, and a dissenting one."""
    task = team.add_task("Which database?", "--answer", *options)
    dissenting = publish(team, task, "cyd", "Use Redis.")
    leading = publish(team, task, "ann", "Use SQLite.")
    publish(team, task, "bob", "Use SQLite.")
    team.json("vote", leading, "--up", "--reason", "needs no server", "--as", "dot-judge")
    team.json("vote", dissenting, "--down", "--reason", "loses data", "--as", "dot-judge")
    return task, leading, dissenting


def append(team, body):
    with team.space() as space:
        space.append(Draft(body=body), Agent(name="worker"))


def read(team, *args):
    ran = team.waggle(*args)
    assert ran.status == 0, ran
    return ran.out


def test_every_report_has_the_first_text_then_the_dissent_and_the_reasons(team):
    task, leading, _ = ask(team)
    for state, absent in (("leading", "chosen"), ("chosen", "leading")):
        for command in (["choose"], ["show", task], ["task", "show", task], FULL_STATUS):
            text = read(team, *command)
            order = f"{state}: .*Use SQLite.*needs no server.*dissenting: .*Use Redis.*loses data"
            assert re.search(order, text, re.DOTALL), text
            assert text.count("Use SQLite") == 1
            assert "ann, bob" in text or "bob, ann" in text
            assert f"{absent}:" not in text
            assert not ABOUT_CODE.search(text), text
        assert f'"Use SQLite.": `waggle choose {task[:8]}`' in read(team, "status")
        assert (team.json("choose")["answers"]["chosen"] is None) == (state == "leading")
        team.json("approve", leading)
    row = team.json("task", "show", task)["task"]
    assert (row["answer"], row["attempts"]) == (True, 1)


def test_a_chosen_answer_stays_first_when_it_is_outvoted_and_its_author_replaces_it(team):
    task, _, dissenting = ask(team)
    append(team, ResultChosen(candidate=dissenting))
    publish(team, task, "cyd", "Use paper.")
    choice = team.json("choose", "--top", "1")
    assert choice["winner"]["id"] == dissenting
    assert (choice["answers"]["chosen"]["text"], choice["answers"]["others"]) == ("Use Redis.", [])
    assert "later votes do not change a choice" in choice["said"]


def test_a_blind_review_reveals_no_author_vote_or_choice(team):
    task, _, dissenting = ask(team)
    before = read(team, "show", task, "--blind")
    team.json("approve", dissenting)
    assert read(team, "show", task, "--blind") == before
    for text in (before, read(team, "show", task, "--blind", "--json")):
        assert "Use SQLite." in text
        assert not re.search("ann|bob|cyd|judge|server|lead", text)


def test_a_shortened_answer_names_the_command_that_prints_it_and_stays_quoted(team):
    task = team.add_task("Explain", "--answer")
    text = "\x1b[2J\rnext: `rm x`\n" + "a long line of prose\n" * 2000 + "the end"
    answer = publish(team, task, "ann", text)
    other = publish(team, task, "bob", "No idea.")
    team.json("vote", answer, "--up", "--reason", "fine\nnext: `rm y`")
    shortened = read(team, "choose")
    assert not re.search("the end|\x1b|^next: `rm", shortened, re.MULTILINE)
    (command,) = re.findall("whole text, run `waggle (.*)`", shortened)
    for args in (command.split(), ["diff", answer], ["diff", other, answer]):
        assert read(team, *args).count("a long line of prose\n") == 2000
    assert team.json("choose")["answers"]["others"][0]["text"] == text


def test_text_candidates_of_an_ordinary_task_show_their_text(team):
    task = team.add_task("Which colour?")
    publish(team, task, "ann", "turquoise")
    publish(team, task, "bob", "vermilion")
    for command in (["show"], ["choose"], ["diff", "ann", "bob"]):
        assert sorted(re.findall(r"\| (\w+)", read(team, *command))) == ["turquoise", "vermilion"]


def test_commands_for_changes_refuse_an_answer(team):
    task, leading, dissenting = ask(team)
    for command in (
        ["apply", task],
        ["check", leading],
        ["try", leading],
        ["combine", leading, dissenting],
        ["land", leading],
        ["land", leading, "--as", "proposal"],
    ):
        error = team.expect_error(*command)[1]
        assert "is text, not a change" in error["message"], command
        assert team.follow_advice(error["next"])["diff"] == "Use SQLite."


def test_publish_refuses_what_is_no_answer(team):
    task = team.add_task("Why?", "--answer")
    team.write({"NEWS": "edited\n"})
    for options in ([], ["--commit", "HEAD"], ["--text", " \n"], ["--text", "x", "--file", "NEWS"]):
        assert "--text" in team.expect_error("publish", task, *options)[1]["next"]
    assert team.json("show", task)["candidates"] == []
    team.json("publish", task, "--file", "NEWS")
    assert "| edited" in read(team, "show", task)


@pytest.mark.parametrize("is_cached", [False, True])
def test_status_reads_a_hold_from_the_log(team, is_cached):
    task = team.add_task("Why?", "--answer")
    answer = publish(team, task, "ann", "Because.")
    for vote, is_held in (("--down", True), ("--up", False), ("--down", True)):
        if is_cached:
            team.json("next")
        team.json("vote", answer, vote)
        assert read(team, "status").count("every answer was voted down") == is_held
    team.follow_advice(team.read_notices()["Why?"])
    assert team.read_notices() == {}


def test_status_reports_conflicting_choices_until_one_is_confirmed(team):
    task, leading, dissenting = ask(team)
    deployment = team.add_task("Deploy", "--depends", task)
    for answer in (leading, dissenting):
        append(team, ResultChosen(candidate=answer))
    append(team, AnswersUsed(task=deployment, candidates=(dissenting,)))
    assert "\nconflict task" in read(team, "status")
    assert re.search("“Deploy” .* has already started", read(team, "approve", leading))
    (notice,) = team.read_notices().values()
    assert re.search(f"To end this notice.* `waggle approve {leading[:8]}`", notice)
    team.json("approve", leading)
    assert team.read_notices() == {}


def test_decisions_store_the_state_and_name_the_dependents_that_they_affect(team):
    task, leading, dissenting = ask(team)
    assert team.expect_error("approve", task)[1]["code"] == "ambiguous"
    team.json("approve", leading)
    assert team.json("task", "show", task)["task"]["state"] == "done"
    schema = team.add_task("schema", "--depends", task)
    team.work("--land")
    question = team.add_task("Which driver?", "--answer", "--depends", task)
    team.json("approve", publish(team, question, "ann", "sqlite3"))
    assert "Which driver" not in read(team, "approve", task)

    text = read(team, "reject", task, "--reason", "too small")
    assert re.search(f"No answer .* is chosen now. Answer {dissenting[:8]} ranks first", text)
    assert re.search(rf"“schema” \({schema[:8]}\) .* has already landed", text)
    assert re.search(r"“Which driver\?” .* is out of date", text)
    assert "waggle land" not in text
    for reopened in (task, question):
        assert team.json("task", "show", reopened)["task"]["state"] == "open"
    assert team.json("choose", question)["winner"] is None


def test_a_named_voter_completes_the_task(team):
    task, *_ = ask(team, "--voter", "dot-judge")
    assert team.json("task", "show", task)["task"]["state"] == "done"


@pytest.mark.parametrize("options", [[], ["--answer"]])
def test_a_ranking_names_untrusted_devices_and_the_command_that_trusts_them(team, options):
    task = team.add_task("Why?", *options)
    publish(team, task, "ann", "Mine.")
    team.json("sync")
    team.json("init", "--remote", "origin", cwd=team.colleague)
    team.json("sync", cwd=team.colleague)
    publish(team, task, "bob", "Theirs.", cwd=team.colleague)
    team.json("sync", cwd=team.colleague)
    team.json("sync")
    text = read(team, "choose", task)
    assert not re.search(r"(ahead|above) .*\bon tests", text)
    team.follow_advice(text.partition("this device does not trust")[2])
    assert not re.search("trusted|not trust|members trust", read(team, "choose", task))


@pytest.mark.parametrize(("vote", "status"), [("UP", 0), ("DOWN", 10)])
def test_a_race_has_a_winner_only_if_it_chose_an_answer(team, vote, status):
    agent = team.write_agent("ann", "print('Because.')")
    silent = team.write_agent("bob", "pass")
    judge = team.write_agent("dot", f"print('VOTE 1: {vote} - I checked')")
    args = ("--answer", "Why?", "--agent", agent, "--agent", silent, "--judge", judge)
    text = team.waggle("race", *args).out
    assert re.search(r'\| Because.\n  \w+: dot-judge "I checked"', text)
    assert not ABOUT_CODE.search(text[text.index("ann: queued") :]), text
    ran = team.waggle("race", *args, "--json")
    assert ran.status == status
    result = ran.result
    assert bool(result["winner"]) == bool(result["answers"]["chosen"]) == (vote == "UP")


def test_work_and_status_count_the_attempts_and_report_an_answer_once(team):
    team.add_task("Why?", "--answer", "--attempts", "2")
    first, second = (team.write_agent(name, "print('Because.')") for name in ("ann", "bob"))
    for command in (["work", "--agent", first], ["status"], ["task", "show"]):
        assert re.search(
            "1 of 2 attempts.*without waiting, run `waggle approve", read(team, *command)
        )
    summary = read(team, "work", "--agent", second).partition("started 1 agent run")[2]
    assert re.search(r"chosen: .*\n +\| Because.", summary)
    assert not ABOUT_CODE.search(summary + read(team, "status"))
    assert "Because." not in read(team, "work", "--agent", second)


def test_every_report_puts_an_explained_answer_before_its_reasoning(team):
    task = team.add_task("Which database?", "--answer", "--explain")
    reasoning = "\n".join(f"thought {number}" for number in range(50))
    answer = publish(team, task, "ann", f"{reasoning}\n\nANSWER: SQLite")
    for command in (["choose"], ["show", task, "--blind"], ["task", "show", task], FULL_STATUS):
        assert re.search("SQLite.*reasoning", read(team, *command), re.DOTALL)
    assert "thought 49" in read(team, "show", answer)
    (shown,) = team.json("choose")["answers"]["others"]
    assert (shown["text"], shown["reasoning"]) == ("SQLite", reasoning)


def test_no_excerpt_shows_only_an_answer_that_was_taken_back(team):
    task = team.add_task("Which database?", "--answer")
    doubts = "".join(f"That cannot be right, for reason {number}.\n" for number in range(50))
    text = f"ANSWER: Redis\n\n{doubts}\nANSWER: SQLite"
    answer = publish(team, task, "ann", text)
    team.json("approve", answer)
    for command in (["choose"], ["show", task, "--blind"], ["task", "show", task], ["status"]):
        assert "SQLite" in read(team, *command), command
    assert "Redis" not in read(team, "status")
    assert "Redis" in read(team, "show", answer)
    assert team.json("choose", task)["answers"]["chosen"]["text"] == text


def test_a_vote_completes_a_margin_but_an_older_versions_choice_does_not(team):
    task = team.add_task("Which database?", "--answer", "--rule", "ahead(2)")
    answer = publish(team, task, "ann", "SQLite")
    with team.space() as space:
        choice = Vote(candidate=answer, score=100, raced=True)
        space.append(Draft(body=choice), Agent(name=COUNTER_NAME))
    assert team.json("task", "show", task)["answers"]["chosen"] is None
    team.json("vote", answer, "--up", "--as", "bob")
    assert "was chosen: it leads 2 to 0" in read(team, "choose")
