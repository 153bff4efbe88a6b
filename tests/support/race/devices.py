"""Several clones of a workspace's project that share a remote."""

from __future__ import annotations

import asyncio
import itertools
import re
import warnings

from tests.conftest import git
from tests.support.race.workspace import Workspace

import waggle


class Devices:
    """Clones of one project, each with an operator of its own."""

    def __init__(self, workspace: Workspace, links: list[tuple[str, str]], *others: str) -> None:
        self.workspace = workspace
        git(workspace.directory, "clone", "-q", "--bare", "project", "hub.git")
        self.ids = {}
        for name in dict.fromkeys([*itertools.chain(*links), *others]):
            git(workspace.directory, "clone", "-q", "hub.git", name)
            self.ids[name] = self.json(name, "init", "--remote", "origin")["replica"]
        for pair in links:
            for name, other in itertools.permutations(pair):
                self.json(name, "members", "trust", self.ids[other], "--operator")
        self.sync()

    def locate(self, name: str) -> dict:
        directory = self.workspace.directory
        env = {"WAGGLE_OPERATOR_KEY": str(directory / f"{name}.key")}
        return {"cwd": directory / name, "env": env}

    def json(self, name: str, *arguments: str) -> dict:
        return self.workspace.json(*arguments, **self.locate(name))

    def read(self, name: str, *arguments: str) -> str:
        return self.workspace.waggle(*arguments, **self.locate(name)).out

    def sync(self) -> None:
        for name in [*self.ids, *self.ids]:
            self.json(name, "sync")

    def follow_advice(self, name: str, text: str) -> None:
        (arguments,) = set(re.findall("if that person is you, run `waggle (.*?)`", text))
        self.json(name, *arguments.split())

    def decide(self, name: str, reply: int) -> tuple[waggle.DecidedStep, list[str]]:
        async def model(_prompt: str) -> int:
            return reply

        async def run() -> waggle.DecidedStep:
            with waggle.open(self.workspace.directory / name) as space:
                return await space.decide("What is the total?", agents=[model], type=int)

        with warnings.catch_warnings(record=True) as seen:
            warnings.simplefilter("always", UserWarning)
            step = asyncio.run(run())
        return step, [str(item.message) for item in seen if item.category is UserWarning]
