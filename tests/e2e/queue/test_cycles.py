"""A dependency cycle that no single device could see when it was made."""

from __future__ import annotations


def test_status_and_work_name_a_cycle_and_a_command_that_ends_it(team):
    other = team.add_device()
    base, first, second = map(team.add_task, ("base", "first", "second"))
    team.sync_all()
    team.json("task", "edit", first, "--depends", second)
    team.json("task", "edit", second, "--depends", first, "--depends", base, cwd=other)
    team.sync_all()
    assert f"so none of them can start: {second[:8]} → {first[:8]}" in team.waggle("status").out

    ran = team.waggle("work", "--agent", team.agent)
    assert ran.status == 10
    line = next(line for line in ran.out.splitlines() if "each other in a cycle" in line)
    edited = team.json(*line.split("`")[1].split()[1:])
    assert (edited["cycle"], edited["conflicts"]) == ([], [])
    assert base[:8] in line
    assert team.json("next")["counts"] == {"done": 1, "ready": 1, "waiting": 1}
