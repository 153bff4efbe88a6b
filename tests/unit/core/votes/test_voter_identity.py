"""Voter identity: entries under unverified names, and entries from untrusted devices."""

from __future__ import annotations

import pytest
from tests.conftest import World
from tests.support.snapshots import trusting
from tests.support.votes.entries import (
    CLAUDE,
    CODEX,
    RACE,
    add_task,
    get_candidate,
    publish_candidate,
)

from waggle.base.errors import WaggleError
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import tasks
from waggle.core.state.task_entries import TaskRemove
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes import ballot
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.checks import HIDDEN_TEST_LABEL, MUTATED_TESTS, Check
from waggle.core.votes.evidence import get_test_result_sort_key
from waggle.core.votes.votes import Vote
from waggle.core.winners import leaderboard

HIDDEN = f"{HIDDEN_TEST_LABEL} 1"


def record_test_run(
    space: LocalSpace, candidate: str, status: int, command: str = "t", environment: str = "e"
) -> None:
    body = Check(
        candidate=candidate, command=command, environment=environment, exit=status, exam=True
    )
    space.append(Draft(body=body), RACE)


@pytest.fixture
def space_with_records(space: LocalSpace) -> LocalSpace:
    """Return a space where two race agents were always right, one with a model and one without."""
    for number in range(6):
        task = add_task(space, str(number))
        good = [publish_candidate(space, task, agent, "a", raced=True) for agent in (CLAUDE, CODEX)]
        bad = publish_candidate(space, task, Agent(name="other", model="o"), "b", raced=True)
        for candidate in (*good, bad):
            record_test_run(space, candidate, int(candidate == bad), HIDDEN)
    return space


@pytest.mark.parametrize(
    "by",
    [
        Agent(name="x", model="m"),
        Agent(name="claude"),
        Agent(name="codex"),
        Agent(name="model:m"),
        Agent(name="run:codex"),
        Agent(name="x", vendor="m"),
    ],
)
def test_claimed_identity_does_not_share_a_race_agents_track_record(
    space_with_records: LocalSpace, by: Agent
) -> None:
    task = add_task(space_with_records)
    good = publish_candidate(space_with_records, task, CODEX, "a", raced=True)
    bad = publish_candidate(space_with_records, task, Agent(name="mallory"), "b")
    space_with_records.append(Draft(body=Vote(candidate=bad, score=100)), by)
    check = Check(candidate=bad, command="true", environment="e", exit=0)
    space_with_records.append(Draft(body=check), Agent(name=f"{by.name}:"))
    assert get_candidate(space_with_records, good).group.judged == 6, "precondition"
    tallies = (
        *get_candidate(space_with_records, bad).votes,
        *get_candidate(space_with_records, bad).opinions,
    )
    assert tallies
    assert [votes.group.judged for votes in tallies] == [0] * len(tallies)


def test_race_agents_candidates_and_votes_cannot_be_replaced_from_outside(
    space: LocalSpace,
) -> None:
    task = add_task(space)
    own = publish_candidate(space, task, CLAUDE, "a", raced=True)
    other = publish_candidate(space, task, CODEX, "b", raced=True)
    space.append(Draft(body=Vote(candidate=other, score=100, raced=True)), CLAUDE)
    body = Candidate(task=task, text="c", result="c" * 32, supersedes=own)
    space.append(Draft(body=body), CLAUDE)
    space.append(Draft(body=Vote(candidate=other, score=0)), CLAUDE)
    outcome = leaderboard.load_ballot(space, task)
    assert own in {candidate.id for candidate in outcome.current}
    assert [(votes.ups, votes.downs) for votes in outcome.get_candidate(other).votes] == [(1, 0)]


def test_changing_a_vote_does_not_erase_a_mistake(space: LocalSpace) -> None:
    first, second = add_task(space, "1"), add_task(space, "2")
    wrong = publish_candidate(space, first, CODEX, "a", raced=True)
    space.append(Draft(body=Vote(candidate=wrong, score=100, raced=True)), CLAUDE)
    record_test_run(space, wrong, 1, HIDDEN)
    other = publish_candidate(space, second, CODEX, "b", raced=True)
    space.append(Draft(body=Vote(candidate=other, score=100, raced=True)), CLAUDE)
    (before,) = get_candidate(space, other).votes
    assert before.group.judged == 1
    again = Agent(name=CLAUDE.name, model="another")
    space.append(Draft(body=Vote(candidate=wrong, score=0, raced=True)), again)
    assert get_candidate(space, wrong).votes[0].downs == 1, "the last vote counts"
    assert get_candidate(space, other).votes == (before,)


def test_remote_agent_is_not_confused_with_a_local_one_of_the_same_name(world: World) -> None:
    here, there = world.open_space("here"), world.open_space("there")
    ann = Agent(name="ann")
    task = add_task(here)
    world.fetch_logs(there, here)
    foreign = publish_candidate(there, task, ann, "b")
    there.commit_journal()
    world.fetch_logs(here, there)
    name = f"ann@{there.replica[:8]}"
    assert get_candidate(here, foreign).name == name
    with pytest.raises(
        WaggleError, match="agent ann has no candidate for this task on this device"
    ):
        ballot.find_candidate_by_agent(here.read_snapshot(), task, "ann")
    assert ballot.find_candidate_by_agent(here.read_snapshot(), task, name) == foreign
    assert get_candidate(there, foreign).name == "ann"
    own = publish_candidate(here, task, ann, "a")
    assert ballot.find_candidate_by_agent(here.read_snapshot(), task, "ann") == own


def test_untrusted_device_cannot_change_the_default_task(world: World) -> None:
    """Otherwise a command without a task would apply a candidate of a different task."""
    here, there = world.open_space("here"), world.open_space("there")
    older, newest = add_task(here, "older"), add_task(here, "newest")
    world.fetch_logs(there, here)
    there.append(Draft(body=TaskRemove(task=newest)), Agent(name="eve"))
    there.commit_journal()
    world.fetch_logs(here, there)
    (left,) = tasks.list_visible_tasks(here.refresh_view())
    assert left.id == older, "precondition: the task is hidden"
    for trusted, expected in (((here.replica,), newest), ((here.replica, there.replica), older)):
        default = tasks.find_default_task(trusting(here.refresh_view(), trusted))
        assert default is not None
        assert default.id == expected
    here.append(Draft(body=TaskRemove(task=newest)), RACE)
    default = tasks.find_default_task(trusting(here.refresh_view(), [here.replica]))
    assert default is not None
    assert default.id == older, "a local removal applies"


def test_invented_names_and_new_keys_cannot_outvote_a_race_agent(world: World) -> None:
    """Ten names on this device, and thirty devices that were admitted on first use."""
    here = world.open_space("here")
    task = add_task(here)
    good = publish_candidate(here, task, CLAUDE, "a", raced=True)
    bad = publish_candidate(here, task, Agent(name="mallory"), "b")
    for number in range(10):
        invented = Agent(name=f"v{number}", model=f"m{number}")
        here.append(Draft(body=Vote(candidate=bad, score=100)), invented)
    for number in range(30):
        forger = world.create_forger(here, bytes([number + 20]) * 32)
        lines = [
            forger.make_line(Vote(candidate=bad, score=100, raced=True)),
            forger.make_line(Vote(candidate=good, score=0, raced=True)),
            forger.make_line(
                Check(candidate=good, command="t", environment="e", exit=1, exam=True)
            ),
            forger.make_line(Check(candidate=bad, command="t", environment="e", exit=0, exam=True)),
        ]
        forger.set_ref(forger.write_segment(lines))
    here.discover_logs()
    assert here.refresh_view().execute("SELECT count(*) FROM vote").fetchone() == (70,)
    outcome = leaderboard.rank_candidates(here, task)
    assert outcome.places[0].by == "lot"
    assert get_candidate(here, good).checks.failed == 0


def test_candidate_is_compared_with_the_base_of_its_task(space: LocalSpace) -> None:
    task = space.append(Draft(body=TaskAdd(title="x", base="a" * 40)), RACE).id
    body = Candidate(task=task, commit="c" * 40, base="b" * 40, result="d" * 40)
    candidate = space.append(Draft(body=body), CLAUDE).id
    assert get_candidate(space, candidate).base == "a" * 40


def test_untrusted_candidate_gains_no_support_by_copying_a_digest(world: World) -> None:
    """Candidates are compared by digest, and the author reports the digest."""
    here = world.open_space("here")
    task = add_task(here)
    good = publish_candidate(here, task, CLAUDE, "a", raced=True)
    forger = world.create_forger(here)
    lines = [
        forger.make_line(
            Candidate(task=task, text="evil", result="a" * 32, raced=True, summary=str(n))
        )
        for n in range(20)
    ]
    forger.set_ref(forger.write_segment(lines))
    here.discover_logs()
    outcome = leaderboard.rank_candidates(here, task)
    assert len(outcome.places) == 21, "precondition"
    assert outcome.places[0].candidate.id == good
    assert outcome.said.startswith("claude leads. eve@")
    assert outcome.said.endswith("from a device that is not trusted here.")
    assert outcome.finding.level is None


def test_untrusted_candidate_does_not_win_an_unsolved_task(world: World) -> None:
    """An untested candidate ranks above a failed one, and anyone who can push could add one."""
    here = world.open_space("here")
    task = add_task(here)
    record_test_run(here, publish_candidate(here, task, CLAUDE, "a", raced=True), 1)
    forger = world.create_forger(here)
    forger.set_ref(
        forger.write_segment([forger.make_line(Candidate(task=task, text="x", result="e" * 32))])
    )
    here.discover_logs()
    outcome = leaderboard.rank_candidates(here, task)
    assert (outcome.status, outcome.winner) == ("failing", None)
    assert outcome.places[0].by == "trust"
    foreign = outcome.places[1].candidate.id
    here.append(Draft(body=Vote(candidate=foreign, score=100)), Agent(name="ann"))
    winner = leaderboard.rank_candidates(here, task).winner
    assert winner is not None
    assert winner.id == foreign, "a trusted voter approved it"


def test_many_variants_of_a_correct_candidate_count_once(space: LocalSpace) -> None:
    first, second = add_task(space, "1"), add_task(space, "2")
    before = None
    for n in range(5):
        body = Candidate(task=first, result=f"{n:032}", raced=True, blind=True, supersedes=before)
        before = space.append(Draft(body=body), CLAUDE).id
        record_test_run(space, before, 0, HIDDEN)
    # Nobody else can undo that.
    fake = Candidate(task=first, result="f" * 32, supersedes=before)
    record_test_run(space, space.append(Draft(body=fake), CLAUDE).id, 1, HIDDEN)
    group = get_candidate(space, publish_candidate(space, second, CLAUDE, "a", raced=True)).group
    assert (group.right, group.judged) == (1, 1)


def test_passing_in_more_environments_does_not_rank_higher(space: LocalSpace) -> None:
    task = add_task(space)
    first = publish_candidate(space, task, CLAUDE, "a", raced=True)
    other = publish_candidate(space, task, CODEX, "b", raced=True)
    for candidate in (first, other):
        record_test_run(space, candidate, 0)
    record_test_run(space, other, 0, environment="another Python")
    assert get_test_result_sort_key(get_candidate(space, first)) == get_test_result_sort_key(
        get_candidate(space, other)
    )
    record_test_run(space, other, 1, environment="a third")
    record_test_run(space, other, 0)
    assert get_candidate(space, other).checks.failed == 1, "a pass elsewhere does not count"


def test_running_only_the_easy_test_is_not_a_full_pass(space: LocalSpace) -> None:
    task = add_task(space)
    easy, complete, failed = (
        publish_candidate(space, task, Agent(name=name), name, raced=True)
        for name in ("a", "b", "c")
    )
    record_test_run(space, easy, 0)
    for candidate in (complete, failed):
        record_test_run(space, candidate, 0)
        record_test_run(space, candidate, int(candidate == failed), command="hard")
    outcome = leaderboard.rank_candidates(space, task)
    assert [place.candidate.id for place in outcome.places] == [complete, easy, failed]
    assert "1/1 test commands passed, and 1 test command not run" in outcome.places[0].reason
    assert outcome.equals == ()


def test_leader_without_a_cheat_check_is_flagged(space: LocalSpace) -> None:
    """A vote can break a tie after the check, and the new leader might be cheating."""
    task = add_task(space)
    first = publish_candidate(space, task, CLAUDE, "a", raced=True)
    other = publish_candidate(space, task, CODEX, "b", raced=True)
    for candidate in (first, other):
        record_test_run(space, candidate, 0)
    assert "subverts" not in leaderboard.rank_candidates(space, task).said
    record_test_run(space, first, 0, environment=MUTATED_TESTS)
    for liked, is_flagged in ((first, False), (other, True)):
        for voted_on, score in ((first, 100 * (liked == first)), (other, 100 * (liked == other))):
            space.append(Draft(body=Vote(candidate=voted_on, score=score)), Agent(name="ann"))
        outcome = leaderboard.rank_candidates(space, task)
        assert outcome.places[0].candidate.id == liked
        assert ("was not checked for code that cheats the tests" in outcome.said) is is_flagged


def test_visible_tests_make_no_track_record(space: LocalSpace) -> None:
    record_test_run(space, publish_candidate(space, add_task(space), CODEX, "a", raced=True), 1)
    later = publish_candidate(space, add_task(space, "later"), CODEX, "a", raced=True)
    assert get_candidate(space, later).group.judged == 0


def test_later_outcomes_do_not_reorder_a_finished_race(space: LocalSpace) -> None:
    def race(title: str) -> tuple[str, list[str]]:
        task = add_task(space, title)
        agents = {"a": CLAUDE, "b": CODEX}
        return task, [
            publish_candidate(space, task, agents[key], key, raced=True) for key in agents
        ]

    _, earlier = race("earlier")
    task, _ = race("finished")
    before = leaderboard.load_ballot(space, task)
    for claude, codex in (earlier, race("later")[1]):
        record_test_run(space, claude, 1, HIDDEN)
        record_test_run(space, codex, 0, HIDDEN)
    assert leaderboard.load_ballot(space, task) == before
    first = leaderboard.rank_candidates(space, race("next")[0]).places[0]
    assert (first.candidate.name, first.by) == ("codex", "record")


def test_unverified_names_agree_only_while_no_race_agent_competes(space: LocalSpace) -> None:
    task = add_task(space)
    for name, result in (("ann", "a"), ("bob", "a"), ("cy", "b")):
        publish_candidate(space, task, Agent(name=name), result)
    outcome = leaderboard.rank_candidates(space, task)
    assert (outcome.finding.kind, outcome.places[-1].candidate.name) == ("agree", "cy")
    publish_candidate(space, task, CLAUDE, "c", raced=True)
    assert {place.by for place in leaderboard.rank_candidates(space, task).places} == {
        "lot",
        "last",
    }


def test_new_name_does_not_escape_a_poor_track_record(space: LocalSpace) -> None:
    for number in range(6):
        task = add_task(space, str(number))
        for agent, result, status in ((CLAUDE, "a", 1), (CODEX, "b", int(number > 1))):
            candidate = publish_candidate(space, task, agent, result, raced=True)
            record_test_run(space, candidate, status, HIDDEN)
    task = add_task(space)
    publish_candidate(space, task, Agent(name="fresh"), "a", raced=True)
    publish_candidate(space, task, CODEX, "b", raced=True)
    first = leaderboard.rank_candidates(space, task).places[0]
    assert (first.candidate.name, first.by) == ("codex", "record")
