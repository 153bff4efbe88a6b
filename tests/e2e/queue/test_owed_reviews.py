"""Of several attempts, only the leader is reviewed, and none lands without its review."""

from __future__ import annotations

from tests.support.queue.disagreements import TEST, format_test, list_agent_options, project
from tests.support.queue.queue_project import queue_project
from tests.support.queue.reviewers import skip_waits
from tests.support.race.workspace import wait_until

from waggle.base.errors import WaggleError
from waggle.workqueue.workers import task_runner
from waggle.workqueue.workers.owed_reviews import run_owed_review

__all__ = ["project", "queue_project"]


REVIEWER = """
import sys
prompt = sys.stdin.read()
is_pair = prompt.startswith("Compare")
preferred = 2 if "max(0" in prompt.partition("# Change 2")[2] else 1
with open({path!r}, "a+") as calls:
    calls.seek(0)
    number = calls.read().count("review")
    calls.write("pair " if is_pair else "review ")
print(f"{difference}\\n{{preferred}}" if is_pair else {answers!r}[number])
"""


def write_reviewer(project, *answers, difference="CHOICE: Is -1 an error?"):
    script = REVIEWER.format(
        path=str(project.marks / "calls"), answers=answers, difference=difference
    )
    return f"--reviewer={project.write_agent('critic', script)}"


def list_calls(project):
    return (project.marks / "calls").read_text().split()


def write_agent(project, name, test_file, expression="min(value, 10)", test="clamp(11), 10"):
    source = f"def clamp(value):\n    return {expression}\n"
    files = {"dial.py": source, test_file: format_test(test)}
    code = f"""import os
open({str(project.marks / name)!r}, "w").write(os.environ["WAGGLE_PROMPT"])
for path, text in {files!r}.items():
    open(path, "w").write(text)"""
    return f"--agent={project.write_agent(name, code)}"


def write_twins(project):
    """Return two agents that make the same source change with different tests."""
    return [write_agent(project, name, f"test_{name}.py") for name in ("ann", "bob")]


def race(project, *options, cwd=None):
    return project.waggle("work", "--race=2", *options, *TEST, "--json", cwd=cwd).result


def get_leader_and_runner_up(project):
    task = project.entries("candidate.publish")[0]["task"]
    leader = project.entries("result.chosen")[0]["candidate"]
    (other,) = {item["id"] for item in project.json("show", task)["candidates"]} - {leader}
    return leader, other


def test_runner_up_waits_for_its_review_after_a_rejection(project, monkeypatch):
    skip_waits(monkeypatch)
    agents, reviewer = (
        write_twins(project),
        write_reviewer(project, "APPROVE", "no idea", "APPROVE"),
    )
    assert race(project, *agents, reviewer)["branch"]["counts"] == {"done": 1}
    assert list_calls(project) == ["review"]
    leader, other = get_leader_and_runner_up(project)
    task = project.entries("candidate.publish")[0]["task"]
    assert "support" not in {item["by"] for item in project.json("choose", task)["places"]}
    assert "has not seen" in project.expect_error("land", other, "--as=topic")[1]["message"]

    for command in (("reject", leader, "--reason=no"), ("status",), ("next",), ("land",)):
        assert f"has not reviewed candidate {other[:8]}" in project.waggle(*command).out
    ran = race(project, *agents, "--no-reviewer", "--land")
    assert (ran["started"], ran["landed"]) == (0, [])
    ran = race(project, *agents, reviewer, "--land")
    assert (ran["started"], ran["landed"]) == (0, [other])
    assert list_calls(project) == ["review"] * 3, "a review without a decision is repeated"


def test_runner_up_of_a_conflicting_leader_lands_with_a_persons_approval(project):
    race(project, *write_twins(project), write_reviewer(project, "APPROVE"))
    _, other = get_leader_and_runner_up(project)
    author = project.json("next")["results"][0]["agent"]
    project.commit({f"test_{author}.py": "# taken\n"})
    assert project.json("next")["counts"] == {"waiting": 1}
    for command in ("approve", "show"):
        assert "reviewer has not seen this change" in project.waggle(command, other).out
    assert project.json("land")["results"] == [other]


def test_one_review_decides_identical_changes_of_an_expectation(project):
    agents = [write_agent(project, name, "test_dial.py", "7", "clamp(5), 7") for name in "ab"]
    ran = race(project, *agents, write_reviewer(project, "Too odd.\nREJECT", "APPROVE"))
    # The second round repeats what the reviewer has rejected, so it waits for a person.
    assert (ran["started"], ran["branch"]["counts"]) == (4, {"review": 1})
    assert list_calls(project) == ["review"] * 2
    assert "```\nToo odd.\n```" in (project.marks / "a").read_text()


def test_interrupted_review_is_repeated_and_a_rejection_promotes_the_runner_up(
    project, monkeypatch
):
    async def fail_second_review(*args):
        if project.marks.joinpath("calls").exists():
            raise WaggleError("environment", "the machine broke", "Repair it.")
        return await run_owed_review(*args)

    options = *write_twins(project), write_reviewer(project, "REJECT", "APPROVE"), "--land"
    with monkeypatch.context() as patch:
        patch.setattr(task_runner, "run_owed_review", fail_second_review)
        assert "could not be reviewed" in race(project, *options)["error"]["message"]
    assert "`waggle work`" in project.waggle("land").out
    ran = race(project, *options)
    _, approval = project.entries("vote.cast")
    assert (ran["started"], ran["landed"]) == (0, [approval["candidate"]])


def test_both_sides_of_an_open_choice_are_reviewed_for_the_person(project):
    agents = list_agent_options(project, "whole", "mirror")
    reviewer = write_reviewer(project, "APPROVE", "APPROVE")
    ran = race(project, *agents, reviewer, "--land")
    assert "Is -1 an error?" in project.waggle("next").out
    assert (ran["landed"], ran["branch"]["counts"]) == ([], {"review": 1})
    assert list_calls(project) == ["pair", "pair", "review", "review"]


def test_attempts_that_end_during_a_pause_are_compared_after_it(project):
    hold = project.mark_script("started") + project.wait_script("go")
    agents = list_agent_options(project, "whole", "mirror", first=hold)
    reviewer = write_reviewer(project, "APPROVE", "APPROVE")
    worker = project.start("work", "--race=2", "--jobs=2", *agents, reviewer, *TEST)
    wait_until(lambda: project.count_marks("started") == 2, "both agents are running")
    project.json("pause")
    project.unblock("go")
    wait_until(lambda: project.entries("task.release"), "the worker has left the task")
    assert project.count_marks("calls") == 0
    project.json("resume")
    worker.finish()
    assert list_calls(project) == ["pair", "pair", "review", "review"]


def test_rejection_outlasts_a_later_review_on_a_device_that_had_not_synced(project):
    other = project.clone()
    project.trust_each_other(other)
    options = *write_twins(project), write_reviewer(project, "APPROVE", "REJECT", "APPROVE")
    race(project, *options)
    leader, runner_up = get_leader_and_runner_up(project)
    project.json("reject", leader, "--reason=no")
    project.json("sync")
    project.json("sync", cwd=other)
    project.remove_origin(other)
    for clone in (project.repo_root, other):
        project.waggle("work", "--agent=true", options[-1], *TEST, cwd=clone)
    assert list_calls(project) == ["review"] * 3
    project.git("remote", "add", "origin", str(project.directory / "hub.git"), cwd=other)
    project.choose_origin(other)
    project.json("sync", cwd=other)
    project.json("sync")
    assert project.json("land")["results"] == []
    assert "rejected by the agent" in project.waggle("show", runner_up).out


def test_named_defect_replaces_the_earliest_candidate(project):
    other = project.clone()
    project.trust_each_other(other)
    project.remove_origin(other)
    early = write_agent(project, "ann", "test_ann.py")
    late = write_agent(project, "bob", "test_bob.py", "max(0, min(value, 10))")
    project.waggle("work", early, *TEST)
    project.waggle("work", late, *TEST, cwd=other)
    project.git("remote", "add", "origin", str(project.directory / "hub.git"), cwd=other)
    project.choose_origin(other)
    project.json("sync", cwd=other)
    ran = race(project, early, write_reviewer(project, difference="DEFECT: -1 is kept."))
    assert ran["started"] == 0
    assert "max(0" in project.content("waggle/next", "dial.py")


def test_revision_of_a_reviewed_change_does_not_replace_it_without_a_review(project):
    options = write_twins(project)[0], write_reviewer(project, "APPROVE", "APPROVE"), *TEST
    project.waggle("work", *options)
    original = project.json("next")["results"][0]["result"]
    reviser = project.write_agent("reviser", "open('dial.py', 'a').write('LIMIT = 10')")
    assert project.waggle("remark", original, "name the limit", "--agent", reviser).status == 0
    assert project.json("next")["results"][0]["result"] == original
    assert "has not reviewed" in project.waggle("reject", original, "--reason=no").out
    assert project.json("next")["results"] == []
    ran = project.waggle("work", *options, "--land", "--json").result
    assert (ran["started"], len(ran["landed"]), list_calls(project)) == (0, 1, ["review"] * 2)
