"""A candidate lands only for the text that it was made for."""

from __future__ import annotations

from tests.support.queue.queue_project import TEST, QueueProject, queue_project

__all__ = ["queue_project"]


def list_results(project: QueueProject) -> list[str]:
    return [row["result"] for row in project.json("next")["results"]]


def test_edited_task_is_revised_from_its_files(queue_project: QueueProject) -> None:
    project = queue_project
    task = project.task("open('a.txt', 'w').write('old')")
    project.work(*TEST)
    (first,) = list_results(project)

    def edit(*args: str) -> str:
        return str(project.json("task", "edit", task, *args)["effect"])

    assert edit("--priority", "1", "--title", "open('a.txt',  'w').write('old')") == ""
    edit("--title", "open('a.txt', 'w').write('old') # typo", "--keep")
    assert list_results(project) == [first]

    assert "out of date" in edit("--prompt", "assert open('a.txt').read() == 'old'")
    assert "a.txt" not in project.files()
    assert project.json("task", "show", task)["task"]["state"] == "open"
    assert "out of date" in project.waggle("approve", first).err
    edit("--keep")
    assert list_results(project) == [first]

    project.json("remark", task, "never mind")
    assert "a.txt" not in project.files()
    edit("--keep")
    assert list_results(project) == [first]

    edit("--prompt", "assert open('a.txt').read() == 'old' # the agent changes nothing")
    assert project.work(*TEST).result["started"] == 1
    (revision,) = project.json("next")["tasks"]
    assert (revision["state"], list_results(project)) == ("review", [])
    project.json("approve", revision["result"])
    assert list_results(project) not in ([], [first])
    project.json("land")
    assert project.content("main", "a.txt") == "old"
    assert "no effect" in edit("--prompt", "raise SystemExit(1)")
    assert project.work(*TEST).result["started"] == 0


def test_repeated_import_outdates_a_finished_task(queue_project: QueueProject) -> None:
    line = "- [ ] open('a.txt', 'w').write('old')\n"
    queue_project.write({"TODO.md": f"{line}  - Keep it short.\n"})
    queue_project.json("import", "TODO.md")
    queue_project.work(*TEST)
    text = (queue_project.repo_root / "TODO.md").read_text()
    queue_project.write({"TODO.md": text.replace("short", "long")})
    assert "out of date" in "".join(queue_project.json("import", "TODO.md")["notes"])
    assert list_results(queue_project) == []
