"""Every shared decision is a function of the entries and of trust, and of nothing local."""

import pytest


def read_order(team, task, device):
    choice = team.json("choose", task, cwd=device)
    return [(place["candidate"]["id"], place["by"]) for place in choice["places"]]


@pytest.mark.parametrize("options", [(), ("--land",)])
def test_a_vote_does_not_displace_the_accepted_candidate_on_any_device(team, options):
    laptop = team.add_device()
    task = team.add_task("greet")
    agents = [f"--agent={name}=sh -c 'echo {name} > greeting.txt'" for name in ("first", "second")]
    outcome = team.waggle("work", "--race=2", "--jobs=2", "--no-reviewer", *agents, *options)
    assert outcome.status == 0, outcome
    (accepted, _), (other, _) = read_order(team, task, team.repo_root)
    team.json("vote", other, "--up", "--as", "reviewer")
    team.sync_all()

    expected = [(accepted, "branch"), (other, "last")]
    for device in team.devices:
        assert read_order(team, task, device) == expected
    for device in (team.repo_root, laptop):
        (device / ".git/waggle/branch.json").unlink(missing_ok=True)
        assert read_order(team, task, device) == expected
