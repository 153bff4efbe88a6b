"""The independent reader on logs that need the coding product, for `decide` or a check."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from tests.conftest import git
from tests.support.independent_reader import (
    PROMPT,
    UNSUPPORTED,
    Read,
    Team,
    read,
    reader_main,
    team,
)

from waggle.core.state.tasks import find_task
from waggle.core.winners.samples import build_sample
from waggle.core.winners.text_versions import hash_text

__all__ = ["read", "reader_main", "team"]


def test_step_of_decide_is_counted_without_malformed_or_outdated_samples(
    team: Team, read: Read
) -> None:
    replies = ["many", 41, 42, 42, 42]

    async def reply(_prompt: str, sample: int) -> object:
        return replies[sample]

    step = asyncio.run(team.laptop.decide(PROMPT, agents=[reply], lead=2, type=int))
    assert step.value == 42
    with team.open_store("laptop") as store:
        task = find_task(store.refresh_view(), step.task)
    team.append("desktop", build_sample(task, "41", hash_text("another text", "")))
    team.sync("desktop", "laptop")
    assert "count: 3 to 1; a lead of 2 decides\nchosen: " in team.compare_winners(read, step.task)


def test_reader_stops_at_what_it_does_not_implement(team: Team, read: Read) -> None:
    laptop = team.laptop
    actions: dict[str, Callable[[str, str], object]] = {
        "ruling.make": laptop.ruling,
        "task.edit": lambda question, _: laptop.task.edit(question, prompt="What is 6 + 7?"),
        "vote.cast": lambda _, answer: laptop.vote(answer, down=True, reason="No.", by="bob"),
        "future.idea": lambda _, answer: team.append_unknown_kind("laptop", answer),
    }
    questions = {
        "`check`": team.ask(check="true"),
        "`review`": team.ask(review=True),
        "no question with a lead": team.ask(lead=None),
    }
    questions["`depends`"] = team.ask(depends=questions["`review`"])
    for name, act in actions.items():
        questions[name] = team.ask()
        act(questions[name], team.answer("laptop", "ann", questions[name], "42"))
    plain = team.ask()
    team.sync("laptop")

    def assert_stops(question: str, name: str) -> None:
        outcome = team.count(read, question)
        assert outcome.status == UNSUPPORTED, outcome
        assert name in outcome.err
        assert len(outcome.out.splitlines()) <= 1, "it names no winner"

    for name, question in questions.items():
        assert_stops(question, name)
    assert team.count(read, plain).status == 0
    laptop.members.distrust(team.replicas["server"], reason="lost")
    team.sync("laptop")
    assert_stops(plain, "member.distrust")
    tip = git(team.hub, "rev-parse", f"refs/waggle/main/{team.replicas['laptop']}")
    for name, ref in (("fork", "waggle-fork,main,a,b"), ("archive", "waggle/_archive/main/logs")):
        git(team.hub, "update-ref", f"refs/{ref}", tip)
        assert_stops(plain, name)
        git(team.hub, "update-ref", "-d", f"refs/{ref}")
