"""What a host prints while it accepts a landing reaches the user."""

import json

from tests.support.queue.finished_tasks import record_finished_task

from waggle.workqueue.landing.host_notices import LINE_CHARS_MAX, LINES_MAX

NOTICE = "Bypassed rule violations for refs/heads/main:"


def test_a_notice_is_shown_until_a_landing_has_none(team, monkeypatch):
    value = "Zq7vK2mX9pL4wR8tY3nB6"
    monkeypatch.setenv("DEPLOY_TOKEN", value)
    lines = [NOTICE, f"deployed with {value}", "\x1b]0;title\x07" + "long " * 100, *range(50)]
    (team.hub / "message").write_text("".join(f"{line}\n" for line in lines))
    hook = team.hub / "hooks/pre-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\ngrep -q ' refs/heads/main$' && cat message >&2\nexit 0\n")
    hook.chmod(0o755)

    team.add_task("first")
    (notice,) = team.work("--land")["host_notices"]
    assert notice["lines"][0] == NOTICE
    assert len(notice["lines"]) == LINES_MAX + 1
    assert all(len(line) <= LINE_CHARS_MAX and line.isprintable() for line in notice["lines"])
    assert value not in json.dumps(notice)
    assert team.json("status")["host_notices"] == [notice]
    status = team.waggle("status").out
    assert f"| {NOTICE}" in status
    assert "waggle land --as NAME" in status

    record_finished_task(team, "second")
    assert f"| {NOTICE}" in team.waggle("land").out

    hook.unlink()
    record_finished_task(team, "third")
    assert team.work("--land")["host_notices"] == []
    assert team.json("status")["host_notices"] == []
