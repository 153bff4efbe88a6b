"""What the real Gitea of the integration tests cannot show: Actions, and other versions."""

from __future__ import annotations

from contextlib import closing

import pytest
from tests.support.forge.scripted import Reply, run_scripted_server

from waggle.forge.drivers.gitea import GiteaDriver
from waggle.forge.drivers.gitea_history import EditHistory
from waggle.forge.http import HttpClient, HttpOptions
from waggle.forge.model import ForgeLocation, PullRequest
from waggle.forge.tokens import Token


def test_the_log_of_a_job_is_found_through_its_link() -> None:
    run = "/o/r/actions/runs/3"
    status = {"id": 1, "context": "ci", "status": "error", "target_url": f"{run}/jobs/1"}
    cancelled = status | {"id": 2, "context": "other", "description": "Has been cancelled"}
    runs = [{"id": 80, "html_url": f"{run}3"}, {"id": 70, "html_url": run}]
    jobs = [{"id": 500 + index, "html_url": f"{run}/jobs/{index}"} for index in range(2)]
    options = HttpOptions(now_ms=lambda: 0, sleep_s=lambda _seconds: None)
    with run_scripted_server() as server:
        location = ForgeLocation(kind="gitea", url=server.url, repository="o/r")
        server.expect(
            Reply({"statuses": [status, cancelled]}),
            Reply({"workflow_runs": runs}),
            Reply({"jobs": jobs}),
            Reply(b"it broke"),
        )
        with closing(GiteaDriver(HttpClient(location, Token("abc123"), options))) as driver:
            pull = PullRequest(number=1, title="", branch="b", base="main", head="c0ffee")
            check, other = driver.list_checks(pull)
            assert (check.is_cancelled, other.is_cancelled) == (False, True)
            assert (check.state, driver.read_check_log(check)) == ("failure", "it broke")
            assert "/actions/runs/70/jobs?" in server.requests[2]
            assert server.requests[3].endswith("/actions/jobs/501/logs")
            assert driver.read_check_log(check) == ""  # as on a server without these endpoints


def describe_revisions(*times: str) -> dict[str, object]:
    template = '<strong>x</strong> <relative-time tense="past" datetime="{}">'
    return {"results": [{"name": template.format(time)} for time in times]}


OPENED, BEFORE, LABELLED = (f"1970-01-01T01:00:0{second}+01:00" for second in (1, 4, 5))


@pytest.mark.parametrize(
    ("version", "history", "answer"),
    [
        ("1.25.5", {"results": None}, "no"),
        ("1.25.5", describe_revisions(BEFORE, OPENED), "no"),
        ("2.0.0", describe_revisions(LABELLED, OPENED), "yes"),
        ("1.25.5", describe_revisions("yesterday", OPENED), "unknown"),
        ("1.25.5", {}, "unknown"),
        ("1.25.5", b"<html>Sign in", "unknown"),
        ("1.24.0", {"results": None}, "unknown"),
        ("13.0.1+gitea-1.22.0", {"results": None}, "unknown"),
    ],
)
def test_only_a_complete_history_rules_out_an_edit(
    version: str, history: object, answer: str
) -> None:
    options = HttpOptions(now_ms=lambda: 0, sleep_s=lambda _seconds: None)
    with run_scripted_server() as server:
        location = ForgeLocation(kind="gitea", url=server.url, repository="o/r")
        server.expect(Reply({"version": version}), Reply(history))
        with closing(HttpClient(location, Token("abc123"), options)) as client:
            assert EditHistory(client).check_edited_since(1, 5000) == answer
