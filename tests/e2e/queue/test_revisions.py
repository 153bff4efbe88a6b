"""`waggle remark` on a candidate of the queue."""

from __future__ import annotations

from tests.support.queue.queue_project import TEST, QueueProject, queue_project

__all__ = ["queue_project"]

PUBLISHER = """
import subprocess
open("a.txt", "a").write("y")
subprocess.run(["waggle", "publish"], check=True)
"""
WAITER = """
import signal
open("a.txt", "a").write("z")
print("waiting", flush=True)
signal.pause()
"""


def test_revision_is_judged_if_its_agent_publishes_it_or_is_stopped(
    queue_project: QueueProject,
) -> None:
    task = queue_project.task("open('a.txt', 'w').write('x')")
    queue_project.work(*TEST)
    (old,) = queue_project.json("show", task)["candidates"]
    publisher = queue_project.write_agent("publisher", PUBLISHER)
    ran = queue_project.waggle("remark", old["id"], "again", "--agent", publisher, "--json")
    new = ran.result["result"]
    assert new["verdict"] is not None
    assert queue_project.content(new["commit"], "a.txt") == "xy"

    waiter = queue_project.write_agent("waiter", WAITER)
    process = queue_project.start("remark", old["id"], "again", "--agent", waiter)
    process.wait_for_event("checkpoint")
    stopped = queue_project.json("stop", "--agent", "waiter")
    revision = process.finish().result
    assert (revision["status"], revision["result"]["id"]) == ("stopped", stopped["candidate"])
    assert revision["result"]["verdict"] is not None
