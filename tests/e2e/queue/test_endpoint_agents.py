"""`openai:` and `ollama:` in races and workers: one real run of each role."""

import pytest
from tests.support import model_server as mock
from tests.support.model_server import Held, Ollama, OpenAI, run_model_server

QWEN = "ollama:qwen3"
FAILING_SETUP = 'tests = ["true"]\nplaceholder_tests = true\nsetup = "false"\n'


def play_roles(request):
    """Answer 42, prefer it on a ballot, and reject a change that mentions a flaw."""
    prompt = request.prompt
    if prompt.startswith("Judge the answers"):
        up = 1 if prompt.index("> 42") < prompt.index("> 41") else 2
        return mock.text(f"VOTE {up}: UP - it adds up\nVOTE {3 - up}: DOWN - it does not")
    if prompt.startswith("Review a change"):
        decision = "REJECT" if "+flaw" in prompt else "APPROVE"
        return mock.text(f"<think>\nAPPROVE\n</think>\nI read it.\nRISK: low\n{decision}")
    return mock.text("ANSWER: 42")


@pytest.fixture
def server(team):
    with run_model_server(Ollama(context_length=2048), play_roles) as running:
        team.env |= {"OLLAMA_HOST": running.url, "OPENAI_BASE_URL": running.base_url}
        yield running


def ask(team, *args, prompt="Which?", status=0):
    outcome = team.waggle("race", "--answer", prompt, *args, "--json")
    assert outcome.status == status, outcome
    return outcome.result


def commit_and_push(team, files):
    team.commit(files)
    team.git("push", "-q", "origin", "main")


def test_race_counts_whole_replies_without_a_setup_a_sandbox_or_a_checkout(team, server):
    team.commit({".waggle.toml": f'{FAILING_SETUP}[env]\nOLLAMA_HOST = "127.0.0.1:1"\n'})
    replies = [mock.cut_off("ANSWER: 4"), mock.cut_off("ANSWER: 4")]

    def reply(request):
        assert not list(team.worktrees.rglob("calc.py"))
        return replies.pop() if replies else play_roles(request)

    server.script = reply
    outcome = team.waggle(
        "race", "--answer", "Which?", f"--agent={QWEN} --seed 1", "--lead=2", "--no-sandbox"
    )
    assert outcome.status == 0, outcome
    assert "the reply was cut off" in outcome.out + outcome.err
    assert "sandbox" not in outcome.out + outcome.err
    answers = team.json("choose")["answers"]
    assert (answers["chosen"]["text"], answers["samples"]) == ("42", 4)
    assert len({request.body["seed"] for request in server.chat_requests}) == 4
    assert team.json("cost")["total"]["tokens"]


def test_wrong_key_pauses_the_race_and_stays_out_of_the_log(team, server):
    server.provider = OpenAI()
    team.env["OPENAI_API_KEY"] = "sk-wrong-for-tests"
    result = ask(team, "--agent=openai:gpt-5-mini", "--lead=2", status=10)
    assert [run["status"] for run in result["runs"]] == ["paused", "paused"]
    assert "rejected the key in OPENAI_API_KEY" in result["runs"][0]["note"]
    assert not team.entries("candidate.publish")
    assert "sk-wrong" not in team.waggle("log", "--limit=0", "--json").out
    team.env["OPENAI_API_KEY"] = OpenAI.key
    resumed = team.waggle("race", "--resume", "--json").result
    assert (resumed["answers"]["chosen"]["text"], resumed["answers"]["samples"]) == ("42", 2)
    assert resumed["runs"][0]["model"] == "gpt-5-mini-2025-08-07"


@pytest.mark.usefixtures("server")
def test_model_whose_context_is_too_small_loses_its_turns(team):
    agents = (f"--agent={QWEN}", "--agent=other=echo 41")
    result = ask(team, *agents, "--lead=2", prompt="Which? " * 3000)
    assert [run["status"] for run in result["runs"]] == ["crashed", "done", "done"]
    assert "OLLAMA_CONTEXT_LENGTH" in result["runs"][0]["note"]
    assert result["answers"]["chosen"]["text"] == "41"


def test_judge_votes_and_its_cut_off_ballot_stays_owed(team, server):
    agents = ("--agent=sure=printf '41\\nCONFIDENCE: 99'", "--agent=calm=echo 42")
    server.script = lambda request: mock.cut_off(play_roles(request).content)
    result = ask(team, *agents, f"--judge={QWEN}", status=10)
    assert "the reply was cut off" in result["unfinished"][0]
    server.script = play_roles
    assert team.waggle("race", "--resume", "--json").result["answers"]["chosen"]["text"] == "42"
    assert not any("working directory" in request.prompt for request in server.chat_requests)


def test_message_replaces_the_request_and_a_stop_ends_it(team, server):
    held = [Held(mock.text("ANSWER: 41")), Held(mock.text("ANSWER: 41"))]
    server.script = lambda request: held["Use base 16" in request.prompt]
    racing = team.start("race", "--answer", "Which?", f"--agent={QWEN}")
    task = racing.wait_for_event("started")["task"]
    held[0].wait_for_request()
    team.json("remark", task, "Use base 16")
    held[1].wait_for_request()
    team.json("stop", task, "--agent", QWEN)
    assert racing.finish().get_run()["status"] == "stopped"
    assert not team.entries("candidate.publish")


def test_worker_answers_questions_and_leaves_changes_to_others(team, server):
    commit_and_push(team, {".waggle.toml": f'{FAILING_SETUP}agents = ["{QWEN}"]\n'})
    question = team.add_task("Which?", "--answer", "--lead=2")
    team.add_task("change")
    worked = team.waggle("work")
    assert "cannot read or change files" in worked.out + worked.err
    assert team.json("choose", question)["answers"]["chosen"]["text"] == "42"
    assert len(server.chat_requests) == 2
    assert "cannot read or change files" in team.waggle("work", "--json").result["not_started"]


@pytest.mark.usefixtures("without_remote")
def test_worker_names_the_cause_of_a_pause_and_its_successor_does_not_wait(team, server):
    server.provider = OpenAI()
    team.env["OPENAI_API_KEY"] = "sk-wrong-for-tests"
    question = team.add_task("Which?", "--answer", "--lead=1")
    work = ("work", "--agent=openai:gpt-5-mini")
    worker = team.start(*work)
    messages = (event.get("message") or "" for event in worker.iter_events())
    reason = next(
        message for message in messages if message.startswith("The worker will wait until")
    )
    assert "rejected the key in OPENAI_API_KEY" in reason
    worker.process.terminate()
    worker.finish()
    assert len(server.requests) == 1
    team.env["OPENAI_API_KEY"] = OpenAI.key
    assert "The worker will wait until" not in team.waggle(*work, "--json").out
    assert team.json("choose", question)["answers"]["chosen"]["text"] == "42"


@pytest.mark.usefixtures("without_remote")
def test_reviewer_sees_the_whole_change(team, server):
    server.provider = Ollama(context_length=100_000)
    team.add_task("good")
    team.add_task("bad: open('bad.txt', 'w').write('a line\\n' * 20_000 + 'flaw')")
    team.work(f"--reviewer={QWEN}", "--land", "--max-tasks=2", statuses=(0, 10))
    assert team.list_changes() == {"good"}


@pytest.mark.parametrize(
    "command", [("race", "Fix it", "--agent"), ("plan", "Fix it", "--agent"), ("init", "--draft")]
)
@pytest.mark.usefixtures("server")
def test_work_that_needs_files_is_refused(team, command):
    _, error = team.expect_error(*command, QWEN)
    assert (error["code"], "without files or tools" in error["message"]) == ("usage", True)
    assert not team.entries("task.add")
