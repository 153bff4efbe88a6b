"""Ask a reviewer as waggle does, and keep its replies, so that no prompt is asked twice."""

from __future__ import annotations

import asyncio
import hashlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import msgspec
from msgspec import Struct

from bench.errors import BenchmarkError
from bench.speed.fixtures import create_repository, open_space
from waggle.agents.command_lines import resolve_agent_spec
from waggle.agents.reviews import pair_review, reviewer
from waggle.agents.reviews.final_decision import ask_for_final_decision
from waggle.agents.runs.query import Payer, query_agent
from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.testrunner.runs.runner import TestEnvironment


class ReviewRequest(Struct, frozen=True):
    """A prompt about one patch, or about two in one order."""

    task: str
    shown: tuple[str, ...]
    """The authors of the patches, which the prompt does not name."""
    prompt: str

    @property
    def digest(self) -> str:
        return hashlib.sha256(self.prompt.encode()).hexdigest()[:16]


class RecordedReply(Struct, frozen=True):
    """One line of the file of replies."""

    reviewer: str
    task: str
    shown: tuple[str, ...]
    prompt_digest: str
    text: str


def collect_replies(
    spec: str, requests: Sequence[ReviewRequest], path: Path
) -> dict[ReviewRequest, str]:
    """Return the reply of the agent `spec` to each request, and append new ones to `path`.

    Raise BenchmarkError if it fails, because leaving out the hard pairs would flatter it.
    """
    name = resolve_agent_spec(spec).name
    texts = {reply.prompt_digest: reply.text for reply in _load(path) if reply.reviewer == name}
    missing = {request.digest: request for request in requests if request.digest not in texts}
    if missing:
        with tempfile.TemporaryDirectory() as scratch, path.open("ab") as file:
            environment, base = _create_environment(Path(scratch))
            for number, (digest, request) in enumerate(missing.items(), 1):
                print(f"Asking {name} ({number} of {len(missing)})", file=sys.stderr)
                texts[digest] = asyncio.run(_ask(environment, base, spec, request, scratch))
                reply = RecordedReply(name, request.task, request.shown, digest, texts[digest])
                file.write(msgspec.json.encode(reply) + b"\n")
                file.flush()
    return {request: texts[request.digest] for request in requests}


def _load(path: Path) -> list[RecordedReply]:
    if not path.exists():
        return []
    return msgspec.json.Decoder(RecordedReply).decode_lines(path.read_bytes())


def _create_environment(scratch: Path) -> tuple[TestEnvironment, str]:
    """Return a sandbox around an empty repository, and its commit. No label is visible there."""
    directory = scratch / "empty"
    git = ["git", "-C", str(directory), "-c", "user.name=bench", "-c", "user.email=bench@invalid"]
    create_repository(directory)
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "Start"], check=True)
    base = subprocess.check_output([*git, "rev-parse", "HEAD"], text=True).strip()
    repository = find_repository(str(directory), os.environ)
    sandbox = backend.select_sandbox(repository, str(scratch), SandboxPolicy(), os.environ)
    return TestEnvironment(repository=repository, sandbox=sandbox, environ=os.environ), base


async def _ask(
    environment: TestEnvironment, base: str, spec: str, request: ReviewRequest, scratch: str
) -> str:
    is_comparison = len(request.shown) > 1
    find_mark = pair_review.find_choice_mark if is_comparison else reviewer.find_review_mark
    log_path = os.path.join(scratch, "review.log")
    space = open_space(Path(scratch, "empty"))
    ask = partial(
        query_agent,
        environment,
        base,
        spec,
        directory=tempfile.mkdtemp(dir=scratch),
        log_path=log_path,
        timeout_s=reviewer.REVIEW_TIMEOUT_S,
        run_label="review",
        payer=Payer(space, Agent(name="bench"), "reviewer"),
        find_mark=find_mark,
    )
    with space:
        answer = await ask_for_final_decision(ask, request.prompt, log_path)
    has_failed = answer.process_end.exit or answer.process_end.timed_out
    if has_failed or not find_mark(answer.final_message):
        cause = reviewer.build_no_decision_error(answer, log_path).message
        raise BenchmarkError(
            f"on {request.task}, {cause}. The earlier replies are saved; run the command again"
        )
    return answer.final_message
