"""Run a question's check on the conclusion of an answer, and record the outcome."""

from __future__ import annotations

import asyncio
import os
import re
import tempfile

from msgspec import Struct

from waggle.agents.reviews.check_errors import record_check_error
from waggle.agents.runs.submission import format_exit_status
from waggle.base.errors import WaggleError
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import sanitize_line, shorten_id
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.checks import CONCLUSION, Check
from waggle.core.winners.chosen_answers import read_answer_text
from waggle.core.winners.samples import format_conclusion
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.worktree import run_dirs
from waggle.testrunner.runs import runner
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.testrunner.suites.recording import CHECKER

_SHELL_COULD_NOT_START = frozenset({126, 127})
_SIGNAL_STATUSES = range(129, 193)
"""How a shell or a sandbox reports that a signal has ended a program."""
_OUTPUT_LINES = 5


class CheckRun(Struct, frozen=True):
    """A check that has given a verdict."""

    entry: str
    body: Check
    log: str

    def describe_outcome(self) -> str:
        """Return its verdict, and for a failure its last line, which reveals a broken check."""
        if not self.body.exit:
            return "passed the check"
        output = read_last_lines(self.log, 1) if os.path.exists(self.log) else ""
        last_line = sanitize_line(output.strip(), 200)
        return f"failed the check: {last_line}" if last_line else "failed the check"


class ConclusionChecker(Struct, frozen=True, kw_only=True):
    """Where the check of one question runs: as a test does, in a clean checkout without network."""

    space: LocalSpace
    task: Task
    base: str
    environments: EnvironmentCache
    directory: str
    timeout_s: float

    async def check(self, answer: BallotCandidate) -> CheckRun:
        """Run the check on `answer`. Raise `environment`, and log nothing, without a verdict."""
        try:
            return await self._run_and_log(answer)
        except WaggleError as error:
            record_check_error(self.space, self.task.id, answer.id, error)
            raise

    async def _run_and_log(self, answer: BallotCandidate) -> CheckRun:
        command = self.task.body.check or ""
        log = get_check_log_path(self.space, self.task.id, answer.id)
        text = read_answer_text(self.space, answer)
        try:
            conclusion = format_conclusion(self.task, answer, text)
        except ValueError:  # its author has claimed that it fits the schema
            ended = ProcessEnd(exit=1, timed_out=False, duration_ms=0)
        else:
            ended = await self._run_command(command, conclusion, log)
            if problem := self._explain_missing_verdict(command, ended, log):
                raise self._build_error(answer, problem, log)
        body = Check(
            candidate=answer.id,
            command=command,
            environment=CONCLUSION,
            exit=ended.exit,
            duration_ms=ended.duration_ms,
            exam=True,
        )
        return CheckRun(self.space.append(Draft(body=body), CHECKER).id, body, log)

    async def _run_command(self, command: str, conclusion: str, log: str) -> ProcessEnd:
        for directory in (self.directory, os.path.dirname(log)):
            os.makedirs(directory, exist_ok=True)
        test_env = await self.environments.prepare(self.base)
        directory = tempfile.mkdtemp(prefix="review-", dir=self.directory)
        try:
            tree = await runner.check_out_commit(test_env, directory, self.base)
            command = await runner.prepare_test_command(test_env, tree, command)
            stdin = f"{conclusion}\n".encode(errors="replace")
            return await runner.run_in_sandbox(
                test_env, tree, command, log, self.timeout_s, stdin=stdin
            )
        finally:
            await asyncio.to_thread(run_dirs.remove_run_dir, directory)

    def _explain_missing_verdict(self, command: str, ended: ProcessEnd, log: str) -> str:
        """Return why the end of `command` says nothing about the conclusion, or "" if it does."""
        if ended.timed_out:
            return f"it was stopped after {self.timeout_s:g} s"
        if ended.exit < 0 or ended.exit in _SIGNAL_STATUSES:
            return f"it ended with {format_exit_status(ended.exit)}"
        if not ended.exit:
            return ""
        output = read_last_lines(log, _OUTPUT_LINES).strip()
        if ended.exit in _SHELL_COULD_NOT_START or _reports_missing_argument(command, output):
            last_line = output.rpartition("\n")[2] or format_exit_status(ended.exit)
            return f"it could not start ({sanitize_line(last_line, 200)})"
        return ""

    def _build_error(self, answer: BallotCandidate, problem: str, log: str) -> WaggleError:
        name = shorten_id(answer.id)
        return WaggleError(
            "environment",
            f"the question's check (--check) neither passed nor failed answer {name}, because "
            f"{problem}",
            f"Its output is in {log}. The check runs in the sandbox, with only the files of "
            f"commit {shorten_id(self.base)}. If the check is at fault, run `waggle task remove "
            f"{shorten_id(self.task.id)}`, and ask the question again with a corrected check. If "
            f"the answer is at fault, run `waggle reject {name} --reason TEXT`.",
        )


def get_check_log_path(space: LocalSpace, task: str, answer: str) -> str:
    """Return where this device writes the output of the check of `task` on `answer`."""
    return space.get_run_path(task, f"check-{answer[:16]}.log")


def _reports_missing_argument(command: str, output: str) -> bool:
    """Return whether `output` says that a file which `command` names does not exist.

    An interpreter reports a missing script with an ordinary exit status.
    """
    for word in re.findall(r"""[^\s'"<>|&;()]+""", command):
        if "." in word or "/" in word:
            name = re.escape(os.path.basename(word))
            missing = rf"""\b{name}['"]?: (\[Errno 2\] )?No such file|find module '[^']*\b{name}'"""
            if name and re.search(missing, output):
                return True
    return False
