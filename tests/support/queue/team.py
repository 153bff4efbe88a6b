"""A project with a remote, a release branch and a colleague who works there with plain git."""

from __future__ import annotations

import shlex
import signal

from tests.support.race.workspace import InProcessWorkspace

RELEASE = "release/1"
_AGENT = """
import os
name, _, code = os.environ["WAGGLE_PROMPT"].splitlines()[0].partition(": ")
open(os.path.join({marks!r}, name), "a").write("run\\n")
open(name + ".txt", "w").write(name)
exec(code)
"""
_KILLING_HOOK = """#!/bin/sh
grep -q ' refs/heads/' || exit 0
rm "$0"
until [ -s victim ]; do :; done
kill -KILL "$(cat victim)"
exit 1
"""


class Team(InProcessWorkspace):
    """Its agent turns the task `NAME` into the file NAME.txt, and runs any code after `NAME: `."""

    def create_remote(self):
        self.hub, self.colleague = self.directory / "hub.git", self.directory / "colleague"
        settings = 'tests = ["true"]\nplaceholder_tests = true\n'
        self.start_commit = self.commit({".waggle.toml": settings, "NEWS": "news\n"})
        self.git("init", "-q", "--bare", "-b", "main", str(self.hub))
        self.git("remote", "add", "origin", self.hub.as_uri())
        self.git("push", "-q", "-u", "origin", "main")
        self.git("push", "-q", "origin", f"main:{RELEASE}")
        self.git("remote", "set-head", "origin", "main")
        self.git("clone", "-q", str(self.hub), str(self.colleague))
        self.agent = self.write_agent("agent", _AGENT.format(marks=str(self.marks)))
        self.devices = {self.repo_root: self.json("init", "--remote", "origin")["replica"]}

    def add_device(self, *clone_options):
        """Return a new clone that trusts the others and is trusted by them."""
        clone = self.directory / f"device-{len(self.devices)}"
        self.git("clone", "-q", *clone_options, self.hub.as_uri(), str(clone))
        replica = self.json("init", "--remote", "origin", cwd=clone)["replica"]
        for other, other_replica in self.devices.items():
            for cwd, trusted in ((clone, other_replica), (other, replica)):
                self.json("members", "trust", trusted, "--operator", "--reason", "mine", cwd=cwd)
        self.devices[clone] = replica
        return clone

    def set_online(self, device, *, is_online):
        """Cut off `device` from the remote, or connect it again. The remote's URL stays."""
        for key, program in (
            ("uploadpack", "git-upload-pack"),
            ("receivepack", "git-receive-pack"),
        ):
            self.git(
                "config", f"remote.origin.{key}", program if is_online else "false", cwd=device
            )

    def sync_all(self):
        """Give every device the entries of all others."""
        for device in [*self.devices] * 2:
            self.json("sync", cwd=device)

    def add_task(self, title, *args, cwd=None):
        return self.json("task", "add", title, *args, cwd=cwd)["task"]["id"]

    def work(self, *args, cwd=None, statuses=(0,)):
        ran = self.waggle("work", "--agent", self.agent, "--no-join", *args, "--json", cwd=cwd)
        assert ran.status in statuses, ran
        return ran.result

    def kill_during_push(self, *args, after, cwd=None):
        """Run waggle, kill it before or `after` the remote moves a branch, and say if it was."""
        hook = self.hub / "hooks" / ("post-receive" if after else "pre-receive")
        hook.parent.mkdir(exist_ok=True)
        hook.write_text(_KILLING_HOOK)
        hook.chmod(0o755)
        (self.hub / "victim").write_text("")
        running = self.start(*args, cwd=cwd)
        (self.hub / "victim").write_text(str(running.process.pid))
        outcome = running.finish()
        hook.unlink(missing_ok=True)
        return outcome.status == -signal.SIGKILL

    def list_changes(self, branch="main"):
        """Return the names of the tasks whose files the remote's `branch` has."""
        paths = self.git("ls-tree", "--name-only", branch, cwd=self.hub).split()
        return {path.removesuffix(".txt") for path in paths if path.endswith(".txt")}

    def read_notices(self, cwd=None):
        return {item["title"]: item["why"] for item in self.json("status", cwd=cwd)["notices"]}

    def follow_advice(self, text, index=0):
        """Run a command that `text` quotes."""
        return self.json(*shlex.split(text.split("`")[1::2][index])[1:])

    def push_as_colleague(self, *commands, branch="main"):
        """Run git `commands` on the remote's `branch`, and push the result with force."""
        start = ("fetch -q --prune", f"checkout -q -B work origin/{branch}")
        for command in (*start, *commands, f"push -qf origin HEAD:{branch}"):
            self.git(*shlex.split(command), cwd=self.colleague)

    def squash_proposal(self, branch="main", cwd=None):
        """Propose the queue of `branch`, and have it squashed under the team's own message."""
        if self.json("land", "--as", "proposal", "--onto", branch, cwd=cwd)["results"]:
            squash = ("merge -q --squash origin/proposal", "commit -qm Squashed")
            self.push_as_colleague(*squash, "push -q origin :proposal", branch=branch)

    def reword_history(self, branch="main"):
        """Give every commit since the start a new id, and a message without trailers."""
        amend = "git commit -q --amend --allow-empty -m Reworded"
        self.push_as_colleague(f"rebase -q {self.start_commit} --exec '{amend}'", branch=branch)
