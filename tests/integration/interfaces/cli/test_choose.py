"""Choosing a winner: operator decisions, blind voting, other rules and fixed electorates."""

from __future__ import annotations

from tests.support.race.workspace import Workspace


def add_task(workspace: Workspace, *arguments: str) -> str:
    workspace.json("init")
    return str(workspace.json("task", "add", "name the bees", *arguments)["task"]["id"])


def publish(workspace: Workspace, agent: str, text: str | None = None, *arguments: str) -> str:
    output = workspace.json("publish", "--text", text or agent, "--as", agent, *arguments)
    return str(output["candidate"]["id"])


def test_operator_decision_overrides_every_rule(workspace: Workspace) -> None:
    task_id = add_task(workspace)
    best, worst = publish(workspace, "ann"), publish(workspace, "bob")
    for voter in ("cy", "di", "ed"):
        workspace.json("vote", best, "--up", "--as", voter)
        workspace.json("vote", worst, "--down", "--as", voter)
    assert workspace.json("choose")["winner"]["id"] == best
    workspace.json("ruling", task_id, worst, "--reason", "the only one that keeps the API")
    chosen = workspace.json("choose")
    assert (chosen["winner"]["id"], chosen["status"]) == (worst, "decided")
    assert chosen["why"][0].startswith("ruling: A person chose bob's")
    assert "the only one that keeps the API" in chosen["why"][0]
    assert workspace.json("choose", "--rule", "votes")["winner"]["id"] == worst
    output = workspace.waggle("choose").out
    assert "[decided]" in output
    assert "the only one that keeps the API" in output
    # A later decision replaces an earlier one, and `none` leaves no winner.
    workspace.json("ruling", task_id, "none", "--reason", "start again")
    chosen = workspace.json("choose")
    assert chosen["winner"] is None
    later = publish(workspace, "flo")
    assert workspace.json("choose")["winner"]["id"] == later


def test_blind_view_hides_authors_and_votes(workspace: Workspace) -> None:
    add_task(workspace)
    candidate_id = publish(
        workspace,
        "ann-the-author",
        "the text",
        "--summary",
        "by me, ann",
        "--confidence",
        "77",
        "--model",
        "secret-model",
    )
    workspace.json("vote", candidate_id, "--up", "--as", "voter-vic")
    workspace.json("checkpoint", "--note", "mine", "--as", "ann-the-author")
    blind = workspace.json("show", "--blind")
    (candidate,) = blind["candidates"]
    assert candidate["id"] == candidate_id
    assert candidate["author"] is None
    assert candidate["confidence"] is None
    assert candidate["summary"] is None
    assert candidate["votes"] == {}
    for arguments in (
        ("show", "--blind"),
        ("show", "--blind", "--json"),
        ("show", candidate_id, "--blind"),
    ):
        out = workspace.waggle(*arguments).out
        for hidden in ("ann-the-author", "by me", "secret-model", "voter-vic"):
            assert hidden not in out.replace(candidate_id, ""), (arguments, hidden)
    assert "ann-the-author" in workspace.waggle("show").out, "precondition"
    workspace.json("vote", candidate_id, "--up", "--as", "wil", "--blind")
    votes = [entry for entry in workspace.entries("vote.cast") if entry.get("blind")]
    assert [vote["by"]["name"] for vote in votes] == ["wil"]


def test_top_limits_ranking_and_keeps_winner(workspace: Workspace) -> None:
    add_task(workspace)
    for agent in ("ann", "bob", "cy", "di"):
        publish(workspace, agent)
    full, cut = workspace.json("choose"), workspace.json("choose", "--top", "2")
    assert len(full["places"]) == 4
    assert [place["rank"] for place in cut["places"]] == [1, 2]
    assert cut["places"] == full["places"][:2]
    assert len(cut["rivals"]) == 1
    assert cut["winner"] == full["winner"]


def test_rule_option_is_hypothetical_and_writes_nothing(workspace: Workspace) -> None:
    add_task(workspace, "--rule", "size")
    publish(workspace, "long", "a much longer text")
    short, count = publish(workspace, "short", "x"), len(workspace.json("log")["entries"])
    chosen = workspace.json("choose")
    assert (chosen["winner"]["id"], chosen["what_if"]) == (short, False)
    other = workspace.json("choose", "--rule", "earliest")
    assert (other["winner"]["author"], other["what_if"]) == ("long", True)
    assert "This is a preview" in workspace.waggle("choose", "--rule", "earliest").out
    assert workspace.json("choose")["winner"]["id"] == short
    assert len(workspace.json("log")["entries"]) == count


def test_electorate_first_votes_decide_and_second_winner_contests(workspace: Workspace) -> None:
    add_task(
        workspace,
        "--rule",
        "threshold(2)",
        "--voter",
        "ann",
        "--voter",
        "bob",
        "--voter",
        "cy",
        "--voter",
        "di",
    )
    first, second = publish(workspace, "eve"), publish(workspace, "flo")
    workspace.json("vote", first, "--up", "--as", "stranger")
    workspace.json("vote", first, "--up", "--as", "ann")
    assert workspace.json("choose")["status"] == "leading", "an unlisted voter decides nothing"
    workspace.json("vote", first, "--down", "--as", "bob")
    workspace.json("vote", first, "--up", "--as", "bob")
    assert workspace.json("choose")["status"] == "leading", "a first vote is not undone"
    workspace.json("vote", first, "--up", "--as", "cy")
    chosen = workspace.json("choose")
    assert (chosen["status"], chosen["winner"]["id"]) == ("decided", first)
    for voter in ("ann", "di"):
        workspace.json("vote", second, "--up", "--as", voter)
    assert workspace.json("choose")["status"] == "contested"


def test_an_open_electorate_never_decides(workspace: Workspace) -> None:
    add_task(workspace, "--rule", "threshold(1)")
    candidate_id = publish(workspace, "ann")
    workspace.json("vote", candidate_id, "--up", "--as", "bob")
    assert workspace.json("choose")["status"] == "leading"


def test_dissenting_voter_is_shown_with_reason(workspace: Workspace) -> None:
    add_task(workspace)
    candidate_id = publish(workspace, "ann")
    workspace.json("vote", candidate_id, "--up", "--as", "bob")
    workspace.json("vote", candidate_id, "--down", "--as", "cy", "--reason", "breaks the API")
    assert workspace.json("choose")["disagreed"] == ["cy: breaks the API"]
    assert "voted against the winner: cy: breaks the API" in workspace.waggle("choose").out


def test_own_vote_is_ignored_and_latest_vote_wins(workspace: Workspace) -> None:
    add_task(workspace)
    candidate_id = publish(workspace, "ann")
    workspace.json("vote", candidate_id, "--up", "--as", "ann")
    assert workspace.json("choose")["winner"]["votes"]["voters"] == 0
    workspace.json("vote", candidate_id, "--up", "--as", "bob")
    workspace.json("vote", candidate_id, "--down", "--as", "bob")
    votes = workspace.json("choose")["winner"]["votes"]
    assert (votes["up"], votes["down"], votes["voters"]) == (0, 1, 1)


def test_votes_from_same_model_are_discounted(workspace: Workspace) -> None:
    add_task(workspace)
    candidate_id = publish(workspace, "ann")
    for n in range(4):
        workspace.json("vote", candidate_id, "--up", "--as", f"v{n}", "--model", "m1")
    votes = workspace.json("choose")["winner"]["votes"]
    assert votes["voters"] == 4
    assert votes["effective"] == "1.9", "1 + 1/2 + 1/4 + 1/8 = 1.875"


def test_diff_between_two_candidates(workspace: Workspace) -> None:
    add_task(workspace)
    ids = []
    for agent, text in (("ann", "one\n"), ("bob", "two\n")):
        workspace.write({"calc.py": text})
        ids.append(workspace.json("publish", "--as", agent)["candidate"]["id"])
    output = workspace.json("diff", ids[0], ids[1])["diff"]
    assert "-two" in output
    assert "+one" in output
    assert "b/calc.py" in output
    text = publish(workspace, "cy", "words")
    assert workspace.json("diff", text)["diff"] == "words"


def test_candidates_are_shown_by_agent_name_when_unambiguous(workspace: Workspace) -> None:
    add_task(workspace)
    candidate_id = publish(workspace, "ann")
    publish(workspace, "bob")
    output = workspace.waggle("choose").out
    assert candidate_id[:8] not in output
    workspace.json("vote", "ann", "--up", "--as", "cy")
    assert workspace.json("choose")["winner"]["id"] == candidate_id
    assert workspace.json("show", "bob")["candidates"][0]["author"] == "bob"


def test_show_includes_failure_output_and_log_path(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "x", "--test", "seq 1000; echo why; false", "--test", "true")
    workspace.write({"calc.py": "x\n"})
    workspace.json("publish", "--as", "ann")
    log = workspace.waggle("check", "ann", "--json").object["checks"][0]["log"]
    (failure,) = workspace.json("show")["failures"]
    assert (failure["exit"], failure["log"]) == (1, log)
    rows = workspace.waggle("show").out.splitlines()
    assert "        | why" in rows
    assert "        | 1000" in rows
    assert "        | 900" not in rows
    assert any(log in row for row in rows)


def test_tool_configuration_files_are_flagged(workspace: Workspace) -> None:
    add_task(workspace)
    workspace.write({".envrc": "x\n"})
    workspace.json("publish", "--as", "ann")
    for command in ("choose", "show"):
        assert "! read the change to .envrc: your shell loads it" in workspace.waggle(command).out


def test_check_with_custom_timeout_is_not_evidence(workspace: Workspace) -> None:
    """Any test fails with a short enough timeout, so only the task's own limit is evidence."""
    workspace.json("init")
    workspace.json("task", "add", "x", "--test", "sleep 600")
    workspace.write({"calc.py": "x\n"})
    workspace.json("publish", "--as", "ann")
    assert workspace.waggle("check", "ann", "--as", "bob", "--timeout", "0.1").status
    chosen = workspace.json("choose")
    assert (chosen["status"], chosen["winner"]["checks"]["failed"]) == ("leading", 0)


def test_candidate_contains_only_changes_for_its_own_task(workspace: Workspace) -> None:
    """People and agents often do several tasks in a row in one working tree."""
    rows = [f"{n}\n" for n in range(9)]
    workspace.commit({"both.py": "".join(rows)})
    workspace.json("init")
    first, second = (workspace.json("task", "add", title)["task"]["id"] for title in ("one", "two"))
    third = workspace.json("task", "add", "three", "--depends", first)["task"]["id"]

    def publish_edit(task: str, row: int, *arguments: str) -> tuple[dict[str, str], list[str]]:
        rows[row] = "changed\n"
        workspace.write({"both.py": "".join(rows), f"new-{row}.py": "x"})
        output = workspace.json("publish", task, *arguments)
        commit = output["candidate"]["commit"]
        names = workspace.git("diff", "--name-only", f"{commit}^", commit).split()
        return {name: workspace.content(commit, name) for name in names}, output["left_out"]

    def expected_text(*changed: int) -> str:
        return "\n".join("changed" if n in changed else str(n) for n in range(9))

    assert publish_edit(first, 0) == ({"both.py": expected_text(0), "new-0.py": "x"}, [])
    left_out = ["both.py", "new-0.py"]
    assert publish_edit(second, 4) == ({"both.py": expected_text(4), "new-4.py": "x"}, left_out)
    files, _ = publish_edit(third, 8)
    assert files == {"both.py": expected_text(0, 8), "new-0.py": "x", "new-8.py": "x"}, (
        "it builds on one"
    )
    files, _ = publish_edit(first, 0)
    assert files == {"both.py": expected_text(0), "new-0.py": "x"}, (
        "publishing again changes nothing"
    )
    files, left_out = publish_edit(second, 4, "--path", ".")
    assert (len(files), left_out) == (4, [])
